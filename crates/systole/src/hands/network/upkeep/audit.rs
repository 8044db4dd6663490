//! Each second, group by group: removes addresses that do not belong here, and fails a group whose addresses cannot be kept.
//! Not here: putting addresses back (repair.rs), what follows from a failure (core).

use super::placement::Groups;
use crate::bridge::Level;
use crate::hands::network::addresses::Addresses;
use crate::hands::network::drift::{Drift, Want};
use crate::hands::network::kernel;
use crate::hands::network::ledger::{Fight, Ledger};
use crate::hands::task::Locked;
use crate::hands::tick;
use crate::hands::work::Report;
use std::time::Instant;
use systole_config::address::AddressSpec;
use systole_core::{GroupId, Input};

/// An address that is missing in this many audits in a row cannot be put back, or is paused.
const MISSING: u32 = 3;

struct Audit {
    group: GroupId,
    specs: Vec<AddressSpec>,
    missing_in_a_row: u32,
    /// Why a stray address could not be removed, so that it is logged once.
    refused: Option<String>,
}

pub async fn each_second(addresses: Locked<Addresses>, groups: Groups, is_here: impl Fn(GroupId) -> Option<bool>) {
    let new = |(group, specs)| Audit { group, specs, missing_in_a_row: 0, refused: None };
    let mut audits: Vec<Audit> = groups.into_iter().map(new).collect();
    while !audits.is_empty() {
        tick::next().await;
        let Ok(snapshot) = kernel::snapshot() else { continue };
        let mut addresses = addresses.lock();
        let elsewhere = audits.iter().filter(|one| is_here(one.group) == Some(false)).flat_map(|one| &one.specs);
        let drift = Drift::between(addresses.wanted().chain(elsewhere.map(|spec| (spec, Want::Elsewhere))), &snapshot);
        for audit in &mut audits {
            let failure = is_here(audit.group).and_then(|here| match here {
                true => audit.check_held(&drift, &mut addresses.ledger, Instant::now()),
                false => audit.remove_strays(&drift, &mut addresses, Instant::now()),
            });
            if let Some(why) = failure {
                addresses.reporter.send(Report::News(Input::ResourceFailed { group: audit.group, why }));
            }
        }
        addresses.ledger.repairs.clear();
    }
}

impl Audit {
    /// Gives the reason if the group has failed.
    fn check_held(&mut self, drift: &Drift, ledger: &mut Ledger, now: Instant) -> Option<String> {
        let (ips, fight) = (self.specs.iter().map(|spec| spec.ip), Fight::Repaired(self.group));
        let missing = ips.clone().find(|ip| drift.missing.contains(ip));
        self.missing_in_a_row = if missing.is_some() { self.missing_in_a_row + 1 } else { 0 };
        // Addresses that go together, as in a restart of the network, count once.
        for _ in 0..ips.filter_map(|ip| ledger.repairs.get(&ip).copied()).max().unwrap_or(0) {
            ledger.record(fight, now);
        }
        let why = match missing.filter(|_| self.missing_in_a_row == MISSING) {
            Some(ip) => format!("{ip}: another program removed it, and it does not come back"),
            None if ledger.is_lost(fight, now) => format!(
                "its address, or the route to its neighbours, was removed {} times within 10 min by another program, and put back",
                ledger.count(fight, now)
            ),
            None => return None,
        };
        ledger.forget(fight);
        Some(why)
    }

    /// Gives the reason if this node has become unfit for the group.
    fn remove_strays(&mut self, drift: &Drift, addresses: &mut Addresses, now: Instant) -> Option<String> {
        self.missing_in_a_row = 0;
        addresses.ledger.forget(Fight::Repaired(self.group));
        if addresses.ledger.is_lost(Fight::Stray(self.group), now) {
            return None;
        }
        for spec @ AddressSpec { ip, .. } in self.specs.iter().filter(|spec| drift.stray.contains(&spec.ip)) {
            if addresses.ledger.record(Fight::Stray(self.group), now) {
                let why = format!("{ip}: another program adds it here again and again, although its group is not here");
                addresses.reporter.log(Level::Error, format!("{why} (find and stop it); it is left for 10 min"));
                return Some(why);
            }
            let refused = addresses.release(std::slice::from_ref(spec)).err();
            let removed =
                format!("{ip} was added here by somebody else, although its group is not here; it is removed");
            match &refused {
                None => addresses.reporter.log(Level::Warn, removed),
                Some(why) if refused != self.refused => addresses.reporter.log(Level::Error, why.clone()),
                Some(_) => {}
            }
            self.refused = refused;
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::hands::network::testing::spec;
    use std::time::Duration;

    #[test]
    fn the_sixth_repair_in_ten_minutes_fails_a_group_however_many_addresses_it_has() {
        let specs: Vec<_> = (1..10).map(|n| spec(&format!("10.9.0.{n}"))).collect();
        let (mut ledger, start) = (Ledger::default(), Instant::now());
        specs.iter().for_each(|spec| ledger.repaired(spec.ip));
        let mut audit = Audit { group: GroupId::of_key("web"), specs, missing_in_a_row: 0, refused: None };
        let mut minutes = vec![0, 6, 7, 8, 9, 10, 11, 12];
        minutes
            .retain(|at| audit.check_held(&Drift::default(), &mut ledger, start + Duration::from_mins(*at)).is_some());
        assert_eq!(minutes, [11]);
    }
}
