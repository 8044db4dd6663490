//! Neither a local user nor another machine gains rights through the driver.

use super::{DRIVER, MariaNode, with_pair, with_servers};

const SERVER: &str = "systemctl show -p MainPID mariadb";
pub(super) const AS_NOBODY: &str = "setpriv --reuid=nobody --regid=nogroup --clear-groups";
/// Logs in locally with the password of the accounts between the nodes.
const SHARED_LOGIN: &str = "mariadb --defaults-file=/etc/mysql/systole-client.cnf -e 'DO 0'";
/// The files that version 0.5 includes, whether or not they are still included.
const FORMER_INCLUDES: &str = "/run/systole-mariadb/truncate.cnf $DATA/.systole/data.origin";

impl MariaNode<'_> {
    /// Checks that no option which the server can write reaches root's programs.
    #[track_caller]
    fn assert_private_options(self) {
        let options = self.sh(&format!(
            r#"files="$(sed -n 's/^!include //p' $ETC/*) {FORMER_INCLUDES}"
            for file in $files; do sql "SELECT '[client]\npager=planted\n' INTO DUMPFILE '$file'" &>/dev/null || true; done
            my_print_defaults client; rm {FORMER_INCLUDES}"#
        ));
        assert!(!options.contains("planted"), "{options}");
    }

    /// Checks that this replica and its primary verify each other, and keep their local password.
    #[track_caller]
    pub(super) fn assert_verified(self) {
        let primary = self.peer();
        primary.until(&format!("driver fit; ! {SHARED_LOGIN}"), "Access denied");
        self.expect("mariadb -E -e 'SHOW SLAVE STATUS'", 0, "Server_Cert: Yes");
        for node in [primary, self] {
            let report = node.shows("\ncomplete") + &node.sh("driver check");
            let is_fine = !report.contains("cannot verify") && !report.contains("cannot log in");
            assert!(is_fine, "{report}");
        }
    }

    /// Runs a server of `nobody` on the reserved port, which admits and logs every login.
    fn impersonate(self, options: &str) {
        self.impersonate_with("", options);
    }

    /// Like `impersonate`, with these options of `setpriv`.
    pub(super) fn impersonate_with(self, rights: &str, options: &str) {
        self.sh(&format!(
            "install -d -o nobody stranger
            {AS_NOBODY} {rights} mariadbd --no-defaults --datadir=/srv/stranger --socket=socket --pid-file=pid --port=3307 \
                --skip-grant-tables --skip-innodb --default-storage-engine=Aria --general-log --general-log-file=logins \
                {options} &>stranger.log &"
        ));
        self.until("cat stranger.log", "ready for connections");
    }
}

