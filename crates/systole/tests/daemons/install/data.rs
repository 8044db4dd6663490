//! Shared helpers for tests of Debian's PostgreSQL on two machines with systemd.

mod accidents;
mod driver;
mod pauses;
mod recipes;
mod switchover;

use super::eventually;
use super::node::{DatabaseNode, DatabaseVersion};
use crate::support::once::Template;
use std::path::Path;

/// One test machine with its PostgreSQL instance, which Debian names `VERSION/main`.
type PostgresNode<'a> = DatabaseNode<'a, u32>;

impl DatabaseVersion for u32 {
    const LOGS: &str = "echo --- $NODE; set +e; tail -n 25 /var/log/postgresql/*-$V-main.log; ls $DATA/..
            if [ -e /usr/bin/systole ]; then systole status; journalctl -n 30 -o cat -u systoled; fi";

    fn prelude(self) -> String {
        format!("V={self}\n{PRELUDE}")
    }
}

/// Variables and functions for the test scripts. `driver` calls the replica script as the daemon
/// would. Beside a real daemon it passes no secret, which would change the password.
const PRELUDE: &str = r#"exec 2>&1; cd /srv; export LC_ALL=C
    ETC=/etc/postgresql/$V/main DATA=/var/lib/postgresql/$V/main BIN=/usr/lib/postgresql/$V/bin UNIT=postgresql@$V-main
    pg() { setpriv --reuid=postgres --regid=postgres --init-groups "$@"; }
    postmaster() { head -n 1 $DATA/postmaster.pid; }
    sql() {
        pg timeout 120 $BIN/psql -XAtqw -R ' ' -v ON_ERROR_STOP=1 -h /run/postgresql -p "$(sed -n 4p $DATA/postmaster.pid)" "${@/#/--command=}"
    }
    driver() {
        local secret=secret; [ ! -e /srv/systole.deb ] || secret=
        HA_CURHOST=$NODE HA_PEER=$PEER HA_HOME=alpha HA_PEER_HOSTS="192.168.1.1 192.168.1.2" HA_SECRET=${HA_SECRET:-$secret} \
            /usr/lib/systole/resource.d/postgresql-replica "$@"
    }"#;

impl PostgresNode<'_> {
    /// Creates a cluster as Debian's package does, plus a table with one row that names this node.
    fn create_cluster(self) {
        self.sh(r#"for path in /etc /var/lib /var/log; do
                mkdir -p $path/postgresql; mount -t tmpfs -o mode=755,size=4g tmpfs $path/postgresql; chown postgres: $path/postgresql
            done"#);

        const INITIALISE: &str =
            "pg_createcluster $V main -o unix_socket_directories=/var/run/postgresql -- --no-sync";
        let version = self.sh("$BIN/postgres --version");
        let template = Template {
            // Clusters that were created apart have different system identifiers.
            name: &format!("postgresql-{}-{}", self.version, self.number),
            inputs: &format!("{INITIALISE}\n{version}"),
            directories: &["etc/postgresql", "var/lib/postgresql", "var/log/postgresql"],
        };
        template.fill(&self.machines[self.number].path("/"), || {
            drop(self.sh(INITIALISE))
        });

        self.sh(
            r#"echo 'host all postgres 192.168.1.0/24 trust' >>$ETC/pg_hba.conf
            systemctl start $UNIT
            sql "CREATE TABLE orders AS SELECT '$NODE' AS name""#,
        );
    }

    /// Puts this version of conda-forge's PostgreSQL where Debian would have it.
    fn install_from_conda(self) {
        let prefix = Path::new(env!("CARGO_MANIFEST_DIR"))
            .join(format!("../../target/conda/postgresql-{}", self.version));
        let Ok(prefix) = prefix.canonicalize() else {
            systole_lab::skip(format_args!(
                "PostgreSQL {} is missing: run make test-postgresql",
                self.version
            ));
        };
        let target =
            self.machines[self.number].path(&format!("/usr/lib/postgresql/{}", self.version));
        assert!(
            std::process::Command::new("cp")
                .arg("-aT")
                .args([&prefix, &target])
                .status()
                .unwrap()
                .success()
        );
        // Also mount conda's PostgreSQL at its original path, because the location of its time zone
        // files is compiled in.
        self.sh(&format!(
            r#"path='{}'; mkdir -p "$path"; mount --bind /usr/lib/postgresql/$V "$path"
            while [ -n "$path" ]; do chmod o+x "$path"; path=${{path%/*}}; done"#,
            prefix.display()
        ));
    }
}

fn create_clusters(nodes: [PostgresNode<'_>; 2]) {
    std::thread::scope(|scope| {
        for node in nodes {
            scope.spawn(move || node.create_cluster());
        }
    });
}

fn debian_version() -> u32 {
    systole_lab::require_program("pg_createcluster");
    crate::postgresql::version()
}
