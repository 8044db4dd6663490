//! Tests of crash notices, the first heartbeat after a stall, and lost frames.

use super::world::{World, millis, name, secs};
use crate::{ClaimState, Event, Input};

/// Kills node a and sends its crash notice, of which the first `ahead` messages are lost.
fn dies_with_last_words(world: &mut World, ahead: usize) {
    let words = world.core("a").last_words();
    world.power_cut("a");
    for message in words.iter().skip(ahead) {
        world.send(&name("a"), message);
    }
}

#[test]
fn the_last_words_of_a_dead_heart_spare_the_dead_time() {
    for lost in [0, 2, 4] {
        let mut world = World::settled(&["a", "b"]);
        dies_with_last_words(&mut world, lost);
        let took = world.until(secs(1), "b serves", |w| w.serves("b"));
        assert!(took < millis(500), "{took:?}");
        assert_eq!(world.told("b", |e| matches!(e, Event::PeerDead { .. })), 0);
        world.boot("a");
        world.until(secs(20), "a serves again", |w| w.serves("a"));
        assert_eq!(world.both, secs(0));
    }
}

#[test]
fn last_words_without_the_beat_free_nothing_and_those_of_an_older_life_neither() {
    let mut world = World::settled(&["a", "b"]);
    let old = world.core("a").last_words();
    dies_with_last_words(&mut world, 5);
    let took = world.until(secs(11), "b serves", |w| w.serves("b"));
    assert!(took > secs(7), "a goodbye alone is not believed: {took:?}");
    world.boot("a");
    world.until(secs(20), "a serves again", |w| w.serves("a"));
    for message in &old {
        world.send(&name("a"), message);
    }
    world.run(secs(30));
    assert!(world.serves("a"), "a recording of an older life moves nothing");
    assert_eq!(world.nodes[&name("b")].starts, 1);
}

/// A premature heartbeat would claim a running group whose address the kernel has already removed.
#[test]
fn after_a_stall_nothing_is_said_before_it_is_known_that_the_address_expired() {
    let mut world = World::settled(&["a", "b"]);
    let before = world.said("a").len();
    world.now = world.now + secs(12);
    world.input("a", Input::Stalled { for_ms: 11_000 });
    assert_eq!(world.said("a").len(), before);
    world.input("a", Input::Lapsed);
    assert_eq!(world.here("a"), ClaimState::Stopping);
    assert_eq!(world.said("a").len(), before);
    world.input("a", Input::Tick);
    assert_eq!(world.said("a").len(), before + 1);
}

#[test]
fn loss_alone_moves_nothing_and_never_makes_two_holders() {
    for seed in 0..100 {
        let mut world = World::new(&["a", "b"]).seed(seed, 200);
        world.boot("a");
        world.boot("b");
        world.until(secs(30), "a serves", |w| w.serves("a"));
        world.run(secs(600));
        assert!(world.serves("a"), "seed {seed}");
        assert_eq!(world.both, secs(0), "seed {seed}");
    }
}
