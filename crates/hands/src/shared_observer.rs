//! The one [`Observer`] of this process: gives it the time, passes its outputs on, and saves its state.

use crate::peer_messages::{PeerMessage, PeerSender};
use crate::persist::evidence::EvidenceStore;
use crate::runner::state_file;
use std::collections::BTreeSet;
use std::hash::{BuildHasher as _, RandomState};
use std::ops::{Deref, DerefMut};
use std::sync::{Arc, MutexGuard};
use std::time::Duration;
use systole_config::{Configuration, ResourceChanges, ResourceGroup};
use systole_drivers::reports::TaskReport;
use systole_drivers::task::{Locked, Stopwatch};
use systole_host::state::restart;
use systole_host::timer::FixedTimer;
use systole_observer::incidents::incident::IncidentTiming;
use systole_observer::incidents::tracker::DaemonStart;
use systole_observer::schedule::CheckPeriods;
use systole_observer::{DaemonOrigin, Observer, ObserverMessage, ObserverSettings};
use systole_protocol::Finding;
use systole_protocol::bridge::StartupMessage;
use systole_protocol::time::ms;
use systole_sys::wait::wall_ms;
use systole_types::readiness::service;
use systole_types::{ClusterSettings, Failback};
use tokio::sync::Notify;
use tokio::sync::mpsc::UnboundedSender;
use tokio::time::timeout;

/// The length of a round of probes.
pub const ROUND: FixedTimer = FixedTimer::new("readiness-round", service::ROUND);
const GRACE: FixedTimer = FixedTimer::new("notification-grace", Duration::from_secs(10));
/// A failing service is retried every ten seconds, and may run briefly each time.
const SETTLE: FixedTimer = FixedTimer::new("notification-settle", Duration::from_secs(15));
const HEAD_START: FixedTimer = FixedTimer::new("notification-head-start", Duration::from_secs(15));
/// The readiness is also derived at this interval, because a slow start becomes a finding by the passage of time.
const REFRESH: Duration = Duration::from_secs(10);

/// A handle to the observer. Clones share it.
#[derive(Debug, Clone)]
pub struct SharedObserver {
    observer: Locked<Observer>,
    store: Locked<EvidenceStore>,
    clock: Stopwatch,
    changed: Arc<Notify>,
    peers: PeerSender,
    reports: UnboundedSender<TaskReport>,
}

/// Access to the observer, which must end before the next one begins. Its end passes the outputs on.
#[derive(Debug)]
pub struct ObserverGuard<'a> {
    observer: MutexGuard<'a, Observer>,
    shared: &'a SharedObserver,
}

impl SharedObserver {
    /// Creates an observer without groups, from the evidence in the state directory and the `findings` of the start-up.
    pub fn open(
        startup: &StartupMessage,
        findings: Vec<Finding>,
        peers: PeerSender,
        reports: UnboundedSender<TaskReport>,
    ) -> SharedObserver {
        let core = &startup.configuration.core;
        let periods = check_periods();
        let settings = ObserverSettings {
            me: core.me.clone(),
            peers: peers.nodes.clone(),
            keepalive: core.timing.keepalive(),
            round: ROUND.get(),
            route_grace: periods.names,
            periods,
        };
        let start = if restart::is_recent(&startup.run_dir) {
            DaemonStart::PlannedRestart
        } else {
            DaemonStart::Cold
        };
        let origin = DaemonOrigin {
            wall_ms: wall_ms(),
            start,
            random: RandomState::new().hash_one(0_u8),
            new_groups: new_groups(startup),
            findings,
            timing: incident_timing(core),
        };

        let store = EvidenceStore::open(startup, &reports);
        SharedObserver {
            observer: Locked::new(Observer::new(settings, store.content().clone(), origin)),
            store: Locked::new(store),
            clock: Stopwatch::start(),
            changed: Arc::default(),
            peers,
            reports,
        }
    }

