//! Runs a pair's rules against a provider that counts the calls.

use super::budget::{RESERVE, SAVINGS, spacing_for};
use super::*;

const HOUR: Duration = Duration::from_secs(3600);
const INTERVALS_S: [u64; 6] = [10, 30, 45, 120, 300, 3600];

#[derive(Debug, Clone, Copy)]
struct ProviderCall {
    at: Moment,
    node: usize,
    step: RouteStep,
    spacing: Duration,
}

#[derive(Debug, Clone)]
struct CountedPair {
    now: Moment,
    policy: RoutePolicy,
    nodes: [RouteReconciler; 2],
    active: usize,
    target: Option<usize>,
    refused: Vec<RouteStep>,
    calls: Vec<ProviderCall>,
}

fn policy(every_s: u64, has_counter: bool) -> RoutePolicy {
    let read_every = Duration::from_secs(every_s);
    RoutePolicy {
        read_every,
        verify_every: 2 * read_every,
        write_every: 24 * HOUR,
        call_spacing: spacing_for(read_every),
        has_counter,
    }
}

impl CountedPair {
    fn boot(policy: RoutePolicy) -> CountedPair {
        let now = Moment::default();
        let mut pair = CountedPair {
            now,
            policy,
            nodes: [(); 2].map(|()| RouteReconciler::new(policy, SavedRoute::default(), now)),
            active: 1,
            target: None,
            refused: Vec::new(),
            calls: Vec::new(),
        };
        pair.fail_over();
        pair
    }

    fn run(&mut self, length: Duration) {
        let end = self.now + length;
        loop {
            let next = self.run_due_steps(0).min(self.run_due_steps(1));
            self.now = next.min(end);
            if next > end {
                return;
            }
        }
    }

    /// Returns the time of the node's next step.
    fn run_due_steps(&mut self, node: usize) -> Moment {
        loop {
            match self.nodes[node].begin_step(self.now) {
                Ok(step) => self.call(node, step),
                Err(NotBefore(at)) => return at,
            }
        }
    }

    fn call(&mut self, node: usize, step: RouteStep) {
        self.calls.push(ProviderCall {
            at: self.now,
            node,
            step,
            spacing: self.policy.call_spacing,
        });
        let outcome = match step {
            _ if self.refused.contains(&step) => RouteOutcome::Failed,
            RouteStep::Read if self.target != Some(node) => RouteOutcome::Elsewhere,
            RouteStep::Read | RouteStep::Verify(_) => RouteOutcome::Done,
            RouteStep::Claim => {
                self.target = Some(node);
                RouteOutcome::Done
            }
        };
        self.nodes[node].record(self.now, step, outcome);
    }

    fn fail_over(&mut self) {
        self.nodes[self.active].set_active(self.now, false);
        self.active = 1 - self.active;
        self.nodes[self.active].set_active(self.now, true);
        self.run(Duration::ZERO);
    }

    /// Waits for the budget, and verifies as a move or a new token does.
    fn verify(&mut self, node: usize, purpose: CallPurpose) {
        while let Err(NotBefore(at)) = self.nodes[node].begin_call(self.now, purpose) {
            self.run(at.since(self.now));
        }
        self.call(node, RouteStep::Verify(Verification::WithWrite));
    }

    fn switch_over(&mut self) {
        self.verify(1 - self.active, CallPurpose::Move);
        self.fail_over();
        assert!(self.nodes[self.active].is_here());
    }

    fn restart(&mut self, node: usize) {
        self.nodes[node] = RouteReconciler::new(self.policy, self.nodes[node].saved(), self.now);
        self.nodes[node].set_active(self.now, node == self.active);
    }

    fn edit(&mut self, policy: RoutePolicy) {
        self.policy = policy;
        self.restart(0);
        self.restart(1);
    }

    fn act_at_random(&mut self, random: &mut fastrand::Rng, intervals_s: &[u64]) {
        match random.u8(..8) {
            0 | 1 => self.restart(random.usize(..2)),
            2 | 3 => self.switch_over(),
            4 => self.verify(random.usize(..2), CallPurpose::Check),
            5 => {
                let every_s = intervals_s[random.usize(..intervals_s.len())];
                self.edit(policy(every_s, random.bool()));
            }
            // A new name does not point to any node.
            6 => {
                self.target = None;
                self.edit(self.policy);
            }
            _ => self.run(Duration::from_secs(random.u64(..300))),
        }
        self.run(Duration::from_secs(random.u64(..20)));
    }

