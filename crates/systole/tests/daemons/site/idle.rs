//! Measures what idle pairs cost: those of the README, the PHP and the Compose guide, and two with many
//! services. The results are only printed. Set `SYSTOLE_PROGRAM` to the path of an optimised build.
//!
//! `IDLE_SITES="php 50"` selects pairs, where a number means that many services. `IDLE_MINUTES` is
//! the number of minutes to measure.

mod meter;
mod perf;

use super::compose::shop;
use super::fixture::{WebSite, wait};
use super::twin::sites::TwinSite;
use meter::NodeMeter;
use std::time::{Duration, Instant};
use systole_lab::{TestPermit, require_program};

/// Systole watches a pair more closely for a minute after a start.
const SETTLE_TIME: Duration = Duration::from_secs(60);

const FAST_TIMERS: &str = r"sed -i 's/^#@ profile default/keepalive 10ms\nwarntime 20ms\ndeadtime 30ms\ninitdead 30/' /etc/ha.d/ha.cf
grep -q 10ms /etc/ha.d/ha.cf; systemctl stop systoled";

/// Each service is a unit with a process, and with ten configuration files that name a data directory.
const INSTALL_SERVICES: &str = r#"for name in $SERVICES; do
    mkdir -p /etc/$name /srv/$name; echo data >/srv/$name/data
    for part in $(seq 10); do echo "part$part = /srv/$name" >/etc/$name/$part.conf; done
    printf '[Service]\nExecStart=/usr/bin/sleep infinity\n' >/etc/systemd/system/$name.service
done
systemctl daemon-reload; apt-get install ./systole.deb"#;

/// The shop's worker writes to the database twice a second, which would keep the mirror busy.
const REST_WORKER: &str = r#"cd shop
echo 'services: {worker: {entrypoint: [/usr/bin/python3, -S, -c, "import signal; signal.pause()"]}}' >compose.override.yaml
docker compose up -d"#;

#[derive(Debug, Clone, Copy)]
enum IdleSite {
    /// An address and Apache, without a witness.
    Apache,
    /// The same with a heartbeat every 10 ms.
    Fast,
    Php,
    Compose,
    Services(usize),
}

impl IdleSite {
    fn parse(word: &str) -> IdleSite {
        match word {
            "apache" => IdleSite::Apache,
            "fast" => IdleSite::Fast,
            "php" => IdleSite::Php,
            "compose" => IdleSite::Compose,
            count => IdleSite::Services(count.parse().expect("not a site or a number")),
        }
    }

    fn name(self) -> String {
        match self {
            IdleSite::Apache => "Apache".to_owned(),
            IdleSite::Fast => "Apache, 10 ms".to_owned(),
            IdleSite::Php => "PHP".to_owned(),
            IdleSite::Compose => "Compose".to_owned(),
            IdleSite::Services(count) => format!("{count} services"),
        }
    }

    fn boot(self) -> WebSite {
        match self {
            IdleSite::Compose => WebSite::empty(shop::provide_docker),
            IdleSite::Apache | IdleSite::Fast | IdleSite::Php | IdleSite::Services(_) => {
                WebSite::empty(|_| {})
            }
        }
    }

    fn install(self, site: &WebSite) {
        match self {
            IdleSite::Apache => install_apache(site),
            IdleSite::Fast => install_fast(site),
            IdleSite::Php => install_php(site),
            IdleSite::Compose => install_compose(site),
            IdleSite::Services(count) => install_services(site, count),
        }
        site.wait_until_fine();
    }
}

fn install_apache(site: &WebSite) {
    for server in &site.servers {
        server.sh(include_str!("lamp.sh"));
        server.sh("apt-get install ./systole.deb");
    }

    let [alpha, beta] = &site.servers;
    alpha.sh(
        "systole init beta 192.168.1.236 apache2 --peer-address 192.168.1.2 \
         --database none --mirror none >/mnt/nas/line",
    );
    beta.sh("systole join </mnt/nas/line");
}

fn install_fast(site: &WebSite) {
    install_apache(site);
    for script in [FAST_TIMERS, "systemctl start systoled"] {
        for server in &site.servers {
            server.sh(script);
        }
    }
}

fn install_php(site: &WebSite) {
    for server in &site.servers {
        server.sh(include_str!("lamp.sh"));
    }
    site.servers[0].sh(include_str!("wordpress.sh"));
    site.follow("Set up");
}

