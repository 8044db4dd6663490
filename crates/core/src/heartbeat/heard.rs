//! Handles resource messages from a legacy peer. See protocol.rs for the steps that wait for groups or timers.

use crate::cluster::Cluster;
use crate::heartbeat::{Halves, Old, Phase, Report, Step};
use crate::message::{Body, Hold};
use crate::names::{NodeName, Sequence};
use crate::output::{Event, StandbyStep};
use crate::settings::Failback;

impl Cluster {
    /// Handles a legacy message that has passed the replay checks. Ignored if the sender runs Systole.
    pub(crate) fn heard_old(&mut self, from: &NodeName, at: Sequence, body: Body) {
        if self.old_peer() != Some(from) || self.life.is_leaving() {
            return;
        }
        let life = self.peers.get(from).and_then(|p| p.life.generation);
        let Some(mut old) = self.old.take() else { return };
        old.lives(life, self.heal(), self.taken());
        self.compare_modes(from, &body);
        match (self.settings.failback, body) {
            (_, Body::QueryClient { client, asker }) => self.answer_client(from, client, asker),
            (_, Body::RespondClient { .. }) => {}
            (Failback::Legacy, body) => self.heard_single(&mut old, from, body),
            (_, Body::Starting) => self.heard_starting(&mut old),
            (_, Body::Resource { hold, full, stable, info }) => {
                let leaving = info.as_deref() == Some("shutdown");
                self.heard_report(&mut old, at, &Report { hold, full, stable, leaving });
            }
            (_, Body::AskResources { hold, info }) => self.heard_ask(&mut old, hold, &info),
            (_, Body::Takeover { hold }) => {
                let halves = Halves::as_they_say(hold);
                self.offer(&mut old, halves);
            }
            (_, Body::PingCount { count }) => self.compare_pings(&mut old, from, count),
            (_, Body::YouAreDead) => old.poor_since = old.poor_since.or(Some(self.clock.now)),
            (_, Body::AbortGiveup) => old.poor_since = None,
            _ => {}
        }
        self.old = Some(old);
    }

    /// Reports a configuration mismatch if only one node has `auto_failback legacy`, since each would ignore the
    /// other's messages.
    fn compare_modes(&mut self, from: &NodeName, body: &Body) {
        let legacy = self.settings.failback == Failback::Legacy;
        let differs = match body {
            Body::Starting | Body::Resource { .. } | Body::AskResources { .. } => legacy,
            Body::IpRequest { .. } => !legacy,
            _ => false,
        };
        let Some(peer) = self.peers.get_mut(from).filter(|p| differs && !p.life.files_differ) else { return };
        peer.life.files_differ = true;
        self.tell(Event::ConfigurationDiffers { node: from.clone() });
    }

    fn heard_starting(&mut self, old: &mut Old) {
        old.stable = false;
        self.report_old(old, None);
    }

    fn heard_report(&mut self, old: &mut Old, at: Sequence, report: &Report) {
        let now = self.clock.now;
        if !old.reported(at, report, now) {
            return;
        }
        if matches!(old.phase, Phase::Starting { .. } | Phase::Received { .. }) {
            self.become_stable(old);
        } else {
            self.report_old(old, None);
        }
    }

    fn heard_ask(&mut self, old: &mut Old, hold: Hold, info: &str) {
        let halves = Halves::as_they_say(hold);
        match info {
            "me" => old.offered(halves, self.clock.now),
            "other" => {
                if let Some(halves) = old.accepted() {
                    self.report_old(old, Some("standby"));
                    self.tell_standby(halves.in_our_words(), StandbyStep::Agreed, false);
                }
            }
            "done" => match old.done() {
                Some(Step::Acquire(_)) => self.tell_standby(hold, StandbyStep::Acquiring, true),
                Some(Step::Completed(halves)) => {
                    self.report_old(old, None);
                    self.tell_standby(halves.in_our_words(), StandbyStep::Completed, false);
                }
                None => {}
            },
            _ => {}
        }
    }
}
