//! Generates clusters whose groups have several resources, and edits of their haresources.

use std::collections::BTreeSet;
use std::fmt::Write;
use systole_sim::node::hands::DATABASE;
use systole_sim::plan::{ClusterPlan, SimHaresources, groups_of, timing_of};
use systole_sim::random::SeededRandom;
use systole_types::{ClusterSettings, Failback, NodeName, ThirdVoter};

/// The number of lines that a haresources can have. Each keeps its first address, and with it its ID.
const LINES: usize = 3;
/// One web server for each line. A group that has no other service may keep it without its addresses.
const SERVERS: [&str; LINES] = ["nginx", "haproxy", "caddy"];
/// Long enough for a restart of the daemon to keep its addresses.
const INITDEAD_MS: u64 = 30_000;

/// The kinds of service that a cluster has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SiteKind {
    Scripts,
    /// Scripts, units and Compose projects.
    Mixed,
    /// The first line also has a replicated database, and the cluster is a pair with a witness.
    WithDatabase,
}

impl SiteKind {
    /// Replication makes a seed slow.
    pub(crate) fn of_seed(seed: u64) -> SiteKind {
        match seed % 7 {
            0 => SiteKind::WithDatabase,
            1 | 2 => SiteKind::Mixed,
            _ => SiteKind::Scripts,
        }
    }

    fn spell(self, word: &str) -> String {
        match word {
            _ if self == SiteKind::Scripts => word.to_owned(),
            _ if word.starts_with("app") => format!("compose::/srv/{word}"),
            _ if word.starts_with("worker") || SERVERS.contains(&word) => format!("{word}.service"),
            _ => word.to_owned(),
        }
    }
}

/// A haresources that is easy to edit.
#[derive(Debug, Clone)]
pub(crate) struct HaresourcesDraft {
    pub(crate) site: SiteKind,
    nodes: Vec<NodeName>,
    failback: Failback,
    lines: Vec<Line>,
    /// The services that run on every node.
    warm: BTreeSet<String>,
}

#[derive(Debug, Clone)]
struct Line {
    /// The index of the group in the plan.
    number: usize,
    /// The resources after the first address.
    words: Vec<String>,
}

impl Line {
    fn random(number: usize, random: &mut SeededRandom) -> Line {
        let mut line = Line {
            number,
            words: Vec::new(),
        };
        for _ in 0..random.below(5) {
            line.toggle_resource(random);
        }
        line
    }

    /// Only `shared` and `cache` can appear in several lines.
    fn random_word(&self, random: &mut SeededRandom) -> String {
        let number = self.number;
        match random.below(9) {
            0 | 1 => SERVERS[number].to_owned(),
            2 => format!("app{number}"),
            3 => format!("worker{number}"),
            4 => format!("proxy{number}"),
            5 => "shared".to_owned(),
            6 => "cache".to_owned(),
            7 => "MailTo::root".to_owned(),
            _ => format!("IPaddr2::192.0.2.{}/24/eth0", 100 + number),
        }
    }

    fn toggle_resource(&mut self, random: &mut SeededRandom) {
        let word = self.random_word(random);
        if self.words.contains(&word) {
            self.words.retain(|it| *it != word);
        } else {
            self.insert(word, random);
        }
    }

    /// Prefers the end of the line, where a new service restarts no other.
    fn insert(&mut self, word: String, random: &mut SeededRandom) {
        if random.chance(600) {
            self.words.push(word);
        } else {
            self.words.insert(random.index(self.words.len() + 1), word);
        }
    }
}

impl HaresourcesDraft {
    fn random(
        settings: &ClusterSettings,
        site: SiteKind,
        random: &mut SeededRandom,
    ) -> HaresourcesDraft {
        let mut lines = Vec::new();
        for number in 0..=random.index(LINES) {
            lines.push(Line::random(number, random));
        }
        let mut warm = BTreeSet::from(["cache".to_owned()]);
        warm.extend((0..LINES).map(|number| format!("proxy{number}")));
        HaresourcesDraft {
            site,
            nodes: settings.nodes.clone(),
            failback: settings.failback,
            lines,
            warm,
        }
    }

