//! Tests of power failures that a cable signals, and of faults that look like one.

use super::world::{LINKS, World, millis, name, secs};
use crate::output::GroupChange;
use crate::status::Verdict;
use crate::{Answer, Ask, ClaimState, Event, Failback, FastDead, Input, LinkName, Power, Probing, Pulse, Timing};
use std::time::Duration;

/// Returns the tutorial's pair: a switch, a null-modem cable and a deadtime of 10 s.
fn world() -> World {
    let mut world = World::new(&["a", "b"]);
    world.probe = Probing::On;
    begin(&mut world);
    world
}

fn begin(world: &mut World) {
    for node in ["a", "b"] {
        world.boot(node);
        tell(world, node, Power::On);
    }
    world.until(secs(2), "a serves", |w| w.serves("a"));
    world.run(secs(121));
}

fn tell(world: &mut World, node: &str, power: Power) {
    world.input(node, Input::Power { link: LinkName(LINKS[1].into()), power });
}

fn lose_power(world: &mut World) -> Duration {
    world.power_cut("a");
    tell(world, "b", Power::Lost);
    world.until(secs(30), "b serves", |w| w.serves("b"))
}

fn deaths(world: &World) -> usize {
    world.told("b", |e| matches!(e, Event::PeerDead { .. }))
}

/// A reset of the local network adapter drops all carriers, which must not be mistaken for a power failure of the peer.
#[test]
fn who_has_lost_all_its_own_cables_takes_nobody_for_powerless() {
    let mut world = World::new(&["a", "b"]);
    (world.probe, world.links, world.pulse) = (Probing::On, ["eth0", "eth1"], Pulse::None { witnessed: false });
    begin(&mut world);
    let heard = |w: &World| w.core("b").peers[&name("a")].heard.last;
    let before = heard(&world);
    world.until(secs(3), "b hears a", |w| heard(w) > before);
    for link in world.links {
        world.cut.extend([(name("a"), name("b"), link), (name("b"), name("a"), link)]);
    }
    for carrier in [false, true] {
        for interface in ["eth0", "eth1"] {
            world.input("b", Input::CarrierChanged { interface: interface.into(), carrier });
        }
        world.run(millis(100));
    }
    world.run(secs(8));
    assert_eq!(deaths(&world), 0, "before deadtime");
}

/// Returns a pair that has just booted.
fn first_day() -> World {
    let mut world = World::new(&["a", "b"]);
    world.probe = Probing::On;
    for node in ["a", "b"] {
        world.boot(node);
    }
    world
}

/// The cable's signal flaps before any heartbeat has arrived on it.
#[test]
fn a_bad_contact_tells_nothing_on_the_first_day_either() {
    let mut world = first_day();
    for power in [Power::On, Power::Lost, Power::On] {
        tell(&mut world, "b", power);
    }
    world.until(secs(2), "a serves", |w| w.serves("a"));
    world.run(millis(500));
    world.power_cut("a");
    tell(&mut world, "b", Power::Lost);
    world.run(secs(3));
    assert_eq!(deaths(&world), 0, "it is silence that tells");
}

/// With a flapping cable, one slow probe would eventually be mistaken for a power failure.
#[test]
fn a_contact_that_comes_and_goes_tells_nothing_before_it_has_held_for_a_while() {
    let timing = Timing::new(millis(200), secs(1), secs(2), secs(30)).unwrap();
    let mut world = World::with(&["a", "b"], timing, Failback::On);
    (world.probe, world.pulse) = (Probing::On, Pulse::Beats);
    begin(&mut world);
    for power in [Power::Lost, Power::On].repeat(3) {
        tell(&mut world, "b", power);
        world.run(millis(600));
    }
    world.pulse = Pulse::None { witnessed: true };
    let took = lose_power(&mut world);
    assert!(took > secs(1), "{took:?}");
}

#[test]
fn with_the_fastest_beats_nobody_waits_for_the_answer() {
    let timing = Timing::new(millis(10), millis(20), millis(30), secs(2)).unwrap();
    let mut world = World::with(&["a", "b"], timing, Failback::On);
    world.probe = Probing::On;
    begin(&mut world);
    let took = lose_power(&mut world);
    assert!(took < millis(70), "{took:?}");
}

/// The signal drops instantly, so the peer's last heartbeat can arrive after it.
#[test]
fn a_last_word_that_was_on_its_way_does_not_hide_the_power_cut() {
    let mut world = world();
    let before = world.said("a").len();
    world.until(secs(3), "a says a beat", |w| w.said("a").len() > before);
    let took = lose_power(&mut world);
    assert!(took < millis(260), "{took:?}");
}

