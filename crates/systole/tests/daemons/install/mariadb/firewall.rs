//! The firewall of a standby whose group has no service except the database.

use super::recipes::set_up;
use super::with_servers;

const COMPARE_OFTEN: &str = "mkdir -p /etc/systemd/system/systoled.service.d
    printf '[Service]\\nEnvironment=SYSTOLE_TEST_TIMERS=inventory-period=500,inventory-soon=500\\n' \
        >/etc/systemd/system/systoled.service.d/timers.conf
    systemctl daemon-reload; systemctl restart systoled";
const CLOSE_PORT: &str =
    "nft 'add table inet f; add chain inet f i { type filter hook input priority 0; }
    add rule inet f i iifname eth0 tcp dport 3306 drop'";

#[test]
fn port_that_is_closed_while_the_standbys_daemon_is_stopped_is_reported() {
    with_servers(|fixture, alpha, beta| {
        set_up(fixture, alpha);
        beta.sh(COMPARE_OFTEN);
        beta.until("cat /var/lib/heartbeat/firewall", ":3306");

        beta.sh(&format!(
            "systemctl stop systoled; {CLOSE_PORT}; systemctl start systoled"
        ));
        alpha.until("! systole status", "has begun to drop");

        beta.sh("nft delete table inet f");
        alpha.until("systole status", "");
    });
}
