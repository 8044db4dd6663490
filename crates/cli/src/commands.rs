//! The `systole` command line, with one module for each command.

pub mod check;
pub mod compat;
mod inspect;
mod operate;
mod plan;
mod setup;

mod client;
mod definitions;
mod demo;
pub mod directories;
mod duration;
mod help;
pub mod level;
mod ocf;
pub mod output;
pub mod rehearse;
pub mod status;
mod terminal;
mod web;
mod witness_machine;

use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};
use inspect::decode;
use inspect::diff;
use inspect::history;
use inspect::report;
use inspect::top;
use inspect::why;
use operate::apply;
use operate::drain;
use operate::drill;
use operate::group;
use operate::maintenance;
use operate::reload;
use operate::restart;
use operate::switchover;
use setup::cluster::{init, invite, join, leave};
use setup::fence;
use setup::keys;
use setup::replica;
use setup::witness;
use std::ffi::OsString;
use std::process::ExitCode;
use systole_host::paths::Paths;
use systoled::start;

/// Keep services running on a pair of Linux servers
#[derive(Debug, Parser)]
#[command(name = "systole", version = systole_protocol::VERSION, arg_required_else_help = true, infer_subcommands = true)]
struct CommandLine {
    #[command(flatten)]
    paths: systoled::options::PathOptions,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Create a cluster, with this machine as its first node
    ///
    /// Checks and writes the configuration, starts the daemon, and prints a line to paste into
    /// `systole join`. Running services keep running. At a terminal, it asks for missing arguments.
    ///
    /// Exit status: 0 success, 1 refused or failed.
    Init(Box<init::InitArgs>),
    /// Join a cluster as a node or as its witness
    ///
    /// Reads the line from `systole init` or `systole invite` on standard input, sets this machine
    /// up, and waits for heartbeats. If that fails, it undoes its changes.
    ///
    /// Exit status: 0 success, 1 refused or failed.
    Join(join::JoinArgs),
    /// Print the line with which another machine joins
    ///
    /// The line contains the configuration and the key, so keep it secret.
    ///
    /// Exit status: 0 success, 1 refused, 3 the daemon is not running.
    Invite,
    /// Turn this node or witness back into a plain server
    ///
    /// Run it on the standby first, then on the active node, which keeps the services, the writable
    /// database and the service address. Removes Systole's keys, and deletes no data.
    ///
    /// Exit status: 0 success, 1 refused or failed.
    Leave(leave::LeaveArgs),
    /// Show the health of the cluster and where each group runs
    ///
    /// Exit status: 0 fine, 1 degraded, 2 a group is down, 3 the daemon is not running. An
    /// unreachable ping node also counts as degraded.
    Status(status::StatusArgs),
    /// Show the detailed status, refreshed every second
    ///
    /// Exit status: 0 success, 1 the output is not a terminal.
    Top(top::TopArgs),
    /// Explain why a group runs where it does, or why it is down
    ///
    /// Shows the latest decisions, and how long each step took.
    ///
    /// Exit status: 0 success, 1 no such group, 3 the daemon is not running.
    #[command(alias = "w")]
    Why(why::WhyArgs),
    /// List recent events from all nodes
    ///
    /// Exit status: 0 success, 1 refused, 3 the daemon is not running.
    History(history::HistoryArgs),
    /// Collect an archive from all nodes, for a bug report
    ///
    /// It holds the status, history, log, network state and configuration, without keys or passwords.
    ///
    /// Exit status: 0 written, even if parts are missing, 1 failed.
    Report(report::ReportArgs),
    /// Serve the status page and Prometheus metrics
    ///
    /// Exit status: 0 stopped, 1 the server could not start.
    Web(web::WebArgs),
    /// Move groups from this node to its peer
    ///
    /// Waits until they run there. `systole switchover` is an alias of this command.
    ///
    /// Exit status: 0 success, 1 refused or failed, 3 the daemon is not running.
    #[command(visible_alias = "switchover")]
    Standby(switchover::GroupSelectionArgs),
    /// Move groups to this node
    ///
    /// Waits until they run here.
    ///
    /// Exit status: 0 success, 1 refused or failed, 3 the daemon is not running.
    #[command(alias = "t")]
    Takeover(switchover::TakeoverArgs),
    /// Move one group to a node
    ///
    /// Waits until it runs there.
    ///
    /// Exit status: 0 success, 1 refused or failed, 3 the daemon is not running.
    #[command(alias = "m")]
    Move(switchover::MoveArgs),
    /// Move all groups off a node, and keep them off
    ///
    /// The drain survives reboots. The node still takes over if no other node can.
    ///
    /// Exit status: 0 success, 1 refused or failed, 3 the daemon is not running.
    Drain(drain::DrainArgs),
    /// Let a drained node run groups again
    ///
    /// Exit status: 0 success, 1 refused, 3 the daemon is not running.
    Undrain(drain::DrainArgs),
    /// Stop, start or restart one group
    ///
    /// Exit status: 0 success, 1 refused or failed, 3 the daemon is not running.
    Group(group::GroupArgs),
    /// Restart the daemon while the services keep running
    ///
    /// The peers wait for the daemon instead of failing over. systemd starts it again after a
    /// second; without a service manager, start it yourself.
    ///
    /// Exit status: 0 success, 1 refused or failed, 3 the daemon is not running.
    Restart(restart::RestartArgs),
    /// Apply configuration changes on this node
    ///
    /// Shows the changes, then has the daemon take them over. Only resources that changed in
    /// haresources are started or stopped. Other nodes, links or timers restart the daemon.
    ///
    /// Exit status: 0 success, 1 refused or failed, 3 the daemon is not running.
    Reload(reload::ReloadArgs),
    /// Apply this node's configuration on all nodes
    ///
    /// Shows the differences, checks ha.cf and haresources on every node, then installs and reloads
    /// them, standby first. Rolls back if a node fails. Needs a sealed key, and `#@ apply allow` in
    /// the running configuration of every node.
    ///
    /// Exit status: 0 success, 1 refused or failed, 3 the daemon is not running.
    Apply(apply::ApplyArgs),
    /// Test notifications and switchover on the live cluster
    ///
    /// Sends a test notification, then moves each group to its standby and back.
    ///
    /// Exit status: 0 passed, 1 refused or failed, 3 the daemon is not running.
    #[command(alias = "dr")]
    Drill(drill::DrillArgs),
    /// Pause failover for a limited time
    ///
    /// Applies to all nodes. Nothing is restarted or moved, even if a node fails.
    ///
    /// Exit status: 0 success, 1 refused, 3 the daemon is not running. With a command, that
    /// command's status.
    Maintenance(maintenance::MaintenanceArgs),
    /// Clear recorded failures so that a group can run here again
    ///
    /// Exit status: 0 success, 1 refused, 3 the daemon is not running.
    Cleanup(switchover::CleanupArgs),
    /// Check the configuration, and correct it with --fix
    ///
    /// Exit status: 0 fine, 1 warnings, 2 errors.
    Check(check::CheckArgs),
    /// Generate an authkeys file for a new cluster
    ///
    /// Exit status: 0 success, 1 refused or failed.
    Keygen(keys::KeygenArgs),
    /// Convert the configuration of keepalived
    ///
    /// Exit status: 0 success, 1 refused or failed.
    Import(setup::import::ImportArgs),
    /// Show or rotate the keys of a running cluster
    ///
    /// Exit status: 0 success, 1 refused or not finished, 3 the daemon is not running.
    Keys(keys::KeysArgs),
    /// Set up, test or run a witness
    ///
    /// Exit status: 0 the witness works, 1 it does not.
    Witness(witness::WitnessArgs),
    /// Set up, rebuild or remove a data replica
    ///
    /// `systole copy` is an alias of this command.
    ///
    /// Exit status: 0 success, 1 refused or failed.
    #[command(name = "replica", visible_alias = "copy")]
    Copy(replica::ReplicaArgs),
    /// Act as the fence-peer handler of DRBD
    ///
    /// Requests the write grant, so that the resource in DRBD_RESOURCE can continue without its
    /// replica.
    ///
    /// Exit status: 4 the peer knows that its data is stale, 7 granted by a witness, a fence device
    /// or an operator, 1 not granted.
    OutdatePeer,
    /// Test the fence devices of a peer
    ///
    /// Exit status: 0 all devices work, 1 refused or a device failed.
    Fence(fence::FenceArgs),
    /// Compare the configuration of this node with its peers
    ///
    /// Exit status: 0 identical, 1 different, 2 a node could not be compared, 3 the daemon is not
    /// running.
    Diff(diff::DiffArgs),
    /// Decode captured heartbeat frames as JSON lines
    ///
    /// Exit status: 0 all accepted, 1 some rejected, 2 a file could not be read.
    Decode(decode::DecodeArgs),
    /// Replay a recording and compare the decisions
    ///
    /// `systoled --record` writes such recordings.
    ///
    /// Exit status: 0 identical, 1 different, 2 the file cannot be replayed to its end.
    Replay(rehearse::ReplayArgs),
    /// Run a two-node failover demo on this machine
    ///
    /// Runs Apache on two nodes, injects failures and measures each outage.
    ///
    /// Exit status: 0 passed, 1 a step failed, 130 interrupted.
    Demo(demo::DemoArgs),
    /// Simulate one failure or configuration change, step by step
    ///
    /// Reads only the configuration, and does not affect the cluster.
    ///
    /// Exit status: 0 simulated, whatever the outcome, 2 invalid configuration or arguments.
    Plan(rehearse::PlanArgs),
    /// Simulate all single and double failures
    ///
    /// Also shows the protection level. Reads only the configuration, and does not affect the
    /// cluster.
    ///
    /// Exit status: 0 simulated, whatever the outcome, 2 invalid configuration.
    Rehearse(rehearse::RehearseArgs),
    /// Run the daemon in the foreground (same as systoled)
    ///
    /// Exit status: 0 stopped, 1 failed, 6 invalid configuration, 78 no configuration at boot.
    Daemon(start::DaemonArgs),
    /// Run the hands process (started by the daemon)
    #[command(hide = true)]
    Hands,
    /// Carry out `systole apply` on this node (started by the daemon)
    #[command(hide = true, name = systole_protocol::apply::PARTICIPANT_COMMAND)]
    ApplyParticipant,
    /// Print the command definitions as JSON, to generate the manual
    #[command(hide = true)]
    Definitions,
}

