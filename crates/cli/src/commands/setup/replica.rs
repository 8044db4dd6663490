//! `systole replica`, `systole outdate-peer`, and the warnings that replica scripts add to
//! `systole check`.

mod check;
pub mod plan;
mod rebuild;
pub mod remove;

use super::{cluster, witness};
use crate::commands::client::{ClientError, ControlClient, StatusQuery};
use crate::commands::output;
use clap::{Args, Subcommand};
use std::process::{Command, ExitCode};
use std::time::Duration;
use systole_config::{AuthKeys, Configuration, Diagnostic, FileKind, ResourceGroup, Severity};
use systole_drivers::services::replica::verbs::{ReplicaScript, Verb, variable};
use systole_host::machine::{host_facts, running, scripts};
use systole_host::paths::Paths;
use systole_io::executable::trusted;
use systole_protocol::exit;
use systole_protocol::text::clean;
use systole_types::{ClusterRequest, NodeName};

/// DRBD's handler exit statuses for "peer is outdated" and "peer was fenced". Status 5, "peer is
/// unreachable", is never returned, because it would let both sides of a partition write.
const OUTDATED: u8 = 4;
const FENCED: u8 = 7;
/// How long DRBD's `fence-peer` handler waits for the daemon's response. This exceeds the daemon's
/// own timeout for the request.
const HANDLER_WITHIN: Duration = Duration::from_secs(600);
const CHECK_WITHIN: Duration = Duration::from_secs(10);

/// Arguments of `systole replica`.
#[derive(Debug, Args)]
pub struct ReplicaArgs {
    #[command(subcommand)]
    command: ReplicaCommand,
}

#[derive(Debug, Subcommand)]
enum ReplicaCommand {
    /// Set up the witness and replication on this node. Run it first on the group's home node,
    /// which has the data, then on the peer
    Setup {
        /// The replica's resource in haresources [default: all]
        copy: Option<String>,
        /// Then disable the group's services at boot, and start systoled. The home node first waits
        /// for its peer
        #[arg(long, conflicts_with = "copy")]
        start: bool,
    },
    /// On the standby: replace its data with a new copy from the primary, and wait until it is in
    /// sync
    Rebuild {
        /// The replica's resource in haresources [default: the only one]
        copy: Option<String>,
    },
    /// On the standby: compare its database's tables, or its volume, with those of the primary
    Verify {
        /// The replica's resource in haresources [default: all that support it]
        copy: Option<String>,
    },
    /// Make a volume use all of its enlarged devices. Run it on the standby, then on the active node
    Grow {
        /// The volume's resource in haresources [default: the only one]
        copy: Option<String>,
    },
    /// Take the data out of Systole's control. Stop systoled on the standby, then on the primary,
    /// then run this on both
    Remove {
        /// The replica's resource in haresources [default: all, if they are in one group]
        copy: Option<String>,
        /// The node that keeps the writable data, if the write grant does not name one
        #[arg(long, value_name = "NODE")]
        primary: Option<String>,
    },
}

