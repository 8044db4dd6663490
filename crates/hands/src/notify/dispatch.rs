//! Queues each due incident for every receiver, and keeps one delivery task for each of them.

use super::deliver::{DeliveryContext, Recipient};
use std::time::Duration;
use systole_drivers::reports::TaskReport;
use systole_drivers::task::Locked;
use systole_observer::incidents::incident::Incident;
use systole_observer::incidents::title;
use systole_protocol::bridge::LogLevel;
use systole_sys::wait::wall_ms;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;

/// The queue length per receiver.
pub(super) const QUEUE: usize = 16;

/// The queue of one receiver.
#[derive(Debug, Clone)]
struct DeliveryQueue {
    recipient: Recipient,
    incidents: mpsc::Sender<Incident>,
}

/// The handle to the delivery task of one receiver.
struct Delivery {
    queue: DeliveryQueue,
    /// Limits the task to one more attempt for each notification.
    ending: watch::Sender<bool>,
    successors: Locked<Option<Successors>>,
}

/// The receivers that a reload has added. They get what the removed ones could not deliver.
#[derive(Debug, Clone, Default)]
struct Successors {
    queues: Vec<DeliveryQueue>,
    passed_on: Locked<Vec<Incident>>,
}

struct Dispatcher {
    deliveries: Vec<Delivery>,
    workers: JoinSet<()>,
    context: DeliveryContext,
}

/// Watches the cluster until the daemon ends, and then waits for the last deliveries.
pub(super) async fn run(mut recipients: watch::Receiver<Vec<Recipient>>, context: DeliveryContext) {
    let mut ending = context.ending.clone();
    let monitor = context.monitor.clone();
    let mut dispatcher = Dispatcher {
        deliveries: Vec::new(),
        workers: JoinSet::new(),
        context,
    };
    dispatcher.configure(recipients.borrow_and_update().clone());
    // A receiver that a reload adds may replace one whose finding has the same key.
    dispatcher.context.timing.first_probe = Duration::ZERO;

    let mut is_ending = false;
    while !is_ending {
        tokio::select! {
            biased;
            Ok(()) = recipients.changed() => {
                dispatcher.configure(recipients.borrow_and_update().clone());
            }
            _ = ending.changed() => is_ending = true,
            () = monitor.watch() => {}
        }
        for incident in monitor.take_due() {
            for delivery in &dispatcher.deliveries {
                delivery.queue.add(&incident, &dispatcher.context);
            }
        }
    }

    for delivery in dispatcher.deliveries {
        delivery.ending.send_replace(true);
    }
    while dispatcher.workers.join_next().await.is_some() {}
}

impl Dispatcher {
    /// Starts and ends delivery tasks. Those of the unchanged receivers go on.
    fn configure(&mut self, recipients: Vec<Recipient>) {
        let mut before = std::mem::take(&mut self.deliveries);
        let mut successors = Successors::default();
        for recipient in recipients {
            let is_same = |old: &Delivery| old.queue.recipient.is_same(&recipient);
            if let Some(position) = before.iter().position(is_same) {
                self.deliveries.push(before.remove(position));
                continue;
            }
            let added = self.start(recipient);
            successors.queues.push(added.queue.clone());
            self.deliveries.push(added);
        }

        for removed in before {
            *removed.successors.lock() = Some(successors.clone());
            removed.ending.send_replace(true);
        }
        while self.workers.try_join_next().is_some() {}
    }

    fn start(&mut self, recipient: Recipient) -> Delivery {
        let (incidents, queued) = mpsc::channel(QUEUE);
        let delivery = Delivery {
            queue: DeliveryQueue {
                recipient: recipient.clone(),
                incidents,
            },
            ending: watch::Sender::new(false),
            successors: Locked::default(),
        };

        let successors = delivery.successors.clone();
        let context = DeliveryContext {
            ending: delivery.ending.subscribe(),
            ..self.context.clone()
        };
        self.workers.spawn(async move {
            let undelivered = recipient.serve(queued, context.clone()).await;
            if let Some(successors) = successors.lock().take() {
                successors.pass_on(undelivered, &context);
            }
        });
        delivery
    }
}

impl Successors {
    fn pass_on(&self, undelivered: Vec<Incident>, context: &DeliveryContext) {
        let mut passed_on = self.passed_on.lock();
        for incident in undelivered {
            // Several removed receivers may have missed the same notification.
            if passed_on.contains(&incident) {
                continue;
            }
            for queue in &self.queues {
                queue.add(&incident, context);
            }
            passed_on.push(incident);
        }
    }
}

impl DeliveryQueue {
    fn add(&self, incident: &Incident, context: &DeliveryContext) {
        let recipient = &self.recipient;
        if !recipient.exists() || self.incidents.try_send(incident.clone()).is_ok() {
            return;
        }

        let summary = title::summary(incident, &context.formatter.me, wall_ms());
        let text = format!(
            "{QUEUE} notifications are already queued for {recipient}, so check that recipient. This one was \
             dropped: {summary}"
        );
        let level = LogLevel::Error;
        // The channel closes when the process exits.
        let _ = context.reports.send(TaskReport::Log { level, text });
    }
}
