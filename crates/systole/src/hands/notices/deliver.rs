//! Delivers notifications by mail, webhook or the script `rc.d/notice`. Each receiver has its own queue, so that a hung
//! one delays no other.

use super::compose::{self, Notice};
use super::error::DeliveryError;
use crate::bridge::Level;
use crate::hands::agent::environment::Environment;
use crate::hands::agent::process::{Call, Turn};
use crate::hands::asides::{Aside, Others};
use crate::hands::curl::Curl;
use crate::hands::hooks::script::{Verdict, judge};
use crate::hands::native::mailto::{self, Mailer};
use crate::hands::news::Words;
use crate::hands::work::Report;
use crate::protocol::{Finding, FindingKind};
use crate::text::clean;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use systole_config::Hook;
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
pub struct Pace {
    /// The delays between attempts. After the last attempt the notification is dropped.
    pub tries: &'static [Duration],
    /// The delays before probing the receiver: after start-up, after a success (`look`), and after a failure (`again`).
    pub first: Duration,
    pub look: Duration,
    pub again: Duration,
}

impl Default for Pace {
    fn default() -> Pace {
        const TRIES: &[Duration] =
            &[Duration::from_secs(10), Duration::from_secs(60), Duration::from_secs(300), Duration::from_secs(900)];
        let (first, look, again) = (Duration::from_secs(20), Duration::from_secs(3600), Duration::from_secs(60));
        Pace { tries: TRIES, first, look, again }
    }
}

/// The state that all delivery tasks share.
#[derive(Debug, Clone)]
pub struct Around {
    pub words: Arc<Words>,
    pub reports: UnboundedSender<Report>,
    pub others: Others,
    pub ending: watch::Receiver<bool>,
    pub pace: Pace,
}

/// One receiver of notifications.
#[derive(Debug, Clone)]
pub enum Way {
    Mail(String, Mailer),
    Hook {
        hook: Hook,
        curl: Curl,
        /// The number of earlier webhooks on the same server. Distinguishes them in messages without showing their
        /// secret paths.
        twins: usize,
    },
    Script {
        path: PathBuf,
        environment: Environment,
        turn: Turn,
    },
    /// A channel that a test reads.
    #[cfg(test)]
    Ear(UnboundedSender<Notice>),
}

impl fmt::Display for Way {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Way::Mail(to, _) => f.write_str(to),
            Way::Hook { hook, twins: 0, .. } => hook.fmt(f),
            Way::Hook { hook, twins, .. } => write!(f, "{hook} (hook {} there)", twins + 1),
            Way::Script { path, .. } => path.display().fmt(f),
            #[cfg(test)]
            Way::Ear(_) => f.write_str("an ear"),
        }
    }
}

impl Way {
    /// Returns false for a missing script. It may be added or removed while the daemon runs.
    pub fn exists(&self) -> bool {
        !matches!(self, Way::Script { path, .. } if !path.exists())
    }

    /// Makes one attempt to deliver a notification.
    ///
    /// # Errors
    /// Fails if the receiver is unreachable, rejects the notification or times out.
    pub async fn tell(&self, notice: &Notice) -> Result<(), DeliveryError> {
        let way = async {
            match self {
                Way::Mail(to, mailer) => {
                    let recipients = [to.clone()];
                    mailto::post(mailer, notice.node.as_str(), &recipients, &notice.title, &notice.text)
                        .await
                        .map_err(DeliveryError::transport)
                }
                Way::Hook { hook, curl, .. } => curl.post(hook, notice).await,
                Way::Script { path, environment, turn } => script(path, environment, turn, notice).await,
                #[cfg(test)]
                Way::Ear(ear) => ear.send(notice.clone()).map_err(DeliveryError::transport),
            }
        };
        tokio::time::timeout(WITHIN, way).await.unwrap_or(Err(DeliveryError::Timeout(WITHIN)))
    }

    /// Probes the receiver without notifying anyone, so that a fault shows before a notification depends on it.
    async fn look(&self) -> Result<(), DeliveryError> {
        let looked = async {
            match self {
                Way::Mail(_, mailer) => mailto::is_there(mailer).await.map_err(DeliveryError::transport),
                Way::Hook { hook, curl, .. } => curl.look(hook).await,
                Way::Script { path, .. } => match judged(path).await {
                    Verdict::Refused(why) => Err(DeliveryError::ScriptRefused(why)),
                    Verdict::Run | Verdict::Absent => Ok(()),
                },
                #[cfg(test)]
                Way::Ear(_) => Ok(()),
            }
        };
        tokio::time::timeout(WITHIN, looked).await.unwrap_or(Err(DeliveryError::Timeout(WITHIN)))
    }

