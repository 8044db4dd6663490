//! What the mirror's keys can do, and changes to sshd.

use crate::machines::running;

/// Logs in to alpha with the mirror's key. `get` is rsync with the command for /var/www.
const CLIENT: &str = r#"
cd /var/lib/systole-mirror
SSH="ssh -i $PWD/id_ed25519 -o UserKnownHostsFile=$PWD/known_hosts -o HostKeyAlias=systole-peer -o BatchMode=yes"
KEY=$(find * -name path -lname /var/www -printf %h) A=192.168.1.1
get() { rsync -e "$SSH" --rsync-path="fetch $KEY" "$@"; }
"#;

#[test]
fn the_key_reads_only_the_directories_and_only_from_the_active_node() {
    let (_permit, alpha, beta) = running("");
    alpha
        .sh("echo private >/var/private; ln -s /var /var/www/absolute; ln -s .. /var/www/relative");
    let read = format!("{CLIENT} get $A::files/html/index.html /tmp/got");
    beta.sh(&read);
    for (command, message) in [
        (
            "$SSH $A cat /var/private",
            "can only read mirrored directories",
        ),
        ("$SSH -W $A:22 $A", "administratively prohibited"),
        ("get $A::files/../private /tmp/got", "No such file"),
        ("get $A::files/absolute/private /tmp/got", "failed"),
        ("get $A::files/relative/private /tmp/got", "failed"),
        // rsync can exit without the server's message when it is sending, so check its status and
        // the effect.
        (
            "get /etc/hosts $A::files/ || { echo status $?.; false; }",
            "status 1.",
        ),
        (
            "get --remove-source-files $A::files/html/index.html /tmp/got",
            "rsync error",
        ),
    ] {
        beta.fails(&format!("{CLIENT} {command}"), message);
    }
    alpha.sh("test ! -e /var/www/hosts");
    beta.sh("grep alpha /tmp/got");
    alpha.fails(
        "SSH_ORIGINAL_COMMAND='session 1' systole mirror-pair",
        "can only read",
    );
    alpha.change("test -e /var/www/html/index.html; m stop");
    beta.fails(&read, "only from the active node");
}

#[test]
fn a_changed_host_key_or_a_removed_key_is_reported_and_setup_repairs_it() {
    let (_permit, alpha, beta) = running("");
    alpha.sh("rm /etc/ssh/key; ssh-keygen -q -t ed25519 -N '' -f /etc/ssh/key; m check | grep 'host key has changed'");
    alpha.restart_sshd();
    beta.change("rm ~root/.ssh/authorized_keys");
    beta.says("blocker: the SSH host key of alpha has changed");
    beta.says("authorized_keys lacks the mirror's key");
    alpha.sh("m setup");
    beta.sh("m setup");
    beta.is_fine();
    alpha.is_fine();
}

#[test]
fn unused_pairing_key_is_removed_after_a_day() {
    let (_permit, alpha, beta) = running("");
    alpha.change(
        "m setup; grep mirror-pair ~root/.ssh/authorized_keys
        touch -c -d '25 hours ago' /var/lib/systole-mirror/invitation",
    );
    alpha.until("! grep mirror-pair ~root/.ssh/authorized_keys");
    alpha.sh("grep mirror-serve ~root/.ssh/authorized_keys; echo 1 >/var/www/upload");
    beta.matches(&alpha);
}

#[test]
fn a_private_parent_is_private_on_the_standby_or_reported() {
    let (_permit, alpha, beta) = running(
        "echo /var/shop/files /var/home/files >/etc/directories; mkdir -p /var/home/other
        DRIVER=\"${DRIVER%% *} mirror $(</etc/directories)\"
        if [ $HOSTNAME = alpha ]; then
            mkdir -p /var/shop/files /var/home/files; echo private >/var/shop/files/order
            chgrp www-data /var/shop; chmod 750 /var/shop /var/home
        fi",
    );
    let has = |attributes| format!("[ $(stat -c %U:%G:%a /var/shop) = {attributes} ]");
    beta.sh(&has("root:www-data:750"));
    beta.says("note: /var/home is private on the active node");
    assert_eq!(beta.sh("stat -c %a /var/home"), "755");

    // A parent that an earlier release has created.
    beta.change("chgrp root /var/shop; chmod 755 /var/shop; rm /var/lib/systole-mirror/*/parents");
    beta.until(&has("root:www-data:750"));

    // It must not stay closed to a service that the active node admits.
    alpha.sh("chmod 751 /var/shop");
    beta.change("");
    beta.until(&has("root:www-data:751"));
}

#[test]
fn a_private_parent_locks_no_service_out_unreported() {
    let (_permit, alpha, beta) = running(
        "echo /var/shop/files >/etc/directories; echo shop:x:4000: >>/etc/group
        DRIVER=\"${DRIVER%% *} mirror $(</etc/directories)\"
        if [ $HOSTNAME = alpha ]; then
            mkdir -p /var/shop/files; echo page >/var/shop/files/index
            sed -i '/^shop:/s/$/www-data,only-on-alpha/' /etc/group
            chgrp shop /var/shop; chmod 750 /var/shop
        fi",
    );
    let advice = "usermod -a -G shop www-data";
    beta.says("note: /var/shop is private on the active node. It stays open");
    beta.says(advice);
    assert_eq!(beta.sh("stat -c %a /var/shop"), "755");

    beta.change("sed -i '/^shop:/s/$/www-data/' /etc/group");
    beta.until("[ $(stat -c %G:%a /var/shop) = shop:750 ]");
    beta.is_fine();

    beta.change("sed -i '/^shop:/s/www-data//' /etc/group");
    beta.says("risk: www-data can enter /var/shop on the active node");
    beta.says(advice);
    alpha.sh("echo new >/var/shop/files/index");
    beta.matches(&alpha);
}
