//! Shrinks a failing script to a short one that violates the same invariant, and prints it as a
//! scenario.

mod files;

use systole_sim::oracle::{Invariant, InvariantViolation};
use systole_sim::run::{RunReport, play};
use systole_sim::script::{ScriptEnding, SimAction, SimScript, TimedAction};

pub use files::paste;

/// The maximum number of simulations spent on minimising one failing script. The result is short
/// enough to read by then.
const PLAYS_MAX: usize = 3000;

/// The result of shrinking a script.
#[derive(Debug, Clone)]
pub struct ShrunkScript {
    /// The shortest script found.
    pub script: SimScript,
    /// The invariant violation that the shortened script causes.
    pub violation: InvariantViolation,
    /// The number of actions in the original script.
    pub actions_before: usize,
    /// The number of simulations that shrinking took.
    pub plays: usize,
}

/// Shrinks a script, or returns `None` if it violates no invariant. The seed is unchanged, so the
/// result is reproducible.
pub fn shrink(script: &SimScript) -> Option<ShrunkScript> {
    shrink_with(script, &mut |script| play(script, false).violation)
}

/// Shrinks a script like `shrink`, with a custom function to simulate it.
pub(crate) fn shrink_with(
    script: &SimScript,
    play: &mut dyn FnMut(&SimScript) -> Option<InvariantViolation>,
) -> Option<ShrunkScript> {
    let violation = play(script)?;
    let invariant = violation.invariant;
    let actions_before = script.actions.len();
    let mut shrinker = Shrinker {
        play,
        invariant,
        best: script.clone(),
        violation,
        plays: 1,
    };
    shrinker.cut_the_end();
    loop {
        let before = shrinker.best.clone();
        shrinker.remove();
        shrinker.simplify();
        if before.actions == shrinker.best.actions || shrinker.plays >= PLAYS_MAX {
            break;
        }
    }
    let Shrinker {
        best,
        violation,
        plays,
        ..
    } = shrinker;
    Some(ShrunkScript {
        script: best,
        violation,
        actions_before,
        plays,
    })
}

/// Returns the trace without routine lines.
pub fn essential(report: &RunReport) -> Vec<&str> {
    report
        .trace
        .iter()
        .filter(|line| !line.routine)
        .map(|line| line.text.as_str())
        .collect()
}

struct Shrinker<'a> {
    play: &'a mut dyn FnMut(&SimScript) -> Option<InvariantViolation>,
    invariant: Invariant,
    best: SimScript,
    violation: InvariantViolation,
    plays: usize,
}

impl Shrinker<'_> {
    /// Adopts `script` as the best so far if it still violates the same invariant, and returns
    /// whether it did.
    fn offer(&mut self, script: SimScript) -> bool {
        if self.plays >= PLAYS_MAX {
            return false;
        }
        self.plays += 1;
        match (self.play)(&script).filter(|violation| violation.invariant == self.invariant) {
            Some(violation) => {
                self.best = script;
                self.violation = violation;
                true
            }
            None => false,
        }
    }

    /// Removes the actions after the violation, and the final checks if they were not reached.
    fn cut_the_end(&mut self) {
        let broken_ms = self.violation.at / systole_sim::clock::MS;
        let mut script = self.best.clone();
        script.actions.retain(|step| step.at_ms <= broken_ms);
        let last = script.actions.last().map_or(0, |step| step.at_ms);
        self.offer(script.clone());
        script.ending = ScriptEnding::After {
            ms: (broken_ms - last.min(broken_ms)) / 1000 * 1000 + 2000,
        };
        self.offer(script);
    }

    /// Tries to remove actions from the failing script: first halves, then quarters, and so on down
    /// to single actions (delta debugging).
    fn remove(&mut self) {
        let mut size = self.best.actions.len().div_ceil(2).max(1);
        loop {
            let mut from = 0;
            while from < self.best.actions.len() {
                let mut script = self.best.clone();
                let to = (from + size).min(script.actions.len());
                script.actions.drain(from..to);
                if !self.offer(script) {
                    from = to;
                }
            }
            if size == 1 {
                return;
            }
            size = size.div_ceil(2);
        }
    }

    /// Tries to simplify the failing script with drift-free clocks, shorter faults, rounder times
    /// and shorter waits.
    fn simplify(&mut self) {
        if self.best.plan.clock_errors.iter().any(|error| *error != 0) {
            let mut script = self.best.clone();
            script.plan.clock_errors.fill(0);
            self.offer(script);
        }
        for index in 0..self.best.actions.len() {
            for ms in lengths(&self.best.actions[index].action) {
                let mut script = self.best.clone();
                set_length(&mut script.actions[index].action, ms);
                if self.offer(script) {
                    break;
                }
            }
            self.less_waiting(index);
            for round in [1000, 100, 10] {
                let step = &self.best.actions[index];
                if !step.at_ms.is_multiple_of(round) {
                    let at_ms = step.at_ms / round * round;
                    if self.offer(moved(&self.best, index, at_ms)) {
                        break;
                    }
                }
            }
        }
    }

    /// Shortens the wait before an action, moving all later actions along.
    fn less_waiting(&mut self, index: usize) {
        let before = index
            .checked_sub(1)
            .and_then(|i| self.best.actions.get(i))
            .map_or(0, |step| step.at_ms);
        for share in [0, 2, 4, 8] {
            let gap = self.best.actions[index].at_ms - before;
            let shorter = gap.checked_div(share).map_or(0, |part| gap - part);
            if shorter == gap {
                return;
            }
            let mut script = self.best.clone();
            script
                .actions
                .iter_mut()
                .skip(index)
                .for_each(|step| step.at_ms -= gap - shorter);
            if self.offer(script) {
                return;
            }
        }
    }
}

/// Moves one action to another time, but not before its predecessor.
fn moved(script: &SimScript, index: usize, at_ms: u64) -> SimScript {
    let mut script = script.clone();
    let before = index
        .checked_sub(1)
        .and_then(|i| script.actions.get(i))
        .map_or(0, |step| step.at_ms);
    script.actions[index].at_ms = at_ms.max(before);
    script
}

/// Returns shorter and rounder durations to try for an action, the shortest first.
fn lengths(action: &SimAction) -> Vec<u64> {
    let Some(ms) = action.length_ms() else {
        return Vec::new();
    };
    let mut shorter = vec![ms / 8, ms / 4, ms / 2, ms * 3 / 4];
    let round = if ms > 2000 { 1000 } else { 100 };
    shorter
        .iter_mut()
        .for_each(|ms| *ms = (*ms / round * round).max(round));
    shorter.push(ms / round * round);
    shorter.retain(|shorter| *shorter > 0 && *shorter < ms);
    shorter.dedup();
    shorter
}

fn set_length(action: &mut SimAction, ms: u64) {
    if let Some(length) = action.length_mut() {
        *length = ms;
    }
}

/// Renders the shrunk script, its trace, and the files of a scenario.
pub fn render(shrunk: &ShrunkScript) -> String {
    let report = play(&shrunk.script, true);
    let steps: &[TimedAction] = &shrunk.script.actions;
    let mut text = format!(
        "{} of {} actions are left after {} simulations:\n",
        steps.len(),
        shrunk.actions_before,
        shrunk.plays
    );
    text.push_str(&systole_sim::script::format_actions(
        steps,
        &shrunk.script.plan,
    ));
    text.push_str("\nwhat happens:\n");
    essential(&report).iter().for_each(|line| {
        text.push_str(line);
        text.push('\n');
    });
    text.push('\n');
    text.push_str(&paste(shrunk));
    text
}

#[cfg(test)]
mod tests;
