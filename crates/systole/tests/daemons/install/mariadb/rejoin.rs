//! Replicas that cannot simply resume.

use super::with_pair;

const DELETE_ASIDE: &str = "rm -r $DATA/.systole/data.aside-*";

#[test]
fn writes_that_exist_nowhere_else_are_set_aside() {
    with_pair(|alpha, beta| {
        beta.sql("INSERT INTO orders (id) VALUES (1)");
        alpha.order(2);
        beta.shows("blocker: someone wrote to the standby");
        beta.sh("driver rebuild");
        beta.rejoin(true, true);
        beta.sh(DELETE_ASIDE);

        beta.sql("SET sql_log_bin = 0; INSERT INTO orders VALUES (3, 'unlogged')");
        alpha.order(3);
        assert!(
            alpha
                .shows("cannot apply a transaction")
                .ends_with("unknown")
        );
        beta.expect("driver start", 1, "Duplicate entry");
        beta.rejoin(true, true);
        beta.sh(DELETE_ASIDE);

        alpha.isolate();
        alpha.sh("driver alone");
        alpha.order(4);
        alpha.cut_power();
        beta.promote();
        alpha.boot();
        alpha.expect("HA_ASIDE=yes driver rejoin", 0, "aside: ");
        alpha.expect(
            "mariadb-binlog -v $DATA/.systole/data.aside-*/systole-bin.0?????",
            0,
            "@1=4",
        );
        assert_eq!(alpha.orders(), "2,3");
    });
}

#[test]
fn purged_logs_and_deleted_data_lead_to_a_copy() {
    with_pair(|alpha, beta| {
        beta.sh("systemctl stop mariadb");
        alpha.sh("driver alone");
        alpha.order(1);
        alpha.until("sql 'FLUSH LOCAL LOGS; PURGE BINARY LOGS BEFORE NOW()'; test ! -e $DATA/systole-bin.000001", "");
        beta.rejoin(true, false);

        beta.expect(
            "systemctl stop mariadb; rm -r $DATA/*; driver start",
            1,
            "no complete copy",
        );
        beta.rejoin(true, false);

        beta.sql("STOP SLAVE; SET GLOBAL replicate_ignore_db = 'shop'; START SLAVE");
        alpha.order(2);
        assert!(alpha.shows("skips or delays").ends_with("unknown"));
        beta.expect("driver start", 1, "skips or delays");
        beta.rejoin(true, false);
    });
}

#[test]
fn statements_that_cannot_roll_back_lead_to_a_copy() {
    with_pair(|alpha, beta| {
        alpha.isolate();
        alpha.leave_waiting("INSERT INTO orders (id) VALUES (1)");
        alpha.leave_waiting("CREATE TABLE waiting (id INT)");
        alpha.cut_power();
        beta.promote();
        alpha.boot();
        alpha.rejoin(true, false);

        // The replica receives this statement, but its confirmation is lost.
        alpha.isolate();
        beta.leave_waiting("CREATE USER waiting@localhost");
        beta.cut_power();
        alpha.promote();
        alpha.boot();
        beta.boot();
        assert!(!beta.sh("driver rejoin").contains("aside: "));
        let accounts = "SELECT User FROM mysql.global_priv ORDER BY 1";
        assert_eq!(beta.sql(accounts), alpha.sql(accounts));

        alpha.sql("CREATE TABLE legacy (id SERIAL) ENGINE=MyISAM; INSERT INTO legacy VALUES (7)");
        beta.until("sql 'SELECT * FROM legacy'", "7");
        beta.cut_power();
        beta.boot();
        alpha.sh("(while [ ! -e enough ]; do echo 'INSERT INTO legacy VALUES ();'; sleep 0.01; done | mariadb shop) &>/dev/null &");
        beta.rejoin(true, false);
        alpha.until("touch enough; ! pgrep -x mariadb", "");
        beta.until(
            "sql 'CHECKSUM TABLE legacy'",
            &alpha.sql("CHECKSUM TABLE legacy"),
        );
    });
}

#[test]
fn a_crash_costs_a_copy_only_after_a_write_to_myisam_and_raises_no_alarm() {
    with_pair(|alpha, beta| {
        alpha.sql("CREATE TABLE search (id INT PRIMARY KEY) ENGINE=MyISAM");
        beta.sh("driver catch-up");
        beta.cut_power();
        // Unless the kernel happened to write it, a new index file is empty after a power cut.
        beta.sh(": >$DATA/shop/search.MYI");
        beta.boot();
        beta.rejoin(true, false);

        alpha.order(1);
        beta.sh("driver catch-up");
        beta.cut_power();
        beta.boot();
        beta.rejoin(false, false);

        // MariaDB flags such an order as transactional.
        alpha.sql("CREATE TRIGGER fill AFTER INSERT ON orders FOR EACH ROW INSERT INTO search VALUES (NEW.id)");
        alpha.sh("sync -f $DATA");
        alpha.order(2);
        alpha.cut_power();
        beta.promote();
        alpha.boot();
        alpha.rejoin(true, false);
        assert_eq!(alpha.sql("SELECT id FROM search"), "2");

        // The replica receives one group with an order and a MyISAM row, but not the next order.
        beta.sql("DROP TRIGGER fill; SET GLOBAL binlog_commit_wait_count = 2, binlog_commit_wait_usec = 60000000");
        beta.sh("sql 'INSERT INTO orders (id) VALUES (3)' &>/dev/null &");
        beta.await_threads("info LIKE \"INSERT%\" AND state = \"Commit\"", 1);
        // Without TCP's own acknowledgements, the primary would stop sending.
        alpha.sh("nft 'table ip mute { chain out { type filter hook output priority 0; tcp dport 3307 tcp flags & psh == psh drop; }; }'");
        beta.leave_waiting("INSERT INTO search VALUES (3)");
        alpha.until("sql 'SELECT MAX(id) FROM search'", "3");
        beta.isolate();
        beta.leave_waiting(
            "SET GLOBAL binlog_commit_wait_count = 0; INSERT INTO orders (id) VALUES (4)",
        );
        beta.cut_power();
        alpha.promote();
        alpha.sh("nft delete table ip mute");
        beta.boot();
        beta.rejoin(true, false);

        alpha.isolate();
        alpha.leave_waiting("INSERT INTO orders (id) VALUES (5)");
        let waiting =
            alpha.sql("SELECT id FROM information_schema.processlist WHERE info LIKE 'INSERT%'");
        alpha.sql(&format!("KILL QUERY {waiting}"));
        alpha.shows("confirm 1 waiting commit");
    });
}

