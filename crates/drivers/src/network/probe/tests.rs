//! Tests of the ARP probe over veth pairs. Virtual time keeps probes, mocks and the rate limit in
//! step.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]
mod race;

use super::*;
use crate::network::testing::{FarHost, node, spec};
use crate::network::wire::rate_limit::{ARP_LIMITER, ProbePriority};
use crate::testing::{VirtualTime, in_private_network, ip, veth_pair};
use systole_sys::netlink::Interface;
use systole_sys::probe::NeighbourSocket;

const SPAN: Duration = Duration::from_millis(300);

/// After this pause the ARP rate limit has room for a whole probe.
async fn rest() {
    tokio::time::sleep(Duration::from_secs(1)).await;
}

async fn answer(probes: &AddressProber, specs: &[AddressSpec]) -> AddressResponder {
    rest().await;
    match probes.probe(specs, SPAN).await {
        AddressProbeResult::Held(held) => held,
        other => panic!("{other:?} for {specs:?}"),
    }
}

#[test]
fn silence_and_an_answer_are_told_apart_for_both_families() {
    in_private_network(|| async {
        veth_pair();
        let _time = VirtualTime::start();
        let other = FarHost::with(&[]);
        let probes = AddressProber::default();
        let specs = [spec("10.9.0.50/24/left"), spec("fd09::50/64/left")];
        assert_eq!(probes.probe(&specs, SPAN).await, AddressProbeResult::Silent);
        other.add("fd09::50/64");
        let AddressResponder { ip: six, .. } = answer(&probes, &specs).await;
        assert_eq!(six.to_string(), "fd09::50");
        other.run("ip addr add 10.9.0.50/24 dev right");
        let AddressResponder { ip: four, mac } = answer(&probes, &specs[..1]).await;
        assert_eq!(four.to_string(), "10.9.0.50");
        let ArpProbeResult::Answered {
            address,
            by,
            serves,
        } = AddressProbeResult::Held(AddressResponder { ip: four, mac }).for_core(Some(true))
        else {
            panic!("told")
        };
        assert_eq!(
            (address.as_str(), by.len(), serves),
            ("10.9.0.50", 17, Some(true))
        );
    });
}

#[test]
fn unanswered_probe_ends_on_time_although_it_waits_for_other_groups() {
    in_private_network(|| async {
        veth_pair();
        // This clock jumps to each timer, rounded up to a millisecond.
        tokio::time::pause();
        let specs = ["10.9.0.50/24/left", "10.9.0.51/24/left"].map(spec);
        let probes = AddressProber::new(ServiceAddresses::new(vec![specs[0].ip, specs[1].ip]));
        assert!(probes.has_other_groups(&specs[..1]) && !probes.has_other_groups(&specs));

        let begun = tick::now();
        let result = probes.probe(&specs[..1], SPAN).await;
        let elapsed = tick::now() - begun;
        assert_eq!(result, AddressProbeResult::Silent);
        assert!(
            (SPAN..=SPAN + Duration::from_millis(1)).contains(&elapsed),
            "{elapsed:?}"
        );
    });
}

#[tokio::test(start_paused = true)]
async fn round_after_a_stall_still_waits_for_replies() {
    let schedule = RoundSchedule::begin(SPAN);
    tokio::time::advance(SPAN * 2).await;
    assert_eq!(schedule.end_of(1) - tick::now(), SPAN / 6);
}

/// Drops ARP requests without a sender address, as port security and ARP-suppressing bridges do.
pub const DROP_UNNAMED: &str = "nft 'add table netdev port; \
    add chain netdev port in { type filter hook ingress device right priority 0; }; \
    add rule netdev port in arp saddr ip 0.0.0.0 drop'";
const DROP_QUESTIONS: &str = "nft add rule netdev port in arp operation request drop";

