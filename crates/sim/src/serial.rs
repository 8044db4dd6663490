//! A serial line as the product uses it (media/serial_line.rs): slow, and a newer beat takes the place of one that still waits.
//! Not here: cut cables, lost and damaged bytes (network.rs).

use crate::clock::{MS, SECOND};
use crate::parcel::Parcel;
use systole_core::Body;

/// A beat waits while the line is busy for longer.
pub(crate) const QUEUE: u64 = 50 * MS;

/// One direction.
#[derive(Debug, Clone, Default)]
pub(crate) struct Line {
    busy_until: u64,
    /// Beats that had to wait, and have not arrived yet.
    waited: Vec<Beat>,
}

#[derive(Debug, Clone)]
struct Beat {
    /// Until then a newer one takes its place.
    until: u64,
    arrives: u64,
    newer: Option<Parcel>,
}

impl Line {
    /// How long it takes to arrive, unless it is not sent, or in the place of another one.
    pub(crate) fn takes(&mut self, said: &Body, parcel: &Parcel, baud: u64, now: u64) -> Option<u64> {
        let begins = self.busy_until.max(now);
        let arrives = begins + parcel.len() as u64 * 10 * SECOND / baud;
        match said {
            // The line brings enough else to be known by.
            Body::ReqNodes if begins > now => return None,
            Body::Status { .. } => {
                if let Some(older) = self.waited.last_mut().filter(|older| older.until > now) {
                    older.newer = Some(parcel.clone());
                    return None;
                }
                let until = begins.saturating_sub(QUEUE);
                self.waited.retain(|older| older.arrives > now);
                self.waited.extend((until > now).then_some(Beat { until, arrives, newer: None }));
            }
            _ => {}
        }
        self.busy_until = arrives;
        Some(arrives - now)
    }

    /// Delays everything on the line. `edit` is applied to the heartbeats that wait.
    pub(crate) fn delay(&mut self, span: u64, edit: impl Fn(&mut Parcel)) {
        self.busy_until += span;
        for beat in &mut self.waited {
            (beat.until, beat.arrives) = (beat.until + span, beat.arrives + span);
            beat.newer.iter_mut().for_each(&edit);
        }
    }

    /// What arrives in the place of a parcel.
    pub(crate) fn brings(&mut self, parcel: Parcel, now: u64) -> Parcel {
        let waited = self.waited.iter_mut().find(|beat| beat.arrives == now);
        waited.and_then(|beat| beat.newer.take()).unwrap_or(parcel)
    }
}
