//! The problems that a plan can find, and what each of them means for each command (decision 52).

use super::ChangeKind;
use std::io;
use std::net::IpAddr;
use systole_config::LinkConfig;
use systole_drivers::client_route::ClientRouteError;
use systole_drivers::probe::health_check::HealthCheckError;
use systole_drivers::witness_store::StoreError;
use systole_host::links::LinkError;

/// One reason against a change.
#[derive(Debug, thiserror::Error)]
pub(super) enum Obstacle {
    #[error("the configuration has errors on this node; fix them first")]
    Errors,
    #[error("this node is not ready to run the services; see the other warnings")]
    NotReady,
    #[error(
        "{0} is this node's own address. As a standby, the node would remove it and lose contact with its peers. \
         Choose a free address"
    )]
    OwnAddress(IpAddr),
    #[error(
        "{ip} is in use on {interface} of this node, and a standby would remove it. If it is meant to move, take \
         it out of the node's network configuration. Otherwise choose a free address"
    )]
    AddressPresent { ip: IpAddr, interface: String },
    #[error(
        "{ip} is in use on {interface}, and Systole takes it over without an interruption. Once the group runs, \
         delete it from this node's network configuration, or every boot would add it again"
    )]
    AddressAdopted { ip: IpAddr, interface: String },
    #[error(
        "{ip} is in use by the machine with the MAC address {mac}. Unless that is a router with proxy ARP, choose \
         a free address"
    )]
    AddressInUse {
        ip: IpAddr,
        mac: String,
        /// The address belongs to a new group, which does not start while another machine answers.
        is_probed_again: bool,
    },
    #[error(
        "the new address {ip} belongs on {interface}, which is down or has no carrier, so this node could not \
         run its group. Connect the interface"
    )]
    NoCarrier { ip: IpAddr, interface: String },
    #[error(
        "the `check=` of {service} connects to {ip}, which this change removes. Change the check too"
    )]
    ChecksRemovedAddress { service: String, ip: IpAddr },
    #[error("cannot check that the new addresses are free: {0}")]
    ProbeFailed(io::Error),
    #[error("heartbeats cannot use {link}: {error}")]
    LinkFails { link: LinkConfig, error: LinkError },
    #[error("`public=` would send clients to {0}, which is not an address of this node")]
    ForeignPublicAddress(IpAddr),
    #[error("this node could not take the route of {group}: {error}")]
    RouteFails {
        group: String,
        error: ClientRouteError,
    },
    #[error(
        "every network link would change, so the nodes could lose contact. First add the new link and run \
         `systole apply`. Then remove the old link and run it again"
    )]
    NoCommonLink,
    #[error("the new haresources has no group, so every service will stop")]
    NoGroups,
    #[error(
        "haresources is empty, as after a failed write, so every service would stop. Restore the file. If you mean \
         to remove all groups, add --allow-empty"
    )]
    EmptyFile,
    #[error(
        "{0} has no service address, so it would not outlast the restart of the daemon that this edit needs. Make the edit on both nodes. Then run \
         `systole reload` on the standby, and on the active node `systole standby` and `systole reload`"
    )]
    NoAddress(String),
    #[error(
        "{0} would move to another group, and could briefly run on two nodes. First remove it and run \
         `systole apply`, then add it to its new group and apply again. To change a group's address, add the \
         new one first, and remove the old one afterwards"
    )]
    ChangesGroup(String),
    #[error(
        "{resource} runs on {node} in another group, and would run on two nodes. Make this change on {node} \
         first"
    )]
    RunsInOtherGroup { resource: String, node: String },
    #[error(
        "{0} is stopped, and a change of its first resource would start it. Make this change after `systole \
         group start`"
    )]
    StartsStoppedGroup(String),
    #[error("the change of its first resource ends the maintenance of {0}")]
    EndsMaintenance(String),
    #[error(
        "a new `needs=` check fails, so this node could not run {group}: {reason}. Correct the check, or set up \
         what it tests"
    )]
    CheckFails { group: String, reason: String },
    #[error("the new `check=` fails for {service}: {error}. Correct the check")]
    HealthCheckFails {
        service: String,
        error: HealthCheckError,
    },
    #[error(
        "a new or changed replica or mirror is not ready, as the warning below says. Edit haresources on both \
         nodes, run `systole replica setup` on the active node and then on the standby, and then on both: \
         systole reload --restart"
    )]
    ReplicaNotReady,
    #[error(
        "heartbeats from {0} arrive only on links that this change removes, so both nodes could become active. \
         Add or repair another link first"
    )]
    RemovesWorkingLinks(String),
    #[error("{0} will be stopped on this node, which the new `nodes=` excludes")]
    ExcludesActiveNode(String),
    #[error(
        "{group} will be stopped, because this node is not the leader by the new `follow=`: {reason}"
    )]
    NotLeader { group: String, reason: String },
    #[error(
        "the peer is dead or cut off, and could get the vote of the current witness while this node gets that of \
         the new one. Replace the witness when the peer is back"
    )]
    ReplacesNeededWitness,
    #[error("the new witness is not usable: {0}. Correct its line, or run `systole witness setup`")]
    WitnessFails(StoreError),
}

/// The effect of an obstacle on a command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ObstacleSeverity {
    /// The command warns and continues.
    Warning,
    /// The command is refused without `--force`.
    NeedsForce,
    /// The change cannot work.
    Fatal,
}

impl Obstacle {
    /// Released commands must keep working, so a new obstacle is only a warning for them, unless the
    /// change could lose data, run something twice, or would fail anyway.
    pub(super) fn severity(&self, kind: ChangeKind) -> ObstacleSeverity {
        use ChangeKind::{Apply, Init, Restart, Switch};
        let needs_force = match self {
            Self::Errors
            | Self::EmptyFile
            | Self::NoCommonLink
            | Self::NoAddress(_)
            | Self::ReplicaNotReady => {
                return ObstacleSeverity::Fatal;
            }

            // A service or an address could be on two machines.
            Self::OwnAddress(_) | Self::ChangesGroup(_) | Self::RunsInOtherGroup { .. } => true,
            // No release has refused a restart for the remaining ones.
            _ if kind == Restart => false,
            Self::RemovesWorkingLinks(_) | Self::ReplacesNeededWitness => true,
            Self::AddressInUse {
                is_probed_again, ..
            } => !is_probed_again || kind.is_setup(),

            // These commands and settings have always come with their refusals.
            _ if kind == Switch => true,
            // A pair is often set up before its zone is delegated.
            Self::RouteFails { error, .. } if error.allows_claim() => false,
            Self::RouteFails { .. }
            | Self::ForeignPublicAddress(_)
            | Self::StartsStoppedGroup(_) => true,
            Self::NotReady => kind.is_setup(),
            Self::ProbeFailed(_) => kind == Init,
            Self::CheckFails { .. } => kind == Apply,

            // The change would be rolled back.
            Self::HealthCheckFails { .. } | Self::ChecksRemovedAddress { .. } => kind == Apply,

            Self::AddressPresent { .. }
            | Self::AddressAdopted { .. }
            | Self::NoCarrier { .. }
            | Self::LinkFails { .. }
            | Self::NoGroups
            | Self::EndsMaintenance(_)
            | Self::ExcludesActiveNode(_)
            | Self::NotLeader { .. }
            | Self::WitnessFails(_) => false,
        };

        if needs_force {
            ObstacleSeverity::NeedsForce
        } else {
            ObstacleSeverity::Warning
        }
    }
}
