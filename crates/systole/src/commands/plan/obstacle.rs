//! The reasons for which a plan refuses a change, and the options that accept them.

use super::Overrides;
use std::io;
use std::net::IpAddr;
use systole_config::LinkConfig;
use systole_drivers::HealthCheckError;
use systole_drivers::client_route::ClientRouteError;
use systole_drivers::witness_store::StoreError;
use systole_host::links::LinkError;

/// One reason not to make a change.
#[derive(Debug, thiserror::Error)]
pub(super) enum Obstacle {
    #[error("the configuration has errors on this node; fix them first")]
    Errors,
    #[error(
        "this node is not ready to run the services; fix the warnings below, or accept them with --force"
    )]
    NotReady,
    #[error(
        "{ip} is in use on {interface} of this node, and a standby would remove it. Choose a free address. If \
         it is meant to move, take it out of the node's network configuration, and add --force"
    )]
    AddressPresent { ip: IpAddr, interface: String },
    #[error(
        "{ip} is in use by the machine with the MAC address {mac}; choose a free address. If that is a router \
         with proxy ARP, add --force"
    )]
    AddressInUse { ip: IpAddr, mac: String },
    #[error(
        "the new address {ip} belongs on {interface}, which is down or has no carrier, so this node could not \
         run its group. Connect the interface first, or add --force"
    )]
    NoCarrier { ip: IpAddr, interface: String },
    #[error(
        "the `check=` of {service} connects to {ip}, which this change removes. Change the check too, or add \
         --force"
    )]
    ChecksRemovedAddress { service: String, ip: IpAddr },
    #[error("cannot check that the new addresses are free (--force skips this): {0}")]
    ProbeFailed(io::Error),
    #[error("heartbeats cannot use {link} (--force skips this): {error}")]
    LinkFails { link: LinkConfig, error: LinkError },
    #[error(
        "`public=` would send clients to {0}, which is not an address of this node (--force skips this)"
    )]
    ForeignPublicAddress(IpAddr),
    #[error("this node could not take the route of {group} (--force skips this): {error}")]
    RouteFails {
        group: String,
        error: ClientRouteError,
    },
    #[error(
        "every network link would change, so the nodes could lose contact. First add the new link and run \
         `systole apply`. Then remove the old link and run it again"
    )]
    NoCommonLink,
    #[error(
        "the new haresources has no group, so every service would stop. Restore the file, or add --allow-empty \
         if you mean that"
    )]
    NoGroups,
    #[error(
        "{0} has no service address, so its active node cannot reload. Make the edit on both nodes. Then run \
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
        "{0} is stopped or in maintenance, and a change of its first resource would start it. Make this change \
         after `systole group start` or `systole maintenance off`, or add --force"
    )]
    StartsPausedGroup(String),
    #[error(
        "a new `needs=` check fails, so this node could not run {group}: {reason}. Correct the check, first set \
         up what it tests, or add --force"
    )]
    CheckFails { group: String, reason: String },
    #[error("the new `check=` fails for {service}: {error}. Correct the check, or add --force")]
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
        "heartbeats from {0} arrive only on links that this change removes. Add or repair another link first, \
         or add --force"
    )]
    RemovesWorkingLinks(String),
    #[error(
        "{0} runs on this node, which the new `nodes=` excludes, so it would be stopped. Move it first with \
         `systole move`, or add --force"
    )]
    ExcludesActiveNode(String),
    #[error(
        "{group} would be stopped, because this node is not the leader by the new `follow=`: {reason}. Correct \
         the check, move the group to the leader first, or add --force"
    )]
    NotLeader { group: String, reason: String },
    #[error(
        "the peer is dead, so the groups run only by the vote of the current witness. Replace it when the peer \
         is back, or add --force"
    )]
    ReplacesNeededWitness,
    #[error(
        "the new witness is not usable: {0}. Correct its line, run `systole witness setup`, or add --force"
    )]
    WitnessFails(StoreError),
}

impl Obstacle {
    pub(super) fn is_accepted_by(&self, overrides: Overrides) -> bool {
        match self {
            Self::NotReady
            | Self::AddressPresent { .. }
            | Self::AddressInUse { .. }
            | Self::NoCarrier { .. }
            | Self::ChecksRemovedAddress { .. }
            | Self::RemovesWorkingLinks(_)
            | Self::ExcludesActiveNode(_)
            | Self::NotLeader { .. }
            | Self::ReplacesNeededWitness
            | Self::WitnessFails(_)
            | Self::ProbeFailed(_)
            | Self::LinkFails { .. }
            | Self::RouteFails { .. }
            | Self::ForeignPublicAddress(_)
            | Self::StartsPausedGroup(_)
            | Self::HealthCheckFails { .. }
            | Self::CheckFails { .. } => overrides.force,
            Self::NoGroups => overrides.allow_empty,
            Self::Errors
            | Self::NoCommonLink
            | Self::NoAddress(_)
            | Self::ChangesGroup(_)
            | Self::RunsInOtherGroup { .. }
            | Self::ReplicaNotReady => false,
        }
    }
}
