//! A replication handler that requests the write grant blocks writes until the response, so it must always get one.

use super::world::{World, secs};
use crate::copies::Replica;
use crate::right::{CopySettings, Records};
use crate::vote::Seat;
use crate::{Answer, Ask, AskId, Cluster, GroupId, Input, Moment, Output};

const HANDLER: AskId = AskId(7);

/// Returns the core of a replicated group's active node, the handler's request, and the current time.
fn holder() -> (Cluster, Input, Moment) {
    let world = World::settled(&["a", "b"]);
    let (mut core, settings) = (world.core("a").clone(), CopySettings { id: GroupId(1), risk: false, reports: false });
    core.groups[0].copy = Some(Replica::new(settings, Seat(0), &Records::default(), world.now));
    let ask = Ask::Outdate { group: core.groups[0].settings.key.clone() };
    (core, Input::Asked { id: HANDLER, ask }, world.now)
}

fn refuses(core: &mut Cluster, now: Moment, input: Input) -> bool {
    core.handle(now, input);
    let outputs = std::iter::repeat_with(|| core.poll()).take_while(|output| !matches!(output, Output::SleepUntil(_)));
    outputs.filter(|output| matches!(output, Output::Answer { id: HANDLER, answer: Answer::Refused { .. } })).count()
        == 1
}

#[test]
fn a_handler_is_refused_while_hands_stays_down() {
    let (mut core, asked, now) = holder();
    assert!(!refuses(&mut core, now, Input::HandsDown));
    assert!(refuses(&mut core, now, asked) || (1..600).any(|s| refuses(&mut core, now + secs(s), Input::Tick)));
}

#[test]
fn a_handler_is_refused_when_the_node_ends() {
    let (mut core, asked, now) = holder();
    assert!(!refuses(&mut core, now, asked));
    crate::node::progress::finish_all(&mut core, "it ends");
    assert!(refuses(&mut core, now, Input::Tick));
}
