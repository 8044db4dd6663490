//! A maintenance in one sentence.
//! Not here: beginning and ending one (ctl/maintenance.rs).

use super::{Trouble, degraded, joined};
use crate::time::clock;
use systole_core::Status;
use systole_core::status::MaintenanceStatus;
use systole_sys::wait::wall_ms;

/// For everybody who shows a status. With a time of day, so that it is the same sentence in the next moment.
pub fn trouble(status: &Status) -> Option<Trouble> {
    let MaintenanceStatus { left_ms, groups, why, unaware } = status.maintenance.as_ref()?;
    let named = status.groups.iter().filter(|group| groups.contains(&group.key)).map(|group| group.label());
    let of = if groups.is_empty() { String::new() } else { format!(" of {}", named.collect::<Vec<_>>().join(", ")) };
    let why = if why.is_empty() { String::new() } else { format!(" ({why})") };
    let but = if unaware.is_empty() { String::new() } else { format!("; but {} does not heed it", joined(unaware)) };
    Some(degraded!(
        "maintenance{of} until {}{why}: nothing is restarted, moved or taken over{but}; to end it: systole maintenance off",
        clock(wall_ms(), *left_ms)
    ))
}
