//! Keeps on disk which rule this node has agreed to, and tells heart when it is there: only then is it followed.
//! Not here: the form of the file (state/rule.rs), the rules (core, voices).

use super::keeping::Keeping;
use super::work::Report;
use crate::bridge::Begin;
use crate::state::{Directory, Store, Writer, rule};
use systole_core::{Agreed, Input};
use tokio::sync::mpsc::UnboundedSender;

#[derive(Debug)]
pub struct Rule(Keeping);

impl Rule {
    /// Nothing without a third voice.
    pub fn new(begin: &Begin, notes: UnboundedSender<Report>) -> Option<Rule> {
        let store = Store::new(Directory::new(&begin.state_dir), Writer::Hands);
        let lost = "the rule of the third voice cannot be kept, so it stays as it is";
        begin.configuration.core.third.as_ref().map(|_| Rule(Keeping::start(store, rule::RULE, lost, notes)))
    }

    pub fn keep(&self, agreed: Agreed) {
        self.0.keep_then(move || rule::text(agreed), Some(Report::News(Input::RuleWritten { agreed })));
    }
}
