//! Shared helpers for tests of Debian's PostgreSQL on two machines with systemd.

mod accidents;
mod driver;
mod recipes;

use super::{NAMES, Throwaway, eventually};
use std::path::Path;
use std::time::Duration;

/// One test machine with its PostgreSQL instance, which Debian names `VERSION/main`.
#[derive(Clone, Copy)]
struct PostgresNode<'a> {
    machines: &'a [Throwaway; 2],
    number: usize,
    version: u32,
}

/// Variables and functions for the test scripts. `driver` calls the replica script as the daemon would.
const PRELUDE: &str = r#"exec 2>&1; cd /srv; export LC_ALL=C
    ETC=/etc/postgresql/$V/main DATA=/var/lib/postgresql/$V/main BIN=/usr/lib/postgresql/$V/bin UNIT=postgresql@$V-main
    pg() { setpriv --reuid=postgres --regid=postgres --init-groups "$@"; }
    postmaster() { head -n 1 $DATA/postmaster.pid; }
    sql() {
        pg timeout 120 $BIN/psql -XAtqw -R ' ' -v ON_ERROR_STOP=1 -h /run/postgresql -p "$(sed -n 4p $DATA/postmaster.pid)" "${@/#/--command=}"
    }
    driver() {
        HA_CURHOST=$NODE HA_PEER=$PEER HA_HOME=alpha HA_PEER_HOSTS="192.168.1.1 192.168.1.2" HA_SECRET=${HA_SECRET:-secret} \
            /usr/lib/systole/resource.d/postgresql-replica "$@"
    }"#;

impl PostgresNode<'_> {
    fn both(machines: &[Throwaway; 2], version: u32) -> [PostgresNode<'_>; 2] {
        [0, 1].map(|number| PostgresNode { machines, number, version })
    }

    fn peer(self) -> Self {
        PostgresNode { number: 1 - self.number, ..self }
    }

    /// Runs a script as root. Returns its exit status and its output.
    fn attempt(self, script: &str) -> (i32, String) {
        let version = self.version;
        let node = NAMES[self.number];
        let peer = NAMES[1 - self.number];
        let script = format!("V={version} NODE={node} PEER={peer}\n{PRELUDE}\n{script}");
        let output = self.machines[self.number].run(&["bash", "-ec", &script]);
        (output.status.code().unwrap_or(-1), String::from_utf8_lossy(&output.stdout).trim().to_owned())
    }

    fn failure(self, script: &str, output: &str) -> String {
        let logs = "echo --- $NODE; set +e; tail -n 25 /var/log/postgresql/*-$V-main.log; ls $DATA/..
            if [ -e /usr/bin/systole ]; then systole status; journalctl -n 30 -o cat -u systoled; fi";
        format!(
            "on {}: {script}\n{output}\n{}\n{}",
            NAMES[self.number],
            self.attempt(logs).1,
            self.peer().attempt(logs).1
        )
    }

    #[track_caller]
    fn expect(self, script: &str, code: i32, text: &str) -> String {
        let (actual, output) = self.attempt(script);
        assert!(
            actual == code && output.contains(text),
            "exit {actual}, expected {code} and {text:?} {}",
            self.failure(script, &output)
        );
        output
    }

    #[track_caller]
    fn sh(self, script: &str) -> String {
        self.expect(script, 0, "")
    }

    #[track_caller]
    fn sql(self, sql: &str) -> String {
        self.sh(&format!("sql '{}'", sql.replace('\'', r"'\''")))
    }

    /// Repeats a script until it succeeds and prints that text.
    #[track_caller]
    fn until(self, script: &str, text: &str) -> String {
        let mut last = (0, String::new());
        let came = eventually(|| {
            last = self.attempt(script);
            let came = last.0 == 0 && last.1.contains(text);
            if !came {
                // Pause between attempts to limit the load, because each attempt starts several processes.
                std::thread::sleep(Duration::from_millis(200));
            }
            came
        });
        assert!(came, "waited for {text:?} {}", self.failure(script, &last.1));
        last.1
    }

    fn fill_run(self) {
        self.expect("mount -o remount,size=64m /run; cat /dev/zero >>/run/filler", 1, "No space left");
    }

    /// Creates a cluster as Debian's package does, plus a table with one row that names this node.
    fn create_cluster(self) {
        self.sh(r#"for path in /etc /var/lib /var/log; do
                mkdir -p $path/postgresql; mount -t tmpfs -o mode=755,size=4g tmpfs $path/postgresql; chown postgres: $path/postgresql
            done
            pg_createcluster $V main -o unix_socket_directories=/var/run/postgresql -- --no-sync
            echo 'host all postgres 192.168.1.0/24 trust' >>$ETC/pg_hba.conf
            systemctl start $UNIT
            sql "CREATE TABLE orders AS SELECT '$NODE' AS name""#);
    }

    /// Puts this version of conda-forge's PostgreSQL where Debian would have it.
    fn install_from_conda(self) {
        let prefix = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("../../target/postgresql/{}", self.version));
        let Ok(prefix) = prefix.canonicalize() else {
            systole_lab::skip(format_args!("PostgreSQL {} is missing: scripts/postgresql.sh", self.version));
        };
        let target = self.machines[self.number].path(&format!("/usr/lib/postgresql/{}", self.version));
        assert!(std::process::Command::new("cp").arg("-aT").args([&prefix, &target]).status().unwrap().success());
        // Also mount conda's PostgreSQL at its original path, because the location of its time zone files is compiled
        // in.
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
