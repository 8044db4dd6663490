//! How the life of this node goes on: it becomes active, and leaves in good order.
//! Not here: a restart that leaves everything running (restart.rs).

use crate::beat::ClaimState;
use crate::cluster::Cluster;
use crate::group::Group;
use crate::job::Warmth;
use crate::message::NodeState;
use crate::node::{Course, progress};
use crate::output::{Event, Output};
use crate::peer::Presence;
use std::time::Duration;

/// How long a node that has said goodbye to a Heartbeat stays to repeat it: that one asks within a quarter of a second,
/// but acts only every keepalive or two. The original stays for two seconds.
const LINGER_MIN: Duration = Duration::from_secs(1);
const LINGER_MAX: Duration = Duration::from_secs(4);

impl Cluster {
    /// Active as soon as every other node is accounted for.
    pub(crate) fn know_own_state(&mut self) {
        let accounted = self.peers.values().all(|p| p.presence != Presence::NeverHeard);
        if self.life.state == NodeState::Up && accounted {
            self.life.state = NodeState::Active;
            self.tell(Event::LocalState { state: NodeState::Active });
        }
    }

    /// When everything is released: goodbye, and the end.
    pub(crate) fn farewell(&mut self) {
        let waiting =
            |state: ClaimState| matches!(state, ClaimState::Starting | ClaimState::Running | ClaimState::Stopping);
        let busy = |g: &Group| waiting(g.here()) || !Cluster::is_cold(g);
        let (left, others): (Vec<&Group>, Vec<&Group>) =
            self.groups.iter().filter(|g| busy(g)).partition(|g| self.is_maintained(g.settings.id));
        let waits = || !others.is_empty() || self.is_promising() || left.is_empty() && self.is_handing_over();
        if !self.life.is_leaving() || self.life.has_ended() || waits() {
            return;
        }
        if !left.is_empty() {
            return self.leave_for_maintenance();
        }
        match self.life.course {
            Course::Farewell { until } if !self.clock.due(until) => return,
            Course::Farewell { .. } => {}
            _ => {
                self.say_status();
                if self.groups.iter().all(|g| g.here() != ClaimState::Blocked) {
                    self.say_goodbye();
                    if self.old_peer().is_some() {
                        // Our beats of the next moments show it a lost goodbye, and it can ask for it again.
                        let patience = self.keepalive().saturating_mul(2);
                        let until = self.clock.now + patience.clamp(LINGER_MIN, LINGER_MAX);
                        self.life.course = Course::Farewell { until };
                        return;
                    }
                }
            }
        }
        progress::finish_all(self, "this node is shutting down");
        let stuck = |g: &&Group| g.here() == ClaimState::Blocked || g.settings.warm && g.warm.state == Warmth::Stuck;
        let blocked = self.groups.iter().filter(stuck);
        let left: Vec<String> = blocked.map(|g| g.settings.key.clone()).collect();
        self.tell(if left.is_empty() { Event::ShutdownDone } else { Event::ShutdownIncomplete { left } });
        self.outbox.push(Output::Exit);
        self.life.course = Course::Ended;
    }
}
