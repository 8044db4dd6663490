//! Switchovers and failovers.

use crate::machines::{running, running_with_disk};

#[test]
fn a_switchover_misses_nothing_and_raises_no_alarm() {
    let (_permit, alpha, beta) = running("");
    beta.sh("grep beta $B/before-setup-*/var/www/html/index.html");
    for (round, (old, new)) in [(&alpha, &beta), (&beta, &alpha), (&alpha, &beta)]
        .into_iter()
        .enumerate()
    {
        old.kill();
        assert_eq!(
            old.sh(&format!(
                "echo {round} | tee /var/www/last >/var/www/{round}; m stop"
            )),
            ""
        );
        new.kill();
        assert_eq!(new.listing(), old.listing());
        old.fails("m status", "stopped");
        assert_eq!(
            new.change(&format!(
                "m start; echo new >/var/www/last; rm /var/www/{round}; m status"
            )),
            "running"
        );
        old.run();
        old.matches(new);
        old.is_fine();
        new.is_fine();
        assert!(
            !old.reports().contains("blocker") && !old.reports().contains("unknown"),
            "{}",
            old.reports()
        );
    }
    beta.change("m stop");
    beta.says("position: 1 9");
    alpha.says("position: 1 8");
}

#[test]
fn a_returning_node_sets_aside_only_what_the_peer_never_had() {
    let (_permit, mut alpha, beta) = running("");
    alpha.change("cd /var/www; echo old | tee changed deleted edited; m stop; m start");
    beta.kill();
    alpha.sh("cd /var/www; mkdir new; echo late | tee new/upload edited sess_1");
    alpha.0.power_cut().unwrap();
    beta.change("m start; cd /var/www; echo newer >changed; rm deleted");
    beta.says("unknown");
    alpha.boot();
    alpha.fails("m status", "stopped");
    alpha.run();
    alpha.matches(&beta);
    alpha.says("aside: /var/backups/systole/aside-");
    let reports = alpha.reports();
    assert!(
        reports
            .split("unknown")
            .next()
            .unwrap()
            .contains("blocker: the mirrored files are catching up"),
        "{reports}"
    );
    let kept = |kind| {
        alpha.sh(&format!(
            "grep -r . $B/{kind}-* | sed 's,.*/www/,,' | sort | xargs"
        ))
    };
    assert_eq!(kept("aside"), "edited:late new/upload:late");
    assert_eq!(kept("replaced"), "changed:old deleted:old sess_1:late");
    alpha.change("touch -d '8 days ago' $B/*; mkdir $B/replaced-young");
    alpha.until("! ls $B/replaced-2*");
    alpha.sh("rm -r $B/aside-* $B/replaced-young");
    alpha.is_fine();
    alpha.0.power_cut().unwrap();
    assert!(beta.change("m stop").contains("no final pass"));
}

#[test]
fn an_acknowledged_pass_is_on_the_disk() {
    systole_lab::require_program("debugfs");
    let (_permit, alpha, beta) = running_with_disk("beta");
    for count in [2, 300] {
        alpha.change(&format!(
            "m start; mkdir /var/www/{count}; echo data | tee /var/www/{count}/{{1..{count}}}; m stop"
        ));
        // The image lacks what is only in the file system's cache, as a disk does after a power
        // failure.
        beta.sh("cp /tmp/disk /tmp/cut; e2fsck -y /tmp/cut || [ $? = 1 ]");
        let read = format!(
            "debugfs -R 'rdump {count} /tmp' /tmp/cut &>/dev/null; cat /tmp/{count}/* | grep -c data"
        );
        assert_eq!(beta.sh(&read), count.to_string());
    }
}

