//! Under real daemons, neither a new key, a slow replica nor a hung disk keeps clients from
//! committing.

use super::super::ManualLab;
use super::recipes::{installed, set_up};
use super::{PostgresNode, debian_version};
use crate::postgresql::disk::LoopDisk;
use std::time::Instant;
use systole_lab::TestPermit;

/// Limits the WAL stream, and leaves the heartbeats alone.
const THROTTLE: &str = "tc qdisc add dev eth0 root handle 1: htb; tc class add dev eth0 parent 1: classid 1:1 htb rate 2mbit
    tc filter add dev eth0 parent 1: protocol ip u32 match ip sport 5432 0xffff flowid 1:1";
const SLOW_SYNCS: &str = r#"echo 'int usleep(int); int fsync(int f) { usleep(3000); return 0; } int fdatasync(int f) { return fsync(f); }' |
        cc -shared -fPIC -x c -o /usr/lib/slow.so -
    echo "LD_PRELOAD = '/usr/lib/slow.so'" >>$ETC/environment; systemctl restart $UNIT"#;

/// Runs a test on two plain servers. Alpha's disk can be frozen.
fn with_disk(scenario: impl FnOnce(&ManualLab, PostgresNode<'_>, PostgresNode<'_>)) {
    LoopDisk::require();
    let fixture = ManualLab::with_programs();
    let disk = LoopDisk::new("/mnt/disk");
    let [alpha, beta] = installed(&fixture, debian_version());
    alpha.move_to(&disk);
    scenario(&fixture, alpha, beta);
}

/// A disk whose writes hang in the kernel until this is dropped.
struct FrozenDisk<'a>(PostgresNode<'a>);

impl<'a> FrozenDisk<'a> {
    /// Freezes the primary's disk under a client, and waits until the peer has the address.
    fn fail_over(primary: PostgresNode<'a>) -> FrozenDisk<'a> {
        let disk = FrozenDisk(primary);
        primary.sh("fsfreeze --freeze /mnt/disk; (sql \"INSERT INTO orders VALUES ('hung')\" && touch confirmed) &>/dev/null &");
        primary.peer().until("ip address", "192.168.1.237/");
        disk
    }
}

impl Drop for FrozenDisk<'_> {
    fn drop(&mut self) {
        self.0.attempt("fsfreeze --unfreeze /mnt/disk");
    }
}

#[test]
fn commits_continue_after_a_key_rotation_a_slow_replica_and_a_hung_disk() {
    with_disk(|fixture, alpha, beta| {
        set_up(fixture, [alpha, beta], false);
        beta.relax_replication_timeouts();

        alpha.rotate_key();
        alpha.serves("one", "alpha one");

        // The replica would need longer for this than `sql` waits.
        alpha.sh(THROTTLE);
        alpha.sql("SELECT count(pg_logical_emit_message(true, 'x', repeat('x', 1000000))) FROM generate_series(1, 60)");
        alpha.sh("tc qdisc del dev eth0 root");
        alpha.serves("two", "alpha one two");

        alpha.add_service_on_disk();
        let disk = FrozenDisk::fail_over(alpha);
        beta.has_all("up", "alpha one two up");
        alpha.sh("test -z \"$(ip address show to 192.168.1.237)\"; pgrep -f '[>]/mnt/disk/log'");
        drop(disk);
        beta.serves("up", "alpha one two up");
        alpha.sh("test ! -e confirmed; ! systemctl is-active writer");
    });
}

