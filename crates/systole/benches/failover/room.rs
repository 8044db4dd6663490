//! Two machines with one product on them, the client's eyes, and the waits that scenarios share.
//! Not here: faults and figures.

use super::peer::{self, Product};
use super::scenario::Company;
use super::setup::{Peer, Setup};
use anyhow::{Result, bail};
use std::path::Path;
use std::time::{Duration, Instant};
use systole_lab::{CARDS, Logs, NAMES, Node, Pair, Prober, Process, Side, Stop, Wiring};

/// The time between two connections, where milliseconds count.
const PERIOD: Duration = Duration::from_millis(2);
/// And where several labs share the processors.
const PERIOD_BESIDE: Duration = Duration::from_millis(10);
/// The service is back after this many good pages in a row from one machine.
const STEADY: usize = 100;
/// Longer than any start that ends well: initdead, a cluster that elects; and for each address that a script adds.
const PATIENCE: Duration = Duration::from_secs(180);
/// Longer than any takeover.
const TAKEOVER: Duration = Duration::from_secs(60);
const PATIENCE_PER_ADDRESS: Duration = Duration::from_millis(500);

/// A product did not come to rest before anything was done to it.
#[derive(Debug)]
pub struct Restless {
    pub within: Duration,
    why: String,
}

impl std::fmt::Display for Restless {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "the pair did not settle within {} s: {}", self.within.as_secs(), self.why)
    }
}

impl std::error::Error for Restless {}

#[derive(Debug)]
pub struct Room {
    pub pair: Pair<Member>,
    pub setup: Setup,
}

/// A machine and the product on it.
#[derive(Debug)]
pub struct Member {
    pub product: Box<dyn Product>,
    pub node: Node,
}

impl Logs for Member {
    fn logs(&self) -> String {
        format!("--- last words on {}\n{}\n", self.node.name(), self.product.words(&self.node))
    }
}

impl Room {
    /// Both machines on, the product started on both. Not settled yet.
    ///
    /// # Errors
    /// Interrupted, or the machines or the product cannot be set up.
    pub fn new(stop: &Stop, setup: Setup, program: &Path) -> Result<Room> {
        let (program, watched) = (setup.peer.packages().is_empty().then_some(program), Some(setup.crowd()));
        let wiring = Wiring { program, copied: true, serial: setup.serial, watched, ..Wiring::default() };
        // Some products look both names up.
        let hosts: String = NAMES.iter().zip(CARDS).map(|(name, card)| format!("{card} {name}\n")).collect();
        let pair = Pair::new(stop, &wiring, |node| {
            node.write("/etc/hosts", &format!("127.0.0.1 localhost\n::1 localhost\n{hosts}"), 0o644)?;
            let mut product = peer::product(&setup);
            product.prepare(&node, &setup)?;
            Ok(Member { product, node })
        })?;
        let mut room = Room { pair, setup };
        Side::BOTH.into_iter().try_for_each(|side| room.start(side))?;
        Ok(room)
    }

    /// Starts what runs after a machine was switched on.
    pub fn start(&mut self, which: Side) -> Result<()> {
        let served = self.setup.peer == Peer::Keepalived;
        let member = self.pair.at_mut(which);
        if served {
            member.node.run(&["apachectl", "start"])?.ok("starting Apache")?;
        }
        member.product.start(&member.node)
    }

    /// Pulls the mains plug. Gives the moment of silence.
    pub fn power_cut(&mut self, which: Side) -> Result<Instant> {
        let member = self.pair.at_mut(which);
        let at = member.node.power_cut()?;
        member.product.lost_power();
        Ok(at)
    }

    /// Switches on and starts. Gives the moment of the first.
    pub fn power_on(&mut self, which: Side) -> Result<Instant> {
        let at = Instant::now();
        self.pair.at_mut(which).node.power_on()?;
        self.start(which)?;
        Ok(at)
    }

    /// The machine is switched off, and on again when the other serves: whatever a scenario did to it is over. No real
    /// machine starts within a deadtime, and Heartbeat leaves the service to nobody when one does.
    pub fn power_cycle(&mut self, which: Side) -> Result<()> {
        let at = self.power_cut(which)?;
        self.steady(at, Some(which.other()), TAKEOVER)?;
        self.power_on(which).map(drop)
    }

