//! A switch that loses frames and shows its lights all the same, while the null-modem lives: the service is where clients reach it,
//! and nothing moves for a fault that no move would mend.
//! Not here: who is asked for that (hands, network/neighbours), the same in virtual time (scenarios/switch-*).
use crate::pair::{DEADTIME, HARESOURCES, Pair, pair};
use std::time::{Duration, Instant};
use systole_lab::Client;

/// A running pair, the browser, and a router that both ask; the browser is the third voice beside it.
fn with_router() -> (Pair, Client) {
    let mut pair = pair("off", HARESOURCES);
    let router = pair.lab.client("192.168.1.254/24").unwrap();
    for member in pair.both_mut() {
        member.node.routed_by("192.168.1.254").unwrap();
    }
    pair.up();
    (pair, router)
}

/// For three times as long as any decision takes alpha goes on, as far as the fault lets it.
fn nothing_moves(pair: &Pair, what: &str) {
    let from = Instant::now();
    pair.wait(&format!("time for a wrong move: {what}"), |_| Ok(from.elapsed() > 3 * DEADTIME));
    assert_eq!(pair.holders.now().unwrap(), ["alpha"], "{what}\n{}", pair.logs());
    pair.never_two(from);
}

/// The service follows the clients, once, and stays there when the switch is mended.
fn moves_once(pair: &Pair, from: Instant, mend: impl FnOnce(&Pair)) {
    pair.page("beta", from);
    let dark = pair.prober.look(|seen| seen.moved(from, "beta")).unwrap();
    println!("silent switch to page: {dark:?}");
    assert!(dark < DEADTIME + Duration::from_secs(2), "{dark:?}\n{}", pair.logs());
    pair.settled("beta");
    mend(pair);
    let mended = Instant::now();
    pair.wait("time for a wrong move", |_| Ok(mended.elapsed() > 3 * DEADTIME));
    pair.settled("beta");
    pair.never_two(from);
}

#[test]
fn behind_the_owner_the_service_moves_to_the_one_that_clients_reach() {
    let (pair, _router) = with_router();
    let from = pair.alpha.node.silence(true).unwrap();
    moves_once(&pair, from, |pair| {
        pair.alpha.node.silence(false).unwrap();
    });
}

#[test]
fn one_that_loses_only_what_the_owner_says_does_the_same() {
    let (pair, _router) = with_router();
    let from = Instant::now();
    pair.alpha.node.mute(true).unwrap();
    moves_once(&pair, from, |pair| pair.alpha.node.mute(false).unwrap());
}

#[test]
fn nothing_moves_where_no_move_would_help() {
    let (pair, router) = with_router();
    pair.beta.node.silence(true).unwrap();
    nothing_moves(&pair, "the switch is silent behind the standby");
    pair.alpha.node.silence(true).unwrap();
    nothing_moves(&pair, "the switch is silent behind both");
    for member in [&pair.alpha, &pair.beta] {
        member.node.silence(false).unwrap();
    }
    pair.settled("alpha");
    let from = Instant::now();
    router.silence(true).unwrap();
    nothing_moves(&pair, "the router is silent");
    router.silence(false).unwrap();
    pair.client.silence(true).unwrap();
    nothing_moves(&pair, "the browser is silent");
    pair.client.silence(false).unwrap();
    pair.settled("alpha");
    pair.undisturbed("alpha", from);
}
