//! The wording of every event: its log lines, and its message for the history and
//! notifications.
//!
//! Users search their logs, so each log line in snapshots/events.txt must keep its wording up to
//! its explanatory tail. Many of these lines come from Heartbeat. The `notify` messages may be
//! reworded.

use super::{EventTexts, TemplateValues};
use systole_protocol::bridge::LogLevel;
use systole_protocol::time::{seconds, span};
use systole_types::Event::{self, *};
use systole_types::api::cause::GroupCause;
use systole_types::api::output::GroupChange::*;
use systole_types::api::output::MaintenanceStep::*;
use systole_types::api::output::{FenceStep, ReplicationChange, StandbyStep};
use systole_types::{ArpProbeResult, Assertion, NodeState, QuorumRule, RejectReason};

/// Defines `row`. Each entry has a pattern, extra template values, one or more `log LEVEL "line"`,
/// and at most one `notify "message"`. The first match wins, and the compiler rejects an event
/// without an entry.
macro_rules! table {
    ($names:pat => $($event:pat $(if $guard:expr)? $(, $name:ident = $value:expr)* =>
        $(log $level:ident $line:literal)+ $(notify $sentence:literal)?;)+) => {
        pub(super) fn row(event: &Event, $names: TemplateValues<'_>) -> EventTexts {
            match event {
                $($event $(if $guard)? => {
                    $(let $name = $value;)*
                    let people = None$(.or(Some(format!($sentence))))?;
                    EventTexts { log: vec![$((LogLevel::$level, format!($line))),+], people }
                })+
            }
        }
    };
}

const REPORT: &str =
    "Please keep the recording and this log, and report both to the authors of systole.";

