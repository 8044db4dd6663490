//! Delivers notifications by mail, webhook or the script `rc.d/notice`. Each receiver has its own queue, so that a hung
//! one delays no other.

use super::compose::{self, Notification};
use super::error::DeliveryError;
use crate::events::EventFormatter;
use crate::hooks::script::{ScriptVerdict, judge};
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use systole_config::Webhook;
use systole_drivers::agent::environment::ScriptEnvironment;
use systole_drivers::agent::process::{ProcessLock, ProgramCall};
use systole_drivers::curl::Curl;
use systole_drivers::native::mailto::{self, Mailer};
use systole_drivers::peer_messages::{PeerMessage, PeerSender};
use systole_drivers::work::TaskReport;
use systole_protocol::bridge::LogLevel;
use systole_protocol::text::clean;
use systole_protocol::{Finding, FindingKind};
use systole_sys::wait::wall_ms;
use tokio::sync::mpsc::{self, UnboundedSender};
use tokio::sync::watch;

/// The number of digests that fit in one packet.
const DIGESTS: usize = 100;
/// The most bytes of an error that are reported.
const REASON_MAX: usize = 500;
/// The timeout of one attempt.
const WITHIN: Duration = Duration::from_secs(30);

/// The retry and probe intervals.
#[derive(Debug, Clone, Copy)]
pub struct DeliveryTiming {
    /// The delays between attempts. After the last attempt the notification is dropped.
    pub tries: &'static [Duration],
    /// The delays before probing the receiver: after start-up, after a success (`look`), and after a failure (`again`).
    pub first: Duration,
    pub look: Duration,
    pub again: Duration,
}

impl Default for DeliveryTiming {
    fn default() -> DeliveryTiming {
        const TRIES: &[Duration] =
            &[Duration::from_secs(10), Duration::from_secs(60), Duration::from_secs(300), Duration::from_secs(900)];
        let first = Duration::from_secs(20);
        let look = Duration::from_secs(3600);
        let again = Duration::from_secs(60);
        DeliveryTiming { tries: TRIES, first, look, again }
    }
}

/// The state that all delivery tasks share.
#[derive(Debug, Clone)]
pub struct DeliveryContext {
    pub words: Arc<EventFormatter>,
    pub reports: UnboundedSender<TaskReport>,
    pub others: PeerSender,
    pub ending: watch::Receiver<bool>,
    pub pace: DeliveryTiming,
}

/// One receiver of notifications.
#[derive(Debug, Clone)]
pub enum Recipient {
    Mail(String, Mailer),
    Hook {
        hook: Webhook,
        curl: Curl,
        /// The number of earlier webhooks on the same server. Distinguishes them in messages without showing their
        /// secret paths.
        twins: usize,
    },
    Script {
        path: PathBuf,
        environment: ScriptEnvironment,
        turn: ProcessLock,
    },
    /// A channel that a test reads.
    #[cfg(test)]
    TestChannel(UnboundedSender<Notification>),
}

impl fmt::Display for Recipient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Recipient::Mail(to, _) => f.write_str(to),
            Recipient::Hook { hook, twins: 0, .. } => hook.fmt(f),
            Recipient::Hook { hook, twins, .. } => write!(f, "{hook} (hook {} there)", twins + 1),
            Recipient::Script { path, .. } => path.display().fmt(f),
            #[cfg(test)]
            Recipient::TestChannel(_) => f.write_str("an ear"),
        }
    }
}

impl Recipient {
    /// Returns false for a missing script. It may be added or removed while the daemon runs.
    pub fn exists(&self) -> bool {
        !matches!(self, Recipient::Script { path, .. } if !path.exists())
    }

    /// Makes one attempt to deliver a notification.
    ///
    /// # Errors
    /// Fails if the receiver is unreachable, rejects the notification or times out.
    pub async fn send(&self, notice: &Notification) -> Result<(), DeliveryError> {
        let way = async {
            match self {
                Recipient::Mail(to, mailer) => {
                    let recipients = [to.clone()];
                    mailto::post(mailer, notice.node.as_str(), &recipients, &notice.title, &notice.text)
                        .await
                        .map_err(DeliveryError::transport)
                }
                Recipient::Hook { hook, curl, .. } => super::webhook::post(curl, hook, notice).await,
                Recipient::Script { path, environment, turn } => script(path, environment, turn, notice).await,
                #[cfg(test)]
                Recipient::TestChannel(ear) => ear.send(notice.clone()).map_err(DeliveryError::transport),
            }
        };
        tokio::time::timeout(WITHIN, way).await.unwrap_or(Err(DeliveryError::Timeout(WITHIN)))
    }

    /// Probes the receiver without notifying anyone, so that a fault shows before a notification depends on it.
    async fn probe(&self) -> Result<(), DeliveryError> {
        let looked = async {
            match self {
                Recipient::Mail(_, mailer) => mailto::check_available(mailer).await.map_err(DeliveryError::transport),
                Recipient::Hook { hook, curl, .. } => super::webhook::probe(curl, hook).await,
                Recipient::Script { path, .. } => match judged(path).await {
                    ScriptVerdict::Refused(why) => Err(DeliveryError::ScriptRefused(why)),
                    ScriptVerdict::Run | ScriptVerdict::Absent => Ok(()),
                },
                #[cfg(test)]
                Recipient::TestChannel(_) => Ok(()),
            }
        };
        tokio::time::timeout(WITHIN, looked).await.unwrap_or(Err(DeliveryError::Timeout(WITHIN)))
    }