    /// Locks the observer, and tells it the time.
    pub fn lock(&self) -> ObserverGuard<'_> {
        let mut observer = self.observer.lock();
        observer.set_time(self.clock.now(), wall_ms());
        ObserverGuard {
            observer,
            shared: self,
        }
    }

    /// Takes over the settings of a configuration that concern no group.
    pub fn configure(&self, configuration: &Configuration) {
        self.lock().configure_reports(
            configuration.accepted.clone(),
            !configuration.notify.is_empty(),
            incident_timing(&configuration.core),
        );
    }

    /// Sends each change of this node's readiness to the core, and saves the findings. Runs until dropped.
    pub async fn report_readiness(self) {
        loop {
            let inputs = self.lock().take_readiness();
            for input in inputs {
                let _ = self.reports.send(TaskReport::Input(input));
            }
            self.save();
            let _ = timeout(REFRESH, self.changed.notified()).await;
        }
    }

    /// Writes the parts of the saved state that have changed, in the background.
    pub fn save(&self) {
        self.store.lock().save(self.observer.lock().saved());
    }

    /// Saves the state, and waits at most `within` for each file.
    pub fn close(&self, within: Duration) {
        self.save();
        self.store.lock().close(within);
    }
}

impl Deref for ObserverGuard<'_> {
    type Target = Observer;

    fn deref(&self) -> &Observer {
        &self.observer
    }
}

impl DerefMut for ObserverGuard<'_> {
    fn deref_mut(&mut self) -> &mut Observer {
        &mut self.observer
    }
}

impl Drop for ObserverGuard<'_> {
    fn drop(&mut self) {
        while let Some(event) = self.observer.poll_event() {
            // The channel closes when the process exits.
            let _ = self.shared.reports.send(TaskReport::Observed(event));
        }
        while let Some((peer, message)) = self.observer.poll_message() {
            let message = match message {
                ObserverMessage::Facts(facts) => PeerMessage::Facts(facts),
                ObserverMessage::Served(records) => PeerMessage::Served(records),
                ObserverMessage::Clients(groups) => PeerMessage::Clients(groups),
                ObserverMessage::Unanswered(group, ms) => PeerMessage::Unanswered((group, ms)),
            };
            self.shared.peers.send_to(&peer, &message);
        }
        if self.observer.has_changed() {
            self.shared.changed.notify_one();
        }
    }
}

fn check_periods() -> CheckPeriods {
    let usual = CheckPeriods::default();
    CheckPeriods {
        preflight: FixedTimer::new("preflight-period", usual.preflight).get(),
        preflight_retry: FixedTimer::new("preflight-retry", usual.preflight_retry).get(),
        preflight_confirm: FixedTimer::new("preflight-confirm", usual.preflight_confirm).get(),
        inventory: FixedTimer::new("inventory-period", usual.inventory).get(),
        inventory_soon: FixedTimer::new("inventory-soon", usual.inventory_soon).get(),
        names: FixedTimer::new("route-probe", usual.names).get(),
        forwarding: FixedTimer::new("route-forwarding", usual.forwarding).get(),
        forwarding_trial: FixedTimer::new("route-trial", usual.forwarding_trial).get(),
    }
}

fn incident_timing(core: &ClusterSettings) -> IncidentTiming {
    // A failback follows one deadtime after a node's return, and belongs to the same incident.
    let failback = if core.failback == Failback::Off {
        Duration::ZERO
    } else {
        core.timing.deadtime()
    };
    IncidentTiming {
        grace_ms: ms(GRACE.get()),
        settle_ms: ms(SETTLE.get() + failback),
        head_start_ms: ms(HEAD_START.get()),
    }
}

/// Returns the keys of the groups whose first start interrupts nothing: those that a restart has added,
/// or has changed without restarting a service. The executor reports an unreadable file.
fn new_groups(startup: &StartupMessage) -> BTreeSet<String> {
    let Ok(Some(before)) = state_file::saved_groups(&startup.run_dir) else {
        return BTreeSet::new();
    };
    let groups = &startup.configuration.groups;
    let starts_only_new = |group: &&ResourceGroup| {
        group.earlier(&before, groups).is_none_or(|earlier| {
            let changes = ResourceChanges::between(&earlier.resources, &group.resources);
            !changes.is_empty()
                && changes
                    .ended
                    .iter()
                    .all(|ended| ended.restart_cause.is_none())
        })
    };
    groups
        .iter()
        .filter(starts_only_new)
        .map(|group| group.key.clone())
        .collect()
}
