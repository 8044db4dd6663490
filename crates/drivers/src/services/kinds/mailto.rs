//! The resource `MailTo::address[::subject]`, which sends a notification when its group starts or
//! stops on this node. It runs in the background, and can neither delay nor fail the group.

use crate::process::ExitFailure;
use message::{MailAddress, MailMessage};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant, SystemTime};
use systole_host::rate_limit::SlidingWindow;
use systole_protocol::bridge::LogLevel;
use systole_supervisor::groups::MailOccasion;

mod message;
mod sendmail;
mod smtp;

/// The timeout for submitting a mail.
const LIMIT: Duration = Duration::from_secs(30);
/// The rate limit per `WINDOW`. A failing group is retried every few seconds, which would flood the
/// mailbox.
pub const NOTIFICATIONS_MAX: usize = 12;
const WINDOW: Duration = Duration::from_secs(600);

/// The local mail transports.
#[derive(Debug, Clone)]
pub struct Mailer {
    /// The sendmail program, used if it exists.
    pub sendmail: PathBuf,
    /// The host and port of the SMTP server that is used if there is no sendmail program.
    pub smtp: (String, u16),
}

impl Default for Mailer {
    fn default() -> Self {
        Mailer {
            sendmail: "/usr/sbin/sendmail".into(),
            smtp: ("localhost".to_owned(), 25),
        }
    }
}

/// One `MailTo` of a group.
#[derive(Debug)]
pub struct MailTo {
    recipients: Vec<String>,
    subject: String,
    group: String,
    node: String,
    mailer: Mailer,
    /// Whether a missing mailer was logged, so that it is logged only once.
    warned: Arc<AtomicBool>,
    /// The times of recent notifications.
    lately: Mutex<SlidingWindow>,
}

/// Why a mail was not sent.
#[derive(Debug, thiserror::Error)]
pub enum MailError {
    #[error("there is no mailer (found neither {} nor an SMTP server on {}:{}). Install one, such as \
         postfix", .0.sendmail.display(), .0.smtp.0, .0.smtp.1)]
    NoMailer(Mailer),
    #[error("{0:?} is not a mail address")]
    InvalidAddress(String),
    #[error("cannot run {program}: {error}")]
    RunSendmail {
        program: PathBuf,
        error: std::io::Error,
    },
    #[error(transparent)]
    Sendmail(ExitFailure),
    #[error(transparent)]
    Smtp(std::io::Error),
    #[error("the mailer did not answer within {LIMIT:?}")]
    TooSlow,
}

impl MailTo {
    /// Creates the resource from its arguments: comma-separated recipients and an optional subject.
    pub fn new(arguments: &[String], group: &str, node: &str, mailer: Mailer) -> MailTo {
        let recipients = arguments.first().map(String::as_str).unwrap_or("root");
        let recipients = recipients
            .split(',')
            .map(str::trim)
            .filter(|r| !r.is_empty())
            .map(str::to_owned)
            .collect();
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

    /// Sends the notification in the background, and passes errors to `log`.
    pub fn send(&self, occasion: MailOccasion, log: impl Fn(LogLevel, String) + Send + 'static) {
        match self.count_one() {
            ..NOTIFICATIONS_MAX => {}
            NOTIFICATIONS_MAX => {
                let why = format!(
                    "reached the limit of {NOTIFICATIONS_MAX} notifications in 10 min, so further ones are \
                         dropped for now. To see why the group keeps starting and stopping, run `systole why`"
                );
                log(
                    LogLevel::Warn,
                    format!("MailTo::{}: {why}", self.recipients.join(",")),
                );
            }
            _ => return,
        }
        let message = self.message(occasion);
        let mailer = self.mailer.clone();
        let recipients = self.recipients.clone();
        let warned = Arc::clone(&self.warned);
        let to = self.recipients.join(",");
        tokio::spawn(async move {
            let result = match message {
                Ok(message) => {
                    tokio::time::timeout(LIMIT, submit(&mailer, message, recipients)).await
                }
                Err(error) => Ok(Err(error)),
            };
            match result.unwrap_or(Err(MailError::TooSlow)) {
                Ok(()) => warned.store(false, Ordering::Relaxed),
                Err(MailError::NoMailer(_)) if warned.swap(true, Ordering::Relaxed) => {}
                Err(error) => log(
                    LogLevel::Warn,
                    format!("MailTo::{to}: notification not sent: {error}"),
                ),
            }
        });
    }

    /// Counts one notification, and returns the total within the rate limit's window.
    fn count_one(&self) -> usize {
        let now = Instant::now();
        let mut lately = self.lately.lock().unwrap_or_else(PoisonError::into_inner);
        let count = lately.count(now, WINDOW) + 1;
        lately.admit(now, (NOTIFICATIONS_MAX + 1, WINDOW));
        count
    }

    fn message(&self, occasion: MailOccasion) -> Result<MailMessage, MailError> {
        let (words, body) = match occasion {
            MailOccasion::Started => ("started", "was started"),
            MailOccasion::Stopped => ("stopped", "was stopped, or is being moved to another node,"),
        };
        let subject = format!("{}: {words} on {}", self.subject, self.node);
        let body = format!(
            "The resource group {} {body} on {}.\n",
            self.group, self.node
        );
        compose(&self.node, &self.recipients, &subject, &body)
    }
}

/// Submits one mail from this node.
///
/// # Errors
/// Fails if an address is invalid, or the mailer is missing or rejects the mail.
pub async fn post(
    mailer: &Mailer,
    node: &str,
    recipients: &[String],
    subject: &str,
    body: &str,
) -> Result<(), MailError> {
    let message = compose(node, recipients, subject, body)?;
    submit(mailer, message, recipients.to_vec()).await
}

/// Checks that a mailer is available, without sending anything.
///
/// # Errors
/// Fails if there is neither sendmail nor an SMTP server.
pub async fn check_available(mailer: &Mailer) -> Result<(), MailError> {
    let (host, port) = &mailer.smtp;
    if mailer.sendmail.exists()
        || tokio::net::TcpStream::connect((host.as_str(), *port))
            .await
            .is_ok()
    {
        return Ok(());
    }
    Err(MailError::NoMailer(mailer.clone()))
}

fn compose(
    node: &str,
    recipients: &[String],
    subject: &str,
    body: &str,
) -> Result<MailMessage, MailError> {
    let from = address(&format!("root@{node}")).or_else(|_| address("root"))?;
    let to = recipients
        .iter()
        .map(|recipient| address(recipient))
        .collect::<Result<_, _>>()?;
    let now = SystemTime::now()
        .duration_since(SystemTime::UNIX_EPOCH)
        .unwrap_or_default();
    let now = i64::try_from(now.as_secs()).unwrap_or_default();
    Ok(MailMessage::new(
        &format!("Systole on {node}"),
        from,
        to,
        subject,
        body,
        now,
    ))
}

fn address(word: &str) -> Result<MailAddress, MailError> {
    MailAddress::parse(word).ok_or_else(|| MailError::InvalidAddress(word.to_owned()))
}

async fn submit(
    mailer: &Mailer,
    message: MailMessage,
    recipients: Vec<String>,
) -> Result<(), MailError> {
    if mailer.sendmail.exists() {
        return sendmail::send(&message, &mailer.sendmail, &recipients).await;
    }
    let (host, port) = &mailer.smtp;
    smtp::send(&message, host, *port)
        .await
        .map_err(|error| match error.kind() {
            std::io::ErrorKind::ConnectionRefused => MailError::NoMailer(mailer.clone()),
            _ => MailError::Smtp(error),
        })
}
