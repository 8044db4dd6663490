//! Sends one notification per incident to each `#@ notify` receiver and to the script `rc.d/notice`. Events are queued,
//! so notifications never delay a failover. The `MailTo` resource is separate.

mod compose;
mod deliver;
mod error;
mod gather;
mod hook;
mod ledger;
mod payload;
mod quorum;
mod subject;
#[cfg(test)]
mod tests;
mod title;
mod troubleshooting;
mod turn;

use super::agent::environment::Environment;
use super::agent::process::Turn;
use super::asides::Others;
use super::asks::Request;
use super::curl::Curl;
use super::found::Picture;
use super::native::mailto::Mailer;
use super::news::{Fact, Words};
use super::work::Report;
use crate::bridge::Level;
use crate::protocol::Delivered;
use compose::Notice;
use deliver::{Around, Pace, Way};
use gather::{Batch, Gather};
use ledger::{Ledger, Now, Telling};
use std::sync::Arc;
use std::time::Duration;
use systole_config::{Configuration, Receiver as To};
use systole_core::{Answer, Ask, Status};
use systole_sys::wait::wall_ms;
use tokio::sync::mpsc::{Receiver, Sender, UnboundedSender, channel};
use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep_until, timeout};
use turn::Elsewhere;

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
pub struct Notices {
    /// `None` once closed.
    news: Option<Sender<News>>,
    ending: watch::Sender<bool>,
    teller: JoinHandle<()>,
    ways: Ways,
    reports: UnboundedSender<Report>,
}

/// An input of the notification task.
#[derive(Debug)]
enum News {
    /// A local event, with its Unix time in milliseconds.
    Here(u64, Fact),
    /// The digests of topics that a peer has delivered.
    Elsewhere(Vec<u32>),
}

/// The receivers of notifications.
#[derive(Debug, Clone)]
pub struct Ways {
    all: Arc<Vec<Way>>,
    words: Arc<Words>,
}

impl Ways {
    /// Collects the `#@ notify` receivers and the notification script.
    pub fn new(configuration: &Configuration, mailer: &Mailer) -> Ways {
        let script = Way::Script {
            path: configuration.directory.join("rc.d").join(SCRIPT),
            environment: Environment::new(configuration),
            turn: Turn::default(),
        };
        let named = configuration.notify.iter().enumerate().map(|(at, receiver)| match receiver {
            To::Mail(to) => Way::Mail(to.clone(), mailer.clone()),
            To::Hook(hook) => {
                let twins = configuration.notify.iter().take(at).filter(|other| other.to_string() == hook.to_string());
                Way::Hook { hook: hook.clone(), curl: Curl::new(std::env::vars_os()), twins: twins.count() }
            }
        });
        Ways { all: Arc::new(named.chain([script]).collect()), words: Arc::new(Words::new(configuration)) }
    }

