//! Undoes what another program did to held addresses, at once after the kernel's event.
//! Not here: what differs (drift.rs), how often that is tolerated (ledger.rs), when the group fails (audit.rs).

use crate::bridge::Level;
use crate::hands::network::addresses::Addresses;
use crate::hands::network::drift::Drift;
use crate::hands::network::kernel;
use crate::hands::network::ledger::Fight;
use crate::hands::network::snapshot::Snapshot;
use crate::hands::task::Locked;
use crate::hands::tick;
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

fn look(addresses: &Addresses) -> Option<(Drift, Arc<Snapshot>)> {
    addresses.specs().next()?;
    let snapshot = kernel::recent().map_err(|why| addresses.reporter.log(Level::Error, why)).ok()?;
    Some((Drift::between(addresses.wanted(), &snapshot), snapshot))
}

/// Puts back what is missing. `removed`: the addresses that events have named. A renewal may have brought them back already.
pub fn missing(shared: &Locked<Addresses>, removed: &BTreeSet<IpAddr>) {
    let addresses = &mut *shared.lock();
    duplicates(addresses);
    let Some((drift, snapshot)) = look(addresses) else { return };
    for ip in removed.intersection(&drift.expired) {
        let text = format!("{ip} is gone; the next beat of this node brings it back, if it may stay here");
        addresses.reporter.log(Level::Warn, text);
    }
    addresses.source_routes.restore(&drift.expired);
    for &ip in removed.union(&drift.missing).filter(|ip| !drift.expired.contains(ip)) {
        // Our own delay is no fight: counted as one, it would move a healthy group off a busy machine.
        let robbed = !addresses.writer.has_expired(ip);
        if robbed {
            addresses.ledger.repaired(ip);
        }
        let what =
            if robbed { "was removed by somebody else" } else { "expired, as this node was too busy to renew it" };
        let is_missing = drift.missing.contains(&ip);
        if robbed && is_missing && addresses.ledger.record(Fight::Removed(ip), tick::now()) {
            pause(shared.clone(), addresses, ip);
        } else if is_missing && let Err(why) = put_back(addresses, ip, &snapshot) {
            addresses.reporter.log(Level::Error, format!("{ip} {what}: {why}"));
        } else {
            addresses.reporter.log(Level::Warn, format!("{ip} {what}; it is put back"));
        }
    }
}

fn put_back(addresses: &mut Addresses, ip: IpAddr, snapshot: &Snapshot) -> Result<(), String> {
    let Some(held) = addresses.held.get_mut(&ip) else { return Ok(()) };
    held.paused = false;
    // Its network may be that of an address which was put back a moment ago.
    let place = snapshot.place(&held.spec).or_else(|_| kernel::snapshot()?.place(&held.spec))?;
    // An interface that was made again has another number.
    let places = [held.place.insert(place).clone()];
    addresses.add(&places)?;
    addresses.announce_at(&places, snapshot)
}

fn pause(shared: Locked<Addresses>, addresses: &mut Addresses, ip: IpAddr) {
    let (times, window) = Fight::Removed(ip).limit();
    let text = format!(
        "{ip} was removed more than {times} times in {window:?}: another program fights over it (find and stop it); the next try \
         is in {window:?}"
    );
    addresses.reporter.log(Level::Error, text);
    addresses.held.entry(ip).and_modify(|held| held.paused = true);
    tokio::spawn(async move {
        tokio::time::sleep(window).await;
        shared.lock().ledger.forget(Fight::Removed(ip));
        shared.lock().held.entry(ip).and_modify(|held| held.paused = false);
        missing(&shared, &BTreeSet::new());
    });
}

/// Adds again what has failed duplicate detection. We add addresses without it, so another program has added these.
pub fn duplicates(addresses: &mut Addresses) {
    let Some((drift, snapshot)) = look(addresses) else { return };
    for ip in drift.duplicate {
        if addresses.ledger.record(Fight::Duplicate(ip), tick::now()) {
            let text = format!(
                "{ip} is marked as a duplicate again (dadfailed): another machine has it, and another program here adds it with \
                 duplicate detection; it is left so"
            );
            addresses.reporter.log(Level::Error, text);
            continue;
        }
        let places = snapshot.find_all(addresses.held.get(&ip).map(|held| &held.spec));
        let text = format!("{ip} was marked as a duplicate (dadfailed) and could not be used");
        match addresses.add_again(&places, &snapshot) {
            Ok(()) => {
                addresses.reporter.log(Level::Warn, format!("{text}; it is added anew without duplicate detection"))
            }
            Err(why) => addresses.reporter.log(Level::Error, format!("{text}; {why}")),
        }
    }
}

/// Puts held addresses behind the machine's own. A machine opens connections from the primary address of a network. After a restart
/// of the network that is a held one, and those connections would break with the next move.
pub fn order(addresses: &mut Addresses) {
    let Some((Drift { ahead, .. }, snapshot)) = look(addresses) else { return };
    if ahead.iter().all(|ip| addresses.leases.may_add(*ip)) {
        let places = snapshot.addresses.iter().filter(|on| ahead.contains(&on.ip));
        let specs = places.filter_map(|on| Some(&addresses.held.get(&on.ip)?.spec));
        let done = addresses.add_again(&snapshot.find_all(specs), &snapshot);
        addresses.reporter.warn_of(done);
    }
}
