//! Power cuts of a replica that has executed DDL, but has not logged it yet.

use super::{EARLIER_COMMIT, MariaNode, with_pair};

const ADD_COLUMN: &str = "ALTER TABLE visits ADD page INT";
const SCHEMA: &str =
    "SELECT GROUP_CONCAT(table_name, \".\", column_name ORDER BY table_name, column_name)
    FROM information_schema.columns WHERE table_schema = \"shop\" AND table_name != \"orders\"";

#[test]
fn ddl_that_crash_recovery_has_finished_is_not_applied_again() {
    with_pair(|alpha, beta| {
        alpha.sql("CREATE TABLE visits (id INT PRIMARY KEY); CREATE VIEW old AS SELECT 1 AS one");

        interrupt(alpha, ADD_COLUMN, 1);
        alpha.sh("driver stop");
        beta.promote();
        assert_eq!(beta.orders(), "1,2");
        beta.sh("ip route flush type blackhole");
        alpha.rejoin(false, false);

        interrupt(beta, "DROP VIEW old", 3);
        alpha.boot();
        beta.sh("driver alone");
        alpha.rejoin(false, false);
        assert_eq!(alpha.orders(), "1,2,3,4");
        assert_eq!(alpha.sql(SCHEMA), "visits.id,visits.page");

        // A write to the standby must not disappear from its history with the statement.
        alpha.sql("CREATE TABLE stray (id INT PRIMARY KEY)");
        interrupt(beta, "ALTER TABLE visits DROP page", 5);
        beta.sh("driver stop");
        alpha.promote();
        assert_eq!(alpha.orders(), "1,2,3,4,5,6");
        alpha.sh("ip route flush type blackhole");
        beta.rejoin(true, false);
        assert_eq!(beta.sql(SCHEMA), "stray.id,visits.id");
    });
}

/// Commits an order, the statement and the next order. The replica loses power while the statement
/// waits for the first order.
fn interrupt(primary: MariaNode<'_>, statement: &str, first_order: u32) {
    let replica = primary.peer();
    replica.block_appliers();

    primary.order(first_order);
    primary.sql(statement);
    primary.order(first_order + 1);
    replica.await_threads(
        &format!("state = \"{EARLIER_COMMIT}\" AND info = \"{statement}\""),
        1,
    );
    replica.cut_power();
}
