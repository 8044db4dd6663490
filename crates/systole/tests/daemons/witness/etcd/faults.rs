//! Tests a real single-member etcd as the witness, with faults in its credentials, its disk or its
//! data.

use crate::pair::{TestNode, TestPair};
use crate::witness::readiness::wait_until_verified;
use crate::witness::{
    RELAXED_TIMES, STORE_TIMES, THIRD, assert_command, pair_and_third_host, set_partition,
    wait_for_status,
};
use systole_lab::{LabProcess, require_program};

const TEST: &[&str] = &["witness", "test"];
const WORKS: &str = "answers in";
const ETCDCTL: &str =
    "ETCDCTL_API=3 etcdctl --endpoints 127.0.0.1:2379 --dial-timeout 30s --command-timeout 30s";

/// Starts etcd, which the nodes reach by `scheme` and etcdctl by plain HTTP on loopback. Its data
/// is in memory, so a busy disk cannot slow it.
fn start(pair: &TestPair, pi: &TestNode, scheme: &str, options: &str) -> LabProcess {
    ["etcd", "etcdctl", "curl"]
        .into_iter()
        .for_each(require_program);
    let url = format!("{scheme}://{THIRD}:2379");
    let line = format!(
        "etcd --data-dir /run/etcd --bcrypt-cost 4 --listen-client-urls {url},http://127.0.0.1:2379 --advertise-client-urls {url} \
         {options}"
    );
    let etcd = pi
        .node
        .spawn("etcd", &line.split_whitespace().collect::<Vec<_>>())
        .unwrap();
    pair.wait("etcd", |_| {
        Ok(pi
            .node
            .sh("curl -sf http://127.0.0.1:2379/version")?
            .status
            .success())
    });
    etcd
}

pub fn with_etcd(times: &str, options: &str) -> (TestPair, TestNode, LabProcess) {
    let (pair, pi) = pair_and_third_host(times, &format!("#@ witness etcd:http://{THIRD}/ha"));
    let etcd = start(&pair, &pi, "http", options);
    (pair, pi, etcd)
}

#[track_caller]
fn etcdctl(pi: &TestNode, words: &str) -> String {
    pi.sh(&format!("{ETCDCTL} --user root:root {words}"))
}

/// Enables authentication in etcd, and makes the nodes log in as the user ha.
fn enable_logins(pair: &TestPair, pi: &TestNode) {
    for words in super::ENABLE_LOGINS {
        etcdctl(pi, words);
    }
    pair.write("witness.etcd", "ha:hunter2\n", 0o600);
}

#[test]
fn a_client_certificate_that_only_root_can_read_is_used_and_each_mistake_is_named() {
    require_program("openssl");
    let (pair, pi) = pair_and_third_host(
        RELAXED_TIMES,
        &format!("#@ witness etcd:https://{THIRD}/ha"),
    );
    let signed = "-CA ca.crt -CAkey ca.key";
    for (name, options) in [
        ("ca", "-subj /CN=ca".to_owned()),
        (
            "server",
            format!("-subj /CN=etcd -addext subjectAltName=IP:{THIRD} {signed}"),
        ),
        ("named", format!("-subj /CN=alpha {signed}")),
        ("unnamed", format!("-subj /O=shop {signed}")),
    ] {
        let key = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes";
        pi.sh(&format!(
            "cd /etc; openssl req -x509 {key} {options} -keyout {name}.key -out {name}.crt"
        ));
        for file in [format!("/etc/{name}.crt"), format!("/etc/{name}.key")] {
            pair.write(&file, &pi.sh(&format!("cat {file}")), 0o600);
        }
    }
    let tls = "--cert-file /etc/server.crt --key-file /etc/server.key --client-cert-auth --trusted-ca-file /etc/ca.crt";
    let _etcd = start(&pair, &pi, "https", tls);
    assert_command(
        &pair.alpha,
        TEST,
        1,
        "specify the CA certificate with cacert=",
    );
    pair.edit(|text| text.replace("/ha\n", "/ha cacert=/etc/ca.crt\n"));
    assert_command(
        &pair.alpha,
        TEST,
        1,
        "specify a valid one with cert= and key=",
    );
    pair.edit(|text| text.replace(".crt\n", ".crt cert=/etc/named.crt key=/etc/unnamed.key\n"));
    assert_command(&pair.alpha, TEST, 1, "must be a matching pair");
    pair.edit(|text| text.replace("unnamed", "named"));
    assert_command(&pair.alpha, TEST, 0, WORKS);

    // `cacert=` excludes the system's CAs, also in the second attempt with curl.
    pair.alpha.sh(
        "mkdir -p /etc/ssl/certs; cp /etc/ca.crt /etc/ssl/certs; openssl rehash /etc/ssl/certs",
    );
    pair.edit(|text| text.replace("cacert=/etc/ca.crt", "cacert=/etc/unnamed.crt"));
    assert_command(&pair.alpha, TEST, 1, "certificate is not trusted");
    pair.edit(|text| text.replace("cacert=/etc/unnamed.crt", "cacert=/etc/ca.crt"));

    enable_logins(&pair, &pi);
    assert_command(&pair.alpha, TEST, 1, "without a common name");
    pair.edit(|text| text.replace("named", "unnamed"));
    assert_command(&pair.alpha, TEST, 0, WORKS);
}

