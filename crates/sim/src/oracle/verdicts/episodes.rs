//! The events whose reports are checked. Each begins and ends with a fine status on both nodes.

use super::{Audience, Checked, GROUP, PROBE_TIME, REQUEST_TIME, STEP};
use crate::clock::{MS, SECOND};
use crate::oracle::ready::FINDING_TIME;
use crate::oracle::{Invariant, InvariantViolation};
use crate::run::nanos;
use crate::script::SimAction;
use crate::world::SimWorld;
use systole_protocol::health::ProblemCause;
use systole_protocol::{Finding, FindingKind};
use systole_types::ClusterRequest;

/// The group's home, and its standby.
const ACTIVE: usize = 0;
const STANDBY: usize = 1;
/// The time for the first comparison with an inventory and its confirmation, or for any start or recovery.
const LONG: u64 = 80 * SECOND;
/// The time in which either node reports the end of an incident.
const NOTIFICATION_TIME: u64 = 65 * SECOND;

/// Something that happens to a healthy pair.
#[derive(Debug, Clone)]
pub enum Episode {
    /// A fault lasts through some disturbances, and is then repaired.
    Hidden {
        fault: HiddenFault,
        in_maintenance: bool,
        disturbances: Vec<Disturbance>,
    },
    /// A move begins to a standby that has lost a mount, and whose first inventory is this late.
    EarlyMove { delay_ms: u64 },
    /// A service crashes, perhaps this long after the standby has returned from a power failure.
    Crash {
        is_worker: bool,
        after_reboot_ms: Option<u64>,
    },
    /// `systole apply` edits the group, and each of its steps takes this long.
    Change { step_ms: u64 },
}

/// A fault that heartbeats do not reveal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HiddenFault {
    BrokenConfiguration,
    MissingMount,
    ClosedPort,
}

/// An event that repairs nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Disturbance {
    Restart {
        node: usize,
    },
    Reload {
        node: usize,
    },
    Maintenance,
    /// The active node loses power, and returns.
    Failover,
}

/// Boots a pair with one group, and plays the episode after it has been fine for `quiet_ms`.
pub fn check_episode(
    world: &mut SimWorld,
    quiet_ms: u64,
    episode: &Episode,
) -> Result<(), InvariantViolation> {
    world.is_watched = true;
    world.trace(|_| format!("{episode:?}"));
    for node in [ACTIVE, STANDBY] {
        world.nodes[node].resources[GROUP].faults.loses_inventories =
            matches!(episode, Episode::EarlyMove { .. });
        world.act(&SimAction::Boot { node });
    }
    let mut audience = Audience::new(world);
    audience.recover()?;
    audience.pass(quiet_ms * MS)?;

    match episode {
        Episode::Hidden {
            fault,
            in_maintenance,
            disturbances,
        } => audience.outlast(*fault, *in_maintenance, disturbances),
        Episode::EarlyMove { delay_ms } => audience.move_early(delay_ms * MS),
        Episode::Crash {
            is_worker,
            after_reboot_ms,
        } => audience.crash(*is_worker, *after_reboot_ms),
        Episode::Change { step_ms } => audience.change(step_ms * MS),
    }?;
    audience.recover()
}

