//! Feeds the incident tracker with statuses and events, saves its state, and composes its
//! notifications from the latest status.

use super::client_check::{self, ClientChecks};
use super::compose::{self, Notification, Situation};
use crate::events::EventFormatter;
use crate::findings::OpenFindings;
use crate::peer_messages::{PeerMessage, PeerSender};
use crate::persist::history::EventHistory;
use crate::persist::incidents::IncidentFile;
use crate::readiness::ProfileExchange;
use crate::routes::ClientRoutes;
use crate::runner::state_file;
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use systole_config::{Configuration, ResourceChanges, ResourceGroup};
use systole_drivers::reports::TaskReport;
use systole_drivers::requests::HeartRequest;
use systole_drivers::task::Locked;
use systole_host::state::change::{self, ChangeState};
use systole_host::state::restart;
use systole_host::timer::FixedTimer;
use systole_observer::incidents::incident::{Incident, IncidentTiming};
use systole_observer::incidents::tracker::{Currency, DaemonStart, IncidentTracker};
use systole_observer::incidents::{ReportedEvent, ServiceInterruption, title};
use systole_protocol::DrillReport;
use systole_protocol::bridge::StartupMessage;
use systole_protocol::health::{StatusProblem, VerdictInput, verdict};
use systole_protocol::incident::{IncidentLog, IncidentRecord};
use systole_protocol::time::ms;
use systole_sys::wait::wall_ms;
use systole_types::{
    ClusterRequest, ClusterResponse, ClusterSettings, ClusterStatus, Failback, GroupId, NodeName,
};
use tokio::sync::mpsc::{Sender, UnboundedSender};
use tokio::sync::{Notify, oneshot, watch};
use tokio::time::{sleep, timeout};

const GRACE: FixedTimer = FixedTimer::new("notification-grace", Duration::from_secs(10));
/// A failing service is retried every ten seconds, and may run briefly each time.
const SETTLE: FixedTimer = FixedTimer::new("notification-settle", Duration::from_secs(15));
const HEAD_START: FixedTimer = FixedTimer::new("notification-head-start", Duration::from_secs(15));
/// The intervals between statuses while nothing happens, and during an incident.
const IDLE_POLL: Duration = Duration::from_secs(5);
const BUSY_POLL: Duration = Duration::from_millis(500);
/// The least pause between statuses, for each group. It keeps their cost out of a large failover.
const PAUSE_PER_GROUP: Duration = Duration::from_millis(10);
/// The timeout of a status request. A healthy heart process responds immediately.
const STATUS_WITHIN: Duration = Duration::from_secs(2);

/// The connections to the rest of the hands process.
#[derive(Debug)]
pub struct NotifyChannels {
    pub request_sender: Sender<HeartRequest>,
    pub found: watch::Receiver<OpenFindings>,
    pub others: PeerSender,
    pub history: Arc<EventHistory>,
    pub profiles: ProfileExchange,
    pub routes: ClientRoutes,
    pub reports: UnboundedSender<TaskReport>,
}

/// The result of composing a queued notification.
#[derive(Debug)]
pub enum Composed {
    Ready(Box<Notification>),
    Postponed,
    Obsolete,
}

/// The incident tracker with its inputs.
#[derive(Debug)]
pub struct IncidentMonitor {
    me: NodeName,
    run_dir: PathBuf,
    channels: NotifyChannels,
    state: Locked<MonitorState>,
    wake: Notify,
    pub log: watch::Sender<IncidentLog>,
}

#[derive(Debug)]
struct MonitorState {
    tracker: IncidentTracker,
    checks: ClientChecks,
    file: IncidentFile,
    /// The ID and the number of notifications of each open incident in the file.
    saved: Option<Vec<(u64, u32)>>,
    last_status: Option<Box<ClusterStatus>>,
    least_pause: Duration,
    is_finished: bool,
}

impl IncidentMonitor {
    /// Continues with the incidents in the state directory.
    pub fn open(startup: &StartupMessage, channels: NotifyChannels) -> IncidentMonitor {
        let core = &startup.configuration.core;
        let timing = incident_timing(core);
        let (file, log, open) = IncidentFile::open(startup, wall_ms(), channels.reports.clone());
        let formatter = EventFormatter::new(&startup.configuration);
        let start = if restart::is_recent(&startup.run_dir) {
            DaemonStart::PlannedRestart
        } else {
            DaemonStart::Cold
        };
        IncidentMonitor {
            me: core.me.clone(),
            run_dir: startup.run_dir.clone(),
            channels,
            log: watch::Sender::new(log.clone()),
            state: Locked::new(MonitorState {
                tracker: IncidentTracker::new(
                    formatter.names(),
                    timing,
                    wall_ms(),
                    log,
                    open,
                    start,
                )
                .with_new_groups(new_groups(startup)),
                checks: ClientChecks::default(),
                file,
                saved: None,
                last_status: None,
                least_pause: least_pause(core),
                is_finished: false,
            }),
            wake: Notify::new(),
        }
    }

    /// Takes over a reload.
    pub fn configure(
        &self,
        before: &Configuration,
        after: &Configuration,
        edited: &BTreeSet<GroupId>,
    ) {
        let mut state = self.state.lock();
        state.least_pause = least_pause(&after.core);
        state.tracker.configure(
            EventFormatter::new(after).names(),
            incident_timing(&after.core),
        );

        let (before, after) = (group_keys(before), group_keys(after));
        if before != after || !edited.is_empty() {
            state.tracker.record_reload(wall_ms(), &before, &after);
        }
        self.wake.notify_one();
    }

