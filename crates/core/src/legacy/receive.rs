//! Handles resource messages from a legacy peer. See protocol.rs for the steps that wait for groups or timers.

use crate::cluster::Cluster;
use crate::legacy::{HandoverStep, JoinPhase, LegacyState, ResourceHalves, ResourceReport};
use systole_types::api::output::{Event, StandbyStep};
use systole_types::message::{LegacyGroupSet, MessageBody};
use systole_types::names::{NodeName, Sequence};
use systole_types::settings::Failback;

impl Cluster {
    /// Handles a legacy message that has passed the replay checks. Ignored if the sender runs Systole.
    pub(crate) fn on_legacy_message(&mut self, from: &NodeName, at: Sequence, body: MessageBody) {
        if self.legacy_peer() != Some(from) || self.incarnation.is_leaving() {
            return;
        }
        let life = self.peers.get(from).and_then(|p| p.incarnation.generation);
        let Some(mut old) = self.legacy.take() else { return };
        old.observe_incarnation(life, self.legacy_recovery_deadline(), self.taken_halves());
        self.compare_modes(from, &body);
        match (self.settings.failback, body) {
            (_, MessageBody::QueryClient { client, asker }) => self.answer_client(from, client, asker),
            (_, MessageBody::RespondClient { .. }) => {}
            (Failback::Legacy, body) => self.on_legacy_group_message(&mut old, from, body),
            (_, MessageBody::Starting) => self.on_legacy_starting(&mut old),
            (_, MessageBody::Resource { hold, full, stable, info }) => {
                let leaving = info.as_deref() == Some("shutdown");
                self.on_resource_report(&mut old, at, &ResourceReport { hold, full, stable, leaving });
            }
            (_, MessageBody::AskResources { hold, info }) => self.on_standby_message(&mut old, hold, &info),
            (_, MessageBody::Takeover { hold }) => {
                let halves = ResourceHalves::from_peer_view(hold);
                self.offer(&mut old, halves);
            }
            (_, MessageBody::PingCount { count }) => self.compare_pings(&mut old, from, count),
            (_, MessageBody::YouAreDead) => old.poor_since = old.poor_since.or(Some(self.clock.now)),
            (_, MessageBody::AbortGiveup) => old.poor_since = None,
            _ => {}
        }
        self.legacy = Some(old);
    }

    /// Reports a configuration mismatch if only one node has `auto_failback legacy`, since each would ignore the
    /// other's messages.
    fn compare_modes(&mut self, from: &NodeName, body: &MessageBody) {
        let legacy = self.settings.failback == Failback::Legacy;
        let differs = match body {
            MessageBody::Starting | MessageBody::Resource { .. } | MessageBody::AskResources { .. } => legacy,
            MessageBody::IpRequest { .. } => !legacy,
            _ => false,
        };
        let Some(peer) = self.peers.get_mut(from).filter(|p| differs && !p.incarnation.config_differs) else { return };
        peer.incarnation.config_differs = true;
        self.emit(Event::ConfigurationDiffers { node: from.clone() });
    }

    fn on_legacy_starting(&mut self, old: &mut LegacyState) {
        old.stable = false;
        self.send_resource_report(old, None);
    }

    fn on_resource_report(&mut self, old: &mut LegacyState, at: Sequence, report: &ResourceReport) {
        let now = self.clock.now;
        if !old.apply_report(at, report, now) {
            return;
        }
        if matches!(old.phase, JoinPhase::Starting { .. } | JoinPhase::Received { .. }) {
            self.become_stable(old);
        } else {
            self.send_resource_report(old, None);
        }
    }

    fn on_standby_message(&mut self, old: &mut LegacyState, hold: LegacyGroupSet, info: &str) {
        let halves = ResourceHalves::from_peer_view(hold);
        match info {
            "me" => old.offered(halves, self.clock.now),
            "other" => {
                if let Some(halves) = old.accepted() {
                    self.send_resource_report(old, Some("standby"));
                    self.emit_standby_event(halves.to_own_view(), StandbyStep::Agreed, false);
                }
            }
            "done" => match old.done() {
                Some(HandoverStep::Acquire(_)) => self.emit_standby_event(hold, StandbyStep::Acquiring, true),
                Some(HandoverStep::Completed(halves)) => {
                    self.send_resource_report(old, None);
                    self.emit_standby_event(halves.to_own_view(), StandbyStep::Completed, false);
                }
                None => {}
            },
            _ => {}
        }
    }
}
