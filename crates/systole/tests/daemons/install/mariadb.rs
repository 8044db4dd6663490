//! Tests Debian's MariaDB on two machines with systemd. Except in recipes.rs, no daemon runs, and
//! each test calls the driver's actions itself.

mod access;
mod benchmark;
mod confirmation;
mod copy;
mod deadlocks;
mod everyday;
mod failover;
mod firewall;
mod gate;
mod health;
mod identical;
mod interrupted_ddl;
mod power_cuts;
mod recipes;
mod rejoin;
mod restored;
mod rights;
mod setup;
mod slow;
mod switchover;

use super::node::{DatabaseNode, DatabaseVersion};
use super::{ALONE, ManualLab};
use crate::postgresql::disk::{LoopDisk, SHUT_DOWN};
use crate::support::once::Template;

#[derive(Clone, Copy)]
struct DebianMariaDb;

type MariaNode<'a> = DatabaseNode<'a, DebianMariaDb>;

const PRELUDE: &str = r#"exec 2>&1; cd /srv; export LC_ALL=C HOME=/root
    DATA=/var/lib/mysql ETC=/etc/mysql/mariadb.conf.d
    sql() { timeout 120 mariadb -N shop -e "$1"; }
    app() { timeout 120 mariadb -N -h localhost -u app -psecret shop -e "$1"; }
    # A daemon would pass another secret, and the password would change back and forth.
    if [ -e /etc/ha.d/authkeys ]; then SECRET=; else SECRET=secret; fi
    driver() {
        HA_CURHOST=$NODE HA_PEER=$PEER HA_HOME=alpha HA_PEER_HOSTS="192.168.1.1 192.168.1.2" HA_SECRET=$SECRET \
            timeout 300 /usr/lib/systole/resource.d/mariadb-replica "$@"
    }"#;
const DRIVER: &str = "/usr/lib/systole/systole-replica";
const COPYING: &str = "step: copying the database";
const EARLIER_COMMIT: &str = "Waiting for prior transaction to commit";

impl DatabaseVersion for DebianMariaDb {
    const LOGS: &str =
        "echo --- $NODE; set +e; journalctl -n 15 -o cat -u mariadb; ls $DATA/.systole; driver fit
        if [ -e /etc/ha.d/ha.cf ]; then systole status; journalctl -n 30 -o cat -u systoled; fi";

    fn prelude(self) -> String {
        PRELUDE.to_owned()
    }
}

/// Runs a test on a server with a shop, and one with a freshly installed MariaDB.
fn with_servers(scenario: impl FnOnce(&ManualLab, MariaNode<'_>, MariaNode<'_>)) {
    with_servers_on(LoopDisk::new, scenario);
}

