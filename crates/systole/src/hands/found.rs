//! What is amiss on this node and lasts, as far as hands knows it: one picture, from which `status`, the page, the figures and
//! notices tell it. To add something, send [`Report::Found`](super::work::Report) where it arises, and `Report::Mended` when it is
//! well again; heart has `Hands::found`. Log and history hear it too.
//! Not here: what follows from heart's own picture (verdict.rs).

use super::services::Noted;
use crate::protocol::{Finding, Found};

/// All of it as it is kept.
#[derive(Debug, Clone, Default)]
pub struct Picture {
    pub found: Found,
    /// How long one of them has been starting is counted when somebody asks.
    pub services: Vec<Noted>,
}

impl Picture {
    pub fn of(findings: Vec<Finding>) -> Picture {
        Picture { found: Found { findings, ..Found::default() }, services: Vec::new() }
    }

    /// As it is at this moment.
    pub fn told(&self) -> Found {
        Found { services: self.services.iter().filter_map(Noted::told).collect(), ..self.found.clone() }
    }

    /// True where nothing was known to be amiss with it before.
    pub fn add(&mut self, finding: Finding) -> bool {
        let all = &mut self.found.findings;
        match all.iter_mut().find(|known| known.about == finding.about) {
            Some(known) => {
                *known = finding;
                false
            }
            None => {
                all.push(finding);
                true
            }
        }
    }

    /// Gives what was amiss with it.
    pub fn remove(&mut self, about: &str) -> Option<Finding> {
        let at = self.found.findings.iter().position(|known| known.about == about)?;
        Some(self.found.findings.remove(at))
    }
}
