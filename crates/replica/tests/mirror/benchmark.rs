//! Measures lag, cost and memory with large trees in memory.

use crate::machines::{Machine, machines, running};
use crate::sqlite;
use std::fs;
use std::time::{Duration, Instant};
use systole_lab::TestPermit;

const FINAL_PASSES: usize = 9;
const FILES_PER_DIRECTORY: u32 = 20;
const IDLE: Duration = Duration::from_secs(30);
/// The shortest time between two full passes, in seconds.
const FULL_PASS_INTERVAL: f64 = 900.0;
/// Full passes take at most one part in this many of the time.
const FULL_PASS_SHARE: f64 = 300.0;
const UPLOAD_BYTES: usize = 100_000;

/// Sums a value from a file in `/proc` over all processes of a machine, including ssh and sshd.
fn total(machine: &Machine, file: &str, value: impl Fn(&str) -> Option<f64>) -> f64 {
    let pids = machine.0.pids(|_| true).unwrap();
    pids.iter()
        .filter_map(|pid| value(&fs::read_to_string(format!("/proc/{pid}/{file}")).ok()?))
        .sum()
}

fn processor_seconds(machine: &Machine) -> f64 {
    let ticks = |stat: &str| {
        stat.rsplit(") ")
            .next()?
            .split(' ')
            .skip(11)
            .take(4)
            .map(|ticks| ticks.parse::<f64>().ok())
            .sum()
    };
    total(machine, "stat", ticks) / 100.0
}

fn megabytes(machine: &Machine) -> f64 {
    total(machine, "smaps_rollup", |text| {
        text.split("Pss:")
            .nth(1)?
            .split_whitespace()
            .next()?
            .parse()
            .ok()
    }) / 1024.0
}

/// Returns the elapsed seconds, and the processor seconds of each machine.
fn cost(pair: [&Machine; 2], work: impl FnOnce()) -> (f64, [f64; 2]) {
    let (before, started) = (pair.map(processor_seconds), Instant::now());
    work();
    (
        started.elapsed().as_secs_f64(),
        [0, 1].map(|index| processor_seconds(pair[index]) - before[index]),
    )
}

/// Runs `setup`, which can take longer than a script may, and calls `sample` meanwhile.
fn set_up(machine: &Machine, mut sample: impl FnMut()) {
    machine.sh("(set +e; m setup; echo $? >/tmp/status) &>/tmp/setup &");
    while !fs::exists(machine.path("/tmp/status")).unwrap() {
        sample();
        std::thread::sleep(Duration::from_millis(250));
    }
    machine.sh("cat /tmp/setup; grep -x 0 /tmp/status");
}

/// Creates or replaces a file, and returns the time until the standby has it.
fn upload(alpha: &Machine, beta: &Machine, name: &str) -> Duration {
    let (path, started) = (format!("/var/www/0/0/{name}"), Instant::now());
    fs::write(alpha.path(&path), [2; UPLOAD_BYTES]).unwrap();
    while !fs::metadata(beta.path(&path)).is_ok_and(|copy| copy.len() == UPLOAD_BYTES as u64) {
        assert!(
            started.elapsed() < Duration::from_secs(120),
            "{}",
            beta.report()
        );
        std::thread::sleep(Duration::from_millis(5));
    }
    started.elapsed()
}

/// Returns the longest lag, and the idle cost of the busier node in per cent of a core.
fn measure(files: u32) -> (Duration, f64) {
    let _permit = TestPermit::alone();
    let (alpha, beta) = machines();
    let pair = [&alpha, &beta];
    for machine in pair {
        machine.sh("for d in www lib backups; do mount -t tmpfs -o size=4g,nr_inodes=2m disk /var/$d; done");
    }
    for number in 0..files / FILES_PER_DIRECTORY {
        let directory = alpha.path(&format!("/var/www/{}/{number}", number / 100));
        fs::create_dir_all(&directory).unwrap();
        (0..FILES_PER_DIRECTORY).for_each(|file| {
            fs::write(
                format!("{directory}/picture-{file}-1024x768.jpg"),
                [1; 1000],
            )
            .unwrap()
        });
    }
    set_up(&alpha, || {});
    alpha.change("m start");
    let mut peak_memory = [0.0_f64; 2];
    let (first_copy, copy_cost) = cost(pair, || {
        set_up(&beta, || {
            peak_memory = [0, 1].map(|index| peak_memory[index].max(megabytes(pair[index])));
        });
    });
    let (full_pass, full_cost) = cost(pair, || {
        beta.run();
        beta.is_fine();
    });
    // Work that a full pass has put off would delay this change, which may be in a final pass.
    let (_, first_change_cost) = cost(pair, || {
        upload(&alpha, &beta, "picture-0-1024x768.jpg");
    });
    let mut lags = Vec::new();
    let (_, uploads_cost) = cost(pair, || {
        for round in 0..20 {
            std::thread::sleep(Duration::from_millis(round * 50));
            lags.push(upload(&alpha, &beta, &format!("upload{round}")));
        }
    });
    lags.sort();
    let (idle, idle_cost) = cost(pair, || std::thread::sleep(IDLE));
    let between_passes = idle_cost.map(|seconds| 100.0 * seconds / idle);
    let interval = FULL_PASS_INTERVAL.max(full_pass * FULL_PASS_SHARE);
    let percent = [0, 1].map(|index| between_passes[index] + 100.0 * full_cost[index] / interval);

    println!("{files} files; pairs are [active, standby]");
    println!(
        "  first copy {first_copy:.1} s, processor {copy_cost:.1?} s, peak memory {peak_memory:.0?} MB"
    );
    println!("  full pass {full_pass:.1} s, processor {full_cost:.1?} s");
    println!("  first change after it: processor {first_change_cost:.2?} s");
    println!(
        "  lag: median {:.1?}, longest {:.1?}; processor for all uploads {uploads_cost:.2?} s",
        lags[10], lags[19]
    );
    println!(
        "  idle {between_passes:.2?} % of a core, with full passes {percent:.2?} %; memory {:.0?} MB",
        pair.map(megabytes)
    );
    report_final_passes(&alpha, |_| {
        beta.until("m catch-up");
        alpha.sh("echo 1 >>/var/www/last");
    });
    println!(
        "  start {} s",
        beta.change("TIMEFORMAT=%R; test -e /var/www/last; time m start")
    );
    (lags[19], percent[0].max(percent[1]))
}

