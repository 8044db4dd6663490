//! Delivers notifications by mail, webhook or the script `rc.d/notice`. Each receiver has its own
//! queue, so that a hung one delays no other.

use super::compose::{self, Notification};
use super::error::DeliveryError;
use super::monitor::{Composed, IncidentMonitor};
use crate::events::EventFormatter;
use crate::hooks::script::{ScriptVerdict, judge};
use crate::peer_messages::{PeerMessage, PeerSender};
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use systole_config::{NotifyTarget, Webhook};
use systole_drivers::http::HttpClient;
use systole_drivers::process::environment::ScriptEnvironment;
use systole_drivers::process::{ProcessLock, ProgramCall};
use systole_drivers::reports::TaskReport;
use systole_drivers::services::kinds::mailto;
use systole_drivers::services::kinds::mailto::Mailer;
use systole_drivers::task::{Locked, poll_until};
use systole_io::files;
use systole_observer::incidents::incident::Incident;
use systole_protocol::bridge::LogLevel;
use systole_protocol::text::clean;
use systole_protocol::{FindingKey, FindingKind};
use systole_sys::wait::wall_ms;
use tokio::sync::mpsc::{self, UnboundedSender};
use tokio::sync::watch;

/// How many receipts fit in one message that tells the peers about a delivered notification.
const DIGESTS: usize = 100;
/// The most bytes of an error that are reported.
const REASON_MAX: usize = 500;
/// The timeout of one attempt.
const TIMEOUT: Duration = Duration::from_secs(30);

/// The interval at which a waiting notification is reconsidered.
const RECHECK: Duration = Duration::from_secs(1);

/// The retry and probe intervals.
#[derive(Debug, Clone, Copy)]
pub struct DeliveryTiming {
    /// The delays between attempts. After the last attempt the notification is dropped.
    pub retry_delays: &'static [Duration],
    /// The delays before probing the recipient: after start-up, after a success, and after a
    /// failure.
    pub first_probe: Duration,
    pub probe_interval: Duration,
    pub probe_after_failure: Duration,
}

impl Default for DeliveryTiming {
    fn default() -> DeliveryTiming {
        const TRIES: &[Duration] = &[
            Duration::from_secs(10),
            Duration::from_secs(60),
            Duration::from_secs(300),
            Duration::from_secs(900),
        ];
        let first = Duration::from_secs(20);
        let probe_interval = Duration::from_secs(3600);
        let probe_after_failure = Duration::from_secs(60);
        DeliveryTiming {
            retry_delays: TRIES,
            first_probe: first,
            probe_interval,
            probe_after_failure,
        }
    }
}

/// The state that all delivery tasks share.
#[derive(Debug, Clone)]
pub struct DeliveryContext {
    pub monitor: Arc<IncidentMonitor>,
    pub formatter: Arc<EventFormatter>,
    pub reports: UnboundedSender<TaskReport>,
    pub others: PeerSender,
    /// Becomes true when the daemon exits, or a reload removes the receiver.
    pub ending: watch::Receiver<bool>,
    pub timing: DeliveryTiming,
}

/// One receiver of notifications.
#[derive(Debug, Clone)]
pub enum Recipient {
    Mail(String, Mailer),
    Hook {
        hook: Webhook,
        client: HttpClient,
        /// Distinguishes the webhooks of one server in messages, without showing their secret paths.
        twins: usize,
    },
    Script {
        path: PathBuf,
        environment: Locked<ScriptEnvironment>,
        turn: ProcessLock,
    },
}

impl fmt::Display for Recipient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Recipient::Mail(to, _) => f.write_str(to),
            Recipient::Hook { hook, twins: 0, .. } => hook.fmt(f),
            Recipient::Hook { hook, twins, .. } => write!(f, "{hook} (hook {} there)", twins + 1),
            Recipient::Script { path, .. } => path.display().fmt(f),
        }
    }
}

impl Recipient {
    /// Returns whether this is the receiver that a `#@ notify` line names.
    pub fn is_for(&self, target: &NotifyTarget) -> bool {
        match (self, target) {
            (Recipient::Mail(own, _), NotifyTarget::Mail(to)) => own == to,
            (Recipient::Hook { hook, .. }, NotifyTarget::Hook(other)) => hook == other,
            _ => false,
        }
    }

