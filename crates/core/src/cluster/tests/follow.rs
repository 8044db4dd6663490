//! Groups that follow a leader: they run where the page of a node says yes, whatever else would draw them.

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
    // Its home did not lead when the group came to b, and is owed nothing for that.
    world.input("a", says(Lead::Here));
    world.run(secs(120));
    assert!(world.serves("b"));
}