#[test]
#[ignore = "make bench-site"]
fn fifty_thousand_files() {
    let (lag, percent) = measure(50_000);
    assert!(lag < Duration::from_secs(10) && percent < 2.0);
}

#[test]
#[ignore = "make bench-site"]
fn half_a_million_files() {
    let (lag, _) = measure(500_000);
    assert!(lag < Duration::from_secs(10));
}

/// Times several stops of the source, which stays stopped after the last one. `prepare` precedes each,
/// and gets the share of the trials that are done.
fn report_final_passes(alpha: &Machine, prepare: impl Fn(f64)) {
    let mut seconds = Vec::new();
    for trial in 0..FINAL_PASSES {
        if trial > 0 {
            alpha.sh("m start");
        }
        prepare(trial as f64 / FINAL_PASSES as f64);
        let took = alpha.sh("TIMEFORMAT=%R; time HA_HANDOVER=170 m stop");
        seconds.push(took.parse::<f64>().unwrap());
    }

    seconds.sort_by(f64::total_cmp);
    let median = seconds[FINAL_PASSES / 2];
    println!("  final pass: median {median} s of {seconds:?}");
}

const FAST_ETHERNET: &str = "tc qdisc add dev eth0 root tbf rate 100mbit burst 1m latency 50ms";

fn clock() -> f64 {
    std::time::UNIX_EPOCH.elapsed().unwrap().as_secs_f64()
}

fn bytes_written(machine: &Machine) -> f64 {
    total(machine, "io", |text| {
        text.lines()
            .find_map(|line| line.strip_prefix("write_bytes: ")?.parse().ok())
    })
}

fn bytes_sent(machine: &Machine) -> u64 {
    machine
        .sh("set -- $(grep eth0: /proc/net/dev); echo ${10}")
        .parse()
        .unwrap()
}

/// Samples the standby's copy of a busy database, cuts the source's power, and switches over.
fn measure_database(mode: &str, megabytes: u32, samples: u32, cuts: u64) {
    let (_permit, mut alpha, beta) = running("");
    sqlite::create(&alpha, mode, megabytes * 1000);
    beta.until("test -e /var/www/app/db");
    alpha.sh(FAST_ETHERNET);
    sqlite::start_writer(&alpha);
    let next_copy = || {
        let before = beta.sh("stat -c %y /var/www/app/db");
        beta.until(&format!(
            "[ \"$(stat -c %y /var/www/app/db)\" != '{before}' ]"
        ));
    };
    next_copy();
    next_copy();

    let (started, written) = (clock(), bytes_written(&beta));
    let mut ages = Vec::new();
    for _ in 0..samples {
        ages.push(clock() - sqlite::verify(&beta, "max(time)"));
        std::thread::sleep(Duration::from_millis(200));
    }
    ages.sort_by(f64::total_cmp);
    println!(
        "{mode}, {megabytes} MB, {:.0} commits/s: {samples} whole samples; age: median {:.1} s, longest {:.1} s; standby writes {:.1} MB/s; reported {:?}",
        sqlite::verify(&beta, "count(*) / (max(time) - min(time))"),
        ages[ages.len() / 2],
        ages[ages.len() - 1],
        (bytes_written(&beta) - written) / 1e6 / (clock() - started),
        beta.report().lines().find(|line| line.starts_with("lag")),
    );

    let mut losses = Vec::new();
    for round in 0..cuts {
        std::thread::sleep(Duration::from_millis(round * 170 % 1500));
        let cut = clock();
        alpha.0.power_cut().unwrap();
        beta.kill();
        losses.push(cut - sqlite::verify(&beta, "max(time)"));
        alpha.boot();
        alpha.sh(&format!("{FAST_ETHERNET}; m start"));
        sqlite::start_writer(&alpha);
        beta.run();
        next_copy();
    }
    println!("  {mode}: seconds lost in each power cut: {losses:.1?}");

    // A final pass first waits for the running one, so the stops are spread over the time between two copies.
    next_copy();
    let copied = clock();
    next_copy();
    let period = clock() - copied;
    sqlite::stop_writer(&alpha);
    report_final_passes(&alpha, |phase| {
        sqlite::start_writer(&alpha);
        next_copy();
        std::thread::sleep(Duration::from_secs_f64(period * phase));
        sqlite::stop_writer(&alpha);
    });

    let commits = alpha.sh("sqlite3 /var/www/app/db 'SELECT count(*) FROM log'");
    assert_eq!(sqlite::verify(&beta, "count(*)").to_string(), commits);
    println!("  a copy every {period:.1} s; the standby has all {commits} commits");
}

