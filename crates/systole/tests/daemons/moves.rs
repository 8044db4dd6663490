//! Planned moves of a warm group, as its clients see them: with real daemons and real Apache, nobody loses a connection.
//! Not here: what is warm and when (warm.rs).
use crate::pair::{ADDRESS, Pair, pair};
use std::net::{IpAddr, Ipv6Addr};
use std::time::{Duration, Instant};
use systole_lab::{Download, Prober, Turn};

const SIZE: usize = 10_000_000;
/// A client that loses the first packet of a connection waits a second for the next.
const LOST: Duration = Duration::from_secs(1);

/// One group has an address of either family.
const GROUP: &str = "alpha IPaddr2::192.168.1.236/24/eth0:0 IPv6addr::fd00::236/64/eth0 apache2\n#@ warm=yes\n";
const SIX: Ipv6Addr = Ipv6Addr::new(0xfd00, 0, 0, 0, 0, 0, 0, 0x236);

/// What a move leaves on the old owner while it serves on.
const LEFT: &str = "ip route show table local proto 115; ip -6 route show table local proto 115; nft list tables";

/// A pair that is ready, with a large page on both, and on each another one.
fn warm_pair() -> Pair {
    let mut pair = pair("on", GROUP);
    pair.client.run("ip address add fd00::100/64 dev eth0 nodad").unwrap();
    for (member, letter, six) in [(&pair.alpha, b'a', "fd00::1"), (&pair.beta, b'b', "fd00::2")] {
        member.node.sh(&format!("ip address add {six}/64 dev eth0 nodad")).unwrap().ok("an IPv6 address").unwrap();
        std::fs::write(member.node.disk("/var/www/html/large"), vec![letter; SIZE]).unwrap();
        // The machine under the lab may stand still for a second: no address is to expire of that.
        let file = member.node.disk("/etc/ha.d/ha.cf");
        let text = std::fs::read_to_string(&file).unwrap();
        std::fs::write(&file, text.replace("deadtime 2", "deadtime 10").replace("initdead 4", "initdead 20")).unwrap();
    }
    pair.up();
    pair.wait("both to be ready", |pair| Ok(pair.alpha.ready() && pair.beta.ready()));
    pair
}

fn eager(pair: &Pair, address: IpAddr) -> Prober {
    pair.client.probe_patiently(address, Duration::from_millis(2), LOST * 5).unwrap()
}

fn download(pair: &Pair, address: IpAddr) -> Download {
    let download = pair.client.download(address, "/large").unwrap();
    pair.wait("the download to begin", |_| Ok(download.got() > 0));
    download
}

/// Every request so far was answered, and none of them late.
fn nothing_lost(pair: &Pair, prober: &Prober) {
    prober.look(|seen| {
        let lost = seen.answers.iter().filter(|answer| answer.who.is_none()).count();
        let slowest = seen.answers.iter().map(|answer| answer.done - answer.asked).max().unwrap();
        println!("{} connections, {lost} lost, the slowest took {slowest:?}", seen.answers.len());
        assert_eq!(lost, 0, "of {} connections\n{}", seen.answers.len(), pair.logs());
        let stood_still = pair.logs().contains("This node did not run for");
        assert!(slowest < LOST || stood_still, "one took {slowest:?}\n{}", pair.logs());
    });
}

#[test]
fn ten_moves_in_a_row_lose_nothing() {
    ten_moves(ADDRESS.into());
}

#[test]
fn ten_moves_in_a_row_lose_nothing_over_ipv6() {
    ten_moves(SIX.into());
}

fn ten_moves(address: IpAddr) {
    let _quiet = Turn::quiet();
    let mut pair = warm_pair();
    let checked = pair.alpha.systole(&["check"]).out;
    assert!(checked.contains("planned moves lose no connection"), "{checked}");
    let (from, prober, download) = (Instant::now(), eager(&pair, address), download(&pair, address));
    let group = pair.alpha.status().group().key;
    for turn in 0..10 {
        let (here, there, to) =
            if turn % 2 == 0 { (&pair.alpha, &pair.beta, "beta") } else { (&pair.beta, &pair.alpha, "alpha") };
        let moved = match turn % 3 {
            0 => here.systole(&["standby"]),
            1 => there.systole(&["takeover"]),
            _ => here.systole(&["move", &group, to]),
        };
        assert_eq!(moved.code(), Some(0), "{}{}{}", moved.out, moved.err, pair.logs());
        let (moved, before) = (Instant::now(), download.got());
        pair.wait(&format!("move {turn} to be seen"), |_| {
            Ok(prober.look(|seen| seen.steady(moved, to, 20)) && download.got() > before)
        });
    }
    println!("ten moves in {:?}, {} bytes of the download meanwhile", from.elapsed(), download.got());
    assert!(download.got() < SIZE, "it was over before the moves were");
    assert!(download.finish().unwrap() == [b'a'; SIZE], "all of it, and of one server");
    nothing_lost(&pair, &prober);
    pair.never_two(from);
    // Thousands of its connections would wait for the next owner, and keep the machine busy for a minute.
    drop(prober);
    // What helps the moves is in nobody's way when the owner dies right after one.
    let moved = pair.alpha.systole(&["standby"]);
    assert_eq!(moved.code(), Some(0), "{}{}{}", moved.out, moved.err, pair.logs());
    let cut = pair.beta.power_cut();
    pair.page("alpha", cut);
    pair.settled("alpha");
}

