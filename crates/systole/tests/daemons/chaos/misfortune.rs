//! The faults of the chaos test, and how to inject and repair each.

use crate::pair::{Member, Pair, signal};
use crate::stalls::Dice;
use rustix::process::Signal;
use std::fmt;
use systole_lab::Client;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    PowerCut,
    Unplugged,
    NullModem,
    SilentPort,
    DeafPort,
    StandsStill,
    HeartKilled,
    HandsKilled,
    BothKilled,
    Stopped,
    ServiceKilled,
    BeatsFiltered,
    RouterSilent,
}

const KINDS: [Kind; 13] = [
    Kind::PowerCut,
    Kind::Unplugged,
    Kind::NullModem,
    Kind::SilentPort,
    Kind::DeafPort,
    Kind::StandsStill,
    Kind::HeartKilled,
    Kind::HandsKilled,
    Kind::BothKilled,
    Kind::Stopped,
    Kind::ServiceKilled,
    Kind::BeatsFiltered,
    Kind::RouterSilent,
];

/// A fault and the node that it affects.
#[derive(Debug, Clone, Copy)]
pub struct Misfortune {
    kind: Kind,
    alpha: bool,
}

const FILTER: &str = "nft 'add table inet nobeats; add chain inet nobeats in { type filter hook input priority 0; }; \
                      add rule inet nobeats in udp dport 694 drop'";

impl Misfortune {
    pub fn roll(dice: &mut Dice) -> Misfortune {
        let kind = KINDS[usize::try_from(dice.next() % KINDS.len() as u64).unwrap()];
        Misfortune { kind, alpha: dice.next().is_multiple_of(2) }
    }

    pub fn strike(self, pair: &mut Pair, router: &Client) {
        match self.kind {
            Kind::NullModem => return pair.cable.cut(),
            Kind::RouterSilent => return router.silence(true).unwrap(),
            _ => {}
        }
        let member = self.member(pair);
        let heart = |member: &mut Member| vec![member.daemon().pid()];
        match self.kind {
            Kind::PowerCut => drop(member.power_cut()),
            Kind::Unplugged => drop(member.node.unplug().unwrap()),
            Kind::SilentPort => drop(member.node.silence(true).unwrap()),
            Kind::DeafPort => member.node.mute(true).unwrap(),
            Kind::StandsStill => _ = signal(&[heart(member), member.hands(), member.apache()].concat(), Signal::STOP),
            Kind::HeartKilled => _ = signal(&heart(member), Signal::KILL),
            Kind::HandsKilled => _ = signal(&member.hands(), Signal::KILL),
            Kind::BothKilled => _ = signal(&[heart(member), member.hands()].concat(), Signal::KILL),
            Kind::Stopped => _ = signal(&heart(member), Signal::TERM),
            Kind::ServiceKilled => _ = signal(&member.apache(), Signal::KILL),
            Kind::BeatsFiltered => _ = member.sh(FILTER),
            Kind::NullModem | Kind::RouterSilent => {}
        }
    }

    pub fn mend(self, pair: &mut Pair, router: &Client) {
        match self.kind {
            Kind::NullModem => return pair.cable.restore(),
            Kind::RouterSilent => return router.silence(false).unwrap(),
            Kind::PowerCut => self.member(pair).node.power_on().unwrap(),
            _ => {}
        }
        let member = self.member(pair);
        match self.kind {
            Kind::Unplugged => drop(member.node.plug().unwrap()),
            Kind::SilentPort => drop(member.node.silence(false).unwrap()),
            Kind::DeafPort => member.node.mute(false).unwrap(),
            Kind::StandsStill => {
                signal(&[vec![member.daemon().pid()], member.hands(), member.apache()].concat(), Signal::CONT);
            }
            Kind::PowerCut | Kind::HeartKilled | Kind::BothKilled | Kind::Stopped => member.start(),
            Kind::BeatsFiltered => _ = member.sh("nft delete table inet nobeats"),
            _ => {}
        }
    }

    fn member(self, pair: &mut Pair) -> &mut Member {
        if self.alpha { &mut pair.alpha } else { &mut pair.beta }
    }
}

impl fmt::Display for Misfortune {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let who = if self.alpha { "the home node" } else { "the other node" };
        match self.kind {
            Kind::PowerCut => write!(f, "power cut of {who}"),
            Kind::Unplugged => write!(f, "RJ45 of {who} pulled"),
            Kind::NullModem => write!(f, "null-modem pulled"),
            Kind::SilentPort => write!(f, "switch port of {who} drops all traffic"),
            Kind::DeafPort => write!(f, "switch port of {who} drops traffic one way"),
            Kind::StandsStill => write!(f, "{who} stalls"),
            Kind::HeartKilled => write!(f, "heart process of {who} killed"),
            Kind::HandsKilled => write!(f, "hands process of {who} killed"),
            Kind::BothKilled => write!(f, "both processes of {who} killed"),
            Kind::Stopped => write!(f, "clean stop of {who}"),
            Kind::ServiceKilled => write!(f, "Apache of {who} killed"),
            Kind::BeatsFiltered => write!(f, "heartbeats filtered on {who}"),
            Kind::RouterSilent => write!(f, "router silent"),
        }
    }
}
