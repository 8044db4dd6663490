//! Advice for a warm service that binds to the service address, which fails on a standby without
//! `ip_nonlocal_bind`.

use super::group::GroupRunner;
use std::net::IpAddr;
use std::path::Path;
use systole_drivers::network::kernel;

impl GroupRunner {
    /// Returns advice if the start failure `why` may come from binding to a service address that
    /// this node does not have.
    pub fn nonlocal_bind_advice(&self, why: &str) -> Option<String> {
        let specs = self.specs();
        let here = kernel::present(&specs).ok()?;
        let missing = specs
            .iter()
            .filter(|spec| !here.contains(spec))
            .map(|spec| spec.ip);
        let (ip, setting) = missing
            .map(|ip| (ip, setting_of(ip)))
            .find(|(_, setting)| is_off(setting))?;
        let says_so = why.to_lowercase().contains("assign requested address");
        let guess = if says_so {
            "the service binds"
        } else {
            "the service may bind"
        };
        Some(format!(
            "{guess} to {ip}, which is not on this node. Run `sysctl -w {setting}=1`, make that permanent in \
             /etc/sysctl.d, then run `systole cleanup`"
        ))
    }
}

/// Returns the sysctl that allows binding to non-local addresses.
fn setting_of(ip: IpAddr) -> &'static str {
    if ip.is_ipv4() {
        "net.ipv4.ip_nonlocal_bind"
    } else {
        "net.ipv6.ip_nonlocal_bind"
    }
}

fn is_off(setting: &str) -> bool {
    let file = Path::new("/proc/sys").join(setting.replace('.', "/"));
    std::fs::read_to_string(file).is_ok_and(|value| value.trim() == "0")
}
