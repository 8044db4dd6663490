//! A returning node becomes a replica by resuming replication, by rewinding, or by copying all
//! data. No commit may be lost.

use super::super::recipes::recipe;
use super::{PostgresNode, pair, with_clusters, with_pair};

/// Crashes the primary, and has it rejoin while its unit is still starting, as after a boot.
#[track_caller]
pub(super) fn rewinds(primary: PostgresNode<'_>) {
    let rows = primary.rows();
    primary.crash_ahead(1);
    primary.peer().takes_over();
    primary.peer().sql("CHECKPOINT");
    primary.sh("systemctl start --no-block $UNIT");
    let steps = primary.rejoins();
    assert!(
        steps.contains("step: rewind") && !steps.contains("base backup"),
        "{}",
        primary.failure("rejoin", &steps)
    );
    assert_eq!(primary.rows(), rows);
    primary.sh("grep -rq ahead $DATA.diverged");
}

/// Dumps the old data directory that the driver kept when the node rejoined, using the commands
/// from the manual.
fn dump_aside(node: PostgresNode<'_>) -> String {
    node.sh(&recipe("Read data that were set aside", node.version)[0].text);
    node.sh("cat ~/aside.sql")
}

#[test]
fn an_old_primary_rewinds_and_a_replica_that_is_ahead_is_set_aside() {
    with_pair(|alpha, beta| {
        // Lower the limit on WAL kept for a replica, so that the WAL since the last checkpoint can
        // exceed it.
        for node in [alpha, beta] {
            node.sh("sed -i 's/= 1GB/= 32MB/' $ETC/conf.d/systole.conf; kill -HUP $(postmaster)");
        }
        alpha.until("! pgrep -x systole-replica", "");
        alpha.fill_segments(4);
        alpha.sh("sed -i 's/= 32MB/= 1GB/' $ETC/conf.d/systole.conf; kill -HUP $(postmaster)");
        rewinds(alpha);

        // Copy the primary's data now, to simulate later that its disk has lost the last writes.
        beta.sh("systemctl kill -s STOP $UNIT; cp -a $DATA /var/lib/postgresql/earlier; systemctl kill -s CONT $UNIT");
        beta.insert("committed");
        beta.crash();
        alpha.crash();
        beta.sh("rm -r $DATA; mv /var/lib/postgresql/earlier $DATA");
        let [ahead, behind] = [alpha, beta].map(|node| {
            node.sh("systemctl start --no-block $UNIT");
            node.until("driver fit | grep position:", "position: 2 ")
                .rsplit(' ')
                .next()
                .unwrap()
                .parse::<u64>()
                .unwrap()
        });
        assert!(ahead > behind);
        beta.takes_over();
        assert!(alpha.rejoins().contains("aside: "));
        alpha.reports("aside: ");
        assert!(dump_aside(alpha).contains("\ncommitted\n"));
    });
}

#[test]
fn the_archive_gets_the_old_primarys_backlog_and_never_misleads_a_rewind() {
    with_clusters(|alpha, beta| {
        for node in [alpha, beta] {
            node.sh(
                r#"printf '%s\n' 'archive_mode = on' "archive_command = 'cp %p /srv/wal/%f'" \
                "restore_command = 'cp /srv/wal/%f %p'" >$ETC/conf.d/archive.conf"#,
            );
        }
        pair(alpha, beta);
        alpha.fill_segments(3);
        alpha.reports("risk: WAL archiving fails");
        let backlog = alpha.sh("ls $DATA/pg_wal/archive_status | sed -En 's/^(.{24}).ready/\\1/p'");
        assert!(backlog.lines().count() >= 3);
        alpha.sh("driver stop");
        beta.takes_over();
        alpha.rejoins();
        alpha.reports("risk: the WAL archive lacks");
        alpha.sh("install -d -o postgres /srv/wal");
        alpha.is_healthy();
        alpha.expect("ls /srv/wal", 0, &backlog);

        beta.crash_ahead(1);
        alpha.takes_over();
        let history = alpha.until("cat /srv/wal/00000003.history", "2\t");
        beta.sh(&format!(
            "install -d -o postgres /srv/wal; echo '{history}' >/srv/wal/00000003.history; systemctl start $UNIT"
        ));
        assert!(!beta.rejoins().contains("base backup"));
    });
}

