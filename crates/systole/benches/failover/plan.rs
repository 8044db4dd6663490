//! Selects the cases to run, and decides their order, repetitions and parallelism.

use super::FailoverOptions;
use super::results::{BenchmarkCase, ResultsFile};
use super::scenario::{self, BenchmarkScenario, Parallelism};
use super::setup::{PairSetup, ProductKind, TimerProfile};
use anyhow::{Result, bail};
use std::collections::BTreeSet;

/// The scenarios of the short comparison, each with its number of runs and the estimated seconds of
/// one run.
const SHORT: &[(&str, u32, u64)] = &[
    ("power-cut", 3, 8),
    ("one-way", 1, 25),
    ("daemon-killed", 1, 28),
    ("service-killed", 3, 13),
    ("planned", 3, 7),
    ("idle", 1, scenario::idle::SECONDS),
];
/// The number of runs of a power failure with the fast timers. Its outage depends on when the last
/// heartbeat was sent, by more than the products differ.
const FAST_POWER_CUTS: u32 = 21;
/// The estimated time to start both nodes and wait until they are healthy, in seconds.
const START: u64 = 20;

/// A benchmark case (scenario, profile and product) and the set-up of the nodes that run it.
#[derive(Debug, Clone)]
pub struct PlannedCase {
    pub case: BenchmarkCase,
    pub setup: PairSetup,
    pub scenario: &'static BenchmarkScenario,
    runs: u32,
    /// The estimated duration of one run.
    run_seconds: u64,
    /// Whether the case takes turns with the others of its kind, one run at a time, so that a change
    /// in the host's speed affects them alike.
    pub alternates: bool,
}

impl PlannedCase {
    /// Returns the number of runs that the results do not have yet.
    pub fn missing_runs(&self, results: &ResultsFile) -> u32 {
        self.runs
            .saturating_sub(u32::try_from(results.done(&self.case)).unwrap_or(u32::MAX))
    }

    /// Returns the sort key that groups cases into stages. Cases that must run alone come first,
    /// then the idle ones, then the parallel ones of each timer profile.
    fn stage(&self) -> (Parallelism, Option<TimerProfile>) {
        let company = self.parallelism();
        (
            company,
            (company == Parallelism::Others).then_some(self.setup.profile),
        )
    }

    /// Returns what may run in parallel with this case.
    pub fn parallelism(&self) -> Parallelism {
        self.scenario.parallelism(self.setup.peer)
    }

    /// Estimates the duration of the missing runs.
    fn seconds(&self, results: &ResultsFile) -> u64 {
        u64::from(self.missing_runs(results)) * self.run_seconds
    }

    /// Describes a run for the progress output.
    pub fn title(&self, run: u32) -> String {
        let peer = self.setup.peer.title();
        let profile = self.setup.profile.name();
        format!(
            "{peer}, {profile}: {}, run {run} of {}",
            self.scenario.title, self.runs
        )
    }
}

/// Returns the cases that the options select, ordered by stage.
///
/// # Errors
/// Fails if a name is unknown, or if the selection is empty.
pub fn plan(options: &FailoverOptions) -> Result<Vec<PlannedCase>> {
    let known = |word: &str| {
        scenario::find(word).is_some()
            || ProductKind::ALL.iter().any(|peer| peer.name() == word)
            || TimerProfile::ALL
                .iter()
                .any(|profile| profile.name() == word)
    };
    if let Some(word) = options.only.iter().find(|word| !known(word)) {
        bail!(
            "unknown product, profile or scenario {word:?}; choose from:\n{}",
            words()
        );
    }
    let wanted = |kind: &[&str], word: &str| {
        let named = || {
            options
                .only
                .iter()
                .filter(|only| kind.contains(&only.as_str()))
        };
        named().next().is_none() || named().any(|only| only == word)
    };
    let peers = ProductKind::ALL.map(ProductKind::name);
    let profiles = TimerProfile::ALL.map(TimerProfile::name);
    let scenarios: Vec<&str> = scenario::ALL.iter().map(|scenario| scenario.name).collect();
    let select = if options.short {
        short_case
    } else {
        whole_case
    };
    let mut plan = Vec::new();
    for scenario in scenario::ALL
        .iter()
        .filter(|scenario| wanted(&scenarios, scenario.name))
    {
        for peer in ProductKind::ALL
            .into_iter()
            .filter(|peer| wanted(&peers, peer.name()))
        {
            for profile in peer
                .profiles()
                .iter()
                .filter(|profile| wanted(&profiles, profile.name()))
            {
                if let Some(planned) = select(scenario, peer, *profile) {
                    plan.push(PlannedCase {
                        runs: options.runs.unwrap_or(planned.runs),
                        ..planned
                    });
                }
            }
        }
    }
    if plan.is_empty() {
        bail!("this selection leaves nothing to run");
    }
    // Group the cases that run alone by set-up, so that each pair of nodes is started once. The
    // sort is stable, so parallel cases stay in scenario order, and all products run the same
    // scenario at the same time.
    plan.sort_by_key(|planned| {
        (
            planned.stage(),
            planned.alternates,
            planned.stage().1.is_none().then_some(planned.setup),
        )
    });
    Ok(plan)
}

