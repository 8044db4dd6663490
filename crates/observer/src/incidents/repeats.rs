//! Sums up a brief fault that keeps recurring, so that it sends one notification an hour.

use super::incident::{HOUR_MS, Incident, Symptom};

/// This many incidents with one cause are reported separately within an hour.
const SEPARATE_MAX: u32 = 3;

/// The causes of the last hour's incidents.
#[derive(Debug, Clone, Default)]
pub struct RecurringFaults(Vec<Series>);

#[derive(Debug, Clone)]
struct Series {
    symptom: Symptom,
    since_ms: u64,
    count: u32,
    held: Option<Incident>,
}

/// Returns the cause by which an incident is counted. Planned work and failovers are never held back.
fn countable(incident: &Incident) -> Option<&Symptom> {
    let has_moved = incident
        .interrupted
        .values()
        .any(|outage| outage.from.as_ref() != Some(&outage.to));
    incident
        .lead()
        .filter(|_| !has_moved && !incident.is_planned() && incident.down.is_empty())
}

impl RecurringFaults {
    /// Returns whether the incident's cause has used up its separate notifications.
    pub fn includes(&self, incident: &Incident) -> bool {
        countable(incident).is_some_and(|lead| {
            self.0
                .iter()
                .any(|series| series.symptom.is_like(lead) && series.count >= SEPARATE_MAX)
        })
    }

    /// Counts a closed incident. Returns it unless it is kept for the summary.
    pub fn admit(&mut self, now_ms: u64, incident: Incident) -> Option<Incident> {
        let Some(lead) = countable(&incident) else {
            return Some(incident);
        };
        let Some(series) = self
            .0
            .iter_mut()
            .find(|series| series.symptom.is_like(lead))
        else {
            self.0.push(Series {
                symptom: lead.clone(),
                since_ms: now_ms,
                count: 1,
                held: None,
            });
            return Some(incident);
        };
        series.count = series.count.saturating_add(1);
        if series.count <= SEPARATE_MAX || incident.notifications > 0 {
            return Some(incident);
        }

        match &mut series.held {
            None => series.held = Some(incident),
            Some(held) => {
                held.repeats = held.repeats.saturating_add(1);
                held.changed_ms = incident.changed_ms;
                for (key, outage) in incident.interrupted {
                    held.add_outage(key, outage);
                }
            }
        }
        None
    }

    /// Returns the summaries whose hour is over, and forgets the causes that have not recurred.
    pub fn take_due(&mut self, now_ms: u64) -> Vec<Incident> {
        let mut due = Vec::new();
        self.0.retain_mut(|series| {
            if now_ms.abs_diff(series.since_ms) < HOUR_MS {
                return true;
            }
            series.since_ms = now_ms;
            let has_recurred = series.held.is_some();
            due.extend(series.held.take());
            has_recurred
        });
        due
    }

    /// Returns all summaries.
    pub fn take_all(&mut self) -> Vec<Incident> {
        self.0.drain(..).filter_map(|series| series.held).collect()
    }
}