table! { TemplateValues { me, pid, key, name, line, foreign, because, cause } =>
    // Events about this node's own state.
    LocalState { state: NodeState::Active } =>
        log Info "Comm_now_up(): updating status to active"
        log Info "Local status now set to: 'active'"
        notify "{me} is ready";
    LocalState { state }, state = state.as_str() => log Info "Local status now set to: '{state}'";
    GenerationRaised { generation }, generation = generation.0 =>
        log Warn "Heartbeat generation: {generation} (raised, because a peer remembers a higher value of this node's \
            start counter). No action is needed.";
    Stalled { for_ms }, time = seconds(*for_ms) =>
        log Warn "This node did not run for {for_ms} ms; the stall does not count towards any peer's failure timeout. \
            If this recurs, check for overload or a paused virtual machine."
        notify "{me} stalled for {time}";
    HandsDown =>
        log Error "The process that runs the resources ended; restarting it. If this recurs, look for the cause in \
            the lines above."
        notify "the process that manages the services on {me} exited and is being restarted; if this recurs, \
            check the log there";
    HandsUp => log Info "The process that runs the resources is ready.";
    RestartBegun { within_ms, lifetime_s }, s = within_ms / 1000 =>
        log Notice "This daemon ends to be started again within {s} s; services keep running, and their addresses stay \
             up for {lifetime_s} s."
        notify "the daemon of {me} is restarting; its services keep running";
    ShutdownBegun =>
        log Info "Heartbeat shutdown in progress. ({pid})"
        log Info "Giving up all HA resources."
        notify "Systole on {me} is stopping";
    ShutdownDone =>
        log Info "All HA resources relinquished."
        log Info "{me} Heartbeat shutdown complete.";
    ShutdownIncomplete { .. } =>
        log Error "{me} shuts down, but {key} could not be stopped and may still run here. No other node will start \
             it. Stop it manually, then start Systole here once, so that the peers learn that it has stopped."
        notify "{me} could not stop {name} before its daemon exited: stop it manually";
    AssertionFailed { rule, what }, instead = match rule {
        Assertion::S4 | Assertion::S7 => "The start was blocked, and will be retried when the peer is silent.",
        Assertion::S11 => "The message was not sent.",
        Assertion::M1 => "The move was refused.",
        Assertion::S12 => "Services keep running.",
    } =>
        log Error "BUG in systole (assertion {rule:?}): {what}. {instead} {REPORT}"
        notify "a safety check caught a bug in Systole; please report it: {what}";

    // Events about voluntary moves.
    MoveRefused { to, why, automatic: true, .. } =>
        log Warn "Move of {key} to {to} refused, and will be tried again: {why}"
        notify "{name} stays on {me} instead of moving to {to}: {why}";
    MoveRefused { to, why, .. } =>
        log Warn "Move of {key} to {to} refused: {why}"
        notify "the move of {name} to {to} was refused: {why}";
    MoveFailed { to, why, .. } =>
        log Error "Move of {key} to {to} failed: {why}"
        notify "the move of {name} to {to} failed: {why}";

    // Events about heartbeat links.
    MediumOpen { link } => log Info "Medium {link} is open.";
    MediumFailed { link, why } =>
        log Error "Medium {link} failed: {why}; retrying. Other links are not affected."
        notify "{me} cannot use link {link}: {why}. It keeps trying; unless the network is being restarted, check that device";
    Carrier { interface, carrier: true } =>
        log Info "Interface {interface} has a carrier again."
        notify "{interface} of {me} has a carrier again";
    Carrier { interface, carrier: false } =>
        log Warn "Interface {interface} has no carrier: check the cable and the switch port."
        notify "{interface} of {me} has no carrier: check the cable and the switch port";
    LinkUp { node, link } =>
        log Info "Link {node}:{link} up."
        notify "link {link} to {node} is up";
    LinkDead { node, link } =>
        log Warn "Link {node}:{link} dead."
        notify "link {link} to {node} is down; if {node} is running, check the cable and switch port";
    PingDead { node } =>
        log Warn "node {node}: is dead (no response to ping)"
        notify "ping node {node} does not answer; check that host and the network path to it";

    // Events about the other nodes.
    PeerState { node, state: NodeState::Active } =>
        log Info "Status update for node {node}: status active"
        notify "{node} is ready";
    PeerState { node, state }, state = state.as_str() => log Info "Status update for node {node}: status {state}";
    PeerDead { node, silent_ms }, time = seconds(*silent_ms) =>
        log Warn "node {node}: is dead (no heartbeat on any link for {silent_ms} ms)"
        notify "{node} is dead or unreachable: no heartbeat for {time}";
    PeerLeft { node } =>
        log Info "Received shutdown notice from '{node}'."
        notify "{node} was stopped";
    PeerRestarted { node, generation }, life = generation.0 =>
        log Info "Node {node} was started anew (generation {life}). The generation counts the starts of its daemon.";
    PeerRestarting { node, within_ms: Some(ms) }, s = ms / 1000 =>
        log Notice "Node {node} restarts its daemon and is back within {s} s: no failover until then."
        notify "the daemon of {node} is restarting; its services keep running";
    PeerRestarting { node, within_ms: None } => log Notice "Node {node} does not restart its daemon after all.";
    PeerReturned { node } =>
        log Crit "Cluster node {node} returning after partition."
        notify "{node} is reachable again after a network partition";
    LateBeat { node, interval_ms } => log Warn "Late heartbeat: Node {node}: interval {interval_ms} ms";
    PeerRefused { node, link, why: RejectReason::Key } =>
        log Error "Frames of node {node} arrive on {link} with another key than ours: the node is treated as alive. \
             Make authkeys identical on both nodes, then run `systole reload` where you changed it."
        notify "heartbeats from {node} on {link} fail authentication: make authkeys identical on both nodes";
    PeerRefused { node, link, why: RejectReason::Version } =>
        log Error "Frames of node {node} arrive on {link} with our key and cannot be read: the node is alive, but \
             runs an incompatible version. Install the same version on both nodes."
        notify "heartbeats from {node} on {link} cannot be read: install the same version on both nodes";
    PeerDeaf { node, deaf: true } =>
        log Error "Node {node} is heard but does not hear us: check its firewall (udpport), the cable, and the \
             addresses in the ucast lines."
        notify "{node} does not receive heartbeats from {me}: check its firewall and the cable";
    PeerDeaf { node, deaf: false } =>
        log Info "Node {node} hears us again."
        notify "{node} receives heartbeats from {me} again";
    ConfigurationDiffers { node } =>
        log Error "The files of node {node} differ from ours: compare ha.cf and haresources, then restart one side. \
                `systole diff` shows the differences; make the files match first."
        notify "the configuration of {node} differs from that of {me}; see: systole diff";
    OldGeneration { node, heard, known }, heard = heard.0, known = known.0 =>
        log Warn "Refused a frame of an older life of node {node} (generation {heard}, known {known}): a heartbeat \
            from before that node's last restart was ignored (the generation counts restarts). No action is needed \
            unless this recurs.";
    UnknownNode { node } =>
        log Error "Heard node '{node}', which no node line of ha.cf names, or our own name from elsewhere; ignored. \
                Check the node lines, and look for a cloned machine or another cluster with the same udpport and key.";

    // Events about quorum.
    Event::Rule { rule: QuorumRule::Majority, why } =>
        log Info "Quorum is enabled (2 of 3 votes needed): {why}."
        notify "quorum is enabled (2 of 3 votes needed): {why}";
    Event::Rule { why, .. } =>
        log Warn "Quorum is disabled, so it cannot prevent a split brain: {why}. For the cause, run `systole status` \
            on each node."
        notify "quorum is disabled, so it cannot prevent a split brain: {why}. For the cause, run `systole \
            status` on each node";
    StoreRolledBack { from, to } =>
        log Warn "The witness has lost writes: its sequence number went back from {from} to {to}. Systole is \
            repairing it. Service data is not affected; check whether the witness was restored from a backup."
        notify "the witness has lost writes (quorum records, not service data), possibly through a restore from \
            a backup; Systole is repairing it, and no action is needed";
    Event::Safeguard { check } if check.is_healthy(), subject = &check.subject =>
        log Info "Resolved: {subject} works again."
        notify "{subject} works again";
    Event::Safeguard { check }, subject = &check.subject, why = check.reason.as_deref().unwrap_or_default() =>
        log Warn "Failover is at risk, because {subject} does not count: {why}."
        notify "failover is at risk, because {subject} is not working: {why}";
    Suspended { over: false, .. } =>
        log Warn "{key}: this node was interrupted. The services keep running, but their addresses are removed until \
            the peer confirms that it has not taken over. If this lasts, check this node's network."
        notify "clients cannot reach {name} on {me}, which was cut off or stalled. Its service addresses return \
            once the peer confirms that it has not taken over. If this lasts, check the network of {me}";
    Suspended { over: true, .. } =>
        log Info "{key}: the peer does not run it, so the addresses are back."
        notify "the service addresses of {name} are restored on {me}, without a restart";
    Event::KeptWithoutQuorum { over: false, .. } =>
        log Warn "{key} keeps running without quorum, because only this node has its current data. Bring the peer or \
            the witness back before you restart this node or its daemon."
        notify "{name} keeps running on {me} without quorum, because only {me} has its current data";
    Event::KeptWithoutQuorum { over: true, .. } =>
        log Info "{key} no longer depends on its write grant to keep running."
        notify "{name} no longer depends on its write grant to keep running on {me}";
    QuorumLost { over: false } =>
        log Warn "Quorum lost: the service addresses are removed until it returns; the services keep running. Check \
            this node's connection to its peers and the witness."
        notify "{me} lost quorum and removed its service addresses; check its network";
    QuorumLost { over: true } =>
        log Info "Quorum regained: the service addresses are restored."
        notify "{me} regained quorum and restored its service addresses";

    // Events about replication and fencing.
    Event::Replication { node, number, change: ReplicationChange::Began, .. } =>
        log Info "{key} confirms writes alone until the copy on {node} follows (it commits without its replica until \
            that is in sync; write grant {number}). No action is needed."
        notify "{name} commits writes on {me} only, until the replica on {node} is in sync; no action is needed";
    Event::Replication { node, number, change: ReplicationChange::Alone, .. } =>
        log Warn "{key} has lost its copy on {node}, and confirms writes alone (running without a replica; write \
            grant {number}). It cannot fail over until the replica is back: check {node}."
        notify "{name} has lost its replica on {node}, so new writes are stored only on {me}, and {node} cannot \
            take over. Check `systole status` on {node}";
    Event::Replication { node, change: ReplicationChange::Complete, .. } =>
        log Info "The copy of {key} on {node} is complete."
        notify "the replica of {name} on {node} is in sync";
    Event::Replication { node, number, change: ReplicationChange::Overridden, .. } =>
        log Crit "{node} has seized the right to the data of {key} (right {number}): after this forced takeover, it \
            lacks the writes that were committed only on this node. Check whether you need to recover them."
        notify "{node} took over {name} by force, and lacks the writes that were committed only on {me}. Check \
            whether you need to recover them";
    Fence { node, step: FenceStep::Shooting } =>
        log Warn "Resetting node {node} (it is unreachable, and must be fenced before failover)"
        notify "{me} is fencing {node} (powering it off), because it is unreachable";
    Fence { node, step: FenceStep::Off } =>
        log Info "node {node} now reset (its fence device reports that it is off)"
        notify "{node} is fenced (powered off)";
    Fence { node, step: FenceStep::Failed { why } } =>
        log Error "Host {node} not reset! ({why}; retrying) Failover waits for fencing: check the fence device."
        notify "{node} could not be fenced, so failover is blocked: {why}. Check the fence device";

    // Events about peers that run Linux-HA Heartbeat. Like Heartbeat, log the sequence numbers
    // before and after the lost packets.
    PacketsLost { node, first, last },
    before = first.0.saturating_sub(1), after = last.0.saturating_add(1), count = after.saturating_sub(first.0) =>
        log Warn "{count} lost packet(s) for [{node}] [{before}:{after}]";
    PacketsComplete { node } => log Info "No pkts missing from {node}!";
    PacketGone { node, sequence }, number = sequence.0 => log Error "Irretrievably lost packet: node {node} seq {number}";
    Standby { step: StandbyStep::Asked, from, .. } => log Info "{from} wants to go standby [{key}]";
    Standby { step: StandbyStep::Agreed, to, .. } => log Info "standby: {to} can take our {key} resources";
    Standby { step: StandbyStep::Acquiring, from, .. } => log Info "standby: acquire [{key}] resources from {from}";
    Standby { step: StandbyStep::Acquired, .. } => log Info "Standby resource acquisition done [{key}].";
    Standby { step: StandbyStep::Completed, .. } => log Info "Other node completed standby takeover of {key} resources.";
    Standby { step: StandbyStep::NoReply, .. } => log Warn "No reply to standby request.  Standby request cancelled.";

    // Groups. User messages give the reason when a start or stop begins, and do not repeat it at
    // the end.
    Group { change: Acquiring, .. } if foreign =>
        log Info "Taking over resource group {key}"
        log Info "Acquiring resource group: {line}{because}"
        notify "{me} starts {name}{cause}";
    Group { change: Acquiring, .. } =>
        log Info "Acquiring resource group: {line}{because}"
        notify "{me} starts {name}{cause}";
    Group { change: Acquired, .. } if foreign =>
        log Info "Resource group {key} runs here now.{because}"
        notify "{name} runs on {me}";
    Group { change: Acquired, .. } =>
        log Info "Local Resource acquisition completed. ({key} runs here{cause})"
        notify "{name} runs on {me}";
    Group { change: Kept, .. } =>
        log Notice "Resource group {key} runs on here as it was; nothing was moved.{because}"
        notify "{name} keeps running on {me}{cause}";
    Group { change: Releasing, .. } =>
        log Info "Releasing resource group: {line}{because}"
        notify "{me} stops {name}{cause}";
    Group { change: Released, .. } =>
        log Info "Nothing of resource group {key} runs here any more.{because}"
        notify "{name} has stopped on {me}";
    Group { cause: Some(GroupCause::Restart), .. } =>
        log Notice "Restarting the services of resource group {key}.{because}"
        notify "an operator restarts {name} on {me}";
    Group { change: Restarting, .. } =>
        log Error "Resource group {key} failed here; restarting the failed resources.{because}"
        notify "{name} failed on {me} and is being restarted{cause}";
    Role { role, .. }, role = role.as_str() => log Info "Calling the hook of resource group {key} with `{role}`.";
    Group { change: Ready, .. } =>
        log Info "Resource group {key}: this node may take it.{because}"
        notify "{me} is ready to run {name}{cause}";
    Group { change: Unfit, .. } =>
        log Error "Resource group {key} cannot run here for now.{because} Fix the cause, then run: systole cleanup {key}"
        notify "{me} cannot run {name}{cause}";
    Group { change: LeftFailed, .. } =>
        log Error "Something of resource group {key} failed here.{because}"
        notify "{name} failed on {me}{cause}";
    Group { change: Retried, .. } =>
        log Info "Resource group {key} may run here again.{because}"
        notify "{name} may run on {me} again{cause}";
    Group { change: Failed, .. } =>
        log Error "Resource group {key} could not be started here.{because} Fix the cause, then run: systole cleanup \
             {key}"
        notify "{name} could not be started on {me}{cause}";
    Group { change: Blocked, .. } =>
        log Crit "Resource group {key} could not be stopped here; failover is blocked.{because} Stop it manually, \
             then run: systole cleanup {key}"
        notify "{name} could not be stopped on {me}, so failover is blocked{cause}";
    Group { change: Refused, .. } =>
        log Error "Nobody may run resource group {key} now.{because}"
        notify "{me} cannot safely start {name}{cause}";
    HeldDown { node, crashes, for_ms, .. }, s = for_ms.div_ceil(1000) =>
        log Warn "Node {node} went down {crashes} times while it held the group {line}: failback waits until that \
             node has been up for {s} s. To fail back now, run `systole takeover` there; once it is fixed, run \
             `systole cleanup` here."
        notify "failback of {name} is delayed, because {node} went down {crashes} times. Find out why in the \
            log of {node}";
    SplitBrain { node, we_keep: true, .. }, whose = if foreign { "foreign" } else { "our" } =>
        log Crit "Both machines own {whose} resources! (split brain: {key} also runs on {node}, which must stop it)"
        notify "split brain: {name} runs on both {me} and {node}; {node} stops it";
    SplitBrain { node, we_keep: false, .. }, whose = if foreign { "foreign" } else { "our" } =>
        log Crit "Both machines own {whose} resources! (split brain: {key} also runs on {node}, so this node stops it)"
        notify "split brain: {name} runs on both {me} and {node}; {me} stops it";

    // Events about service addresses.
    Event::ArpProbe { wire: ArpProbeResult::Silent, .. } => log Debug "No machine answers for the address of {key}.";
    Event::ArpProbe { wire: ArpProbeResult::Useless { why }, .. } =>
        log Warn "The wire cannot say who has the address of {key}, so failover works without an ARP probe: {why}.";
    Event::ArpProbe { wire: ArpProbeResult::Answered { address, by, .. }, held: true, .. } =>
        log Crit "{address} of {key} is here, but the machine {by} answers for it too: remove the address from that \
             host."
        notify "host {by} answers for {address}, a service address of {name}";
    Event::ArpProbe { wire: ArpProbeResult::Answered { address, by, .. }, held: false, .. } =>
        log Warn "The machine {by} answers for {address} of {key} (starting anyway, because of `probe warn`). Two \
            hosts will then use the address: remove it from that machine."
        notify "host {by} answers for {address}, a service address of {name}";
    AddressConflict { address, by, over: false } =>
        log Crit "{by} also answers for {address}, which is ours: remove the address from that host."
        notify "address conflict: host {by} also uses the service address {address}; remove it from that host";
    AddressConflict { address, by, over: true } =>
        log Info "{by} does not answer for {address} any more; the address conflict is resolved."
        notify "address conflict resolved: host {by} no longer uses {address}";
    ProxyArp { interface, by } =>
        log Warn "{by} on {interface} answers for addresses that nobody has (proxy ARP): ARP probes are useless \
             there, so failover relies on missing heartbeats alone. Disable proxy ARP on that host for this \
             network.";

    // Events about drained nodes and stopped groups.
    Drain { node, on: true, elsewhere: true } => log Notice "Node {node} is drained.";
    Drain { node, on: false, elsewhere: true } => log Notice "Node {node} is no longer drained.";
    Drain { node, on: true, .. } =>
        log Notice "Node {node} is drained."
        notify "{node} is drained, and runs groups only as the last resort";
    Drain { node, .. } =>
        log Notice "Node {node} is no longer drained."
        notify "{node} is no longer drained";
    GroupStop { on: true, elsewhere: true, .. } => log Notice "Group {key} must stay stopped.";
    GroupStop { on: false, elsewhere: true, .. } => log Notice "Group {key} may run again.";
    GroupStop { on: true, .. } =>
        log Notice "Group {key} must stay stopped."
        notify "an operator stops {name} on all nodes";
    GroupStop { .. } =>
        log Notice "Group {key} may run again."
        notify "{name} may run again";
    OverridesLifted { node } =>
        log Warn "All drains end and stopped groups start, because {node} runs a version that ignores both."
        notify "all drains end and stopped groups start, because {node} runs a version that ignores both";

    // Events about maintenance mode.
    Maintenance { step: Begun, left_ms, .. }, s = left_ms.div_ceil(1000), left = span(s * 1000) =>
        log Notice "Maintenance of {key} for {s} s: no restart, switchover or failover, even if a node dies.{because}"
        notify "maintenance of {name} for {left}{because}: NO failover, even if a node dies";
    Maintenance { step: EndsSoon, left_ms, .. }, s = left_ms.div_ceil(1000), left = span(s * 1000) =>
        log Notice "Maintenance of {key} ends in {s} s.{because}"
        notify "maintenance of {name} ends in {left}{because}; to extend it, run: systole maintenance on --for 1h";
    Maintenance { step: Ended, .. } =>
        log Notice "Maintenance of {key} is over: failover is enabled again, and stopped services will be \
             started.{because}"
        notify "maintenance of {name} is over{because}: stopped services will be started";
    Maintenance { step: Leaves, left_ms, .. }, s = left_ms.div_ceil(1000), left = span(s * 1000) =>
        log Notice "This daemon ends during maintenance: services keep running, and their addresses stay up for {s} s. \
             Start the daemon again before then."
        notify "{me} was stopped during maintenance; its services stay up unless it shuts down. Start its daemon again within {left}";
}