impl Audience<'_> {
    fn recover(&mut self) -> Checked {
        let is_fine = self.wait(LONG, Self::is_fine)?;
        self.demand(
            Invariant::O2,
            is_fine,
            "a problem is reported without a fault",
        )
    }

    fn command(&mut self, request: ClusterRequest) {
        self.world.act(&SimAction::Command {
            node: ACTIVE,
            request,
        });
    }

    fn begin_maintenance(&mut self) {
        self.command(ClusterRequest::Maintain {
            groups: Vec::new(),
            for_ms: Some(600_000),
            why: String::new(),
        });
    }

    fn cut_power(&mut self, node: usize) -> Checked {
        let length = 2 * nanos(self.world.plan.timing().deadtime()) + 5 * SECOND;
        self.world.act(&SimAction::PowerCut {
            node,
            back_ms: Some(length / MS),
        });
        self.pass(length + SECOND)
    }

    /// Returns the node that must report the fault, the kind of its finding, and the time for that.
    fn set_fault(&mut self, fault: HiddenFault, is_on: bool) -> (usize, FindingKind, u64) {
        let faults = &mut self.world.nodes[STANDBY].resources[GROUP].faults;
        match fault {
            HiddenFault::BrokenConfiguration => {
                faults.preflight_fails = u32::from(is_on);
                (STANDBY, FindingKind::ServicePreflight, FINDING_TIME)
            }
            HiddenFault::MissingMount => {
                faults.lacks_mount = is_on;
                (STANDBY, FindingKind::MissingMount, LONG)
            }
            HiddenFault::ClosedPort => {
                self.world.nodes[ACTIVE].resources[GROUP]
                    .faults
                    .port_refuses = u32::from(is_on);
                (ACTIVE, FindingKind::ServiceProbe, PROBE_TIME)
            }
        }
    }

    fn outlast(
        &mut self,
        fault: HiddenFault,
        in_maintenance: bool,
        disturbances: &[Disturbance],
    ) -> Checked {
        self.allowance = PROBE_TIME;
        if in_maintenance {
            self.begin_maintenance();
        }
        let (node, kind, limit) = self.set_fault(fault, true);
        let is_found = self.wait(limit, |it| it.has_finding(node, kind) == Some(true))?;
        let rule = if in_maintenance {
            Invariant::O4
        } else {
            Invariant::O1
        };
        self.demand(rule, is_found, "a fault is not found in time")?;
        self.pass(2 * REQUEST_TIME)?;

        for disturbance in disturbances {
            self.disturb(*disturbance)?;
            let has_ended =
                self.wait(PROBE_TIME, |it| it.has_finding(node, kind) == Some(false))?;
            self.demand(
                Invariant::O2,
                !has_ended,
                "a finding has ended before its fault",
            )?;
        }
        self.command(ClusterRequest::EndMaintenance);
        self.set_fault(fault, false);
        Ok(())
    }

    fn disturb(&mut self, disturbance: Disturbance) -> Checked {
        self.command(ClusterRequest::EndMaintenance);
        self.pass(SECOND)?;
        match disturbance {
            Disturbance::Restart { node } => self.world.act(&SimAction::KillHands { node }),
            Disturbance::Reload { node } => self.world.configure_observer(node, true),
            Disturbance::Maintenance => self.begin_maintenance(),
            Disturbance::Failover => self.cut_power(ACTIVE)?,
        }
        Ok(())
    }

    fn move_early(&mut self, delay: u64) -> Checked {
        self.set_fault(HiddenFault::MissingMount, true);
        let is_named = self.reports.iter().flatten().all(|it| it.awaits_comparison);
        self.demand(
            Invariant::O1,
            is_named,
            "the missing comparison is not named",
        )?;

        let group = self.world.plan.groups()[GROUP].key.clone();
        let node = self.world.nodes[STANDBY].name.clone();
        self.command(ClusterRequest::Move { group, node });
        self.pass(delay)?;
        self.world.nodes[STANDBY].resources[GROUP]
            .faults
            .loses_inventories = false;
        let has_moved = self.wait(10 * SECOND, |it| {
            it.world.active_node(GROUP) != Some(ACTIVE)
        })?;
        self.demand(
            Invariant::O1,
            !has_moved,
            "the group has moved to a node that was never compared",
        )?;
        self.set_fault(HiddenFault::MissingMount, false);
        Ok(())
    }

    /// Waits for the notification of the cluster's start, and forgets all that the client has seen.
    fn begin_afresh(&mut self) -> Checked {
        self.wait(NOTIFICATION_TIME, |it| {
            it.notifications.iter().any(|incident| incident.is_closed)
        })?;
        self.notifications.clear();
        self.outage = 0;
        Ok(())
    }

    fn crash(&mut self, is_worker: bool, after_reboot_ms: Option<u64>) -> Checked {
        self.begin_afresh()?;
        if let Some(pause_ms) = after_reboot_ms {
            self.cut_power(STANDBY)?;
            self.recover()?;
            self.pass(pause_ms * MS)?;
        }
        self.world.nodes[ACTIVE].resources[GROUP]
            .faults
            .fails_in_worker = is_worker;
        self.world.service_fails(ACTIVE, GROUP);
        self.recover()?;
        self.pass(NOTIFICATION_TIME)?;

        let mut reported = 0;
        let mut has_wrong_cause = false;
        for incident in self
            .notifications
            .iter()
            .filter(|it| !it.down.is_empty() || !it.interrupted.is_empty())
        {
            has_wrong_cause |= !incident
                .lead()
                .is_some_and(|it| matches!(it.cause, ProblemCause::ServiceFailed(_)));
            if incident.is_closed {
                reported += incident
                    .interrupted
                    .values()
                    .map(|it| it.length_ms * MS)
                    .sum::<u64>();
            }
        }
        self.demand(
            Invariant::O5,
            !has_wrong_cause,
            "the outage of a crash has another cause",
        )?;
        let what = format!("the client has seen an outage of {} ms", self.outage / MS);
        let is_invented = self.outage == 0
            && self
                .notifications
                .iter()
                .any(|it| !it.interrupted.is_empty());
        self.demand(
            Invariant::O5,
            reported.abs_diff(self.outage) <= 2 * STEP && !is_invented,
            &what,
        )
    }

    /// Plays what the observers see of `systole apply`: its transaction, new files, and a reload of each node.
    fn change(&mut self, step: u64) -> Checked {
        self.begin_afresh()?;
        let open = Finding {
            remark: true,
            ..Finding::new(FindingKind::OpenChange, "`systole apply` is in progress")
        };
        let unapplied = Finding::new(FindingKind::Configuration, "haresources was changed");
        for node in [STANDBY, ACTIVE] {
            self.set_finding(node, &open, true);
        }

        for node in [STANDBY, ACTIVE] {
            self.set_finding(node, &unapplied, true);
            self.demand_one_line(step)?;
            self.world.configure_observer(node, true);
            self.set_finding(node, &unapplied, false);
            self.demand_one_line(step)?;
        }

        for node in [STANDBY, ACTIVE] {
            self.set_finding(node, &open, false);
        }
        self.pass(NOTIFICATION_TIME)?;
        self.demand(
            Invariant::O6,
            self.notifications.is_empty(),
            "a harmless change is notified",
        )
    }

    fn set_finding(&mut self, node: usize, finding: &Finding, is_open: bool) {
        if let Some(observer) = self.world.observer(node) {
            observer.set_finding(finding.about.clone(), is_open.then(|| finding.clone()));
        }
    }

    fn demand_one_line(&mut self, span: u64) -> Checked {
        let has_others = self.wait(span, |it| {
            it.reports
                .iter()
                .flatten()
                .any(|report| report.problems.len() != 1)
        })?;
        self.demand(
            Invariant::O6,
            !has_others,
            "a change in progress is not one line",
        )
    }
}
