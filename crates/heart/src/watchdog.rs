//! Feeds the `watchdog` device from the event loop, so that the host reboots if the loop hangs. A separate thread does
//! the writing, because drivers can block (IPMI for tenths of a second).

use crate::hands::HandsProcess;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::Duration;
use systole_config::{Configuration, RealtimeConfig};
use systole_protocol::bridge::LogLevel;
use systole_protocol::{Finding, FindingKind};
use systole_sys::realtime;
use systole_sys::wait::monotonic_ns;
use systole_sys::watchdog::{WatchdogDevice as Device, WatchdogProblem, inspect};

/// The shortest timeout, whatever `deadtime` is. systemd kills a hung daemon after 5 s and restarts it a second later;
/// the host should reboot only if that fails.
const TIMEOUT_MIN: Duration = Duration::from_secs(10);
/// How long shutdown waits for a hung driver.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// The handle to the thread that feeds the watchdog.
#[derive(Debug)]
pub struct WatchdogFeeder {
    /// Each message asks the thread to feed the device once.
    turns: SyncSender<()>,
    /// Set on a clean shutdown, before `turns` is closed.
    ends_well: Arc<AtomicBool>,
    /// Carries no messages, and disconnects when the thread exits.
    thread: Receiver<()>,
    every_ns: u64,
    due_ns: u64,
}

impl WatchdogFeeder {
    /// Opens the configured device, if any, and reports the result. The node keeps running if that fails.
    pub fn open(configuration: &Configuration, hands: &mut HandsProcess) -> Option<WatchdogFeeder> {
        let path = configuration.watchdog.as_ref()?;
        let shown = path.display();
        let mut warn = |flaw: &WatchdogProblem| {
            let text = format!("The watchdog {shown} {flaw} ({}).", flaw.advice());
            let remark = matches!(flaw, WatchdogProblem::NoMagicClose | WatchdogProblem::Pipe);
            hands.found(Finding { remark, ..Finding::new(FindingKind::Watchdog, text) });
        };
        let device = match Device::open(path, timeout(configuration.core.timing.deadtime())) {
            Ok(device) => device,
            Err(flaw) => {
                warn(&flaw);
                return None;
            }
        };
        let seconds = device.timeout().as_secs();
        match inspect(path) {
            Some(flaw @ (WatchdogProblem::NoWayOut | WatchdogProblem::NoMagicClose | WatchdogProblem::Pipe)) => {
                warn(&flaw)
            }
            _ => {
                let text = format!("The watchdog {shown} reboots this node if the daemon hangs for {seconds} s.");
                hands.log(LogLevel::Info, text);
            }
        }
        let started = WatchdogFeeder::start(device, configuration.realtime, monotonic_ns());
        let unused = |error| Finding::new(FindingKind::Watchdog, format!("The watchdog {shown} is not used: {error}."));
        started.map_err(|error| hands.found(unused(error))).ok()
    }

    fn start(device: Device, punctual: RealtimeConfig, now_ns: u64) -> std::io::Result<WatchdogFeeder> {
        let every_ns = u64::try_from(device.timeout().as_nanos() / 4).unwrap_or(u64::MAX);
        // With a capacity of one, a slow driver is fed less often and the loop never blocks.
        let (turns, turned) = sync_channel(1);
        let (lives, thread) = sync_channel(0);
        let ends_well = Arc::new(AtomicBool::new(false));
        let well = Arc::clone(&ends_well);
        std::thread::Builder::new().name("watchdog".into()).stack_size(64 << 10).spawn(move || {
            let _lives: SyncSender<()> = lives;
            if punctual.enabled {
                // The main thread has already reported the same failure.
                let _ = realtime::become_fifo(punctual.priority);
            }
            feed(device, &turned, &well);
        })?;
        Ok(WatchdogFeeder { turns, ends_well, thread, every_ns, due_ns: now_ns })
    }

    /// Feeds the watchdog if that is due. Called in every iteration of the loop.
    pub fn turned(&mut self, now_ns: u64) {
        if now_ns >= self.due_ns {
            // If the channel is full, the driver is blocked and a request is already pending.
            let _ = self.turns.try_send(());
            self.due_ns = now_ns.saturating_add(self.every_ns);
        }
    }

    /// Returns when the watchdog must next be fed.
    pub fn due_ns(&self) -> u64 {
        self.due_ns
    }

    /// Disarms the watchdog on a clean shutdown.
    pub fn close(self) {
        self.ends_well.store(true, Ordering::Release);
        drop(self.turns);
        let _ = self.thread.recv_timeout(CLOSE_TIMEOUT);
    }
}

/// Returns the timeout as Heartbeat computes it: slightly above `deadtime`, in whole seconds.
fn timeout(deadtime: Duration) -> Duration {
    let whole = (deadtime + Duration::from_millis(10)).as_millis().div_ceil(1000);
    Duration::from_secs(u64::try_from(whole).unwrap_or(u64::MAX)).max(TIMEOUT_MIN)
}

fn feed(mut device: Device, turned: &Receiver<()>, ends_well: &AtomicBool) {
    while turned.recv().is_ok() {
        // The next write makes up for a failed one. If all fail, the host reboots, as it should.
        let _ = device.feed();
    }
    if ends_well.load(Ordering::Acquire) {
        // A driver that cannot be disarmed was reported at start-up.
        let _ = device.close();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_timeout_is_heartbeats_but_lets_the_service_manager_try_first() {
        let seconds = |deadtime_ms| timeout(Duration::from_millis(deadtime_ms)).as_secs();
        assert_eq!([200, 5000, 10_000, 30_000, 30_995].map(seconds), [10, 10, 11, 31, 32]);
    }
}
