//! A planned move that loses no connection, for a service that runs on both nodes (decision 23). The old owner drains, and the new
//! owner forwards to it what belongs to its connections. Here are the steps.
//! Not here: the rules for the kernel (handover/rules.rs), whether a move is planned (core).

mod draining;
mod filter;
mod flows;
mod rules;

pub use filter::Filter;
pub use rules::possible;

use super::kernel;
use super::probe::{Probed, Probes};
use crate::hands::agent::process::Turn;
use crate::hands::task::{Locked, Task};
use crate::timer::Timer;
use rules::{FORWARDS, Side};
use std::time::{Duration, Instant};
use systole_config::address::AddressSpec;
use systole_core::{GroupId, NodeName};
use tokio::task::JoinHandle;

/// The other node answers for the address at once.
const PROBE: Timer = Timer::new("handover-probe", Duration::from_millis(30));
/// The old owner drains at least this long: a neighbour may have missed the new owner's first announcements.
const DRAINS: Duration = Duration::from_secs(10);
/// Between two looks for open connections, and the same while a stop waits.
const LOOK: Duration = Duration::from_secs(1);
const LOOK_SOON: Duration = Duration::from_millis(50);

/// The part of one group in planned moves.
#[derive(Debug, Clone)]
pub struct Handover {
    name: String,
    probes: Probes,
    filter: Filter,
    state: Locked<State>,
}

#[derive(Debug, Default)]
struct State {
    /// Where rules of ours may be in force.
    sides: Vec<Side>,
    /// The number of the newest table, and the `nft` that made it.
    number: u32,
    turn: Turn,
    draining_since: Option<Instant>,
    stand_ins: Vec<Task>,
    ending: Option<Task>,
    /// The last warning, so that it is given once.
    warned: Option<String>,
}

impl Handover {
    pub fn new(group: GroupId, probes: Probes, filter: Filter) -> Handover {
        Handover { name: format!("{}{:08x}", filter::PREFIX, group.0), probes, filter, state: Locked::default() }
    }

    /// Begins to drain, before the addresses are released for `to`. If that fails it is a plain move, and `warn` hears why.
    pub async fn give(&self, specs: &[AddressSpec], to: &NodeName, warn: impl Fn(String)) {
        let given = async {
            let mut sides = kernel::snapshot().and_then(|now| Side::all(now.segments(&now.find_all(specs))?))?;
            if sides.is_empty() {
                return Ok::<(), String>(());
            }
            for side in &mut sides {
                side.other = self.state.lock().sides.iter().find(|old| old.is_like(side)).and_then(|old| old.other);
            }
            self.state.lock().draining_since = Some(Instant::now());
            self.set_rules(&sides, true).await?;
            self.state.lock().stand_ins = draining::begin(&sides)?;
            Ok(())
        };
        let Err(why) = given.await else { return self.end_later() };
        self.end();
        self.warn_once(format!("connections that are open here will be lost in the move to {to}: {why}"), warn);
    }

    /// Begins to forward, before the addresses are taken that `from` has just released.
    pub async fn take(&self, specs: &[AddressSpec], from: &NodeName, warn: impl Fn(String)) {
        let taken = async {
            let mut sides = kernel::snapshot().and_then(|now| Side::all(now.segments(&now.place_all(specs)?)?))?;
            for side in &mut sides {
                let here: Vec<AddressSpec> = specs.iter().filter(|spec| side.ips.contains(&spec.ip)).cloned().collect();
                match self.probes.probe(&here, PROBE.get()).await {
                    Probed::Held(holder) => side.other = Some(holder.mac),
                    Probed::Silent => return Err(format!("{from} does not serve on; its log says why")),
                    Probed::Useless(why) => return Err(why),
                }
            }
            if sides.is_empty() { Ok(()) } else { self.set_rules(&sides, false).await }
        };
        if let Err(why) = taken.await {
            self.remove_rules();
            self.warn_once(format!("connections that were open on {from} are lost in this move: {why}"), warn);
        }
    }

    /// Before the addresses are taken without the other node's help: no rule of ours may be in their way. Waits for no program.
    /// `held`: they are here already, so forwarding may go on.
    pub fn make_way(&self, held: bool) {
        if !held || self.draining_for().is_some() {
            self.remove_rules();
        }
    }

    /// The addresses are on this node.
    pub fn arrived(&self) {
        self.stop_draining();
        self.end_later();
    }

    /// Ends at once. Open connections are lost.
    pub fn end(&self) {
        self.stop_draining();
        self.remove_rules();
    }

