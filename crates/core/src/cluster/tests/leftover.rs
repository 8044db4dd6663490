//! Tests in which the daemon is killed and restarts before its addresses expire. It keeps the group unless a peer has
//! taken over.

use super::world::{KEY, World, millis, name, secs};
use crate::output::GroupChange;
use crate::{Condition, Event, GroupId, Input, Probing, Wire};

/// Returns a settled pair in which a runs the group.
fn world(probe: Probing) -> World {
    let mut world = World::new(&["a", "b"]);
    world.probe = probe;
    world.settle(secs(30));
    world
}

fn jobs(world: &World, text: &str) -> (u32, u32) {
    let node = &world.nodes[&name(text)];
    (node.starts, node.stops)
}

fn changes(world: &World, text: &str, wanted: GroupChange, word: &str) -> usize {
    world.told(text, |e| matches!(e, Event::Group { change, why, .. } if *change == wanted && why.contains(word)))
}

#[test]
fn what_the_peer_has_taken_meanwhile_is_never_kept() {
    let mut world = world(Probing::Off);
    world.kill("a", Some(9));
    // The host was frozen together with its clock, so its address has not expired.
    world.until(secs(12), "b took it", |w| w.nodes[&name("b")].runs);
    world.run(secs(1));
    world.boot("a");
    world.until(secs(4), "only b", |w| w.holders() == ["b"]);
    assert_eq!(changes(&world, "a", GroupChange::Releasing, "b has taken it over"), 1);
    assert_eq!(changes(&world, "a", GroupChange::Kept, ""), 0);
}

#[test]
fn alone_it_is_kept_where_nobody_answers_for_the_address_and_given_up_where_somebody_does() {
    let rival = Wire::Answered { address: "192.0.2.36".into(), by: "02:00:00:00:00:0b".into(), serves: Some(true) };
    for (wire, kept) in [(Wire::Silent, 1), (rival, 0), (Wire::Useless { why: "all is answered".into() }, 0)] {
        let mut world = world(Probing::On);
        world.power_cut("b");
        world.run(secs(60));
        let before = jobs(&world, "a");
        world.kill("a", Some(8));
        world.wire = Some(wire.clone());
        world.run(secs(1));
        world.boot("a");
        world.run(secs(20));
        assert_eq!(changes(&world, "a", GroupChange::Kept, "no heartbeat from b yet"), kept, "{wire:?}");
        assert_eq!(changes(&world, "a", GroupChange::Releasing, "left over"), 1 - kept, "{wire:?}");
        assert_eq!(jobs(&world, "a") == before, kept == 1);
    }
}

/// An unanswered ARP probe proves nothing until a live peer has had time to send a heartbeat.
#[test]
fn a_silent_wire_alone_keeps_nothing_before_a_peer_that_lives_has_spoken() {
    let mut world = world(Probing::On);
    world.kill("a", Some(9));
    world.until(secs(12), "b took it", |w| w.nodes[&name("b")].runs);
    // Boot just after a heartbeat of b, so that its next one arrives after the round of probes.
    world.run(millis(100));
    world.boot("a");
    world.until(secs(6), "only b", |w| w.holders() == ["b"]);
    assert_eq!(changes(&world, "a", GroupChange::Kept, ""), 0);
}

#[test]
fn what_was_kept_is_ours_in_every_way() {
    // After the adoption, the hands process restarts and finds the group partly running.
    let mut world = world(Probing::On);
    world.kill("a", Some(8));
    world.run(secs(1));
    world.boot("a");
    world.until(secs(4), "a serves again", |w| w.serves("a"));
    world.run(secs(20));
    world.input("a", Input::HandsDown);
    world.input("a", Input::HandsUp { found: vec![(GroupId::of_key(KEY), Condition::Partial)] });
    world.run(secs(1));
    assert!(world.serves("a"));
    world.run(secs(60));
    assert_eq!(world.holders(), ["a"]);
}
