//! Tests of groups that follow a leader instead of the normal placement rules.

use super::world::{KEY, World, secs};
use crate::{GroupId, Input, Lead};

#[test]
fn where_two_nodes_say_that_they_lead_nothing_moves() {
    let mut world = World::new(&["a", "b"]);
    world.follows = true;
    world.boot("a");
    world.boot("b");
    let says = |lead| Input::Followed { group: GroupId::of_key(KEY), lead, said: String::new() };
    world.input("a", says(Lead::NotHere));
    world.input("b", says(Lead::Here));
    world.until(secs(3), "the leader serves", |w| w.serves("b"));
    world.run(secs(30));
    // The group does not fail back when its home node also reports that it leads.
    world.input("a", says(Lead::Here));
    world.run(secs(120));
    assert!(world.serves("b"));
}
