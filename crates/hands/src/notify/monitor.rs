//! Feeds the observer with statuses while incidents unfold, and composes their
//! notifications from the latest status.

use super::client_check::{self, ClientChecks};
use super::compose::{self, Notification, Situation};
use crate::peer_messages::{PeerMessage, PeerSender};
use crate::persist::history::EventHistory;
use crate::routes::ClientRoutes;
use crate::shared_observer::SharedObserver;
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use systole_config::Configuration;
use systole_drivers::reports::TaskReport;
use systole_drivers::requests::HeartRequest;
use systole_drivers::task::Locked;
use systole_host::state::change::{self, ChangeState};
use systole_observer::Observer;
use systole_observer::incidents::incident::Incident;
use systole_observer::incidents::title;
use systole_observer::incidents::tracker::Currency;
use systole_protocol::bridge::StartupMessage;
use systole_protocol::health::StatusProblem;
use systole_protocol::incident::IncidentLog;
use systole_sys::wait::wall_ms;
use systole_types::{
    ClusterRequest, ClusterResponse, ClusterSettings, ClusterStatus, GroupId, NodeName,
};
use tokio::sync::mpsc::{Sender, UnboundedSender};
use tokio::sync::{Notify, oneshot, watch};
use tokio::time::{sleep, timeout};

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
    pub observer: SharedObserver,
    pub others: PeerSender,
    pub history: Arc<EventHistory>,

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

/// The connection between the incidents and their notifications.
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
    checks: ClientChecks,
    last_status: Option<Box<ClusterStatus>>,
    least_pause: Duration,
    is_finished: bool,
}

impl IncidentMonitor {
    /// Starts without a status.
    pub fn open(startup: &StartupMessage, channels: NotifyChannels) -> IncidentMonitor {
        let core = &startup.configuration.core;
        let log = channels.observer.lock().incidents().log.clone();
        IncidentMonitor {
            me: core.me.clone(),
            run_dir: startup.run_dir.clone(),
            channels,
            log: watch::Sender::new(log),
            state: Locked::new(MonitorState {
                checks: ClientChecks::default(),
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
        self.state.lock().least_pause = least_pause(&after.core);

        let (before, after) = (group_keys(before), group_keys(after));
        if before != after || !edited.is_empty() {
            self.channels
                .observer
                .lock()
                .incidents()
                .record_reload(wall_ms(), &before, &after);
        }
        self.wake.notify_one();
    }

    /// Returns the observer, for inputs that need no new status.
    pub fn observer(&self) -> &SharedObserver {
        &self.channels.observer
    }

    /// Gives the observer an input, and has the status read soon.
    pub fn record(&self, input: impl FnOnce(&mut Observer)) {
        input(&mut self.channels.observer.lock());
        self.wake.notify_one();
    }

    /// Waits until the next status is due, and observes it.
    pub async fn watch(&self) {
        let is_busy = {
            let state = self.state.lock();
            state.last_status.is_some()
                && self.channels.observer.lock().incidents().is_busy(wall_ms())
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
        let Ok(Ok(ClusterResponse::Status(mut status))) = timeout(STATUS_WITHIN, answer).await
        else {
            return None;
        };

        let mut observer = self.channels.observer.lock();
        observer.complete(&mut status);
        let problems = observer.observe(&status);
        self.log
            .send_replace(observer.incidents().full_log(wall_ms()));
        drop(observer);

        let mut state = self.state.lock();
        state
            .checks
            .follow(&self.channels.observer, &self.channels.routes);
        state.last_status = Some(status);
        Some(problems)
    }

    /// Saves and shares what has changed, and returns the incidents that need a notification.
    pub fn take_due(&self) -> Vec<Incident> {
        let due = self.channels.observer.lock().take_due_reports();
        self.channels.observer.save();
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
        let mut observer = self.channels.observer.lock();
        let incident = match observer.incidents().currency(queued) {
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
        client_check::do_all_answer(&groups, &self.channels.observer).await
    }

    /// Stops observing, and writes the state for the next daemon.
    pub fn finish(&self) {
        let MonitorState {
            last_status,
            is_finished,
            ..
        } = &mut *self.state.lock();
        if !std::mem::replace(is_finished, true) {
            // `systole leave` keeps the services running.
            let is_leaving = matches!(change::read(&self.run_dir), Ok(Some(open)) if open.state == ChangeState::Leaving);
            self.channels
                .observer
                .lock()
                .finish(last_status.as_deref().filter(|_| !is_leaving));
            self.channels.observer.save();
        }
    }
}

fn least_pause(core: &ClusterSettings) -> Duration {
    PAUSE_PER_GROUP * u32::try_from(core.groups.len()).unwrap_or(1)
}

fn group_keys(configuration: &Configuration) -> BTreeSet<String> {
    let groups = configuration.groups.iter();
    groups.map(|group| group.key.clone()).collect()
}
