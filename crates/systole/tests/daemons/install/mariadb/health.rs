//! What the driver reports about servers in trouble.

use super::recipes::set_up;
use super::{MariaNode, with_pair, with_servers};

const FILL: &str = "fallocate -l 6G $DATA/.filler || true; cat /dev/zero >$DATA/.filler2 || true";

#[test]
fn changed_settings_are_reported_and_repaired() {
    with_pair(|alpha, beta| {
        for change in [
            "enabled = 0",
            "timeout = 1000",
            "wait_point = AFTER_COMMIT",
            "wait_no_slave = 0",
        ] {
            alpha.expect(
                &format!("sql 'SET GLOBAL rpl_semi_sync_master_{change}'; driver fit"),
                0,
                "\nunknown",
            );
            alpha.sh("driver alone");
            alpha.shows("\nbehind ");
            alpha.synchronize();
        }
        beta.expect(
            "sql 'SET GLOBAL sync_relay_log = 0'; driver fit",
            0,
            "risk: MariaDB has sync_relay_log=0",
        );
        beta.sql("STOP SLAVE; SET GLOBAL rpl_semi_sync_slave_enabled = 0; START SLAVE");
        for node in [alpha, beta] {
            node.expect("driver fit", 0, "\nunknown");
        }
        beta.rejoin(false, false);
        assert_eq!(beta.sh("driver check"), "");
        alpha.sql("SET GLOBAL tx_isolation = 'READ-COMMITTED', GLOBAL time_zone = '-11:30', GLOBAL sort_buffer_size = 65536");
        let differences = beta.expect("driver check", 0, "`UTC-11.5` on the primary");
        assert!(
            differences.contains("isolation differs") && !differences.contains("sort_buffer"),
            "{differences}"
        );
        beta.expect(
            "sql 'SET GLOBAL sql_mode = ANSI'; driver check",
            0,
            "sql_mode differs",
        );
        beta.expect(
            "sql 'SET sql_log_bin = 0; DROP USER app@localhost'; driver check",
            0,
            "accounts differ",
        );
        beta.expect(
            r"printf '[mysqld]\ninit-rpl-role=SLAVE\n' >$ETC/zzz.cnf; driver check",
            0,
            "overrides init_rpl_role",
        );
        beta.expect(
            "rm $ETC/zzz.cnf; echo misspelt=1 >>$ETC/70-test.cnf; driver check",
            0,
            "misspelt",
        );
        beta.expect("systemctl stop mariadb; driver rejoin", 1, "misspelt");
    });
}

#[test]
fn a_primary_without_free_connections_is_managed_and_a_frozen_one_is_killed() {
    with_pair(|alpha, beta| {
        alpha.sql("SET GLOBAL max_connections = 10");
        alpha.until(
            "mariadb -e 'DO SLEEP(999)' &>/dev/null & sleep 0.2; ! sql 'DO 0'",
            "Too many connections",
        );
        alpha.expect("driver alone; driver status", 0, "running");
        beta.sh("systemctl restart mariadb; driver rejoin");
        alpha.synchronize();

        alpha.expect(
            "systemctl kill -s STOP mariadb; driver status",
            4,
            "does not answer",
        );
        alpha.expect("driver stop; driver status", 3, "stopped");
        beta.promote();
        alpha.rejoin(false, false);

        alpha.sh("systemctl kill -s STOP mariadb");
        beta.expect("driver fit", 0, "\nunknown");
        alpha.rejoin(false, false);
    });
}

#[test]
fn a_full_disk_fails_a_primary_and_makes_a_replica_stale() {
    with_pair(|alpha, beta| {
        let write =
            |id| format!("app 'INSERT INTO orders VALUES ({id}, SPACE(20000))' &>/dev/null &");
        beta.sh(FILL);
        alpha.sh(&write(1));
        alpha.shows("\nunknown");
        alpha.expect("driver alone; driver fit", 0, "\nunknown");
        beta.shows("blocker: the disk of /var/lib/mysql is full");
        beta.expect("driver rejoin", 1, "is full");
        beta.sh("rm $DATA/.filler*");
        beta.rejoin(false, false);

        alpha.sh(FILL);
        alpha.sh(&write(2));
        alpha.expect("driver status", 4, "is full");
        alpha.expect("driver stop; driver start", 1, "is full");
        beta.fill_run();
        beta.promote();
        alpha.sh("rm $DATA/.filler*");
        alpha.rejoin(false, false);
        assert_eq!(alpha.orders(), "1");
    });
}

