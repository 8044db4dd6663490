//! The entry point of the core: pass in one input, then poll the outputs until `SleepUntil`.
//!
//! This file fixes the order in which the rules run. Each rule lives in the module of the state
//! that it changes.

mod context;
mod legacy;
mod output_queue;
mod quorum;
mod replicas;

pub(crate) use context::{RuleContext, borrow_context};
pub(crate) use output_queue::OutputQueue;

use crate::clock::CoreClock;
use crate::group::ManagedGroup;
use crate::legacy::LegacyState;
use crate::node::overrides::OverrideState;
use crate::node::reload::ReloadState;
use crate::node::requests::OperatorRequests;
use crate::node::{
    self, HeartbeatSender, LifecycleStage, LocalIncarnation, LocalNetwork, MaintenanceState,
    PingNodes, before_first,
};
use crate::peer::{Peer, PeerProtocol, Peers};
use crate::quorum::QuorumState;
use crate::replica::{GrantPersistence, LocalReplica};
use serde::{Deserialize, Serialize};
use std::time::Duration;
use systole_guard::Guard;
use systole_types::NodeIdentity;
use systole_types::api::input::Input;
use systole_types::api::network::NetworkResponse;
use systole_types::api::output::{Event, Output};
use systole_types::message::NodeState;
use systole_types::names::{Generation, GroupId, Sequence};
use systole_types::settings::ClusterSettings;
use systole_types::time::Moment;
use systole_types::vote::NodeIndex;

/// One node's view of the cluster, and the state machine that makes its decisions.
///
/// A clone is fully independent, which lets the simulator branch a run.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Cluster {
    pub(crate) settings: ClusterSettings,
    pub(crate) incarnation: LocalIncarnation,
    pub(crate) clock: CoreClock,
    pub(crate) sender: HeartbeatSender,
    pub(crate) network: LocalNetwork,
    pub(crate) pings: PingNodes,
    pub(crate) peers: Peers,
    pub(crate) groups: Vec<ManagedGroup>,
    /// The state of the resource protocol with a legacy Heartbeat peer.
    pub(crate) legacy: Option<LegacyState>,
    pub(crate) requests: OperatorRequests,
    #[serde(default)]
    pub(crate) maintenance: MaintenanceState,
    #[serde(default)]
    pub(crate) overrides: OverrideState,
    #[serde(default)]
    pub(crate) quorum: QuorumState,
    #[serde(default)]
    pub(crate) grant_store: GrantPersistence,
    #[serde(default)]
    pub(crate) reloads: ReloadState,
    pub(crate) outbox: OutputQueue,
}

impl Cluster {
    /// Creates the state of a node that has just started: no heartbeat received, no resource
    /// inspected.
    pub fn new(settings: ClusterSettings, identity: NodeIdentity, now: Moment) -> Self {
        let others = settings.nodes.iter().filter(|n| **n != settings.me);
        let peers = others
            .map(|n| {
                (
                    n.clone(),
                    Peer::new(n.clone(), &settings.links, &identity, now),
                )
            })
            .collect();
        let replica = |copy| {
            LocalReplica::new(
                copy,
                NodeIndex::of(&settings.me, &settings.nodes),
                &identity.rights,
                now,
            )
        };
        let groups = settings
            .groups
            .iter()
            .map(|g| ManagedGroup::new(g.clone(), g.replica.map(replica), now))
            .collect();
        let before_first = before_first(identity.uuid, identity.generation, identity.sequence_seed);
        let mut outbox = OutputQueue::guarded_by(Guard::new(&settings, &identity.known));
        outbox.emit(Event::LocalState {
            state: NodeState::Up,
        });
        let clock = CoreClock::starting(now);
        clock.wake_now();
        Cluster {
            overrides: OverrideState::restored(&identity.overrides, &settings),
            quorum: QuorumState::remembered(identity.agreed),
            incarnation: LocalIncarnation::starting(identity, now),
            clock,
            sender: HeartbeatSender::starting(before_first, now),
            network: LocalNetwork::unopened(&settings.links, now),
            pings: PingNodes::starting(&settings.pings, now),
            peers,
            groups,
            legacy: None,
            requests: OperatorRequests::default(),
            maintenance: MaintenanceState::default(),
            grant_store: GrantPersistence::default(),
            reloads: ReloadState::default(),
            outbox,
            settings,
        }
    }

    /// Processes one input. Drain [`Cluster::poll`] before the next one.
    ///
    /// If `now` is earlier than the time of the previous input, that time is used instead.
    pub fn handle(&mut self, now: Moment, input: Input) {
        self.clock.now = self.clock.now.max(now);
        if self.incarnation.has_ended() {
            return;
        }
        if self.take_in(input) {
            self.clock.clear_alarm();
            self.reconcile();
        }
    }

