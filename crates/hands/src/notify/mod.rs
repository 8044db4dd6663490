//! Sends one notification per incident to each `#@ notify` receiver and to the script `rc.d/notice`. Events are queued,
//! so notifications never delay a failover. The `MailTo` resource is separate.

mod batch;
mod compose;
mod deduplicate;
mod deliver;
mod error;
mod ledger;
mod payload;
mod quorum;
#[cfg(test)]
mod tests;
mod title;
mod topic;
mod troubleshooting;
mod webhook;

use crate::events::{EventFormatter, ReportedEvent};
use crate::findings::OpenFindings;
use batch::{EventBatch, EventBatcher};
use compose::Notification;
use deduplicate::PeerDeliveries;
use deliver::{DeliveryContext, DeliveryTiming, Recipient};
use ledger::{BatchTimes, NotificationDraft, NotificationLedger};
use std::sync::Arc;
use std::time::Duration;
use systole_config::{Configuration, NotifyTarget as To};
use systole_drivers::agent::environment::ScriptEnvironment;
use systole_drivers::agent::process::ProcessLock;
use systole_drivers::curl::Curl;
use systole_drivers::native::mailto::Mailer;
use systole_drivers::peer_messages::PeerSender;
use systole_drivers::requests::HeartRequest;
use systole_drivers::work::TaskReport;
use systole_protocol::DeliveryReport;
use systole_protocol::bridge::LogLevel;
use systole_sys::wait::wall_ms;
use systole_types::{ClusterRequest, ClusterResponse, ClusterStatus};
use tokio::sync::mpsc::{Receiver, Sender, UnboundedSender, channel};
use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep_until, timeout};

/// The name of the notification script in `rc.d`.
pub const SCRIPT: &str = "notice";
/// The length of the event queue.
const EVENTS: usize = 1024;
/// The queue length per receiver.
const QUEUE: usize = 16;
/// The timeout of a status request. A healthy heart process responds immediately.
const STATUS_WITHIN: Duration = Duration::from_secs(2);

/// The handle to the notification task.
#[derive(Debug)]
pub struct Notifications {
    /// `None` once closed.
    news: Option<Sender<NotifyInput>>,
    ending: watch::Sender<bool>,
    teller: JoinHandle<()>,
    ways: Recipients,
    reports: UnboundedSender<TaskReport>,
}

/// An input of the notification task.
#[derive(Debug)]
enum NotifyInput {
    /// A local event, with its Unix time in milliseconds.
    Here(u64, ReportedEvent),
    /// The digests of topics that a peer has delivered.
    Elsewhere(Vec<u32>),
}

/// The receivers of notifications.
#[derive(Debug, Clone)]
pub struct Recipients {
    all: Arc<Vec<Recipient>>,
    words: Arc<EventFormatter>,
}

impl Recipients {
    /// Collects the `#@ notify` receivers and the notification script.
    pub fn new(configuration: &Configuration, mailer: &Mailer) -> Recipients {
        let script = Recipient::Script {
            path: configuration.directory.join("rc.d").join(SCRIPT),
            environment: ScriptEnvironment::new(configuration),
            turn: ProcessLock::default(),
        };
        let named = configuration.notify.iter().enumerate().map(|(at, receiver)| match receiver {
            To::Mail(to) => Recipient::Mail(to.clone(), mailer.clone()),
            To::Hook(hook) => {
                let twins = configuration.notify.iter().take(at).filter(|other| other.to_string() == hook.to_string());
                Recipient::Hook { hook: hook.clone(), curl: Curl::new(std::env::vars_os()), twins: twins.count() }
            }
        });
        Recipients {
            all: Arc::new(named.chain([script]).collect()),
            words: Arc::new(EventFormatter::new(configuration)),
        }
    }

    /// Sends a test notification to all receivers concurrently, and returns the results.
    pub async fn test(&self) -> Vec<DeliveryReport> {
        let notice = Arc::new(compose::test_notification(&self.words, wall_ms()));
        let there = self.all.iter().filter(|way| way.exists()).cloned();
        let told: Vec<_> = there
            .map(|way| {
                let notice = Arc::clone(&notice);
                tokio::spawn(async move {
                    DeliveryReport {
                        to: way.to_string(),
                        why: way.send(&notice).await.err().map(|error| error.to_string()),
                    }
                })
            })
            .collect();
        let mut all = Vec::new();
        for one in told {
            all.extend(one.await);
        }
        all
    }
}

/// The channels to the rest of the hands process.
#[derive(Debug)]
pub struct NotifyChannels {
    pub asker: Sender<HeartRequest>,
    pub found: watch::Receiver<OpenFindings>,
    pub others: PeerSender,
    pub reports: UnboundedSender<TaskReport>,
}

impl Notifications {
    /// Starts the notification task.
    pub fn start(ways: Recipients, reach: NotifyChannels) -> Notifications {
        let (news, queue) = channel(EVENTS);
        let (ending, ends) = watch::channel(false);
        let reports = reach.reports.clone();
        let around = DeliveryContext {
            words: Arc::clone(&ways.words),
            reports: reports.clone(),
            others: reach.others.clone(),
            ending: ends,
            pace: DeliveryTiming::default(),
        };
        let teller = tokio::spawn(NotifyDispatcher::new(&ways, reach).run(queue, around));
        Notifications { news: Some(news), ending, teller, ways, reports }
    }

    /// Returns the receivers.
    pub fn ways(&self) -> Recipients {
        self.ways.clone()
    }

    /// Queues an event. Never blocks.
    pub fn add_event(&self, at_ms: u64, fact: ReportedEvent) {
        self.enqueue(NotifyInput::Here(at_ms, fact));
    }

