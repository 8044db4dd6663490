//! `MailTo::address[::subject]`: a notice when a group starts or stops here.
//! It runs beside everything else and can neither delay nor fail a group. Not here: when it is sent.

use crate::bridge::Level;
use crate::seldom::Window;
use letter::{Address, Letter};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant, SystemTime};

mod letter;
mod sendmail;
mod smtp;

/// A mail that is not handed over by then is given up.
const LIMIT: Duration = Duration::from_secs(30);
/// A group that fails again and again is tried again every few seconds: this many notices within the window are news, more
/// would only fill a mailbox.
const NOTICES: usize = 12;
const WINDOW: Duration = Duration::from_secs(600);

/// The ways to hand over a mail on this machine.
#[derive(Debug, Clone)]
pub struct Mailer {
    /// Used when it exists.
    pub sendmail: PathBuf,
    /// Used otherwise: host and port of an SMTP server.
    pub smtp: (String, u16),
}

impl Default for Mailer {
    fn default() -> Self {
        Mailer { sendmail: "/usr/sbin/sendmail".into(), smtp: ("localhost".to_owned(), 25) }
    }
}

/// What happened to the group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Occasion {
    Started,
    Stopped,
}

/// One `MailTo` of a group.
#[derive(Debug)]
pub struct MailTo {
    recipients: Vec<String>,
    subject: String,
    group: String,
    node: String,
    mailer: Mailer,
    /// A missing mailer is worth one warning, not one for each move.
    warned: Arc<AtomicBool>,
    /// When the last notices were sent.
    lately: Mutex<Window>,
}

/// Why a mail was not sent.
#[derive(Debug, thiserror::Error)]
enum MailError {
    #[error("there is no mailer: neither {} nor an SMTP server on {}:{} (install one, or remove MailTo)", .0.sendmail.display(), .0.smtp.0, .0.smtp.1)]
    NoMailer(Mailer),
    #[error("{0}")]
    Refused(String),
    #[error("the mailer did not answer within {LIMIT:?}")]
    TooSlow,
}

impl MailTo {
    /// `arguments` are the recipients (divided by commas) and, if wanted, a subject.
    pub fn new(arguments: &[String], group: &str, node: &str, mailer: Mailer) -> MailTo {
        let recipients = arguments.first().map(String::as_str).unwrap_or("root");
        let recipients = recipients.split(',').map(str::trim).filter(|r| !r.is_empty()).map(str::to_owned).collect();
        let subject = arguments.get(1).filter(|s| !s.is_empty()).cloned();
        MailTo {
            recipients,
            subject: subject.unwrap_or_else(|| format!("Resource group {group}")),
            group: group.to_owned(),
            node: node.to_owned(),
            mailer,
            warned: Arc::default(),
            lately: Mutex::default(),
        }
    }

    /// Sends in the background; `tell` gets what went wrong.
    pub fn send(&self, occasion: Occasion, tell: impl Fn(Level, String) + Send + 'static) {
        match self.count_one() {
            ..NOTICES => {}
            NOTICES => {
                let why = format!("{NOTICES} notices within 10 min are the limit, the next ones are left out");
                tell(Level::Warn, format!("MailTo::{}: {why}", self.recipients.join(",")));
            }
            _ => return,
        }
        let message = self.message(occasion);
        let (mailer, recipients) = (self.mailer.clone(), self.recipients.clone());
        let (warned, to) = (Arc::clone(&self.warned), self.recipients.join(","));
        tokio::spawn(async move {
            let result = match message {
                Ok(message) => tokio::time::timeout(LIMIT, hand_over(&mailer, message, recipients)).await,
                Err(error) => Ok(Err(error)),
            };
            match result.unwrap_or(Err(MailError::TooSlow)) {
                Ok(()) => warned.store(false, Ordering::Relaxed),
                Err(MailError::NoMailer(_)) if warned.swap(true, Ordering::Relaxed) => {}
                Err(error) => tell(Level::Warn, format!("MailTo::{to}: notice not sent: {error}")),
            }
        });
    }

    /// How many there were within the window, this one included.
    fn count_one(&self) -> usize {
        let (now, mut lately) = (Instant::now(), self.lately.lock().unwrap_or_else(PoisonError::into_inner));
        let count = lately.count(now, WINDOW) + 1;
        lately.admit(now, (NOTICES + 1, WINDOW));
        count
    }

    fn message(&self, occasion: Occasion) -> Result<Letter, MailError> {
        let (words, body) = match occasion {
            Occasion::Started => ("started", "was started"),
            Occasion::Stopped => ("stopped", "was stopped, or is being moved to another node,"),
        };
        let subject = format!("{}: {words} on {}", self.subject, self.node);
        let body = format!("The resource group {} {body} on {}.\n", self.group, self.node);
        letter(&self.node, &self.recipients, &subject, &body)
    }
}

/// Hands over one mail of this node.
///
/// # Errors
/// A reason for people.
pub async fn post(mailer: &Mailer, node: &str, recipients: &[String], subject: &str, body: &str) -> Result<(), String> {
    let letter = letter(node, recipients, subject, body).map_err(|error| error.to_string())?;
    hand_over(mailer, letter, recipients.to_vec()).await.map_err(|error| error.to_string())
}

/// Would a mail be taken? Nothing is sent.
///
/// # Errors
/// A reason for people.
pub async fn is_there(mailer: &Mailer) -> Result<(), String> {
    let (host, port) = &mailer.smtp;
    if mailer.sendmail.exists() || tokio::net::TcpStream::connect((host.as_str(), *port)).await.is_ok() {
        return Ok(());
    }
    Err(MailError::NoMailer(mailer.clone()).to_string())
}

fn letter(node: &str, recipients: &[String], subject: &str, body: &str) -> Result<Letter, MailError> {
    let from = address(&format!("root@{node}")).or_else(|_| address("root"))?;
    let to = recipients.iter().map(|recipient| address(recipient)).collect::<Result<_, _>>()?;
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    let now = i64::try_from(now.as_secs()).unwrap_or_default();
    Ok(Letter::new(&format!("Systole on {node}"), from, to, subject, body, now))
}

fn address(word: &str) -> Result<Address, MailError> {
    Address::parse(word).ok_or_else(|| MailError::Refused(format!("{word:?} is not a mail address")))
}

async fn hand_over(mailer: &Mailer, letter: Letter, recipients: Vec<String>) -> Result<(), MailError> {
    if mailer.sendmail.exists() {
        return sendmail::send(&letter, &mailer.sendmail, &recipients).await.map_err(MailError::Refused);
    }
    let (host, port) = &mailer.smtp;
    smtp::send(&letter, host, *port).await.map_err(|error| match error.kind() {
        std::io::ErrorKind::ConnectionRefused => MailError::NoMailer(mailer.clone()),
        _ => MailError::Refused(error.to_string()),
    })
}

#[cfg(test)]
mod tests;
