//! The `watchdog` line of ha.cf: each turn of heart's loop lets the machine live on; where the loop hangs, it restarts.
//! Not here: the device (systole-sys). It is written to in a thread of its own, because a driver may wait for its
//! hardware (IPMI does, for tenths of a second), and the loop may not.

use super::hands::Hands;
use crate::bridge::Level;
use crate::protocol::{Finding, FindingKind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::Duration;
use systole_config::{Configuration, Realtime};
use systole_sys::realtime;
use systole_sys::wait::monotonic_ns;
use systole_sys::watchdog::{Flaw, Watchdog as Device, look};

/// The service manager ends a heart that hangs after 5 s and starts the next one a second later. Only where that does
/// not help shall the machine restart, also with a shorter deadtime.
const TIMEOUT_MIN: Duration = Duration::from_secs(10);
/// What the end waits for a driver that hangs.
const PATIENCE: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub struct Watchdog {
    /// One word: the loop has come round.
    turns: SyncSender<()>,
    /// Set before the end of the words, if heart ends in good order.
    ends_well: Arc<AtomicBool>,
    /// Says nothing, and is gone with the thread.
    thread: Receiver<()>,
    every_ns: u64,
    due_ns: u64,
}

impl Watchdog {
    /// Opens the device that ha.cf names, if any, and says what came of it. The node goes on without.
    pub fn open(configuration: &Configuration, hands: &mut Hands) -> Option<Watchdog> {
        let path = configuration.watchdog.as_ref()?;
        let shown = path.display();
        let mut warn = |flaw: &Flaw| {
            let text = format!("The watchdog {shown} {flaw} ({}).", flaw.cure());
            let remark = matches!(flaw, Flaw::NoMagicClose | Flaw::Pipe);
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
        match look(path) {
            Some(flaw @ (Flaw::NoWayOut | Flaw::NoMagicClose | Flaw::Pipe)) => warn(&flaw),
            _ => {
                let text = format!("The watchdog {shown} reboots this node if the daemon hangs for {seconds} s.");
                hands.log(Level::Info, text);
            }
        }
        let started = Watchdog::start(device, configuration.realtime, monotonic_ns());
        let unused = |error| Finding::new(FindingKind::Watchdog, format!("The watchdog {shown} is not used: {error}."));
        started.map_err(|error| hands.found(unused(error))).ok()
    }

    fn start(device: Device, punctual: Realtime, now_ns: u64) -> std::io::Result<Watchdog> {
        let every_ns = u64::try_from(device.timeout().as_nanos() / 4).unwrap_or(u64::MAX);
        // One word may wait: a driver that does not get through with them is fed less often, and heart never waits.
        let (turns, turned) = sync_channel(1);
        let (lives, thread) = sync_channel(0);
        let ends_well = Arc::new(AtomicBool::new(false));
        let well = Arc::clone(&ends_well);
        std::thread::Builder::new().name("watchdog".into()).stack_size(64 << 10).spawn(move || {
            let _lives: SyncSender<()> = lives;
            if punctual.enabled {
                // Refused to heart too, which has said so.
                let _ = realtime::become_fifo(punctual.priority);
            }
            feed(device, &turned, &well);
        })?;
        Ok(Watchdog { turns, ends_well, thread, every_ns, due_ns: now_ns })
    }

    /// The loop has come round.
    pub fn turned(&mut self, now_ns: u64) {
        if now_ns >= self.due_ns {
            // Where there is no room a driver hangs, and the word that waits says the same.
            let _ = self.turns.try_send(());
            self.due_ns = now_ns.saturating_add(self.every_ns);
        }
    }

    /// The loop has to come round by then.
    pub fn due_ns(&self) -> u64 {
        self.due_ns
    }

    /// Heart ends in good order: the machine lives on without it.
    pub fn close(self) {
        self.ends_well.store(true, Ordering::Release);
        drop(self.turns);
        let _ = self.thread.recv_timeout(PATIENCE);
    }
}

/// Heartbeat's: deadtime and a little, in whole seconds.
fn timeout(deadtime: Duration) -> Duration {
    let whole = (deadtime + Duration::from_millis(10)).as_millis().div_ceil(1000);
    Duration::from_secs(u64::try_from(whole).unwrap_or(u64::MAX)).max(TIMEOUT_MIN)
}

fn feed(mut device: Device, turned: &Receiver<()>, ends_well: &AtomicBool) {
    while turned.recv().is_ok() {
        // A write that failed is made up for by the next; if all fail, the machine restarts, as it should.
        let _ = device.feed();
    }
    if ends_well.load(Ordering::Acquire) {
        // A driver that goes on all the same was named at the start.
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