/// Runs `systole ...`.
pub fn main() -> ExitCode {
    let CommandLine { paths, command } = match parse(std::env::args_os()) {
        Ok(line) => line,
        Err(error) if error.use_stderr() && status::nagios::is_requested(std::env::args_os()) => {
            return status::nagios::usage_error(&error);
        }
        Err(error) => error.exit(),
    };
    let paths = Paths::from(paths);
    let paths = match command {
        // The daemon uses its own options. `restart` and `reload` look up the directories of both
        // the current and the next daemon.
        Command::Daemon(_) | Command::Hands | Command::ApplyParticipant | Command::Definitions => {
            paths
        }
        Command::Restart(_) | Command::Reload(_) => paths,
        Command::Witness(ref arguments) if arguments.serves() => paths,
        _ => directories::of_daemon(paths),
    };
    match command {
        Command::Init(arguments) => init::run(&arguments, &paths),
        Command::Join(arguments) => join::run(&arguments, &paths),
        Command::Invite => invite::run(&paths),
        Command::Leave(arguments) => leave::run(&arguments, &paths),
        Command::Diff(arguments) => diff::run(&arguments, &paths),
        Command::Status(arguments) if arguments.watch => {
            top::run(&top::TopArgs::EVERY_SECOND, &paths)
        }
        Command::Status(arguments) => status::run(&arguments, &paths),
        Command::History(arguments) => history::run(&arguments, &paths),
        Command::Drill(arguments) => drill::run(&arguments, &paths),
        Command::Web(arguments) => web::run(&arguments, &paths),
        Command::Top(arguments) => top::run(&arguments, &paths),
        Command::Why(arguments) => why::run(&arguments, &paths),
        Command::Standby(arguments) => switchover::standby(&arguments, &paths),
        Command::Takeover(arguments) => switchover::takeover(&arguments, &paths),
        Command::Move(arguments) => switchover::relocate(&arguments, &paths),
        Command::Drain(arguments) => drain::drain(&arguments, &paths),
        Command::Undrain(arguments) => drain::undrain(&arguments, &paths),
        Command::Group(arguments) => group::run(&arguments, &paths),
        Command::Report(arguments) => report::run(&arguments, &paths),
        Command::Restart(arguments) => restart::restart(&arguments, &paths),
        Command::Reload(arguments) => reload::reload(&arguments, &paths),
        Command::Apply(arguments) => apply::run(&arguments, &paths),
        Command::ApplyParticipant => apply::participant::run(&paths),
        Command::Maintenance(arguments) => maintenance::run(&arguments, &paths),
        Command::Cleanup(arguments) => switchover::cleanup(&arguments, &paths),
        Command::Check(arguments) => check::run(&arguments, &paths),
        Command::Keygen(arguments) => keys::keygen(&arguments, &paths),
        Command::Import(arguments) => setup::import::run(&arguments, &paths),
        Command::Keys(arguments) => keys::run(&arguments, &paths),
        Command::Witness(arguments) => witness::run(&arguments, &paths),
        Command::Copy(arguments) => replica::run(&arguments, &paths),
        Command::OutdatePeer => replica::outdate_peer(&paths),
        Command::Fence(arguments) => fence::run(&arguments, &paths),
        Command::Decode(arguments) => decode::main(&arguments),
        Command::Demo(arguments) => demo::run(&arguments),
        Command::Plan(_) | Command::Rehearse(_) | Command::Replay(_) => rehearse::run(),
        Command::Daemon(arguments) => start::run(&arguments, &paths),
        Command::Hands => systole_hands::main(),
        Command::Definitions => definitions::run(),
    }
}

