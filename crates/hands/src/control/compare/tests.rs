//! Tests the exchange between two nodes over a lossy link.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

use super::*;
use std::path::Path;
use std::sync::Arc;
use systole_drivers::testing::{address, configuration};
use systole_protocol::bridge::StartupMessage;
use systole_types::{Event, LinkName};
use tokio::sync::mpsc;

/// Creates the `PeerExchange` of node `me` (alpha or beta) with `groups` groups, and a receiver for the messages that
/// it sends.
fn side(me: &str, groups: usize) -> (Arc<PeerExchange>, mpsc::UnboundedReceiver<ToHeart>) {
    // The directory may vanish, because an empty history writes nothing.
    side_in(tempfile::tempdir().unwrap().path(), me, groups)
}

fn side_in(dir: &Path, me: &str, groups: usize) -> (Arc<PeerExchange>, mpsc::UnboundedReceiver<ToHeart>) {
    let names = ["alpha", "beta"].map(|name| NodeName::new(name).unwrap());
    let group = |n: usize| vec![address(&format!("IPaddr2::10.9.{}.{}/24/eth0:0", n / 200, n % 200 + 1))];
    let mut configuration = configuration((0..groups).map(group).collect());
    configuration.core.me = NodeName::new(me).unwrap();
    configuration.core.nodes = names.to_vec();
    let (to_heart, output) = mpsc::unbounded_channel();
    let startup = StartupMessage { configuration, ..crate::tests::startup_message(dir) };
    let history = EventHistory::open(&startup, to_heart.clone(), mpsc::unbounded_channel().0);
    (Arc::new(PeerExchange::new(&startup.configuration, to_heart, history)), output)
}

/// Forwards the messages that `passes` accepts from one node to the other.
fn carry(
    mut output: mpsc::UnboundedReceiver<ToHeart>,
    from: &str,
    other: &Arc<PeerExchange>,
    mut passes: impl FnMut(&MessageBody) -> bool + Send + 'static,
) {
    let from = NodeName::new(from).unwrap();
    let other = Arc::clone(other);
    tokio::spawn(async move {
        while let Some(ToHeart::Lines { body, .. }) = output.recv().await {
            if passes(&body) {
                other.receive(from.clone(), body);
            }
        }
    });
}

#[tokio::test(start_paused = true)]
async fn a_clock_that_is_an_hour_off_is_a_finding_until_it_is_set() {
    let (alpha, of_alpha) = side("alpha", 1);
    let (beta, mut of_beta) = side("beta", 1);
    carry(of_alpha, "alpha", &beta, |_| true);
    let (reporter, mut reports) = mpsc::unbounded_channel();
    tokio::spawn(crate::checks::clocks::watch(Arc::clone(&alpha), reporter));
    for (off, expected) in [(3_600_000, "the clock of beta is 1 h ahead of ours"), (0, "resolved")] {
        let Some(ToHeart::Lines { mut body, .. }) = of_beta.recv().await else { panic!("no answer") };
        if let MessageBody::Lines { text, .. } = &mut body {
            *text = (text.parse::<u64>().unwrap() + off).to_string();
        }
        alpha.receive(NodeName::new("beta").unwrap(), body);
        let output = match reports.recv().await {
            Some(systole_drivers::work::TaskReport::Resolved(_)) => "resolved".to_owned(),
            other => format!("{other:?}"),
        };
        assert!(output.contains(expected), "{output}");
    }
}

fn lines(response: Option<&NodeConfigLines>) -> usize {
    match response {
        Some(NodeConfigLines::Lines(lines)) => lines.len(),
        other => panic!("{other:?}"),
    }
}

#[tokio::test(start_paused = true)]
async fn lines_of_many_parts_come_over_a_lossy_network() {
    let (alpha, of_alpha) = side("alpha", 500);
    let (beta, of_beta) = side("beta", 501);
    assert!(beta.parts.len() > 10, "{}", beta.parts.len());
    let mut count = 0;
    carry(of_alpha, "alpha", &beta, move |_| {
        count += 1;
        count % 3 != 0
    });
    let mut count = 0;
    carry(of_beta, "beta", &alpha, move |body| {
        assert!(matches!(body, MessageBody::Lines { text, .. } if text.len() <= PART));
        count += 1;
        count % 4 != 0
    });
    let compared = alpha.fetch_configurations().await;
    let names: Vec<&str> = compared.nodes.keys().map(|node| node.as_str()).collect();
    assert_eq!((compared.me.as_str(), names.as_slice()), ("alpha", &["alpha", "beta"][..]));
    let counts: Vec<usize> = compared.nodes.values().map(|response| lines(Some(response))).collect();
    assert_eq!(counts[1], counts[0] + 1);
}

