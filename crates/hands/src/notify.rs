//! Sends the notifications of incidents to each `#@ notify` receiver and to the script
//! `rc.d/notice`. It never delays a failover. The `MailTo` resource is separate.

mod client_check;
mod compose;
mod deliver;
mod dispatch;
mod error;
mod monitor;
mod payload;
mod recipients;
#[cfg(test)]
mod tests;
mod troubleshooting;
mod webhook;

use deliver::{DeliveryContext, DeliveryTiming, Recipient};
use monitor::IncidentMonitor;
pub use monitor::NotifyChannels;
pub use recipients::{Recipients, SCRIPT};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use systole_config::Configuration;
use systole_drivers::reports::TaskReport;
use systole_observer::incidents::{ReportedEvent, ServiceInterruption};
use systole_protocol::bridge::{LogLevel, StartupMessage};
use systole_protocol::incident::{IncidentLog, IncidentRecord};
use systole_protocol::{DrillReport, FindingKey};
use systole_sys::wait::wall_ms;
use systole_types::GroupId;
use tokio::sync::mpsc::UnboundedSender;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::timeout;

/// The handle to the notification task.
#[derive(Debug)]
pub struct Notifications {
    monitor: Arc<IncidentMonitor>,
    ending: watch::Sender<bool>,
    dispatcher: JoinHandle<()>,
    recipients: Recipients,
    reports: UnboundedSender<TaskReport>,
}

impl Notifications {
    /// Starts the notification task.
    pub fn start(
        startup: &StartupMessage,
        recipients: Recipients,
        channels: NotifyChannels,
    ) -> Notifications {
        let (ending, ends) = watch::channel(false);
        let reports = channels.reports.clone();
        let others = channels.others.clone();
        let monitor = Arc::new(IncidentMonitor::open(startup, channels));
        let context = DeliveryContext {
            monitor: Arc::clone(&monitor),
            formatter: Arc::clone(&recipients.formatter),
            reports: reports.clone(),
            others,
            ending: ends,
            timing: DeliveryTiming::default(),
        };
        let dispatcher = tokio::spawn(dispatch::run(recipients.all.subscribe(), context));
        Notifications {
            monitor,
            ending,
            dispatcher,
            recipients,
            reports,
        }
    }

    /// Takes over a reload. The open incidents and the queued notifications stay.
    pub fn configure(
        &self,
        before: &Configuration,
        after: &Configuration,
        edited: &BTreeSet<GroupId>,
    ) {
        self.recipients.configure(after);
        self.monitor.configure(before, after, edited);
    }

    /// Returns the keys of the findings that the receivers can have.
    pub fn subjects(&self) -> Vec<FindingKey> {
        let recipients = self.recipients.current();
        recipients.iter().map(Recipient::finding_key).collect()
    }

    /// Returns the receivers.
    pub fn recipients(&self) -> Recipients {
        self.recipients.clone()
    }

    /// Returns the recent incidents, including the open ones.
    pub fn incidents(&self) -> watch::Receiver<IncidentLog> {
        self.monitor.log.subscribe()
    }

    /// Handles an event of this node. Never blocks.
    pub fn add_event(&self, at_ms: u64, event: &ReportedEvent, text: &str) {
        self.monitor
            .record(|observer| observer.record_event(at_ms, event, text));
    }

    /// Handles an outage that the core does not see, or sees late.
    pub fn add_interruption(&self, stop: &ServiceInterruption) {
        self.monitor
            .record(|observer| observer.record_interruption(stop));
    }

    /// Has the incidents updated soon.
    pub fn wake(&self) {
        self.monitor.record(|_| {});
    }

    /// Handles a step of a scheduled drill on any node.
    pub fn add_drill(&self, report: &DrillReport) {
        self.monitor
            .record(|observer| observer.incidents().record_drill(wall_ms(), report));
    }

    /// Handles a peer's receipts for a notification, so that this node does not repeat it.
    pub fn delivered_by_peer(&self, receipts: &[u32]) {
        self.monitor
            .record(|observer| observer.incidents().record_receipts(wall_ms(), receipts));
    }

    /// Handles a peer's record of an incident.
    pub fn recorded_by_peer(&self, record: IncidentRecord) {
        self.monitor
            .record(|observer| observer.incidents().log.add(record, wall_ms()));
    }

    /// Saves the incidents for the next daemon.
    pub fn flush(&self) {
        self.monitor.finish();
    }

    /// Sends all pending notifications, waiting at most `within`.
    pub async fn close(&mut self, within: Duration) {
        self.flush();
        self.ending.send_replace(true);
        if timeout(within, &mut self.dispatcher).await.is_err() {
            self.dispatcher.abort();
            let text =
                "The daemon is exiting with undelivered notifications; they may be lost. `systole history` lists \
                 the events."
                    .to_owned();
            let _ = self.reports.send(TaskReport::Log {
                level: LogLevel::Warn,
                text,
            });
        }
    }
}
