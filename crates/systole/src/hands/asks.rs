//! The questions that are under way between the control socket and heart, and the last status that heart gave.
//! Not here: sockets.

use std::collections::BTreeMap;
use std::time::Instant;
use systole_core::{Answer, Ask, AskId, Status};
use tokio::sync::{oneshot, watch};

/// A question on its way to the main loop.
#[derive(Debug)]
pub struct Request {
    pub ask: Ask,
    /// For the log.
    pub who: String,
    pub reply: oneshot::Sender<Answer>,
}

/// The last status of heart and when it came.
pub type Known = Option<(Instant, Box<Status>)>;

/// Acts that may wait for heart at once; one for each connection, and some whose asker went away.
const ACTS: usize = 128;

/// At most one status request is under way. Later callers share its answer, so a hung heart is not buried
/// under requests.
#[derive(Debug)]
pub struct Asks {
    next: u64,
    status: Option<AskId>,
    status_waiters: Vec<oneshot::Sender<Answer>>,
    acts: BTreeMap<AskId, oneshot::Sender<Answer>>,
    /// What the hands process has done for an act, beside what heart will answer.
    additions: BTreeMap<AskId, Vec<&'static str>>,
    known: watch::Sender<Known>,
}

impl Asks {
    /// Numbers begin with the process id, so that answers to an older hands are not taken for ours.
    pub fn new(pid: u32, known: watch::Sender<Known>) -> Asks {
        Asks {
            next: u64::from(pid) << 32 | 1,
            status: None,
            status_waiters: Vec::new(),
            acts: BTreeMap::new(),
            additions: BTreeMap::new(),
            known,
        }
    }

    /// Notes who asks; returns what to send to heart, if this has to be sent.
    pub fn take(&mut self, request: Request) -> Option<(AskId, Ask)> {
        let Request { ask, reply, .. } = request;
        if ask == Ask::Status {
            self.status_waiters.retain(|waiter| !waiter.is_closed());
            self.status_waiters.push(reply);
            if self.status.is_some() {
                return None;
            }
            let id = self.number();
            self.status = Some(id);
            return Some((id, ask));
        }
        if self.acts.len() >= ACTS {
            let why = format!("systoled is overloaded: {ACTS} requests are already waiting; try again later");
            // A closed receiver is an asker that went away.
            let _ = reply.send(Answer::Refused { why });
            return None;
        }
        let id = self.number();
        self.acts.insert(id, reply);
        Some((id, ask))
    }

    /// Appends `text` to heart's answer, if the act succeeds.
    pub fn add_to_answer(&mut self, id: AskId, text: &'static str) {
        self.additions.entry(id).or_default().push(text);
    }

    /// Gives the answer to the callers that wait for it; false when nobody asked that.
    pub fn answered(&mut self, id: AskId, mut answer: Answer) -> bool {
        if let (Some(addition), Answer::Done { said }) = (self.additions.remove(&id), &mut answer) {
            *said = format!("{said}; {}", addition.join("; "));
        }
        if self.status == Some(id) {
            self.status = None;
            if let Answer::Status(status) = &answer {
                self.known.send_replace(Some((Instant::now(), status.clone())));
            }
            for waiter in self.status_waiters.drain(..) {
                let _ = waiter.send(answer.clone());
            }
            return true;
        }
        match self.acts.remove(&id) {
            Some(waiter) => {
                let _ = waiter.send(answer);
                true
            }
            None => false,
        }
    }

    /// Heart will never answer again: everybody who waits is told so.
    pub fn refuse_all(&mut self, why: &str) {
        self.status = None;
        let waiters = self.status_waiters.drain(..).chain(std::mem::take(&mut self.acts).into_values());
        for waiter in waiters {
            let _ = waiter.send(Answer::Refused { why: why.to_owned() });
        }
    }

    fn number(&mut self) -> AskId {
        let id = AskId(self.next);
        self.next += 1;
        id
    }
}