    /// Process ids of the product on a machine.
    pub fn pids(&mut self, which: Side) -> Result<Vec<u32>> {
        let member = self.pair.at_mut(which);
        member.node.pids(|seen| member.product.owns(&seen.name, &seen.line))
    }

    /// Switches on what is off, and waits until the product calls both machines well, one machine alone holds the address, and its pages come
    /// steadily. The client begins anew with what it remembers.
    ///
    /// # Errors
    /// Interrupted, or it did not come; the last words of both are in the error.
    pub fn settled(&mut self, company: Company) -> Result<Side> {
        for which in Side::BOTH {
            if !self.pair.at_mut(which).node.is_on() {
                self.power_on(which)?;
            }
        }
        let period = if company == Company::Alone { PERIOD } else { PERIOD_BESIDE };
        self.pair.browse(period)?;
        let stop = self.pair.stop().clone();
        let from = Instant::now();
        let mut why = String::new();
        let mut asked: Option<Instant> = None;
        let patience = PATIENCE + PATIENCE_PER_ADDRESS * u32::try_from(self.setup.more_addresses).unwrap_or(u32::MAX);
        let found = stop.until(patience, || {
            // Tools are processes: not asked all the time, so that the asking does not become the load.
            if asked.is_some_and(|at| at.elapsed() < Duration::from_millis(200)) {
                return Ok(None);
            }
            let found = self.all_well(from, &mut why);
            asked = Some(Instant::now());
            found
        });
        match found {
            Ok(Some(owner)) => Ok(owner),
            Ok(None) => Err(Restless { within: patience, why: format!("{why}\n{}", self.pair.logs()) }.into()),
            Err(error) if error.is::<systole_lab::Interrupted>() => Err(error),
            Err(error) => bail!("{error:#}\n{}", self.pair.logs()),
        }
    }

    fn all_well(&mut self, from: Instant, why: &mut String) -> Result<Option<Side>> {
        // First, because some are told what to run only when they run.
        for Member { product, node } in self.pair.both_mut() {
            if !product.ready(node)? {
                *why = format!("{} is not ready", node.name());
                return Ok(None);
            }
        }
        let holders = self.pair.holders.now()?;
        let Some(owner) = Side::BOTH.into_iter().find(|side| holders == [side.name()]) else {
            *why = format!("the address is on {holders:?}");
            return Ok(None);
        };
        if self.setup.failback && owner != Side::Alpha {
            "the service has not come home".clone_into(why);
            return Ok(None);
        }
        "pages do not come steadily".clone_into(why);
        Ok(self.pair.prober.look(|seen| seen.steady(from, owner.name(), STEADY)).then_some(owner))
    }

    /// The client stops asking, until the pair is settled again: what is on the network now is the product's own.
    pub fn rest(&mut self) {
        self.pair.prober = Prober::default();
    }

    /// Waits until pages come steadily since `from`, from `who` or, without, from anybody. False after `limit`.
    ///
    /// # Errors
    /// Interrupted.
    pub fn steady(&self, from: Instant, who: Option<Side>, limit: Duration) -> Result<bool> {
        let stop = self.pair.stop().clone();
        let found = stop.until(limit, || {
            let steady = self.pair.prober.look(|seen| {
                let name = who.map(Side::name).or_else(|| seen.newest());
                name.is_some_and(|name| seen.steady(from, name, STEADY))
            });
            Ok(steady.then_some(()))
        })?;
        Ok(found.is_some())
    }

    /// Busy processes on both machines, `per_core` for each core of this host together, until dropped.
    ///
    /// # Errors
    /// One cannot be started.
    pub fn load(&mut self, per_core: usize) -> Result<Vec<Process>> {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let spawn = |number: usize| {
            let member = self.pair.both()[number % 2];
            member.node.spawn(&format!("busy-{number}"), &["bash", "-c", "while :; do :; done"])
        };
        (0..per_core * cores).map(spawn).collect()
    }
}
