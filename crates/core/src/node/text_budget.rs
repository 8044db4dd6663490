//! Limits the explanations in one heartbeat, so that reporting a problem cannot delay or fragment
//! the heartbeats.

use crate::cluster::Cluster;
use std::time::Duration;
use systole_types::message::beat::EXPLANATIONS_MAX;
use systole_types::names::is_serial;
use systole_types::settings::ClusterSettings;
use systole_types::time::ms;

/// On a serial link, each byte needs this much of `deadtime`. At 9600 baud, the text then takes a
/// tenth of it.
const SERIAL_MS_PER_BYTE: u64 = 16;
/// The shortest heartbeat takes as long on a serial link as this many bytes of text.
const BARE_BEAT_BYTES: u32 = 175;
const CUT: &str = "...";

/// The number of bytes of text that a heartbeat can still carry.
#[derive(Debug)]
pub(crate) struct TextBudget(usize);

impl TextBudget {
    pub(crate) fn of(settings: &ClusterSettings) -> TextBudget {
        if !settings.links.iter().any(is_serial) {
            return TextBudget(EXPLANATIONS_MAX);
        }
        let affordable = usize::try_from(ms(settings.timing.deadtime()) / SERIAL_MS_PER_BYTE)
            .unwrap_or(usize::MAX);
        TextBudget(affordable.min(EXPLANATIONS_MAX))
    }

    /// Returns as much of the text as fits, on one line.
    pub(crate) fn take(&mut self, text: &str) -> String {
        let mut text = text.replace(char::is_control, " ");
        if text.len() > self.0 {
            text.truncate(text.floor_char_boundary(self.0.saturating_sub(CUT.len())));
            if !text.is_empty() {
                text.push_str(CUT);
            }
        }
        self.0 -= text.len();
        text
    }
}

impl Cluster {
    /// Estimates how long our heartbeat occupies a serial link on which the peer's takes `lag`. Ours
    /// may be much longer, because of its explanations.
    pub(crate) fn serial_beat_time(&self, lag: Duration) -> Duration {
        let mut budget = TextBudget::of(&self.settings);
        let available = budget.0;
        for group in &self.groups {
            group.move_report(&self.peers, &mut budget);
        }
        self.readiness_report(&mut budget);

        let text_bytes = u32::try_from(available - budget.0).unwrap_or(u32::MAX);
        lag + lag.saturating_mul(text_bytes) / BARE_BEAT_BYTES
    }
}

#[cfg(test)]
#[test]
fn texts_share_the_budget_and_are_cut_between_characters() {
    let mut budget = TextBudget(11);
    assert_eq!(
        ["a\nb", "ééééé", "more"].map(|text| budget.take(text)),
        ["a b", "éé...", ""]
    );
}