#[derive(Debug, thiserror::Error)]
enum ReplicaError {
    #[error("only root can set up or change a replica; run this with sudo")]
    NotRoot,
    #[error("the configuration has errors; run: systole check")]
    Files,
    #[error(
        "haresources has no replica{0}; an example line is: NODE postgresql-replica 192.168.1.237"
    )]
    NoReplica(String),
    #[error("haresources has several replicas; name one of them: {0}")]
    Ambiguous(String),
    #[error("the script of {word} does not support `{verb}`; use the service's own tools")]
    Unsupported { word: String, verb: Verb },
    #[error("cannot run {program}: {error}")]
    Spawn {
        program: String,
        error: std::io::Error,
    },
    #[error("{verb} of {word} failed, for the reason above")]
    Script { word: String, verb: Verb },
    #[error("{word} cannot be set up: {cause}")]
    Unsuitable { word: String, cause: String },
    #[error("only a volume can grow, and haresources has no such volume")]
    NoVolume,
    #[error("{0:#}")]
    Witness(anyhow::Error),
    #[error("the replication is set up, but systoled could not be started: {0:#}")]
    Start(anyhow::Error),
    #[error(transparent)]
    Daemon(#[from] ClientError),
    #[error("the running daemon does not know this replica; run: systole reload")]
    NotLoaded,
    #[error(
        "this node is the primary; run this on the standby, or switch over first: systole standby"
    )]
    IsPrimary,
    #[error(
        "the peer does not run the group, so there is no primary to copy from; see systole status. If this node had \
         the only current data and they are gone, first run on the peer: systole takeover --now --accept-loss"
    )]
    NoPrimary,
    #[error("cannot rebuild a replica during maintenance; first run: systole maintenance off")]
    Maintenance,
    #[error("the rebuild is failing: {0}. The daemon keeps trying; see systole status")]
    RebuildFails(String),
    #[error(
        "systoled runs here, so nothing was changed; first stop it on the standby, then on the primary: \
         systemctl stop systoled"
    )]
    DaemonRuns,
    #[error(
        "the saved state of this node does not say which node has every commit. Run this on the peer first. If \
         it cannot tell either, name the node that was the primary last: repeat this command on both with \
         --primary NODE"
    )]
    NoGrant,
    #[error("nothing was changed: {0}. Repair that file, or move it away and use --primary")]
    UnreadableGrant(systole_io::files::FileError),
    #[error(
        "nothing was changed: {0} was the primary last, so the node you named may lack commits. Use \
         `--primary {0}`, or start systoled on both nodes and switch over first"
    )]
    GrantIsElsewhere(NodeName),
    #[error("ha.cf has no node `{0}`")]
    NoSuchNode(String),
}

/// A replicated database or disk that is configured in haresources.
struct ConfiguredReplica<'a> {
    group: &'a ResourceGroup,
    script: ReplicaScript,
}

/// Runs `systole replica`.
pub fn run(ReplicaArgs { command }: &ReplicaArgs, paths: &Paths) -> ExitCode {
    execute(command, paths).map_or_else(
        |error| output::fail(exit::REFUSED, error.to_string()),
        |()| ExitCode::SUCCESS,
    )
}

fn execute(command: &ReplicaCommand, paths: &Paths) -> Result<(), ReplicaError> {
    if !rustix::process::geteuid().is_root() {
        return Err(ReplicaError::NotRoot);
    }
    let (sources, facts) = host_facts::gather(paths);
    let parsed = systole_config::read(&sources, &facts);
    let (configuration, keys) = parsed
        .configuration
        .zip(parsed.authkeys)
        .ok_or(ReplicaError::Files)?;
    let (ReplicaCommand::Setup { copy, .. }
    | ReplicaCommand::Rebuild { copy }
    | ReplicaCommand::Verify { copy }
    | ReplicaCommand::Grow { copy }
    | ReplicaCommand::Remove { copy, .. }) = command;
    let mut replicas = select(&configuration, copy.as_deref())?;

    match command {
        ReplicaCommand::Setup { start, .. } => {
            setup(&replicas, &configuration, &keys, paths)?;
            if *start {
                cluster::start::after_replica_setup(paths).map_err(ReplicaError::Start)?;
            } else if running::pid(&paths.run_dir).is_none() {
                eprintln!("To enable and start systoled, repeat this command with --start.");
            }
            Ok(())
        }
        ReplicaCommand::Rebuild { .. } => {
            let replica = only(&replicas, Verb::Rebuild)?;
            rebuild::run(replica, &replica.script.secret(&keys), paths)
        }
        ReplicaCommand::Verify { .. } => verify(&replicas),
        ReplicaCommand::Grow { .. } => {
            replicas.retain(|replica| replica.script.is_volume);
            if replicas.is_empty() {
                return Err(ReplicaError::NoVolume);
            }
            only(&replicas, Verb::Grow)?.run(Verb::Grow, &[])
        }
        ReplicaCommand::Remove { primary, .. } => remove::run(
            of_one_group(&replicas, Verb::Remove)?,
            copy.as_deref(),
            &configuration.core,
            primary.as_deref(),
            &keys,
            paths,
        ),
    }
}

fn all(configuration: &Configuration) -> impl Iterator<Item = ConfiguredReplica<'_>> {
    let of_group = |group| {
        ReplicaScript::of(group, configuration)
            .map(move |script| ConfiguredReplica { group, script })
    };
    configuration.groups.iter().flat_map(of_group)
}

