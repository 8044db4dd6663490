//! Judges the answers for one name's counter from the zone's servers and from a resolver.

use std::collections::BTreeMap;
use std::time::Duration;
use systole_supervisor::route::publication::{ReaderAnswer, ReaderEvidence, ReaderVerdict};
use systole_types::Moment;

/// A server that does not show the writes.
#[derive(Debug)]
pub(crate) enum ReaderFault {
    StaleServer(String),
    StaleResolver,
    SilentServer(String),
}

impl ReaderFault {
    /// Returns whether clients get old answers, and not merely evidence is missing.
    pub fn is_stale(&self) -> bool {
        !matches!(self, ReaderFault::SilentServer(_))
    }
}

/// The evidence from all servers for one name.
#[derive(Debug, Clone, Default)]
pub struct NameReaders {
    servers: BTreeMap<String, ReaderEvidence>,
    resolver: ReaderEvidence,
    is_resolver_authoritative: bool,
    was_read: bool,
}

impl NameReaders {
    /// Records the answer of each server of the zone, which should be `value`. Returns whether to ask the resolver.
    /// One that is asked too early may cache the absence of the record for hours.
    pub fn record_servers(
        &mut self,
        now: Moment,
        value: u64,
        answers: BTreeMap<String, Option<ReaderAnswer>>,
        grace: Duration,
    ) -> bool {
        self.was_read = true;
        self.servers.retain(|host, _| answers.contains_key(host));
        for (host, answer) in answers {
            self.servers
                .entry(host)
                .or_default()
                .record(now, value, answer, grace);
        }
        !self.servers.values().any(ReaderEvidence::is_behind)
    }

    /// Records the resolver's answer, and whether that was authoritative.
    pub fn record_resolver(
        &mut self,
        now: Moment,
        value: u64,
        resolved: Option<(ReaderAnswer, bool)>,
        grace: Duration,
    ) {
        if let Some((_, is_authoritative)) = resolved {
            self.is_resolver_authoritative = is_authoritative;
        }
        self.resolver
            .record(now, value, resolved.map(|(answer, _)| answer), grace);
    }

    /// Returns whether the zone's servers have been asked, and no reader lacks the last write.
    pub(crate) fn are_current(&self) -> bool {
        let mut all = self.servers.values().chain([&self.resolver]);
        self.was_read && !all.any(ReaderEvidence::is_behind)
    }

    /// Returns the fault that matters most.
    pub(crate) fn worst_fault(&self, now: Moment) -> Option<ReaderFault> {
        if let Some(host) = self.server_with(ReaderVerdict::Stale, now) {
            return Some(ReaderFault::StaleServer(host));
        }
        if self.resolver.verdict(now) == ReaderVerdict::Stale {
            return Some(ReaderFault::StaleResolver);
        }
        self.server_with(ReaderVerdict::Unanswered, now)
            .map(ReaderFault::SilentServer)
    }

    /// Returns whether a server counts as stale, although it has the last write by this time.
    pub fn has_caught_up_late(&self, now: Moment) -> bool {
        let mut all = self.servers.values().chain([&self.resolver]);
        all.any(|reader| reader.verdict(now) == ReaderVerdict::Stale && !reader.is_behind())
    }

    /// Returns whether another machine has fetched a write. The zone's servers may answer the nodes
    /// from a view of their own.
    pub fn is_seen_from_outside(&self, now: Moment) -> bool {
        self.resolver.verdict(now) == ReaderVerdict::Current && !self.is_resolver_authoritative
    }

    fn server_with(&self, verdict: ReaderVerdict, now: Moment) -> Option<String> {
        let mut servers = self.servers.iter();
        let (host, _) = servers.find(|(_, evidence)| evidence.verdict(now) == verdict)?;
        Some(host.clone())
    }
}