#[test]
fn networks_that_drop_questions_hide_nobody() {
    in_private_network(|| async {
        veth_pair();
        let _time = VirtualTime::start();
        let other = FarHost::with(&[]);
        let probes = AddressProber::default();
        let specs = [spec("10.9.0.50/24/left")];
        other.run("ip addr add 10.9.0.2/24 dev right");
        other.run(DROP_UNNAMED);
        assert_eq!(probes.probe(&specs, SPAN).await, AddressProbeResult::Silent);
        other.run("ip addr add 10.9.0.50/24 dev right");
        assert!(
            matches!(
                probes.probe(&specs, SPAN).await,
                AddressProbeResult::Held(_)
            ),
            "asked from 10.9.0.1"
        );
        other.run(DROP_QUESTIONS);
        // Without a known neighbour the probe cannot test whether ARP is filtered, so it takes no
        // reply to mean a free address.
        ip("neigh flush dev left");
        assert_eq!(probes.probe(&specs, SPAN).await, AddressProbeResult::Silent);
        let mac = other.run("ip -o link show right | sed 's/.*ether \\([^ ]*\\).*/\\1/'");
        ip(&format!(
            "neigh replace 10.9.0.2 lladdr {} dev left nud stale",
            mac.trim()
        ));
        // The reference host is probed once it has answered a ping, if the rate limit allows.
        rest().await;
        let round = probes.probe(&specs, SPAN).await;
        assert_eq!(
            round,
            AddressProbeResult::Inconclusive(AddressProbeError::ArpFiltered([10, 9, 0, 2].into()))
        );
    });
}

/// An nftables rule that counts the ARP frames arriving at the veth end `right`.
const COUNT: &str = "nft 'add table netdev seen; \
    add chain netdev seen in { type filter hook ingress device right priority -1; }; add rule netdev seen in meta protocol arp counter'";

fn counted() -> u64 {
    let out = std::process::Command::new("nft")
        .args(["list", "table", "netdev", "seen"])
        .output()
        .unwrap();
    let text = String::from_utf8(out.stdout).unwrap();
    text.split_once("packets ")
        .and_then(|(_, rest)| rest.split(' ').next())
        .unwrap()
        .parse()
        .unwrap()
}

#[test]
fn several_groups_asked_at_once_stay_below_the_limit_of_a_port() {
    for count in [2, 5, 7] {
        in_private_network(move || async move {
            // Both ends of the veth pair are in this namespace, so frames sent on one end can be
            // observed on the other.
            veth_pair();
            let _time = VirtualTime::start();
            let (network, _) = node(None);
            let specs: Vec<_> = (50..50 + count)
                .map(|n| [spec(&format!("10.9.0.{n}/24/left"))])
                .collect();
            assert!(
                std::process::Command::new("sh")
                    .args(["-c", COUNT])
                    .status()
                    .unwrap()
                    .success()
            );
            let span = Duration::from_millis(600);
            let mut rounds = tokio::task::JoinSet::new();
            for specs in specs.clone() {
                let probes = network.probes.clone();
                rounds.spawn(async move { probes.probe(&specs, span).await });
            }
            assert!(
                rounds
                    .join_all()
                    .await
                    .iter()
                    .all(|round| *round == AddressProbeResult::Silent)
            );
            for specs in &specs {
                network.take(specs).await.unwrap();
            }
            let frames = counted();
            assert!(
                (2 * count..=14).contains(&frames),
                "{count} groups: {frames} frames within a second"
            );
        });
    }
}

/// The replies outnumber the frames that a socket can queue.
#[test]
fn each_of_a_thousand_groups_gets_its_reply() {
    in_private_network(|| async {
        veth_pair();
        ip("addr add 10.8.0.1/16 dev left");
        let other = FarHost::with(&["10.8.0.2/16"]);
        other.run("ip route add local 10.8.4.0/22 dev lo");
        let _time = VirtualTime::start();

        let first = std::net::Ipv4Addr::new(10, 8, 4, 0).to_bits();
        let services: Vec<IpAddr> = (first..first + 1024)
            .map(|bits| std::net::Ipv4Addr::from_bits(bits).into())
            .collect();
        let probes = AddressProber::new(ServiceAddresses::new(services.clone()));
        let mut results = tokio::task::JoinSet::new();
        for address in services {
            let probes = probes.clone();
            let specs = [spec(&format!("{address}/16/left"))];
            results.spawn(async move { probes.probe(&specs, SPAN).await });
        }

        let mut missed = results.join_all().await;
        missed.retain(|result| !matches!(result, AddressProbeResult::Held(_)));
        assert_eq!(missed.len(), 0, "{:?}", missed.first());
    });
}

