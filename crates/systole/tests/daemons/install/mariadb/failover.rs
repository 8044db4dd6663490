//! Promotions after power cuts and stops.

use super::{MariaNode, with_pair};

#[test]
fn a_failover_and_a_switchover_lose_nothing_and_need_no_copy() {
    with_pair(|alpha, beta| {
        beta.expect("app 'DELETE FROM orders'", 1, "read-only");
        alpha.sh("! journalctl -u mariadb | grep 'Temporary failure in name resolution'");
        alpha.sql("CREATE USER late@localhost");
        alpha.order(1);
        alpha.isolate();
        alpha.leave_waiting("INSERT INTO orders (id) VALUES (2)");
        alpha.cut_power();
        beta.promote();
        beta.order(3);
        alpha.boot();
        alpha.expect("driver fit", 1, "position: 1 ");
        alpha.rejoin(false, false);
        assert_eq!(alpha.orders(), "1,3");
        alpha.expect(
            "mariadb-binlog -v $DATA/.systole/data.diverged-*",
            0,
            "@1=2",
        );

        beta.order(4);
        beta.expect("driver stop; driver status", 3, "stopped");
        alpha.promote();
        beta.rejoin(false, false);
        assert_eq!(beta.orders(), "1,3,4");
        assert_eq!(
            [alpha, beta].map(|node| node.sh("mariadb -u late -e 'DO 0'; driver check")),
            ["", ""]
        );
    });
}

#[test]
fn commits_that_are_only_in_a_torn_relay_log_survive_the_death_of_both() {
    with_pair(|alpha, beta| {
        beta.sql("STOP SLAVE SQL_THREAD; SET GLOBAL max_relay_log_size = 4096");
        alpha.sql("INSERT INTO orders SELECT seq, REPEAT(x'00ff27', 9000) FROM seq_1_to_3; CREATE USER late@localhost");
        alpha.sql("CREATE TABLE copied AS SELECT * FROM orders");
        alpha.order(4);
        beta.shows("blocker: the replica does not apply");
        for (node, log) in [(alpha, "bin"), (beta, "relay")] {
            node.cut_power();
            node.sh(&format!(
                "log=$(ls $DATA/systole-{log}.0* | tail -n 1); head -c 60 $log | tail -c 56 >>$log"
            ));
            node.boot();
        }
        beta.shows(&alpha.sh("driver fit |& grep position:"));
        beta.expect("sql 'START SLAVE'", 1, "ERROR");
        beta.promote();
        assert_eq!(beta.orders(), "1,2,3,4");
        beta.expect(
            "mariadb -u late -e 'DO 0'; sql 'SELECT COUNT(*) FROM copied'",
            0,
            "3",
        );
        alpha.rejoin(false, false);
    });
}

#[test]
fn a_primary_that_restarts_in_place_confirms_no_waiting_commit_and_loses_no_confirmed_one() {
    with_pair(|alpha, beta| {
        beta.sh("systemctl stop mariadb");
        alpha.leave_waiting("INSERT INTO orders (id) VALUES (1)");
        alpha.sh("for id in {10..29}; do (app \"INSERT INTO orders (id) VALUES ($id)\" && touch confirmed) &>/dev/null & done");
        alpha.until("sql 'SHOW PROCESSLIST' | grep -c INSERT", "21");
        alpha.expect("systemctl restart mariadb; driver status", 3, "stopped");
        alpha.until("! pgrep -x mariadb", "");
        alpha.sh("test ! -e confirmed; ! systemctl is-active mariadb");
        alpha.promote();
        alpha.sql(
            "DELETE FROM orders; CREATE USER late@localhost; INSERT INTO orders (id) VALUES (2)",
        );
        alpha.cut_power();
        alpha.sh("log=$(ls $DATA/systole-bin.0* | tail -n 1); head -c 60 $log | tail -c 56 >>$log");
        alpha.boot();
        alpha.promote();
        alpha.sh("mariadb -u late -e 'DO 0'");
        alpha.order(3);
        beta.rejoin(false, false);
        assert_eq!(beta.orders(), "2,3");
    });
}

