//! One node of a mixed pair, with a common interface for Heartbeat and Systole.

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
    /// For each start, the length of the log at that time and the daemon that was started.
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
    /// Creates a node on which either daemon can run.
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

    /// Stops the daemon cleanly and waits for it.
    pub fn stop(&mut self) {
        match self.kind {
            Kind::Original => self.original().stop().unwrap(),
            Kind::Ours => self.inner.stop(),
        }
    }

    /// Kills all daemon processes at once, leaving the services running.
    pub fn kill(&mut self) {
        let pids = match self.kind {
            Kind::Original => self.original().pids().unwrap(),
            Kind::Ours => self.node.pids(|seen| seen.line.starts_with("systoled") || seen.is_hands()).unwrap(),
        };
        assert!(signal(&pids, Signal::KILL), "nothing to kill on {}", self.name());
    }

    /// Returns the state of `other` as this node reports it, or an empty string if the daemon does not respond.
    pub fn sees(&self, other: &str) -> String {
        match self.kind {
            Kind::Original => self.original().cl_status(&["nodestatus", other]).unwrap().out.trim().to_owned(),
            Kind::Ours => match self.status().pings.iter().find(|ping| ping.name == other) {
                Some(ping) => if ping.alive { "ping" } else { "dead" }.to_owned(),
                None => self.inner.sees(other),
            },
        }
    }

    /// Returns true if this node reports the link to `other` as up.
    pub fn link_up(&self, other: &str, link: &str) -> bool {
        match self.kind {
            Kind::Original => self.original().cl_status(&["hblinkstatus", other, link]).unwrap().out.trim() == "up",
            Kind::Ours => self.inner.link_up(other, link),
        }
    }

    /// Returns Heartbeat's warnings, excluding lines that Systole wrote to the same log.
    pub fn complaints(&self) -> Vec<String> {
        let log = self.original().log();
        let of = |number: usize| self.starts.iter().rev().find(|(first, _)| *first <= number).map(|(_, kind)| *kind);
        let lines = log.lines().enumerate().filter(|(number, _)| of(*number) == Some(Kind::Original));
        Original::complaints(lines.map(|(_, line)| line))
    }

    /// Returns the output of Heartbeat's `cl_status rscstatus`, or `None` on a Systole node.
    pub fn holds(&self) -> Option<String> {
        (self.kind == Kind::Original).then(|| self.original().cl_status(&["rscstatus"]).unwrap().out.trim().to_owned())
    }

    /// Requests a switchover to the peer. With Heartbeat, this returns before it has finished.
    pub fn standby(&self, which: &str) {
        self.move_groups("standby", which);
    }

    /// Requests a switchover to this node.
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

    /// Returns Systole's standard output, followed by the shared log file.
    pub fn log(&self) -> String {
        let (name, original) = (self.name(), self.original().log());
        format!("--- {name}, systoled\n{}\n--- {name}, ha-log\n{original}\n", self.said())
    }
}