    /// Delivers queued notifications in order, with retries, and probes the receiver while idle. Returns when the queue
    /// closes.
    pub async fn serve(self, mut queue: mpsc::Receiver<Arc<Notification>>, around: DeliveryContext) {
        let mut post =
            DeliveryWorker { way: self, missed: compose::MissedNotifications::default(), failed: false, around };
        let mut pause = post.around.pace.first;
        loop {
            match tokio::time::timeout(pause, queue.recv()).await {
                Ok(Some(notice)) => post.deliver(&notice).await,
                Ok(None) => return,
                Err(_) => post.probe().await,
            }
            pause = if post.failed { post.around.pace.again } else { post.around.pace.look };
        }
    }
}

/// The delivery state of one receiver.
struct DeliveryWorker {
    way: Recipient,
    /// The notifications that were dropped and not yet summarised.
    missed: compose::MissedNotifications,
    /// True if the last attempt or probe failed.
    failed: bool,
    around: DeliveryContext,
}

impl DeliveryWorker {
    async fn deliver(&mut self, notice: &Notification) {
        let DeliveryContext { reports, ending, pace, .. } = self.around.clone();
        let title = &notice.title;
        let mut tries = pace.tries.iter();
        let mut ending = ending;
        let mut first = true;
        while let Err(error) = self.try_once(notice).await {
            let why = clean(&error.to_string(), REASON_MAX);
            let note = |level, text| drop(reports.send(TaskReport::Log { level, text }));
            let pause = if *ending.borrow() { None } else { tries.next() };
            let Some(pause) = pause else {
                note(
                    LogLevel::Error,
                    format!("Cannot deliver notification \"{title}\" to {}, giving up: {why}", self.way),
                );
                self.missed.push(title.clone());
                return;
            };
            if std::mem::take(&mut first) {
                note(
                    LogLevel::Warn,
                    format!("Cannot deliver notification \"{title}\" to {}, will retry: {why}", self.way),
                );
            }
            // On shutdown, make one last attempt immediately.
            let _ = tokio::time::timeout(*pause, ending.wait_for(|ends| *ends)).await;
        }
    }

    async fn try_once(&mut self, notice: &Notification) -> Result<(), DeliveryError> {
        let told = self.way.send(notice).await;
        if told.is_ok() {
            for digests in notice.covers.chunks(DIGESTS) {
                self.around.others.send_twice(PeerMessage::Notified(digests.to_vec()));
            }
        }
        self.record_result(told.as_ref().err());
        told
    }

    /// Probes the receiver. If notifications were dropped, sends their summary instead.
    async fn probe(&mut self) {
        if self.missed.is_empty() {
            let looked = self.way.probe().await;
            return self.record_result(looked.as_ref().err());
        }
        let notice = compose::missed(&self.missed, &self.around.words, wall_ms());
        if self.try_once(&notice).await.is_ok() {
            self.missed = compose::MissedNotifications::default();
        }
    }

    /// Updates the finding for this receiver. A single failure may be transient and is not reported.
    fn record_result(&mut self, why: Option<&DeliveryError>) {
        let way = &self.way;
        let about = FindingKind::Notifications.of(&self.way);
        let report = match why {
            None => TaskReport::Resolved(about),
            Some(_) if !self.failed => return self.failed = true,
            Some(error) => {
                let why = clean(&error.to_string(), REASON_MAX);
                let text = format!("notifications do not reach {way}: {why}");
                TaskReport::Found(Finding::new(about, text))
            }
        };
        self.failed = why.is_some();
        // The channel closes when the process exits.
        let _ = self.around.reports.send(report);
    }
}

/// Checks the script on a blocking thread, because the disk may hang.
async fn judged(path: &Path) -> ScriptVerdict {
    let looked = path.to_owned();
    tokio::task::spawn_blocking(move || judge(&looked)).await.unwrap_or(ScriptVerdict::Absent)
}

async fn script(
    path: &Path,
    environment: &ScriptEnvironment,
    turn: &ProcessLock,
    notice: &Notification,
) -> Result<(), DeliveryError> {
    match judged(path).await {
        ScriptVerdict::Run => {}
        ScriptVerdict::Absent => return Ok(()),
        ScriptVerdict::Refused(why) => return Err(DeliveryError::ScriptRefused(why)),
    }
    let json = serde_json::to_string(notice).map_err(DeliveryError::transport)?;
    let facts = [("HA_t", "notice"), ("HA_TITLE", &notice.title), ("HA_TEXT", &notice.text), ("HA_JSON", &json)];
    let call = ProgramCall {
        program: path.to_owned(),
        arguments: vec!["notice".into()],
        environment: environment.with(facts.map(|(name, value)| (name.to_owned(), value.to_owned()))).pairs().to_vec(),
        deadline: WITHIN,
    };
    let finished = call.run(turn).await.map_err(DeliveryError::transport)?;
    if finished.status.success() {
        return Ok(());
    }
    Err(DeliveryError::ScriptFailed { status: finished.status, output: finished.output.error_suffix() })
}