fn install_compose(site: &WebSite) {
    let functions = site.servers[0].path("/mnt/nas/functions.sh");
    std::fs::write(functions, include_str!("twin/functions.sh")).unwrap();
    site.servers[0].sh(&TwinSite::Compose.script("certificate_authority"));
    site.servers.iter().for_each(shop::install);
    site.servers[0].sh(REST_WORKER);
    shop::introduce(site.servers.each_ref());
    site.type_blocks(&shop::section("Set up"));
}

fn install_services(site: &WebSite, count: usize) {
    let names: Vec<_> = (0..count).map(|it| format!("app{it:03}")).collect();
    let names = names.join(" ");
    for server in &site.servers {
        server.sh(&format!("SERVICES='{names}'; {INSTALL_SERVICES}"));
    }

    let [alpha, beta] = &site.servers;
    alpha.sh(&format!(
        "systole init beta 192.168.1.236 {names} --peer-address 192.168.1.2 --witness dir:/mnt/nas/ha \
         --database none --mirror none >/mnt/nas/line"
    ));
    beta.sh("systole join </mnt/nas/line");
}

/// Measures all nodes during the same minute.
fn measure_minute(sites: &[(IdleSite, WebSite)]) {
    let mut meters = Vec::new();
    for (kind, site) in sites {
        let active = site.active();
        for (node, role) in [(active, "active"), (1 - active, "standby")] {
            let name = format!("{}, {role}", kind.name());
            meters.push((name, NodeMeter::attach(&site.servers[node])));
        }
    }

    for (_, meter) in &mut meters {
        meter.wait_until_ready();
    }
    meters.iter_mut().for_each(|(_, meter)| meter.start());
    let began = Instant::now();
    for second in 1..=60 {
        let due = began + Duration::from_secs(second);
        std::thread::sleep(due.saturating_duration_since(Instant::now()));
        meters.iter_mut().for_each(|(_, meter)| meter.sample());
    }
    meters.iter_mut().for_each(|(_, meter)| meter.stop());

    // The kernel takes a while to remove each counter.
    std::thread::scope(|scope| {
        let mut reports = Vec::new();
        for (name, meter) in meters {
            reports.push((name, scope.spawn(|| meter.report())));
        }
        for (name, report) in reports {
            println!("{name}: {}", report.join().unwrap());
        }
    });
}

#[test]
#[ignore = "make bench-lab"]
fn idle_cost_of_whole_sites() {
    ["apache2", "certbot", "mariadbd", "perf", "php", "wp-setup"]
        .into_iter()
        .for_each(require_program);
    let _alone = TestPermit::alone();
    let words =
        std::env::var("IDLE_SITES").unwrap_or_else(|_| "apache fast php compose 5 50".to_owned());
    let minutes = std::env::var("IDLE_MINUTES").map_or(1, |text| text.parse().unwrap());

    // A machine dies with the thread that booted it.
    let kinds = words.split_whitespace().map(IdleSite::parse);
    let mut sites: Vec<_> = kinds.map(|kind| (kind, kind.boot())).collect();
    std::thread::scope(|scope| {
        for (kind, site) in &mut sites {
            scope.spawn(move || kind.install(site));
        }
    });
    std::thread::sleep(SETTLE_TIME);

    for minute in 1..=minutes {
        println!("Minute {minute}");
        measure_minute(&sites);
    }

    // The figures of a pair that has stopped working would mean nothing.
    for (_, site) in &sites {
        site.wait_until_fine();
    }
}

/// The standby's check takes a short cut for a unit that systemd has unloaded, or calls inactive.
#[test]
fn standby_notices_each_unit_that_is_started_there() {
    let site = IdleSite::Services(2).boot();
    for server in &site.servers {
        // This makes systemd keep the first unit loaded.
        server.sh(
            "cd /etc/systemd/system; printf '[Unit]\\nAfter=app000.service\\n' >keeper.target
            systemctl start keeper.target",
        );
    }
    IdleSite::Services(2).install(&site);

    let standby = &site.servers[1 - site.active()];
    for unit in ["app000", "app001"] {
        standby.sh(&format!("systemctl start {unit}"));
        wait(unit, || {
            let (_, status) = standby.attempt("systole status");
            status.contains(&format!("{unit} runs here"))
        });
        standby.sh(&format!("systemctl stop {unit}"));
        site.wait_until_fine();
    }
}
