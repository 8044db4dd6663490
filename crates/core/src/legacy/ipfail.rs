//! Emulates Heartbeat's ipfail for a legacy peer: the node that reaches fewer ping nodes releases its groups.
//!
//! See node/pings.rs for the pings.

use crate::cluster::Cluster;
use crate::legacy::{LegacyState, ResourceHalves};
use std::time::Duration;
use systole_types::message::MessageBody;
use systole_types::names::NodeName;

/// The name of the Heartbeat client that this module emulates.
const IPFAIL: &str = "ipfail";
/// ipfail's delay before it releases its groups. Meanwhile the peer may find that its connectivity is no better.
const DELAY: Duration = Duration::from_secs(1);

impl Cluster {
    /// Answers a client status query. The peer's ipfail sends nothing until it knows that ipfail runs here too.
    pub(crate) fn answer_client(&mut self, from: &NodeName, client: String, asker: String) {
        let online = client == IPFAIL && !self.settings.pings.is_empty();
        self.send_to(from, MessageBody::RespondClient { client, asker, online });
    }

    /// Compares the peer's count of reachable ping nodes with ours. Does nothing if none are configured here.
    pub(crate) fn compare_pings(&mut self, old: &mut LegacyState, from: &NodeName, theirs: u64) {
        let ours = u64::try_from(self.pings.reached()).unwrap_or(u64::MAX);
        if self.settings.pings.is_empty() {
            return;
        }
        if ours > theirs {
            self.send_to(from, MessageBody::YouAreDead);
        } else if ours == theirs {
            old.poor_since = None;
            self.send_to(from, MessageBody::AbortGiveup);
        } else {
            old.poor_since = old.poor_since.or(Some(self.clock.now));
        }
    }

    /// Sends our ping count when it changes, and offers all groups to the peer once it has been lower than the peer's
    /// for [`DELAY`].
    pub(crate) fn reconcile_ipfail(&mut self, old: &mut LegacyState) {
        if std::mem::take(&mut self.pings.changed)
            && let Some(peer) = self.legacy_peer().cloned()
        {
            let count = u64::try_from(self.pings.reached()).unwrap_or(u64::MAX);
            self.send_to(&peer, MessageBody::PingCount { count });
        }
        if self.pings.all_answer() {
            old.poor_since = None;
        }
        let due = old.poor_since.is_some_and(|since| self.clock.due(since + DELAY));
        if due && old.guard(&self.clock).is_ok() && !old.assigned.is_empty() {
            old.poor_since = None;
            old.lent |= old.assigned.ours;
            self.offer(old, ResourceHalves::ALL);
        }
    }
}
