//! Groups that follow a leader (`#@ follow=`): whether this node leads, by the page that hands asks, and when the group goes for that.
//! Not here: whether another node may take it (safety.rs).

use super::{Group, State};
use crate::clock::Clock;
use crate::cluster::Cluster;
use crate::names::GroupId;
use crate::outside::Lead;
use crate::status::FollowStatus;
use crate::time::Moment;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// A clear no must last this long before the group is let go although nobody else leads: a program that was just started says no until it
/// knows that it leads.
const LASTS: Duration = Duration::from_secs(10);

/// What its page says on this node.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Following {
    pub(crate) lead: Lead,
    since: Moment,
    /// For people.
    said: String,
}

impl Group {
    /// Without a clear yes this node is not to take it.
    pub(crate) fn lacks_lead(&self) -> bool {
        let here = matches!(self.state, State::Held(_) | State::Found(_));
        self.settings.follows && !here && self.following.lead != Lead::Here
    }

    /// What is waited for, where nothing else keeps it from running here.
    pub(crate) fn awaits_lead(&self) -> Option<String> {
        self.lacks_lead().then(|| format!("waits until this node leads: {}", self.lead_said()))
    }

    /// Why it has to leave this node; `another`: another node leads, and would take it. An unclear answer alone moves nothing.
    pub(crate) fn loses_lead(&self, another: bool, clock: &Clock) -> Option<String> {
        let goes = match self.following.lead {
            Lead::Here => false,
            Lead::NotHere => another || clock.due(self.following.since + LASTS),
            Lead::Unclear => another,
        };
        (self.settings.follows && goes).then(|| self.lead_said().to_owned())
    }

    fn lead_said(&self) -> &str {
        if self.following.said.is_empty() { "its page was not asked yet" } else { &self.following.said }
    }

    pub(crate) fn follow_status(&self) -> Option<FollowStatus> {
        let Following { lead, .. } = self.following;
        self.settings.follows.then(|| FollowStatus { lead, said: self.lead_said().to_owned() })
    }
}

impl Cluster {
    /// Its page says something else than before.
    pub(crate) fn followed(&mut self, id: GroupId, lead: Lead, said: String) {
        let now = self.clock.now;
        let Some(group) = self.groups.iter_mut().find(|group| group.settings.id == id) else { return };
        let changed = group.following.lead != lead;
        let since = if changed { now } else { group.following.since };
        group.following = Following { lead, since, said };
    }
}