    /// Updates the state with an input. Returns false if it was ignored, so that no rule needs to run.
    fn take_in(&mut self, input: Input) -> bool {
        self.outbox.guard.record_input(self.clock.now, &input);
        if node::changes_beat(&self.groups, &input) {
            self.sender.send_now();
        }
        match input {
            Input::Received { link, message } => {
                return self.receive_message(&link, message);
            }
            Input::Refused {
                link,
                node,
                why,
                placed,
            } => self.on_rejected_frame(link, &node, why, placed),
            Input::Unreachable { link } => self.on_port_unreachable(&link),
            Input::LinkChanged { link, open, why } => self.link_changed(link, open, why),
            Input::CarrierChanged { interface, carrier } => {
                self.carrier_changed(interface, carrier)
            }
            Input::Power { link, power } => self.power_changed(&link, power),
            Input::Placed { group, placement } => self.on_placement_changed(group, placement),
            Input::LeaderChecked { group, lead, said } => self.on_leader_check(group, lead, said),
            Input::NodeChecked {
                group,
                failures,
                reason,
            } => self.on_node_checks(group, failures, reason),
            Input::ReadinessChecked { group, readiness } => self.on_readiness(group, readiness),
            Input::MoveStepped {
                group,
                task,
                report,
            } => self.on_move_step(group, task, report),
            Input::Pinged { node } => self.pinged(&node),
            Input::HandsUp { found } => self.hands_up(&found),
            Input::HandsDown => self.hands_down(),
            Input::Reconfigure(change) => self.reconfigure(*change),
            Input::GroupRemoving { group } => self.on_group_removing(group),
            Input::GroupRemoved { group } => self.on_group_removed(group),
            Input::ResourceFailed { group, why } => self.resource_failed(group, &why),
            Input::ResourceStopped { group, why } => self.resource_stopped(group, &why),
            Input::OverridesWritten { overrides } => self.overrides.on_written(&overrides),
            Input::StillFailing { group, why } => self.still_failing(group, &why),
            Input::MemberRestarting { group, why } => self.member_restarting(group, why),
            Input::DiskHangs { group, why } => self.on_hung_disk(group, why),
            Input::EndedAfterAll { group } => self.on_blocked_group_exited(group),
            Input::JobDone { id, group, outcome } => self.job_done(id, group, outcome),
            Input::Requested { id, request } => self.on_request(id, request),
            Input::Stalled { for_ms } => self.stalled(Duration::from_millis(for_ms)),
            Input::Reply(NetworkResponse::Probed { group, result: arp }) => {
                self.on_arp_result(group, arp)
            }
            Input::Reply(NetworkResponse::HostChecked {
                node,
                result: host_probe,
            }) => self.on_host_check_result(&node, host_probe),
            Input::Reply(NetworkResponse::Outside { interface, hosts }) => self
                .network
                .on_neighbour_results(interface, hosts, &mut self.sender),
            Input::Reply(NetworkResponse::HostProbe { echo, node }) => {
                self.on_host_probe_change(node.as_ref(), echo)
            }
            Input::Reply(NetworkResponse::ArpTested(test)) => self.arp_tested(test),
            Input::Reply(NetworkResponse::Neighbours { node, any }) => {
                self.on_neighbours_known(&node, any)
            }
            Input::Reply(NetworkResponse::Store { answer }) => self.quorum.on_store_response(
                borrow_context!(self),
                answer,
                &mut self.sender,
                &mut self.outbox,
            ),
            Input::Reply(NetworkResponse::Challenged { result }) => self
                .quorum
                .on_challenge_result(borrow_context!(self), result),
            Input::Reply(NetworkResponse::Grant {
                group: replica,
                latest_term: line,
            }) => self.on_witness_term(replica, line),
            Input::Reply(NetworkResponse::Fenced { node, off }) => self.on_fence_result(node, off),
            Input::GrantsWritten { records } => self.records_written(&records),
            Input::ReplicaObserved {
                group,
                observation: link_state,
            } => self.on_replica_observation(group, link_state),
            Input::RuleWritten { agreed } => {
                self.quorum
                    .rule_written(borrow_context!(self), agreed, &mut self.outbox)
            }
            Input::Gaps { node, observed } => self.remember_gaps(&node, observed),
            Input::MaintenanceLoaded { pause } => self.merge_maintenance(pause),
            Input::RanBeforeBoot { groups } => self.remember_groups(&groups),
            Input::PeersRemembered { nodes } => self.remember_peers(&nodes),
            Input::AddressesExpired => self.on_addresses_expired(),
            Input::AdvanceHeartbeats { by } => self.sender.advance_schedule(by),
            Input::Batch(reports) => {
                for report in reports.into_iter().filter(Input::is_group_report) {
                    self.take_in(report);
                }
            }
            Input::Tick => self.clock.stalls.draining = false,
        }
        true
    }

