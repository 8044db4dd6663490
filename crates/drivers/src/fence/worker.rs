//! Manages the fence devices of one peer: tries them in order, powers the peer on again afterwards,
//! and polls them while idle.

use super::driver::{FenceDriver, POWER_CYCLE_DELAY, PowerState};
use super::health::{DeviceHealth, DevicePoll};
use super::test_results::FenceTestMonitor;
use super::{FenceError, answer};
use crate::reports::TaskReport;
use crate::requests::HeartRequest;
use crate::task::{Locked, Task};
use std::time::Duration;
use systole_protocol::bridge::LogLevel;
use systole_protocol::time::ms;
use systole_types::{ClusterRequest, ClusterResponse, NodeName, Timing};
use tokio::sync::mpsc::{Receiver, Sender, UnboundedSender};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};

/// The minimum time before a fence device's first status request counts as overdue. The device's
/// speed is not known yet.
const FIRST_OVERDUE: Duration = Duration::from_secs(10);
const STATUS_WITHIN: Duration = Duration::from_secs(2);
/// The shortest pause between two good status requests, and the longest between two that fail.
const SHORTEST_PAUSE: Duration = Duration::from_secs(2);
const LONGEST_RETRY: Duration = Duration::from_secs(300);
/// The pause after a status request is at least this multiple of the request's duration, so that a
/// slow fence agent or BMC is not kept busy.
const IDLE_FACTOR: u32 = 5;

/// The polling intervals and delays of a fence task.
#[derive(Debug, Clone, Copy)]
pub struct FenceTiming {
    /// The interval between successful polls.
    pub every: Duration,
    /// The delay after the first failed poll. It doubles, because some BMCs lock out a user after
    /// repeated failures.
    pub retry: Duration,
    /// The minimum time without a good answer before a fence device is reported as failing. `every`
    /// plus this time stays below twice `deadtime`.
    pub overdue: Duration,
    /// The time within which a live node is certain to send a heartbeat.
    pub beat: Duration,
    /// The delay between powering off and powering on.
    pub power_cycle_delay: Duration,
}

impl FenceTiming {
    /// Derives the intervals from `keepalive` and `deadtime`.
    pub fn of(timing: &Timing) -> FenceTiming {
        let every = timing.deadtime().max(SHORTEST_PAUSE);
        let beat = 2 * timing.keepalive() + Duration::from_secs(1);
        FenceTiming {
            every,
            retry: (every / 2).min(Duration::from_secs(3)),
            overdue: every * 3 / 4,
            beat,
            power_cycle_delay: POWER_CYCLE_DELAY,
        }
    }
}

/// The task that owns the fence devices of one peer.
#[derive(Debug)]
pub struct FenceWorker {
    node: NodeName,
    devices: Vec<(FenceDriver, Locked<DeviceHealth>)>,
    heart_requests: Sender<HeartRequest>,
    reports: UnboundedSender<TaskReport>,
    timing: FenceTiming,
    /// The devices that were sent an off request. One that timed out may still have executed it.
    powered_off: Vec<usize>,
    /// When to power the node on again through the devices in `powered_off`.
    on_at: Option<Instant>,
}

impl FenceWorker {
    /// Creates the task. `devices` are tried in the given order.
    pub fn new(
        node: &NodeName,
        devices: Vec<(FenceDriver, Locked<DeviceHealth>)>,
        heart_requests: Sender<HeartRequest>,
        reports: UnboundedSender<TaskReport>,
        timing: FenceTiming,
    ) -> FenceWorker {
        FenceWorker {
            node: node.clone(),
            devices,
            heart_requests,
            reports,
            timing,
            powered_off: Vec::new(),
            on_at: None,
        }
    }

    /// Serves fence requests. A request cancels a running poll, because many devices accept only
    /// one client at a time.
    pub async fn serve(mut self, switch_tests: FenceTestMonitor, mut requests: Receiver<bool>) {
        // A state directory that hangs must not prevent fencing.
        let _ = timeout(STATUS_WITHIN, switch_tests.refresh()).await;
        let mut test_at = Instant::now();
        let mut again = self.timing.retry;
        let _following = Task::spawn(async move {
            loop {
                sleep(again).await;
                switch_tests.refresh().await;
            }
        });
        let mut overdue = FIRST_OVERDUE;
        let mut took_before = Duration::ZERO;
        loop {
            let test = async {
                sleep_until(test_at).await;
                for (driver, _) in &self.devices {
                    driver.routine_turn().await;
                }
                (
                    Instant::now(),
                    self.poll_devices(overdue.max(self.timing.overdue)).await,
                )
            };
            tokio::select! {
                biased;
                request = requests.recv() => {
                    let Some(power_off) = request else { return };
                    let off = self.is_off(power_off).await;
                    if off.is_ok() && !self.powered_off.is_empty() {
                        self.on_at = Some(Instant::now() + self.timing.power_cycle_delay);
                    }
                    self.report(answer(self.node.clone(), off));
                }
                () = sleep_until(self.on_at.unwrap_or(test_at)), if self.on_at.is_some() => self.switch_on().await,
                (begun, took) = test, if self.on_at.is_none() => match took {
                    Some(took) => {
                        // Base the pause on the faster of the last two polls, so that one slow
                        // answer does not lengthen it.
                        test_at = Instant::now() + self.pause_after(took.min(took_before));
                        overdue = (self.pause_after(took) * 3 / 4).max(2 * took);
                        took_before = took;
                        again = self.timing.retry;
                    }
                    None => (test_at, again) = (begun + again, (2 * again).min(LONGEST_RETRY)),
                },
            }
        }
    }

