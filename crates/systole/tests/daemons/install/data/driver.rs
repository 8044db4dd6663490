//! Tests the PostgreSQL driver under systemd. No daemon runs: each test calls the driver's actions,
//! such as `promote`, in the order that it needs.

mod access;
mod health;
mod identical;
mod promotion;
mod rejoin;
mod setup;
mod software;

use super::super::{ALONE, Throwaway, plug};
use super::{PostgresNode, create_clusters, debian_version};
use systole_lab::{Lab, StopSignal};

const SCRIPT: &str = include_str!("../../../../../../packaging/resource.d/postgresql-replica");

/// Runs a test on two machines with this PostgreSQL `version`, before replication is set up.
fn with_version(version: u32, scenario: impl FnOnce(PostgresNode<'_>, PostgresNode<'_>)) {
    let files = [
        ("/etc/systemd/system/postgresql@.service.d/test.conf", ALONE),
        ("/usr/lib/systole/resource.d/postgresql-replica", SCRIPT),
    ];
    let driver = crate::postgresql::driver();
    let machines =
        [(); 2].map(|()| Throwaway::boot(&files, &[("/usr/lib/systole/systole-replica", &driver)]));
    let lab = Lab::new(&StopSignal::new().unwrap()).unwrap();
    plug(&lab, &machines);
    let [alpha, beta] = PostgresNode::both(&machines, version);
    for node in [alpha, beta] {
        node.sh("ip link set lo up; chmod +x /usr/lib/systole/resource.d/*");
        if version != debian_version() {
            node.install_from_conda();
        }
    }
    create_clusters([alpha, beta]);
    scenario(alpha, beta);
}

fn with_clusters(scenario: impl FnOnce(PostgresNode<'_>, PostgresNode<'_>)) {
    with_version(debian_version(), scenario);
}

/// Runs a test on a pair that is in sync, with alpha as the primary.
fn with_pair(scenario: impl FnOnce(PostgresNode<'_>, PostgresNode<'_>)) {
    with_clusters(|alpha, beta| {
        pair(alpha, beta);
        scenario(alpha, beta);
    });
}

fn pair(alpha: PostgresNode<'_>, beta: PostgresNode<'_>) {
    alpha.sh("driver setup");
    beta.sh("driver setup; rm -r $DATA.aside-*");
    alpha.sh("driver start");
    alpha.synchronizes();
}

impl PostgresNode<'_> {
    /// Appends lines to postgresql.conf, where they override Systole's included settings, and
    /// reloads the server.
    fn configure(self, lines: &str) {
        self.sh(&format!(
            "cat >>$ETC/postgresql.conf <<'END'\n{lines}\nEND\nkill -HUP $(postmaster)"
        ));
    }

    #[track_caller]
    fn reports(self, text: &str) -> String {
        self.until("driver fit", text)
    }

    /// Waits until the driver's `fit` action reports that the replica is in sync, with no `risk:`
    /// or `blocker:` line.
    #[track_caller]
    fn is_healthy(self) {
        self.until(
            "fit=$(driver fit); echo \"$fit\"; [[ $fit != *risk:* && $fit != *blocker:* ]]",
            "\ncomplete",
        );
    }

    #[track_caller]
    fn synchronizes(self) {
        self.until("driver both", "");
        self.reports("\ncomplete");
    }

    /// Rejoins as the replica, and returns the driver's output.
    #[track_caller]
    fn rejoins(self) -> String {
        let steps = self.sh("driver rejoin");
        self.peer().synchronizes();
        steps
    }

    #[track_caller]
    fn takes_over(self) {
        self.expect("driver start; driver alone; driver status", 0, "running");
    }

    /// Kills PostgreSQL and removes the driver's runtime files, as a power cut would.
    fn crash(self) {
        self.sh("systemctl kill -s KILL $UNIT || true; rm -f /run/postgresql-replica-*");
        self.until("! pgrep -x postgres && systemctl stop $UNIT", "");
    }

    /// Crashes the primary after `commits` transactions that the replica has not received.
    fn crash_ahead(self, commits: u32) {
        self.sh(&format!(
            "ip route add blackhole 192.168.1.{peer}
            sql 'SELECT pg_terminate_backend(pid) FROM pg_stat_replication' 'SET synchronous_commit = local' \
                'DO $$ BEGIN FOR n IN 1..{commits} LOOP INSERT INTO orders VALUES ($x$ahead$x$); COMMIT; END LOOP; END $$' CHECKPOINT",
            peer = 2 - self.number
        ));
        self.crash();
        self.peer().reports("position: ");
        self.sh("ip route flush type blackhole");
    }

    #[track_caller]
    fn insert(self, name: &str) {
        self.sql(&format!("INSERT INTO orders VALUES ('{name}')"));
    }

    #[track_caller]
    fn rows(self) -> String {
        self.sql("SELECT DISTINCT name FROM orders ORDER BY 1")
    }

    fn fill_segments(self, count: u32) {
        self.sql(&format!(
            "DO $$ BEGIN FOR n IN 1..{count} LOOP PERFORM pg_logical_emit_message(true, 'x', 'x'), pg_switch_wal(); COMMIT; END LOOP; END $$"
        ));
    }
}
