//! Fence devices. One task per peer executes the core's fence requests, and polls the devices in between.

mod agent;
mod error;
mod evidence;
mod http;
mod keeper;
mod program;
mod secrets;
mod stonith;
pub mod switch;
mod switch_tests;
#[cfg(test)]
mod tests;

pub use error::FenceError;

use super::asks::Request;
use super::task::{Locked, Task};
use super::work::Report;
use crate::protocol::{Fencing, Finding, FindingKind};
use evidence::Evidence;
use keeper::{Keeper, Pace};
use std::collections::BTreeMap;
use std::path::Path;
use switch::Switch;
use switch_tests::SwitchTests;
use systole_config::Configuration;
use systole_core::readiness::Check;
use systole_core::{Input, NodeName, Reply};
use tokio::sync::mpsc::{Sender, UnboundedSender, channel};

/// The queue length per peer. The core sends one request at a time, and another only after a timeout.
const QUESTIONS: usize = 4;

/// The fence tasks for all peers.
#[derive(Debug)]
pub struct Fences {
    keepers: BTreeMap<NodeName, (Sender<bool>, Task)>,
    tested: Tested,
    reports: UnboundedSender<Report>,
}

/// The health of all fence devices, for the status.
#[derive(Debug, Clone, Default)]
pub struct Tested(Vec<Locked<Evidence>>);

impl Tested {
    /// Returns the status of each device in use.
    pub fn told(&self) -> Vec<Fencing> {
        self.0.iter().filter_map(|evidence| evidence.lock().told()).collect()
    }

    /// Returns the readiness check of each device in use.
    pub fn checks(&self) -> Vec<Check> {
        self.0.iter().filter_map(|evidence| evidence.lock().check()).collect()
    }
}

impl Fences {
    /// Starts the tasks, which poll their devices immediately. `asker` is used to request the cluster status.
    pub fn start(
        configuration: &Configuration,
        state_dir: &Path,
        asker: &Sender<Request>,
        reports: &UnboundedSender<Report>,
    ) -> Fences {
        for line in &configuration.idle_fence_lines {
            let text = format!(
                "the fence device in line {line} of ha.cf names no node of this cluster, so it is never used. \
                 Run: systole check"
            );
            let _ = reports.send(Report::Found(Finding::new(FindingKind::FenceLine.of(line), text)));
        }
        for finding in configuration.core.nodes.iter().filter_map(|node| only_a_board(configuration, node)) {
            let _ = reports.send(Report::Found(finding));
        }
        Fences::paced(configuration, state_dir, asker, reports, Pace::of(&configuration.core.timing))
    }

    fn paced(
        configuration: &Configuration,
        state_dir: &Path,
        asker: &Sender<Request>,
        reports: &UnboundedSender<Report>,
        pace: Pace,
    ) -> Fences {
        let mut fences = Fences { keepers: BTreeMap::new(), tested: Tested::default(), reports: reports.clone() };
        for node in configuration.core.nodes.iter().filter(|node| **node != configuration.core.me) {
            let switches = Switch::all_of(configuration, node);
            if !switches.is_empty() {
                let with_evidence = |(switch, number)| {
                    let evidence = Locked::new(Evidence::new(node, number, &switch));
                    (switch, evidence)
                };
                let devices: Vec<_> = switches.into_iter().zip(1..).map(with_evidence).collect();
                fences.tested.0.extend(devices.iter().map(|(_, evidence)| evidence.clone()));
                let switch_tests = SwitchTests::new(configuration, node, &devices, state_dir, reports.clone());
                let keeper = Keeper::new(node, devices, asker.clone(), reports.clone(), pace);
                let (ask, questions) = channel(QUESTIONS);
                fences.keepers.insert(node.clone(), (ask, Task::spawn(keeper.serve(switch_tests, questions))));
            }
        }
        fences
    }

    /// Fences the node if `shoot` is set, otherwise only checks whether it is off. Each request gets exactly one reply.
    pub fn ask(&self, node: NodeName, shoot: bool) {
        let why = match self.keepers.get(&node).map(|(keeper, _)| keeper.try_send(shoot)) {
            Some(Ok(())) => return,
            Some(Err(_)) => FenceError::Busy,
            None => FenceError::NoDevice,
        };
        let _ = self.reports.send(answer(node, Err(why)));
    }

    /// Returns a live view of the devices' health.
    pub fn tested(&self) -> Tested {
        self.tested.clone()
    }
}

/// Returns a remark if a peer's only fence device is its BMC.
fn only_a_board(configuration: &Configuration, node: &NodeName) -> Option<Finding> {
    let mut fences = configuration.fences.iter().filter(|fence| fence.node == *node).peekable();
    if *node == configuration.core.me || fences.peek().is_none() || !fences.all(|fence| fence.device.is_board()) {
        return None;
    }
    let text = format!(
        "the only fence device of {node} is its BMC. If both lose power, failover waits for `systole takeover \
         --now`: add a second fence line for a switched plug"
    );
    Some(Finding { remark: true, ..Finding::new(FindingKind::Bmc.of(node), text) })
}

fn answer(node: NodeName, off: Result<(), FenceError>) -> Report {
    let off = off.map_err(|error| error.to_string());
    Report::News(Input::Reply(Reply::Fenced { node, off }))
}
