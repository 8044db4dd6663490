//! What stands in haresources twice: a line for each machine, a resource in two groups. One line serves all
//! nodes. A second line for the other machine gives one address to two groups.

use super::Maker;
use super::once::{is_disk_of_one, is_needed};
use crate::configuration::{Resource, ResourceKind};
use crate::diagnostic::{Diagnostic, Severity};
use crate::haresources::Entry;
use crate::words::Spanned;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use systole_core::{GroupId, NodeName};

/// Services and addresses seen so far.
#[derive(Debug, Default)]
pub(super) struct Seen {
    services: BTreeMap<String, Holder>,
    /// Lines by their group, with the words behind the node.
    lines: BTreeMap<GroupId, Line>,
    /// All that a group runs, with the place of its line and its home.
    wholes: BTreeMap<BTreeSet<String>, (Range<usize>, NodeName)>,
}

/// The group that has it.
#[derive(Debug, Clone)]
struct Holder {
    key: String,
    home: NodeName,
    /// There it runs on every node, wherever the group is.
    warm: bool,
}

#[derive(Debug)]
struct Line {
    place: Range<usize>,
    key: String,
    words: Vec<String>,
}

impl Maker<'_> {
    /// Is there a group of that name already? Then it is told.
    pub(super) fn twin(&mut self, entry: &Entry, first: &Spanned<String>, id: GroupId) -> bool {
        let words: Vec<String> = entry.words.iter().map(|word| word.value.clone()).collect();
        let Some(other) = self.seen.lines.get(&id) else {
            let line = Line { place: entry.home_span.clone(), key: first.value.clone(), words };
            self.seen.lines.insert(id, line);
            return false;
        };
        let key = &first.value;
        let number = self.number(&other.place);
        let diagnostic = if other.key != *key {
            let why =
                format!("the digests of `{key}` and of `{}` are the same by chance; change one of them", other.key);
            self.page.at(Severity::Error, "group-twice", &first.span, why)
        } else if other.words == words {
            let message = format!("this group stands in line {number} already: one line serves all nodes");
            self.deleted(entry, Severity::Error, "group-twice", message)
        } else {
            let message = format!("`{key}` is the first of line {number} already, and can be in one group only");
            let more: Vec<&str> = words.iter().filter(|word| !other.words.contains(word)).map(String::as_str).collect();
            // Mail may leave from any number of groups, and ties none of them together.
            let mail = key.split("::").next() == Some("MailTo");
            let label = if more.is_empty() {
                format!("delete this line; line {number} has all of it")
            } else if let (true, Some(own)) = (mail, more.first()) {
                format!("begin the line with a word that only it has: `{own}`")
            } else {
                format!("write `{}` at the end of line {number}, and delete this one", more.join(" "))
            };
            self.page.at(Severity::Error, "group-twice", &first.span, message).label(label)
        };
        self.found.push(diagnostic);
        true
    }

    /// The same thing in two lines. Where these have different homes both machines run it from the first moment on. Most services
    /// bear that, each with its own data; one address or one disk does not.
    pub(super) fn once(&mut self, entry: &Entry, resources: &[Resource], key: &str) {
        let whole: BTreeSet<String> = resources.iter().filter_map(Resource::identity).collect();
        let alone = |resource: &Resource| matches!(resource.kind, ResourceKind::Address) || is_disk_of_one(resource);
        if resources.len() == entry.words.len() && !whole.is_empty() {
            if let Some((place, home)) = self.seen.wholes.get(&whole) {
                let (elsewhere, number) = (*home != entry.home, self.number(place));
                let message = format!("this line runs the same as line {number}: one line serves all nodes");
                let diagnostic = match (elsewhere, resources.iter().any(alone)) {
                    (true, true) => self.deleted(entry, Severity::Error, "resource-twice", message),
                    (false, _) => self.deleted(entry, Severity::Warning, "resource-twice", message),
                    // Each machine may have its own on purpose.
                    (true, false) => self
                        .page
                        .at(Severity::Warning, "resource-twice", &entry.home_span, message)
                        .label("with this one both machines run it from the start"),
                };
                self.found.push(diagnostic);
                return;
            }
            self.seen.wholes.insert(whole, (entry.home_span.clone(), entry.home.clone()));
        }
        // Words that name nothing are told already, and have no resource.
        let mut words = entry.words.iter();
        for resource in resources {
            let Some(word) = words.find(|word| word.value == resource.word) else { break };
            let Some(identity) = resource.identity() else { continue };
            let warm = resource.watching.warm == Some(true);
            let here = Holder { key: key.to_owned(), home: entry.home.clone(), warm };
            let Some(other) = self.seen.services.insert(identity, here.clone()) else { continue };
            if let Some((severity, message, label)) = said_of(resource, &here, &other) {
                let diagnostic = self.page.at(severity, "resource-twice", &word.span, message);
                self.found.push(if label.is_empty() { diagnostic } else { diagnostic.label(label) });
            }
        }
    }

    /// A line that says nothing new. As a remark it loses no word.
    fn deleted(&self, entry: &Entry, severity: Severity, code: &'static str, message: String) -> Diagnostic {
        let home = &entry.home_span;
        let diagnostic = self.page.at(severity, code, home, message).label("delete this line");
        // A `#` hides one line of the file, and `#@` lines below would speak of the group above.
        // Where a node is in doubt, that of this line may be the only one that is right.
        let doubtful = self.found.iter().any(|told| told.code == "unknown-node");
        if doubtful || !entry.is_alone(self.page) {
            return diagnostic;
        }
        let assumption = format!("line {} is not needed: the one above it serves all nodes", self.number(home));
        self.page.fixed(diagnostic, vec![(home.start..home.start, "#".to_owned())], assumption)
    }

    fn number(&self, place: &Range<usize>) -> usize {
        self.page.place(place, crate::words::printable).line
    }
}

/// What people should know of a resource that stands in two groups: severity, message, label. Nothing where both can do with it: a
/// service is started once on a machine, and stopped by the last group that has it there.
fn said_of(resource: &Resource, here: &Holder, other: &Holder) -> Option<(Severity, String, String)> {
    let (name, also) = (&resource.word, format!("also in the group `{}`", other.key));
    let (is_address, apart) = (matches!(resource.kind, ResourceKind::Address), here.home != other.home);
    if other.key == here.key {
        return Some((Severity::Warning, format!("`{name}` stands twice in this group"), String::new()));
    }
    if apart && (is_address || is_disk_of_one(resource)) {
        let message = format!("`{name}` is in two groups with different homes: both machines would have it at once");
        return Some((Severity::Error, message, format!("{also}: one line serves all nodes")));
    }
    if here.warm && other.warm {
        return None;
    }
    if is_address || !resource.is_for_many() {
        let message = format!("`{name}` is in two groups; when one of them moves, it is stopped under the other");
        return Some((Severity::Warning, message, also));
    }
    let message = format!("`{name}` is in two groups with different homes: each machine has data of its own");
    (apart && is_needed(resource) && !resource.is_disk()).then_some((Severity::Warning, message, also))
}
