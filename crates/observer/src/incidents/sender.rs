//! Chooses the node that reports an incident. The others wait, and send the notification themselves
//! unless they get a receipt for its delivery.

use super::incident::Incident;
use super::outage::server;
use systole_protocol::FindingKind;
use systole_protocol::health::ProblemCause;
use systole_types::status::NodeStatus;
use systole_types::{ClusterStatus, GroupId, NodeName, NodeState};

/// Returns the number of head starts that this node leaves to its peers. The active node goes first,
/// unless it has missed a part of the incident.
pub fn turn(incident: &Incident, status: &ClusterStatus) -> u64 {
    let can_send = |node: &&NodeStatus| {
        node.me
            || node.state == NodeState::Active
                && node.systole == Some(true)
                && node.hears_us != Some(false)
    };
    let senders: Vec<_> = status
        .nodes
        .iter()
        .filter(can_send)
        .map(|node| &node.name)
        .collect();
    if incident.is_local() || senders.len() < 2 {
        return 0;
    }

    let concerned = status.groups.iter().filter(|group| {
        incident.interrupted.contains_key(&group.key) || incident.down.contains_key(&group.key)
    });
    let active = concerned
        .chain(&status.groups)
        .find_map(|group| server(group, status));
    let mut order = senders;
    order.sort_by_key(|node| Some(*node) != active);
    let position = order
        .iter()
        .position(|node| **node == status.node)
        .unwrap_or(0);

    let has = |cause: ProblemCause| incident.has_cause(|known| *known == cause);
    let is_new = has(ProblemCause::NodeStarting(status.node.clone())) && !saw_peer_leave(incident);
    let was_away =
        incident.down.is_empty() && (is_new || has(ProblemCause::CutOff(status.node.clone())));
    (position + if was_away { order.len() } else { 0 }) as u64
}

/// Released versions know the states `down` and `back` of a group's key.
fn receipt(state: &str, subject: &str) -> u32 {
    GroupId::of_key(&format!("{state} {subject}")).0
}

fn receipt_of_cause(cause: &ProblemCause) -> u32 {
    let subject = match cause {
        // The rest of the key may name the other node.
        ProblemCause::Finding(key) => key.split(':').next().unwrap_or_default().to_owned(),
        _ => serde_json::to_string(cause).unwrap_or_default(),
    };
    receipt("cause", &subject)
}

fn saw_peer_leave(incident: &Incident) -> bool {
    incident
        .has_cause(|cause| cause.is_lost_contact() || matches!(cause, ProblemCause::NodeStopped(_)))
}

/// Returns the receipts of an incident's end. A peer's end stands in for it only if it has them all,
/// so that a lesser incident cannot swallow the all-clear.
fn receipts_of_end(incident: &Incident) -> Vec<u32> {
    let mut all = vec![receipt("over", "incident")];
    if saw_peer_leave(incident) {
        all.push(receipt("over", "absence"));
    }
    if saw_peer_leave(incident) || incident.has_fault() {
        all.push(receipt("over", "fault"));
    }
    all
}

/// Returns the receipts that tell the peers what a notification of the incident has said.
pub fn receipts(incident: &Incident) -> Vec<u32> {
    let mut all: Vec<u32> = incident
        .active()
        .map(|symptom| receipt_of_cause(&symptom.cause))
        .collect();
    all.extend(incident.down.keys().map(|key| receipt("down", key)));
    let recovered = incident
        .interrupted
        .keys()
        .filter(|key| !incident.down.contains_key(*key));
    all.extend(recovered.map(|key| receipt("back", key)));
    let is_shared = !incident.is_local() || incident.has_cause(ProblemCause::is_after_effect);
    if incident.is_closed && is_shared {
        all.extend(receipts_of_end(incident));
    }
    all
}

/// A failed `needs=` or `prefers=` check is a finding on its own node, and makes that node unfit in the eyes
/// of all. One notification covers both.
fn cover_node_checks(incident: &mut Incident) {
    let unfit = incident
        .symptoms
        .iter()
        .filter(|it| matches!(it.cause, ProblemCause::NodeUnfit { .. }));
    let announced: Vec<bool> = unfit.map(|symptom| symptom.is_announced).collect();
    if announced.is_empty() || announced.contains(&false) {
        return;
    }
    for symptom in &mut incident.symptoms {
        if matches!(&symptom.cause, ProblemCause::Finding(key) if FindingKind::NodeCheck.has_key(key))
        {
            symptom.is_announced = true;
        }
    }
}

/// Only the active node may know that a group has failed and come back there, as during maintenance.
fn has_unreported_outage(incident: &Incident, me: &NodeName) -> bool {
    let mut outages = incident.interrupted.values();
    incident.recovered_ms.is_some()
        && outages.any(|outage| outage.to == *me && outage.from.as_ref() == Some(me))
}

/// Marks what a peer has reported as announced.
pub fn apply_receipts(incident: &mut Incident, me: &NodeName, now_ms: u64, receipts: &[u32]) {
    let has = |state, key: &String| receipts.contains(&receipt(state, key));
    let mut is_mentioned = false;
    for symptom in &mut incident.symptoms {
        let is_shared = !symptom.cause.is_local() && symptom.cause != ProblemCause::Other;
        if is_shared && receipts.contains(&receipt_of_cause(&symptom.cause)) {
            symptom.is_announced = true;
            is_mentioned = true;
        }
    }
    cover_node_checks(incident);
    for key in incident.down.keys().filter(|key| has("down", key)) {
        incident.announced_down.insert(key.clone(), now_ms);
        is_mentioned = true;
    }

    // A peer that calls a running group down has made the client's request, and will report the end.
    let mut recovered = incident
        .interrupted
        .keys()
        .filter(|key| !incident.down.contains_key(*key));
    let knows_outage = recovered.any(|key| has("back", key) || has("down", key));
    if knows_outage {
        incident.recovered_ms = None;
        incident.announced_down.retain(|key, _| !has("back", key));
    }
    if is_mentioned || knows_outage {
        incident.notifications = incident.notifications.max(1);
    }
    let has_ended = !has_unreported_outage(incident, me)
        && receipts_of_end(incident)
            .iter()
            .all(|one| receipts.contains(one));
    let is_only_outage = !incident.has_fault() && !saw_peer_leave(incident);
    if knows_outage && is_only_outage || has_ended && !incident.is_local() {
        incident.ended_by_peer_ms = Some(now_ms);
    }
}
