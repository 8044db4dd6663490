//! Derives the peer's power state from the serial links.

use super::{Line, Media, Slot};
use systole_core::{LinkName, Power};

impl Media {
    /// Returns the changes since the last call. Call it last in a loop iteration, because a link that has hung up soon
    /// reopens.
    pub fn powers(&mut self) -> Vec<(LinkName, Power)> {
        let changed = |slot: &mut Slot| {
            let power = of(&slot.line, slot.power)?;
            (slot.power.replace(power) != Some(power)).then(|| (slot.link.clone(), power))
        };
        self.slots.iter_mut().filter_map(changed).collect()
    }
}

fn of(line: &Line, before: Option<Power>) -> Option<Power> {
    match (line, before) {
        (Line::Serial(line), _) if line.reports_power() => Some(Power::On),
        // The state stays lost until the peer sends on the link again.
        (Line::Serial(_), Some(Power::Lost)) => Some(Power::Lost),
        (Line::Serial(_), _) => Some(Power::Unreported),
        (_, Some(Power::On)) => Some(Power::Lost),
        (_, before) => before,
    }
}