#[test]
fn skipped_transaction_and_missing_plugin_are_named() {
    with_pair(|alpha, beta| {
        // Statements that change nothing must not look like gaps.
        alpha.sql("ANALYZE TABLE orders; OPTIMIZE TABLE orders; DROP TABLE IF EXISTS none; FLUSH PRIVILEGES");
        alpha.sql(
            "CREATE TABLE IF NOT EXISTS orders (id INT); CREATE TEMPORARY TABLE scratch (id INT)",
        );
        alpha.order(1);
        beta.until("sql 'SELECT id FROM orders'", "1");
        assert!(!beta.sh("driver check").contains("skipped"));

        beta.sql(
            "STOP SLAVE SQL_THREAD; SET GLOBAL sql_slave_skip_counter = 1; START SLAVE SQL_THREAD",
        );
        (2..4).for_each(|id| alpha.order(id));
        beta.until("driver check", "has skipped a transaction");
        alpha.sh("driver alone");
        beta.sh("driver rebuild");
        beta.rejoin(true, false);
        assert_eq!(beta.orders(), "1,2,3");

        alpha.sql("INSTALL SONAME 'auth_ed25519'");
        assert!(
            !beta
                .until("driver check", "INSTALL SONAME 'auth_ed25519.so'")
                .contains("skipped")
        );
        alpha.sql("CREATE USER shop IDENTIFIED VIA ed25519 USING PASSWORD('hush')");
        assert!(!beta.until("driver check", "cannot apply").contains("hush"));
    });
}

#[test]
fn an_existing_pair_gets_new_settings_and_a_budget_for_its_logs() {
    with_pair(|alpha, beta| {
        let server = alpha.sh("systemctl show -p MainPID mariadb");
        for node in [alpha, beta] {
            node.sh("sed -i '/row_event_max_size/d; /needed_for_purge/d' $ETC/zz-systole.cnf");
            node.shows("note: Systole has updated MariaDB's settings");
            node.expect("my_print_defaults --mysqld", 0, "row_event_max_size=1M");
        }
        beta.sh("systemctl restart mariadb");
        beta.rejoin(false, false);
        assert!(!beta.shows("\ncomplete").contains("has updated"));

        // The default size of an event would make over 500 of these rows.
        alpha.sql("INSERT INTO orders SELECT seq, SPACE(4000) FROM seq_1_to_1250");
        let events = alpha.sh("sql 'SHOW BINLOG EVENTS' | grep -c Write_rows");
        assert!(events.parse::<u32>().unwrap() < 10, "{events}");

        for round in 0..9 {
            alpha.sql(&format!("UPDATE orders SET note = REPEAT({round}, 4000)"));
        }
        beta.until("sql 'SELECT LEFT(MIN(note), 9) FROM orders'", "888888888");
        for node in [alpha, beta] {
            node.sh("driver purge-logs; test -e $DATA/systole-bin.000001
                fallocate -l $(($(df --output=avail $DATA | tail -n 1) - 100000))K $DATA/.filler");
            node.until(
                "driver fit; test ! -e $DATA/systole-bin.000001",
                "\ncomplete",
            );
        }

        // Its log would fill the disk, and stop every other commit.
        alpha.expect("for n in {1..20}; do all+=\"UPDATE orders SET note = LPAD($n, 4000);\"; done; sql \"BEGIN; $all COMMIT\"", 1, "max_binlog_cache_size");
        alpha.order(0);
        assert_eq!(alpha.sh("systemctl show -p MainPID mariadb"), server);
    });
}

/// A data directory whose writes hang in the kernel until this is dropped.
struct FrozenDisk<'a>(MariaNode<'a>);

impl<'a> FrozenDisk<'a> {
    fn of(node: MariaNode<'a>) -> FrozenDisk<'a> {
        node.sh("fsfreeze --freeze $DATA");
        FrozenDisk(node)
    }
}

impl Drop for FrozenDisk<'_> {
    fn drop(&mut self) {
        self.0.attempt("fsfreeze --unfreeze $DATA");
    }
}

#[test]
fn primary_whose_disk_hangs_fails_over_but_a_backup_lock_is_no_such_failure() {
    with_servers(|fixture, alpha, beta| {
        set_up(fixture, alpha);
        alpha.sh("sql 'FLUSH TABLES WITH READ LOCK; SELECT SLEEP(25)' &>lock &");
        alpha.until("sql 'SHOW PROCESSLIST'", "User sleep");
        alpha.order(2);
        alpha.until("grep -x 0 lock", "");
        alpha.leads();

        let disk = FrozenDisk::of(alpha);
        alpha.sh("(app 'INSERT INTO orders (id) VALUES (3)' && touch confirmed) &>/dev/null &");
        beta.until("driver status; ip address", "192.168.1.237/");
        beta.order(4);
        alpha.until("journalctl -u systoled", "a disk that has just hung");

        drop(disk);
        beta.leads();
        alpha.until(
            "sql 'SELECT GROUP_CONCAT(id ORDER BY id) FROM orders'",
            "1,2,4",
        );
        alpha.sh("test ! -e confirmed");
    });
}

#[test]
fn primary_keeps_serving_reads_if_the_disk_of_its_replica_hangs_too() {
    with_pair(|alpha, beta| {
        alpha.order(0);
        let _disks = [alpha, beta].map(FrozenDisk::of);
        alpha.sh("app 'INSERT INTO orders (id) VALUES (1)' &>/dev/null &");
        alpha.until(
            "driver status; sql 'SELECT info FROM information_schema.processlist WHERE time > 15'",
            "FLUSH LOCAL ENGINE LOGS",
        );
        alpha.expect("driver status", 0, "running");
    });
}