#[tokio::test(start_paused = true)]
async fn silent_peer_is_reported_and_unsolicited_response_is_ignored() {
    let (alpha, of_alpha) = side("alpha", 1);
    let (beta, _of_beta) = side("beta", 1);
    carry(of_alpha, "alpha", &beta, |_| true);
    // A replayed response to an earlier request.
    let recorded = MessageBody::Lines { number: 7, part: 0, parts: 1, text: "[\"evil\"]".into() };
    let asked = alpha.fetch_configurations();
    alpha.receive(NodeName::new("beta").unwrap(), recorded);
    let compared = asked.await;
    match &compared.nodes[&NodeName::new("beta").unwrap()] {
        NodeConfigLines::Unknown { why } => assert!(why.starts_with("beta does not answer"), "{why}"),
        other => panic!("{other:?}"),
    }
}

#[tokio::test(start_paused = true)]
async fn responses_are_rate_limited() {
    let (beta, mut output) = side("beta", 1);
    let alpha = NodeName::new("alpha").unwrap();
    let mut ask = |times: usize| {
        (0..times).for_each(|_| beta.receive(alpha.clone(), MessageBody::AskLines { number: 1, part: 0 }));
        std::iter::from_fn(|| output.try_recv().ok()).count()
    };
    assert_eq!(ask(1000), ANSWERS.0);
    assert_eq!(ask(10), 0);
    tokio::time::advance(ANSWERS.1).await;
    assert_eq!(ask(10), 10);
    // A request for a part that does not exist is ignored.
    beta.receive(alpha.clone(), MessageBody::AskLines { number: 1, part: 99 });
    assert!(output.try_recv().is_err());
}

#[tokio::test(start_paused = true)]
async fn histories_come_with_what_was_heard_and_an_earlier_version_is_named() {
    let dir = tempfile::tempdir().unwrap();
    let places = ["alpha", "beta"].map(|name| dir.path().join(name));
    let (alpha, of_alpha) = side_in(&places[0], "alpha", 1);
    let (beta, of_beta) = side_in(&places[1], "beta", 1);
    let understands = Arc::new(std::sync::atomic::AtomicBool::new(true));
    let known = Arc::clone(&understands);
    carry(of_alpha, "alpha", &beta, move |body| {
        let history = matches!(body, MessageBody::AskLines { part: HISTORY.., .. });
        !history || known.load(std::sync::atomic::Ordering::Relaxed)
    });
    carry(of_beta, "beta", &alpha, |_| true);
    let dead = |node: &str| Event::LinkDead { node: NodeName::new(node).unwrap(), link: LinkName("eth0".into()) };
    (0..100).for_each(|at_ms| beta.history.record(at_ms * 1000, &dead("alpha").into()));
    tokio::time::sleep(Duration::from_secs(5)).await;
    alpha.history.record(7, &dead("beta").into());
    let response = alpha.histories(&[]).await;
    let entries = |node: &str| match &response[&NodeName::new(node).unwrap()] {
        NodeHistory::Received { entries, .. } => entries.clone(),
        other => panic!("{other:?}"),
    };
    assert_eq!((entries("alpha").len(), entries("beta").len()), (1, 100));
    assert_eq!(
        entries("alpha")[0].heard.get(&NodeName::new("beta").unwrap()),
        entries("beta").last().map(|e| &e.number)
    );

    understands.store(false, std::sync::atomic::Ordering::Relaxed);
    let response = alpha.histories(&[]).await;
    let missing = format!("{:?}", response[&NodeName::new("beta").unwrap()]);
    assert!(missing.contains("earlier version"), "{missing}");
    alpha.history.close(Duration::from_secs(10));
    beta.history.close(Duration::from_secs(10));

    // The history survives a restart.
    let (again, _said) = side_in(&places[1], "beta", 1);
    assert_eq!(again.history.recent_entries().entries, entries("beta"));
}