#[test]
fn a_new_disk_is_filled_after_the_command_that_the_error_names() {
    with_clusters(|alpha, beta| {
        pair(alpha, beta);
        beta.sh("systemctl stop $UNIT; rm -r $(dirname $DATA)");
        for action in ["rejoin", "rebuild", "setup"] {
            beta.expect(
                &format!("driver {action}"),
                1,
                "If that disk is new, run: install -d",
            );
        }

        beta.sh("eval \"$(driver rejoin 2>&1 | sed -n 's/.*run: //p')\"");
        assert!(beta.rejoins().contains("base backup"));
        assert_eq!(beta.rows(), "alpha");
    });
}

#[test]
fn a_rebuild_keeps_tablespaces_and_a_linked_wal_directory_in_place() {
    with_clusters(|alpha, beta| {
        for node in [alpha, beta] {
            node.sh("install -d -o postgres '/srv/a b=c'; systemctl stop $UNIT
                mv $DATA/pg_wal /srv/wal; ln -s /srv/wal $DATA/pg_wal; systemctl start $UNIT");
        }
        alpha.sh("sql \"CREATE TABLESPACE one LOCATION '/srv/a b=c'\" 'ALTER TABLE orders SET TABLESPACE one'");
        pair(alpha, beta);
        let has_layout = |node: PostgresNode<'_>| {
            assert_eq!(
                node.sh("readlink $DATA/pg_wal $DATA/pg_tblspc/*; ls /srv/a\\ * | wc -l"),
                "/srv/wal\n/srv/a b=c\n1"
            )
        };
        has_layout(beta);

        // Crash with more unreplicated commits than there can be sessions. They cannot all have
        // been waiting for the replica, so the old data must be kept.
        alpha.crash_ahead(200);
        beta.takes_over();
        assert!(alpha.rejoins().contains("aside: "));
        has_layout(alpha);
        assert!(dump_aside(alpha).contains("\nahead\n"));
        assert_eq!(alpha.rows(), "alpha");

        alpha.sh("rm -r $DATA.aside-*; systemctl stop $UNIT");
        beta.sh("driver alone");
        beta.configure("wal_keep_size = 0");
        beta.fill_segments(3);
        beta.sql("CHECKPOINT");
        let steps = alpha.rejoins();
        assert!(
            steps.contains("base backup") && !steps.contains("aside"),
            "{steps}"
        );
        has_layout(alpha);
    });
}

#[test]
fn data_that_do_not_recover_are_replaced_but_a_bad_configuration_is_only_reported() {
    with_pair(|alpha, beta| {
        alpha.sh("driver alone");
        beta.crash();
        for (file, cause) in [
            ("postgresql.conf", "syntax error"),
            ("pg_hba.conf", "could not load"),
        ] {
            let output = beta.expect(
                &format!("echo nonsense >>$ETC/{file}; driver rejoin"),
                1,
                cause,
            );
            assert!(!output.contains("base backup"), "{output}");
            beta.sh(&format!("sed -i '$d' $ETC/{file}"));
        }
        beta.sh("rm $DATA/pg_wal/0*");
        assert!(beta.rejoins().contains("aside: "));

        // Test a rejoin in which the primary requires TLS and the replica has lost its data
        // directory.
        alpha.sh("pg openssl req -x509 -nodes -newkey rsa:2048 -subj /CN=alpha -keyout $ETC/key -out $ETC/cert
            sed -i '1s/^host /hostssl /' $ETC/pg_hba.conf
            printf '%s\n' 'ssl = on' \"ssl_cert_file = '$ETC/cert'\" \"ssl_key_file = '$ETC/key'\" >$ETC/conf.d/tls.conf; driver alone");
        beta.crash();
        beta.expect("rm -r $DATA*; driver start", 1, "incomplete");
        assert!(!beta.rejoins().contains("aside: "));
        assert_eq!(beta.rows(), "alpha");
    });
}

#[test]
fn a_rejoin_can_be_killed_at_any_moment() {
    with_pair(|alpha, beta| {
        for (node, overridden) in [(alpha, "no"), (beta, "yes")] {
            node.crash_ahead(1);
            node.peer().takes_over();
            node.sh(&format!(
                "export -f driver; export NODE PEER HA_ASIDE={overridden}
                for ((limit = 20; ; limit += limit / 5)); do
                    timeout -s KILL ${{limit}}e-3 bash -c 'driver rejoin' && break
                    test $limit -lt 120000
                done"
            ));
            node.peer().synchronizes();
            assert_eq!(node.rows(), "alpha");
        }
        assert!(dump_aside(beta).contains("\nahead\n"));
    });
}
