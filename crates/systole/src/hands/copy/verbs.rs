//! The verbs that a copy script knows beside `start`, `stop` and `status`: how each is called, and what its answer means.
//! Not here: when (course.rs).

use crate::hands::agent::environment::Environment;
use crate::hands::agent::process::{Call, Turn, exit_words};
use crate::text::clean;
use std::path::PathBuf;
use std::time::Duration;
use systole_config::{Configuration, Group, Medium};
use systole_core::right::Fit;

/// `fit` may wait for ten seconds for its answer to change.
const WITHIN: Duration = Duration::from_secs(30);
/// A first copy of a large disk takes days.
const REJOIN_WITHIN: Duration = Duration::from_secs(30 * 86_400);

/// One copy script with its arguments.
#[derive(Debug, Clone)]
pub struct Verbs {
    /// As written in haresources.
    pub word: String,
    path: PathBuf,
    arguments: Vec<String>,
    environment: Environment,
}

impl Verbs {
    pub fn of<'a>(group: &'a Group, configuration: &'a Configuration) -> impl Iterator<Item = Verbs> + 'a {
        group.resources.iter().filter_map(move |resource| {
            // Scripts run in `/`, and `--config-dir` may be relative.
            let path = resource.copy.as_ref().map(|path| std::path::absolute(path).unwrap_or_else(|_| path.clone()))?;
            let core = &configuration.core;
            let peer = core.nodes.iter().find(|node| **node != core.me)?.as_str();
            let unicast = configuration.media.iter().filter_map(|medium| match medium {
                Medium::Ucast { host, .. } | Medium::Ucast6 { host, .. } => Some(host.as_str()),
                _ => None,
            });
            let hosts = unicast.chain([peer]).collect::<Vec<_>>().join(" ");
            let more = [("HA_PEER", peer), ("HA_PEER_HOSTS", &hosts), ("HA_HOME", group.home.as_str())];
            let environment =
                Environment::new(configuration).with(more.map(|(name, value)| (name.into(), value.into())));
            Some(Verbs { word: resource.word.clone(), path, arguments: resource.arguments.clone(), environment })
        })
    }

    /// For the log.
    pub fn command(&self, verb: &str) -> String {
        [&[self.path.display().to_string()], &self.arguments[..], &[verb.to_owned()]].concat().join(" ")
    }

    pub fn call(&self, verb: &str, more: Option<(&str, &str)>, deadline: Duration) -> Call {
        let arguments = self.arguments.iter().map(Into::into).chain([verb.into()]).collect();
        let environment = self.environment.with(more.map(|(name, value)| (name.into(), value.into()))).pairs().to_vec();
        Call { program: self.path.clone(), arguments, environment, deadline }
    }

    /// What it printed.
    ///
    /// # Errors
    /// A sentence for people.
    pub async fn run(
        &self,
        verb: &str,
        more: Option<(&str, &str)>,
        deadline: Duration,
        turn: &Turn,
    ) -> Result<String, String> {
        let why = match self.call(verb, more, deadline).run(turn).await {
            Ok(finished) if finished.status.success() => return Ok(finished.output.text()),
            Ok(finished) => format!("{verb} failed with {}{}", exit_words(finished.status), finished.output.said()),
            Err(error) => format!("{verb} failed: {error}"),
        };
        Err(format!("{}: {}", self.word, clean(why.trim_end_matches('.'), 600)))
    }

    pub(super) async fn switch(&self, verb: &str, turn: &Turn) -> Result<(), String> {
        self.run(verb, None, WITHIN, turn).await.map(drop)
    }

    /// `known`: the last answer was `complete`, and the script may wait for another one.
    pub(super) async fn fit(&self, known: bool, turn: &Turn) -> Result<Fit, String> {
        let said = self.run("fit", known.then_some(("HA_FIT", "complete")), WITHIN, turn).await?;
        let unclear = || {
            format!("{}: fit says `{}`, not complete, behind BYTES or unknown", self.word, clean(last_line(&said), 100))
        };
        fit(last_line(&said)).ok_or_else(unclear)
    }

    /// Gives the place of what it has set aside.
    pub(super) async fn rejoin(&self, aside: bool, turn: &Turn) -> Result<Option<String>, String> {
        let said = self.run("rejoin", aside.then_some(("HA_ASIDE", "yes")), REJOIN_WITHIN, turn).await?;
        Ok(said.lines().rev().find_map(|line| line.strip_prefix("aside:")).map(|place| clean(place.trim(), 300)))
    }
}

fn last_line(said: &str) -> &str {
    said.trim_end().lines().next_back().unwrap_or_default()
}

fn fit(line: &str) -> Option<Fit> {
    match line.to_ascii_lowercase().split_ascii_whitespace().collect::<Vec<_>>()[..] {
        ["complete"] => Some(Fit::Complete),
        ["behind", bytes] => bytes.parse().ok().map(Fit::Behind),
        ["unknown"] => Some(Fit::Unknown),
        _ => None,
    }
}

#[cfg(test)]
#[test]
fn only_the_three_answers_are_a_fit() {
    let read = |said| fit(last_line(said));
    assert_eq!(read("warning\r\nComplete\r\n\n"), Some(Fit::Complete));
    assert_eq!((read(" behind  17"), read("unknown\n")), (Some(Fit::Behind(17)), Some(Fit::Unknown)));
    for said in ["", "not complete", "incomplete", "behind", "behind -1", "behind 1 MB", "complete\nerror"] {
        assert_eq!(read(said), None, "{said}");
    }
}
