//! Replication is encrypted, admits only the peer, and follows the keys.

use super::{PostgresNode, pair, with_clusters, with_version};
use std::path::Path;

const WITHOUT_TLS: &str = "sed -i /^ssl/d $ETC/postgresql.conf; kill -HUP $(postmaster)";
const IS_ENCRYPTED: &str =
    "sql \"SELECT 'ssl=' || ssl FROM pg_stat_ssl JOIN pg_stat_replication USING (pid)\"";

fn login(host: &str, password: &str, options: &str) -> String {
    format!(
        "PGPASSWORD={password} $BIN/psql -XAtw 'host={host} user=systole dbname=postgres {options}' -c 'SHOW ssl'"
    )
}

impl PostgresNode<'_> {
    /// Runs `fit` on both nodes, as their daemons would, until `script` prints `text` here.
    #[track_caller]
    fn settles(self, keys: &str, script: &str, text: &str) {
        let has_settled = crate::install::eventually(|| {
            for node in [self.peer(), self] {
                node.attempt(&format!(
                    "rm -f /run/postgresql-replica-*.agreed; {keys} driver fit"
                ));
            }
            self.attempt(script).1.contains(text)
        });
        assert!(has_settled, "{}", self.failure(script, text));
    }
}

fn only_the_peer_gets_in(alpha: PostgresNode<'_>, beta: PostgresNode<'_>) {
    for node in [alpha, beta] {
        node.sh(&format!(
            "echo 'host all all all scram-sha-256' >>$ETC/pg_hba.conf; {WITHOUT_TLS}"
        ));
    }
    pair(alpha, beta);
    alpha.until(IS_ENCRYPTED, "ssl=true");
    beta.expect("sql 'SHOW primary_conninfo'", 0, "channel_binding=require");
    for (node, address) in [(alpha, "192.168.1.1"), (beta, "192.168.1.2")] {
        node.settles("", &login(address, "secret", ""), "rejects");
        node.peer()
            .expect(&login(address, "secret", "sslmode=disable"), 2, "rejects");
        node.peer().sh(&login(address, "secret", ""));
    }
    for node in [alpha, beta] {
        node.until("! driver check | grep .", "");
    }

    // The key changes while the standby is down, and it returns at another address.
    alpha.until(
        "HA_SECRET=next driver fit",
        "as soon as the peer has loaded",
    );
    beta.crash();
    alpha.reports("\nunknown");
    alpha.sh("driver alone; HA_SECRET=next driver fit");
    beta.until("! driver rejoin", "password authentication failed");
    beta.sh(
        "ip address add 192.168.1.9/24 dev eth0; ip route add 192.168.1.1 dev eth0 src 192.168.1.9",
    );
    let rejoin = "HA_OTHER_SECRETS=next driver rejoin";
    beta.until(&format!("! {rejoin}"), "run `systole replica setup`");
    // A reinstalled home node must not take the rejection for a new pair.
    beta.expect(
        "pg_createcluster $V new -- --no-sync; echo 'port = 5432' >$ETC/../new/conf.d/port.conf
        HA_CURHOST=beta HA_HOME=beta HA_PEER=alpha HA_PEER_HOSTS=192.168.1.1 HA_SECRET=next \
        /usr/lib/systole/resource.d/postgresql-replica $V/new setup",
        1,
        "may have the current data",
    );
    alpha.sh("HA_SECRET=next driver setup");
    beta.until(rejoin, "");
    alpha.settles("HA_SECRET=next", "cat $ETC/pg_hba.conf", "192.168.1.9/32");

    // The user's certificate replaces Systole's. Only OpenSSL supports its curve.
    alpha.sh("pg openssl req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-521 -subj /CN=own -keyout $ETC/key -out $ETC/cert
        sed -i \"1i ssl = on\\nssl_cert_file = '$ETC/cert'\\nssl_key_file = '$ETC/key'\" $ETC/postgresql.conf");
    alpha.settles("HA_SECRET=next", "sql 'SHOW ssl_cert_file'", "main/cert");
    beta.settles(
        "HA_SECRET=last",
        "HA_SECRET=last driver rejoin; head -n 1 $ETC/systole.pgpass",
        ":last",
    );
    beta.until(
        "driver check",
        "ssl is on (with Systole's certificate) on the replica",
    );

    // A server that no longer offers TLS gets no password until the administrator agrees.
    alpha.configure("ssl = off");
    alpha.until(
        "HA_SECRET=last driver fit",
        "note: replication from this node is not encrypted",
    );
    beta.crash();
    beta.until("! HA_SECRET=last driver prepare", "does not support TLS");
    beta.sh("HA_SECRET=last driver setup");
    beta.until("HA_SECRET=last driver rejoin", "");
    if beta.version < 16 {
        beta.until("driver check", "cannot verify its primary");
    } else {
        beta.expect("sql 'SHOW primary_conninfo'", 0, "require_auth=scram");
    }
}

