//! Runs the steps of a drill. Before each move, the original node is recorded so that an
//! interrupted drill can be undone.

use crate::commands::client::{ClientError, ControlClient, Probes, TestNotifications};
use crate::commands::operate::switchover::{MOVE_TIMEOUT, request_with_progress};
use anyhow::{Context, Result, anyhow, bail};
use std::fmt;
use std::time::{Duration, Instant};
use systole_hands::control::drill::{DrillJournal, DrillUndo};
use systole_host::paths::Paths;
use systole_protocol::text::{clean, quoted};
use systole_protocol::{DrillReport, ProbeOutcome, ProbedAddress};
use systole_sys::signals::{Signal, SignalPipe};
use systole_types::{ClusterRequest, NodeName};

/// How long to retry moving a group back to its original node. This is long enough to cover a
/// restart of the daemon.
const BACK_WITHIN: Duration = Duration::from_secs(180);
const RETRY_INTERVAL: Duration = Duration::from_secs(2);
/// The timeout and the polling interval for the result of the service probe.
const PROBED_WITHIN: Duration = Duration::from_secs(60);
const PROBE_POLL: Duration = Duration::from_millis(200);

/// The move of one group to its standby and back.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DrillStep {
    pub group: String,
    pub name: String,
    pub from: NodeName,
    pub to: NodeName,
}

impl fmt::Display for DrillStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let DrillStep { name, from, to, .. } = self;
        write!(f, "move {name} from {from} to {to} and back")
    }
}

/// A running drill.
pub struct DrillRun<'a> {
    paths: &'a Paths,
    /// Whether nobody watches the drill, so that only a failure is notified.
    is_scheduled: bool,
    /// While signals are caught, an interruption takes effect only after the group has moved back.
    signals: Option<SignalPipe>,
}

