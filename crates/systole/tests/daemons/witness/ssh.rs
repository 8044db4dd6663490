//! `systole witness setup` against real SSH servers, and what it says when it cannot work.

use super::folders::{account, nas};
use super::{THIRD, TIMES, says, three};
use systole_lab::require_program;

const WORKS: &str = "and gives a name away once";

#[test]
fn dropbear_accepts_the_key_that_setup_installs() {
    require_program("dropbear");
    let (pair, pi) = three(TIMES, &format!("#@ witness ssh:ha@{THIRD}/shop"));
    account(&pair, &pi);
    pi.sh("dropbearkey -t ed25519 -f /etc/host_key");
    let _server = pi.node.spawn("dropbear", &["/usr/sbin/dropbear", "-FE", "-r", "/etc/host_key"]).unwrap();
    pair.wait("dropbear", |_| Ok(pi.sh("ss -Hltn").contains(":22 ")));
    says(&pair.alpha, &["witness", "setup"], 0, WORKS);
}

#[test]
fn a_changed_directory_is_noticed_and_setup_replaces_the_line_of_the_key() {
    let (pair, pi) = three(TIMES, &format!("#@ witness ssh:ha@{THIRD}/first"));
    let _sshd = nas(&pair, &pi);
    says(&pair.alpha, &["witness", "setup"], 0, WORKS);
    pair.edit(|text| text.replace("/first", "/second"));
    says(&pair.alpha, &["witness", "test"], 1, "the key is restricted to the directory first: systole witness setup");
    says(&pair.alpha, &["witness", "setup"], 0, WORKS);
    assert_eq!(pi.sh("test -d /var/ha/second && grep -c ^command= /var/ha/.ssh/authorized_keys"), "1\n");
}

#[test]
fn a_new_host_key_names_the_file_and_the_command_that_forgets_the_old_one() {
    let (pair, pi) = three(TIMES, &format!("#@ witness ssh:ha@{THIRD}/shop"));
    let _sshd = nas(&pair, &pi);
    says(&pair.alpha, &["witness", "setup"], 0, WORKS);
    // sshd reads its host key again for each connection.
    pi.sh("rm /etc/host_key*; ssh-keygen -qt ed25519 -N '' -f /etc/host_key");
    let cure = format!("ssh-keygen -f /etc/ha.d/witness.hosts -R {THIRD}");
    says(&pair.alpha, &["witness", "setup"], 1, &cure);
    pair.alpha.sh(&cure);
    says(&pair.alpha, &["witness", "setup"], 0, WORKS);
}
