//! Which scenario is run for which product at which timings, how often, in which order, and how many at once.
//! Not here: the running.

use super::FailoverOptions;
use super::results::{Case, Results};
use super::scenario::{self, Company, Scenario};
use super::setup::{Peer, Profile, Setup};
use anyhow::{Result, bail};
use std::collections::BTreeSet;

/// Of the short form; all products together stay below a quarter of an hour.
const SHORT: &[&str] = &["power-cut", "daemon-killed", "service-killed", "planned"];
/// Starting both machines and waiting until they are well, in seconds, about.
const START: u64 = 20;

/// One case and its set-up.
#[derive(Debug, Clone)]
pub struct Planned {
    pub case: Case,
    pub setup: Setup,
    pub scenario: &'static Scenario,
    runs: u32,
}

impl Planned {
    /// Runs that the results do not have yet.
    pub fn lacking(&self, results: &Results) -> u32 {
        self.runs.saturating_sub(u32::try_from(results.done(&self.case)).unwrap_or(u32::MAX))
    }

    /// What it has to be through with before the next begins: all that is timed, then each profile's observations.
    fn stage(&self) -> (Company, Option<Profile>) {
        let company = self.company();
        (company, (company == Company::Others).then_some(self.setup.profile))
    }

    /// What else may go on meanwhile.
    pub fn company(&self) -> Company {
        self.scenario.company(self.setup.peer)
    }

    /// How long its lacking runs take, about.
    fn seconds(&self, results: &Results) -> u64 {
        u64::from(self.lacking(results)) * self.scenario.seconds(&self.setup)
    }

    /// For the line of progress.
    pub fn title(&self, run: u32) -> String {
        let (peer, profile) = (self.setup.peer.title(), self.setup.profile.word());
        format!("{peer}, {profile}: {}, run {run} of {}", self.scenario.title, self.runs)
    }
}

/// Everything that the words want, stage by stage.
///
/// # Errors
/// A word is unknown, or the words together want nothing.
pub fn plan(options: &FailoverOptions) -> Result<Vec<Planned>> {
    let known = |word: &str| {
        scenario::find(word).is_some()
            || Peer::ALL.iter().any(|peer| peer.word() == word)
            || Profile::ALL.iter().any(|profile| profile.word() == word)
    };
    if let Some(word) = options.only.iter().find(|word| !known(word)) {
        bail!("{word:?} is no product, profile or scenario; there are:\n{}", words());
    }
    let wanted = |kind: &[&str], word: &str| {
        let named = || options.only.iter().filter(|only| kind.contains(&only.as_str()));
        named().next().is_none() || named().any(|only| only == word)
    };
    let peers = Peer::ALL.map(Peer::word);
    let profiles = Profile::ALL.map(Profile::word);
    let scenarios: Vec<&str> = scenario::ALL.iter().map(|scenario| scenario.word).collect();
    let named = options.only.iter().any(|word| scenarios.contains(&word.as_str()));
    let mut plan = Vec::new();
    for scenario in scenario::ALL.iter().filter(|scenario| wanted(&scenarios, scenario.word)) {
        for peer in Peer::ALL.into_iter().filter(|peer| wanted(&peers, peer.word())) {
            for profile in peer.profiles().iter().filter(|profile| wanted(&profiles, profile.word())) {
                let short = SHORT.contains(&scenario.word) && *profile == Profile::Fast;
                let skipped = options.short && !named && !short;
                let Some(setup) = scenario.setup(peer, *profile).filter(|_| !skipped) else { continue };
                let case = Case { scenario: scenario.word.to_owned(), profile: *profile, peer };
                let runs = options.runs.unwrap_or_else(|| runs(scenario, &setup, options.short));
                plan.push(Planned { case, setup, scenario, runs });
            }
        }
    }
    if plan.is_empty() {
        bail!("these words together leave nothing to run");
    }
    // Stable. What is timed goes by set-up, so that each is started once; what is watched stays in the order of the
    // scenarios, so that all products have the same one at the same time.
    plan.sort_by_key(|planned| (planned.stage(), planned.stage().1.is_none().then_some(planned.setup)));
    Ok(plan)
}

/// What is soon over is made more often than long observations.
fn runs(scenario: &Scenario, setup: &Setup, short: bool) -> u32 {
    match (scenario.company(setup.peer), scenario.seconds(setup)) {
        (Company::Alone, 0..=25) if short => 2,
        (Company::Alone, 0..=25) => 3,
        _ => 1,
    }
}

/// The parts of a plan that follow one another, each with the number of labs that it may have at once.
pub fn stages(plan: &[Planned], cores: usize) -> impl Iterator<Item = (usize, &[Planned])> {
    plan.chunk_by(|one, next| one.stage() == next.stage()).filter_map(move |stage| {
        let (company, profile) = stage.first()?.stage();
        Some((abreast(company, profile, cores), stage))
    })
}

/// Of this machine.
pub fn cores() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

/// How many labs there are side by side.
pub fn abreast(company: Company, profile: Option<Profile>, cores: usize) -> usize {
    let labs = match (company, profile) {
        (Company::Alone, _) => 1,
        // A beat that comes 20 ms late on busy processors would count against its product.
        (Company::Scripts, _) | (_, Some(Profile::Fast)) => cores,
        (Company::Others, _) => cores * 5 / 2,
    };
    labs.clamp(1, Peer::ALL.len())
}

/// What a worker with a lab of set-up `own` does next: the first that it can do there, or else the first of all.
pub fn next<'p>(waiting: &mut Vec<&'p Planned>, own: Option<Setup>) -> Option<&'p Planned> {
    let place = waiting.iter().position(|planned| Some(planned.setup) == own).unwrap_or(0);
    (place < waiting.len()).then(|| waiting.remove(place))
}

/// How long what is lacking takes, about, for a person.
pub fn duration(plan: &[Planned], results: &Results) -> String {
    match minutes(plan, results, cores()) {
        minutes @ 0..90 => format!("{minutes} min"),
        minutes => format!("{} h {} min", minutes / 60, minutes % 60),
    }
}

fn minutes(plan: &[Planned], results: &Results, cores: usize) -> u64 {
    let seconds = stages(plan, cores).map(|(abreast, stage)| stage_seconds(abreast, stage, results));
    seconds.sum::<u64>().div_ceil(60)
}

/// Cases spread evenly, as each free lab takes the next. A single case is never split.
fn stage_seconds(abreast: usize, stage: &[Planned], results: &Results) -> u64 {
    let lacking: Vec<&Planned> = stage.iter().filter(|planned| planned.lacking(results) > 0).collect();
    let setups: BTreeSet<Setup> = lacking.iter().map(|planned| planned.setup).collect();
    let all = lacking.iter().map(|planned| planned.seconds(results)).sum::<u64>() + START * setups.len() as u64;
    let longest = lacking.iter().map(|planned| planned.seconds(results) + START).max();
    all.div_ceil(abreast as u64).max(longest.unwrap_or(0))
}

fn words() -> String {
    let peers = Peer::ALL.map(Peer::word).join(" ");
    let profiles = Profile::ALL.map(Profile::word).join(" ");
    let scenarios: Vec<&str> = scenario::ALL.iter().map(|scenario| scenario.word).collect();
    format!("  products: {peers}\n  profiles: {profiles}\n  scenarios: {}", scenarios.join(" "))
}

#[cfg(test)]
mod tests;