    /// Before the service is stopped: waits until another machine has the addresses and all connections here are over.
    pub async fn drained(&self, specs: &[AddressSpec]) {
        let mut taken = false;
        while let Some(draining) = self.draining_for().filter(|draining| *draining < FORWARDS) {
            taken |= draining > DRAINS || matches!(self.probes.probe(specs, PROBE.get()).await, Probed::Held(_));
            if taken && !self.has_connections().await {
                break;
            }
            tokio::time::sleep(LOOK_SOON).await;
        }
        self.stop_draining();
        if let Some(removed) = self.remove_rules() {
            // The daemon may end next.
            let _ = removed.await;
        }
    }

    fn warn_once(&self, text: String, warn: impl Fn(String)) {
        if self.state.lock().warned.replace(text.clone()).as_ref() != Some(&text) {
            warn(text);
        }
    }

    /// Replaces the rules of the last move.
    async fn set_rules(&self, sides: &[Side], gives: bool) -> Result<(), String> {
        let (number, had_rules) = {
            let mut state = self.state.lock();
            (state.ending, state.number) = (None, state.number.wrapping_add(1));
            (state.number, !std::mem::replace(&mut state.sides, sides.to_vec()).is_empty())
        };
        let [before, table] = [number.wrapping_sub(1), number].map(|number| self.table(number));
        // This table exists for as long as the second half of the rules does not.
        let unfinished = format!("{table}_unfinished");
        let exists = |name: &String| self.filter.tables(&self.name).contains(name);
        let mut text = rules::recording(&table, sides);
        if sides.iter().any(|side| side.other.is_some()) {
            let mut flows = Vec::new();
            if had_rules || gives {
                // Recording begins first, so each connection is recorded, or in the kernel's list, or both.
                self.run(&(text + &rules::empty(&unfinished)), || exists(&unfinished)).await?;
                flows = self.flows().await?;
                text = rules::without(&unfinished);
            }
            text.push_str(&rules::forwarding(&table, sides, &flows));
        }
        if gives {
            text.push_str(&rules::answering(&table, sides));
        }
        self.run(&(text + &rules::without(&before)), || exists(&table) && !exists(&unfinished)).await
    }

    async fn run(&self, text: &str, done: impl Fn() -> bool) -> Result<(), String> {
        let turn = Turn::default();
        self.state.lock().turn = turn.clone();
        rules::set(text, &turn, done).await
    }

    /// Removes at once the rules that are in the way of the addresses. The returned task removes the rest.
    fn remove_rules(&self) -> Option<JoinHandle<()>> {
        let mut state = self.state.lock();
        state.ending = None;
        state.sides.first()?;
        let mut names = self.filter.tables(&self.name);
        if state.draining_since.is_some() {
            // The sides are still needed to end the draining.
            state.sides.iter_mut().for_each(|side| side.other = None);
            self.filter.remove(&std::mem::take(&mut names));
        } else {
            state.sides.clear();
        }
        // If `nft` was stopped halfway, the kernel may still make the newest table.
        names.push(self.table(state.number));
        let (turn, filter) = (state.turn.clone(), self.filter.clone());
        Some(tokio::spawn(async move {
            turn.wait().await;
            filter.remove_in_background(names).await;
        }))
    }

    fn stop_draining(&self) {
        let mut state = self.state.lock();
        state.stand_ins.clear();
        if state.draining_since.take().is_some() {
            draining::end(&state.sides);
        }
    }

    fn end_later(&self) {
        let (this, since) = (self.clone(), Instant::now());
        let ending = async move {
            while since.elapsed() < FORWARDS + LOOK {
                tokio::time::sleep(LOOK).await;
                if this.draining_for().is_some() && since.elapsed() > DRAINS && !this.has_connections().await {
                    break;
                }
            }
            this.end();
        };
        let mut state = self.state.lock();
        state.ending = (!state.sides.is_empty()).then(|| Task::spawn(ending));
    }

    fn draining_for(&self) -> Option<Duration> {
        self.state.lock().draining_since.map(|since| since.elapsed())
    }

    fn table(&self, number: u32) -> String {
        format!("{}_{number:08x}", self.name)
    }

    async fn flows(&self) -> Result<Vec<flows::Flow>, String> {
        let ips = self.state.lock().sides.iter().flat_map(|side| side.ips.clone()).collect();
        flows::to(ips).await
    }

    async fn has_connections(&self) -> bool {
        self.flows().await.is_ok_and(|flows| flows.iter().any(|flow| !flow.finished))
    }
}

#[cfg(test)]
mod tests;
