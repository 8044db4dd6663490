//! The plan's test of new and changed `route=` lines.

use super::Change;
use super::network::is_private;
use super::obstacle::Obstacle;
use std::io;
use std::net::IpAddr;
use systole_config::client_route::RouteProvider;
use systole_drivers::client_route::{ClientRouteDriver, OwnerPolls, Verification};
use systole_drivers::network::kernel;

/// Verifies this node's access to each provider, without moving a route.
pub(super) fn obstacles(change: &Change<'_>) -> io::Result<Vec<Obstacle>> {
    let core = &change.after.core;
    let mut found = Vec::new();
    for (group, settings) in change.after.groups.iter().zip(&core.groups) {
        let Some(route) = &group.route else { continue };
        let earlier = change
            .before
            .and_then(|before| group.earlier(&before.groups, &change.after.groups));
        let is_known = earlier.is_some_and(|earlier| earlier.route == group.route);
        // Only the daemon learns of a load balancer's polls.
        if is_known
            || !settings.nodes.contains(&core.me)
            || route.provider == RouteProvider::Balancer
        {
            continue;
        }

        found.extend(
            foreign_address(route.addresses_of(&core.me))?.map(Obstacle::ForeignPublicAddress),
        );

        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        let mut driver = ClientRouteDriver::new(route, group, change.after, &OwnerPolls::default());
        if let Err(error) = runtime.block_on(driver.verify(Verification::WithWrite)) {
            found.push(Obstacle::RouteFails {
                group: settings.label().to_owned(),
                error,
            });
        }
    }
    Ok(found)
}

/// Returns an address that this node lacks, although it is not behind NAT.
fn foreign_address(public: Vec<IpAddr>) -> io::Result<Option<IpAddr>> {
    let snapshot = kernel::snapshot().map_err(io::Error::other)?;
    let is_behind_nat = |ip| kernel::source_address(ip).is_ok_and(is_private);
    Ok(public
        .into_iter()
        .find(|ip| !snapshot.has_ip(*ip) && !is_behind_nat(*ip)))
}