fn parse(arguments: impl Iterator<Item = OsString>) -> Result<CommandLine, clap::Error> {
    let arguments: Vec<OsString> = arguments.collect();
    let mut program = help::grouped(CommandLine::command());
    let matches = program
        .try_get_matches_from_mut(&arguments)
        .map_err(|error| help::with_restart_hint(error, &arguments))
        .map_err(|error| help::without_hidden_commands(error, &program))?;
    CommandLine::from_arg_matches(&matches).map_err(|error| error.format(&mut program))
}

#[cfg(test)]
mod tests {
    use super::CommandLine;
    use clap::{CommandFactory, Parser};

    #[test]
    fn the_command_line_is_consistent() {
        CommandLine::command().debug_assert();
    }

    #[test]
    fn released_commands_parse_and_invalid_arguments_do_not() {
        for words in [
            &["standby"][..],
            &["takeover", "failback"],
            &["move", "web", "beta"],
            &["cleanup"],
            &["status", "--json"],
        ] {
            let line = ["systole", "--run-dir", "/x"].iter().chain(words);
            assert!(CommandLine::try_parse_from(line).is_ok(), "{words:?}");
        }
        for words in [
            "copy setup",
            "replica setup",
            "m web beta",
            "maintenance",
            "maintenance ON",
            "maintenance on web mail --for 1h30m --why cable",
        ] {
            assert!(
                CommandLine::try_parse_from(["systole"].into_iter().chain(words.split(' ')))
                    .is_ok(),
                "{words}"
            );
        }
        assert!(
            CommandLine::try_parse_from(["systole", "maintenance", "on", "--for", "soon"]).is_err()
        );
        assert!(CommandLine::try_parse_from(["systole", "standby", "everything"]).is_err());
        assert!(CommandLine::try_parse_from(["systole", "move", "web"]).is_err());
        assert!(CommandLine::try_parse_from(["systole", "standby", "--timeout", "0"]).is_err());
    }
}