#[test]
fn a_changed_password_shows_in_status_and_setup_repairs_it_without_a_restart() {
    let (mut pair, pi, _etcd) = with_etcd(STORE_TIMES, "");
    enable_logins(&pair, &pi);
    pair.up();
    wait_until_verified(&pair);
    etcdctl(&pi, "user add guest:guest");
    etcdctl(&pi, "user passwd ha --interactive=false <<<hunter3");
    wait_for_status(&pair, &pair.alpha, 1, "etcd refused the login");
    pair.write("witness.etcd", "guest:guest\n", 0o600);
    wait_for_status(
        &pair,
        &pair.alpha,
        1,
        "The etcd user needs read and write permission on /ha/",
    );
    for member in pair.both() {
        member.sh(r"printf 'ha:hunter3 \r\n' | iconv -t utf-16 | systole witness setup");
    }
    wait_until_verified(&pair);
    assert!(!pair.logs().contains("hunter"));
}

#[test]
fn an_expired_token_is_replaced_without_a_finding() {
    let (mut pair, pi, etcd) = with_etcd(STORE_TIMES, "--auth-token-ttl 4");
    enable_logins(&pair, &pi);
    pair.up();
    let refusals = || {
        std::fs::read_to_string(etcd.log())
            .unwrap()
            .matches("invalid auth token")
            .count()
    };
    pair.wait("a second token of a node to expire", |_| Ok(refusals() > 2));
    wait_until_verified(&pair);
    assert!(!pair.logs().contains("token"), "{}", pair.logs());
}

#[test]
fn a_full_etcd_shows_in_status_with_its_fix() {
    let (mut pair, pi, _etcd) = with_etcd(STORE_TIMES, "--quota-backend-bytes 1000000");
    pair.up();
    wait_until_verified(&pair);
    pi.sh(&format!(
        "while head -c 400000 /dev/zero | {ETCDCTL} put film; do :; done"
    ));
    wait_for_status(
        &pair,
        &pair.beta,
        1,
        "database space exceeded). If etcd is full, run `etcdctl compact REVISION`, `etcdctl defrag` and \
         `etcdctl alarm disarm`",
    );
    let deleted: serde_json::Value =
        serde_json::from_str(&pi.sh(&format!("{ETCDCTL} del film -w json"))).unwrap();
    for words in [
        &format!("compact --physical {}", deleted["header"]["revision"]),
        "defrag",
        "alarm disarm",
    ] {
        pi.sh(&format!("{ETCDCTL} {words}"));
    }
    wait_until_verified(&pair);
}