#[test]
#[ignore = "make bench-site"]
fn database_in_wal_mode() {
    measure_database("wal", 30, 200, 20);
}

#[test]
#[ignore = "make bench-site"]
fn database_in_rollback_mode() {
    measure_database("delete", 30, 200, 20);
}

#[test]
#[ignore = "make bench-site"]
fn gigabyte_database() {
    measure_database("wal", 1000, 7, 0);
}

#[test]
#[ignore = "make bench-site"]
fn growing_log() {
    let (_permit, alpha, beta) = running("");
    alpha.sh("head -c 100M /dev/urandom >/var/big; mv /var/big /var/www/log");
    beta.sh("m catch-up");
    let before = bytes_written(&beta);
    alpha.sh(&format!(
        "{FAST_ETHERNET}; for n in {{1..30}}; do echo $n >>/var/www/log; sleep 0.5; done"
    ));
    beta.sh("m catch-up");
    let written = bytes_written(&beta) - before;
    println!(
        "30 lines in a log of 100 MB: the standby wrote {:.1} MB",
        written / 1e6
    );
    assert_eq!(beta.listing(), alpha.listing());
    assert!(written < 10e6);
}

/// Renames a directory five times, and returns the median seconds until the standby has followed.
fn rename(alpha: &Machine, beta: &Machine, prefix: &str) -> f64 {
    let mut times = [0, 1, 2, 3, 4].map(|round| {
        std::thread::sleep(Duration::from_millis(2500 + round * 200));
        let [old, new] = [round, round + 1].map(|number| format!("{prefix}{number}"));
        let started = clock();
        fs::rename(alpha.path(&old), alpha.path(&new)).unwrap();
        while fs::exists(beta.path(&old)).unwrap() {
            assert!(clock() - started < 120.0);
            std::thread::sleep(Duration::from_millis(10));
        }
        let took = clock() - started;
        assert_eq!(fs::read_dir(beta.path(&new)).unwrap().count(), 1000);
        took
    });
    times.sort_by(f64::total_cmp);
    times[2]
}

#[test]
#[ignore = "make bench-site"]
fn renamed_tree() {
    systole_lab::require_program("lsyncd");
    let (_permit, alpha, beta) = running("");
    alpha.sh("mkdir /var/tree0; cd /var/tree0; yes | head -c 1000M | split -a 3 -b 1M; mv /var/tree0 /var/www");
    beta.until("[ $(ls /var/www/tree0 | wc -l) = 1000 ]; m catch-up");
    alpha.sh(FAST_ETHERNET);
    let before = bytes_sent(&alpha);
    let ours = rename(&alpha, &beta, "/var/www/tree");
    println!(
        "renaming 1 GB: {ours:.1} s, {} kB sent",
        (bytes_sent(&alpha) - before) / 5000
    );

    beta.kill();
    let key = alpha.sh(
        "ssh-keygen -q -t ed25519 -N '' -f ~root/.ssh/id_ed25519; cat ~root/.ssh/id_ed25519.pub",
    );
    beta.sh(&format!("echo {key} >>~root/.ssh/authorized_keys; sed -i s/forced-commands-only/yes/ /etc/ssh/sshd_config"));
    beta.restart_sshd();
    for machine in [&alpha, &beta] {
        machine.sh("mv /var/www/tree5 /var/www/tree0");
    }
    alpha.sh("echo StrictHostKeyChecking accept-new >~root/.ssh/config
        lsyncd -nodaemon -logfile /tmp/lsyncd -delay 1 -rsyncssh /var/www 192.168.1.2 /var/www &>/dev/null &");
    alpha.until("grep finished /tmp/lsyncd");
    println!(
        "lsyncd with a delay of 1 s: {:.1} s",
        rename(&alpha, &beta, "/var/www/tree")
    );
}
