//! One node of the pair: a lab machine with the original or with ours on it, and the same questions to both.
//! Not here: the pair, and what is expected of it.

use crate::pair::wraps;
use rustix::process::Signal;
use systole_lab::{Logs, Node, Original, last_lines, signal};

/// Which daemon runs on a machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Original,
    Ours,
}

pub struct Member {
    pub kind: Kind,
    /// For each start the number of lines that the log had then, and which daemon it was.
    starts: Vec<(usize, Kind)>,
    inner: crate::pair::Member,
}
wraps!(Member, crate::pair::Member);

impl Logs for Member {
    fn logs(&self) -> String {
        format!("--- {}\n{}\n", self.name(), last_lines(&self.log(), 25))
    }
}

impl Member {
    /// Both kinds find the same files on its disk.
    pub fn new(kind: Kind, node: Node) -> Member {
        Original::install(&node).unwrap();
        Member { kind, starts: Vec::new(), inner: crate::pair::Member::new(node) }
    }

    pub fn original(&self) -> Original<'_> {
        Original::on(&self.node)
    }

    pub fn start(&mut self) {
        self.starts.push((self.original().log().lines().count(), self.kind));
        match self.kind {
            Kind::Original => self.original().start().unwrap(),
            Kind::Ours => self.inner.start(),
        }
    }

    /// A clean stop, to its end.
    pub fn stop(&mut self) {
        match self.kind {
            Kind::Original => self.original().stop().unwrap(),
            Kind::Ours => self.inner.stop(),
        }
    }

    /// Every process of the daemon killed at once; what it has started runs on where nobody is left to stop it.
    pub fn kill(&mut self) {
        let pids = match self.kind {
            Kind::Original => self.original().pids().unwrap(),
            Kind::Ours => self.node.pids(|seen| seen.line.starts_with("systoled") || seen.is_hands()).unwrap(),
        };
        assert!(signal(&pids, Signal::KILL), "nothing to kill on {}", self.name());
    }

    /// The state of `other` as this node's own tool tells it: `active`, `dead`...; empty while no daemon answers.
    pub fn sees(&self, other: &str) -> String {
        match self.kind {
            Kind::Original => self.original().cl_status(&["nodestatus", other]).unwrap().out.trim().to_owned(),
            Kind::Ours => match self.status().pings.iter().find(|ping| ping.name == other) {
                Some(ping) => if ping.alive { "ping" } else { "dead" }.to_owned(),
                None => self.inner.sees(other),
            },
        }
    }

    /// Does this node hear `other` on `link`, as its own tool tells?
    pub fn link_up(&self, other: &str, link: &str) -> bool {
        match self.kind {
            Kind::Original => self.original().cl_status(&["hblinkstatus", other, link]).unwrap().out.trim() == "up",
            Kind::Ours => self.inner.link_up(other, link),
        }
    }

    /// What the original has complained of here; what ours writes into the same log is for others to judge.
    pub fn complaints(&self) -> Vec<String> {
        let log = self.original().log();
        let of = |number: usize| self.starts.iter().rev().find(|(first, _)| *first <= number).map(|(_, kind)| *kind);
        let lines = log.lines().enumerate().filter(|(number, _)| of(*number) == Some(Kind::Original));
        Original::complaints(lines.map(|(_, line)| line))
    }

    /// What the original's `cl_status rscstatus` says; nothing of ours, which has groups and not halves.
    pub fn holds(&self) -> Option<String> {
        (self.kind == Kind::Original).then(|| self.original().cl_status(&["rscstatus"]).unwrap().out.trim().to_owned())
    }

    /// `hb_standby WORD`, or ours. Done is not what its return means.
    pub fn standby(&self, which: &str) {
        self.move_groups("standby", which);
    }

    /// `hb_takeover WORD`, or ours.
    pub fn takeover(&self, which: &str) {
        self.move_groups("takeover", which);
    }

    fn move_groups(&self, verb: &str, which: &str) {
        match (self.kind, verb) {
            (Kind::Original, "standby") => self.original().hb_standby(which).unwrap(),
            (Kind::Original, _) => self.original().hb_takeover(which).unwrap(),
            (Kind::Ours, _) => {
                let done = self.systole(&[verb, which, "--timeout", "50"]);
                assert_eq!(done.code(), Some(0), "{verb} {which}: {}{}\n{}", done.out, done.err, self.log());
            }
        }
    }

    /// What both kinds have logged on this machine, what went past the log first.
    pub fn log(&self) -> String {
        let (name, original) = (self.name(), self.original().log());
        format!("--- {name}, systoled\n{}\n--- {name}, ha-log\n{original}\n", self.said())
    }
}
