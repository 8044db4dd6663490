//! The lab's pair with the files of a chapter, and an eye on its network.
//! Not here: figures.

use crate::eye::Eye;
use anyhow::{Context, Result};
use std::ops::{Deref, DerefMut};
use std::time::{Duration, Instant};
use systole_lab::{Logs, Member, Seen, Side, Status, Stop, Wiring};

/// One group: the address, then Apache, which is cold: it does not run where the group is not.
pub const WEB: &str = "alpha IPaddr2::192.168.1.236/24/eth0:0 apache2\n";
/// The tutorial's times. No failback: the next run goes the other way instead of waiting for the way home.
pub const TUTORIAL: &str = "keepalive 2\nwarntime 6\ndeadtime 10\ninitdead 60\n";
pub const FAST: &str = "keepalive 200ms\nwarntime 1\ndeadtime 2\ninitdead 4\n";
pub const FASTEST: &str = "keepalive 10ms\nwarntime 1\ndeadtime 2\ninitdead 4\n";
/// Key of authkeys on both nodes.
pub const SECRET: &str = "a-secret-of-the-bench";
/// Between two requests of the browser.
const PERIOD: Duration = Duration::from_millis(5);

pub struct Room {
    pub eye: Eye,
    pair: systole_lab::Pair,
}

impl Deref for Room {
    type Target = systole_lab::Pair;
    fn deref(&self) -> &Self::Target {
        &self.pair
    }
}

impl DerefMut for Room {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.pair
    }
}

impl Room {
    /// Machines with their files, nothing started. With `browser`, the client asks for the page.
    pub fn new(stop: &Stop, times: &str, haresources: &str, browser: bool) -> Result<Room> {
        let program = Some(env!("CARGO_BIN_EXE_systole").as_ref());
        let wiring = Wiring { program, copied: true, watched: None, ..Wiring::default() };
        let mut pair = systole_lab::Pair::new(stop, &wiring, |node| {
            let media = "udpport 694\nbcast eth0\nserial /dev/ttyS0\nauto_failback off\nnode alpha beta\n";
            node.write("ha.cf", &format!("{times}{media}"), 0o644)?;
            node.write("haresources", haresources, 0o644)?;
            node.write("authkeys", &format!("auth 1\n1 sha1 {SECRET}\n"), 0o600)?;
            Ok(Member::new(node))
        })?;
        if browser {
            pair.browse(PERIOD)?;
        }
        Ok(Room { eye: Eye::open(pair.client.pid()).context("the client's network cannot be watched")?, pair })
    }

    /// The same, with both daemons started and settled.
    pub fn up(stop: &Stop, times: &str, haresources: &str, browser: bool) -> Result<Room> {
        let mut room = Room::new(stop, times, haresources, browser)?;
        room.start_both()?;
        Ok(room)
    }

    /// Starts both daemons and waits until all is well.
    pub fn start_both(&mut self) -> Result<()> {
        Side::BOTH.into_iter().try_for_each(|side| self.start(side))?;
        self.settled().map(drop)
    }

    pub fn start(&mut self, side: Side) -> Result<()> {
        self.at_mut(side).launch(&["systoled", "--log", "json"])
    }

    pub fn standby(&self, side: Side) -> Result<()> {
        self.at(side).command(&["standby"])?.ok("systole standby").map(drop)
    }

    /// Waits until all is well, one node owns every group, and its pages come steadily. Gives the owner.
    pub fn settled(&self) -> Result<Side> {
        let owner = self.until("both nodes active, all links up and one owner", |pair| {
            let (first, second) = (owner(&pair.alpha)?, owner(&pair.beta)?);
            Ok(first.filter(|_| first == second))
        })?;
        let from = Instant::now();
        self.until("100 pages in a row", |pair| {
            let steady = pair.prober.look(|seen| seen.steady(from, owner.name(), 100));
            Ok((steady || !pair.prober.is_asking()).then_some(owner))
        })
    }

    /// When events of this name were logged there, in milliseconds of the wall clock.
    pub fn logged(&self, side: Side, event: &str) -> Vec<u64> {
        let text = self.at(side).said();
        let lines = text.lines().filter_map(|line| serde_json::from_str::<serde_json::Value>(line).ok());
        lines.filter(|line| line["event"]["event"] == event).filter_map(|line| line["at_ms"].as_u64()).collect()
    }

    /// The host's process ids of heart and hands.
    pub fn processes(&self, side: Side) -> Result<[u32; 2]> {
        let member = self.at(side);
        Ok([member.alive()?.pid(), *member.node.pids(Seen::is_hands)?.first().context("no hands run here")?])
    }
}

/// The owner of all groups by this node's status, if all is well.
fn owner(member: &Member) -> Result<Option<Side>> {
    member.alive().with_context(|| member.logs())?;
    let status = Status::of(&member.node)?;
    let owns = |side: &Side| status.groups.iter().all(|group| group.fitness == "fit" && group.owners == [side.name()]);
    Ok(Side::BOTH.into_iter().find(owns).filter(|_| status.is_settled()))
}