    /// Returns whether both have the same destination and the same name.
    pub fn is_same(&self, other: &Recipient) -> bool {
        if let (Recipient::Hook { hook: own, .. }, Recipient::Hook { hook, .. }) = (self, other)
            && own != hook
        {
            return false;
        }
        self.to_string() == other.to_string()
    }

    /// Returns the key of the finding that notifications do not reach this receiver.
    pub fn finding_key(&self) -> FindingKey {
        FindingKind::Notifications.of(self)
    }

    /// Returns false for a missing script. It may be added or removed while the daemon runs.
    pub fn exists(&self) -> bool {
        match self {
            Recipient::Script { path, .. } => !matches!(files::exists(path), Ok(false)),
            _ => true,
        }
    }

    /// Makes one attempt to deliver a notification.
    ///
    /// # Errors
    /// Fails if the receiver is unreachable, rejects the notification or times out.
    pub async fn send(&self, notification: &Notification) -> Result<(), DeliveryError> {
        let attempt = async {
            match self {
                Recipient::Mail(to, mailer) => {
                    let recipients = [to.clone()];
                    mailto::post(
                        mailer,
                        notification.node.as_str(),
                        &recipients,
                        &notification.title,
                        &notification.text,
                    )
                    .await
                    .map_err(DeliveryError::transport)
                }
                Recipient::Hook { hook, client, .. } => {
                    super::webhook::post(client, hook, notification).await
                }
                Recipient::Script {
                    path,
                    environment,
                    turn,
                } => {
                    let environment = environment.lock().clone();
                    script(path, &environment, turn, notification).await
                }
            }
        };
        tokio::time::timeout(TIMEOUT, attempt)
            .await
            .unwrap_or(Err(DeliveryError::Timeout(TIMEOUT)))
    }

    /// Probes the receiver without notifying anyone, so that a fault shows before a notification
    /// depends on it.
    async fn probe(&self) -> Result<(), DeliveryError> {
        let probed = async {
            match self {
                Recipient::Mail(_, mailer) => mailto::check_available(mailer)
                    .await
                    .map_err(DeliveryError::transport),
                Recipient::Hook { hook, client, .. } => super::webhook::probe(client, hook).await,
                Recipient::Script { path, .. } => match judged(path).await {
                    ScriptVerdict::Refused(why) => Err(DeliveryError::ScriptRefused(why)),
                    ScriptVerdict::Run | ScriptVerdict::Absent => Ok(()),
                },
            }
        };
        tokio::time::timeout(TIMEOUT, probed)
            .await
            .unwrap_or(Err(DeliveryError::Timeout(TIMEOUT)))
    }

    /// Delivers queued notifications in order, with retries, and probes the receiver while idle.
    /// Returns when the queue closes, with the notifications that have failed since `ending`.
    pub async fn serve(
        self,
        mut queue: mpsc::Receiver<Incident>,
        context: DeliveryContext,
    ) -> Vec<Incident> {
        let mut worker = DeliveryWorker {
            recipient: self,
            missed: compose::MissedNotifications::default(),
            undelivered: Vec::new(),
            context,
        };
        let mut pause = worker.context.timing.first_probe;
        loop {
            match tokio::time::timeout(pause, queue.recv()).await {
                Ok(Some(incident)) => worker.deliver(&incident, &queue).await,
                Ok(None) => return worker.undelivered,
                Err(_) => worker.probe().await,
            }
            pause = if worker.has_failed() {
                worker.context.timing.probe_after_failure
            } else {
                worker.context.timing.probe_interval
            };
        }
    }
}

/// The delivery state of one receiver.
struct DeliveryWorker {
    recipient: Recipient,
    /// The notifications that were dropped and not yet summarised.
    missed: compose::MissedNotifications,
    /// The notifications whose retries were cut short.
    undelivered: Vec<Incident>,
    context: DeliveryContext,
}

