//! What a person reads in a terminal at night, from real daemons: names, since when, what is waited for, the history.
//! Not here: notices (night), the page (web).
use crate::pair::{DEADTIME, HARESOURCES, Member, Pair, pair};
use std::time::{Duration, Instant};

/// When the present period of the first group began, if that node knows it exactly: between these two moments.
fn began(member: &Member) -> Option<(Instant, Instant)> {
    let asked = Instant::now();
    let period = &member.shown()["groups"][0]["period"];
    let age = Duration::from_millis(period["for_ms"].as_u64().filter(|_| period["exact"] == true)?);
    Some((asked - age, Instant::now() - age))
}

fn knows(pair: &Pair, member: &Member, (from, to): (Instant, Instant)) {
    let slack = Duration::from_millis(500);
    pair.wait("the true beginning", |_| {
        Ok(began(member).is_some_and(|told| told.0 < to + slack && from < told.1 + slack))
    });
}

#[test]
fn since_when_outlives_the_daemon_and_reaches_a_node_that_comes_later() {
    let mut pair = pair("off", &format!("{HARESOURCES}#@ name=Büro Süd\n"));
    pair.alpha.start();
    pair.settled("alpha");
    let start = began(&pair.alpha).unwrap();
    pair.settled("alpha");
    assert_eq!(pair.alpha.systole(&["restart"]).code(), Some(0));
    pair.alpha.daemon().wait(DEADTIME).unwrap();
    pair.alpha.start();
    knows(&pair, &pair.alpha, start);
    pair.beta.start();
    knows(&pair, &pair.beta, start);
    let shown = pair.beta.shown();
    assert_eq!(shown["groups"][0]["name"], "Büro Süd");
    assert_eq!(shown["nodes"][0]["version"], shown["version"]);
}
