//! Tests delivery to receivers that work, reject, redirect or hang.

use super::*;
use crate::notify::deliver::DeliveryTiming;
use crate::peer_messages::PeerSender;
use crate::persist::history::EventHistory;
use crate::shared_observer::SharedObserver;
use systole_config::Webhook;
use systole_drivers::testing::{LONG, configuration, write_script};
use systole_observer::ObserverEvent;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;
use tokio::sync::mpsc::Sender;

/// One HTTP request that the mock webhook received.
#[derive(Default)]
pub struct WebhookCall {
    pub head: String,
    pub body: String,
}

impl WebhookCall {
    pub fn header(&self, name: &str) -> Option<&str> {
        self.head
            .lines()
            .find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
    }
}

/// Starts a webhook on loopback. `answer` returns the response after the HTTP version, or `None` to
/// hang.
pub async fn server(
    mut answer: impl FnMut(&WebhookCall) -> Option<&'static str> + Send + 'static,
) -> (Webhook, UnboundedReceiver<WebhookCall>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let hook = Webhook::parse(&format!(
        "http://{}/the-secret",
        listener.local_addr().unwrap()
    ))
    .unwrap();
    let (sender, calls) = unbounded_channel();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let mut stream = BufReader::new(stream);
            let mut call = WebhookCall::default();
            while stream.read_line(&mut call.head).await.unwrap() > 2 {}
            let length = call
                .header("Content-Length")
                .map_or(0, |length| length.parse().unwrap());
            (&mut stream)
                .take(length)
                .read_to_string(&mut call.body)
                .await
                .unwrap();
            let Some(answer) = answer(&call) else {
                return std::future::pending().await;
            };
            let _ = sender.send(call);
            let end = if answer.contains("\r\n\r\n") {
                ""
            } else {
                "\r\n\r\n"
            };
            stream
                .write_all(format!("HTTP/1.0 {answer}{end}").as_bytes())
                .await
                .unwrap();
        }
    });
    (hook, calls)
}

/// Returns a webhook receiver that gives these responses in turn.
async fn answering(
    answers: &'static [&'static str],
) -> (Recipient, UnboundedReceiver<WebhookCall>) {
    let mut answers = answers.iter().copied();
    let (hook, calls) = server(move |_| answers.next()).await;
    (
        Recipient::Hook {
            hook,
            client: HttpClient::default(),
            twins: 0,
        },
        calls,
    )
}

/// Returns a warning whose title is `text`, if that names alpha.
fn notification(text: &str) -> Incident {
    let symptom = Symptom {
        is_confirmed: true,
        ..Symptom::new(ProblemCause::Other, text.into())
    };
    Incident {
        is_closed: true,
        is_warning: true,
        symptoms: vec![symptom],
        ..Incident::default()
    }
}

/// Returns the channels of a node whose heart process does not respond.
fn channels(startup: &StartupMessage, reports: UnboundedSender<TaskReport>) -> NotifyChannels {
    let others = PeerSender {
        nodes: Vec::new(),
        to_heart: unbounded_channel().0,
    };
    NotifyChannels {
        request_sender: channel(1).0,
        observer: SharedObserver::open(startup, Vec::new(), others.clone(), reports.clone()),
        history: EventHistory::open(startup, unbounded_channel().0, unbounded_channel().0),
        routes: crate::routes::ClientRoutes::new("/nonexistent".as_ref()),

        others,
        reports,
    }
}

/// Starts a delivery task. Returns its queue, its reports and its shutdown switch.
fn served(
    recipient: Recipient,
) -> (
    Sender<Incident>,
    UnboundedReceiver<TaskReport>,
    watch::Sender<bool>,
) {
    let (queue, notices) = channel(QUEUE);
    let (reports, received) = unbounded_channel();
    let (end, ending) = watch::channel(false);
    let others = PeerSender {
        nodes: Vec::new(),
        to_heart: unbounded_channel().0,
    };
    const SOON: Duration = Duration::from_millis(10);
    let pace = DeliveryTiming {
        retry_delays: &[SOON, SOON],
        first_probe: LONG,
        probe_interval: LONG,
        probe_after_failure: SOON,
    };
    let startup = crate::tests::startup_message("/nonexistent".as_ref());
    let context = DeliveryContext {
        monitor: Arc::new(IncidentMonitor::open(
            &startup,
            channels(&startup, reports.clone()),
        )),
        formatter: Arc::new(formatter("alpha")),
        reports,
        others,
        ending,
        timing: pace,
    };
    tokio::spawn(recipient.serve(notices, context));
    (queue, received, end)
}

