//! The Fences section of the detailed status.

use super::table::{DIM, GREEN, RED, plain, table};
use systole_protocol::FenceDeviceStatus;
use systole_protocol::time::span;

/// Renders one row for each fence device.
pub fn lines(all: &[FenceDeviceStatus], colour: bool) -> String {
    let row = |one: &FenceDeviceStatus| {
        let state = match (&one.fails, one.tested_ms) {
            (Some(_), _) => plain("fails", RED),
            (None, Some(_)) => plain("works", GREEN),
            (None, None) => plain("unknown", DIM),
        };
        let age = one
            .tested_ms
            .map_or("no successful check yet".to_owned(), |age| {
                format!("last successful check {} ago", span(age))
            });
        let age = if one.switched || one.pretends {
            age
        } else {
            format!("{age}; power-off not tested")
        };
        vec![
            plain(one.node.as_str(), ""),
            plain(&one.device, ""),
            state,
            plain(&age, DIM),
        ]
    };
    let mut out = String::new();
    table(&mut out, "Fences", all.iter().map(row).collect(), colour);
    out
}