#[test]
fn rate_limited_probe_still_sends_one_request_with_intent() {
    in_private_network(|| async {
        veth_pair();
        let _time = VirtualTime::start();
        let probes = AddressProber::default();
        let specs = [spec("10.9.0.50/24/left")];
        let mut netlink = systole_sys::netlink::Netlink::open().unwrap();
        let left = netlink.interface("left").unwrap();
        let right = netlink.interface("right").unwrap();
        let busy = || {
            while ARP_LIMITER.with_borrow_mut(|pace| {
                pace.admit(left.index, 0, ProbePriority::Normal, tick::now())
            }) {}
        };
        let wire = NeighbourSocket::on(&right, false).unwrap();
        busy();
        assert_eq!(
            probes.probe(&specs, SPAN * 2).await,
            AddressProbeResult::Silent
        );
        let heard = wire.receive().unwrap();
        assert!(
            heard
                .iter()
                .any(|heard| heard.is_probe && Some(heard.mac) == left.mac),
            "{heard:?}"
        );
        let other = FarHost::with(&[]);
        other.run(DROP_UNNAMED);
        other.run("ip addr add 10.9.0.50/24 dev right");
        busy();
        assert!(matches!(
            probes.probe(&specs, SPAN * 2).await,
            AddressProbeResult::Held(_)
        ));
    });
}

#[test]
fn another_interface_of_this_machine_on_the_same_network_is_nobody_else() {
    in_private_network(|| async {
        // Both ends of the veth pair are in this namespace, and the kernel answers ARP on either
        // end for the addresses of both.
        veth_pair();
        let _time = VirtualTime::start();
        ip("addr add 10.9.0.50/24 dev left");
        assert_eq!(
            AddressProber::default()
                .probe(&[spec("10.9.0.50/24/left")], SPAN)
                .await,
            AddressProbeResult::Silent
        );
    });
}