    /// Returns by how much a node's calls have been ahead of their average rate, at the worst moment.
    fn largest_burst(&self, node: usize) -> Duration {
        let (mut largest, mut ahead) = (Duration::ZERO, Duration::ZERO);
        let mut previous = Moment::default();
        for call in self.calls.iter().filter(|call| call.node == node) {
            ahead = ahead.saturating_sub(call.at.since(previous)) + call.spacing;
            largest = largest.max(ahead);
            previous = call.at;
        }
        largest
    }

    fn calls_in_busiest_hour(&self) -> usize {
        let mut most = 0;
        for (first, call) in self.calls.iter().enumerate() {
            let end = self.calls.partition_point(|it| it.at < call.at + HOUR);
            most = most.max(end - first);
        }
        most
    }

    fn count(&self, step: RouteStep) -> usize {
        self.calls.iter().filter(|call| call.step == step).count()
    }
}

#[test]
fn no_sequence_of_starts_moves_edits_and_settings_spends_the_reserve() {
    for seed in 0..300 {
        let mut random = fastrand::Rng::with_seed(seed);
        let mut pair = CountedPair::boot(policy(30, random.bool()));
        for _ in 0..random.u8(..150) {
            pair.act_at_random(&mut random, &INTERVALS_S);
        }
        for node in 0..2 {
            assert!(pair.largest_burst(node) <= SAVINGS, "seed {seed}");
        }

        pair.calls.clear();
        pair.refused = vec![RouteStep::Claim];
        pair.target = None;
        pair.fail_over();
        let attempts = RESERVE / 2;
        pair.run((1..attempts).map(backoff).sum());
        assert_eq!(
            pair.count(RouteStep::Claim),
            attempts as usize,
            "seed {seed}"
        );
    }
}

#[test]
fn pair_with_five_minutes_between_reads_stays_below_100_calls_an_hour() {
    for seed in 0..100 {
        let mut random = fastrand::Rng::with_seed(seed);
        let mut pair = CountedPair::boot(policy(300, false));
        for _ in 0..random.u8(..60) {
            pair.act_at_random(&mut random, &[300]);
        }
        pair.refused = vec![RouteStep::Read, RouteStep::Claim];
        pair.fail_over();
        pair.run(2 * HOUR);
        assert!(pair.calls_in_busiest_hour() < 100, "seed {seed}");
    }
}

#[test]
fn only_a_takeover_claims_without_a_read_and_only_once() {
    let mut pair = CountedPair::boot(policy(30, false));
    pair.refused = vec![RouteStep::Read];
    pair.calls.clear();
    pair.restart(pair.active);
    pair.run(HOUR);
    assert_eq!(pair.count(RouteStep::Claim), 0);

    pair.fail_over();
    assert_eq!(pair.target, Some(pair.active));
    pair.run(HOUR);
    assert_eq!(pair.count(RouteStep::Claim), 1);
}

#[test]
fn failover_never_waits_for_an_empty_budget() {
    let mut pair = CountedPair::boot(policy(300, false));
    for _ in 0..100 {
        pair.fail_over();
        assert_eq!(pair.target, Some(pair.active));
    }
    assert!(pair.nodes[pair.active].budget_delay(pair.now).is_some());
}

#[test]
fn each_node_writes_once_a_day_and_reads_do_not_hide_a_failed_write() {
    const WRITE: RouteStep = RouteStep::Verify(Verification::WithWrite);
    let mut pair = CountedPair::boot(policy(30, true));
    pair.calls.clear();
    pair.run(73 * HOUR);
    assert_eq!((pair.count(WRITE), pair.count(RouteStep::Claim)), (6, 0));

    pair.refused = vec![WRITE];
    pair.run(24 * HOUR);
    pair.call(1, RouteStep::Verify(Verification::ReadOnly));
    assert_eq!(pair.nodes[1].fault(), Some(RouteFault::Unverified));

    pair.refused.clear();
    pair.run(Duration::from_secs(60));
    assert_eq!(pair.nodes[1].fault(), None);
}