    fn pause_after(&self, took: Duration) -> Duration {
        let configured = self
            .devices
            .iter()
            .filter_map(|(driver, _)| driver.poll_interval())
            .max();
        configured.unwrap_or_else(|| self.timing.every.max(took * IDLE_FACTOR))
    }

    /// Tries the devices in order until one confirms that the node is off.
    async fn is_off(&mut self, power_off: bool) -> Result<(), FenceError> {
        let mut reasons = Vec::new();
        let begun = Instant::now();
        for at in 0..self.devices.len() {
            // The node may have recovered, since the previous devices may have taken a minute.
            if power_off && !reasons.is_empty() && self.was_heard_since(begun).await {
                reasons.push(
                    "the node is sending heartbeats again, so no other fence device was tried"
                        .to_owned(),
                );
                break;
            }
            let (driver, health) = &self.devices[at];
            let false_off = health.lock().false_off;
            let spare = health.lock().spare;
            let failed_test = health.lock().switch_test.failure();
            let off = if spare {
                continue;
            } else if let Some(why) = failed_test {
                Err(FenceError::FailedTest(why))
            } else if false_off && driver.power_state().await != Ok(PowerState::On) {
                Err(FenceError::FalseOff)
            } else if power_off {
                self.powered_off.retain(|known| *known != at);
                self.powered_off.push(at);
                let off = driver.off().await;
                health
                    .lock()
                    .record_attempt(off.as_ref().err().map(FenceError::to_string).as_ref());
                self.report(health.lock().report());
                off
            } else {
                driver.power_state().await.and_then(PowerState::is_off)
            };
            let Err(why) = off else {
                if !reasons.is_empty() && power_off {
                    self.note(
                        LogLevel::Warn,
                        format!(
                            "{driver} switched {} off after other fence devices failed: {}. Check the devices that \
                             failed",
                            self.node,
                            reasons.join("; ")
                        ),
                    );
                }
                return Ok(());
            };
            reasons.push(format!("{driver}: {why}"));
        }
        Err(FenceError::AllFailed(reasons))
    }

    /// Powers on in reverse order, because a BMC has no power until its plug is on.
    async fn switch_on(&mut self) {
        self.on_at = None;
        for at in std::mem::take(&mut self.powered_off).into_iter().rev() {
            let node = &self.node;
            let (driver, _) = &self.devices[at];
            match driver.on().await {
                Ok(outcome) => self.note(LogLevel::Notice, format!("{node} {outcome} ({driver})")),
                Err(why) => self.note(
                    LogLevel::Error,
                    format!(
                        "{node} may still be off, because fence device {driver} failed to power it on: {why}. \
                         Power the node on manually"
                    ),
                ),
            }
        }
    }

    /// Polls all devices without switching. Returns the total duration if all are healthy.
    async fn poll_devices(&self, overdue: Duration) -> Option<Duration> {
        let mut polls = Vec::new();
        let mut took = Duration::ZERO;
        for (driver, health) in &self.devices {
            let begun = Instant::now();
            let power = self.request_status(driver, health, overdue).await;
            took += begun.elapsed();
            polls.push(match power {
                Ok(PowerState::Off) if self.reports_false_off(driver).await => DevicePoll::FalseOff,
                Ok(power) => DevicePoll::Answered(power),
                Err(why) => DevicePoll::Failed {
                    why: why.to_string(),
                    begun,
                },
            });
        }
        let known = polls
            .iter()
            .any(|poll| *poll != DevicePoll::Answered(PowerState::Foreign));
        for ((_, health), poll) in self.devices.iter().zip(polls) {
            let mut health = health.lock();
            health.record(poll, known);
            self.report(health.report());
        }
        self.devices
            .iter()
            .all(|(_, health)| health.lock().answers())
            .then_some(took)
    }

    /// Requests the device's power state. An overdue device is reported while the request is still
    /// pending, because its timeout may be a minute.
    async fn request_status(
        &self,
        driver: &FenceDriver,
        health: &Locked<DeviceHealth>,
        overdue: Duration,
    ) -> Result<PowerState, FenceError> {
        let since = health.lock().failing_since.unwrap_or_else(Instant::now);
        let mut request = std::pin::pin!(driver.power_state());
        if let Ok(power) = timeout_at(since + overdue, &mut request).await {
            return power;
        }
        health.lock().record_overdue(since);
        self.report(health.lock().report());
        request.await
    }

    /// Returns true if a heartbeat arrives between two "off" responses from the device.
    async fn reports_false_off(&self, driver: &FenceDriver) -> bool {
        sleep(self.timing.beat).await;
        let from = Instant::now();
        sleep(self.timing.beat).await;
        self.was_heard_since(from).await && driver.power_state().await == Ok(PowerState::Off)
    }

    async fn was_heard_since(&self, from: Instant) -> bool {
        let (reply, status) = oneshot::channel();
        let span = ms(from.elapsed());
        let _ = self.heart_requests.try_send(HeartRequest {
            request: ClusterRequest::Status,
            who: "the fence".to_owned(),
            reply,
        });
        let Ok(Ok(ClusterResponse::Status(status))) = timeout(STATUS_WITHIN, status).await else {
            return false;
        };
        status
            .nodes
            .iter()
            .any(|node| node.name == self.node && node.last_beat_ms.is_some_and(|age| age < span))
    }

    fn note(&self, level: LogLevel, text: String) {
        self.report(TaskReport::Log { level, text });
    }

    fn report(&self, report: TaskReport) {
        // The channel closes when the process exits.
        let _ = self.reports.send(report);
    }
}