#[test]
fn emptied_memory_table_is_named_and_is_no_write_to_set_aside() {
    with_pair(|alpha, beta| {
        let finding = "MEMORY tables break replication";
        alpha.sql(
            "CREATE TABLE counts (n INT PRIMARY KEY) ENGINE=MEMORY; INSERT INTO counts VALUES (1)",
        );
        alpha.until("driver check", finding);
        beta.until("sql 'SELECT n FROM counts'", "1");

        beta.sh("systemctl restart mariadb; driver rejoin");
        alpha.synchronize();
        alpha.sql("UPDATE counts SET n = 2");
        beta.shows("cannot apply a transaction");
        alpha.sh("driver alone");
        beta.expect("driver rejoin", 1, finding);

        alpha.sql("ALTER TABLE counts ENGINE=InnoDB");
        beta.rejoin(true, false);
        assert_eq!(beta.sql("SELECT n FROM counts"), "2");

        // Opening an emptied table logs a write, which must not hide a real one.
        for (statement, sets_aside) in [
            ("DO 0", false),
            ("INSERT INTO orders (id) VALUES (1)", true),
        ] {
            alpha.sql("CREATE TABLE cache (n INT) ENGINE=MEMORY");
            beta.until("sql 'SHOW TABLES'", "cache");
            beta.sql(statement);
            beta.sh("systemctl restart mariadb; sql 'SELECT * FROM cache'");
            alpha.sh("driver alone; sql 'DROP TABLE cache'");
            beta.rejoin(true, sets_aside);
        }
    });
}

#[test]
fn reset_master_on_either_node_loses_nothing() {
    with_pair(|alpha, beta| {
        alpha.sql("SET gtid_domain_id = 7; INSERT INTO orders (id) VALUES (1)");
        beta.until("sql 'SELECT id FROM orders'", "1");
        beta.sh("sql 'RESET MASTER'; systemctl restart mariadb");
        beta.rejoin(false, false);
        beta.sql("RESET MASTER");
        alpha.cut_power();
        beta.promote();
        beta.order(2);
        alpha.boot();
        alpha.rejoin(false, false);

        alpha.sql("STOP SLAVE SQL_THREAD; RESET MASTER");
        beta.order(3);
        beta.sh("driver stop");
        alpha.promote();
        assert_eq!(alpha.orders(), "1,2,3");
        beta.rejoin(false, false);

        beta.sh("systemctl stop mariadb");
        alpha.expect(
            "driver alone; sql 'RESET MASTER'; driver fit",
            0,
            "RESET MASTER has erased",
        );
        (4..30).for_each(|id| alpha.order(id));
        assert!(
            alpha
                .sql("SELECT @@gtid_binlog_pos")
                .rsplit('-')
                .next()
                .unwrap()
                .parse::<u64>()
                .unwrap()
                > 1 << 32
        );
        beta.rejoin(true, true);
    });
}

#[test]
fn repeated_writes_to_the_standby_do_not_fill_its_disk() {
    with_pair(|alpha, beta| {
        let diverge = || {
            alpha.sh("driver alone");
            beta.sql("INSERT INTO orders (id) VALUES (1)");
        };
        for _ in 0..2 {
            diverge();
            beta.rejoin(true, true);
        }
        diverge();
        beta.expect("driver rejoin", 1, "Stop whatever writes");
        assert_eq!(beta.orders(), "1");
        beta.sh("driver rebuild");
        beta.rejoin(true, true);
    });
}

#[test]
fn commits_wait_for_a_returning_replica_only_when_it_has_caught_up() {
    with_pair(|alpha, beta| {
        beta.sql("STOP SLAVE SQL_THREAD; SET GLOBAL max_relay_log_size = 4096");
        return_with_a_backlog(alpha, 20);

        // What it has received without syncing is only in its relay log.
        beta.cut_power();
        alpha.cut_power();
        beta.boot();
        beta.promote();
        assert_eq!(beta.orders(), "20,21");
    });
}

/// Makes two orders, which reach the replica only after `both` has given up once, and returns in sync.
fn return_with_a_backlog(primary: super::MariaNode<'_>, id: u32) {
    // Only what this server sends is slow, so the driver can still query the replica.
    primary.sh(&format!(
        "driver alone; tc qdisc add dev eth0 root handle 1: htb
        tc class add dev eth0 parent 1: classid 1:1 htb rate 800kbit
        tc filter add dev eth0 parent 1: protocol ip u32 match ip sport 3307 0xffff flowid 1:1
        sql 'INSERT INTO orders VALUES ({id}, SPACE(15000000))'
        (until driver both; do touch refused; sleep 1; done; touch waiting) &>/dev/null &"
    ));
    primary.until("test -e refused", "");
    primary.order(id + 1);

    primary.sh("test ! -e waiting; tc qdisc del dev eth0 root");
    primary.until("rm waiting", "");
    primary.shows("\ncomplete");
}
