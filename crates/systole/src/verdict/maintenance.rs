//! A maintenance in one sentence.
//! Not here: beginning and ending one (ctl/maintenance.rs).

use crate::time::clock;
use systole_core::status::MaintenanceStatus;
use systole_sys::wait::wall_ms;

/// For everybody who shows a status. With a time of day, so that it is the same sentence in the next moment.
pub fn sentence(maintenance: &MaintenanceStatus) -> String {
    let MaintenanceStatus { left_ms, groups, why, unaware } = maintenance;
    let of = if groups.is_empty() { String::new() } else { format!(" of {}", groups.join(", ")) };
    let why = if why.is_empty() { String::new() } else { format!(" ({why})") };
    let names: Vec<&str> = unaware.iter().map(|node| node.as_str()).collect();
    let but = if names.is_empty() { String::new() } else { format!("; but {} does not heed it", names.join(" and ")) };
    format!(
        "maintenance{of} until {}{why}: nothing is restarted, moved or taken over{but}; to end it: systole maintenance off",
        clock(wall_ms(), *left_ms)
    )
}
