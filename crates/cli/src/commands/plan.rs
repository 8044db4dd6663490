//! The plan behind every command that changes a node's configuration (decision 52).
//!
//! [`NodePlan::make`] tests the new files against this machine and changes nothing. `network`,
//! `groups`, `placement` and `routes` have its rules, `changes` lists what would start and stop, and
//! `obstacle` decides between a warning and a refusal. `attachments` adapts files that come from
//! another node.

pub mod attachments;
pub mod changes;
pub mod consent;
mod groups;
pub mod interrupt;
pub mod network;
mod obstacle;
pub mod permissions;
pub mod placement;
mod previous;
mod routes;
pub mod scripts;

use super::check::{host_findings, render, udp};
use super::client::{ControlClient, StatusQuery};
use super::setup::replica;
use anyhow::{Result, anyhow};
use changes::RestartChanges;
use obstacle::{Obstacle, ObstacleSeverity};
pub use previous::{accepted_configuration, running_configuration};
use systole_config::diagnostic::codes;
use systole_config::{AuthKeys, ConfigSources, Configuration, Diagnostic, ParseResult, Severity};
use systole_hands::runner::state_file;
use systole_host::config_files;
use systole_host::machine::host_facts;
use systole_host::paths::Paths;
use systole_types::ClusterStatus;

/// Warnings that a daemon tolerates, but with which this node could not run a group.
const BLOCKING: [&str; 8] = [
    codes::BAD_PROGRAM,
    codes::HEARTBEAT_ENABLED,
    codes::KEEPALIVED_ENABLED,
    codes::KEEPALIVED_RUNNING,
    codes::NO_INTERFACE,
    codes::NO_NETWORK,
    codes::PREFLIGHT,
    codes::UNIT_MASKED,
];

/// The command that makes a change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ChangeKind {
    Init,
    Join,
    /// `systole replica setup --start`
    Start,
    /// The switch from keepalived.
    Switch,
    Apply,
    Reload,
    Restart,
}

impl ChangeKind {
    /// Returns the command's words after `systole`.
    pub fn command(self) -> &'static str {
        match self {
            ChangeKind::Init => "init",
            ChangeKind::Join => "join",
            ChangeKind::Start => "replica setup --start",
            ChangeKind::Switch => "import switch",
            ChangeKind::Apply => "apply",
            ChangeKind::Reload => "reload",
            ChangeKind::Restart => "restart",
        }
    }

    /// Returns whether the command may ask before it stops something. Scripts run the others at a
    /// terminal too, as under `ssh -t`, and some releases have neither the question nor `--yes`.
    pub fn may_ask(self) -> bool {
        self == ChangeKind::Switch
    }

    fn is_setup(self) -> bool {
        !matches!(
            self,
            ChangeKind::Apply | ChangeKind::Reload | ChangeKind::Restart
        )
    }

    /// Returns whether the command itself removes the cause of a warning.
    fn resolves(self, code: &str) -> bool {
        match code {
            codes::MANAGED_AND_ENABLED => self.is_setup(),
            codes::KEEPALIVED_ENABLED | codes::KEEPALIVED_RUNNING => self == ChangeKind::Switch,
            _ => false,
        }
    }
}

/// The refusals that the operator has overruled.
#[derive(Debug, Clone, Copy)]
pub struct Overrides {
    pub force: bool,
    pub allow_empty: bool,
}

impl Overrides {
    /// For a command that has no `--allow-empty`, and so only warns of an empty file.
    pub fn of_force(force: bool) -> Overrides {
        Overrides {
            force,
            allow_empty: true,
        }
    }
}

/// The input of the rules.
struct Change<'a> {
    kind: ChangeKind,
    /// The running configuration. Only what differs from it can be an obstacle.
    before: Option<&'a Configuration>,
    after: &'a Configuration,
    status: Option<&'a ClusterStatus>,
}

/// A configuration that this node can change to.
#[derive(Debug)]
pub struct NodePlan {
    pub configuration: Configuration,
    pub keys: AuthKeys,
    pub warnings: Vec<String>,
    /// The effect on the groups of a running daemon.
    pub changes: RestartChanges,
    /// Every link stays, so the change cannot be the reason for a silent peer.
    pub keeps_links: bool,
}

