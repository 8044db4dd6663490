//! `setup` and `remove`.

use crate::machines::{machines, running};
use systole_lab::TestPermit;

#[test]
fn setup_checks_first_and_remove_undoes_it() {
    let _permit = TestPermit::take();
    let (alpha, beta) = machines();
    for (fault, message, repair) in [
        (
            "sed -i '1i PermitRootLogin no' /etc/ssh/sshd_config",
            "forced-commands-only",
            "sed -i 1d /etc/ssh/sshd_config",
        ),
        (
            "sed -i '1i AllowUsers ann' /etc/ssh/sshd_config",
            "Add root to AllowUsers",
            "sed -i 1d /etc/ssh/sshd_config",
        ),
        (
            "touch /var/www/html/ibdata1",
            "/var/www/html: it holds a database",
            "rm /var/www/html/ibdata1",
        ),
        (
            "mount -t tmpfs disk /var/www/html",
            "is a mount inside",
            "umount /var/www/html",
        ),
        (
            "mv /var/www /var/real; ln -s real /var/www",
            "Put /var/real into",
            "rm /var/www; mv /var/real /var/www",
        ),
        (
            "echo Port 2222 >>/etc/ssh/sshd_config",
            "does not listen on port 2222",
            "true",
        ),
    ] {
        alpha.fails(&format!("{fault}; m setup"), message);
        alpha.sh(&format!(
            "{repair}; test ! -e /var/lib/systole-mirror; test ! -e ~root/.ssh"
        ));
    }
    alpha.restart_sshd();
    alpha.fails("m stop; m start", "is not set up");
    beta.fails("m setup", "set Port for it in ~root/.ssh/config");
    beta.sh(r"rmdir /etc/letsencrypt; mkdir ~root/.ssh; printf 'Host alpha\nPort 2222\n' >~root/.ssh/config");
    beta.fails("m setup", "Run `systole replica setup` on alpha");
    alpha.sh("mkdir ~root/.ssh; printf '# mine' >~root/.ssh/authorized_keys; echo web:x:4000: >>/etc/group; chgrp web /var/www");
    // With `ssh.socket`, this directory is missing until the first login.
    alpha.sh("rmdir /run/sshd");
    alpha.change("m setup; m setup");
    alpha.says("origin: yes");
    beta.fails("HA_SECRET=other m setup", "the same authkeys");
    beta.fails("m setup", "groupadd --system web");
    beta.fails(
        "grep beta /var/www/html/index.html; m start",
        "no whole copy",
    );
    beta.sh("echo web:x:4001: >>/etc/group; m setup; m setup");
    assert_eq!(beta.listing(), alpha.listing());
    alpha.kill();
    for machine in [&alpha, &beta] {
        assert_eq!(
            machine.sh("m check; grep -o 'systole-mirror.*' ~root/.ssh/authorized_keys"),
            "systole-mirror-serve"
        );
        machine.sh("m remove; m remove; test ! -e /var/lib/systole-mirror; test ! -e /var/www/.systole-mirror; grep -r alpha /var/www");
    }
    assert_eq!(alpha.sh("cat ~root/.ssh/authorized_keys"), "# mine");
}

#[test]
fn first_copy_reports_what_is_left_before_each_batch() {
    let _permit = TestPermit::take();
    let (alpha, beta) = machines();
    // Each file counts as one block of 4 KiB.
    alpha.sh("cd /var/www; rm -r html; head -c 5512 /dev/zero | split -a 4 -b 1; m setup");
    let output = beta.sh("m setup");
    let left: Vec<_> = output
        .lines()
        .filter_map(|line| line.trim().strip_prefix("/var/www: "))
        .collect();
    assert_eq!(
        left,
        [
            "5512 files (21 MB) left to copy",
            "512 files (2 MB) left to copy"
        ]
    );
}

#[test]
fn a_reinstalled_home_node_gets_the_files_back_and_directories_can_change() {
    let (_permit, alpha, beta) = running("");
    alpha.kill();
    alpha.sh(
        "m stop; rm -r /{var/lib,run}/systole-mirror ~root/.ssh /var/www; mkdir /var/www; echo stock >/var/www/index",
    );
    beta.change("m start; echo 1 >/var/www/upload");
    let before = beta.listing();
    // The wrong node goes first.
    for machine in [&alpha, &beta, &alpha] {
        machine.sh("m setup");
    }
    assert_eq!((alpha.listing(), beta.listing()), (before.clone(), before));
    alpha.run();
    alpha.is_fine();
    beta.sh("mkdir /var/shop; echo 1 >/var/shop/f");
    for machine in [&alpha, &beta] {
        machine.sh("echo /var/shop /var/www >/etc/directories");
    }
    alpha.fails("m setup", "beta does not offer these directories");
    beta.sh("m setup");
    alpha.sh("m setup; test -e /var/shop/f");
    beta.change("systole mirror /var/www /etc/letsencrypt stop; m start; echo 2 | tee /var/shop/f /etc/letsencrypt/f");
    alpha.change("");
    alpha.matches(&beta);
    alpha.is_fine();
    alpha.sh("test ! -e /etc/letsencrypt/f; m remove; test ! -e /etc/letsencrypt/.systole-mirror");
    beta.sh("for verb in setup remove; do systole mirror /etc/letsencrypt $verb; done; m status");
}

/// `setup` lets the peer log in before it has stored the directories.
#[test]
fn a_standby_that_logs_in_before_the_source_is_set_up_gets_the_files() {
    let (_permit, alpha, beta) = running("");
    alpha.change("m stop");
    beta.kill();
    alpha.until("! pgrep -f '[m]irror-serve'");
    alpha.sh("mkdir /tmp/state; mv /var/lib/systole-mirror/*/ /tmp/state");

    // A session starts its second thread after it has read the state.
    beta.run();
    alpha.until("ls /proc/$(pgrep -nf '[m]irror-serve')/task | grep -c . | grep -x 2");

    alpha.change("mv /tmp/state/* /var/lib/systole-mirror; m start; echo 1 >/var/www/upload");
    beta.matches(&alpha);
    beta.is_fine();
}

#[test]
fn sshd_settings_are_read_in_any_case_and_must_name_a_host_key() {
    // The running sshd executes its path again for each login, so only `-T` is filtered.
    let filter = |script: &str| {
        format!(
            r#"[ -e /var/sshd ] || {{ cp /usr/sbin/sshd /var; touch /var/filter; mount --bind /var/filter /usr/sbin/sshd; }}
            printf '#!/bin/sh\n[ "$1" = -T ] || exec /var/sshd "$@"\n/var/sshd "$@" | sed "%s"\n' '{script}' >/var/filter; chmod +x /var/filter"#
        )
    };
    let _permit = TestPermit::take();
    let (alpha, beta) = machines();
    alpha.sh(&filter("/^hostkey /Id"));
    alpha.fails("m setup", "names no host key");
    alpha.sh("test ! -e /var/lib/systole-mirror");

    for machine in [&alpha, &beta] {
        machine.sh(&filter(r"s/^[a-z]*/\U&/"));
        machine.sh("m setup");
        assert_eq!(machine.sh("m check"), "");
    }
    assert_eq!(beta.listing(), alpha.listing());
}
