//! Runs the commands of docs/mariadb.md under real daemons.

use super::super::{CodeBlock, ManualLab, blocks, eventually};
use super::{MariaNode, with_servers};

const PAGE: &str = include_str!("../../../../../../docs/mariadb.md");

/// A script that makes apt offer a later version of the package, with Debian's maintainer scripts.
/// The old version in `mysql_upgrade_info` makes the next start upgrade the system tables.
const OFFER_UPGRADE: &str = r#"package=mariadb-server; mkdir -p repository tree/DEBIAN
    dpkg -L $package | grep '^/.*/' | tar -c --no-recursion --ignore-failed-read -T - 2>/dev/null | tar -x -C tree
    for file in preinst postinst prerm postrm templates conffiles; do cp /var/lib/dpkg/info/$package.$file tree/DEBIAN/$file; done
    dpkg-query -W -f 'Package: ${Package}\nVersion: ${Version}+next\nArchitecture: ${Architecture}\nDepends: ${Depends}\n' $package >tree/DEBIAN/control
    dpkg -s $package | grep -E '^(Provides|Maintainer|Description):' >>tree/DEBIAN/control
    cd repository; dpkg-deb -Znone --build ../tree next.deb
    { cat ../tree/DEBIAN/control
      printf 'Filename: ./next.deb\nSize: %s\nSHA256: %.64s\n' $(stat -c %s next.deb) "$(sha256sum next.deb)"; } >Packages
    rm -rf /etc/apt/sources.list.d/* /usr/sbin/policy-rc.d; echo 10.6.19-MariaDB >$DATA/mysql_upgrade_info
    echo 'deb [trusted=yes] file:/srv/repository ./' >/etc/apt/sources.list; apt-get update"#;

pub(super) fn recipe(heading: &str) -> Vec<CodeBlock> {
    blocks(
        PAGE.split_once(&format!("# {heading}\n"))
            .unwrap()
            .1
            .split("\n##")
            .next()
            .unwrap(),
    )
}

pub(super) fn set_up(fixture: &ManualLab, alpha: MariaNode<'_>) {
    let steps = recipe("Set up");
    fixture.run_blocks(&steps[..1]);
    for node in [alpha, alpha.peer()] {
        node.sh(r"sed -i 's/^#@ profile default/keepalive 500ms\ndeadtime 8/' /etc/ha.d/ha.cf");
    }
    fixture.run_blocks(&steps[1..]);
    alpha.leads();
    alpha.order(1);
}

impl MariaNode<'_> {
    /// Waits until this node is the primary, and both daemons know that the peer could take over.
    #[track_caller]
    pub(super) fn leads(self) {
        self.until("driver status; ip address", "192.168.1.237/");
        let is_in_sync = |node: MariaNode<'_>| {
            node.shows("\ncomplete");
            let text = node.attempt("systole status --json").1;
            let status: serde_json::Value = serde_json::from_str(&text).unwrap_or_default();
            let copy = &status["groups"][0]["copy"];
            status["voices"]["rule"] == "majority"
                && copy["complete"] == true
                && copy["agreed"] == true
                && copy["right"].is_null()
        };
        assert!(
            eventually(|| is_in_sync(self) && is_in_sync(self.peer())),
            "{}",
            self.failure("in sync", "")
        );
    }
}

#[test]
fn the_recipes_for_setup_backup_and_restart_work() {
    with_servers(|fixture, alpha, beta| {
        alpha.sql("CREATE TABLE legacy (id INT) ENGINE=MyISAM; GRANT ALL ON *.* TO admin@localhost IDENTIFIED BY 'x'");
        set_up(fixture, alpha);
        for name in ["shop.legacy", "'admin'@'localhost'"] {
            alpha.until("systole status || true", name);
        }
        for heading in ["Tables and accounts", "Change a setting", "Back up"] {
            fixture.run_blocks(&recipe(heading));
        }
        alpha.leads();
        fixture.run_blocks(&recipe("Compare the nodes"));
        alpha.sql("DROP TABLE orders");
        fixture.run_blocks(&recipe("Restore a backup"));
        for (step, primary) in recipe("Restart").chunks(1).zip([alpha, beta]) {
            fixture.run_blocks(step);
            primary.leads();
        }
        assert_eq!(
            beta.sql("SELECT id, @@max_connections FROM orders"),
            "1\t300"
        );
        assert_eq!([alpha, beta].map(|node| node.sh("driver check")), ["", ""]);
    });
}

#[test]
fn the_recipes_for_rebuilding_leaving_and_upgrading_work() {
    with_servers(|fixture, alpha, beta| {
        set_up(fixture, alpha);
        beta.sql("INSERT INTO orders VALUES (9, 'errant')");
        fixture.run_blocks(&recipe("Rebuild the replica"));
        fixture.run_blocks(&recipe("Read data that were set aside"));
        beta.sh("grep -q errant ~/aside.sql; rm -r $DATA/.systole/data.aside-*");
        alpha.leads();

        fixture.run_blocks(&recipe("Leave Systole"));
        alpha.order(2);
        alpha.sh("! sql 'SELECT User FROM mysql.user; SHOW DATABASES' | grep systole");
        beta.expect(
            "systemctl start mariadb; app 'DELETE FROM orders'",
            1,
            "read-only",
        );
        for node in [alpha, beta] {
            node.sh(OFFER_UPGRADE);
        }
        fixture.run_blocks(&recipe("Major upgrade"));
        alpha.leads();

        for node in [alpha, beta] {
            node.sh(OFFER_UPGRADE);
        }
        for (step, primary) in recipe("Minor upgrade").chunks(1).zip([alpha, beta]) {
            fixture.run_blocks(step);
            primary
                .peer()
                .until("! grep ^10.6.19 $DATA/mysql_upgrade_info", "");
            primary.leads();
        }
        for node in [alpha, beta] {
            node.expect("dpkg-query -W mariadb-server", 0, "+next+next");

            assert_eq!([node.orders(), node.sh("driver check")], ["1,2", ""]);
        }
    });
}

#[test]
fn primary_that_is_started_during_maintenance_accepts_writes() {
    with_servers(|fixture, alpha, beta| {
        set_up(fixture, alpha);
        fixture.run_blocks(&recipe("Restart the primary in place")[..1]);
        alpha.until("app 'INSERT INTO orders (id) VALUES (2)'", "");

        alpha.sh("systemctl stop mariadb; driver resume; ! systemctl is-active mariadb");
        alpha.sh("systemctl start mariadb");
        alpha.until("app 'INSERT INTO orders (id) VALUES (3)'", "");

        // After a crash, the unit refuses a start by hand.
        alpha.sh(
            "kill -STOP $(systemctl show -P MainPID mariadb); systemctl stop mariadb
            driver resume; ! systemctl is-active mariadb",
        );
        alpha.sh("systemctl start mariadb");
        alpha.until("app 'INSERT INTO orders (id) VALUES (4)'", "");

        fixture.run_blocks(&recipe("Restart the primary in place")[1..]);
        alpha.leads();
        beta.until("sql 'SELECT GROUP_CONCAT(id) FROM orders'", "1,2,3,4");
    });
}