/// Plans this combination of scenario, product and profile, if the short comparison includes it.
/// Every product gets a single Ethernet link.
fn short_case(
    scenario: &'static BenchmarkScenario,
    peer: ProductKind,
    profile: TimerProfile,
) -> Option<PlannedCase> {
    let &(word, runs, run_seconds) = SHORT.iter().find(|(word, ..)| *word == scenario.name)?;
    let included = match (profile, peer) {
        (
            TimerProfile::Default,
            ProductKind::Systole | ProductKind::Keepalived | ProductKind::Pacemaker,
        ) => true,
        (TimerProfile::Fast, ProductKind::SystoleWarm | ProductKind::Keepalived) => {
            matches!(word, "power-cut" | "idle")
        }
        _ => false,
    };
    if !included {
        return None;
    }
    let setup = PairSetup {
        peer,
        profile,
        fastest: false,
        failback: false,
        serial: false,
        ping: false,
        quiet_week: false,
        more_addresses: 0,
    };
    let case = BenchmarkCase {
        scenario: word.to_owned(),
        profile,
        peer,
    };
    let alternates = profile == TimerProfile::Fast && word == "power-cut";
    Some(PlannedCase {
        case,
        setup,
        scenario,
        runs: if alternates { FAST_POWER_CUTS } else { runs },
        run_seconds,
        alternates,
    })
}

/// Plans a case of the full comparison, if the scenario applies to this product and profile. Quick
/// cases that run alone get three runs.
fn whole_case(
    scenario: &'static BenchmarkScenario,
    peer: ProductKind,
    profile: TimerProfile,
) -> Option<PlannedCase> {
    let setup = scenario.setup(peer, profile)?;
    let run_seconds = scenario.seconds(&setup);
    let runs = if scenario.parallelism(peer) == Parallelism::Alone && run_seconds <= 25 {
        3
    } else {
        1
    };
    let case = BenchmarkCase {
        scenario: scenario.name.to_owned(),
        profile,
        peer,
    };
    Some(PlannedCase {
        case,
        setup,
        scenario,
        runs,
        run_seconds,
        alternates: false,
    })
}

/// Returns the consecutive stages of a plan, each with the number of labs that may run in parallel.
pub fn stages(plan: &[PlannedCase], cores: usize) -> impl Iterator<Item = (usize, &[PlannedCase])> {
    plan.chunk_by(|one, next| one.stage() == next.stage())
        .filter_map(move |stage| {
            let (company, profile) = stage.first()?.stage();
            Some((parallel_labs(company, profile, cores), stage))
        })
}

/// Returns the number of cores of this machine.
pub fn cores() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

/// Returns the number of labs that may run in parallel.
pub fn parallel_labs(company: Parallelism, profile: Option<TimerProfile>, cores: usize) -> usize {
    let labs = match (company, profile) {
        (Parallelism::Alone, _) => 1,
        (Parallelism::Idle, _) => ProductKind::ALL.len(),
        // Run only one lab per core: a heartbeat that a busy core delays by 20 ms would unfairly
        // worsen the product's result.
        (Parallelism::Scripts, _) | (_, Some(TimerProfile::Fast)) => cores,
        (Parallelism::Others, _) => cores * 5 / 2,
    };
    labs.clamp(1, ProductKind::ALL.len())
}

/// Takes the first waiting case that can reuse the worker's current set-up `own` and does not
/// alternate, or else the first waiting case.
pub fn next<'p>(
    waiting: &mut Vec<&'p PlannedCase>,
    own: Option<PairSetup>,
) -> Option<&'p PlannedCase> {
    let place = waiting
        .iter()
        .position(|planned| Some(planned.setup) == own && !planned.alternates)
        .unwrap_or(0);
    (place < waiting.len()).then(|| waiting.remove(place))
}

/// Formats the estimated duration of the missing runs.
pub fn duration(plan: &[PlannedCase], results: &ResultsFile) -> String {
    match minutes(plan, results, cores()) {
        minutes @ 0..90 => format!("{minutes} min"),
        minutes => format!("{} h {} min", minutes / 60, minutes % 60),
    }
}

fn minutes(plan: &[PlannedCase], results: &ResultsFile, cores: usize) -> u64 {
    let seconds =
        stages(plan, cores).map(|(lab_count, stage)| stage_seconds(lab_count, stage, results));
    seconds.sum::<u64>().div_ceil(60)
}

