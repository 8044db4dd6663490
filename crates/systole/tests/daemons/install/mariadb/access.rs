//! Replication is encrypted, admits only the peer, and follows a key rotation.

use super::recipes::set_up;
use super::{MariaNode, with_pair, with_servers};

const SERVER: &str = "systemctl show -p MainPID mariadb";

impl MariaNode<'_> {
    /// Returns a command that logs in to the peer with the saved password.
    fn login(self, options: &str) -> String {
        format!(
            "mariadb --defaults-file=saved.cnf -h 192.168.1.{} -P 3307 --ssl --skip-ssl-verify-server-cert {options} -e 'DO 0'",
            2 - self.number
        )
    }

    /// Checks that the peer admits this replica only with TLS, and only from its own address.
    #[track_caller]
    pub(super) fn assert_narrow_admission(self) {
        self.peer()
            .until("sql 'SHOW CREATE USER systole'", "ACCOUNT LOCK");
        self.sh("cp /etc/mysql/systole-client.cnf saved.cnf");
        self.until(&format!("! {}", self.login("--skip-ssl")), "Access denied");
        self.sh(&self.login(""));
        self.expect(
            "mariadb -E -e 'SHOW SLAVE STATUS'",
            0,
            "Master_SSL_Allowed: Yes",
        );
    }
}

#[test]
fn a_key_rotation_ends_the_old_password_and_restarts_nothing() {
    with_servers(|fixture, alpha, beta| {
        set_up(fixture, alpha);
        beta.assert_narrow_admission();
        let servers = [alpha, beta].map(|node| node.sh(SERVER));

        alpha.sh("(systole keys rotate >key; touch rotated) &>/dev/null &");
        let key = alpha.until("grep . key", "");
        beta.sh(&format!("echo '{key}' | systole keys rotate --join"));
        alpha.until("test -e rotated", "");
        beta.until(&format!("! {}", beta.login("")), "Access denied");
        beta.until(
            "! grep -Fx \"$(grep ^password saved.cnf)\" /etc/mysql/systole-client.cnf",
            "",
        );
        alpha.order(2);
        alpha.leads();
        assert_eq!([alpha, beta].map(|node| node.sh(SERVER)), servers);

        alpha.sh("systole standby");
        beta.leads();
        alpha.assert_narrow_admission();
        alpha.assert_verified();
        assert_eq!(alpha.orders(), "1,2");
    });
}

#[test]
fn the_primary_keeps_its_password_until_the_replica_has_the_new_key_or_for_a_minute() {
    const PASSWORD: &str = "grep ^password /etc/mysql/systole-client.cnf";

    with_pair(|alpha, beta| {
        beta.assert_verified();
        let old = alpha.sh(PASSWORD);
        alpha.sh("SECRET=second; driver fit; driver prepare");
        assert_eq!(alpha.sh(PASSWORD), old);

        beta.sh("SECRET=second; driver fit");
        alpha.sh("SECRET=second; driver fit; driver prepare");
        assert_eq!(alpha.sh(PASSWORD), "password=second");

        alpha.sh("SECRET=third; driver fit; touch -d '-61 seconds' /etc/mysql/systole-client.cnf; driver fit");
        assert_eq!(alpha.sh(PASSWORD), "password=third");
    });
}

#[test]
fn the_users_certificate_stays_and_another_address_needs_a_setup() {
    with_servers(|_, alpha, beta| {
        alpha.sh(r"cd /etc/mysql; openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=db.example.org -keyout own.key -out own.pem
            chown mysql own.key; printf 'bind-address=*\nssl_cert=/etc/mysql/own.pem\nssl_key=/etc/mysql/own.key\n' >>$ETC/70-test.cnf
            driver setup");
        beta.sh("driver setup");
        alpha.sh("driver start");
        alpha.synchronize();
        alpha.until("driver fit; sql 'SHOW CREATE USER systole'", "ACCOUNT LOCK");
        beta.assert_narrow_admission();
        assert_eq!(alpha.sql("SELECT @@ssl_cert"), "/etc/mysql/own.pem");

        alpha.sh("driver alone");
        beta.sh("ip address add 192.168.1.9/24 dev eth0; ip route add 192.168.1.1 dev eth0 src 192.168.1.9");
        beta.expect("driver rejoin", 1, "this account is locked");
        alpha.sh("driver setup");
        beta.rejoin(false, false);
        alpha.shows("Add a ucast line for 192.168.1.9");

        alpha.expect(
            "chown root /etc/mysql/own.key; driver check",
            0,
            "cannot read /etc/mysql/own.key",
        );
    });
}