#[test]
fn no_stranger_gets_a_login_an_option_or_the_servers_role() {
    with_pair(|alpha, beta| {
        beta.assert_verified();
        for node in [alpha, beta] {
            node.assert_private_options();
        }
        assert_eq!(beta.sh("find $DATA/* -maxdepth 0 -perm /o=r ! -name '*.flag' ! -name '*_info' ! -name '*.identity'"), "");

        alpha.sh(&format!(
            "cp /bin/sleep mariadbd; chmod 755 $DATA; {AS_NOBODY} env -C $DATA /srv/mariadbd 999 &>/dev/null &"
        ));
        alpha.until("pgrep -u nobody mariadbd", "");
        alpha.sh("driver stop; rm mariadbd
            openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=Systole -addext subjectAltName=IP:192.168.1.1 -keyout - >other.pem");

        for (options, refusal) in [
            ("--skip-ssl", "SSL is required"),
            (
                "--ssl-cert=/srv/other.pem --ssl-key=/srv/other.pem",
                "SSL connection error",
            ),
        ] {
            alpha.impersonate(options);
            alpha.expect("driver fit", 1, "MariaDB is stopped");
            beta.expect("driver rejoin", 1, "does not prove");
            beta.sql("STOP SLAVE; START SLAVE");
            beta.until(
                "mariadb -E -e 'SHOW SLAVE STATUS' | grep Last_IO_Error:",
                refusal,
            );

            let logins = alpha.sh("kill -9 $(<stranger/pid); cat stranger/logins");
            assert!(!logins.contains("systole"), "{logins}");
            alpha.until("! ss -ltn | grep :3307", "");
        }

        alpha.promote();
        beta.rejoin(false, false);
    });
}

#[test]
fn own_certificates_are_verified_by_their_authority_or_else_reported() {
    const NEW: &str = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes";

    with_pair(|alpha, beta| {
        beta.assert_verified();
        let authority = alpha.sh(&format!("{NEW} -subj /CN=CA -keyout - 2>/dev/null"));
        let certify = |node: MariaNode<'_>, name: &str| {
            node.sh(&format!(
                r"echo '{authority}' >ca.key; cd /etc/mysql; openssl x509 -in /srv/ca.key >ca.pem
                {NEW} -CA /srv/ca.key -subj /CN=db -addext basicConstraints=CA:FALSE -addext subjectAltName={name} -keyout - >own.pem
                printf '[mariadbd]\nssl_ca=/etc/mysql/ca.pem\nssl_cert=/etc/mysql/own.pem\nssl_key=/etc/mysql/own.pem\n' >$ETC/80-tls.cnf"
            ));
        };

        // The primary insists on a proof, until the standby tells it that it has none.
        alpha.sh("driver alone");
        certify(beta, "DNS:db.example.org");
        beta.sh("systemctl restart mariadb; driver rejoin");
        alpha.until("driver fit; test ! -e /etc/mysql/systole-verify-peer", "");
        alpha.synchronize();
        for node in [alpha, beta] {
            node.shows("cannot verify its peer");
        }

        certify(alpha, "IP:192.168.1.1");
        certify(beta, "IP:192.168.1.2");
        beta.sql("FLUSH LOCAL SSL");
        alpha.sh("driver stop");
        beta.promote();
        alpha.rejoin(false, false);
        alpha.assert_verified();
    });
}

#[test]
#[ignore = "make upgrade"]
fn an_upgrade_repairs_a_pair_of_version_0_5_without_a_restart() {
    with_servers(|fixture, alpha, beta| {
        for node in [alpha, beta] {
            node.install_release(fixture, "4cc5a136");
            node.sh("driver setup");
        }

        // The original data stay writable, also when no daemon runs.
        alpha.sh(&format!(
            "cp current {DRIVER}.new; mv {DRIVER}.new {DRIVER}; hooks/postinst configure 0.5.0
            ! grep -e /.systole/ -e systole-mariadb/ $ETC/zz-systole.cnf || exit 1; systemctl restart mariadb"
        ));
        alpha.order(1);
        alpha.sh("driver start");
        alpha.assert_private_options();
        beta.sh("rm -r $DATA/.systole/data.aside-*");
        beta.rejoin(false, false);
        alpha.shows("cannot verify its peer");
        beta.sh(SHARED_LOGIN);

        for (old, new) in [(alpha, beta), (beta, alpha)] {
            old.sh("driver prepare; driver stop");
            new.promote();
            old.rejoin(false, false);
            new.sh("driver alone");
            old.sh("driver rebuild");
            old.rejoin(true, false);
            old.sh("driver catch-up");
        }

        alpha.sh("driver stop");
        beta.promote();
        alpha.rejoin(false, false);
        let primary = beta.sh(SERVER);
        beta.sh(&format!("mv current {DRIVER}; driver fit"));
        beta.assert_private_options();
        assert_eq!(beta.sh(SERVER), primary);

        // Since 11.4, the server of version 0.5 has made its own certificate, which lasts until its end.
        if beta.sql("SELECT @@ssl_cert IS NULL") == "1" {
            beta.sh("driver stop");
            beta.promote();
        }
        alpha.shows("\nunknown");
        alpha.rejoin(false, false);
        alpha.assert_verified();
    });
}