/// Estimates a stage's duration, assuming that cases spread evenly over the labs. A single case is
/// never split.
fn stage_seconds(lab_count: usize, stage: &[PlannedCase], results: &ResultsFile) -> u64 {
    let lacking: Vec<&PlannedCase> = stage
        .iter()
        .filter(|planned| planned.missing_runs(results) > 0)
        .collect();
    let setups: BTreeSet<PairSetup> = lacking.iter().map(|planned| planned.setup).collect();
    let all = lacking
        .iter()
        .map(|planned| planned.seconds(results))
        .sum::<u64>()
        + START * setups.len() as u64;
    let longest = lacking
        .iter()
        .map(|planned| planned.seconds(results) + START)
        .max();
    all.div_ceil(lab_count as u64).max(longest.unwrap_or(0))
}

fn words() -> String {
    let peers = ProductKind::ALL.map(ProductKind::name).join(" ");
    let profiles = TimerProfile::ALL.map(TimerProfile::name).join(" ");
    let scenarios: Vec<&str> = scenario::ALL.iter().map(|scenario| scenario.name).collect();
    format!(
        "  products: {peers}\n  profiles: {profiles}\n  scenarios: {}",
        scenarios.join(" ")
    )
}

#[cfg(test)]
mod tests {
    //! Tests the selection, order and estimated duration of the cases.
    #![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

    use super::*;
    use std::path::PathBuf;

    fn options(short: bool, only: &[&str]) -> FailoverOptions {
        FailoverOptions {
            program: PathBuf::new(),
            short,
            only: only.iter().map(|word| (*word).to_owned()).collect(),
            runs: None,
            results: PathBuf::new(),
            document: PathBuf::new(),
            report_only: false,
        }
    }

    #[test]
    fn filters_of_one_kind_add_and_of_two_kinds_intersect() {
        let plan = plan(&options(
            false,
            &["systole", "heartbeat", "fast", "power-cut"],
        ))
        .unwrap();
        let cases: Vec<(ProductKind, TimerProfile)> =
            plan.iter().map(|p| (p.case.peer, p.case.profile)).collect();
        assert_eq!(
            cases,
            [
                (ProductKind::Systole, TimerProfile::Fast),
                (ProductKind::Heartbeat, TimerProfile::Fast)
            ]
        );
    }

    #[test]
    fn timed_cases_run_alone_and_start_each_set_up_once() {
        let plan = plan(&options(false, &[])).unwrap();
        let (lab_count, timed) = stages(&plan, 2).next().unwrap();
        assert_eq!(lab_count, 1);
        assert!(
            timed
                .iter()
                .any(|planned| planned.scenario.name == "power-cut")
        );
        let mut seen: Vec<PairSetup> = Vec::new();
        for planned in timed {
            if seen.last() != Some(&planned.setup) {
                assert!(
                    !seen.contains(&planned.setup),
                    "{:?} is set up twice",
                    planned.setup
                );
                seen.push(planned.setup);
            }
        }
        let mut later = stages(&plan, 2).skip(1).flat_map(|(_, stage)| stage);
        assert!(later.all(|planned| planned.parallelism() != Parallelism::Alone));
    }

    #[test]
    fn parallel_cases_run_by_profile_with_the_same_scenario_for_all_products() {
        let plan = plan(&options(false, &["stopped-5", "loss-20"])).unwrap();
        let found: Vec<_> = stages(&plan, 2).collect();
        assert_eq!(
            found
                .iter()
                .map(|(lab_count, _)| *lab_count)
                .collect::<Vec<_>>(),
            [5, 5, 2]
        );
        let (_, default) = found[1];
        let mut waiting: Vec<&PlannedCase> = default.iter().collect();
        let first: Vec<&PlannedCase> = (0..4).map(|_| next(&mut waiting, None).unwrap()).collect();
        assert_eq!(
            first
                .iter()
                .map(|planned| planned.setup.peer)
                .collect::<Vec<_>>(),
            [
                ProductKind::Systole,
                ProductKind::Heartbeat,
                ProductKind::Keepalived,
                ProductKind::Pacemaker
            ]
        );
        assert!(
            first
                .iter()
                .all(|planned| planned.scenario.name == "stopped-5")
        );
        // Each worker is given a case with the set-up that it already has, whichever worker
        // finishes first.
        for planned in first.iter().rev() {
            let second = next(&mut waiting, Some(planned.setup)).unwrap();
            assert_eq!(
                (second.setup, second.scenario.name),
                (planned.setup, "loss-20")
            );
        }
        assert!(next(&mut waiting, None).is_none());
    }

