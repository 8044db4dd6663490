//! Scenarios for failures of power, daemon and service, and for planned moves. See healing.rs for temporary faults.

use super::{Measurements, ObservationLength, count};
use crate::comparison::peer;
use crate::comparison::room::ProductPair;
use anyhow::Result;
use rustix::process::Signal;
use std::time::{Duration, Instant};
use systole_lab::{LabProcessInfo, PairSide};

/// A timeout that exceeds the failover time of every product.
const LONG: Duration = Duration::from_secs(60);
/// The observation time after a recovery, to catch a move back or a split brain.
const AFTER: Duration = Duration::from_secs(1);

pub fn power_cut(room: &mut ProductPair, owner: PairSide, _form: ObservationLength) -> Result<Measurements> {
    let at = room.power_cut(owner)?;
    arrived(room, at, owner.other(), LONG)
}

/// Cuts the power after a minute, because the learnt timeout applies only once both links have been up that long.
pub fn after_a_minute(room: &mut ProductPair, owner: PairSide, form: ObservationLength) -> Result<Measurements> {
    room.pair.idle(Duration::from_secs(65))?;
    power_cut(room, owner, form)
}

/// Kills all of the product's processes on the active node at once.
pub fn daemon_killed(room: &mut ProductPair, owner: PairSide, _form: ObservationLength) -> Result<Measurements> {
    let pids = room.pids(owner)?;
    let at = Instant::now();
    peer::signal(&pids, Signal::KILL)?;
    // Products react differently, so wait a fixed time that exceeds every deadtime.
    room.pair.idle(Duration::from_secs(20))?;
    let mut values = Measurements::new();
    let now = Instant::now();
    count(room, "", at, now, &mut values)?;
    let one = room.pair.holders.now()?.len() == 1;
    values.insert("two_at_the_end".into(), f64::from(u8::from(!one)));
    room.power_cycle(owner)?;
    Ok(values)
}

pub fn service_killed(room: &mut ProductPair, owner: PairSide, _form: ObservationLength) -> Result<Measurements> {
    service(room, owner, Signal::KILL, Duration::from_secs(20))
}

pub fn service_hung(room: &mut ProductPair, owner: PairSide, _form: ObservationLength) -> Result<Measurements> {
    service(room, owner, Signal::STOP, Duration::from_secs(120))
}

fn service(room: &mut ProductPair, owner: PairSide, signal: Signal, limit: Duration) -> Result<Measurements> {
    let pids = room.pair.at(owner).node.pids(LabProcessInfo::is_apache)?;
    let at = Instant::now();
    peer::signal(&pids, signal)?;
    let mut values = arrived_anywhere(room, at, limit)?;
    let stayed = room.pair.prober.look(|seen| seen.newest() == Some(owner.name()));
    values.insert("in_place".into(), f64::from(u8::from(stayed && !values.contains_key("open"))));
    room.power_cycle(owner)?;
    Ok(values)
}

pub fn planned(room: &mut ProductPair, owner: PairSide, _form: ObservationLength) -> Result<Measurements> {
    let at = Instant::now();
    let member = room.pair.at_mut(owner);
    member.product.leave(&member.node)?;
    let values = arrived(room, at, owner.other(), LONG)?;
    let member = room.pair.at_mut(owner);
    member.product.welcome(&member.node)?;
    if room.pids(owner)?.is_empty() {
        // keepalived switches over by exiting, so restart it.
        let member = room.pair.at_mut(owner);
        member.product.start(&member.node)?;
    }
    Ok(values)
}

/// Measures only the failback, not the power failure before it.
pub fn failback(room: &mut ProductPair, owner: PairSide, _form: ObservationLength) -> Result<Measurements> {
    let cut = room.power_cut(owner)?;
    arrived(room, cut, owner.other(), LONG)?;
    let on = room.power_on(owner)?;
    arrived(room, on, owner, Duration::from_secs(120))
}

/// Waits until `who` serves steadily, and measures from `at`.
pub fn arrived(room: &ProductPair, at: Instant, who: PairSide, limit: Duration) -> Result<Measurements> {
    room.steady(at, Some(who), limit)?;
    room.pair.idle(AFTER)?;
    let mut values = Measurements::new();
    count(room, "", at, Instant::now(), &mut values)?;
    Ok(values)
}

/// Waits up to a second for an outage, then up to `limit` for a recovery on either node.
fn arrived_anywhere(room: &ProductPair, at: Instant, limit: Duration) -> Result<Measurements> {
    // Responses that were already in flight can still arrive after the signal.
    let broken = room.pair.stop().until(Duration::from_secs(1), || {
        Ok((room.pair.prober.look(|seen| seen.failed(at, Instant::now())) > 0).then_some(()))
    })?;
    if broken.is_some() {
        room.steady(Instant::now(), None, limit)?;
    }
    room.pair.idle(AFTER)?;
    let mut values = Measurements::new();
    count(room, "", at, Instant::now(), &mut values)?;
    Ok(values)
}
