//! Groups that follow an application's leader (`#@ follow=`). The hands process polls the leader check; its result
//! decides where the group runs.

use crate::clock::CoreClock;
use crate::cluster::Cluster;
use crate::group::{GroupState, ManagedGroup};
use serde::{Deserialize, Serialize};
use std::time::Duration;
use systole_types::api::signals::LeaderState;
use systole_types::names::GroupId;
use systole_types::status::FollowStatus;
use systole_types::time::Moment;

/// If no peer is the application's leader, the leader check must report "not the leader" for this long before the group
/// is stopped. An application that has just started reports that until it knows its role.
const NOT_LEADER_GRACE: Duration = Duration::from_secs(10);

/// The latest result of a group's leader check on this node.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct LeaderCheckState {
    pub(crate) lead: LeaderState,
    since: Moment,
    /// The response of the leader check, for use in messages.
    response: String,
}

impl ManagedGroup {
    /// Returns whether this node must not take the group, because it is not known to be the leader.
    pub(in crate::group) fn lacks_lead(&self) -> bool {
        let here = matches!(self.state, GroupState::Held(_) | GroupState::Found(_));
        self.settings.follows && !here && self.following.lead != LeaderState::Here
    }

    /// Returns the message for a group that waits for this node to become the leader.
    pub(crate) fn awaits_lead(&self) -> Option<String> {
        self.lacks_lead().then(|| format!("waiting for this node to become the leader: {}", self.leader_response()))
    }

    /// Returns the check's response if the group must leave this node. `another` means that a peer leads and can take
    /// over. An unclear result alone never moves the group.
    pub(in crate::group) fn loses_lead(&self, another: bool, clock: &CoreClock) -> Option<String> {
        let goes = match self.following.lead {
            LeaderState::Here => false,
            LeaderState::NotHere => another || clock.due(self.following.since + NOT_LEADER_GRACE),
            LeaderState::Unclear => another,
        };
        (self.settings.follows && goes).then(|| self.leader_response().to_owned())
    }

    fn leader_response(&self) -> &str {
        if self.following.response.is_empty() {
            "the leader check (`#@ follow=`) has not run yet"
        } else {
            &self.following.response
        }
    }

    pub(crate) fn follow_status(&self) -> Option<FollowStatus> {
        let LeaderCheckState { lead, .. } = self.following;
        self.settings.follows.then(|| FollowStatus { lead, said: self.leader_response().to_owned() })
    }
}

impl Cluster {
    /// Records a new result of the leader check.
    pub(crate) fn on_leader_check(&mut self, id: GroupId, lead: LeaderState, response: String) {
        let now = self.clock.now;
        let Some(group) = self.groups.iter_mut().find(|group| group.settings.id == id) else { return };
        let changed = group.following.lead != lead;
        let since = if changed { now } else { group.following.since };
        group.following = LeaderCheckState { lead, since, response };
    }
}
