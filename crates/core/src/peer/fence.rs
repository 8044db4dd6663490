//! How far the switching off of a silent node has come. Not here: when it is wanted (fencing.rs).

use crate::time::Moment;
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Fencing {
    /// Of the present silence.
    pub(crate) attempt: Attempt,
    /// The question under way: whether it shoots, and whether the node was heard since, which voids the answer.
    pub(crate) asked: Option<(bool, bool)>,
    pub(crate) shot: Option<Moment>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) enum Attempt {
    #[default]
    None,
    Wanted {
        since: Moment,
    },
    Failed {
        at: Moment,
        why: String,
    },
    /// By the device, or by the word of a person.
    Off,
}

impl Fencing {
    pub(crate) fn is_off(&self) -> bool {
        matches!(self.attempt, Attempt::Off)
    }

    pub(crate) fn is_heard(&mut self) {
        self.attempt = Attempt::None;
        self.asked.iter_mut().for_each(|(_, heard)| *heard = true);
    }

    pub(crate) fn lose_hands(&mut self) {
        self.asked = None;
    }
}
