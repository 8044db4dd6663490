//! Faults of a replicated database on two nodes and a witness host, and their repairs.

mod administration;

use super::site::{ALPHA, BETA, Site, THIRD};
use crate::pair::signal;
use crate::stalls::Dice;
use administration::Action;
use rustix::process::Signal;
use std::fmt;
use std::time::{Duration, Instant};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    PowerCut,
    /// Both nodes lose power, and the target boots first.
    PowerCutOfBoth,
    /// The peer runs standalone for a while and then fails too. The stale node boots first.
    OneAfterTheOther,
    /// The two do not reach each other. Clients and the third machine reach both.
    Split,
    SilentPort,
    StandsStill,
    FullDisk,
    Killed,
    Move,
    Administration(Action),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Whom {
    Writer,
    Standby,
    Third,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Misfortune(pub Kind, pub Whom);

/// The faults with their weights. Those in the results table are more frequent.
const ALL: [(Kind, Whom, u64); 30] = [
    (Kind::PowerCut, Whom::Writer, 4),
    (Kind::PowerCut, Whom::Standby, 3),
    (Kind::PowerCut, Whom::Third, 1),
    (Kind::PowerCutOfBoth, Whom::Writer, 1),
    (Kind::PowerCutOfBoth, Whom::Standby, 1),
    (Kind::OneAfterTheOther, Whom::Writer, 1),
    (Kind::OneAfterTheOther, Whom::Standby, 1),
    (Kind::Split, Whom::Writer, 2),
    (Kind::SilentPort, Whom::Writer, 1),
    (Kind::SilentPort, Whom::Standby, 1),
    (Kind::StandsStill, Whom::Writer, 2),
    (Kind::StandsStill, Whom::Standby, 1),
    (Kind::FullDisk, Whom::Writer, 1),
    (Kind::FullDisk, Whom::Standby, 1),
    (Kind::Killed, Whom::Writer, 1),
    (Kind::Killed, Whom::Standby, 2),
    (Kind::Move, Whom::Writer, 3),
    (Kind::Administration(Action::RestartDatabase), Whom::Writer, 1),
    (Kind::Administration(Action::RestartDatabase), Whom::Standby, 1),
    (Kind::Administration(Action::RestartDaemon), Whom::Writer, 1),
    (Kind::Administration(Action::RestartDaemon), Whom::Standby, 1),
    (Kind::Administration(Action::SecondCluster), Whom::Writer, 1),
    (Kind::Administration(Action::ChangeMaxConnections), Whom::Writer, 1),
    (Kind::Administration(Action::ChangeMaxConnections), Whom::Standby, 1),
    (Kind::Administration(Action::TypoInSettings), Whom::Writer, 1),
    (Kind::Administration(Action::ClearStandbyNames), Whom::Writer, 1),
    (Kind::Administration(Action::FillConnections), Whom::Writer, 1),
    (Kind::Administration(Action::PauseReplay), Whom::Standby, 1),
    (Kind::Administration(Action::BaseBackup), Whom::Writer, 1),
    (Kind::Administration(Action::Rebuild), Whom::Standby, 1),
];

/// How long a machine that comes back first is alone.
const HEAD_START: Duration = Duration::from_secs(5);

fn split(site: &Site, on: &str) {
    for member in site.pair.both() {
        let words = ["bridge", "link", "set", "dev", member.node.port().unwrap(), "isolated", on];
        site.pair.lab.on_switch(&words).unwrap().ok("bridge").unwrap();
    }
}

fn signal_all(site: &Site, machine: usize, name: Option<&str>, which: Signal) {
    // Signal twice, to catch processes that were forked in between.
    for _ in 0..2 {
        signal(&site.at(machine).node.pids(|seen| name.is_none_or(|name| seen.name == name)).unwrap(), which);
    }
}

impl Misfortune {
    /// Returns a shuffled list with each fault as often as its weight.
    pub fn deck(dice: &mut Dice) -> Vec<Misfortune> {
        let mut deck: Vec<_> =
            ALL.iter().flat_map(|&(kind, whom, weight)| (0..weight).map(move |_| Misfortune(kind, whom))).collect();
        deck.sort_by_cached_key(|_| dice.next());
        deck
    }

    pub fn machine(self, site: &Site) -> usize {
        match self.1 {
            Whom::Writer => site.writer(),
            Whom::Standby => ALPHA + BETA - site.writer(),
            Whom::Third => THIRD,
        }
    }

    pub fn strike(self, site: &mut Site, machine: usize) {
        match self.0 {
            Kind::PowerCut | Kind::OneAfterTheOther => _ = site.power_cut(machine),
            Kind::PowerCutOfBoth => _ = [site.power_cut(machine), site.power_cut(1 - machine)],
            Kind::Split => split(site, "on"),
            Kind::SilentPort => _ = site.at(machine).node.silence(true).unwrap(),
            Kind::StandsStill => {
                site.at(machine).node.silence(true).unwrap();
                signal_all(site, machine, None, Signal::STOP);
            }
            Kind::FullDisk => site.fill(machine, true),
            Kind::Killed => signal_all(site, machine, Some("postgres"), Signal::KILL),
            // The switchover may be refused right after another fault.
            Kind::Move => _ = site.at(machine).node.sh(&site.keeper.moves(machine)),
            Kind::Administration(action) => action.begin(site, machine),
        }
    }

    /// Whether writes are possible before the repair.
    pub fn leaves_a_writer(self) -> bool {
        self.0 != Kind::PowerCutOfBoth
    }

    pub fn mend(self, site: &mut Site, machine: usize) {
        match self.0 {
            Kind::PowerCut => site.power_on(machine),
            Kind::PowerCutOfBoth | Kind::OneAfterTheOther => {
                if self.0 == Kind::OneAfterTheOther {
                    site.power_cut(1 - machine);
                }
                let from = Instant::now();
                site.power_on(machine);
                std::thread::sleep(HEAD_START.saturating_sub(from.elapsed()));
                site.power_on(1 - machine);
            }
            Kind::Split => split(site, "off"),
            Kind::SilentPort | Kind::StandsStill => {
                site.at(machine).node.silence(false).unwrap();
                signal_all(site, machine, None, Signal::CONT);
            }
            Kind::FullDisk => site.fill(machine, false),
            Kind::Administration(action) => action.undo(site, machine),
            Kind::Killed | Kind::Move => {}
        }
    }
}

impl fmt::Display for Misfortune {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let who = ["the writer", "the standby", "the third machine"][self.1 as usize];
        f.pad(&match self.0 {
            Kind::PowerCut => format!("power cut of {who}"),
            Kind::PowerCutOfBoth => format!("power cut of both, {who} back first"),
            Kind::OneAfterTheOther => format!("power cut of {who}, later of the other"),
            Kind::Split => "the two lose each other".to_owned(),
            Kind::SilentPort => format!("{who} is cut from all"),
            Kind::StandsStill => format!("{who} stands still"),
            Kind::FullDisk => format!("full disk of {who}"),
            Kind::Killed => format!("PostgreSQL of {who} killed"),
            Kind::Move => "planned move".to_owned(),
            Kind::Administration(action) => format!("{} on {who}", action.name()),
        })
    }
}
