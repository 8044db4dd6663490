//! Derives the peer's power state from the serial links.

use super::{LinkSet, LinkSlot, LinkTransport};
use systole_types::{LinkName, PowerSignal};

impl LinkSet {
    /// Returns the changes since the last call. Call it last in a loop iteration, because a link that has hung up soon
    /// reopens.
    pub fn power_changes(&mut self) -> Vec<(LinkName, PowerSignal)> {
        let changed = |slot: &mut LinkSlot| {
            let power = power_signal(&slot.transport, slot.power)?;
            (slot.power.replace(power) != Some(power)).then(|| (slot.link.clone(), power))
        };
        self.slots.iter_mut().filter_map(changed).collect()
    }
}

fn power_signal(transport: &LinkTransport, before: Option<PowerSignal>) -> Option<PowerSignal> {
    match (transport, before) {
        (LinkTransport::Serial(transport), _) if transport.reports_power() => Some(PowerSignal::On),
        // The state stays lost until the peer sends on the link again.
        (LinkTransport::Serial(_), Some(PowerSignal::Lost)) => Some(PowerSignal::Lost),
        (LinkTransport::Serial(_), _) => Some(PowerSignal::Unreported),
        (_, Some(PowerSignal::On)) => Some(PowerSignal::Lost),
        (_, before) => before,
    }
}