    /// Returns a copy with up to three edits.
    pub(crate) fn edited(&self, random: &mut SeededRandom) -> HaresourcesDraft {
        let mut draft = self.clone();
        for _ in 0..=random.below(3) {
            draft.edit(random);
        }
        draft
    }

    fn edit(&mut self, random: &mut SeededRandom) {
        let number = random.index(LINES);
        let Some(position) = self.lines.iter().position(|line| line.number == number) else {
            let position = random.index(self.lines.len() + 1);
            return self.lines.insert(position, Line::random(number, random));
        };

        match random.below(13) {
            12 if self.failback == Failback::On => self.failback = Failback::Off,
            12 => self.failback = Failback::On,
            0 | 1 if !self.has_database(number) => drop(self.lines.remove(position)),
            2 => self.lines.swap(0, position),
            3 => {
                let word = format!("proxy{number}");
                if !self.warm.remove(&word) {
                    self.warm.insert(word);
                }
            }
            _ => self.lines[position].toggle_resource(random),
        }
    }

    /// Adds a service to a random line, if there is any.
    pub(crate) fn add_service(&mut self, word: &str, random: &mut SeededRandom) {
        let position = random.index(self.lines.len());
        if let Some(line) = self.lines.get_mut(position) {
            line.insert(word.to_owned(), random);
        }

        if random.chance(200) {
            self.warm.insert(word.to_owned());
        }
    }

    /// A change of the replication would need a restart of the daemon.
    fn has_database(&self, number: usize) -> bool {
        self.site == SiteKind::WithDatabase && number == 0
    }

    pub(crate) fn parse(&self) -> SimHaresources {
        let groups = groups_of(&self.nodes, LINES);
        let mut text = String::new();
        for Line { number, words } in &self.lines {
            let group = &groups[*number];
            let mut words: Vec<_> = words.iter().map(|word| self.site.spell(word)).collect();
            if self.has_database(*number) {
                words.retain(|word| !self.warm.contains(word));
                words.insert(0, DATABASE.to_owned());
            }
            let _ = writeln!(text, "{} {} {}", group.nodes[0], group.key, words.join(" "));
            for word in words.iter().filter(|word| self.warm.contains(*word)) {
                let _ = writeln!(text, "#@ {word}: warm=yes");
            }
        }
        SimHaresources::parse(&self.nodes, self.failback, &text)
            .unwrap_or_else(|error| unreachable!("every draft is valid: {error}\n{text}"))
    }
}

/// Generates a cluster of two or three nodes, and the haresources with which they begin.
pub(crate) fn generate_cluster(
    site: SiteKind,
    random: &mut SeededRandom,
) -> (ClusterPlan, HaresourcesDraft) {
    let mut plan = ClusterPlan::random(random);
    let nodes_max = if site == SiteKind::WithDatabase { 2 } else { 3 };
    while plan.count() > nodes_max
        || plan
            .settings
            .iter()
            .any(|it| it.digest != plan.settings[0].digest)
    {
        plan = ClusterPlan::random(random);
    }
    if plan.count() == 2 && (random.chance(500) || site == SiteKind::WithDatabase) {
        let voter = match NodeName::new("wit") {
            Ok(name) if site == SiteKind::Scripts => ThirdVoter::Daemon(name),
            _ => super::witness::random_witness(random, &plan),
        };
        plan = plan.witnessed_by(&voter);
    }

    let timing = plan.timing();
    let [keepalive, warntime, deadtime] =
        [timing.keepalive(), timing.warntime(), timing.deadtime()].map(systole_types::time::ms);
    for settings in &mut plan.settings {
        settings.groups = groups_of(&settings.nodes, LINES);
        settings.timing = timing_of([keepalive, warntime, deadtime, INITDEAD_MS]);
    }

    let draft = HaresourcesDraft::random(&plan.settings[0], site, random);
    plan.begin_with(draft.parse());
    plan.bound = false;
    (plan, draft)
}