/// Like [`with_servers`], with data disks that `disk` creates for a mount point.
fn with_servers_on(
    disk: fn(&'static str) -> LoopDisk,
    scenario: impl FnOnce(&ManualLab, MariaNode<'_>, MariaNode<'_>),
) {
    systole_lab::require_program("mariadbd");
    LoopDisk::require();
    let fixture = ManualLab::with_programs();
    let disks = [(); 2].map(|()| disk("/var/lib/mysql"));
    let [alpha, beta] = MariaNode::both(&fixture.machines, DebianMariaDb);
    for (node, disk) in [alpha, beta].into_iter().zip(&disks) {
        node.sh(&format!("mkdir -p $DATA; {}", disk.mount_command()));
        node.sh(&format!(
            r": >/etc/resolv.conf; rm -f ~/.my.cnf; rmdir $DATA/lost+found
            mkdir -p /etc/systemd/system/mariadb.service.d; echo '{ALONE}' >/etc/systemd/system/mariadb.service.d/test.conf
            printf '[mariadbd]\ninnodb_log_file_size=8M\n' >$ETC/70-test.cnf
            # The packages after Debian 13 keep the old data directory only in an upgrade.
            if [ -d /var/lib/mariadb ]; then
                rm -r /var/lib/mariadb; echo datadir=$DATA >>$ETC/70-test.cnf; install -d -o mysql /run/mariadbd
            fi
            install -d -o mysql -g mysql $DATA /run/mysqld"
        ));
        node.create_data_directory();
        node.sh("systemctl daemon-reload; systemctl start systemd-journald mariadb");
    }
    alpha.sh("mariadb -e \"CREATE DATABASE shop; GRANT ALL ON shop.* TO app@localhost IDENTIFIED BY 'secret'\"
        app 'CREATE TABLE orders (id INT PRIMARY KEY, note LONGBLOB)'; sync -f $DATA");
    scenario(&fixture, alpha, beta);
}

/// Runs a test on a pair that is in sync, with alpha as the primary.
fn with_pair(scenario: impl FnOnce(MariaNode<'_>, MariaNode<'_>)) {
    with_servers(|_, alpha, beta| {
        alpha.sh("driver setup");
        beta.sh("driver setup; rm -r $DATA/.systole/data.aside-*");
        alpha.sh("driver start");
        alpha.synchronize();
        // The primary has just changed its accounts, which a crash of the applier could undo.
        beta.sh("driver catch-up");
        scenario(alpha, beta);
    });
}

impl MariaNode<'_> {
    fn create_data_directory(self) {
        const INITIALISE: &str = "mariadb-install-db --user=mysql --skip-test-db --cross-bootstrap";
        let machine = &self.machines[self.number];
        let settings = self.sh("mariadbd --version; mariadbd --print-defaults");
        let template = Template {
            name: "mariadb",
            inputs: &format!("{INITIALISE}\n{settings}"),
            directories: &["var/lib/mysql"],
        };
        template.fill(&machine.path("/"), || drop(self.sh(INITIALISE)));
    }

    /// Replaces the driver by that of a released commit, and keeps it as the file `current`.
    fn install_release(self, fixture: &ManualLab, commit: &str) {
        let program = crate::upgrade::release(commit);
        let released = std::path::Path::new(&program).with_file_name("systole-replica");

        let target = fixture.machines[self.number].path("/srv/released");
        std::fs::copy(released, target).unwrap();
        self.sh(&format!("mv {DRIVER} current; install released {DRIVER}"));
    }

    #[track_caller]
    fn shows(self, text: &str) -> String {
        self.until("driver fit || true", text)
    }

    #[track_caller]
    fn synchronize(self) {
        self.sh("driver both");
        self.shows("\ncomplete");
    }

    #[track_caller]
    fn promote(self) {
        self.expect("driver start; driver alone; driver status", 0, "running");
    }

    /// Rejoins, and checks whether that took a full copy and set data aside.
    #[track_caller]
    fn rejoin(self, copies: bool, sets_aside: bool) {
        if copies {
            // This makes the primary offer a physical copy.
            self.peer().attempt("driver fit");
        }
        let steps = self.sh("driver rejoin");
        let seen = (steps.contains(COPYING), steps.contains("aside: "));
        assert!(
            seen == (copies, sets_aside),
            "{}",
            self.failure("driver rejoin", &steps)
        );
        self.peer().synchronize();
        self.until(
            "sql 'CHECKSUM TABLE orders'",
            &self.peer().sql("CHECKSUM TABLE orders"),
        );
    }

    #[track_caller]
    fn order(self, id: u32) {
        self.sh(&format!("app 'INSERT INTO orders (id) VALUES ({id})'"));
    }

    #[track_caller]
    fn orders(self) -> String {
        self.sql("SELECT GROUP_CONCAT(id ORDER BY id) FROM orders")
    }

    /// Stops all packets to the peer, so that this node is silent.
    fn isolate(self) {
        self.sh(&format!(
            "ip route replace blackhole 192.168.1.{}",
            2 - self.number
        ));
    }

    /// Runs a statement until it is in the binary log and waits. If it ever succeeds, the file
    /// `confirmed` appears.
    fn leave_waiting(self, statement: &str) {
        let before = self.sql("SELECT @@gtid_binlog_pos");
        self.sh(&format!(
            "(sql '{statement}' && touch confirmed) >/dev/null 2>&1 &"
        ));
        self.until(
            &format!("[ $(sql 'SELECT @@gtid_binlog_pos') != {before} ]"),
            "",
        );
        self.until("sql 'SHOW STATUS LIKE \"%master_wait_sessions\"'", "\t1");
    }

    /// Catches up, and then holds the lock that each applier needs in order to commit.
    fn block_appliers(self) {
        self.sh("driver catch-up
            sql 'LOCK TABLES mysql.gtid_slave_pos WRITE; DO SLEEP(999)' &>/dev/null &");
        self.await_state("User sleep", 1);
    }

    #[track_caller]
    fn await_state(self, state: &str, count: u32) {
        self.await_threads(&format!("state = \"{state}\""), count);
    }

    #[track_caller]
    fn await_threads(self, condition: &str, count: u32) {
        let query = format!(
            "SELECT COUNT(*) >= {count} FROM information_schema.processlist WHERE {condition}"
        );
        self.until(&format!("sql '{query}'"), "1");
    }

    /// Ends MariaDB as a power cut would: silently, and without its unsynced data or the files in
    /// `/run`.
    fn cut_power(self) {
        self.isolate();
        self.sh(&format!(
            "systemctl kill -s STOP mariadb; cat >cut.pl <<'END'\n{SHUT_DOWN}\nEND
            perl cut.pl <$DATA; systemctl kill -s KILL mariadb || true; systemctl stop mariadb"
        ));
        self.until("umount $DATA", "");
        self.sh(
            "mount -o noinit_itable,discard /dev/disk[0-9]* $DATA; rm -rf /run/systole-mariadb",
        );
    }

    #[track_caller]
    fn boot(self) {
        self.sh("ip route flush type blackhole; systemctl reset-failed; systemctl start mariadb");
    }
}
