//! The user's files as they are saved: their encoding, and who may read or write them.

use crate::pair::{pair, relaxed_pair, write};

const COPIES: &str = "cd /var/lib/heartbeat/accepted; stat -c %a ha.cf haresources | xargs";
const SEALED: &str =
    "auth 1\n1 sealed 5ea1ed00112233445566778899aabbccddeeff00112233445566778899aabbcc\n";
const APP: &str = "#!/bin/sh
case $2 in
start) touch /run/app ;;
stop) rm -f /run/app ;;
status) [ -e /run/app ] && echo running || echo stopped ;;
esac
";

#[test]
fn private_files_in_utf_16_reveal_no_secret() {
    let mut pair = relaxed_pair("on", "# s3cretA\nalpha 192.168.1.236 app::s3cretB\n")
        .with_line("#@ notify http://127.0.0.1:9/s3cretC");
    pair.write("resource.d/app", APP, 0o755);
    // A peer sends its part of a report only over encrypted links.
    pair.write("authkeys", SEALED, 0o600);
    for member in pair.both() {
        member.sh("cd /etc/ha.d; for file in ha.cf haresources authkeys; do
            iconv -t utf-16 $file >/run/saved; cat /run/saved >$file; done");
    }
    pair.alpha.start();
    pair.beta.start();
    pair.wait_until_both_active();
    let alpha = &pair.alpha;

    let archive =
        alpha.sh("cd /run; systole report -o r.tgz >&2; stat -c %a r.tgz; tar -xzOf r.tgz");
    assert!(archive.starts_with("600\n"), "{archive}");
    assert_eq!(
        archive
            .matches("\nalpha 192.168.1.236 app::(hidden)\n")
            .count(),
        2,
        "{archive}"
    );
    assert!(
        !archive.contains("s3cret") && !archive.contains('\0'),
        "{archive}"
    );

    let failback = alpha.sh("/opt/systole/bin/cl_status hbparameter -p auto_failback");
    assert_eq!(failback.trim(), "on");
    alpha.sh("systole invite >/run/line");
    let joined = alpha.sh("iconv -t utf-16 /run/line | systole join --dry-run 2>&1 || true");
    assert!(!joined.contains("Copy the whole line"), "{joined}");

    // The running daemon follows a change of mode.
    assert_eq!(alpha.sh(COPIES).trim(), "644 644");
    alpha.sh("chmod 600 /etc/ha.d/haresources");
    pair.wait("the copy to become private", |pair| {
        Ok(pair.alpha.sh(COPIES).trim().ends_with(" 600"))
    });

    // The next daemon repairs the copies of an earlier version.
    pair.beta.stop();
    pair.beta
        .sh("chmod 700 /etc/ha.d; cd /var/lib/heartbeat/accepted; chmod 644 ha.cf haresources");
    pair.beta.start();
    pair.wait_until_both_active();
    assert_eq!(pair.beta.sh(COPIES).trim(), "600 600");
}

#[test]
fn check_warns_of_a_compose_project_that_others_can_change() {
    let pair = pair("on", "alpha 192.168.1.236 compose::/var/shop\n");
    let alpha = &pair.alpha;
    write(
        &alpha.node,
        "/var/shop/compose.yaml",
        "include: [db.yaml]\n",
        0o644,
    );
    write(&alpha.node, "/var/shop/db.yaml", "", 0o644);
    let check = alpha.systole(&["check"]).out;
    assert!(!check.contains("change the Compose project"), "{check}");

    alpha.sh("chmod o+w /var/shop/db.yaml");
    let check = alpha.systole(&["check"]).out;
    assert!(check.contains("chmod go-w /var/shop/db.yaml"), "{check}");
}
