//! The daemon's status response, its problems, and its JSON form.

use serde::Serialize;
use std::collections::BTreeMap;
use systole_config::KeySummary;
use systole_protocol::decision::GroupDecisions;
use systole_protocol::health;
use systole_protocol::health::notes::ClusterNotes;
use systole_protocol::health::{StatusProblem, Verdict, VerdictInput, worst};
use systole_protocol::incident::IncidentLog;
use systole_protocol::level::LevelDetail;
use systole_protocol::text::clean;
use systole_protocol::{
    AddressConflict, CertificateExpiry, ControlReply, ControlResponse, FenceDeviceStatus, Finding,
    LostRoute, NodeFindings, ProtectionLevel, ServiceFinding, ServiceState,
};
use systole_sys::wait::wall_ms;
use systole_types::{ClusterResponse, ClusterStatus};

/// The daemon's full status response: the cluster status from its heart process, and the local
/// details that its hands process adds.
#[derive(Debug, Clone)]
pub struct StatusReport {
    pub status: Box<ClusterStatus>,
    pub age_ms: u64,
    pub protection: Option<KeySummary>,
    pub node_findings: NodeFindings,
    pub notes: Option<ClusterNotes>,
    pub fences: Vec<FenceDeviceStatus>,
    pub incidents: Option<IncidentLog>,
    pub certificates: Vec<CertificateExpiry>,
    /// The latest decisions, if they were requested.
    pub decisions: Vec<GroupDecisions>,
    pub level: Option<ProtectionLevel>,
    /// The reason why the daemon could not derive a protection level.
    pub no_level: Option<String>,
    /// Maps each name, address or service that identifies a group to the group's key.
    pub group_aliases: BTreeMap<String, String>,
    /// The configured name of each group, by key.
    pub names: BTreeMap<String, String>,
    /// The services of each group, by key.
    pub services: BTreeMap<String, Vec<String>>,
    /// The daemon's version. The earliest releases do not report it.
    pub version: Option<String>,
}

impl StatusReport {
    /// Extracts the status from a response.
    ///
    /// # Errors
    /// Returns the reply if it is not a status.
    pub fn of(response: ControlResponse) -> Result<StatusReport, ControlReply> {
        let ControlResponse {
            reply,
            protection,
            found,
            notes,
            fences,
            decisions,
            level,
            no_level,
            incidents,
            certificates,
            group_aliases: called,
            names,
            services,
            version,
            ..
        } = response;
        match reply {
            ControlReply {
                age_ms,
                answer: ClusterResponse::Status(status),
            } => {
                let decisions = decisions.unwrap_or_default();
                Ok(StatusReport {
                    status,
                    age_ms,
                    protection,
                    node_findings: found,
                    notes,
                    fences,
                    decisions,
                    level,
                    no_level,
                    incidents,
                    certificates,
                    group_aliases: called,
                    names,
                    services,
                    version,
                })
            }
            other => Err(other),
        }
    }

    /// Returns the verdict on the cluster.
    pub fn verdict(&self) -> Verdict<'_> {
        let input = VerdictInput::new(&self.status, &self.node_findings, wall_ms());
        health::verdict(VerdictInput {
            notes: self.notes.as_ref(),
            age_ms: self.age_ms,
            ..input
        })
    }

    /// Returns all problems, worst first.
    pub fn problems(&self) -> Vec<StatusProblem> {
        let mut all = self.verdict().problems;
        all.extend(self.outdated());
        all
    }

    /// Returns a remark if the daemon has not been restarted since an upgrade, which is left to the
    /// operator.
    fn outdated(&self) -> Option<StatusProblem> {
        let runs = match self.version.as_deref() {
            Some(version) if version == systole_protocol::VERSION => return None,
            Some(version) => format!("version {}", clean(version, 100)),
            None => "an earlier version".to_owned(),
        };
        let text = format!(
            "{runs} of systoled still runs here, but {} is installed; to finish the upgrade, run: systole restart",
            systole_protocol::VERSION
        );
        Some(StatusProblem::new(0, text))
    }

    /// Returns the JSON form. Keys may be added, but never changed or removed.
    pub fn object<'a>(
        &'a self,
        problems: &'a [StatusProblem],
        level: Option<&'a LevelDetail>,
    ) -> StatusJson<'a> {
        let exit = worst(problems);
        let found = self.node_findings.by_kind();
        let verdict = self.verdict();
        StatusJson {
            verdict: health::json_verdict(exit),
            exit,
            age_ms: self.age_ms,
            troubles: problems.iter().map(|t| t.text.as_str()).collect(),
            failover_ready: verdict.failover.is_ready(),
            notes: verdict.notes,
            protection: self.protection.as_ref().map(|keys| ProtectionJson {
                keys,
                open: keys.crc_warning(),
            }),
            address_conflicts: found.address_conflicts,
            lost_routes: found.routes,
            findings: found.findings,
            fences: &self.fences,
            not_watched: self
                .not_watched()
                .map(|service| service.service.as_str())
                .collect(),
            level: level.map(LevelDetail::in_force),
            level_detail: level,
            version: self.version.as_deref(),
            status: &self.status,
        }
    }

    /// Returns the services that are not monitored.
    pub fn not_watched(&self) -> impl Iterator<Item = &ServiceFinding> {
        self.node_findings
            .findings
            .iter()
            .filter_map(Finding::service)
            .filter(|service| service.state == ServiceState::NotWatched)
    }

    pub(super) fn json(&self, problems: &[StatusProblem], level: Option<&LevelDetail>) -> String {
        serde_json::to_string_pretty(&self.object(problems, level)).unwrap_or_default() + "\n"
    }
}

#[derive(Debug, Serialize)]
struct ProtectionJson<'a> {
    #[serde(flatten)]
    keys: &'a KeySummary,
    /// The security warning and its fix, or null if the keys are secure.
    open: Option<String>,
}

/// The output of `systole status --json`.
#[derive(Debug, Serialize)]
pub struct StatusJson<'a> {
    verdict: &'static str,
    exit: u8,
    age_ms: u64,
    troubles: Vec<&'a str>,
    failover_ready: bool,
    #[serde(flatten)]
    notes: ClusterNotes,
    protection: Option<ProtectionJson<'a>>,
    /// Other machines that answer for addresses of this node, or for all addresses.
    #[serde(rename = "rivals")]
    address_conflicts: Vec<AddressConflict>,
    /// Routes that have disappeared from this node.
    lost_routes: Vec<LostRoute>,
    /// The remaining unresolved problems on this node, which have no field of their own.
    findings: Vec<Finding>,
    /// The fence devices for the peers.
    fences: &'a [FenceDeviceStatus],
    /// Services that are not monitored.
    not_watched: Vec<&'a str>,
    /// The current protection level, taking faults into account, or null if it is unknown.
    level: Option<u8>,
    /// The configured level, what the next level requires, and the effect of current faults.
    level_detail: Option<&'a LevelDetail>,
    /// The daemon's version, or null for the earliest releases.
    version: Option<&'a str>,
    #[serde(flatten)]
    status: &'a ClusterStatus,
}