#[test]
fn power_cuts_under_load_lose_no_committed_row() {
    with_pair(|mut primary, _| {
        for round in 1..=8 {
            fail_over_under_load(primary, round, |replica| {
                if round % 3 == 0 {
                    replica.cut_power();
                }
            });
            primary = primary.peer();
        }
    });
}

/// Cuts the power of a busy primary, after a `fault` of its replica, and returns in sync.
pub(super) fn fail_over_under_load(
    primary: MariaNode<'_>,
    round: u32,
    fault: impl FnOnce(MariaNode<'_>),
) {
    let replica = primary.peer();
    primary.sh(&format!(
                "rm -f rows; for client in {{1..6}}; do
                    seq {round}${{client}}00000 {round}${{client}}99999 | sed 's/.*/INSERT INTO orders (id) VALUES (&); SELECT &;/' |
                        mariadb -Nn --skip-reconnect shop >>rows &
                done &>/dev/null"
            ));
    primary.until("[ $(wc -l <rows) -gt 500 ]", "");
    fault(replica);
    primary.cut_power();
    replica.promote();
    primary.until("! pgrep -x mariadb", "");
    primary.sh("sort rows >/mnt/nas/rows");
    assert_eq!(
        replica.sh("sql 'SELECT id FROM orders' | sort | comm -13 - /mnt/nas/rows"),
        ""
    );
    replica.boot();
    primary.boot();
    primary.rejoin(false, false);
}

#[test]
fn a_promotion_overcomes_a_backup_lock_but_refuses_a_deleted_relay_log() {
    with_pair(|alpha, beta| {
        beta.sh("sql 'FLUSH TABLES WITH READ LOCK; DO SLEEP(999)' &>/dev/null &");
        beta.until("sql 'SHOW PROCESSLIST'", "User sleep");
        alpha.order(1);
        alpha.sh("driver stop");
        beta.promote();
        assert_eq!(beta.orders(), "1");
        alpha.rejoin(false, false);

        alpha.sql("STOP SLAVE SQL_THREAD");
        beta.order(2);
        alpha.shows("blocker: ");
        beta.sh("driver stop");
        alpha.expect(
            "sql 'STOP SLAVE; START SLAVE'; driver start",
            1,
            "but this node had",
        );
    });
}

#[test]
fn events_run_on_the_primary_only_and_keep_their_status_and_definer() {
    with_pair(|alpha, beta| {
        for node in [alpha, beta] {
            node.sh("echo event_scheduler=ON >>$ETC/70-test.cnf");
        }
        alpha.sh("app 'CREATE EVENT `a``b` ON SCHEDULE EVERY 1 SECOND DO REPLACE INTO orders VALUES (1, @@hostname);
            CREATE EVENT never ON SCHEDULE EVERY 1 SECOND DISABLE DO DROP TABLE orders'");
        for (old, new) in [(alpha, beta), (beta, alpha)] {
            new.shows("\ncomplete");
            old.sh("driver stop");
            new.promote();
            new.until("sql 'SELECT note FROM orders' | grep $NODE", "");
            let events = new.sql("SELECT definer, status FROM mysql.event ORDER BY name");
            assert_eq!(events, "app@localhost\tENABLED\napp@localhost\tDISABLED");
            old.rejoin(false, false);
            assert_eq!(old.sql("SELECT @@event_scheduler"), "OFF");
        }
    });
}

#[test]
fn privileged_application_commits_nothing_alone_while_its_primary_restarts() {
    with_pair(|alpha, _| {
        alpha.sh("driver stop");
        alpha.isolate();
        // This runs as root, after the server's start and before its promotion.
        alpha.sh(r#"echo "mariadb shop -e 'INSERT INTO orders (id) VALUES (7)' 2>/run/mysqld/early" >/srv/early.sh
            printf '[Service]\nExecStartPost=-+/bin/sh /srv/early.sh\n' >/etc/systemd/system/mariadb.service.d/early.conf
            systemctl daemon-reload"#);
        alpha.promote();
        alpha.expect("cat /run/mysqld/early", 0, "READ ONLY transaction");
        alpha.order(1);
        assert_eq!(alpha.orders(), "1");
    });
}
