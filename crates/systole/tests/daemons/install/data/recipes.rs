//! Runs the commands of docs/postgresql.md under real daemons, and upgrades a pair that an earlier
//! release set up.

use super::super::{CodeBlock, ManualLab, blocks};
use super::{PostgresNode, create_clusters, debian_version};
use std::process::Command;

const PAGE: &str = include_str!("../../../../../../docs/postgresql.md");
/// The last release whose driver was a shell script.
const SCRIPT_RELEASE: &str = "2f61f0ea";

/// A script that makes apt offer a later version of the installed PostgreSQL package, with Debian's
/// maintainer scripts and a recognisably changed `postgres` executable.
const OFFER_UPGRADE: &str = r#"package=postgresql-$V; mkdir -p repository tree/DEBIAN
    dpkg -L $package | grep ^/ | tar -c --no-recursion --ignore-failed-read -T - 2>/dev/null | tar -x -C tree
    printf next >>tree$BIN/postgres
    cp /var/lib/dpkg/info/$package.{preinst,postinst,prerm,postrm,templates} tree/DEBIAN
    for file in tree/DEBIAN/*; do mv $file tree/DEBIAN/${file##*.}; done
    dpkg -s $package | sed '/^Status:/d; /^Version:/s/$/+next/' >tree/DEBIAN/control
    cd repository; dpkg-deb -Znone --build ../tree next.deb
    { cat ../tree/DEBIAN/control
      printf 'Filename: ./next.deb\nSize: %s\nSHA256: %.64s\n' $(stat -c %s next.deb) "$(sha256sum next.deb)"; } >Packages
    rm -rf /etc/apt/sources.list.d/* /usr/sbin/policy-rc.d
    echo 'deb [trusted=yes] file:/srv/repository ./' >/etc/apt/sources.list; apt-get update"#;

/// Returns the commands below a heading of docs/postgresql.md, adapted to this PostgreSQL
/// `version`.
pub(super) fn recipe(heading: &str, version: u32) -> Vec<CodeBlock> {
    let (_, rest) = PAGE.split_once(&format!("# {heading}\n")).unwrap();
    blocks(
        &rest
            .split("\n##")
            .next()
            .unwrap()
            .replace("15", &version.to_string()),
    )
}

pub(super) fn installed(fixture: &ManualLab, version: u32) -> [PostgresNode<'_>; 2] {
    let nodes = PostgresNode::both(&fixture.machines, version);
    if version != debian_version() {
        nodes.into_iter().for_each(PostgresNode::install_from_conda);
    }
    create_clusters(nodes);
    nodes
}

/// Runs the setup steps. Unless `manual_timers` is set, the timeouts are relaxed for a busy test
/// machine.
pub(super) fn set_up(fixture: &ManualLab, nodes: [PostgresNode<'_>; 2], manual_timers: bool) {
    let steps = recipe("Set up", nodes[0].version);
    fixture.run_blocks(&steps[..1]);
    if !manual_timers {
        relax_timers(nodes);
    }
    fixture.run_blocks(&steps[1..2]);
    nodes[0].serves("one", "alpha one");
    fixture.run_blocks(&steps[2..]);
}

fn relax_timers(nodes: [PostgresNode<'_>; 2]) {
    for node in nodes {
        node.sh(r"sed -i 's/^#@ profile default/keepalive 500ms\ndeadtime 8/' /etc/ha.d/ha.cf");
    }
}

impl PostgresNode<'_> {
    /// Inserts a row through the service address as soon as possible, then checks the whole table.
    #[track_caller]
    pub(super) fn has_all(self, new: &str, all: &str) {
        let sql = format!(
            "-c \"INSERT INTO orders SELECT '{new}' EXCEPT TABLE orders\" -c 'TABLE orders ORDER BY 1'"
        );
        let rows = self.until(
            &format!("timeout 20 $BIN/psql -XAtq -v ON_ERROR_STOP=1 -R ' ' -h 192.168.1.237 -U postgres {sql}"),
            "",
        );
        assert_eq!(rows, all);
    }

    /// Waits until this node is the primary with these rows, and the peer could take over.
    #[track_caller]
    pub(super) fn serves(self, new: &str, all: &str) {
        self.until("ip address", "192.168.1.237/");
        self.has_all(new, all);
        for node in [self, self.peer()] {
            node.until("systemctl is-active $UNIT", "");
            node.until("driver fit | tail -n 1", "complete");
        }
        let is_in_sync = |node: PostgresNode<'_>| {
            let status: serde_json::Value =
                serde_json::from_str(&node.attempt("systole status --json").1).unwrap_or_default();
            let copy = &status["groups"][0]["copy"];
            status["voices"]["rule"] == "majority"
                && copy["complete"] == true
                && copy["agreed"] == true
                && copy["right"].is_null()
        };
        assert!(
            super::eventually(|| is_in_sync(self) && is_in_sync(self.peer())),
            "{}",
            self.failure("in sync", "")
        );
    }

    #[track_caller]
    pub(super) fn switches_over(self, new: &str, all: &str) {
        self.sh("systole standby");
        self.peer().serves(new, all);
    }
}

fn basic_story(version: u32) {
    let fixture = ManualLab::with_programs();
    let [alpha, beta] = installed(&fixture, version);
    set_up(&fixture, [alpha, beta], true);
    alpha.switches_over("two", "alpha one two");
    // Restart PostgreSQL on the standby, as a package upgrade does.
    alpha.sh("systemctl restart $UNIT");
    beta.serves("up", "alpha one two up");
    beta.attempt("ip link set eth0 down; systemctl kill -s STOP systoled $UNIT");
    alpha.has_all("wake", "alpha one two up wake");
}

#[test]
fn postgresql_replication_guide_works() {
    basic_story(debian_version());
}

#[test]
#[ignore = "make test-postgresql"]
fn the_oldest_version_passes_the_basic_story() {
    basic_story(13);
}

#[test]
#[ignore = "make test-postgresql"]
fn the_newest_version_passes_the_basic_story() {
    basic_story(18);
}

#[test]
fn the_recipes_for_administration_work() {
    let version = debian_version();
    let fixture = ManualLab::with_programs();
    let [alpha, beta] = installed(&fixture, version);
    set_up(&fixture, [alpha, beta], false);
    let follow = |heading| fixture.run_blocks(&recipe(heading, version));
    let roll = |heading| {
        for (step, primary) in recipe(heading, version).chunks(1).zip([alpha, beta]) {
            fixture.run_blocks(step);
            primary.serves("one", "alpha one");
        }
    };

    follow("Change a setting");
    alpha.sql("SELECT pg_create_physical_replication_slot('barman', true)");
    for node in [alpha, beta] {
        node.until("sql 'SHOW work_mem'", "16MB");
        node.sh("echo 'max_connections = 120' >>$ETC/conf.d/site.conf");
    }
    roll("Restart");
    assert_eq!(
        [alpha, beta].map(|node| node.sql("SHOW max_connections")),
        ["120", "120"]
    );
    alpha.until("! systole status", "pg_drop_replication_slot('barman')");
    follow("Replication slots");
    beta.until("systole status", "barman");
    beta.sql("SELECT pg_drop_replication_slot('barman')");
    beta.switches_over("one", "alpha one");

    for node in [alpha, beta] {
        node.sh(OFFER_UPGRADE);
    }
    roll("Minor upgrade");
    for node in [alpha, beta] {
        node.expect("dpkg-query -W postgresql-$V", 0, "+next");
        node.expect("pg tail -c 4 /proc/$(postmaster)/exe", 0, "next");
    }
    beta.switches_over("one", "alpha one");
    follow("Back up");
    beta.sh("$BIN/pg_verifybackup --no-parse-wal /var/backups/postgresql/base");

    follow("Lower a limit");
    alpha.serves("two", "alpha one two");
    assert_eq!(alpha.sql("SHOW max_connections"), "50");

    beta.sh("touch $DATA/old");
    follow("Rebuild the replica");
    alpha.serves("up", "alpha one two up");
    beta.sh("test ! -e $DATA/old");
    beta.until(
        &recipe("Compare the data", version)[0].text,
        "No row differs",
    );

    // Like a rejoin, this holds the replica's lock until after the removal has begun.
    beta.sh("flock /run/postgresql-replica-*-main.lock sh -c \
        'touch /run/held; until pgrep -f \"replica.* [r]emove\"; do sleep 0.1; done; sleep 2' >/dev/null 2>&1 &
        until test -e /run/held; do kill -0 $!; sleep 0.05; done");
    follow("Leave Systole");
    alpha.sh("systemctl restart $UNIT");
    assert_eq!(
        alpha.sql("INSERT INTO orders VALUES ('x'); TABLE orders ORDER BY 1"),
        "alpha one two up x"
    );
    assert_eq!(
        alpha.sql("SELECT to_regrole('systole'), current_setting('listen_addresses')"),
        "|*"
    );
    beta.expect(
        "systemctl start $UNIT; sql 'DELETE FROM orders'",
        1,
        "read-only",
    );
    for node in [alpha, beta] {
        node.expect("grep -ri systole $ETC", 1, "");
    }
    fixture.run_blocks(&recipe("Set up", version)[1..2]);
    alpha.serves("y", "alpha one two up x y");
}

#[test]
fn the_recipe_for_a_restore_works() {
    let version = debian_version();
    let fixture = ManualLab::with_programs();
    let [alpha, beta] = installed(&fixture, version);
    set_up(&fixture, [alpha, beta], false);
    fixture.run_blocks(&recipe("Back up", version));
    alpha.switches_over("two", "alpha one two");
    beta.switches_over("up", "alpha one two up");
    let [to, from] = fixture
        .machines
        .each_ref()
        .map(|machine| machine.path("/var/backups/postgresql"));
    assert!(
        Command::new("cp")
            .arg("-aT")
            .args([from, to])
            .status()
            .unwrap()
            .success()
    );

    fixture.run_blocks(&recipe("Leave Systole", version));
    fixture.run_blocks(&recipe("Restore a backup", version));
    alpha.serves("x", "alpha one x");
    alpha.switches_over("y", "alpha one x y");
}

#[test]
#[ignore = "make test-postgresql"]
fn the_recipe_for_a_major_upgrade_works() {
    let version = debian_version();
    let fixture = ManualLab::with_programs();
    set_up(&fixture, installed(&fixture, version), false);
    let [alpha, beta] = PostgresNode::both(&fixture.machines, 18);
    for node in [alpha, beta] {
        node.install_from_conda();
        // Configure the socket directory that Debian's own PostgreSQL builds have compiled in.
        node.sh("echo \"unix_socket_directories = '/var/run/postgresql'\" >>/etc/postgresql-common/createcluster.conf");
    }
    fixture.run_blocks(&recipe("Leave Systole", version));
    fixture.run_blocks(&recipe("Major upgrade", version));
    alpha.serves("two", "alpha one two");
    alpha.switches_over("up", "alpha one two up");
    beta.expect("sql 'SELECT version()'", 0, "PostgreSQL 18");
}

#[test]
#[ignore = "make upgrade"]
fn a_pair_that_the_shell_script_set_up_is_upgraded_node_by_node() {
    upgrade_from_shell_script(Some(&crate::upgrade::release(SCRIPT_RELEASE)));
}

#[test]
#[ignore = "make upgrade"]
fn a_key_rotation_beside_version_0_6_keeps_the_replication_working() {
    let fixture = ManualLab::with_programs();
    let [alpha, beta] = installed(&fixture, debian_version());
    let release = std::path::PathBuf::from(crate::upgrade::release("daee8445"));
    for (name, path) in [
        ("systole", "/usr/bin/systole"),
        ("systole-replica", "/usr/lib/systole/systole-replica"),
    ] {
        std::fs::copy(release.with_file_name(name), fixture.machines[1].path(path)).unwrap();
    }
    beta.sh("ln -sf ../bin/systole /usr/sbin/systoled");
    set_up(&fixture, [alpha, beta], false);

    alpha.rotate_key();
    alpha.serves("one", "alpha one");
    alpha.switches_over("two", "alpha one two");
    beta.switches_over("up", "alpha one two up");
}

/// The script made the clusters, so this shows without the old daemon that their data are kept.
#[test]
fn clusters_that_the_shell_script_set_up_are_kept() {
    upgrade_from_shell_script(None);
}

/// Sets up a pair with the shell driver, under `old_program` or the current daemon, and upgrades it
/// node by node.
fn upgrade_from_shell_script(old_program: Option<&str>) {
    let object = format!("{SCRIPT_RELEASE}:packaging/resource.d/postgresql-replica");
    let script = Command::new("git")
        .args(["-C", env!("CARGO_MANIFEST_DIR"), "show", &object])
        .output()
        .unwrap();
    assert!(script.status.success(), "{script:?}");
    let version = debian_version();
    let fixture = ManualLab::with_programs();
    let [alpha, beta] = installed(&fixture, version);
    for machine in &fixture.machines {
        if let Some(program) = old_program {
            std::fs::copy(program, machine.path("/usr/bin/systole")).unwrap();
            // In the old release under test, `systoled` is a link to `systole`.
            assert!(
                machine
                    .run(&["ln", "-sf", "../bin/systole", "/usr/sbin/systoled"])
                    .status
                    .success()
            );
        }
        std::fs::write(
            machine.path("/usr/lib/systole/resource.d/postgresql-replica"),
            &script.stdout,
        )
        .unwrap();
    }
    fixture.run_blocks(&recipe("Set up", version)[..1]);
    relax_timers([alpha, beta]);
    for node in [alpha, beta] {
        node.sh("systole copy setup; systemctl start systoled");
    }
    alpha.serves("a", "a alpha");
    let directory = || alpha.sh("stat -c %i $DATA");
    let before = directory();
    let server = alpha.sh("postmaster");

    // The old daemon runs the new driver until it is restarted.
    alpha.sh("dpkg -i systole.deb");
    alpha.serves("b", "a alpha b");
    alpha.sh("systole restart");
    alpha.serves("b", "a alpha b");
    assert_eq!(alpha.sh("postmaster"), server);
    alpha.switches_over("c", "a alpha b c");
    // Limit the unit's stop time. After a slow stop, the old shell driver would rewind while
    // PostgreSQL's unit is starting, and hang.
    beta.sh("sql CHECKPOINT; mkdir -p /run/systemd/system/$UNIT.service.d
        printf '[Service]\nTimeoutStopSec=10\n' >/run/systemd/system/$UNIT.service.d/stop.conf; systemctl daemon-reload");
    beta.switches_over("d", "a alpha b c d");
    beta.sh("dpkg -i systole.deb; systole restart");
    alpha.serves("d", "a alpha b c d");
    alpha.switches_over("e", "a alpha b c d e");
    assert_eq!(directory(), before, "no base backup was needed");
    assert_eq!([alpha, beta].map(|node| node.sh("driver check")), ["", ""]);
}

#[test]
fn primary_that_is_started_during_maintenance_accepts_writes() {
    let fixture = ManualLab::with_programs();
    let [alpha, beta] = installed(&fixture, debian_version());
    set_up(&fixture, [alpha, beta], false);
    let steps = recipe("Restart the primary in place", alpha.version);

    fixture.run_blocks(&steps[..1]);
    alpha.has_all("two", "alpha one two");
    alpha.sh("systemctl stop $UNIT; driver resume; ! systemctl is-active $UNIT");
    alpha.sh("systemctl start $UNIT");
    alpha.has_all("up", "alpha one two up");

    fixture.run_blocks(&steps[1..]);
    alpha.serves("up", "alpha one two up");
    alpha.switches_over("up", "alpha one two up");
}
