//! A failed start under a real systemd and journald, with Debian's Apache unit.

use crate::lifecycle::unit::throwaway::soon;
use crate::lifecycle::unit::{HA_CF, boot_with_files, daemon_log, run, run_ok};

const JOURNALD: &str = "[Unit]\nDefaultDependencies=no\n[Service]\nType=notify\nStandardOutput=null\n\
                        ExecStart=/lib/systemd/systemd-journald\n";
const APACHE: &str = "[Unit]\nDefaultDependencies=no\n[Service]\nPrivateTmp=no\n";
const CAUSE: &str = "Invalid command 'Nonsense'";

#[test]
fn a_failed_start_quotes_the_journal_in_status_why_and_the_notification() {
    let files = [
        ("/etc/machine-id", "0123456789abcdef0123456789abcdef\n"),
        ("/etc/systemd/system/systemd-journald.service", JOURNALD),
        ("/etc/systemd/system/apache2.service.d/test.conf", APACHE),
        ("/etc/apache2/conf-enabled/broken.conf", "Nonsense on\n"),
        ("/etc/ha.d/rc.d/notice", "#!/bin/sh\necho \"$HA_TEXT\" >>/run/notices\n"),
        // Delay the preflight check by an hour. It would report the same error as the failed start that this test is
        // about.
        (
            "/etc/systemd/system/systoled.service.d/timers.conf",
            "[Service]\nEnvironment=SYSTOLE_TEST_TIMERS=preflight-first=3600000,notification-after-start=0\n",
        ),
    ];
    let systemd = boot_with_files(HA_CF, "throwaway apache2\n", &files);
    run_ok(&systemd, "chmod 600 /etc/ha.d/authkeys");
    run_ok(&systemd, "chmod 755 /etc/ha.d/rc.d/notice");
    run_ok(&systemd, "systemctl start systemd-journald");
    run_ok(&systemd, "systemctl start systoled");
    for command in ["systole status", "systole why", "cat /run/notices", "systole check"] {
        let output = || String::from_utf8(run(&systemd, command).stdout).unwrap();
        assert!(soon(|| output().contains(CAUSE)), "{command}:\n{}\n{}", output(), daemon_log(&systemd));
    }
}