#[test]
fn who_serves_on_without_the_address_is_not_taken_for_its_owner() {
    all_ask_anew(ADDRESS.into());
}

#[test]
fn who_serves_on_without_the_ipv6_address_is_not_taken_for_its_owner() {
    all_ask_anew(SIX.into());
}

/// Everybody forgets his neighbours and asks anew, while the old owner has a long talk with one of them.
fn all_ask_anew(address: IpAddr) {
    let _quiet = Turn::quiet();
    let pair = warm_pair();
    let (from, prober, download) = (Instant::now(), eager(&pair, address), download(&pair, address));
    let moved = pair.alpha.systole(&["standby"]);
    assert_eq!(moved.code(), Some(0), "{}{}{}", moved.out, moved.err, pair.logs());
    let moved = Instant::now();
    // Not what is being asked for: the kernel would throw away the packets that wait for the answer.
    let forget = "ip neighbour flush dev eth0 nud reachable nud stale nud delay nud probe";
    for _ in 0..20 {
        pair.alpha.node.sh(forget).unwrap();
        pair.client.run(forget).unwrap();
        let (now, before) = (Instant::now(), download.got());
        pair.wait("both to be served", |_| {
            Ok(prober.look(|seen| seen.steady(now, "beta", 50)) && download.got() > before)
        });
    }
    let others = prober.look(|seen| {
        let later = seen.answers.iter().filter(|answer| answer.asked > moved);
        later.filter(|answer| answer.who.as_deref() == Some("alpha")).count()
    });
    assert_eq!(others, 0, "answers of alpha\n{}", pair.logs());
    assert!(download.got() < SIZE && download.finish().unwrap() == [b'a'; SIZE], "all of it");
    nothing_lost(&pair, &prober);
    pair.never_two(from);
    assert!(!pair.logs().contains("also answers"), "{}", pair.logs());
    // When nobody needs it any more it ends.
    pair.wait("the end of it", |pair| Ok(pair.alpha.node.sh(LEFT)?.out.is_empty()));
}

#[test]
fn a_daemon_that_ends_waits_for_its_clients() {
    let _quiet = Turn::quiet();
    let mut pair = warm_pair();
    let (from, prober) = (Instant::now(), eager(&pair, ADDRESS.into()));
    let download = download(&pair, SIX.into());
    let ends = std::thread::scope(|scope| {
        let ends = scope.spawn(|| pair.alpha.stop());
        let moved = Instant::now();
        while !prober.look(|seen| seen.steady(moved, "beta", 20)) {
            assert!(moved.elapsed() < Duration::from_secs(60), "beta does not serve");
            std::thread::sleep(Duration::from_millis(10));
        }
        let got = download.got();
        assert!(got < SIZE);
        assert!(download.finish().unwrap() == [b'a'; SIZE], "all of it");
        ends.join()
    });
    ends.unwrap();
    assert!(pair.alpha.apache().is_empty(), "{}", pair.logs());
    nothing_lost(&pair, &prober);
    pair.never_two(from);
    let left = pair.alpha.node.sh(LEFT).unwrap();
    assert_eq!((left.code(), left.out.as_str()), (Some(0), ""));
}

#[test]
fn without_the_packet_filter_it_is_a_plain_move_and_the_log_says_so() {
    let pair = warm_pair();
    for member in [&pair.alpha, &pair.beta] {
        let hidden = member.node.sh("mount --bind /bin/false $(command -v nft)").unwrap();
        assert_eq!(hidden.code(), Some(0), "{}", hidden.err);
    }
    let checked = pair.alpha.systole(&["check"]).out;
    assert!(checked.contains("planned moves cut open connections: the kernel refuses"), "{checked}");
    let (from, download) = (Instant::now(), download(&pair, ADDRESS.into()));
    let moved = pair.alpha.systole(&["standby"]);
    assert_eq!(moved.code(), Some(0), "{}{}{}", moved.out, moved.err, pair.logs());
    pair.settled("beta");
    pair.never_two(from);
    assert!(download.finish().is_err(), "this is what the other tests would see without it");
    let said = pair.alpha.said();
    assert!(said.contains("connections that are open here will be lost in the move to beta: nft ended"), "{said}");
    let said = pair.beta.said();
    assert!(said.contains("connections that were open on alpha are lost in this move: alpha does not"), "{said}");
}
