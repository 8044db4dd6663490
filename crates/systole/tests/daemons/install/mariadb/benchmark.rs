//! The write cost of a pair, beside a plain server and Galera on the same machines and disks, and the
//! pauses in its commits.

use super::confirmation::{CHOOSE, FROM_MEMORY};
use super::recipes::set_up;
use super::{MariaNode, with_servers_on};
use crate::postgresql::disk::LoopDisk;
use std::collections::BTreeMap;
use std::time::Instant;

const ROUNDS: usize = 3;
const CLIENTS: [u32; 3] = [1, 8, 32];
const TABLE: &str = "CREATE DATABASE bench; CREATE TABLE bench.log (id SERIAL, note TEXT)";
/// The name of the socket of the server that Systole manages.
const PAIR: &str = "mysqld";

/// Commits a second, and the seconds that the peer then needed to apply the rest.
#[derive(Default)]
struct Samples(BTreeMap<(u32, &'static str), Vec<(f64, f64)>>);

impl Samples {
    /// `commits` has the length of the run for each number of clients.
    fn measure(
        &mut self,
        name: &'static str,
        node: MariaNode<'_>,
        server: &str,
        commits: [u32; 3],
    ) {
        let rows = || -> u32 {
            let count = format!(
                "mariadb -N -S /run/mysqld/{server}.sock -e 'SELECT COUNT(*) FROM bench.log'"
            );
            node.sh(&count).parse().unwrap()
        };

        for (clients, commits) in CLIENTS.into_iter().zip(commits) {
            let before = rows();
            let seconds = node.sh(&format!(
                "mariadb-slap --no-defaults -S /run/mysqld/{server}.sock --create-schema=bench --concurrency={clients} \
                    --number-of-queries={commits} --query='INSERT INTO log (note) VALUES (SPACE(100))' --csv 2>slap.log | cut -d, -f3"
            ));
            let ended = Instant::now();
            if server == PAIR {
                let end = node.sql("SELECT @@gtid_binlog_pos");
                node.peer().sql(&format!("DO MASTER_GTID_WAIT('{end}')"));
            }

            let rate = f64::from(commits) / seconds.parse::<f64>().expect(&seconds);
            let sample = (rate, ended.elapsed().as_secs_f64());
            // The client can crash as it exits, so the rows show whether the run was complete.
            assert_eq!(rows() - before, commits, "{}", node.sh("cat slap.log"));
            self.0.entry((clients, name)).or_default().push(sample);
        }
    }

    fn print(self) {
        for ((clients, name), samples) in self.0 {
            let (mut rates, lags): (Vec<_>, Vec<_>) = samples.into_iter().unzip();
            rates.sort_by(f64::total_cmp);
            let lag = lags.into_iter().fold(0.0, f64::max);
            println!("{clients} clients, {name}: {rates:.0?} commits/s, applied within {lag:.2} s");
        }
    }
}

/// Starts a server beside the pair's, on the same disk, and returns the command of its client.
fn start_server(node: MariaNode<'_>, name: &str, options: &str) -> String {
    // Galera's scripts ignore `--no-defaults`, and would read the options of the pair.
    let common = format!(
        "--defaults-file=/srv/empty.cnf --user=mysql --datadir=$DATA/.{name} --innodb-log-file-size=8M"
    );
    node.sh(&format!(
        "touch empty.cnf; mariadb-install-db {common} --skip-test-db --cross-bootstrap --debug-no-sync
        mariadbd {common} --socket=/run/mysqld/{name}.sock {options} &>{name}.log &"
    ));

    let client = format!("mariadb -N -S /run/mysqld/{name}.sock");
    node.until(
        &format!("grep ERROR {name}.log || true; {client} -e 'USE mysql'"),
        "",
    );
    client
}

/// Like `confirm=memory`, Galera commits when one node has synced and the other has received.
fn start_galera(node: MariaNode<'_>, join: &str) -> String {
    let options = format!(
        "--port=3308 --wsrep-on --wsrep-provider=/usr/lib/galera/libgalera_smm.so --binlog-format=ROW \
         --innodb-autoinc-lock-mode=2 --innodb-flush-log-at-trx-commit=1 --wsrep-slave-threads=32 \
         --wsrep-provider-options=gcache.size=16M --wsrep-sst-method=rsync \
         --wsrep-node-address=192.168.1.{} --wsrep-cluster-address=gcomm://{join}",
        node.number + 1
    );
    start_server(node, "galera", &options)
}

fn reconfigure(replica: MariaNode<'_>, script: &str) {
    replica.sh(&format!(
        "rm -f $ETC/90-confirm.cnf $ETC/zzz.cnf; {script}\nsystemctl restart mariadb"
    ));
    replica.rejoin(false, false);
}

#[test]
#[ignore = "make bench-lab"]
fn write_cost() {
    let _permit = systole_lab::TestPermit::alone();
    with_servers_on(LoopDisk::slow, |_, alpha, beta| {
        alpha.sql(TABLE);
        alpha.sh("driver setup");
        beta.sh("driver setup; rm -r $DATA/.systole/data.aside-*");
        alpha.sh("driver start");

        let plain = start_server(alpha, "plain", "--skip-networking");
        let logged = start_server(
            alpha,
            "logged",
            "--skip-networking --log-bin=log --binlog-format=ROW --sync-binlog=1",
        );
        let galera = start_galera(alpha, "");
        let joiner = start_galera(beta, "192.168.1.1");
        for client in [plain, logged, galera] {
            alpha.sh(&format!("{client} -e '{TABLE}'"));
        }
        beta.until(&format!("{joiner} -e 'SELECT * FROM bench.log'"), "");

        let long = [200, 1200, 3200];
        let mut samples = Samples::default();
        for _ in 0..ROUNDS {
            samples.measure("plain server", alpha, "plain", long);
            samples.measure("plain server with a binary log", alpha, "logged", long);
            samples.measure("Galera", alpha, "galera", long);

            reconfigure(
                beta,
                r"printf '[mariadbd]\nslave_parallel_threads=1\n' >$ETC/zzz.cnf",
            );
            samples.measure("confirm=disk with one applier", alpha, PAIR, long);
            reconfigure(beta, "");
            samples.measure("confirm=disk", alpha, PAIR, long);
            alpha.sql(
                "SET GLOBAL binlog_commit_wait_count = 8, GLOBAL binlog_commit_wait_usec = 2000",
            );
            samples.measure("confirm=disk, waiting for groups", alpha, PAIR, long);
            alpha.sql("SET GLOBAL binlog_commit_wait_count = 0");
            reconfigure(beta, CHOOSE);
            beta.shows(FROM_MEMORY);
            samples.measure("confirm=memory", alpha, PAIR, long);
        }
        samples.print();
    });
}

/// Returns the seconds that the slowest small commit takes during an update of 40 MB.
fn longest_commit(node: MariaNode<'_>) -> String {
    node.sh(
        "sql 'UPDATE orders SET note = REVERSE(note)' & update=$!
        TIMEFORMAT=%R
        while kill -0 $update 2>/dev/null; do time sql 'INSERT INTO bench.log VALUES ()'; done 2>times
        wait $update; sort -n times | tail -n 1",
    )
}

#[test]
#[ignore = "make bench-lab"]
fn pause_behind_a_large_update() {
    let _permit = systole_lab::TestPermit::alone();
    with_servers_on(LoopDisk::slow, |fixture, alpha, _| {
        alpha.sql(TABLE);
        alpha.sql("INSERT INTO orders SELECT seq, RPAD(seq, 4000) FROM seq_10_to_10009");
        println!("single server: {} s", longest_commit(alpha));

        set_up(fixture, alpha);
        for rate in ["100mbit", "100mbit", "20mbit"] {
            alpha.sh(&format!(
                "tc qdisc replace dev eth0 root tbf rate {rate} burst 128k latency 100ms"
            ));
            println!("pair at {rate}: {} s", longest_commit(alpha));
            alpha.leads();
        }
    });
}

#[test]
#[ignore = "make bench-lab"]
fn full_copy_of_a_gigabyte() {
    let _permit = systole_lab::TestPermit::alone();
    with_servers_on(LoopDisk::slow, |_, alpha, beta| {
        alpha.sql(
            "SET GLOBAL innodb_log_file_size = 96 << 20; CREATE TABLE ticks (id SERIAL, at DATETIME(6));
            INSERT INTO orders SELECT seq, RPAD(seq, 5000) FROM seq_1_to_200000",
        );
        alpha.sh(
            "driver setup
            yes 'INSERT INTO ticks (at) VALUES (NOW(6)); DO SLEEP(0.02);' 2>/dev/null | mariadb shop &>/dev/null &",
        );
        alpha.until("sql 'SELECT COUNT(*) > 0 FROM ticks'", "1");

        let begun = Instant::now();
        beta.expect("driver setup", 0, "preparing the copy");
        let took = begun.elapsed();

        // Only a later commit shows the end of the last pause.
        let last = alpha.sql("SELECT MAX(id) FROM ticks");
        alpha.until(&format!("sql 'SELECT MAX(id) > {last} FROM ticks'"), "1");
        let pause = alpha.sql(
            "SELECT MAX(gap) / 1000000 FROM
            (SELECT TIMESTAMPDIFF(MICROSECOND, LAG(at) OVER (ORDER BY id), at) AS gap FROM ticks) gaps",
        );
        assert_eq!(beta.sql("SELECT COUNT(*) FROM orders"), "200000");
        println!("full copy: took {took:.1?}, longest pause {pause} s");
    });
}