impl NodePlan {
    /// Tests `sources` as if they were installed.
    ///
    /// # Errors
    /// Lists every obstacle that refuses the change, and then the warnings.
    pub fn make(
        kind: ChangeKind,
        paths: &Paths,
        sources: &ConfigSources,
        overrides: Overrides,
    ) -> Result<NodePlan> {
        let facts = host_facts::gather_facts(paths, sources);
        let ParseResult {
            configuration,
            authkeys,
            mut diagnostics,
        } = config_files::read(paths, sources, &facts);
        diagnostics.extend(configuration.iter().flat_map(host_findings));
        if kind == ChangeKind::Apply {
            diagnostics.extend(configuration.iter().flat_map(replica::findings));
        }
        diagnostics
            .retain(|found| found.severity >= Severity::Warning && !kind.resolves(found.code));

        let mut warnings: Vec<String> = diagnostics.iter().map(render).collect();
        let has_errors = diagnostics
            .iter()
            .any(|found| found.severity == Severity::Error);
        let (Some(configuration), Some(keys), false) = (configuration, authkeys, has_errors) else {
            return Err(refusal(vec![Obstacle::Errors.to_string()], warnings));
        };
        if kind == ChangeKind::Init {
            warnings.extend(udp::findings(&configuration).iter().map(render));
        }

        let running = running_configuration(paths);
        let status = match running {
            Some(_) => Some(ControlClient::of(paths).request(StatusQuery)?.status),
            None => None,
        };
        let change = Change {
            kind,
            before: running
                .as_ref()
                .and_then(|parsed| parsed.configuration.as_ref()),
            after: &configuration,
            status: status.as_deref(),
        };
        let running_groups = if kind.is_setup() {
            None
        } else {
            state_file::saved_groups(&paths.run_dir)?
        };

        // The groups' checks can be slow, and would outdate the probe of the addresses.
        let of_groups = groups::obstacles(&change, running_groups.as_deref().unwrap_or_default())?;
        let mut obstacles = network::obstacles(&change, &facts.interfaces, paths);
        obstacles.extend(of_groups);
        obstacles.extend(routes::obstacles(&change)?);
        obstacles.extend(placement::obstacles(&change)?);
        if has_new_blocking_warning(&change, diagnostics, running.as_ref()) {
            obstacles.push(Obstacle::NotReady);
        }
        let has_groups = running_groups.as_ref().is_some_and(|it| !it.is_empty());
        if has_groups && !overrides.allow_empty && has_empty_haresources(sources) {
            obstacles.push(Obstacle::EmptyFile);
        }

        let mut reasons = Vec::new();
        for obstacle in obstacles {
            match obstacle.severity(kind) {
                ObstacleSeverity::Warning => warnings.push(format!("warning: {obstacle}")),
                ObstacleSeverity::NeedsForce if overrides.force => {}
                ObstacleSeverity::NeedsForce => {
                    reasons.push(format!("{obstacle}\nTo continue anyway, add --force"));
                }
                ObstacleSeverity::Fatal => reasons.push(obstacle.to_string()),
            }
        }
        if !reasons.is_empty() {
            return Err(refusal(reasons, warnings));
        }

        let running_groups = running_groups.as_deref();
        warnings.extend(groups::deferred_changes(
            &change,
            running_groups.unwrap_or_default(),
        ));
        warnings.extend(placement::possible_moves(&change));
        Ok(NodePlan {
            changes: changes::between(running_groups, &configuration.groups),
            keeps_links: change
                .before
                .is_some_and(|before| network::keeps_links(before, &configuration)),
            configuration,
            keys,
            warnings,
        })
    }

    /// Prints the warnings to standard error.
    pub fn print_warnings(&self) {
        for warning in &self.warnings {
            eprintln!("{warning}\n");
        }
    }
}

/// Returns whether the file has only white space. Groups that are commented out show intent.
pub fn has_empty_haresources(sources: &ConfigSources) -> bool {
    let plain = sources.plain();
    plain
        .haresources
        .as_ref()
        .is_ok_and(|file| file.text.trim_ascii().is_empty())
}

/// A problem that the running configuration has too must not block an unrelated change.
fn has_new_blocking_warning(
    change: &Change<'_>,
    mut found: Vec<Diagnostic>,
    running: Option<&ParseResult>,
) -> bool {
    // A service may lack files, such as its certificate, that the mirror has yet to bring.
    let mut resources = change
        .after
        .groups
        .iter()
        .flat_map(|group| &group.resources);
    let awaits_files = change.kind.is_setup() && resources.any(|resource| resource.is_mirror);
    found
        .retain(|it| BLOCKING.contains(&it.code) && !(awaits_files && it.code == codes::PREFLIGHT));
    if found.is_empty() {
        return false;
    }
    let Some(running) = running else {
        return true;
    };

    // The messages cannot be compared, because they quote timestamps and process IDs.
    let mut known = running.diagnostics.clone();
    known.extend(running.configuration.iter().flat_map(host_findings));
    let count = |all: &[Diagnostic], code| all.iter().filter(|it| it.code == code).count();
    BLOCKING
        .into_iter()
        .any(|code| count(&found, code) > count(&known, code))
}

fn refusal(reasons: Vec<String>, warnings: Vec<String>) -> anyhow::Error {
    anyhow!([reasons, warnings].concat().join("\n\n"))
}