    /// Handles an event, and has the status read soon.
    pub fn record_event(&self, at_ms: u64, event: &ReportedEvent, text: &str) {
        self.state.lock().tracker.record_event(at_ms, event, text);
        self.wake.notify_one();
    }

    /// Handles a service's interruption, and has the status read soon.
    pub fn record_interruption(&self, stop: &ServiceInterruption) {
        self.state
            .lock()
            .tracker
            .record_interruption(wall_ms(), stop);
        self.wake.notify_one();
    }

    /// Handles a step of a scheduled drill, and has the status read soon.
    pub fn record_drill(&self, report: &DrillReport) {
        self.state.lock().tracker.record_drill(wall_ms(), report);
        self.wake.notify_one();
    }

    /// Notes what a peer has delivered.
    pub fn record_receipts(&self, receipts: &[u32]) {
        self.state
            .lock()
            .tracker
            .record_receipts(wall_ms(), receipts);
    }

    /// Adds a peer's record to the log.
    pub fn adopt(&self, record: IncidentRecord) {
        let mut state = self.state.lock();
        state.tracker.log.add(record, wall_ms());
        state.saved = None;
        self.wake.notify_one();
    }

    /// Waits until the next status is due, and observes it.
    pub async fn watch(&self) {
        let is_busy = {
            let state = self.state.lock();
            state.last_status.is_some() && state.tracker.is_busy(wall_ms())
        };
        let _ = timeout(
            if is_busy { BUSY_POLL } else { IDLE_POLL },
            self.wake.notified(),
        )
        .await;
        let least_pause = self.state.lock().least_pause;
        sleep(least_pause).await;
        self.observe().await;
    }

    /// Returns the current problems, or `None` if the heart process does not respond.
    async fn observe(&self) -> Option<Vec<StatusProblem>> {
        if self.state.lock().is_finished {
            return None;
        }
        let (reply, answer) = oneshot::channel();
        let request = HeartRequest {
            request: ClusterRequest::Status,
            who: "the incident monitor".to_owned(),
            reply,
        };
        self.channels.request_sender.try_send(request).ok()?;
        let Ok(Ok(ClusterResponse::Status(status))) = timeout(STATUS_WITHIN, answer).await else {
            return None;
        };

        let now_ms = wall_ms();
        let found = self.channels.found.borrow().snapshot();
        let problems = verdict(VerdictInput::new(&status, &found, now_ms)).problems;
        let MonitorState {
            tracker,
            checks,
            last_status,
            ..
        } = &mut *self.state.lock();
        let answers = checks.answers(
            &status,
            &self.channels.profiles,
            &self.channels.routes,
            |key| tracker.is_interrupted(key),
        );
        tracker.observe(now_ms, &status, &problems, &answers);
        self.log.send_replace(tracker.full_log(now_ms));
        *last_status = Some(status);
        Some(problems)
    }

    /// Saves and shares what has changed, and returns the incidents that need a notification.
    pub fn take_due(&self) -> Vec<Incident> {
        let MonitorState {
            tracker,
            file,
            saved,
            ..
        } = &mut *self.state.lock();
        let due = tracker.take_due();
        let open = tracker.open.iter().filter(|incident| incident.matters());
        let open = Some(
            open.map(|incident| (incident.id, incident.notifications))
                .collect(),
        );
        if *saved != open || !due.share.is_empty() {
            *saved = open;
            file.save(&tracker.log, &tracker.open);
        }
        for record in due.share {
            self.channels
                .others
                .send_twice(PeerMessage::Incident(record));
        }
        due.notify
    }

    /// Composes the notification of an incident as it stands at this moment.
    pub async fn compose(&self, queued: &Incident) -> Composed {
        let do_groups_answer = title::is_harmless(queued) && self.do_groups_answer().await;
        let problems = self.observe().await;
        let state = self.state.lock();
        let incident = match state.tracker.currency(queued) {
            Currency::Current(incident) => incident,
            Currency::Settling if !state.is_finished => return Composed::Postponed,
            Currency::Settling | Currency::Superseded => return Composed::Obsolete,
        };
        let situation = Situation {
            me: &self.me,
            now_ms: wall_ms(),
            problems: problems.as_deref(),
            do_groups_answer,
            history: &self.channels.history.recent_entries().entries,
        };
        Composed::Ready(Box::new(compose::notification(incident, &situation)))
    }

    async fn do_groups_answer(&self) -> bool {
        let groups: Vec<GroupId> = match &*self.state.lock() {
            MonitorState {
                last_status: Some(status),
                is_finished: false,
                ..
            } => status.groups.iter().map(|it| it.group).collect(),
            _ => return false,
        };
        client_check::do_all_answer(&groups, &self.channels.profiles).await
    }

    /// Stops observing, and writes the state for the next daemon.
    pub fn finish(&self, within: Duration) {
        let MonitorState {
            tracker,
            file,
            last_status,
            is_finished,
            ..
        } = &mut *self.state.lock();
        if !std::mem::replace(is_finished, true) {
            // `systole leave` keeps the services running.
            let is_leaving = matches!(change::read(&self.run_dir), Ok(Some(open)) if open.state == ChangeState::Leaving);
            tracker.finish(wall_ms(), last_status.as_deref().filter(|_| !is_leaving));
            file.save(&tracker.log, &tracker.open);
            file.close(within);
        }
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

fn least_pause(core: &ClusterSettings) -> Duration {
    PAUSE_PER_GROUP * u32::try_from(core.groups.len()).unwrap_or(1)
}

fn group_keys(configuration: &Configuration) -> BTreeSet<String> {
    let groups = configuration.groups.iter();
    groups.map(|group| group.key.clone()).collect()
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