    /// Records the topics that a peer has delivered.
    pub fn delivered_by_peer(&self, digests: Vec<u32>) {
        self.enqueue(NotifyInput::Elsewhere(digests));
    }

    fn enqueue(&self, news: NotifyInput) {
        // Drop the event if the queue is full: no readable notification could contain that many.
        let _ = self.news.as_ref().map(|queue| queue.try_send(news));
    }

    /// Sends all pending notifications, waiting at most `within`.
    pub async fn close(&mut self, within: Duration) {
        self.news = None;
        self.ending.send_replace(true);
        if timeout(within, &mut self.teller).await.is_err() {
            self.teller.abort();
            let text = "The daemon is exiting with undelivered notifications; they may be lost.".to_owned();
            let _ = self.reports.send(TaskReport::Log { level: LogLevel::Warn, text });
        }
    }
}

/// Batches events and dispatches the notifications to the receivers' queues.
struct NotifyDispatcher {
    words: Arc<EventFormatter>,
    ways: Arc<Vec<Recipient>>,
    reach: NotifyChannels,
    gather: EventBatcher,
    ledger: NotificationLedger,
    elsewhere: PeerDeliveries,
    /// Deferred notifications, each with the time until which a peer may send it instead.
    left: Vec<(Instant, NotificationDraft)>,
}

type Queues = Vec<(Recipient, Sender<Arc<Notification>>)>;

impl NotifyDispatcher {
    fn new(ways: &Recipients, reach: NotifyChannels) -> NotifyDispatcher {
        let gather = EventBatcher::new(ways.words.as_ref().clone());
        let ledger = NotificationLedger::new(ways.words.me.clone());
        let words = Arc::clone(&ways.words);
        let ways = Arc::clone(&ways.all);
        NotifyDispatcher { words, ways, reach, gather, ledger, elsewhere: PeerDeliveries::default(), left: Vec::new() }
    }

    async fn run(mut self, mut news: Receiver<NotifyInput>, around: DeliveryContext) {
        let mut workers = Vec::new();
        let mut queues = Queues::new();
        for way in self.ways.iter() {
            let (queue, notices) = channel(QUEUE);
            queues.push((way.clone(), queue));
            workers.push(tokio::spawn(way.clone().serve(notices, around.clone())));
        }
        let mut look = None;
        loop {
            let left = self.left.iter().map(|(until, _)| *until).min();
            let due = self.gather.due().into_iter().chain(look).chain(left).min();
            tokio::select! {
                heard = news.recv() => match heard {
                    Some(NotifyInput::Here(at_ms, fact)) => self.gather.add(Instant::now(), at_ms, fact),
                    Some(NotifyInput::Elsewhere(digests)) => self.elsewhere.record(Instant::now(), digests),
                    None => break,
                },
                () = async { sleep_until(due.unwrap_or_else(Instant::now)).await }, if due.is_some() => {
                    self.dispatch_due(&queues).await;
                    look = self.ledger.due(Instant::now());
                }
            }
        }
        // On shutdown no status is available, and there is no time to wait for a peer.
        if let Some((began, batch)) = self.gather.take()
            && let Some(telling) = self.ledger.evaluate(BatchTimes { at: Instant::now(), began }, batch, None)
        {
            self.left.push((Instant::now(), telling));
        }
        for (_, telling) in std::mem::take(&mut self.left) {
            self.dispatch(&telling, None, &queues);
        }
        drop(queues);
        for worker in workers {
            let _ = worker.await;
        }
    }

    /// Dispatches the notifications that are due.
    async fn dispatch_due(&mut self, queues: &Queues) {
        let gathered = self.gather.due().filter(|due| *due <= Instant::now()).and_then(|_| self.gather.take());
        // Events are reported even if the status is unavailable.
        let status = self.status().await;
        let status = status.as_deref();
        let (began, batch) = gathered.unwrap_or_else(|| (Instant::now(), EventBatch::default()));
        if let Some(telling) = self.ledger.evaluate(BatchTimes { at: Instant::now(), began }, batch, status) {
            let left = status.map(|status| deduplicate::send_delay(&telling, status)).unwrap_or_default();
            self.left.push((Instant::now() + left, telling));
        }
        let (due, left) = std::mem::take(&mut self.left).into_iter().partition(|(until, _)| *until <= Instant::now());
        self.left = left;
        for (_, telling) in due {
            if !self.elsewhere.covers(&telling) {
                self.dispatch(&telling, status, queues);
            }
        }
    }

    fn dispatch(&self, telling: &NotificationDraft, status: Option<&ClusterStatus>, queues: &Queues) {
        let found = self.reach.found.borrow().snapshot();
        let notice = Arc::new(compose::notice(telling, status, &found, &self.words, wall_ms()));
        for (way, queue) in queues.iter().filter(|(way, _)| way.exists()) {
            if queue.try_send(Arc::clone(&notice)).is_err() {
                let text = format!("{QUEUE} notifications are already queued for {way}; dropped: {}", notice.title);
                // The channel closes when the process exits.
                let _ = self.reach.reports.send(TaskReport::Log { level: LogLevel::Error, text });
            }
        }
    }

    async fn status(&self) -> Option<Box<ClusterStatus>> {
        let (reply, answer) = oneshot::channel();
        let request = HeartRequest { ask: ClusterRequest::Status, who: "the notices".to_owned(), reply };
        self.reach.asker.try_send(request).ok()?;
        match timeout(STATUS_WITHIN, answer).await {
            Ok(Ok(ClusterResponse::Status(status))) => Some(status),
            _ => None,
        }
    }
}
