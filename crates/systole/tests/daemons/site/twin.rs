//! The twin benchmark: the extra outage of a pair over a single server. docs/benchmarks.md
//! describes the method.

mod actions;
mod changes;
pub mod client;
mod deployment;
mod notifications;
mod report;
pub mod request;
mod runner;
pub mod sites;
mod step;
mod verdicts;

use crate::install::package_of;
use crate::postgresql::disk::LoopDisk;
use runner::Twins;
use sites::TwinSite;
use std::path::{Path, PathBuf};
use std::time::Instant;
use step::TwinAction;
use systole_lab::{TestPermit, require_program};

/// Returns whether an environment variable is empty, or has a word that is part of `name`.
fn selects(variable: &str, name: &str) -> bool {
    let words = std::env::var(variable).unwrap_or_default();
    words.trim().is_empty() || words.split_whitespace().any(|word| name.contains(word))
}

fn selected_actions(site: TwinSite) -> Vec<TwinAction> {
    let mut actions = actions::all();
    actions.retain(|action| action.suits(site));
    actions.retain(|action| selects("ONLY", site.name()) && selects("ACTIONS", action.key));
    actions
}

/// Returns how often each action is measured.
fn trials() -> usize {
    std::env::var("TRIALS").map_or(1, |text| text.parse().expect("TRIALS must be a number"))
}

/// Packages the programs under test.
fn build_tools(directory: &Path) {
    let systole = PathBuf::from(
        std::env::var_os("SYSTOLE_PROGRAM").expect("run this through make bench-twin"),
    );
    let [systoled, driver] =
        ["systoled", "systole-replica"].map(|name| systole.with_file_name(name));
    package_of([&systole, &systoled, &driver], directory, "0.1.0-1");
}

/// Measures one site, and returns its table. Writes the table and each action's log to `reports` as
/// it goes.
fn measure_site(site: TwinSite, actions: &[TwinAction], tools: &Path, reports: &Path) -> String {
    let _permit = TestPermit::take();
    let began = Instant::now();
    let name = site.name();

    let twins = Twins::new(site, tools);
    let restart = twins.restart_time();
    let mut table = format!(
        "{name}: restarting the single server's services costs {restart} s. A synchronous write takes {:.1} ms. {}\n\n{}\n",
        twins.sync_time().as_secs_f64() * 1000.0,
        twins.setup_cost(),
        report::header(site)
    );
    println!("{name} at {} s: installed", began.elapsed().as_secs());

    let mut messages = String::new();
    let mut healthy = Some(twins);
    for action in actions.iter().cycle().take(actions.len() * trials()) {
        let mut twins = healthy.take().unwrap_or_else(|| Twins::new(site, tools));
        let result = twins.measure(action);
        let row = result.row(site, action, restart);
        println!("{name} at {} s: {row}", began.elapsed().as_secs());

        messages += &format!("=== {row}\n{}\n", result.messages.join("\n"));
        std::fs::write(reports.join(format!("{name}-messages.txt")), &messages).unwrap();
        table += &format!("{row}\n");
        std::fs::write(reports.join(format!("{name}.md")), &table).unwrap();
        std::fs::write(
            reports.join(format!("{name}-{}.log", action.key)),
            twins.log(),
        )
        .unwrap();
        healthy = result.failure.is_none().then_some(twins);
    }
    table
}

#[test]
#[ignore = "make bench-twin"]
fn extra_outage_of_a_pair() {
    [
        "apache2", "cc", "mariadbd", "nft", "nginx", "openssl", "php", "pkgconf", "tc", "wp-setup",
    ]
    .into_iter()
    .for_each(require_program);
    LoopDisk::require();

    let mut plans = [TwinSite::Nginx, TwinSite::Php, TwinSite::Compose]
        .map(|site| (site, selected_actions(site)))
        .into_iter()
        .collect::<Vec<_>>();
    plans.retain(|(_, actions)| !actions.is_empty());
    let keys: Vec<_> = actions::all().iter().map(|action| action.key).collect();
    assert!(
        !plans.is_empty(),
        "nothing is selected. ONLY: nginx, php or compose. ACTIONS: {}",
        keys.join(" ")
    );

    let tools = tempfile::tempdir().unwrap();
    build_tools(tools.path());
    let reports = Path::new(env!("CARGO_TARGET_TMPDIR")).with_file_name("twin");
    std::fs::create_dir_all(&reports).unwrap();

    let tables: Vec<_> = std::thread::scope(|scope| {
        let mut threads = Vec::new();
        for (site, actions) in &plans {
            threads.push(scope.spawn(|| measure_site(*site, actions, tools.path(), &reports)));
        }
        threads
            .into_iter()
            .map(|thread| thread.join().unwrap())
            .collect()
    });
    println!(
        "\n{}\nTimes are in seconds. The tables and logs are in {}.",
        tables.join("\n"),
        reports.display()
    );
}
