//! What was seen of a unit and its parts since their watching began, and which of it is a failure.
//! Not here: how it is seen (whole.rs), waiting for the next change (watch.rs).

use super::Unit;
use super::seen::{Doing, Seen};
use super::whole::Whole;
use crate::hands::agent::{Limits, State};
use crate::hands::services::What;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::Instant;

/// How long systemd may wait before it starts a unit again by itself.
const PAUSE: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub struct Course {
    /// How long a unit may take for an end that nobody has asked for.
    patience: Duration,
    /// Units that have run.
    ran: BTreeSet<String>,
    /// Those on their way: in which state, and since when.
    moving: BTreeMap<String, (String, Instant)>,
    /// How often systemd had started each of them again by itself.
    restarts: BTreeMap<String, u32>,
    /// When the next one will have been on its way for too long.
    pub due: Option<Instant>,
}

impl Course {
    pub fn new(patience: Duration) -> Course {
        let (ran, moving, restarts) = Default::default();
        Course { patience, ran, moving, restarts, due: None }
    }

    /// What people should know of it.
    pub fn told(&self, whole: &Whole) -> Option<What> {
        if let Some((state, _)) = self.moving.values().next() {
            return Some(What::OnItsWay(state.clone()));
        }
        match whole.state() {
            State::Degraded(why) => Some(What::Degraded(why)),
            _ => whole.is_blind().then_some(What::NotWatched),
        }
    }

    /// Since when it is in its state, and how long it may be; for ever, where systemd ends it by the settings of the unit.
    fn limit(&mut self, unit: &Seen) -> (Instant, Option<Duration>) {
        let (state, since) =
            self.moving.entry(unit.name.clone()).or_insert_with(|| (unit.state.clone(), Instant::now()));
        if *state != unit.state {
            (*state, *since) = (unit.state.clone(), Instant::now());
        }
        let limit = match state.as_str() {
            _ if unit.pauses() => Some(PAUSE),
            "deactivating" if !unit.asked => Some(self.patience),
            // A data base that mends itself after a crash needs its time.
            _ => unit.endless.then_some(Limits::default().start),
        };
        (*since, limit)
    }
}

impl Unit {
    /// A sentence, if it has failed. A part that did not run when the watching began may be one that never runs here.
    pub fn failure(&self, whole: &Whole, course: &mut Course) -> Option<String> {
        course.due = None;
        if let Some(why) = whole.units().find_map(|unit| self.failure_of(unit, whole, course)) {
            return Some(why);
        }
        let nobody_works = whole.unit.doing == Doing::Stays && whole.state() == State::Stopped;
        let by_hand = whole.units().any(|unit| unit.asked);
        whole.dead().filter(|_| nobody_works && !by_hand).map(|part| part.end(&part.name))
    }

    fn failure_of(&self, unit: &Seen, whole: &Whole, course: &mut Course) -> Option<String> {
        let own = unit.name == whole.unit.name;
        let name = if own { &self.name } else { &unit.name };
        let ran = course.ran.contains(&unit.name);
        let before = course.restarts.insert(unit.name.clone(), unit.restarts).unwrap_or(unit.restarts);
        let works = matches!(unit.doing, Doing::Runs | Doing::Waits);
        if !own && !ran && !works {
            return None;
        }
        // A start by hand begins to count anew.
        let more = unit.restarts.checked_sub(before).unwrap_or(unit.restarts);
        if let Some(why) = self.restarted(name, more) {
            return Some(why);
        }
        if works {
            course.ran.insert(unit.name.clone());
        }
        if unit.is_on_its_way() {
            return self.late(name, unit, course);
        }
        course.moving.remove(&unit.name);
        match unit.doing {
            Doing::Stays if ran && whole.parts.is_empty() => {
                Some(format!("{name} has no process any more (see: systemctl status {name})"))
            }
            Doing::Rests if !unit.asked && (ran || !unit.once) => Some(unit.end(name)),
            _ => None,
        }
    }

    fn late(&self, name: &str, unit: &Seen, course: &mut Course) -> Option<String> {
        let (since, limit) = course.limit(unit);
        let (limit, see) = (limit?, format!("(see: systemctl status {name})"));
        if since.elapsed() < limit {
            let until = since + limit;
            course.due = Some(course.due.map_or(until, |due| due.min(until)));
            return None;
        }
        let (state, seconds) = (&unit.state, limit.as_secs());
        if unit.pauses() {
            return Some(format!("{name} has ended, and for {seconds} s nothing has come of its restart {see}"));
        }
        self.hung.lock().insert(unit.name.clone());
        Some(format!("{name} is {state} for {seconds} s, and nobody here has asked for that {see}"))
    }

    /// systemd has started it again by itself this many more times. Gives a sentence when that is a failure.
    fn restarted(&self, name: &str, times: u32) -> Option<String> {
        let now = std::time::Instant::now();
        let mut restarts = self.restarts.lock();
        // One more than are allowed says it all.
        let too_many = self.retries.count.saturating_add(1);
        (0..times.min(too_many)).for_each(|_| restarts.add(now));
        let count = restarts.count(now, self.retries.within).min(too_many as usize);
        (times > 0 && count >= too_many as usize).then(|| {
            let minutes = self.retries.within.as_secs().div_ceil(60);
            format!(
                "{name} ends again and again: systemd started it {count} times within {minutes} min (see: systemctl status {name})"
            )
        })
    }
}