    #[test]
    fn an_idle_worker_takes_cases_of_another_set_up() {
        let plan = plan(&options(
            false,
            &["default", "keepalived", "heartbeat", "stopped-5"],
        ))
        .unwrap();
        let mut waiting: Vec<&PlannedCase> = plan.iter().collect();
        let own = next(&mut waiting, Some(plan[1].setup)).unwrap();
        assert_eq!(own.setup.peer, ProductKind::Keepalived);
        assert_eq!(
            next(&mut waiting, Some(own.setup)).unwrap().setup.peer,
            ProductKind::Heartbeat
        );
    }

    #[test]
    fn power_failures_with_fast_timers_take_turns() {
        let plan = plan(&options(true, &["fast", "power-cut"])).unwrap();
        let mut waiting: Vec<&PlannedCase> = plan.iter().collect();
        let first = next(&mut waiting, None).unwrap();
        assert_eq!((first.runs, first.alternates), (21, true));
        waiting.push(first);
        let second = next(&mut waiting, Some(first.setup)).unwrap();
        assert_eq!(
            [first.setup.peer, second.setup.peer],
            [ProductKind::SystoleWarm, ProductKind::Keepalived]
        );
    }

    #[test]
    fn a_fast_profile_has_a_core_for_each_lab() {
        assert_eq!(
            [1, 2, 4, 64].map(|cores| parallel_labs(
                Parallelism::Others,
                Some(TimerProfile::Fast),
                cores
            )),
            [1, 2, 4, 5]
        );
        assert_eq!(
            [1, 2, 4, 64].map(|cores| parallel_labs(
                Parallelism::Others,
                Some(TimerProfile::Default),
                cores
            )),
            [2, 5, 5, 5]
        );
        assert_eq!(parallel_labs(Parallelism::Alone, None, 64), 1);
    }

    #[test]
    fn estimate_accounts_for_parallel_labs_and_the_longest_case() {
        let directory = tempfile::tempdir().unwrap();
        let results = ResultsFile::open(&directory.path().join("none.jsonl")).unwrap();
        let one = plan(&options(false, &["default", "systole", "one-way"])).unwrap();
        let three = plan(&options(
            false,
            &["default", "systole", "heartbeat", "keepalived", "one-way"],
        ))
        .unwrap();
        assert_eq!(minutes(&one, &results, 2), minutes(&three, &results, 2));
        let timed = plan(&options(
            false,
            &["default", "systole", "heartbeat", "keepalived", "planned"],
        ))
        .unwrap();
        assert_eq!(minutes(&timed, &results, 1), minutes(&timed, &results, 64));
    }

    #[test]
    fn the_whole_takes_below_two_hours_on_two_cores() {
        let directory = tempfile::tempdir().unwrap();
        let results = ResultsFile::open(&directory.path().join("none.jsonl")).unwrap();
        let minutes = minutes(&plan(&options(false, &[])).unwrap(), &results, 2);
        assert!((60..120).contains(&minutes), "{minutes} min");
    }

    #[test]
    fn two_link_scenarios_skip_products_without_serial_support() {
        let error = plan(&options(false, &["keepalived", "loss-20-all"])).unwrap_err();
        assert!(error.to_string().contains("nothing to run"), "{error}");
    }

    #[test]
    fn unknown_filter_lists_the_valid_names() {
        let error = plan(&options(false, &["pwoer-cut"]))
            .unwrap_err()
            .to_string();
        assert!(
            error.contains("pwoer-cut") && error.contains("power-cut"),
            "{error}"
        );
    }

    #[test]
    fn short_idle_selects_only_the_published_idle_cases() {
        let plan = plan(&options(true, &["idle"])).unwrap();
        let cases: Vec<_> = plan
            .iter()
            .map(|planned| (planned.case.peer, planned.case.profile))
            .collect();
        assert_eq!(
            cases,
            [
                (ProductKind::Systole, TimerProfile::Default),
                (ProductKind::SystoleWarm, TimerProfile::Fast),
                (ProductKind::Keepalived, TimerProfile::Default),
                (ProductKind::Keepalived, TimerProfile::Fast),
                (ProductKind::Pacemaker, TimerProfile::Default)
            ]
        );
    }

    #[test]
    fn the_short_comparison_uses_one_link_and_is_estimated_at_a_quarter_of_an_hour_at_most() {
        let directory = tempfile::tempdir().unwrap();
        let results = ResultsFile::open(&directory.path().join("none.jsonl")).unwrap();
        let plan = plan(&options(true, &[])).unwrap();
        assert_eq!(plan.len(), 3 * 6 + 2 * 2);
        assert!(plan.iter().all(|planned| !planned.setup.serial));
        let minutes = minutes(&plan, &results, 2);
        assert!(minutes <= 15, "{minutes} min");
    }
}
