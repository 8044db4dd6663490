//! A new standby gets the primary's files and settings, and no client waits for it.

use super::{with_pair, with_servers};

const DUMPING: &str = "falling back to a dump";

#[test]
fn a_new_standby_gets_the_files_and_the_settings_of_the_primary() {
    const SETTINGS: &str = "SELECT @@max_connections, @@tx_isolation, @@time_zone, @@collation_server, @@sql_mode, @@bind_address";

    with_servers(|_, alpha, beta| {
        alpha.order(1);
        alpha.sh(r"printf '%s\n' max_connections=333 transaction_isolation=READ-COMMITTED default_time_zone=+09:00 sql_mode= \
                character_set_server=latin1 collation_server=latin1_bin bind_address=0.0.0.0 event_scheduler=ON >>$ETC/70-test.cnf
            mkdir -m 700 $DATA/lost+found; driver setup");

        let steps = beta.expect("driver setup", 0, "preparing the copy");
        assert!(!steps.contains(DUMPING), "{steps}");
        assert_eq!(beta.sql(SETTINGS), alpha.sql(SETTINGS));
        assert_eq!(beta.sh("driver check"), "");

        alpha.order(2);
        beta.until("sql 'SELECT SUM(id) FROM orders'", "3");
    });
}

#[test]
fn a_copy_that_blocks_clients_or_lacks_its_program_becomes_a_dump() {
    with_pair(|alpha, beta| {
        // This stands in for a backup that hangs under its last lock.
        alpha.sh(r#"cat >/usr/local/bin/mariadb-backup <<'END'
#!/bin/sh
{ echo 'BACKUP STAGE START; BACKUP STAGE BLOCK_COMMIT; DO GET_LOCK("blocked", 0);'; sleep 999; } | mariadb -u mysql
END
            chmod +x /usr/local/bin/mariadb-backup; driver alone"#);
        beta.sh("driver rebuild");
        alpha.until(
            "driver fit; test $(sql 'SELECT IS_FREE_LOCK(\"systole.copy.1.offer\")') = 0",
            "",
        );
        beta.sh("(driver rejoin && touch joined) &>steps &");
        alpha.until("test $(sql 'SELECT IS_FREE_LOCK(\"blocked\")') = 0", "");

        alpha.order(1);
        alpha.shows("kept clients waiting");
        beta.until("test -e joined; cat steps", DUMPING);
        beta.until("sql 'SELECT id FROM orders'", "1");

        alpha.synchronize();
        beta.expect(
            "rm /usr/bin/mariadb-backup; driver check",
            0,
            "apt-get install mariadb-backup",
        );
        assert!(!beta.shows("\ncomplete").contains("risk:"));
    });
}

#[test]
fn logs_deleted_by_hand_lead_to_a_copy_that_keeps_the_administrators_files() {
    with_pair(|alpha, beta| {
        beta.sh("systemctl stop mariadb; echo rows >$DATA/backup.sql");
        alpha.sh("driver alone");
        alpha.order(1);

        alpha.sh("rm $DATA/systole-bin.0*");
        alpha.until("driver fit; cd $DATA; ls $(<systole-bin.index)", "");
        beta.rejoin(true, false);
        beta.expect("cat $DATA/backup.sql", 0, "rows");
    });
}
