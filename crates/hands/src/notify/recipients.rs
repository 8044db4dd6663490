//! The list of the receivers of notifications, which a reload may change.

use super::compose;
use super::deliver::Recipient;
use crate::events::EventFormatter;
use std::sync::Arc;
use systole_config::{Configuration, NotifyTarget, Webhook};
use systole_drivers::http::HttpClient;
use systole_drivers::process::ProcessLock;
use systole_drivers::process::environment::ScriptEnvironment;
use systole_drivers::services::kinds::mailto::Mailer;
use systole_drivers::task::Locked;
use systole_protocol::DeliveryReport;
use systole_sys::wait::wall_ms;
use tokio::sync::watch;

/// The name of the notification script in `rc.d`.
pub const SCRIPT: &str = "notice";

/// The receivers of notifications. Clones share them.
#[derive(Debug, Clone)]
pub struct Recipients {
    pub(super) all: watch::Sender<Vec<Recipient>>,
    /// Provides the name of this node, which no reload changes.
    pub(super) formatter: Arc<EventFormatter>,
    mailer: Mailer,
    script: Recipient,
}

impl Recipients {
    /// Collects the `#@ notify` receivers and the notification script.
    pub fn new(configuration: &Configuration, mailer: &Mailer) -> Recipients {
        let recipients = Recipients {
            all: watch::Sender::default(),
            formatter: Arc::new(EventFormatter::new(configuration)),
            mailer: mailer.clone(),
            script: Recipient::Script {
                path: configuration.directory.join("rc.d").join(SCRIPT),
                environment: Locked::new(ScriptEnvironment::new(configuration)),
                turn: ProcessLock::default(),
            },
        };
        recipients.configure(configuration);
        recipients
    }

    /// Takes over the receivers of a reload. Those that stay keep their names, which are the keys of
    /// their findings.
    pub(super) fn configure(&self, configuration: &Configuration) {
        if let Recipient::Script { environment, .. } = &self.script {
            *environment.lock() = ScriptEnvironment::new(configuration);
        }

        let mut before = self.current();
        let mut kept = Vec::new();
        for target in &configuration.notify {
            let position = before.iter().position(|old| old.is_for(target));
            kept.push(position.map(|position| before.remove(position)));
        }

        let mut names: Vec<_> = kept.iter().flatten().map(ToString::to_string).collect();
        let mut all = Vec::new();
        for (target, kept) in configuration.notify.iter().zip(kept) {
            let recipient = match (kept, target) {
                (Some(kept), _) => kept,
                (None, NotifyTarget::Mail(to)) => Recipient::Mail(to.clone(), self.mailer.clone()),
                (None, NotifyTarget::Hook(hook)) => hook_with_free_name(hook, &names),
            };
            names.push(recipient.to_string());
            all.push(recipient);
        }
        all.push(self.script.clone());
        self.all.send_replace(all);
    }

    /// Returns the receivers as they are at this moment.
    pub(super) fn current(&self) -> Vec<Recipient> {
        self.all.borrow().clone()
    }

    /// Sends a test notification to all receivers concurrently, and returns the results.
    pub async fn test(&self) -> Vec<DeliveryReport> {
        let notification = Arc::new(compose::test_notification(&self.formatter, wall_ms()));
        let there = self.current().into_iter().filter(Recipient::exists);
        let deliveries: Vec<_> = there
            .map(|recipient| {
                let notification = Arc::clone(&notification);
                tokio::spawn(async move {
                    DeliveryReport {
                        to: recipient.to_string(),
                        why: recipient
                            .send(&notification)
                            .await
                            .err()
                            .map(|error| error.to_string()),
                    }
                })
            })
            .collect();
        let mut all = Vec::new();
        for one in deliveries {
            all.extend(one.await);
        }
        all
    }
}

fn hook_with_free_name(hook: &Webhook, names: &[String]) -> Recipient {
    let client = HttpClient::new(std::env::vars_os());
    let mut twins = 0;
    loop {
        let recipient = Recipient::Hook {
            hook: hook.clone(),
            client: client.clone(),
            twins,
        };
        if !names.contains(&recipient.to_string()) {
            return recipient;
        }
        twins += 1;
    }
}
