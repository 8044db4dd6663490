//! The order in which a group leaves a machine: from the last in the line to the first, the address last of all; where another
//! machine has the address too it goes before everything else. On two machines of the lab.
use crate::pair::{HARESOURCES, Member, Pair, pair, pair_over, signal, write};
use rustix::process::Signal;
use std::time::{Duration, Instant};
use systole_lab::Turn;

/// Two machines that answer for one address, once they hear each other again.
const TWO: Duration = Duration::from_millis(300);
/// How long the loser's Apache takes to end.
const STUCK: Duration = Duration::from_secs(5);

/// What runs on a machine, Apache apart.
fn rest(member: &Member) -> Vec<u32> {
    let all = member.node.processes().unwrap().into_iter();
    all.filter(|p| !p.zombie && p.name != "apache2" && p.pid != 1).map(|p| p.pid).collect()
}

/// Addresses of machines that are stopped stay, as those of a virtual machine that stands still with its kernel.
fn stays(pair: &Pair) {
    pair.edit(|text| format!("{text}#@ expire off\n"));
}

/// Other times than those of most tests.
fn times(pair: &Pair, deadtime: &str, initdead: &str) {
    for member in [&pair.alpha, &pair.beta] {
        let text = std::fs::read_to_string(member.node.disk("/etc/ha.d/ha.cf")).unwrap();
        let text = text.replace("deadtime 2\n", &format!("deadtime {deadtime}\n"));
        write(&member.node, "ha.cf", &text.replace("initdead 4\n", &format!("initdead {initdead}\n")), 0o644);
    }
}

/// From `begun` on both hear each other, and alpha, whose Apache stands still, has lost.
fn alpha_gives_way(pair: &Pair, apache: &[u32], begun: Instant) {
    pair.wait("beta to be the sole holder", |pair| Ok(pair.holders.now()? == ["beta"]));
    let two = pair.holders.two_at_once(begun, Instant::now()).unwrap();
    println!("two owners for {two:?}");
    assert!(begun.elapsed() < STUCK, "the address was kept until Apache ended\n{}", pair.logs());
    std::thread::sleep(STUCK.saturating_sub(begun.elapsed()));
    signal(apache, Signal::CONT);
    pair.settled("beta");
    pair.wait("alpha without Apache", |pair| Ok(pair.alpha.apache().is_empty()));
    assert!(two <= TWO, "{two:?}\n{}", pair.logs());
}

#[test]
fn a_machine_that_stood_still_drops_the_address_before_it_stops_its_services() {
    let _quiet = Turn::quiet();
    let mut pair = pair("off", HARESOURCES);
    stays(&pair);
    pair.up();
    let (apache, rest) = (pair.alpha.apache(), rest(&pair.alpha));
    pair.alpha.node.silence(true).unwrap();
    signal(&apache, Signal::STOP);
    signal(&rest, Signal::STOP);
    pair.wait("beta to hold it too", |pair| Ok(pair.holders.now()?.len() == 2));
    pair.answering("beta");
    let begun = pair.alpha.node.silence(false).unwrap();
    signal(&rest, Signal::CONT);
    alpha_gives_way(&pair, &apache, begun);
}

#[test]
fn after_a_split_the_loser_drops_the_address_before_it_stops_its_services() {
    let _quiet = Turn::quiet();
    let mut pair = pair_over("bcast eth0\n", "off", HARESOURCES);
    pair.up();
    let apache = pair.alpha.apache();
    pair.alpha.node.silence(true).unwrap();
    pair.wait("both to hold it", |pair| Ok(pair.holders.now()?.len() == 2));
    pair.answering("beta");
    signal(&apache, Signal::STOP);
    let begun = pair.alpha.node.silence(false).unwrap();
    alpha_gives_way(&pair, &apache, begun);
}

#[test]
fn in_a_planned_stop_the_address_stays_until_its_turn_however_long_a_service_takes() {
    let mut pair = pair("off", "alpha IPaddr2::192.168.1.236/24/eth0:0 apache2 shop\n");
    let shop = "#!/bin/sh\ncase $1 in\nstart) touch /run/shop;;\nstop) sleep 3; rm -f /run/shop;;\n\
                status) [ -e /run/shop ] && echo running || echo stopped;;\nesac\n";
    pair.write("resource.d/shop", shop, 0o755);
    pair.up();
    let from = Instant::now();
    let said = pair.alpha.systole(&["standby"]);
    assert_eq!(said.code(), Some(0), "{said:?}\n{}", pair.logs());
    assert!(from.elapsed() > Duration::from_secs(3));
    pair.settled("beta");
    let gap = pair.prober.look(|seen| seen.longest_gap(from, Instant::now()));
    println!("no page for {:?}", gap.length);
    assert!(gap.length < Duration::from_millis(1500), "{gap:?}\n{}", pair.logs());
    pair.never_two(from);
}

/// The routes of alpha, without the address that they speak from.
fn routes(pair: &Pair) -> Vec<String> {
    let shown = pair.alpha.node.run(&["ip", "route", "show"]).unwrap().out;
    let bare = |line: &str| line.split(" src ").next().unwrap_or_default().trim().to_owned();
    shown.lines().map(bare).collect()
}

