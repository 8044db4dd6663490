//! What hands has found amiss, joined with the troubles of heart's status.
//! Not here: finding it (hands).

use super::{Trouble, wire};
use crate::exit;
use crate::protocol::{Finding, Fixed, Found, Service, ServiceState};
use systole_core::Status;

/// Everything amiss in a picture of heart and in one of hands, worst first. All code that shows or tells a status
/// begins here.
pub fn troubles(status: &Status, age_ms: u64, found: &Found) -> Vec<Trouble> {
    let mut all = super::troubles(status, age_ms);
    all.extend(found.rivals.iter().map(wire::trouble));
    all.extend(found.fixed.iter().map(of_fixed));
    all.extend(found.routes.iter().map(|lost| Trouble { code: exit::DEGRADED, text: lost.to_string() }));
    all.extend(found.findings.iter().map(of_finding));
    all.extend(found.services.iter().map(of_service));
    all
}

/// The service runs; what is lost is one line of defence against two owners.
pub fn of_fixed(fixed: &Fixed) -> Trouble {
    let Fixed { address, interface, why } = fixed;
    let text = format!(
        "{address} on {interface} does not expire, as the kernel refuses it a lifetime ({why}): if this daemon hangs or is \
         killed, the address stays here, and only the other node's question on the wire (#@ probe) keeps two from having it"
    );
    Trouble { code: exit::DEGRADED, text }
}

fn of_finding(finding: &Finding) -> Trouble {
    Trouble { code: if finding.remark { 0 } else { exit::DEGRADED }, text: finding.text.clone() }
}

/// What takes long, or is not watched, may be as it should be.
fn of_service(service: &Service) -> Trouble {
    use ServiceState::{Degraded, Starting, Stopping};
    let degraded =
        matches!(service.state, Degraded { .. } | Starting { unasked: true, .. } | Stopping { unasked: true, .. });
    Trouble { code: if degraded { exit::DEGRADED } else { 0 }, text: service.to_string() }
}