fn select<'a>(
    configuration: &'a Configuration,
    word: Option<&str>,
) -> Result<Vec<ConfiguredReplica<'a>>, ReplicaError> {
    let meant = |replica: &ConfiguredReplica| {
        let resource = replica.script.resource.as_str();
        let name = resource.split("::").next().unwrap_or(resource);
        word.is_none_or(|word| {
            resource.eq_ignore_ascii_case(word) || name.eq_ignore_ascii_case(word)
        })
    };
    let replicas: Vec<_> = all(configuration).filter(meant).collect();
    if replicas.is_empty() {
        return Err(ReplicaError::NoReplica(
            word.map(|word| format!(" `{}`", clean(word, 200)))
                .unwrap_or_default(),
        ));
    }
    Ok(replicas)
}

/// Returns the selected replicas, if they belong to one group and their scripts support version 2
/// of the script protocol. Other scripts might report success for an action that they do not know.
fn of_one_group<'a>(
    replicas: &'a [ConfiguredReplica<'a>],
    verb: Verb,
) -> Result<&'a [ConfiguredReplica<'a>], ReplicaError> {
    if replicas
        .windows(2)
        .any(|pair| pair[0].group.id != pair[1].group.id)
    {
        return Err(ReplicaError::Ambiguous(names(replicas)));
    }
    match replicas
        .iter()
        .find(|replica| !scripts::has_protocol_2(&replica.script.path))
    {
        Some(old) => Err(ReplicaError::Unsupported {
            word: old.script.resource.clone(),
            verb,
        }),
        None => Ok(replicas),
    }
}

/// Returns the single selected replica, if its script supports `verb`.
fn only<'a>(
    replicas: &'a [ConfiguredReplica<'a>],
    verb: Verb,
) -> Result<&'a ConfiguredReplica<'a>, ReplicaError> {
    match of_one_group(replicas, verb)? {
        [one] => Ok(one),
        several => Err(ReplicaError::Ambiguous(names(several))),
    }
}

fn names(replicas: &[ConfiguredReplica]) -> String {
    replicas
        .iter()
        .map(|replica| replica.script.resource.as_str())
        .collect::<Vec<_>>()
        .join(", ")
}

impl ConfiguredReplica<'_> {
    /// Prepares an action of the replica script, unless the script is unsafe to run.
    fn command(&self, verb: Verb) -> std::io::Result<Command> {
        let call = self.script.call(verb, None, Duration::ZERO);
        trusted(&call.program)?;

        let mut command = Command::new(call.program);
        command
            .args(call.arguments)
            .env_clear()
            .envs(call.environment)
            .current_dir("/");
        Ok(command)
    }

    fn spawn_error(&self, error: std::io::Error) -> ReplicaError {
        ReplicaError::Spawn {
            program: self.script.path.display().to_string(),
            error,
        }
    }

    /// Runs an action of the replica script, such as `rebuild`, on this terminal and without a
    /// timeout.
    fn run(&self, verb: Verb, variables: &[(&str, &str)]) -> Result<(), ReplicaError> {
        let status = self
            .command(verb)
            .and_then(|mut command| command.envs(variables.iter().copied()).status())
            .map_err(|error| self.spawn_error(error))?;
        if !status.success() {
            return Err(ReplicaError::Script {
                word: self.script.resource.clone(),
                verb,
            });
        }
        Ok(())
    }

    /// Returns the problems that the replica script's `check` action reports.
    fn check(&self) -> Vec<check::Paragraph> {
        let has_protocol_2 = scripts::has_protocol_2(&self.script.path);
        match self.command(Verb::Check) {
            Ok(mut command) => check::run(&mut command, has_protocol_2, CHECK_WITHIN),
            Err(error) => vec![check::unfinished(self.spawn_error(error))],
        }
    }
}

fn verify(replicas: &[ConfiguredReplica]) -> Result<(), ReplicaError> {
    let (supported, others): (Vec<_>, Vec<_>) = replicas
        .iter()
        .partition(|replica| scripts::can_verify(&replica.script.path));
    if supported.is_empty() {
        return Err(ReplicaError::Unsupported {
            word: names(replicas),
            verb: Verb::Verify,
        });
    }

    for replica in others {
        println!("Not compared: {}", replica.script.resource);
    }
    supported
        .iter()
        .try_for_each(|replica| replica.run(Verb::Verify, &[]))
}