#[test]
fn backlog_fails_a_hand_over_and_is_waited_for_by_catch_up() {
    let (_permit, alpha, beta) = running("");
    alpha.sh("m prepare; tc qdisc add dev eth0 root tbf rate 1mbit burst 64k latency 100ms");
    alpha.sh("head -c 30M /dev/urandom >/var/video; mv /var/video /var/www");
    beta.fails("HA_TIMEOUT=60 m catch-up", "min to catch up");

    alpha.fails("HA_HANDOVER=1 m stop", "did not finish the final pass");
    alpha.fails("m status", "stopped");
    alpha.sh("m start; echo late >/var/www/upload");

    beta.sh("(m catch-up && cat /var/www/upload) &>/tmp/steps &");
    beta.until("grep 'MB left' /tmp/steps");
    alpha.sh("tc qdisc del dev eth0 root");
    beta.until("grep -x late /tmp/steps");
    alpha.sh("echo last >/var/www/upload; HA_HANDOVER=50 m stop");
    assert_eq!(beta.listing(), alpha.listing());

    beta.sh("rm ~root/.ssh/authorized_keys");
    alpha.fails("m prepare", "refuses the mirror's SSH key");
}

#[test]
fn catch_up_waits_for_a_file_that_outgrows_its_listing() {
    let (_permit, alpha, beta) = running("");
    // The transfer lasts longer than a standby may go without progress.
    alpha.sh("tc qdisc add dev eth0 root tbf rate 1mbit burst 64k latency 100ms");
    alpha.sh("head -c 5M /dev/urandom >/var/video; mv /var/video /var/www");

    // A test cannot write between the listing and the fetch, so it shrinks the listed size.
    beta.until("ln -sfT 1 $(find /run/systole-mirror -iname pending -lname '???????')");
    beta.sh("(m catch-up && echo done) &>/tmp/steps &");
    beta.until("find /var/www -size +3M | grep .");
    beta.until("grep -x done /tmp/steps");
    assert_eq!(beta.listing(), alpha.listing());
}

#[test]
fn owner_of_a_directory_can_change_everything_in_it_on_either_node() {
    const ENTRY_POINT: &str = "setpriv --reuid 1000 --regid 1000 --clear-groups \
        sh -ec 'chmod -R u+rw /var/www; chown -R 1000:1000 /var/www'";
    let (_permit, alpha, beta) = running("[ $HOSTNAME = beta ] || chown -R 1000:1000 /var/www");
    alpha.sh(ENTRY_POINT);

    // The second version of a database leaves a spare on the standby.
    crate::sqlite::create(&alpha, "delete", 1);
    alpha.sh("chown -R 1000:1000 /var/www/app");
    beta.sh("m catch-up");
    alpha.sh("sqlite3 -cmd '.timeout 100000' /var/www/app/db 'DELETE FROM item'");
    beta.sh("m catch-up; ls /var/www/.systole-mirror-incoming/spares/*");
    alpha.change("m stop");
    beta.change(&format!("m start; {ENTRY_POINT}"));

    // Up to 0.5, the marker was root's. The first call of the driver changes that.
    for (machine, verb) in [(&beta, "status"), (&alpha, "start")] {
        machine.kill();
        let before = machine.sh("chown 0:0 /var/www/.systole-mirror; cat /var/www/.systole-mirror");
        machine.sh(&format!("m {verb}; {ENTRY_POINT}"));
        assert_eq!(machine.sh("cat /var/www/.systole-mirror"), before);
    }
    beta.sh(&format!(
        "rm /var/www/.systole-mirror; m status; test -s /var/www/.systole-mirror; {ENTRY_POINT}"
    ));
}

#[test]
fn rotation_on_the_standby_is_a_note_and_a_missed_upload_is_not() {
    let (_permit, alpha, beta) = running("seq 99 | tee /var/www/log >/var/www/log.1");
    // A timer that is due at boot runs before the daemon.
    beta.change("cd /var/www; gzip <log.1 >log.2.gz; mv log log.1; touch log");
    beta.says("note: the mirror has undone changes");
    beta.matches(&alpha);
    beta.is_fine();
    beta.sh("test -s $B/standby-*/var/www/log.2.gz; rm -r $B/standby-*");

    // Both nodes are active, and beta then yields. Versions up to 0.5 start without removing the record.
    for (upload, record) in [("first", ":"), ("second", "ln -s yes $state/reconciled")] {
        beta.change(&format!(
            "m start; echo 1 >/var/www/{upload}; rm /run/systole-mirror/*/source
            for state in /var/lib/systole-mirror/*/; do {record}; done"
        ));
        beta.until(&format!("test -s $B/aside-*/var/www/{upload}"));
        beta.sh("m catch-up; test ! -e $B/standby-*; rm -r $B/aside-*");
    }
}
