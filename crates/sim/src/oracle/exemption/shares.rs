//! Measures, by sampling, the share of time in which each invariant is excused.

use super::{EXEMPTIONS, Subject};
use crate::clock::MS;
use crate::random::SeededRandom;
use crate::world::SimWorld;
use std::fmt;

/// The simulated time between samples. It is a prime number, so that no timer keeps step with it.
const SAMPLE_EVERY: u64 = 1999 * MS;
/// The most exemptions that one invariant has.
const EXEMPTIONS_MAX: usize = 9;

/// The samples of one or more runs, for each invariant that has exemptions.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ExcusedShares([Samples; EXEMPTIONS.len()]);

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Samples {
    concerned: u64,
    excused: u64,
    /// Several exemptions can hold at once, so their sum can exceed `excused`.
    by_exemption: [u64; EXEMPTIONS_MAX],
}

impl SimWorld {
    /// Takes the samples that are due within the next `span` nanoseconds, in which no event happens.
    pub(crate) fn sample_exemptions(&mut self, span: u64) {
        let due = (self.now + span) / SAMPLE_EVERY - self.now / SAMPLE_EVERY;
        if due == 0 {
            return;
        }
        let Some(subject) = self.draw_subject() else {
            return;
        };

        for (row, (invariant, exemptions)) in EXEMPTIONS.iter().enumerate() {
            if !self.is_concerned(*invariant, subject) {
                continue;
            }
            let mut samples = Samples {
                concerned: due,
                ..Samples::default()
            };
            for (column, exemption) in exemptions.iter().enumerate() {
                if !self.needs_no_excuse(*invariant, subject.group)
                    && self.is_exempt(*exemption, subject)
                {
                    samples.excused = due;
                    samples.by_exemption[column] = due;
                }
            }
            self.totals.excused.0[row].add(&samples);
        }
    }

    /// Returns `None` if the drawn node has no daemon, and so does nothing that could be judged.
    fn draw_subject(&self) -> Option<Subject> {
        let (nodes, groups) = (self.nodes.len(), self.plan.groups().len());
        if !self.checks_invariants || nodes < 2 || groups == 0 {
            return None;
        }
        // A separate generator keeps the samples from changing the run.
        let mut random = SeededRandom::new(self.now);
        let node = random.index(nodes);
        let peer = (node + 1 + random.index(nodes - 1)) % nodes;
        let group = random.index(groups);
        self.nodes[node]
            .core
            .is_some()
            .then_some(Subject { node, peer, group })
    }
}

impl Samples {
    fn add(&mut self, other: &Samples) {
        self.concerned += other.concerned;
        self.excused += other.excused;
        for (sum, count) in self.by_exemption.iter_mut().zip(other.by_exemption) {
            *sum += count;
        }
    }
}

impl ExcusedShares {
    /// Adds the samples of another run.
    pub fn add(&mut self, other: &ExcusedShares) {
        for (sum, samples) in self.0.iter_mut().zip(&other.0) {
            sum.add(samples);
        }
    }
}

impl fmt::Display for ExcusedShares {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("share of time excused:")?;
        for ((invariant, exemptions), samples) in EXEMPTIONS.iter().zip(&self.0) {
            if samples.excused == 0 {
                continue;
            }
            let percent = |count: u64| 100.0 * count as f64 / samples.concerned as f64;
            let mut parts = Vec::new();
            for (exemption, count) in exemptions.iter().zip(samples.by_exemption) {
                if count > 0 {
                    parts.push(format!("{exemption:?} {:.1} %", percent(count)));
                }
            }
            let name = format!("{invariant:?}");
            write!(
                f,
                "\n  {name:<3} {:5.1} %: {}",
                percent(samples.excused),
                parts.join(", ")
            )?;
        }
        Ok(())
    }
}
