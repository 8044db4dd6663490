//! Tests in which a group is renamed in the haresources of one node only. Its addresses must not come up twice.

use super::world::{World, millis, name, secs};
use crate::output::GroupChange;
use crate::{Ask, Event, Failback, Probing, Timing, Which};

/// Returns a cluster whose active node a has restarted with a different key for the group.
fn renamed(probe: Probing, nodes: &[&str]) -> World {
    let timing = Timing::new(secs(2), secs(6), secs(10), secs(60)).unwrap();
    let mut world = World::with(nodes, timing, Failback::On);
    world.probe = probe;
    nodes.iter().for_each(|node| world.boot(node));
    world.until(secs(2), "a serves", |w| w.serves("a"));
    world.run(secs(30));
    world.renamed.insert(name("a"));
    world.kill("a", Some(8));
    world.run(secs(1));
    world.node("a").lasts = Some(7);
    world.boot("a");
    world
}

fn refused(world: &World, node: &str, word: &str) -> usize {
    let refusal = |e: &Event| matches!(e, Event::Group { change: GroupChange::Refused, why, .. } if why.contains(word));
    world.told(node, refusal)
}

#[test]
fn what_a_living_node_has_under_another_name_is_not_taken() {
    for (probe, word) in [(Probing::On, "answers for 192.0.2.36"), (Probing::Off, "not in this node's haresources")] {
        for nodes in [&["a", "b"][..], &["a", "b", "c"]] {
            let mut world = renamed(probe, nodes);
            world.run(secs(300));
            assert_eq!((world.holders(), world.both), (vec!["a"], millis(0)), "{probe:?}");
            assert!(refused(&world, "b", word) > 0, "{probe:?}: {:?}", world.nodes[&name("b")].events);
        }
    }
}

#[test]
fn it_is_taken_when_that_node_dies() {
    for probe in [Probing::On, Probing::Off] {
        let mut world = renamed(probe, &["a", "b"]);
        world.run(secs(30));
        world.power_cut("a");
        world.until(secs(13), "b serves", |w| w.serves("b"));
    }
}

#[test]
fn a_person_decides_where_the_wire_cannot() {
    for probe in [Probing::On, Probing::Off] {
        let mut world = renamed(probe, &["a", "b"]);
        world.run(secs(30));
        world.ask("b", Ask::Takeover { which: Which::All });
        world.run(secs(13));
        let b = &world.nodes[&name("b")];
        assert_eq!(world.holders().contains(&"b"), probe == Probing::Off, "{probe:?}: {:?} {:?}", b.answers, b.events);
    }
}

#[test]
fn both_files_alike_again_nothing_has_moved() {
    let mut world = renamed(Probing::On, &["a", "b"]);
    world.run(secs(30));
    world.renamed.insert(name("b"));
    world.kill("b", Some(8));
    world.run(secs(1));
    world.boot("b");
    world.run(secs(60));
    assert_eq!((world.holders(), world.both, world.nodes[&name("a")].starts), (vec!["a"], millis(0), 1));
}