#[test]
fn an_etcd_that_is_restored_from_a_snapshot_is_repaired_before_it_counts_again() {
    let (mut pair, pi, mut etcd) = with_etcd(STORE_TIMES, "");
    enable_logins(&pair, &pi);
    // `witness test` also advances etcd's state, so the daemons' login tokens will be far ahead of
    // an etcd restored from the snapshot.
    assert_command(&pair.alpha, TEST, 0, WORKS);
    etcdctl(&pi, "snapshot save /var/snapshot");
    pair.up();
    wait_until_verified(&pair);
    set_partition(&pair, true);
    pair.wait_for_reason(&pair.beta, "still sees it");
    set_partition(&pair, false);
    pair.wait_until_both_active();

    let from = std::time::Instant::now();
    etcd.signal(rustix::process::Signal::KILL).unwrap();
    etcd.wait(crate::pair::TIMEOUT).unwrap();
    pi.sh(&format!(
        "rm -r /run/etcd; {ETCDCTL} snapshot restore /var/snapshot --data-dir /run/etcd"
    ));
    let _etcd = start(&pair, &pi, "http", "");
    pair.wait("the warning", |pair| {
        Ok(pair.logs().contains("has lost writes"))
    });
    wait_until_verified(&pair);
    pair.assert_undisturbed("alpha", from);
    let cut = pair.alpha.power_cut();
    pair.wait_for_response("beta", cut);
}

#[test]
fn an_etcd_with_a_member_on_each_node_needs_its_third_member() {
    require_program("etcd");
    let (mut pair, mut pi) = pair_and_third_host(
        STORE_TIMES,
        &format!("#@ witness etcd:http://192.168.1.1,192.168.1.2,{THIRD}/ha"),
    );
    let cluster = [1, 2, 3]
        .map(|number| format!("m{number}=http://192.168.1.{number}:2380"))
        .join(",");
    let _members = [(&pair.alpha, 1), (&pair.beta, 2), (&pi, 3)].map(|(member, number)| {
        let at = format!("http://192.168.1.{number}");
        let line = format!(
            "etcd --name m{number} --data-dir /run/etcd --initial-cluster {cluster} --listen-peer-urls {at}:2380 \
             --initial-advertise-peer-urls {at}:2380 --listen-client-urls {at}:2379 --advertise-client-urls {at}:2379"
        );
        member.node.spawn("etcd", &line.split(' ').collect::<Vec<_>>()).unwrap()
    });
    pair.up();
    wait_until_verified(&pair);
    pair.wait_until_healthy(&pair.beta);
    // Block beta's access to every etcd member except the one on alpha.
    let rule = "ip daddr != 192.168.1.1 tcp dport 2379 reject with tcp reset";
    pair.beta.sh(&format!(
        "nft 'table ip wall {{ chain out {{ type filter hook output priority 0; {rule}; }}; }}'"
    ));
    wait_for_status(&pair, &pair.beta, 1, "the witness is lost when alpha fails");
    pair.beta.sh("nft delete table ip wall");
    pair.wait_until_healthy(&pair.beta);
    pi.power_cut();
    wait_for_status(
        &pair,
        &pair.beta,
        1,
        &format!("the etcd member {THIRD}:2379 is down or unreachable"),
    );
}

#[test]
fn a_member_that_was_reinstalled_as_a_cluster_of_its_own_is_skipped() {
    let (mut pair, pi, _etcd) = with_etcd(STORE_TIMES, "");
    pair.edit(|text| text.replace(THIRD, &format!("{THIRD}:1000,{THIRD}:2000,{THIRD}")));
    let first =
        crate::support::http::MockHttpServer::start(pi.node.pid().unwrap(), 1000, |request| {
            request.forward(2379)
        });
    pair.up();
    wait_until_verified(&pair);
    let line = format!(
        "etcd --data-dir /run/stray --initial-cluster-token stray --listen-peer-urls http://127.0.0.1:2001 \
         --listen-client-urls http://{THIRD}:2000 --advertise-client-urls http://{THIRD}:2000"
    );
    pi.sh("mkdir /run/stray; mount -t tmpfs stray /run/stray");
    let _stray = pi
        .node
        .spawn("stray", &line.split(' ').collect::<Vec<_>>())
        .unwrap();
    pair.wait("the stray member", |_| {
        Ok(pi
            .node
            .sh(&format!("curl -sf {THIRD}:2000/health"))?
            .status
            .success())
    });
    drop(first);
    let cut = pair.alpha.power_cut();
    pair.wait_for_response("beta", cut);
}
