//! Deadlocks of parallel appliers, which MariaDB does not notice. Locks on the replica force each order.

use super::{EARLIER_COMMIT, MariaNode, with_pair};

const LOCK: &str = "Waiting for table metadata lock";

#[test]
fn a_drop_of_the_position_table_that_overtakes_a_commit_blocks_nothing() {
    with_pair(|alpha, beta| {
        overtake_order(alpha, 1);
        beta.shows("\nunknown");
        alpha.sh("driver alone");
        beta.rejoin(false, false);

        overtake_order(alpha, 2);
        alpha.sh("driver stop");
        beta.promote();
        assert_eq!(beta.orders(), "1,2");
        alpha.rejoin(false, false);
    });
}

#[test]
fn a_promotion_ends_a_deadlock_on_any_table() {
    with_pair(|alpha, beta| {
        alpha.sql("CREATE TABLE visits (id INT PRIMARY KEY)");
        beta.sh("driver catch-up");
        beta.lock_orders();

        alpha.sh("sql 'SET GLOBAL binlog_commit_wait_count = 2, GLOBAL binlog_commit_wait_usec = 100000000'
            sql 'BEGIN; INSERT INTO orders (id) VALUES (1); INSERT INTO visits VALUES (1); COMMIT' &>/dev/null &");
        alpha.await_threads("info = \"COMMIT\" AND time >= 2", 1);
        alpha.sql("INSERT INTO visits VALUES (2)");
        beta.await_state(EARLIER_COMMIT, 1);

        // A promotion spares this account. Its request waits for the second transaction, and the
        // first one will queue behind it.
        beta.sh(
            "runuser -u mysql -- mariadb -u mysql -e 'LOCK TABLES shop.visits WRITE' &>/dev/null &",
        );
        beta.await_state(LOCK, 2);

        alpha.sh("driver stop");
        beta.promote();
        assert_eq!(beta.orders(), "1");
        assert_eq!(beta.sql("SELECT COUNT(*) FROM visits"), "2");
        alpha.rejoin(false, false);
    });
}

/// Leaves the replica with a `DROP` that has locked the table, and an earlier order that needs it.
fn overtake_order(primary: MariaNode<'_>, id: u32) {
    let replica = primary.peer();
    primary.sql("CREATE OR REPLACE TABLE model LIKE mysql.gtid_slave_pos");
    replica.block_appliers();

    primary.order(id);
    primary.sql("DROP TABLE mysql.gtid_slave_pos; CREATE TABLE mysql.gtid_slave_pos LIKE model");
    replica.await_threads(
        &format!("command = \"Slave_worker\" AND state = \"{LOCK}\""),
        2,
    );

    // Of the two requests, the exclusive one is granted first.
    let holder =
        replica.sql("SELECT id FROM information_schema.processlist WHERE state = 'User sleep'");
    replica.sql(&format!("KILL {holder}"));
}
