//! The services and addresses of a simulated machine. They outlive the daemon.

use crate::groups::{Action, AgentStatus, MemberDefinition, MemberRef, Reply, Supervisor, members};
use std::collections::BTreeSet;
use systole_config::AddressSpec;

/// Resources are named by their word in haresources.
#[derive(Debug, Default)]
pub struct Machine {
    pub running: BTreeSet<String>,
    pub failing_starts: BTreeSet<String>,
    pub failing_stops: BTreeSet<String>,
    /// These run, but fail their health check.
    pub hung: BTreeSet<String>,
    pub failing_queries: BTreeSet<String>,
    /// Every `check=` fails, and the web servers answer with errors.
    pub has_broken_backend: bool,
    /// The databases that run, but are not the primary.
    pub read_only: BTreeSet<String>,
}

/// A start or a stop, with the resources that it applies to.
#[derive(Debug, Clone)]
pub enum Change {
    Start(Vec<String>),
    Stop(Vec<String>),
}

impl Change {
    pub fn of(action: &Action, supervisor: &Supervisor) -> Option<Change> {
        let words = |member: &MemberRef| words_of(supervisor, *member);
        match action {
            Action::StartService { member, .. } | Action::AddAddresses(member) => {
                Some(Change::Start(words(member)))
            }
            Action::StopService(stop) => Some(Change::Stop(words(&stop.member))),
            Action::RemoveAddresses { member, .. } => Some(Change::Stop(words(member))),
            Action::DropAddresses(group) => {
                let resources = supervisor.definition(*group).resources.iter();
                let addresses = resources.filter(|resource| resource.address().is_some());
                Some(Change::Stop(addresses.map(|it| it.word.clone()).collect()))
            }
            _ => None,
        }
    }

    pub fn words(&self) -> &[String] {
        match self {
            Change::Start(words) | Change::Stop(words) => words,
        }
    }
}

pub fn words_of(supervisor: &Supervisor, member: MemberRef) -> Vec<String> {
    match members(supervisor.definition(member.group)).remove(member.index) {
        MemberDefinition::Addresses { words, .. } => words,
        MemberDefinition::Service(resource) => vec![resource.word.clone()],
        MemberDefinition::Mail(_) | MemberDefinition::Broken { .. } => Vec::new(),
    }
}

impl Machine {
    pub fn perform(&mut self, action: &Action, supervisor: &Supervisor) -> Reply {
        if let Some(change) = Change::of(action, supervisor) {
            let result = self.apply(&change);
            return match action {
                Action::AddAddresses(_) => Reply::Added(result),
                Action::DropAddresses(_) => Reply::Done,
                _ => Reply::Finished(result.map(drop)),
            };
        }

        if let Action::ResumePrimary(member) = action {
            let word = &words_of(supervisor, *member)[0];
            self.running.extend(self.read_only.take(word));
            return Reply::Finished(Ok(()));
        }

        let runs = |member: &MemberRef| self.running.contains(&words_of(supervisor, *member)[0]);
        let status = |member: &MemberRef| {
            if self
                .failing_queries
                .contains(&words_of(supervisor, *member)[0])
            {
                AgentStatus::Unknown("it does not answer".to_owned())
            } else if runs(member) {
                AgentStatus::Running
            } else {
                AgentStatus::Stopped
            }
        };
        match action {
            Action::Query(member) | Action::QueryBeforeStart(member) => {
                Reply::Status(status(member))
            }
            Action::VerifyStart(member) => Reply::Verified(Some(status(member))),
            Action::CheckHealth(member) => {
                let hangs = self.hung.contains(&words_of(supervisor, *member)[0]);
                Reply::Answer(hangs || !runs(member))
            }
            Action::CheckExit { member, .. } => Reply::Answer(!runs(member)),
            Action::FindAddresses(addresses) => {
                let is_present = |it: &&AddressSpec| self.running.contains(&it.ip.to_string());
                Reply::Addresses(Ok(addresses.iter().filter(is_present).cloned().collect()))
            }
            Action::CheckSite(_) => Reply::Answer(self.has_broken_backend),
            Action::FindLifetime(_) => Reply::Lifetime(Some(10)),
            Action::Diagnose { .. } => Reply::Advice(None),
            _ => Reply::Done,
        }
    }

    /// Returns whether anything has changed.
    fn apply(&mut self, change: &Change) -> Result<bool, String> {
        let mut result = Ok(false);
        for word in change.words() {
            let (fails, has_changed) = match change {
                Change::Start(_) if self.running.contains(word) => (false, false),
                Change::Start(_) if self.failing_starts.contains(word) => (true, false),
                Change::Start(_) => (false, self.running.insert(word.clone())),
                Change::Stop(_) if !self.running.contains(word) => (false, false),
                Change::Stop(_) if self.failing_stops.contains(word) => (true, false),
                Change::Stop(_) => (false, self.running.remove(word)),
            };
            if fails {
                result = Err("exit code 1".to_owned());
            }
            result = result.map(|any| any || has_changed);
        }
        result
    }
}