/// The peer may only have been unplugged briefly. Once its signal is back, the retry of a failed start waits for
/// deadtime.
#[test]
fn once_the_cable_is_live_again_only_the_whole_silence_tells() {
    let mut world = world();
    world.node("b").broken = true;
    world.power_cut("a");
    tell(&mut world, "b", Power::Lost);
    let failed = |e: &Event| matches!(e, Event::Group { change: GroupChange::Failed, .. });
    world.until(secs(1), "b has failed", |w| w.told("b", failed) > 0);
    tell(&mut world, "b", Power::On);
    world.run(millis(500));
    world.node("b").broken = false;
    world.run(secs(7));
    assert!(!world.serves("b"), "it may live");
    world.until(secs(3), "b serves", |w| w.serves("b"));
}

#[test]
fn nobody_is_believed_to_have_no_power_without_an_answer() {
    let mut off = World::with(
        &["a", "b"],
        Timing::new(secs(2), secs(6), secs(10), secs(60)).unwrap().with_fastdead(FastDead::Off),
        Failback::On,
    );
    off.probe = Probing::On;
    begin(&mut off);
    let mut nobody_asked = world();
    nobody_asked.pulse = Pulse::Unknown;
    for world in [&mut off, &mut nobody_asked] {
        let took = lose_power(world);
        assert!(took > secs(7), "{took:?}");
    }
}

#[test]
fn what_two_machines_would_damage_waits_for_the_silence_too() {
    let mut world = World::new(&["a", "b"]);
    (world.probe, world.once) = (Probing::On, true);
    begin(&mut world);
    let took = lose_power(&mut world);
    assert_eq!(deaths(&world), 1);
    assert!(took > secs(7) && took < secs(11), "{took:?}");
}

#[test]
fn a_cable_that_flaps_has_a_living_machine_examined_once_a_keepalive() {
    let mut world = world();
    let before = world.examinations;
    for _ in 0..500 {
        tell(&mut world, "b", Power::On);
        tell(&mut world, "b", Power::Lost);
        world.run(millis(20));
    }
    assert!(world.examinations - before <= 6, "{} in 10 s", world.examinations - before);
    assert_eq!((deaths(&world), world.serves("a")), (0, true));
}

#[test]
fn the_status_says_which_cables_report_power() {
    let mut world = world();
    let status = world.status("b");
    assert_eq!(status.media.iter().map(|m| m.power).collect::<Vec<_>>(), [None, Some(Power::On)]);
    assert!(!status.media[1].proven, "a port without that line shows the same");
    assert_ne!(status.nodes.iter().find_map(|n| n.silence.clone()).unwrap().verdict, Verdict::Powerless);
    for power in [Power::Lost, Power::On] {
        tell(&mut world, "b", power);
    }
    let id = world.ask("b", Ask::Status);
    assert!(matches!(world.answer("b", id), Some(Answer::Status(status)) if status.media[1].proven));
}

/// A stalled node that resumes releases the group at the first heartbeat that it receives.
#[test]
fn who_took_over_from_silence_speaks_often() {
    let mut world = world();
    world.stop_process("a", secs(60));
    world.until(secs(15), "b took it", |w| w.here("b") == ClaimState::Running);
    let before = world.said("b").len();
    world.run(secs(1));
    let said = world.said("b").len() - before;
    assert!((5..=12).contains(&said), "{said} beats in a second");
}

/// A null-modem cable and a direct Ethernet cable lose their signals at the same time.
#[test]
fn two_cables_that_tell_the_same_power_cut_begin_one_round_of_questions() {
    let mut world = World::new(&["a", "b"]);
    (world.probe, world.links) = (Probing::On, ["eth1", LINKS[1]]);
    begin(&mut world);
    let before = world.examinations;
    world.power_cut("a");
    tell(&mut world, "b", Power::Lost);
    world.run(millis(10));
    world.input("b", Input::CarrierChanged { interface: "eth1".into(), carrier: false });
    world.run(millis(150));
    assert_eq!(world.examinations - before, 1);
}

/// A frozen host keeps its signals up. On resuming, it releases the group at the first heartbeat that it receives.
#[test]
fn who_wakes_after_its_group_was_taken_hears_of_it_at_once() {
    let mut world = world();
    world.stop_process("a", secs(60));
    let slept = world.until(secs(15), "b took it", |w| w.here("b") == ClaimState::Running);
    world.run(secs(60) - slept - millis(1));
    // Frames that arrived while the whole host was frozen are lost.
    world.node("a").inbox.clear();
    let both = world.until(secs(3), "one of them serves", |w| w.serves("a") != w.serves("b"));
    assert!(both < millis(300), "{both:?}");
}

/// Switches rate-limit ARP, and the budget is needed if the peer loses power just after the cable has failed.
#[test]
fn a_dark_cable_to_a_living_peer_costs_no_arp_frame() {
    let mut world = World::new(&["a", "b"]);
    (world.probe, world.links, world.pulse) = (Probing::On, ["eth0", "eth1"], Pulse::Beats);
    begin(&mut world);
    let before = (world.probes, world.examinations);
    for node in ["a", "b"] {
        world.input(node, Input::CarrierChanged { interface: "eth1".into(), carrier: false });
    }
    world.run(secs(1));
    assert_eq!((world.probes, world.examinations), before);
}