    /// Delivers queued notifications in order, with retries, and probes the receiver while idle. Returns when the queue
    /// closes.
    pub async fn serve(self, mut queue: mpsc::Receiver<Arc<Notice>>, around: Around) {
        let mut post = Post { way: self, missed: Vec::new(), failed: false, around };
        let mut pause = post.around.pace.first;
        loop {
            match tokio::time::timeout(pause, queue.recv()).await {
                Ok(Some(notice)) => post.deliver(&notice).await,
                Ok(None) => return,
                Err(_) => post.look().await,
            }
            pause = if post.failed { post.around.pace.again } else { post.around.pace.look };
        }
    }
}

/// The delivery state of one receiver.
struct Post {
    way: Way,
    /// The titles of the notifications that were dropped and not yet summarised.
    missed: Vec<String>,
    /// True if the last attempt or probe failed.
    failed: bool,
    around: Around,
}

impl Post {
    async fn deliver(&mut self, notice: &Notice) {
        let Around { reports, ending, pace, .. } = self.around.clone();
        let (title, mut tries, mut ending, mut first) = (&notice.title, pace.tries.iter(), ending, true);
        while let Err(error) = self.try_once(notice).await {
            let why = clean(&error.to_string(), REASON_MAX);
            let note = |level, text| drop(reports.send(Report::Note { level, text }));
            let pause = if *ending.borrow() { None } else { tries.next() };
            let Some(pause) = pause else {
                note(
                    Level::Error,
                    format!("Cannot deliver notification \"{title}\" to {}, giving up: {why}", self.way),
                );
                self.missed.push(title.clone());
                return;
            };
            if std::mem::take(&mut first) {
                note(
                    Level::Warn,
                    format!("Cannot deliver notification \"{title}\" to {}, will retry: {why}", self.way),
                );
            }
            // On shutdown, make one last attempt immediately.
            let _ = tokio::time::timeout(*pause, ending.wait_for(|ends| *ends)).await;
        }
    }

    async fn try_once(&mut self, notice: &Notice) -> Result<(), DeliveryError> {
        let told = self.way.tell(notice).await;
        if told.is_ok() {
            for digests in notice.covers.chunks(DIGESTS) {
                self.around.others.hear_twice(Aside::Told(digests.to_vec()));
            }
        }
        self.is(told.as_ref().err());
        told
    }

    /// Probes the receiver. If notifications were dropped, sends their summary instead.
    async fn look(&mut self) {
        if self.missed.is_empty() {
            let looked = self.way.look().await;
            return self.is(looked.as_ref().err());
        }
        let notice = compose::missed(&self.missed, &self.around.words, wall_ms());
        if self.try_once(&notice).await.is_ok() {
            self.missed.clear();
        }
    }

    /// Updates the finding for this receiver. A single failure may be transient and is not reported.
    fn is(&mut self, why: Option<&DeliveryError>) {
        let (way, about) = (&self.way, FindingKind::Notifications.of(&self.way));
        let report = match why {
            None => Report::Mended(about),
            Some(_) if !self.failed => return self.failed = true,
            Some(error) => {
                let why = clean(&error.to_string(), REASON_MAX);
                let text = format!("notifications do not reach {way}: {why}");
                Report::Found(Finding::new(about, text))
            }
        };
        self.failed = why.is_some();
        // The channel closes when the process exits.
        let _ = self.around.reports.send(report);
    }
}

/// Checks the script on a blocking thread, because the disk may hang.
async fn judged(path: &Path) -> Verdict {
    let looked = path.to_owned();
    tokio::task::spawn_blocking(move || judge(&looked)).await.unwrap_or(Verdict::Absent)
}

async fn script(path: &Path, environment: &Environment, turn: &Turn, notice: &Notice) -> Result<(), DeliveryError> {
    match judged(path).await {
        Verdict::Run => {}
        Verdict::Absent => return Ok(()),
        Verdict::Refused(why) => return Err(DeliveryError::ScriptRefused(why)),
    }
    let json = serde_json::to_string(notice).map_err(DeliveryError::transport)?;
    let facts = [("HA_t", "notice"), ("HA_TITLE", &notice.title), ("HA_TEXT", &notice.text), ("HA_JSON", &json)];
    let call = Call {
        program: path.to_owned(),
        arguments: vec!["notice".into()],
        environment: environment.with(facts.map(|(name, value)| (name.to_owned(), value.to_owned()))).pairs().to_vec(),
        deadline: WITHIN,
    };
    let finished = call.run(turn).await.map_err(DeliveryError::transport)?;
    if finished.status.success() {
        return Ok(());
    }
    Err(DeliveryError::ScriptFailed { status: finished.status, output: finished.output.said() })
}