#[test]
fn concurrent_prober_wins_unless_the_address_is_local() {
    in_private_network(|| async {
        veth_pair();
        let _time = VirtualTime::start();
        let right = systole_sys::netlink::Netlink::open()
            .unwrap()
            .interface("right")
            .unwrap();
        let other = NeighbourSocket::on(
            &Interface {
                mac: Some([0, 0, 0, 0, 0, 1]),
                ..right
            },
            false,
        )
        .unwrap();
        let asking = tokio::spawn(async move {
            loop {
                other.probe("10.9.0.50".parse().unwrap(), None).unwrap();
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        });
        let probes = AddressProber::default();
        let specs = [spec("10.9.0.50/24/left")];
        assert!(matches!(
            probes.probe(&specs, SPAN).await,
            AddressProbeResult::Held(_)
        ));
        ip("addr add 10.9.0.50/24 dev left");
        assert_eq!(probes.probe(&specs, SPAN).await, AddressProbeResult::Silent);
        asking.abort();
    });
}

/// Mocks a failing service check: runs `first` on the far host, waits for `rounds` probes, and runs
/// `then`.
async fn keeps_silent(other: &FarHost, first: &str, rounds: f64, then: &str) -> bool {
    other.run(first);
    tokio::time::sleep(SPAN.mul_f64(rounds)).await;
    other.run(then);
    false
}

#[test]
fn address_that_expires_during_the_service_check_is_free() {
    const LOSE: &str = "ip addr del 10.9.0.50/24 dev right";
    const ADD: &str = "ip addr add 10.9.0.50/24 dev right";
    in_private_network(|| async {
        veth_pair();
        let _time = VirtualTime::start();
        let other = FarHost::with(&[]);
        let probes = AddressProber::default();
        let specs = [spec("10.9.0.50/24/left")];
        let lives = |wire: &ArpProbeResult| {
            matches!(
                wire,
                ArpProbeResult::Answered {
                    serves: Some(false),
                    ..
                }
            )
        };
        for (first, rounds, then, held) in [
            ("true", 0.0, "true", true),
            ("true", 1.5, "true", true),
            (LOSE, 0.5, "true", false),
            // One unanswered probe does not prove that the address is gone, because the network may
            // have been slow.
            (LOSE, 1.5, ADD, true),
        ] {
            other.run(&format!("{LOSE} 2>&-; {ADD}"));
            let wire = probes
                .probe_with_service(&specs, SPAN, |_| keeps_silent(&other, first, rounds, then))
                .await;
            assert!(
                lives(&wire) == held && (held || wire == ArpProbeResult::Silent),
                "{first} {rounds} {then}: {wire:?}"
            );
        }
        other.run(&format!("{LOSE} 2>&-; {ADD}"));
        let wire = probes
            .probe_with_service(&specs, SPAN, |_| std::future::ready(true))
            .await;
        assert!(
            matches!(
                wire,
                ArpProbeResult::Answered {
                    serves: Some(true),
                    ..
                }
            ),
            "{wire:?}"
        );
    });
}

/// Returns the veth end `right` with a foreign MAC address, so that its frames seem to come from
/// another machine.
fn beyond() -> Interface {
    let right = systole_sys::netlink::Netlink::open()
        .unwrap()
        .interface("right")
        .unwrap();
    Interface {
        mac: Some([2, 0, 0, 0, 0, 9]),
        ..right
    }
}

#[test]
fn proxy_arp_makes_the_probe_inconclusive() {
    in_private_network(|| async {
        veth_pair();
        let _time = VirtualTime::start();
        // The far end answers every request, as some routers and clouds do.
        let right = beyond();
        let listener = NeighbourSocket::on(&right, false).unwrap();
        let announcer = systole_sys::announce::Announcer::on(&right).unwrap();
        let proxy = tokio::spawn(async move {
            loop {
                for asked in listener
                    .receive()
                    .unwrap()
                    .into_iter()
                    .filter_map(|heard| heard.wants)
                {
                    announcer.announce(asked).unwrap();
                }
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        });
        let probes = AddressProber::default();
        match probes.probe(&[spec("10.9.0.50/24/left")], SPAN).await {
            AddressProbeResult::Inconclusive(why) => {
                assert!(matches!(why, AddressProbeError::ProxyArp { .. }), "{why}")
            }
            round => panic!("{round:?}"),
        }
        proxy.abort();
    });
}

#[test]
fn slow_proxy_is_detected_but_one_decoy_is_not_enough() {
    for (others_after_ms, proxy) in [(150, true), (10_000, false)] {
        in_private_network(move || async move {
            veth_pair();
            let _time = VirtualTime::start();
            let right = beyond();
            let listener = NeighbourSocket::on(&right, false).unwrap();
            let announcer = systole_sys::announce::Announcer::on(&right).unwrap();
            // The far end answers for the service address and one decoy at once, and for the others
            // later.
            let slow = tokio::spawn(async move {
                let start = tokio::time::Instant::now();
                let ours = "10.9.0.50".parse::<IpAddr>().unwrap();
                let mut first = None;
                loop {
                    for asked in listener
                        .receive()
                        .unwrap()
                        .into_iter()
                        .filter_map(|heard| heard.wants)
                    {
                        let now = asked == ours || asked == *first.get_or_insert(asked);
                        if now || start.elapsed() > Duration::from_millis(others_after_ms) {
                            announcer.announce(asked).unwrap();
                        }
                    }
                    tokio::time::sleep(Duration::from_millis(5)).await;
                }
            });
            let probes = AddressProber::default();
            match probes.probe(&[spec("10.9.0.50/24/left")], SPAN).await {
                AddressProbeResult::Inconclusive(why) => {
                    assert!(
                        proxy && matches!(why, AddressProbeError::ProxyArp { .. }),
                        "{why}"
                    )
                }
                AddressProbeResult::Held(held) => {
                    assert!(!proxy && held.ip.to_string() == "10.9.0.50", "{held:?}")
                }
                AddressProbeResult::Silent => panic!("silent"),
            }
            slow.abort();
        });
    }
}

#[test]
fn unusable_interface_gives_a_reason() {
    in_private_network(|| async {
        veth_pair();
        let _time = VirtualTime::start();
        let probes = AddressProber::default();
        for (word, says) in [
            ("10.9.0.50/24/lo", "not an Ethernet interface"),
            ("10.9.0.50/24/eth9", "there is no interface eth9"),
        ] {
            match probes.probe(&[spec(word)], SPAN).await {
                AddressProbeResult::Inconclusive(why) => {
                    assert!(why.to_string().contains(says), "{why}")
                }
                round => panic!("{word}: {round:?}"),
            }
        }
    });
}
