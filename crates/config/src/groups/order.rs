//! `nodes=`: on which nodes a group may run, best first.
//! Not here: which of them gets it (core).

use super::Maker;
use crate::diagnostic::Severity;
use crate::haresources::Entry;
use crate::nodes;
use systole_core::NodeName;

impl Maker<'_> {
    /// The home comes first. Without the word all others follow, in the order of ha.cf.
    pub(super) fn order(&mut self, entry: &Entry, nodes: &[NodeName]) -> Vec<NodeName> {
        let Some(named) = &entry.nodes else { return usual(&entry.home, nodes) };
        let mut order = vec![entry.home.clone()];
        let mut fault = |message: String, label: String| {
            self.found.push(self.page.at(Severity::Error, "bad-nodes", &named.span, message).label(label));
        };
        for (place, name) in named.value.split(',').enumerate() {
            match nodes::find(nodes, name) {
                Some(node) if *node == entry.home && place == 0 => {}
                Some(node) if *node == entry.home => {
                    fault(
                        format!("`{name}` is the home of this group"),
                        "it comes first; or change the line above".into(),
                    );
                }
                Some(node) if order.contains(node) => {
                    fault(format!("`{name}` stands here twice"), "once is enough".into())
                }
                Some(node) => order.push(node.clone()),
                None if name.is_empty() => fault("a name is missing".into(), "write nodes=a,b,c without blanks".into()),
                None => {
                    let meant = nodes::meant(nodes, name).map(|meant| format!("probably `{meant}` was meant"));
                    fault(format!("`{name}` is no node of ha.cf"), meant.unwrap_or_else(|| "not known".into()));
                }
            }
        }
        order
    }
}

pub(crate) fn usual(home: &NodeName, nodes: &[NodeName]) -> Vec<NodeName> {
    [home].into_iter().chain(nodes.iter().filter(|node| *node != home)).cloned().collect()
}