fn setup(
    replicas: &[ConfiguredReplica],
    configuration: &Configuration,
    keys: &AuthKeys,
    paths: &Paths,
) -> Result<(), ReplicaError> {
    let mut steps = Vec::new();
    for replica in replicas {
        let mut variables = Vec::new();
        if replica.script.is_volume {
            variables.push(replica.has_data(configuration, paths)?);
            replica.plan(&variables)?;
        }
        steps.push((replica, variables));
    }
    // A volume waits for the peer, which needs this node's other replicas before it gets that far.
    steps.sort_by_key(|(replica, _)| replica.script.is_volume);

    // Set up the witness first, so that a broken one is noticed before any data is touched.
    if configuration.witness.is_some() {
        println!("{}", witness::set_up(paths).map_err(ReplicaError::Witness)?);
    }
    for (replica, variables) in steps {
        let secret = replica.script.secret(keys);
        let variables = [&variables[..], &[(variable::SECRET, &secret)]].concat();
        replica.run(Verb::Setup, &variables)?;
        for lines in replica.check() {
            println!("warning: {}", lines.join("\n  "));
        }
    }
    Ok(())
}

/// Runs DRBD's `fence-peer` handler. DRBD suspends writes until it returns.
pub fn outdate_peer(paths: &Paths) -> ExitCode {
    let Ok(resource) = std::env::var("DRBD_RESOURCE") else {
        return output::fail(
            exit::REFUSED,
            "DRBD_RESOURCE is not set: this command is meant to be run by DRBD, as the fence-peer handler of \
             drbd.conf",
        );
    };
    let client = ControlClient::of(paths).within(HANDLER_WITHIN);
    if let Err(error) = request_grant(&client, &resource) {
        return output::fail(
            exit::REFUSED,
            format!(
                "{} may not continue without its replica: {error}",
                clean(&resource, 100)
            ),
        );
    }
    let replicas = client
        .request(StatusQuery)
        .into_iter()
        .flat_map(|status_report| status_report.status.groups)
        .filter_map(|group| group.replica);
    ExitCode::from(
        if replicas
            .map(|copy| copy.agreed)
            .reduce(|one, other| one && other)
            == Some(true)
        {
            OUTDATED
        } else {
            FENCED
        },
    )
}

/// Asks for the write grant under each name that haresources may have for a DRBD resource. Returns the
/// error of the most likely one.
fn request_grant(client: &ControlClient, resource: &str) -> Result<(), ClientError> {
    let volume = resource
        .strip_prefix("systole-")
        .map(|name| format!("volume::{name}"));
    let plain = ["drbd", "drbddisk"].map(|script| format!("{script}::{resource}"));

    let mut result = Ok(());
    for group in volume.into_iter().chain(plain) {
        match client.request(ClusterRequest::Outdate { group }) {
            Ok(_) => return Ok(()),
            Err(error) => result = result.and(Err(error)),
        }
    }
    result
}

/// Returns whether the replicas that only `after` has report no problem. One that is not set up
/// would fail to start.
pub fn new_ones_pass_their_check(before: &Configuration, after: &Configuration) -> bool {
    let is_new = |replica: &ConfiguredReplica| {
        all(before).all(|old| old.script.resource != replica.script.resource)
    };
    all(after)
        .filter(is_new)
        .all(|replica| replica.check().is_empty())
}

/// Returns one warning for each problem that a replica script reports on this node.
pub fn findings(configuration: &Configuration) -> Vec<Diagnostic> {
    let path = configuration.directory.join("haresources");
    let mut found = Vec::new();
    for replica in all(configuration) {
        for mut lines in replica.check().into_iter().map(Vec::into_iter) {
            let Some(message) = lines
                .next()
                .map(|first| format!("`{}`: {first}", replica.script.resource))
            else {
                continue;
            };
            let finding = Diagnostic::of_file(
                Severity::Warning,
                "copy",
                FileKind::Haresources,
                &path,
                message,
            );
            found.push(lines.fold(finding, Diagnostic::note));
        }
    }
    found
}