#[test]
fn primary_keeps_serving_reads_if_both_disks_hang() {
    LoopDisk::require();
    let second_disk = LoopDisk::new("/mnt/disk");
    with_disk(|fixture, alpha, beta| {
        beta.move_to(&second_disk);
        set_up(fixture, [alpha, beta], false);
        beta.relax_replication_timeouts();
        alpha.serves("one", "alpha one");
        let server = alpha.sh("postmaster");

        let _disks = [alpha, beta].map(|node| {
            node.sh("fsfreeze --freeze /mnt/disk");
            FrozenDisk(node)
        });
        alpha.sh("sql \"INSERT INTO orders VALUES ('hung')\" &>/dev/null &");
        beta.until(
            "sql \"SELECT query FROM pg_stat_activity WHERE query_start < now() - interval '12 s'\"",
            "systole_disk_probe",
        );
        assert_eq!(alpha.sh("postmaster"), server);
        assert_eq!(alpha.sql("SELECT count(*) FROM orders"), "2");
    });
}

#[test]
fn copy_continues_while_both_daemons_restart() {
    let fixture = ManualLab::with_programs();
    let [alpha, beta] = installed(&fixture, debian_version());
    set_up(&fixture, [alpha, beta], false);

    alpha.sh(THROTTLE);
    beta.sh("systole replica rebuild &>/dev/null &");
    beta.until("pgrep -ox pg_basebackup", "");
    let copy = beta.sh("pgrep -ox pg_basebackup");
    for node in [beta, alpha] {
        node.sh("systole restart");
    }
    beta.until("! systole status", "% of");
    assert_eq!(beta.sh("pgrep -ox pg_basebackup"), copy);

    alpha.sh("tc qdisc del dev eth0 root");
    alpha.serves("one", "alpha one");
}