    /// Runs all rules after an input. Each phase reads what the earlier ones have decided, so their
    /// order is part of the behaviour.
    fn reconcile(&mut self) {
        self.update_membership();
        self.update_permissions();
        self.place_groups();
        self.schedule_probes();
        self.finish_moves();
        self.request_permissions();
        self.advance_lifecycle();
        if !self.incarnation.has_ended() {
            self.send_messages();
        }
    }

    /// Decides which links, peers and ping nodes are alive. It comes first, because every other
    /// rule depends on that.
    fn update_membership(&mut self) {
        self.network.watch(self.clock.now);
        self.detect_failures();
        self.reconcile_connectivity();
        self.detect_pings();
        self.report_one_way_peers();
        self.report_rejected_frames();
        self.update_local_state();
    }

    /// Updates maintenance and the quorum lease (the time-limited permission to run groups), so
    /// that no group starts or runs on an expired permission. Maintenance comes first, because it
    /// exempts groups from the lease.
    fn update_permissions(&mut self) {
        self.reconcile_maintenance();
        self.reconcile_overrides();
        self.reconcile_quorum();
    }

    /// Starts and stops groups. With a legacy peer, its protocol first decides which groups this
    /// node may hold.
    fn place_groups(&mut self) {
        self.reconcile_legacy();
        self.reconcile_groups();
        if self.legacy_peer().is_some() {
            // A start or stop may advance the legacy protocol, which in turn may move groups.
            self.reconcile_legacy();
            self.reconcile_groups();
        }
    }

    /// Schedules the probes. Runs after `place_groups`, as the groups wanted or run here determine
    /// what to probe.
    fn schedule_probes(&mut self) {
        self.update_host_probes();
        self.request_host_checks();
        self.update_neighbour_probes();
        self.start_arp_probes();
    }

    /// Answers operators' move commands. Runs before `request_permissions`, so a failed command
    /// causes no fencing.
    fn finish_moves(&mut self) {
        self.answer_override_requests();
        if self.reconcile_requests() {
            // A failed command cancels its move. Update the groups, so the next heartbeat does not
            // request it.
            self.reconcile_groups();
        }
    }

    /// Requests what this node needs to run its groups: permission to write without a replica,
    /// fencing, and quorum votes. Replicas come before fencing, because a pending request to write
    /// alone can be the reason to fence.
    fn request_permissions(&mut self) {
        self.reconcile_replicas();
        self.reconcile_fencing();
        self.quorum
            .request_votes(borrow_context!(self), &mut self.sender, &mut self.outbox);
    }

    /// Completes a restart, a maintenance request or a shutdown. Runs late, to see all pending jobs
    /// and disk writes.
    fn advance_lifecycle(&mut self) {
        self.reconcile_restart();
        self.reconcile_maintenance_request();
        self.finish_shutdown();
    }

    /// Sends the messages that are due. Runs last, so that one heartbeat carries all changes made
    /// by an input.
    fn send_messages(&mut self) {
        self.request_retransmissions();
        self.request_peer_heartbeat();
        self.send_due_heartbeats();
    }

    /// Returns the next output, or `SleepUntil` when there is nothing more to do.
    pub fn poll(&mut self) -> Output {
        self.outbox
            .next(self.clock.now)
            .unwrap_or_else(|| Output::SleepUntil(self.clock.alarm()))
    }

    pub(crate) fn keepalive(&self) -> Duration {
        self.settings.timing.keepalive()
    }

    pub(crate) fn deadtime(&self) -> Duration {
        self.settings.timing.deadtime()
    }

    /// Returns this node's generation, a number that grows with each start. It is raised if a peer
    /// has seen a higher one.
    pub fn generation(&self) -> Generation {
        self.incarnation.identity.generation
    }

    /// Returns the sequence number of the newest heartbeat sent.
    ///
    /// An older heartbeat in [`Output::Send`] is a retransmission, and must not replace the newest
    /// one in a send queue.
    pub fn newest_beat(&self) -> Sequence {
        self.sender.newest_beat
    }

    /// Returns whether this node has announced its shutdown, or has already finished.
    pub fn has_announced_shutdown(&self) -> bool {
        matches!(
            self.incarnation.stage,
            LifecycleStage::Lingering { .. } | LifecycleStage::Ended
        )
    }

    /// Returns whether all peers run Systole. If so, none of them will request a retransmission.
    pub fn all_peers_run_systole(&self) -> bool {
        self.peers
            .values()
            .all(|p| p.incarnation.protocol == PeerProtocol::Systole)
    }

    pub(crate) fn emit(&mut self, event: Event) {
        self.sender.note(&event);
        self.outbox.emit(event);
    }

    pub(crate) fn index_of(&self, id: GroupId) -> Option<usize> {
        self.context().index_of(id)
    }
}

#[cfg(test)]
mod tests;
