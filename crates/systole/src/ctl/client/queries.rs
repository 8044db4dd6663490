//! The requests that commands send to the daemon, each with its response type and timeout.

use crate::ctl::status::Seen;
use crate::protocol::{Compared, Delivered, ProbedAddress, StoryOf, Told, Want, Wanted};
use crate::text::clean;
use std::collections::BTreeMap;
use std::time::Duration;
use systole_core::{Answer, Ask, NodeName};

/// A request to the daemon.
pub trait Query {
    type Answer;
    /// The default timeout. The hands process waits 2 s for the heart process, so this only expires if it hangs itself.
    const WITHIN: Duration = Duration::from_secs(5);
    fn wanted(self) -> Wanted;
    fn read(told: Told) -> Option<Self::Answer>;
    fn with_level(&self) -> bool {
        false
    }
}

/// Defines a query without parameters.
macro_rules! query {
    ($name:ident -> $answer:ty, $seconds:literal s, $wanted:expr, $read:expr $(, level: $level:literal)?) => {
        pub struct $name;

        impl Query for $name {
            type Answer = $answer;
            const WITHIN: Duration = Duration::from_secs($seconds);
            fn wanted(self) -> Wanted {
                $wanted
            }
            fn read(told: Told) -> Option<$answer> {
                Some(told).and_then($read)
            }
            $(fn with_level(&self) -> bool {
                $level
            })?
        }
    };
}

query!(Look -> Seen, 5 s, Wanted::Ask(Ask::Status), Explain::read);
query!(WithLevel -> Seen, 5 s, Wanted::Ask(Ask::Status), Explain::read, level: true);
query!(ReadKeys -> String, 12 s, Wanted::Want(Want::Keys), Ask::read);
query!(Probes -> Vec<ProbedAddress>, 5 s, Wanted::Want(Want::Probes), |told| told.probes);
// These two are slow, because the peers send their data in many parts.
query!(History -> BTreeMap<NodeName, StoryOf>, 60 s, Wanted::Want(Want::History), |told| told.history);
query!(Compare -> Compared, 60 s, Wanted::Compare(true), |told| told.compared);
// Recipients are notified in parallel, with a timeout of 30 s each.
query!(TestNotices -> Vec<Delivered>, 45 s, Wanted::Want(Want::Notices), |told| told.notified);

/// Requests the status and the latest decisions about each group.
pub struct Explain {
    pub level: bool,
}

impl Query for Explain {
    type Answer = Seen;
    fn wanted(self) -> Wanted {
        Wanted::Explain(true)
    }
    fn read(told: Told) -> Option<Seen> {
        Seen::of(told).ok()
    }
    fn with_level(&self) -> bool {
        self.level
    }
}

/// An operator's command. The response is a message, sent when the operation has finished.
impl Query for Ask {
    type Answer = String;
    fn wanted(self) -> Wanted {
        Wanted::Ask(self)
    }
    fn read(told: Told) -> Option<String> {
        if let Answer::Done { said } = told.reply.answer { Some(clean(&said, 4096)) } else { None }
    }
}