#[test]
fn only_the_peer_gets_in_with_tls_and_the_current_password() {
    with_clusters(only_the_peer_gets_in);
}

#[test]
fn no_user_gains_the_password_a_lock_or_another_account() {
    with_clusters(|alpha, beta| {
        // A server that asks for the password itself gets none, not even through `psql`.
        alpha.sh("driver setup; cp $ETC/pg_hba.conf rules");
        for (rules, error) in [
            ("host all systole all password", "does not ask for scram"),
            (
                r"hostssl all systole all reject\nhost all systole all password",
                "rejects connection",
            ),
        ] {
            alpha.sh(&format!(
                "sed '1i {rules}' rules >$ETC/pg_hba.conf; kill -HUP $(postmaster)"
            ));
            beta.until("! driver setup", error);
        }
        alpha.sh("cat rules >$ETC/pg_hba.conf");
        alpha.configure("default_statistics_target = 99");
        pair(alpha, beta);
        let mode = "stat -c %a $ETC/conf.d/00-from-primary.conf";
        beta.expect(mode, 0, "600");

        // Earlier releases left a public copy, and a WAL receiver that trusts any primary.
        beta.sh("chmod 644 $ETC/conf.d/00-from-primary.conf
            sed -i 's/ sslmode=require channel_binding=require//' /run/postgresql-replica-*.conf
            kill -HUP $(postmaster)");
        beta.until("driver check", "cannot verify its primary");
        beta.sh("systemd-run --uid=nobody flock $ETC sleep infinity");
        beta.until("! flock -n $ETC true", "");
        beta.settles("", "sql 'SHOW primary_conninfo'", "channel_binding=require");
        beta.expect(mode, 0, "600");

        // `postgres` names another user's directory as the data directory.
        beta.expect(
            r#"install -d -o nobody /srv/home /srv/home/data
            echo "data_directory = '/srv/home/data'" >>$ETC/postgresql.conf
            driver rebuild"#,
            1,
            "Permission denied",
        );
        beta.sh("test ! -e /srv/home/data.rebuild");
    });
}

#[test]
#[ignore = "make test-postgresql"]
fn the_oldest_and_the_newest_version_admit_only_the_peer() {
    for version in [13, 18] {
        with_version(version, only_the_peer_gets_in);
    }
}

#[test]
#[ignore = "make upgrade"]
fn a_pair_of_version_0_4_is_secured_once_both_nodes_are_upgraded() {
    const DRIVER: &str = "/usr/lib/systole/systole-replica";
    let programs = crate::upgrade::released();
    let program = programs
        .iter()
        .find(|path| path.contains("8a692433"))
        .unwrap();
    let released = Path::new(program).with_file_name("systole-replica");
    let downgrade = format!("mount --bind released {DRIVER}");
    let upgrade = format!("umount -l {DRIVER}");

    with_clusters(|alpha, beta| {
        for node in [alpha, beta] {
            std::fs::copy(&released, node.machines[node.number].path("/srv/released")).unwrap();
            node.sh(&format!("{downgrade}; {WITHOUT_TLS}"));
        }
        pair(alpha, beta);
        let switch_over = |from: PostgresNode<'_>| {
            from.sh("driver stop");
            from.peer().takes_over();
            from.rejoins();
            from.is_healthy();
            from.peer().is_healthy();
        };

        alpha.sh(&upgrade);
        alpha.until(
            "HA_SECRET=next driver fit",
            "risk: the replication password is still",
        );
        switch_over(alpha);
        switch_over(beta);
        alpha.until(IS_ENCRYPTED, "ssl=false");

        let server = alpha.sh("postmaster");
        beta.sh(&upgrade);
        alpha.settles("", IS_ENCRYPTED, "ssl=true");
        alpha.settles("", &login("192.168.1.1", "secret", ""), "rejects");
        assert_eq!(alpha.sh("postmaster"), server);

        beta.sh(&downgrade);
        switch_over(alpha);
        switch_over(beta);
    });
}
