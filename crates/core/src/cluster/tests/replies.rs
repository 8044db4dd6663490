//! Tests the rate limit of immediate replies to votes.

use super::world::{TestCluster, name, secs};
use systole_types::message::beat::Beat;
use systole_types::vote::Vote;

#[test]
fn request_right_after_our_heartbeat_is_answered_only_over_a_serial_link() {
    for is_serial_only in [false, true] {
        let mut world = TestCluster::settled(&["a", "b"]);
        if is_serial_only {
            world.cut.insert((name("a"), name("b"), "eth0"));
        }
        world.run(secs(60));

        let core = world.node("b").core.as_mut().unwrap();
        core.sender.last_sent_at = core.clock.now;
        let last = core.peers[&name("a")].incarnation.beat.as_ref().unwrap();
        let mut request = Beat::clone(last);
        request.vote = Some(Vote {
            wants_reply: true,
            ..Vote::default()
        });
        let replies =
            core.quorum
                .requests_response(core.context(), &core.sender, &name("a"), &request);
        assert_eq!(replies, is_serial_only);
    }
}