/// Debian's own IPsrcaddr.
#[test]
fn routes_that_a_script_set_outlive_a_killed_daemon() {
    let mut pair = pair("off", "alpha 192.168.1.236 IPsrcaddr::192.168.1.236 apache2\n");
    for member in [&pair.alpha, &pair.beta] {
        for (name, mode) in [("shellfuncs", 0o644), ("resource.d/hto-mapfuncs", 0o755), ("resource.d/IPsrcaddr", 0o755)]
        {
            let text = std::fs::read_to_string(std::path::Path::new("/etc/ha.d").join(name)).unwrap();
            write(&member.node, name, &text, mode);
        }
    }
    // A right that is longer than the script takes.
    times(&pair, "8", "8");
    let before = routes(&pair);
    assert_eq!(before.len(), 2, "{before:?}");
    pair.up();
    let speaks = |pair: &Pair| pair.alpha.node.run(&["ip", "route", "show", "default"]).unwrap().out;
    assert!(speaks(&pair).contains("src 192.168.1.236"), "{}\n{}", speaks(&pair), pair.logs());
    // Heart alone: hands stops the script, then gives the address up.
    signal(&[pair.alpha.daemon().pid()], Signal::KILL);
    pair.settled("beta");
    pair.wait("hands to have ended", |pair| Ok(pair.alpha.hands().is_empty()));
    assert_eq!(routes(&pair), before, "{}", pair.logs());
    assert!(!pair.alpha.said().contains("went away with"), "{}", pair.alpha.said());
    // Nobody is left.
    pair.alpha.start();
    pair.wait("both active", |pair| Ok(pair.alpha.sees("beta") == "active" && pair.beta.sees("alpha") == "active"));
    pair.wait("alpha to take it", |pair| Ok(pair.beta.systole(&["standby"]).code() == Some(0)));
    pair.settled("alpha");
    let hands = pair.alpha.hands();
    signal(&[hands, vec![pair.alpha.daemon().pid()]].concat(), Signal::KILL);
    pair.settled("beta");
    assert_eq!(routes(&pair), Vec::<String>::new(), "this is what the kernel does");
    pair.alpha.start();
    pair.wait("the routes", |pair| Ok(routes(pair) == before));
    // Its log comes a moment after.
    let told = "went away with 192.168.1.236, its source; it is put back";
    pair.wait("the log to say so", |pair| Ok(pair.alpha.said().contains(told)));
}

/// How often a script of alpha was asked for that.
fn asked(pair: &Pair, line: &str) -> usize {
    let text = std::fs::read_to_string(pair.alpha.node.disk("/var/log/trace")).unwrap_or_default();
    text.lines().filter(|said| *said == line).count()
}

#[test]
fn a_changed_line_changes_what_changed() {
    let mut pair = pair("on", "alpha IPaddr2::192.168.1.236/24/eth0:0 apache2 shop old\n");
    // A restart may take `initdead`. The address would expire before a busy machine has started the next daemon.
    times(&pair, "2", "60");
    for member in [&pair.alpha, &pair.beta] {
        for name in ["shop", "old", "new"] {
            let script = format!(
                "#!/bin/sh\n[ $1 = status ] || echo {name} $1 >> /var/log/trace\ncase $1 in\nstart) touch /run/{name};;\n\
                 stop) rm -f /run/{name};;\nstatus) [ -e /run/{name} ] && echo running || echo stopped;;\nesac\n"
            );
            write(&member.node, &format!("resource.d/{name}"), &script, 0o755);
        }
    }
    pair.up();
    let (from, apache) = (Instant::now(), pair.alpha.apache());
    write(
        &pair.alpha.node,
        "haresources",
        "alpha 192.168.1.236 apache2 shop 192.168.1.237 new\nalpha shp::::\n",
        0o644,
    );
    let said = pair.alpha.systole(&["restart"]);
    assert!(said.code() == Some(1) && said.err.contains("the files have errors"), "{said:?}");
    write(&pair.alpha.node, "haresources", "alpha 192.168.1.236 apache2 shop 192.168.1.237 new\n", 0o644);
    let said = pair.alpha.systole(&["restart"]);
    assert_eq!(said.code(), Some(0), "{said:?}\n{}", pair.logs());
    for words in
        ["old is not in its line any more", "192.168.1.237 is new, and is started", "new is new, and is started"]
    {
        assert!(said.out.contains(words), "{words}: {said:?}");
    }
    assert!(!said.out.contains("is restarted"), "{said:?}");
    assert!(pair.alpha.daemon().wait(Duration::from_secs(5)).unwrap().is_some());
    pair.alpha.start();
    pair.wait("the new line", |pair| Ok(asked(pair, "new start") == 1 && asked(pair, "old stop") == 1));
    pair.settled("alpha");
    assert_eq!((asked(&pair, "shop start"), asked(&pair, "shop stop")), (1, 0), "{}", pair.logs());
    assert_eq!(pair.alpha.apache().first(), apache.first(), "the same Apache\n{}", pair.logs());
    let shown = pair.alpha.node.run(&["ip", "address", "show", "dev", "eth0"]).unwrap().out;
    assert!(shown.contains("192.168.1.237/"), "{shown}");
    pair.undisturbed("alpha", from);
    // The other machine has the earlier line still, with the same address under another name.
    assert_eq!(pair.holders.two_at_once(from, Instant::now()).unwrap(), Duration::ZERO, "{}", pair.logs());
    assert_eq!(pair.prober.look(|seen| seen.failed(from, Instant::now())), 0, "{}", pair.logs());
}
