//! What the cables of serial lines say of the power of the other machine: told when a line has opened, and when it changes.
//! Not here: the signal (systole-sys, serial/power.rs), what follows from it (core).

use super::{Line, Media, Slot};
use systole_core::{LinkName, Power};

impl Media {
    /// What is to be told now; to be asked after everything else of a turn, as a line that has hung up is soon open again.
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
        // Lost until somebody speaks on it again.
        (Line::Serial(_), Some(Power::Lost)) => Some(Power::Lost),
        (Line::Serial(_), _) => Some(Power::Unreported),
        (_, Some(Power::On)) => Some(Power::Lost),
        (_, before) => before,
    }
}