impl DrillRun<'_> {
    /// Creates a drill for the daemon in these directories.
    pub fn new(paths: &Paths, is_scheduled: bool) -> DrillRun<'_> {
        DrillRun {
            paths,
            is_scheduled,
            signals: None,
        }
    }

    /// Catches signals, so that the drill can only be interrupted between steps.
    ///
    /// # Errors
    /// Fails if the signal descriptor cannot be created.
    pub fn begin(&mut self) -> std::io::Result<()> {
        self.signals = Some(SignalPipe::open(&[
            Signal::Interrupt,
            Signal::Terminate,
            Signal::HangUp,
        ])?);
        Ok(())
    }

    /// Sends a test notification. Returns the number of recipients if all of them accepted it.
    pub fn test_notifications(&self) -> Option<usize> {
        let deliveries = match ControlClient::of(self.paths).request(TestNotifications) {
            Ok(deliveries) => deliveries,
            Err(error) => {
                println!("cannot test the notifications: {error}");
                return None;
            }
        };
        if deliveries.is_empty() {
            println!("no notifications are configured; add to ha.cf: #@ notify ADDRESS");
        }
        for one in &deliveries {
            match &one.why {
                None => println!("the test notification was sent to {}", clean(&one.to, 300)),
                Some(why) => {
                    println!(
                        "the test notification did not reach {}: {}",
                        clean(&one.to, 300),
                        clean(why, 1000)
                    )
                }
            }
        }
        deliveries
            .iter()
            .all(|one| one.why.is_none())
            .then_some(deliveries.len())
    }

    /// Moves a group to its standby, probes it there, and moves it back.
    ///
    /// # Errors
    /// Fails if a move or the service probe fails, or the drill is interrupted.
    pub fn there_and_back(&mut self, journal: &mut DrillJournal, step: &DrillStep) -> Result<()> {
        if self
            .signals
            .as_mut()
            .is_some_and(|signals| signals.next().is_some())
        {
            bail!("interrupted; all groups are on their original nodes");
        }
        let back = DrillUndo {
            group: step.group.clone(),
            node: step.from.clone(),
        };
        journal
            .write(&back)
            .context("the group was not moved, because the drill's state file cannot be written")?;
        let started_at = Instant::now();
        let result = self.request_move(&step.group, &step.to);
        match &result {
            Ok(()) => println!(
                "{} runs on {}, after {:.1} s",
                step.name,
                step.to,
                started_at.elapsed().as_secs_f64()
            ),
            Err(why) => println!("{} does not run on {}: {why}", step.name, step.to),
        }
        let result = result.and_then(|()| {
            self.unreachable(step)
                .map_or(Ok(()), |why| Err(anyhow!(why)))
        });
        let result = result.with_context(|| format!("{} could not serve {}", step.to, step.name));
        let result = self.go_back(journal, &back, &step.name).and(result);

        if let Err(error) = &result {
            self.report(DrillReport::Failed {
                group: step.group.clone(),
                why: format!("{error:#}"),
            });
        }
        result
    }

    /// Tells the daemon what to notify. The drill goes on without that, because a group may have to return.
    fn report(&self, report: DrillReport) {
        if self.is_scheduled
            && let Err(error) = ControlClient::of(self.paths).request(report)
        {
            eprintln!("warning: cannot tell the daemon about the drill: {error}");
        }
    }

    /// Waits for the previously active node to probe the service. Returns the reason if the probe
    /// fails.
    fn unreachable(&mut self, step: &DrillStep) -> Option<String> {
        let mut deadline = Instant::now() + PROBED_WITHIN;
        let mut refusal = None;
        let outcome = |address: ProbedAddress| match address.active {
            Some(node) if node == step.to => address.outcome,
            _ => ProbeOutcome::Pending,
        };
        while Instant::now() < deadline {
            if self
                .signals
                .as_mut()
                .is_some_and(|signals| signals.next().is_some())
            {
                return Some(
                    "the drill was interrupted before it could test whether the service is reachable; run it again"
                        .to_owned(),
                );
            }
            // A daemon of an earlier version refuses the `Probes` request, so treat an error as if
            // no address were probed.
            let all = ControlClient::of(self.paths)
                .request(Probes)
                .unwrap_or_default();
            match all
                .into_iter()
                .filter(|address| address.group == step.group)
                .map(outcome)
                .max()
            {
                None => {
                    println!(
                        "{} is not probed from {}, so the drill cannot tell whether it is reachable; test it \
                         from a client",
                        step.name, step.from
                    );
                    return None;
                }
                Some(ProbeOutcome::Reachable) => {
                    println!("{} reaches {} on {}", step.from, step.name, step.to);
                    return None;
                }
                Some(ProbeOutcome::Unreachable(why)) => return Some(clean(&why, 1000)),
                Some(ProbeOutcome::NotOpenYet(why)) => {
                    deadline = Instant::now() + PROBED_WITHIN;
                    refusal = Some(clean(&why, 1000));
                }
                // The probe was refused and is now pending again, which means that the daemon has
                // counted the group's start as failed.
                Some(ProbeOutcome::Pending) if refusal.is_some() => return refusal,
                Some(ProbeOutcome::Pending) => {}
            }
            std::thread::sleep(PROBE_POLL);
        }
        Some(format!(
            "the test whether the service is reachable had no result within {} s. For details, run `systole \
             why` on both nodes",
            PROBED_WITHIN.as_secs()
        ))
    }

    /// Moves a group back to its original node.
    ///
    /// # Errors
    /// Fails if the group cannot move back. The record is then cleared, so that a much later daemon
    /// restart does not move the group.
    pub fn go_back(
        &mut self,
        journal: &mut DrillJournal,
        back: &DrillUndo,
        name: &str,
    ) -> Result<()> {
        let started_at = Instant::now();
        loop {
            let why = match self.request_move(&back.group, &back.node) {
                Ok(()) => break,
                Err(why) => why,
            };
            if started_at.elapsed() >= BACK_WITHIN {
                let group = quoted(name);
                let node = &back.node;
                let _ = journal.clear();
                return Err(anyhow!(
                    "cannot move {name} back to {node}: {why}. Fix that, then run: systole move {group} {node}"
                ));
            }
            std::thread::sleep(RETRY_INTERVAL);
        }
        println!(
            "{name} is on {} again, after {:.1} s",
            back.node,
            started_at.elapsed().as_secs_f64()
        );
        journal
            .clear()
            .context("cannot clear the drill's state file")
    }

    fn request_move(&self, group: &str, node: &NodeName) -> Result<()> {
        self.report(DrillReport::Moving);
        let request = ClusterRequest::Move {
            group: group.to_owned(),
            node: node.clone(),
        };
        match request_with_progress(request, MOVE_TIMEOUT, self.paths) {
            Ok(_) => Ok(()),
            Err(ClientError::Refused(why)) => Err(anyhow!(why)),
            Err(ClientError::NoDaemon { .. }) => bail!("systoled is not running on this node"),
            Err(error) => Err(error.into()),
        }
    }
}
