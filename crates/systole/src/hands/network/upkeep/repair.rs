//! Repairs held addresses as soon as the kernel reports that another program changed them. See ledger.rs for the
//! limits.

use crate::bridge::Level;
use crate::hands::network::addresses::Addresses;
use crate::hands::network::drift::Drift;
use crate::hands::network::error::NetworkError;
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
    let snapshot = kernel::recent().map_err(|why| addresses.reporter.log(Level::Error, why.to_string())).ok()?;
    Some((Drift::between(addresses.wanted(), &snapshot), snapshot))
}

/// Restores missing addresses. `removed` are those named by events, which a renewal may already have restored.
pub fn missing(shared: &Locked<Addresses>, removed: &BTreeSet<IpAddr>) {
    let addresses = &mut *shared.lock();
    duplicates(addresses);
    let Some((drift, snapshot)) = look(addresses) else { return };
    for ip in removed.intersection(&drift.expired) {
        let text = format!(
            "{ip} is gone from its interface; the next heartbeat restores it if this node is still the active node"
        );
        addresses.reporter.log(Level::Warn, text);
    }
    addresses.source_routes.restore(&drift.expired);
    for &ip in removed.union(&drift.missing).filter(|ip| !drift.expired.contains(ip)) {
        // A late renewal is not interference. Counting it would move a healthy group off a busy node.
        let robbed = !addresses.writer.has_expired(ip);
        if robbed {
            addresses.ledger.repaired(ip);
        }
        let what = if robbed {
            "was removed by another program"
        } else {
            "expired because this node was too busy to renew it"
        };
        let is_missing = drift.missing.contains(&ip);
        if robbed && is_missing && addresses.ledger.record(Fight::Removed(ip), tick::now()) {
            pause(shared.clone(), addresses, ip);
        } else if is_missing && let Err(why) = put_back(addresses, ip, &snapshot) {
            addresses.reporter.log(Level::Error, format!("{ip} {what}, and restoring it failed: {why}"));
        } else {
            addresses.reporter.log(Level::Warn, format!("{ip} {what}; restored it"));
        }
    }
}

fn put_back(addresses: &mut Addresses, ip: IpAddr, snapshot: &Snapshot) -> Result<(), NetworkError> {
    let Some(held) = addresses.held.get_mut(&ip) else { return Ok(()) };
    held.paused = false;
    // Retry with a new snapshot: the subnet may come from an address that was just restored.
    let place = snapshot.place(&held.spec).or_else(|_| kernel::snapshot()?.place(&held.spec))?;
    // A recreated interface has a new index.
    let places = [held.place.insert(place).clone()];
    addresses.add(&places)?;
    addresses.announce_at(&places, snapshot)
}

fn pause(shared: Locked<Addresses>, addresses: &mut Addresses, ip: IpAddr) {
    let (times, window) = Fight::Removed(ip).limit();
    let text = format!(
        "{ip} was removed more than {times} times in {window:?}; find and stop the program that removes it. \
         Retrying in {window:?}"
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

/// Re-adds addresses that failed duplicate address detection. Systole disables detection, so another program added
/// them.
pub fn duplicates(addresses: &mut Addresses) {
    let Some((drift, snapshot)) = look(addresses) else { return };
    for ip in drift.duplicate {
        if addresses.ledger.record(Fight::Duplicate(ip), tick::now()) {
            let text = format!(
                "{ip} failed duplicate address detection again (dadfailed) and stays unusable: another host has \
                 it, and another program on this node keeps adding it with detection enabled"
            );
            addresses.reporter.log(Level::Error, text);
            continue;
        }
        let places = snapshot.find_all(addresses.held.get(&ip).map(|held| &held.spec));
        let text = format!("{ip} failed duplicate address detection (dadfailed) and was unusable");
        match addresses.add_again(&places, &snapshot) {
            Ok(()) => addresses.reporter.log(Level::Warn, format!("{text}; added it again without detection")),
            Err(why) => addresses.reporter.log(Level::Error, format!("{text}; {why}")),
        }
    }
}

/// Makes the node's own address primary again. Outgoing connections use the primary address; after a network restart
/// that is a service address, and they would break at the next move.
pub fn order(addresses: &mut Addresses) {
    let Some((Drift { ahead, .. }, snapshot)) = look(addresses) else { return };
    if ahead.iter().all(|ip| addresses.leases.may_add(*ip)) {
        let places = snapshot.addresses.iter().filter(|on| ahead.contains(&on.ip));
        let specs = places.filter_map(|on| Some(&addresses.held.get(&on.ip)?.spec));
        let done = addresses.add_again(&snapshot.find_all(specs), &snapshot);
        addresses.reporter.warn_of(done);
    }
}
