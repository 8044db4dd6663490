//! Nodes whose data are restored from a snapshot.

use super::{MariaNode, with_pair};

impl MariaNode<'_> {
    /// Copies the files as a crash would leave them.
    fn take_snapshot(self) {
        self.sh("rm -rf snapshot; systemctl kill -s STOP mariadb
            cp -a $DATA snapshot; systemctl kill -s CONT mariadb");
    }

    fn restore_snapshot(self) {
        self.cut_power();
        self.sh("find $DATA -mindepth 1 -delete; cp -a snapshot/. $DATA");
    }
}

#[test]
fn a_restored_primary_forks_the_history_and_a_restored_replica_catches_up() {
    with_pair(|alpha, beta| {
        alpha.order(1);
        alpha.take_snapshot();
        alpha.order(2);
        beta.sh("driver catch-up");

        // The primary uses the number of order 2 again. The replica keeps trying to reconnect by itself.
        alpha.restore_snapshot();
        alpha.promote();
        assert_eq!(
            alpha.sql("SELECT @@gtid_current_pos = @@gtid_binlog_pos"),
            "1"
        );
        (3..6).for_each(|id| alpha.order(id));
        alpha.boot();
        beta.until("sql 'SHOW SLAVE STATUS'", "fatal error 1236");
        beta.rejoin(true, true);
        let set_aside = "$DATA/.systole/data.aside-*";
        beta.expect(
            &format!("mariadb-binlog -v {set_aside}/systole-bin.0?????"),
            0,
            "@1=2",
        );
        beta.sh(&format!("rm -r {set_aside}"));

        beta.take_snapshot();
        alpha.order(6);
        beta.restore_snapshot();
        alpha.sh("driver alone");
        alpha.order(7);
        beta.boot();
        beta.rejoin(false, false);

        alpha.cut_power();
        beta.promote();
        assert_eq!(beta.orders(), "1,3,4,5,6,7");
    });
}

#[test]
#[ignore = "make upgrade"]
fn a_standby_of_version_0_6_does_not_repeat_what_an_earlier_server_id_has_written() {
    super::with_servers(|fixture, alpha, beta| {
        alpha.install_release(fixture, "daee8445");
        for node in [alpha, beta] {
            node.sh("driver setup");
        }
        alpha.sh("driver start");
        alpha.synchronize();
        alpha.sh("driver stop");

        beta.sql("INSERT INTO orders (id) VALUES (1)");
        beta.promote();
        // That offers a physical copy.
        beta.shows("\nunknown");
        alpha.sh("driver rebuild");
        alpha.expect("driver rejoin", 0, "falling back to a dump");
        beta.synchronize();
        beta.order(2);
        alpha.until(
            "sql 'SELECT GROUP_CONCAT(id ORDER BY id) FROM orders'",
            "1,2",
        );
    });
}
