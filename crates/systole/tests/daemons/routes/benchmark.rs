//! Measures a route against the stand-in for Hetzner, with the daemon's real timers.

use super::hetzner::rented;
use super::stand_in::{ALPHA, ApiFault, BETA, StandIn};
use super::*;
use std::time::Instant;
use systole_supervisor::route::WATCH_PERIOD;

const TEN_MINUTES: Duration = Duration::from_secs(600);

#[test]
#[ignore = "make bench-routes"]
fn power_cut_and_late_requests() {
    for _ in 0..3 {
        let (mut pair, _third, provider) = rented();
        start(&mut pair);
        pair.wait_for_response("alpha", Instant::now());

        let cut = pair.alpha.power_cut();
        pair.wait_for_response("beta", cut);
        let requested = *provider
            .state()
            .assignments
            .iter()
            .find(|at| **at > cut)
            .unwrap();
        println!(
            "power cut to request, with deadtime {DEADTIME:?}: {:.2?}",
            requested - cut
        );

        let apache = web_server(&pair.beta);
        for pause in [100, 800, 1500] {
            pair.idle(Duration::from_millis(pause)).unwrap();
            provider.state().assign(ALPHA);
            let late = Instant::now();
            pair.wait("the repair", |_| Ok(provider.state().server == Some(BETA)));
            println!("late request repaired after {:.2?}", late.elapsed());
        }
        assert_eq!(web_server(&pair.beta), apache);
    }
}

fn lasting_fault(fault: ApiFault, words: &str, length: Duration) {
    let (mut pair, _third, provider) = rented();
    start(&mut pair);
    pair.idle(WATCH_PERIOD + Duration::from_secs(5)).unwrap();
    let address: IpAddr = FLOATING.parse().unwrap();
    pair.prober = pair
        .client
        .probe_with_timeout(address, Duration::from_millis(200), Duration::from_secs(5))
        .unwrap();

    let began = Instant::now();
    provider.state().fault = Some(fault);
    // Each node must notice by itself.
    while !pair
        .both()
        .iter()
        .all(|member| member.daemon_log().contains(words))
    {
        assert!(began.elapsed() < length);
        pair.idle(Duration::from_secs(1)).unwrap();
    }
    wait_for_status(&pair, 1, words);
    println!(
        "{fault:?}: degraded on both nodes after {:.0?}",
        began.elapsed()
    );
    assert_refused(&pair.alpha, words);

    pair.idle(length.saturating_sub(began.elapsed())).unwrap();
    let (failed, all) = pair
        .prober
        .query(|seen| (seen.failed(began, Instant::now()), seen.answers.len()));
    println!(
        "{fault:?}: {failed} of {all} client requests failed in {length:?}; the switchover was refused"
    );
}

#[test]
#[ignore = "make bench-routes"]
fn api_down() {
    lasting_fault(ApiFault::Down, "HTTP 503", TEN_MINUTES);
}

#[test]
#[ignore = "make bench-routes"]
fn token_revoked() {
    lasting_fault(ApiFault::Revoked, "HTTP 401", Duration::from_secs(180));
}

#[test]
#[ignore = "make bench-routes"]
fn requests_of_an_idle_pair_with_fences() {
    let (mut pair, _third, provider) = rented();
    pair.prober = Default::default();
    for (node, id) in [("alpha", ALPHA), ("beta", BETA)] {
        let server = StandIn::url(&format!("/v1/servers/{id}"));
        pair = pair.with_line(&format!(
            "#@ fence {node} http off={server}/actions/poweroff is={server} method=POST \
             token=@/etc/ha.d/hetzner.token expect=off expect-on=running"
        ));
    }
    start(&mut pair);
    pair.wait("the claim", |_| Ok(provider.state().server.is_some()));
    pair.idle(WATCH_PERIOD + Duration::from_secs(10)).unwrap();

    let before = provider.state().requests;
    // A shorter time would mostly show the budget's initial allowance.
    for minutes in (10..=60).step_by(10) {
        pair.idle(TEN_MINUTES).unwrap();
        let requests = provider.state().requests - before;
        println!("idle pair with fences: {requests} requests in {minutes} minutes");
    }
    println!("{}", pair.beta.systole(&["status", "--verbose"]).out);
}
