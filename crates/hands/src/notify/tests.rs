//! Fixtures for the tests of notifications.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod chats;
mod delivery;
mod incidents;

use super::compose::{Notification, Situation};
use super::dispatch::QUEUE;
use super::*;
use crate::events::EventFormatter;
use systole_config::NotifyTarget as To;
use systole_drivers::http::HttpClient;
use systole_drivers::services::kinds::mailto::Mailer;
use systole_drivers::testing::{address, configuration};
use systole_observer::incidents::incident::{Incident, Symptom};
use systole_protocol::health::{ProblemCause, VerdictInput, verdict};
use systole_protocol::{Finding, NodeFindings, samples};
use systole_types::api::output::GroupChange;
use systole_types::{
    ClaimState, ClusterStatus, Event, Fitness, GroupId, NodeName, NodeState,
    UnknownLocation as Whereabouts,
};
use tokio::sync::mpsc::{UnboundedReceiver, channel, unbounded_channel};

const KEY: &str = "IPaddr2::192.168.1.236/24/eth0:0";

fn name(name: &str) -> NodeName {
    NodeName::new(name).unwrap()
}

fn group(change: GroupChange, why: &str) -> Event {
    Event::Group {
        group: GroupId::of_key(KEY),
        key: KEY.into(),
        change,
        why: why.into(),
        cause: None,
    }
}

fn formatter(me: &str) -> EventFormatter {
    let mut configuration = configuration(vec![vec![address(KEY)]]);
    configuration.core.me = name(me);
    configuration.groups[0].name = Some("shop".into());
    EventFormatter::new(&configuration)
}

/// Marks shop as down and failed on this node.
fn fails(status: &mut ClusterStatus) {
    let group = &mut status.groups[0];
    group.here = ClaimState::Idle;
    group.fitness = Fitness::Failed;
    group.active_nodes.clear();
    let other = status.nodes.iter().find(|node| !node.me).unwrap();
    match other.state {
        NodeState::Dead => {
            group.elsewhere = Some(Whereabouts::Unheard {
                nodes: vec![other.name.clone()],
            })
        }
        _ => group.unfit = vec![(other.name.clone(), Fitness::Failed)],
    }
}

fn runs_on(status: &mut ClusterStatus, node: &str) {
    let group = &mut status.groups[0];
    let here = if status.node == name(node) {
        ClaimState::Running
    } else {
        ClaimState::Idle
    };
    group.here = here;
    group.fitness = Fitness::Fit;
    group.elsewhere = None;
    group.active_nodes = vec![name(node)];
    group.unfit = Vec::new();
}

fn dead(status: &mut ClusterStatus) {
    status
        .nodes
        .iter_mut()
        .filter(|node| !node.me)
        .for_each(|node| node.state = NodeState::Dead);
}

/// Returns the anchors of the troubleshooting links.
fn links(notification: &Notification) -> Vec<&str> {
    notification
        .text
        .lines()
        .filter_map(|line| Some(line.split_once("/troubleshooting.md#")?.1))
        .collect()
}