impl DeliveryWorker {
    /// Composes the notification anew for each attempt, so that it is true when it arrives.
    async fn deliver(&mut self, incident: &Incident, queue: &mpsc::Receiver<Incident>) {
        let DeliveryContext {
            reports,
            ending,
            timing: pace,
            ..
        } = self.context.clone();
        let mut tries = pace.retry_delays.iter();
        let mut first = true;
        loop {
            let notification = match self.context.monitor.compose(incident).await {
                Composed::Ready(notification) => notification,
                Composed::Obsolete => return,
                Composed::Postponed => {
                    tokio::time::sleep(RECHECK).await;
                    continue;
                }
            };
            let Err(error) = self.try_once(&notification).await else {
                return;
            };
            let title = &notification.title;
            let why = clean(&error.to_string(), REASON_MAX);
            let note = |level, text| drop(reports.send(TaskReport::Log { level, text }));
            let pause = if *ending.borrow() { None } else { tries.next() };
            let Some(pause) = pause else {
                note(
                    LogLevel::Error,
                    format!(
                        "Cannot deliver notification \"{title}\" to {}, giving up: {why}",
                        self.recipient
                    ),
                );
                self.missed.push(title.clone());
                if *ending.borrow() {
                    self.undelivered.push(incident.clone());
                }
                return;
            };
            if std::mem::take(&mut first) {
                note(
                    LogLevel::Warn,
                    format!(
                        "Cannot deliver notification \"{title}\" to {}, will retry: {why}",
                        self.recipient
                    ),
                );
            }
            // Try again at once on shutdown, or when a further notification waits behind this one.
            let waiting = queue.len();
            let mut ending = ending.clone();
            tokio::select! {
                _ = ending.wait_for(|ends| *ends) => {}
                _ = poll_until(*pause, RECHECK.min(*pause), || queue.len() > waiting) => {}
            }
        }
    }

    async fn try_once(&mut self, notification: &Notification) -> Result<(), DeliveryError> {
        let result = self.recipient.send(notification).await;
        if result.is_ok() {
            for digests in notification.receipts.chunks(DIGESTS) {
                self.context
                    .others
                    .send_twice(PeerMessage::Notified(digests.to_vec()));
            }
        }
        self.record_result(result.as_ref().err());
        result
    }

    /// Probes the receiver. If notifications were dropped, sends their summary instead.
    async fn probe(&mut self) {
        if self.missed.is_empty() {
            let probed = self.recipient.probe().await;
            return self.record_result(probed.as_ref().err());
        }
        let notification = compose::missed(&self.missed, &self.context.formatter, wall_ms());
        if self.try_once(&notification).await.is_ok() {
            self.missed = compose::MissedNotifications::default();
        }
    }

    fn has_failed(&self) -> bool {
        let observer = self.context.monitor.observer().lock();
        observer.suspects(&self.recipient.finding_key())
    }

    fn record_result(&self, why: Option<&DeliveryError>) {
        // The key of a removed receiver may belong to its successor.
        if *self.context.ending.borrow() {
            return;
        }

        let result = why.map_or(Ok(()), |error| {
            let why = clean(&error.to_string(), REASON_MAX);
            Err(format!(
                "notifications do not reach {}: {why}",
                self.recipient
            ))
        });
        let mut observer = self.context.monitor.observer().lock();
        observer.record_delivery(self.recipient.finding_key(), result);
    }
}

/// Checks the script on a blocking thread, because the disk may hang.
async fn judged(path: &Path) -> ScriptVerdict {
    let script_path = path.to_owned();
    tokio::task::spawn_blocking(move || judge(&script_path))
        .await
        .unwrap_or(ScriptVerdict::Absent)
}

async fn script(
    path: &Path,
    environment: &ScriptEnvironment,
    turn: &ProcessLock,
    notification: &Notification,
) -> Result<(), DeliveryError> {
    match judged(path).await {
        ScriptVerdict::Run => {}
        ScriptVerdict::Absent => return Ok(()),
        ScriptVerdict::Refused(why) => return Err(DeliveryError::ScriptRefused(why)),
    }
    let json = serde_json::to_string(notification).map_err(DeliveryError::transport)?;
    let variables = [
        ("HA_t", "notice"),
        ("HA_TITLE", &notification.title),
        ("HA_TEXT", &notification.text),
        ("HA_JSON", &json),
    ];
    let call = ProgramCall {
        program: path.to_owned(),
        arguments: vec!["notice".into()],
        environment: environment
            .with(variables.map(|(name, value)| (name.to_owned(), value.to_owned())))
            .pairs()
            .to_vec(),
        deadline: TIMEOUT,
        user: None,
    };
    let finished = call.run(turn).await.map_err(DeliveryError::transport)?;
    if finished.status.success() {
        return Ok(());
    }
    Err(DeliveryError::ScriptFailed {
        status: finished.status,
        output: finished.output.error_suffix(),
    })
}
