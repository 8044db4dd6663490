//! Runs the rules of `route=` on simulated pairs, against a provider whose claims fail or arrive late.
#![allow(clippy::unwrap_used)]

use crate::generate::witness::{plain_pair, random_witness};
use std::time::Duration;
use systole_sim::clock::{MS, SECOND};
use systole_sim::random::SeededRandom;
use systole_sim::script::{LastingFault, SimAction, SimWitnessFault};
use systole_sim::world::SimWorld;
use systole_supervisor::route::budget::spacing_for;
use systole_supervisor::route::{
    ClaimFrom, RouteOutcome, RoutePolicy, RouteReconciler, RouteStep, SavedRoute,
};
use systole_types::{ArpProbeMode, Moment};

const TICK: u64 = 200 * MS;

#[derive(Clone, Copy, PartialEq, Eq)]
enum ProviderBehaviour {
    Working,
    Down,
    RefusesClaims,
    IgnoresClaims,
    /// This node's claims time out, but are still under way.
    Delays(usize),
}

/// A claim, with the counter that its node had read.
#[derive(Clone, Copy)]
struct SentClaim {
    node: usize,
    counter: u64,
}

struct RoutedPair {
    seed: u64,
    world: SimWorld,
    policy: RoutePolicy,
    rules: [Option<RouteReconciler>; 2],
    read_counters: [u64; 2],
    behaviour: ProviderBehaviour,
    target: Option<usize>,
    counter: u64,
    delayed: Vec<SentClaim>,
    requests: u32,
}

impl RoutedPair {
    fn boot(seed: u64) -> RoutedPair {
        let mut random = SeededRandom::new(seed);
        let mut plan = plain_pair(&mut random);
        plan.bound = false;
        for settings in &mut plan.settings {
            for group in &mut settings.groups {
                group.nodes.clone_from(&settings.nodes);
                group.probe = ArpProbeMode::Off;
            }
        }
        let witness = random_witness(&mut random, &plan);
        let mut pair = RoutedPair {
            seed,
            world: SimWorld::new(plan.witnessed_by(&witness), seed, false),
            policy: RoutePolicy {
                read_every: Duration::from_secs(30),
                verify_every: Duration::from_secs(60),
                write_every: Duration::from_secs(24 * 3600),
                call_spacing: spacing_for(Duration::from_secs(30)),
                has_counter: random.chance(500),
            },
            rules: [None, None],
            read_counters: [0; 2],
            behaviour: ProviderBehaviour::Working,
            target: None,
            counter: 0,
            delayed: Vec::new(),
            requests: 0,
        };
        for node in 0..2 {
            pair.world.act(&SimAction::Boot { node });
            pair.run(1);
        }
        pair.run(25 + random.below(60));
        assert_eq!(pair.target, Some(0), "seed {seed}");
        pair
    }

    fn run(&mut self, seconds: u64) {
        (0..seconds * SECOND / TICK).for_each(|_| self.tick());
    }

    #[track_caller]
    fn expect_within(&mut self, seconds: u64, condition: impl Fn(&RoutedPair) -> bool) {
        let end = self.world.now + seconds * SECOND;
        while !condition(self) {
            assert!(self.world.now < end, "seed {}", self.seed);
            self.tick();
        }
    }

    fn has(&self, node: usize, property: impl Fn(&RouteReconciler) -> bool) -> bool {
        self.rules[node].as_ref().is_some_and(property)
    }

    fn tick(&mut self) {
        self.world.run(TICK).unwrap();
        let now = Moment(self.world.now);
        for node in 0..2 {
            let mut rules = self.rules[node]
                .take()
                .unwrap_or_else(|| RouteReconciler::new(self.policy, SavedRoute::default(), now));
            let Some(status) = self.world.status_of(node) else {
                continue;
            };
            rules.set_active(
                now,
                ClaimFrom::Starting.is_reached(&status.groups[0], &status),
            );
            if let Ok(step) = rules.begin_step(now) {
                rules.record(now, step, self.answer(node, step));
            }
            self.rules[node] = Some(rules);
        }
        assert!(
            !(0..2).all(|node| self.has(node, RouteReconciler::is_active)),
            "seed {}: both nodes may claim",
            self.seed
        );
    }

