//! Warm services that listen on the service address alone: where that is not they start only if the kernel lets them.
//! Not here: taking the address first where nobody serves (core).

use super::runner::Runner;
use crate::hands::network::kernel;
use std::net::IpAddr;
use std::path::Path;

impl Runner {
    /// What to do if that is why a warm service did not start here; `why` is what it said.
    pub fn cure_of_binding(&self, why: &str) -> Option<String> {
        let specs = self.specs();
        let here = kernel::present(&specs).ok()?;
        let missing = specs.iter().filter(|spec| !here.contains(spec)).map(|spec| spec.ip);
        let (ip, setting) = missing.map(|ip| (ip, setting_of(ip))).find(|(_, setting)| is_off(setting))?;
        let says_so = why.to_lowercase().contains("assign requested address");
        let guess = if says_so { "it listens" } else { "if it listens" };
        Some(format!(
            "{guess} on {ip} alone, which is not on this node: sysctl -w {setting}=1 (and a line in /etc/sysctl.d), then \
             systole cleanup"
        ))
    }
}

/// Lets programs listen on addresses that are not here.
fn setting_of(ip: IpAddr) -> &'static str {
    if ip.is_ipv4() { "net.ipv4.ip_nonlocal_bind" } else { "net.ipv6.ip_nonlocal_bind" }
}

fn is_off(setting: &str) -> bool {
    let file = Path::new("/proc/sys").join(setting.replace('.', "/"));
    std::fs::read_to_string(file).is_ok_and(|value| value.trim() == "0")
}