async fn reported(reports: &mut UnboundedReceiver<TaskReport>) -> String {
    match tokio::time::timeout(LONG, reports.recv())
        .await
        .unwrap()
        .unwrap()
    {
        TaskReport::Log { text, .. } => text,
        TaskReport::Observed(ObserverEvent::Found(finding)) => finding.text,
        TaskReport::Observed(ObserverEvent::Resolved(finding)) => {
            format!("resolved: {}", finding.about)
        }
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn a_web_hook_that_refuses_is_called_again_and_one_that_hangs_delays_nobody() {
    let title = "it's \"quoted\", \\ and {braces} $(id) é alpha";
    let (hangs, _nothing) = answering(&[]).await;
    let (refuses, mut got) = answering(&["500 No", "200 OK"]).await;
    let (waits, _, _end) = served(hangs);
    let (queue, mut log, _end) = served(refuses);
    waits.send(notification(title)).await.unwrap();
    queue.send(notification(title)).await.unwrap();
    for _ in 0..2 {
        let WebhookCall { head, body } = tokio::time::timeout(LONG, got.recv())
            .await
            .unwrap()
            .unwrap();
        assert!(
            head.starts_with("POST /the-secret ") && head.contains("application/json"),
            "{head}"
        );
        assert_eq!(
            serde_json::from_str::<serde_json::Value>(&body).unwrap()["title"],
            title
        );
    }
    let text = reported(&mut log).await;
    assert!(
        text.contains("will retry") && text.contains("500") && !text.contains("the-secret"),
        "{text}"
    );
}

#[tokio::test]
async fn a_web_hook_that_has_moved_is_named_and_what_it_missed_arrives_when_it_answers() {
    const MOVED: &str = "301 Moved\r\nLocation: https://chat.example.org/new-secret";
    let (moved, mut got) = answering(&[MOVED, MOVED, MOVED, MOVED, "204 Fine"]).await;
    let (queue, mut log, _end) = served(moved);
    queue.send(notification("shop is down")).await.unwrap();
    let mut received = Vec::new();
    while !received
        .iter()
        .any(|text: &String| text.contains("giving up"))
    {
        received.push(reported(&mut log).await);
    }
    assert!(
        received.iter().all(|text| text.contains("301") && text.contains("moved to https://chat.example.org:")),
        "{received:?}"
    );
    assert!(
        received.iter().all(|text| !text.contains("secret")),
        "{received:?}"
    );
    assert!(
        received[1].starts_with("notifications do not reach http://127.0.0.1"),
        "{received:?}"
    );
    while !reported(&mut log)
        .await
        .starts_with("resolved: notifications to http://127.0.0.1")
    {}
    let last = std::iter::from_fn(|| got.try_recv().ok())
        .last()
        .unwrap()
        .body;
    assert!(
        last.contains("1 earlier notification could not be delivered")
            && last.contains("#notifications-do-not-arrive")
            && last.contains("shop is down"),
        "{last}"
    );
}

#[tokio::test]
async fn a_probe_asks_the_server_and_leaves_the_hook_alone() {
    let (hook, mut calls) = server(|_| Some("404 Not Found")).await;
    assert_eq!(webhook::probe(&HttpClient::default(), &hook).await, Ok(()));
    assert!(calls.recv().await.unwrap().head.starts_with("HEAD / HTTP"));
    let deaf = tokio::net::TcpSocket::new_v4().unwrap();
    deaf.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let hook = Webhook {
        server: format!("http://{}", deaf.local_addr().unwrap()),
        ..hook
    };
    let why = webhook::probe(&HttpClient::default(), &hook)
        .await
        .unwrap_err()
        .to_string();
    assert!(
        why.contains("onnect") && !why.contains("the-secret"),
        "{why}"
    );
}

#[test]
fn two_hooks_on_one_server_are_told_apart() {
    let notify = ["http://chat/a", "http://chat/b"]
        .map(|url| To::Hook(Webhook::parse(url).unwrap()))
        .into();
    let recipients = Recipients::new(
        &Configuration {
            notify,
            ..configuration(vec![])
        },
        &Mailer::default(),
    );
    assert_eq!(
        [0, 1].map(|at| recipients.current()[at].to_string()),
        ["http://chat", "http://chat (hook 2 there)"]
    );

    let notify = ["http://chat/c", "http://chat/b", "http://chat/d"];
    recipients.configure(&notifying(&notify.map(|url| Webhook::parse(url).unwrap())));
    assert_eq!(
        [0, 1, 2].map(|at| recipients.current()[at].to_string()),
        [
            "http://chat",
            "http://chat (hook 2 there)",
            "http://chat (hook 3 there)"
        ]
    );
}

fn notifying(hooks: &[Webhook]) -> Configuration {
    Configuration {
        notify: hooks.iter().cloned().map(To::Hook).collect(),
        directory: "/nonexistent".into(),
        ..configuration(vec![])
    }
}

#[tokio::test]
async fn a_reload_passes_an_undelivered_notification_to_the_new_receiver_only() {
    let (kept, mut of_kept) = server(|_| Some("200 OK")).await;
    let (added, mut of_added) = server(|_| Some("200 OK")).await;
    let (broken, mut of_broken) = server(|_| Some("500 Error")).await;
    let (also_broken, _calls) = server(|_| Some("500 Error")).await;
    let before = notifying(&[kept.clone(), broken, also_broken]);
    let after = notifying(&[added, kept]);

    let dir = tempfile::tempdir().unwrap();
    let startup = crate::tests::startup_message(dir.path());
    let recipients = Recipients::new(&before, &Mailer::default());
    let channels = channels(&startup, unbounded_channel().0);
    let mut notifications = Notifications::start(&startup, recipients, channels);
    notifications.add_event(0, &Event::HandsDown.into(), "a process has exited");
    timeout(LONG, of_broken.recv()).await.unwrap();

    notifications.configure(&before, &after, &BTreeSet::new());
    notifications.close(LONG).await;
    for calls in [&mut of_kept, &mut of_added] {
        let all = std::iter::from_fn(|| calls.try_recv().ok());
        assert_eq!(all.filter(|call| !call.body.is_empty()).count(), 1);
    }
}

#[tokio::test]
async fn script_is_notified_and_failed_delivery_is_logged() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::create_dir(dir.path().join("rc.d")).unwrap();
    write_script(
        &dir.path().join("rc.d/notice"),
        "#!/bin/sh\nprintf '%s|%s' \"$1\" \"$HA_TITLE\" >$HA_DIR/told\n",
    );
    let receivers = vec![To::Mail("ops@example.org".into())];
    let configuration = Configuration {
        directory: dir.path().into(),
        notify: receivers,
        ..configuration(vec![])
    };
    // Mail delivery must fail: the sendmail program does not exist, and nothing listens on SMTP
    // port 1.
    let mailer = Mailer {
        sendmail: "/nonexistent".into(),
        smtp: ("127.0.0.1".into(), 1),
    };
    let recipients = Recipients::new(&configuration, &mailer);
    let all = recipients.test().await;
    assert_eq!(all.len(), 2, "{all:?}");
    assert!(
        all[0].to == "ops@example.org"
            && all[0]
                .why
                .as_ref()
                .is_some_and(|why| why.contains("no mailer")),
        "{all:?}"
    );
    assert!(
        all[1].why.is_none() && all[1].to.ends_with("rc.d/notice"),
        "{all:?}"
    );
    let received = std::fs::read_to_string(dir.path().join("told")).unwrap();
    assert!(
        received.starts_with("notice|alpha: test notification"),
        "{received}"
    );

    // Shutdown makes one attempt and logs the loss without waiting for retries.
    let (reports, mut log) = unbounded_channel();
    let startup = StartupMessage {
        state_dir: dir.path().into(),
        ..crate::tests::startup_message(dir.path())
    };
    let mut notices = Notifications::start(&startup, recipients, channels(&startup, reports));
    let event = Event::ShutdownIncomplete {
        left: vec!["shop".into()],
    }
    .into();
    notices.add_event(0, &event, &formatter("alpha").of(&event).unwrap());
    notices.close(LONG).await;
    let text = reported(&mut log).await;
    assert!(
        text.contains("could not stop shop") && text.contains("giving up"),
        "{text}"
    );
    assert!(
        std::fs::read_to_string(dir.path().join("told"))
            .unwrap()
            .contains("could not stop shop")
    );
}
