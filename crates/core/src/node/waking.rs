//! This node did not run for a while: what it believed before proves nothing, and its rights may be over.
//! Not here: noticing it (heart's loop does), how silence is counted (peer/silence.rs).

use crate::cluster::Cluster;
use crate::group::State;
use crate::names::Sequence;
use crate::output::Event;
use crate::time::ms;
use std::time::Duration;

/// A stall of this node at least this long costs every peer's silence its count so far.
const LONG_STALL: Duration = Duration::from_millis(250);

impl Cluster {
    pub(crate) fn stalled(&mut self, stall: Duration) {
        let long = stall >= LONG_STALL.max(self.keepalive());
        for peer in self.peers.values_mut() {
            peer.excuse(self.clock.now, stall, long);
        }
        // Many short ones in a row make a host seem dead as well.
        self.pings.excuse(self.clock.now, stall, long);
        self.clock.stalls.note(stall, self.clock.now);
        // The clock of the machine may have stood still too, the addresses of a leftover did not wait for it.
        for group in &mut self.groups {
            if let State::Found(leftover) = &mut group.state {
                leftover.until = leftover.until - stall;
            }
        }
        if long {
            self.clock.stalls.woke = Some((self.clock.now, Sequence(self.voice.said.0 + 1)));
            self.media.outside.forget();
            for group in &mut self.groups {
                group.wire.forget();
                group.reach.excuse();
                // Nobody looked whether the home was there all the time.
                group.others.home_fit_since = None;
            }
            self.tell(Event::Stalled { for_ms: ms(stall) });
        }
    }
}
