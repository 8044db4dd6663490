//! `start`, `stop` and `status`: whether this node is the source.

use super::error::{MirrorError, Result};
use super::state::{Fact, Mirror, now, since};
use super::tree::marker;
use crate::{protocol, wait};
use std::time::Duration;

const FINAL_PASS_LIMIT: Duration = Duration::from_secs(50);
/// A standby that is silent for this many milliseconds counts as gone. That leaves it time to reconnect.
const SILENCE: u64 = 8000;

/// Fails unless this node has a whole copy of every directory.
pub fn require_promotable(mirror: &Mirror) -> Result<()> {
    mirror.shares.iter().try_for_each(|share| {
        marker::open(share)?;
        if share.has(Fact::Position) { Ok(()) } else { Err(MirrorError::Incomplete(share.path.clone())) }
    })
}

/// Makes this node the source, without using the network.
pub fn start(mirror: &Mirror) -> Result<()> {
    require_promotable(mirror)?;
    mirror.clear(&[Fact::Stopping, Fact::GaveUp, Fact::HandedOver, Fact::Changed])?;
    if mirror.shares.iter().all(|share| share.has(Fact::Source)) {
        return Ok(());
    }
    let highest = mirror.get(Fact::Position).max(mirror.get(Fact::PeerPosition)).unwrap_or_default();
    // The site is better served from a full disk than not at all.
    mirror.set(Fact::Position, (highest | 1).saturating_add(2)).unwrap_or_else(protocol::print);
    if !mirror.has(Fact::Offered) {
        mirror.clear(&[Fact::Acknowledged])?;
    }
    mirror.set(Fact::Source, now())?;
    mirror.clear(&[Fact::Offered])
}

/// Whether `stop` is waiting for a pass.
pub fn awaits_final_pass(mirror: &Mirror) -> bool {
    mirror.get(Fact::Stopping).is_some_and(|asked| !is_acknowledged(mirror, asked) && !mirror.has(Fact::GaveUp))
}

fn is_acknowledged(mirror: &Mirror, time: u64) -> bool {
    mirror.shares.iter().all(|share| share.get(Fact::Acknowledged) >= Some(time))
}

/// Lets a living standby make the final pass, then stops serving.
pub fn stop(mirror: &Mirror) -> Result<()> {
    let Some(started) = mirror.get(Fact::Source) else { return Ok(()) };
    // A pass that began earlier in this millisecond does not count.
    let asked = now() + 1;
    if mirror.set(Fact::Stopping, asked).is_ok() {
        let is_gone = || since(mirror.get(Fact::Heard).unwrap_or_default().max(started)) > SILENCE;
        wait::within(FINAL_PASS_LIMIT, || !awaits_final_pass(mirror) || is_gone());
    }
    mirror.clear(&[Fact::Offered]).unwrap_or_else(protocol::print);
    mirror.clear(&[Fact::Source, Fact::Stopping, Fact::GaveUp])?;
    if is_acknowledged(mirror, asked) {
        mirror.set(Fact::HandedOver, now()).unwrap_or_else(protocol::print);
    } else {
        protocol::print(
            "The standby made no final pass. If it takes over, the files that it lacks will be set aside on this node.",
        );
    }
    Ok(())
}

/// Whether this node is the source. A vanished mount is a failure, but a deployment may empty a directory for a moment.
pub fn is_source(mirror: &Mirror) -> Result<bool> {
    if !mirror.shares.iter().all(|share| share.has(Fact::Source)) {
        return Ok(false);
    }
    let mut errors = mirror.shares.iter().filter_map(|share| marker::open(share).err());
    errors.find(|error| !matches!(error, MirrorError::Emptied(_))).map_or(Ok(true), Err)
}
