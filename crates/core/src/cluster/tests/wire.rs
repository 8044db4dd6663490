//! Tests of the ARP probes that precede a failover. They must not delay it when the peer is really dead.

use super::world::{World, millis, name, secs};
use crate::output::GroupChange;
use crate::{Ask, Event, Probing, Which, Wire};

fn world(probe: Probing) -> World {
    let mut world = World::new(&["a", "b"]);
    world.probe = probe;
    world.settle(secs(30));
    world
}

fn answered(serves: bool) -> Wire {
    Wire::Answered { address: "192.0.2.36".into(), by: "02:00:00:00:00:0a".into(), serves: Some(serves) }
}

fn refusals(world: &World, word: &str) -> usize {
    let refused = |e: &Event| matches!(e, Event::Group { change: GroupChange::Refused, why, .. } if why.contains(word));
    world.told("b", refused)
}

#[test]
fn a_dead_owner_is_replaced_as_fast_as_without_the_question() {
    let mut took = Vec::new();
    for probe in [Probing::Off, Probing::On, Probing::Warn] {
        let mut world = world(probe);
        assert_eq!(world.probes, 0, "nobody is asked while all is well");
        world.power_cut("a");
        took.push(world.until(secs(11), "b serves", |w| w.serves("b")));
        let asked = if probe == Probing::Off { 0 } else { 2 };
        assert_eq!(world.probes, asked, "once before the verdict, and once beside it");
        let why = world.told("b", |e| {
            matches!(e, Event::Group { change: GroupChange::Acquiring, why, .. }
                if why.ends_with("no host answers for the service address"))
        });
        assert_eq!(why, usize::from(probe != Probing::Off));
    }
    assert!(took.iter().all(|t| *t == took[0]), "{took:?}");
}

#[test]
fn nothing_is_taken_while_a_machine_answers_and_at_once_when_it_falls_silent() {
    for serves in [true, false] {
        let mut world = world(Probing::On);
        world.wire = Some(answered(serves));
        world.partition("a", "b", true);
        world.run(secs(310));
        assert_eq!(world.holders(), ["a"], "five minutes");
        assert_eq!(refusals(&world, "(the service responds)"), usize::from(serves));
        assert_eq!(refusals(&world, "(the service does not respond)"), usize::from(!serves));
        assert!(world.probes < 400, "{}: about one a second", world.probes);
        world.power_cut("a");
        world.wire = Some(Wire::Silent);
        let took = world.until(secs(5), "b serves", |w| w.serves("b"));
        assert!(took < secs(1) + millis(1300), "{took:?}");
    }
}

#[test]
fn one_silent_round_after_an_answer_is_no_silence() {
    // Each unanswered round simulates a network that is slow for half a second.
    let mut world = world(Probing::On);
    world.wire = Some(answered(true));
    world.partition("a", "b", true);
    world.run(secs(60));
    for _ in 0..50 {
        let before = world.probes;
        world.wire = Some(Wire::Silent);
        world.until(secs(3), "the next question", |w| w.probes > before);
        world.run(millis(610));
        world.wire = Some(answered(true));
        world.run(secs(3));
    }
    assert_eq!(world.nodes[&name("b")].starts, 0);
}

#[test]
fn what_proves_nothing_is_told_and_does_not_keep_a_node_from_taking() {
    let mut world = world(Probing::On);
    world.wire = Some(Wire::Useless { why: "everything is answered for".into() });
    world.power_cut("a");
    let took = world.until(secs(11), "b serves", |w| w.serves("b"));
    assert!(took <= secs(10) + millis(300), "{took:?}");
    assert_eq!(world.told("b", |e| matches!(e, Event::Wire { wire: Wire::Useless { .. }, .. })), 1);
}

#[test]
fn who_asks_and_gets_no_answer_asks_again_and_takes_nothing_meanwhile() {
    let mut world = world(Probing::On);
    world.wire = None;
    world.power_cut("a");
    world.run(secs(30));
    assert_eq!(world.holders(), Vec::<&str>::new());
    assert!(world.probes >= 3 && world.probes < 8, "{}", world.probes);
    world.wire = Some(Wire::Silent);
    world.until(secs(7), "b serves", |w| w.serves("b"));
}

#[test]
fn a_planned_move_asks_nobody() {
    let mut world = world(Probing::On);
    world.wire = Some(answered(true));
    world.ask("a", Ask::Standby { which: Which::All });
    world.until(secs(2), "b serves", |w| w.serves("b"));
    world.ask("b", Ask::Shutdown);
    world.until(secs(3), "a serves", |w| w.holders() == ["a"]);
    world.run(secs(30));
    assert_eq!(world.probes, 0);
}
