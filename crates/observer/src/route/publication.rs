//! Judges whether clients would follow a claim of a DNS name: a real write must be read back where clients read.

pub use crate::state::route::NameProof;

use crate::Observer;
use crate::state::readers::ReaderFault;
use std::time::Duration;
use systole_protocol::{Finding, FindingKind};
use systole_types::{GroupId, Moment};

/// What the driver knows of a route's zone.
#[derive(Debug)]
pub struct ZoneFacts {
    /// The time on the clock of the proofs.
    pub now: Moment,
    pub is_active: bool,
    /// Whether the provider is an API, at which only the writer knows the counter.
    pub is_api: bool,
    /// The message if the server for the updates fails together with a node.
    pub dependency: Option<String>,
    /// How long answers with an earlier, longer TTL may still be cached.
    pub old_answers_left: Option<Duration>,
}

impl Observer {
    /// Reports whether clients would follow an update of the group's names.
    pub fn judge_publication(&mut self, group: GroupId, zone: ZoneFacts) {
        let ZoneFacts {
            now,
            is_active,
            is_api,
            dependency,
            old_answers_left,
        } = zone;
        let Some(subject) = self.route_subject(group).map(str::to_owned) else {
            return;
        };
        let route = self.route(group);

        let mut problems = Vec::from_iter(dependency);
        let mut remarks = Vec::new();
        let mut unproven = Vec::new();
        let mut has_old_answers = false;

        for (name, proof) in &route.names {
            if let Some(error) = proof.writes.fault() {
                problems.push(format!(
                "a test update of {name} has failed, so its clients would not follow a failover: {error}"
            ));
            }
            match proof.readers.worst_fault(now) {
                Some(fault) if fault.is_stale() => {
                    has_old_answers = true;
                    problems.push(describe(name, &fault));
                }
                Some(fault) => remarks.push(describe(name, &fault)),
                None => {}
            }
            if (is_active || !is_api) && !proof.readers.is_seen_from_outside(now) {
                unproven.push(name.as_str());
            }
        }

        let mut notes = Vec::new();
        if !unproven.is_empty() {
            notes.push(format!(
            "that clients get the updates of {}, which no resolver outside the zone's own servers has shown",
            unproven.join(" and ")
        ));
        }
        if let Some(left) = old_answers_left {
            has_old_answers = true;
            notes.push(format!(
            "that all clients of {subject} follow a failover, because the earlier TTL lasts for another {} min",
            left.as_secs().div_ceil(60)
        ));
        }
        route.unverified = notes;
        route.has_stale_secondary = is_active && has_old_answers;

        let remark = problems.is_empty();
        let text = problems.into_iter().chain(remarks).next();
        let has_passed = route.names.values().all(|it| it.readers.are_current());
        let about = FindingKind::SecondaryDns.of(&subject);
        if text.is_none() && !has_passed && self.findings.inherited.contains(&about) {
            return;
        }

        let finding = text.map(|text| Finding {
            remark,
            ..Finding::new(about, text)
        });
        self.set_route_finding(group, FindingKind::SecondaryDns, finding);
    }
}

fn describe(name: &str, fault: &ReaderFault) -> String {
    match fault {
        ReaderFault::StaleServer(host) => format!(
            "the name server {host} lacks the last update of {name}, so its clients do not follow a \
             failover. Check its zone transfers and views, and that the primary notifies it"
        ),
        ReaderFault::StaleResolver => format!(
            "this node's resolver lacks the last update of {name}, although its cache has expired. Clients \
             seem to use another zone than the route; check the domain's delegation, and the name servers' views"
        ),
        ReaderFault::SilentServer(host) => format!(
            "cannot verify that updates of {name} reach the name server {host}, which gives no \
             authoritative answer on TCP port 53"
        ),
    }
}