    /// Sends a test notification to all receivers concurrently, and returns the results.
    pub async fn test(&self) -> Vec<Delivered> {
        let notice = Arc::new(compose::trial(&self.words, wall_ms()));
        let there = self.all.iter().filter(|way| way.exists()).cloned();
        let told: Vec<_> = there
            .map(|way| {
                let notice = Arc::clone(&notice);
                tokio::spawn(async move {
                    Delivered { to: way.to_string(), why: way.tell(&notice).await.err().map(|error| error.to_string()) }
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
pub struct Reach {
    pub asker: Sender<Request>,
    pub found: watch::Receiver<Picture>,
    pub others: Others,
    pub reports: UnboundedSender<Report>,
}

impl Notices {
    /// Starts the notification task.
    pub fn start(ways: Ways, reach: Reach) -> Notices {
        let (news, queue) = channel(EVENTS);
        let (ending, ends) = watch::channel(false);
        let reports = reach.reports.clone();
        let around = Around {
            words: Arc::clone(&ways.words),
            reports: reports.clone(),
            others: reach.others.clone(),
            ending: ends,
            pace: Pace::default(),
        };
        let teller = tokio::spawn(Teller::new(&ways, reach).run(queue, around));
        Notices { news: Some(news), ending, teller, ways, reports }
    }

    /// Returns the receivers.
    pub fn ways(&self) -> Ways {
        self.ways.clone()
    }

    /// Queues an event. Never blocks.
    pub fn told(&self, at_ms: u64, fact: Fact) {
        self.hear(News::Here(at_ms, fact));
    }

    /// Records the topics that a peer has delivered.
    pub fn told_elsewhere(&self, digests: Vec<u32>) {
        self.hear(News::Elsewhere(digests));
    }

    fn hear(&self, news: News) {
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
            let _ = self.reports.send(Report::Note { level: Level::Warn, text });
        }
    }
}

/// Batches events and dispatches the notifications to the receivers' queues.
struct Teller {
    words: Arc<Words>,
    ways: Arc<Vec<Way>>,
    reach: Reach,
    gather: Gather,
    ledger: Ledger,
    elsewhere: Elsewhere,
    /// Deferred notifications, each with the time until which a peer may send it instead.
    left: Vec<(Instant, Telling)>,
}

type Queues = Vec<(Way, Sender<Arc<Notice>>)>;

impl Teller {
    fn new(ways: &Ways, reach: Reach) -> Teller {
        let (gather, ledger) = (Gather::new(ways.words.as_ref().clone()), Ledger::new(ways.words.me.clone()));
        let (words, ways) = (Arc::clone(&ways.words), Arc::clone(&ways.all));
        Teller { words, ways, reach, gather, ledger, elsewhere: Elsewhere::default(), left: Vec::new() }
    }

    async fn run(mut self, mut news: Receiver<News>, around: Around) {
        let (mut workers, mut queues) = (Vec::new(), Queues::new());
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
                    Some(News::Here(at_ms, fact)) => self.gather.told(Instant::now(), at_ms, fact),
                    Some(News::Elsewhere(digests)) => self.elsewhere.heard(Instant::now(), digests),
                    None => break,
                },
                () = async { sleep_until(due.unwrap_or_else(Instant::now)).await }, if due.is_some() => {
                    self.tell(&queues).await;
                    look = self.ledger.due(Instant::now());
                }
            }
        }
        // On shutdown no status is available, and there is no time to wait for a peer.
        if let Some((began, batch)) = self.gather.take()
            && let Some(telling) = self.ledger.judge(Now { at: Instant::now(), began }, batch, None)
        {
            self.left.push((Instant::now(), telling));
        }
        for (_, telling) in std::mem::take(&mut self.left) {
            self.hand_out(&telling, None, &queues);
        }
        drop(queues);
        for worker in workers {
            let _ = worker.await;
        }
    }

    /// Dispatches the notifications that are due.
    async fn tell(&mut self, queues: &Queues) {
        let gathered = self.gather.due().filter(|due| *due <= Instant::now()).and_then(|_| self.gather.take());
        // Events are reported even if the status is unavailable.
        let status = self.status().await;
        let status = status.as_deref();
        let (began, batch) = gathered.unwrap_or_else(|| (Instant::now(), Batch::default()));
        if let Some(telling) = self.ledger.judge(Now { at: Instant::now(), began }, batch, status) {
            let left = status.map(|status| turn::left(&telling, status)).unwrap_or_default();
            self.left.push((Instant::now() + left, telling));
        }
        let (due, left) = std::mem::take(&mut self.left).into_iter().partition(|(until, _)| *until <= Instant::now());
        self.left = left;
        for (_, telling) in due {
            if !self.elsewhere.covers(&telling) {
                self.hand_out(&telling, status, queues);
            }
        }
    }

    fn hand_out(&self, telling: &Telling, status: Option<&Status>, queues: &Queues) {
        let found = self.reach.found.borrow().told();
        let notice = Arc::new(compose::notice(telling, status, &found, &self.words, wall_ms()));
        for (way, queue) in queues.iter().filter(|(way, _)| way.exists()) {
            if queue.try_send(Arc::clone(&notice)).is_err() {
                let text = format!("{QUEUE} notifications are already queued for {way}; dropped: {}", notice.title);
                // The channel closes when the process exits.
                let _ = self.reach.reports.send(Report::Note { level: Level::Error, text });
            }
        }
    }

    async fn status(&self) -> Option<Box<Status>> {
        let (reply, answer) = oneshot::channel();
        let request = Request { ask: Ask::Status, who: "the notices".to_owned(), reply };
        self.reach.asker.try_send(request).ok()?;
        match timeout(STATUS_WITHIN, answer).await {
            Ok(Ok(Answer::Status(status))) => Some(status),
            _ => None,
        }
    }
}