impl PostgresNode<'_> {
    /// Rotates the key from this primary, and waits until it refuses the old password.
    pub(super) fn rotate_key(self) {
        let standby = self.peer();
        let old_login = format!(
            "PGPASSFILE=old $BIN/psql -Xw -h 192.168.1.{} -U systole postgres -c SELECT",
            self.number + 1
        );
        standby.sh(&format!("cp $ETC/systole.pgpass old; {old_login}"));
        self.sh("systole keys rotate >/mnt/nas/key 2>/dev/null &");
        standby.until("read line </mnt/nas/key", "");
        standby.sh("systole keys rotate --join </mnt/nas/key");
        standby.until(&format!("! {old_login}"), "password authentication failed");
    }

    fn move_to(self, disk: &LoopDisk) {
        self.sh(&disk.mount_command());
        self.sh("systemctl stop $UNIT; mv /var/lib/postgresql/$V /mnt/disk; mount --bind /mnt/disk /var/lib/postgresql
            systemctl start systemd-journald $UNIT");
    }

    /// Gives the group a service that no signal can end while the disk is frozen.
    fn add_service_on_disk(self) {
        for node in [self, self.peer()] {
            node.sh(r#"mkdir -p /mnt/disk
                printf '[Service]\nExecStart=sh -c "while sleep 0.2; do echo >/mnt/disk/log; done"' >/etc/systemd/system/writer.service"#);
            node.sh("sed -i '/^alpha.*postgresql-replica/s/$/ writer/' /etc/ha.d/haresources; systole reload");
        }
    }

    /// Keeps this replica connected on a busy machine. A primary whose disk hangs could not bring it
    /// in sync again.
    fn relax_replication_timeouts(self) {
        self.sh("systole maintenance on; echo 'wal_receiver_timeout = 0' >$ETC/conf.d/test.conf
            sed -i s/timeout=3s/timeout=1h/ /run/postgresql-replica-$V-main.conf; kill -HUP $(postmaster)");
        self.until(
            "sql \"SELECT conninfo FROM pg_stat_wal_receiver WHERE status = 'streaming'\"",
            "timeout=1h",
        );
        self.sh("systole maintenance off");
    }

    fn print_rates(self, label: &str) {
        for clients in [1, 8] {
            let rates = self.sh(&format!(
                "for _ in 1 2 3; do pg $BIN/pgbench -n -c {clients} -T 4 -f insert.sql | awk '/^tps/ {{ printf \"%d \", $3 }}'; done"
            ));
            println!("{label}, {clients} clients: {rates} commits a second");
        }
    }

    /// Prints the longest time that one client's commit takes during `action`.
    fn print_pause(self, label: &str, action: impl FnOnce()) {
        self.sh(r#"sql 'TRUNCATE ticks'
            systemd-run --unit ticks --uid postgres $BIN/pgbench -n -T 3600 -f /srv/insert.sql; sleep 1"#);
        let begun = Instant::now();
        action();
        let took = begun.elapsed();
        let pause = self.sh("sleep 1; systemctl is-active -q ticks; systemctl stop ticks
            sql 'SELECT max(gap) FROM (SELECT at - lag(at) OVER (ORDER BY at) AS gap FROM ticks) gaps'");
        println!("{label}: took {took:.1?}, longest pause {pause}");
    }
}

/// The longest pause of one trial varies by a factor of two.
const UPDATE_TRIALS: usize = 7;

#[test]
#[ignore = "make bench-lab"]
fn postgresql_write_cost_and_pauses() {
    let _alone = TestPermit::alone();
    with_disk(|fixture, alpha, beta| {
        for node in [alpha, beta] {
            node.sh(SLOW_SYNCS);
        }
        alpha.sh("echo 'INSERT INTO ticks VALUES (clock_timestamp())' >insert.sql");
        alpha.sql(
            "CREATE TABLE ticks (at timestamptz);
            CREATE TABLE bulk AS SELECT repeat('x', 1000) FROM generate_series(1, 850000);
            CREATE TABLE posts AS SELECT 0 AS seen, * FROM bulk LIMIT 40000",
        );
        alpha.sh("sql VACUUM CHECKPOINT");
        let update = || _ = alpha.sql("UPDATE posts SET seen = seen + 1");
        let is_in_sync = || alpha.serves("one", "alpha one");
        alpha.print_rates("plain");
        for _ in 0..UPDATE_TRIALS {
            alpha.print_pause("plain, 40 MB update", update);
        }

        set_up(fixture, [alpha, beta], false);
        alpha.print_rates("pair");
        alpha.sh("! grep 'systole@.*reset by peer' /var/log/postgresql/*");
        for _ in 0..UPDATE_TRIALS {
            alpha.print_pause("40 MB update", update);
        }
        alpha.print_pause("verify", || {
            println!("{}", beta.sh("systole replica verify"))
        });
        alpha.print_pause("40 MB update at 2 Mbit/s, and recovery", || {
            alpha.sh(THROTTLE);
            update();
            alpha.until("! systole status", "held up commits");
            alpha.sh("tc qdisc del dev eth0 root");
            is_in_sync();
        });

        beta.sh("systemctl stop systoled; systemctl stop $UNIT");
        update();
        alpha.print_pause("the standby returns", || {
            beta.sh("systemctl start $UNIT systoled");
            is_in_sync();
        });
        alpha.print_pause("plain pg_basebackup", || {
            beta.sh("HOME=/srv pg $BIN/pg_basebackup -c fast -d \"host=192.168.1.1 user=systole passfile=$ETC/systole.pgpass\" -D $DATA.copy; rm -r $DATA.copy");
        });
        alpha.print_pause("rebuild", || _ = beta.sh("systole replica rebuild"));
    });
}

#[test]
#[ignore = "make bench-lab"]
fn postgresql_failover_from_a_hung_disk() {
    let _alone = TestPermit::alone();
    with_disk(|fixture, alpha, beta| {
        for node in [alpha, beta] {
            node.sh(SLOW_SYNCS);
        }
        set_up(fixture, [alpha, beta], false);

        let begun = Instant::now();
        let _disk = FrozenDisk::fail_over(alpha);
        beta.has_all("two", "alpha one two");
        println!("hung disk: {:.1?} to the next commit", begun.elapsed());
        println!(
            "{}",
            alpha.sh("journalctl -n 15 -o short-precise -u systoled")
        );
    });
}