    fn answer(&mut self, node: usize, step: RouteStep) -> RouteOutcome {
        self.requests += 1;
        let claim = SentClaim {
            node,
            counter: self.read_counters[node],
        };
        match (step, self.behaviour) {
            (_, ProviderBehaviour::Down) | (RouteStep::Claim, ProviderBehaviour::RefusesClaims) => {
                RouteOutcome::Failed
            }
            (RouteStep::Verify(_), _) | (RouteStep::Claim, ProviderBehaviour::IgnoresClaims) => {
                RouteOutcome::Done
            }
            (RouteStep::Read, _) => {
                self.read_counters[node] = self.counter;
                if self.target == Some(node) {
                    RouteOutcome::Done
                } else {
                    RouteOutcome::Elsewhere
                }
            }
            (RouteStep::Claim, behaviour) if behaviour == ProviderBehaviour::Delays(node) => {
                self.delayed.push(claim);
                RouteOutcome::Failed
            }
            (RouteStep::Claim, _) => self.deliver(claim),
        }
    }

    fn deliver(&mut self, claim: SentClaim) -> RouteOutcome {
        if self.policy.has_counter && claim.counter != self.counter {
            return RouteOutcome::Failed;
        }
        self.counter += 1;
        self.target = Some(claim.node);
        RouteOutcome::Done
    }

    /// Cuts the power of the first node, or isolates it from all but the provider.
    fn fail_over(&mut self) {
        let node = 0;
        if self.world.random.chance(500) {
            self.world.act(&SimAction::PowerCut {
                node,
                back_ms: None,
            });
        } else {
            for fault in [
                LastingFault::Alone { node },
                LastingFault::Witness(SimWitnessFault::CutFrom { node }),
            ] {
                self.world.act(&SimAction::Fault { fault, ms: None });
            }
        }
        self.expect_within(120, |pair| pair.has(1, RouteReconciler::is_active));
    }
}

#[test]
fn late_claim_is_refused_or_repaired_within_three_seconds() {
    for seed in 0..40 {
        let mut pair = RoutedPair::boot(seed);
        pair.behaviour = ProviderBehaviour::Delays(0);
        pair.target = pair.world.random.chance(500).then_some(1);
        pair.expect_within(31, |pair| !pair.delayed.is_empty());
        pair.fail_over();
        pair.expect_within(1, |pair| pair.has(1, RouteReconciler::is_here));

        let delay = pair.world.random.below(58);
        pair.run(delay);
        let late = pair.delayed.pop().unwrap();
        assert_eq!(
            pair.deliver(late) == RouteOutcome::Failed,
            pair.policy.has_counter,
            "seed {seed}"
        );
        pair.expect_within(3, |pair| pair.target == Some(1));
    }
}

#[test]
fn failing_claims_are_reported_and_repeated_at_a_bounded_rate() {
    let behaviours = [
        ProviderBehaviour::Down,
        ProviderBehaviour::RefusesClaims,
        ProviderBehaviour::IgnoresClaims,
    ];
    for (seed, behaviour) in (100..130).zip(behaviours.into_iter().cycle()) {
        let mut pair = RoutedPair::boot(seed);
        pair.behaviour = behaviour;
        pair.fail_over();
        pair.expect_within(10, |pair| {
            pair.has(1, |rules| rules.fault().is_some() && rules.has_stalled())
        });

        pair.requests = 0;
        pair.run(120);
        assert!(pair.requests < 40, "seed {seed}: {}", pair.requests);

        pair.behaviour = ProviderBehaviour::Working;
        pair.expect_within(16, |pair| pair.target == Some(1));
        pair.expect_within(61, |pair| pair.has(1, |rules| rules.fault().is_none()));
    }
}

#[test]
fn idle_pair_asks_rarely_and_both_nodes_notice_an_outage() {
    for seed in 200..205 {
        let mut pair = RoutedPair::boot(seed);
        pair.run(60);
        pair.requests = 0;
        pair.run(600);
        assert!(pair.requests <= 42, "seed {seed}: {}", pair.requests);

        pair.behaviour = ProviderBehaviour::Down;
        pair.expect_within(75, |pair| {
            (0..2).all(|node| pair.has(node, |rules| rules.fault().is_some()))
        });
    }
}
