//! The intervals and the budget of each kind of route.

use std::time::Duration;
use systole_config::ResourceGroup;
use systole_config::client_route::{ClientRoute, RouteProvider};
use systole_host::timer::FixedTimer;
use systole_supervisor::route::RoutePolicy;
use systole_supervisor::route::budget::spacing_for;

const READ_INTERVAL: FixedTimer = FixedTimer::new("route-read", Duration::from_secs(30));
/// The interval between the writes of a healthy node. Each one can undo an administrator's edit.
const WRITE_INTERVAL: FixedTimer =
    FixedTimer::new("route-test-update", Duration::from_secs(86_400));
/// The interval for routes that can be checked without asking a provider.
const LOCAL_INTERVAL: Duration = Duration::from_secs(10);
/// An API is verified once in this many reads, because that takes several requests.
const READS_PER_API_VERIFICATION: u32 = 120;
/// The names or routes that are read in one interval. Each is about a tenth of the provider's limit.
const CLOUDFLARE_NAMES: usize = 10;
const HETZNER_ROUTES: usize = 2;

/// Returns the policy for the route of one of `groups`.
pub(super) fn of(route: &ClientRoute, groups: &[ResourceGroup]) -> RoutePolicy {
    let read_every = route
        .every
        .unwrap_or_else(|| READ_INTERVAL.get() * slowdown(&route.provider, groups));
    let mut policy = RoutePolicy {
        read_every,
        verify_every: read_every * 2,
        write_every: WRITE_INTERVAL.get(),
        call_spacing: spacing_for(read_every),
        has_counter: false,
    };
    match route.provider {
        RouteProvider::Cloudflare(_) | RouteProvider::Hetzner(_) => {
            policy.verify_every = read_every * READS_PER_API_VERIFICATION;
        }
        RouteProvider::Rfc2136 { .. } => policy.has_counter = true,
        RouteProvider::Script { .. } => {}
        RouteProvider::Balancer | RouteProvider::Bgp { .. } => {
            policy.read_every = read_every.min(LOCAL_INTERVAL);
            policy.verify_every = policy.read_every;
            policy.call_spacing = Duration::ZERO;
        }
    }
    policy
}

/// Returns the factor by which all routes at this provider slow down, because they share its limit.
fn slowdown(provider: &RouteProvider, groups: &[ResourceGroup]) -> u32 {
    let (mut cloudflare_names, mut hetzner_routes) = (0, 0_usize);
    for route in groups.iter().filter_map(|group| group.route.as_ref()) {
        match route.provider {
            RouteProvider::Cloudflare(_) => cloudflare_names += route.records.len(),
            RouteProvider::Hetzner(_) => hetzner_routes += 1,
            _ => {}
        }
    }
    let factor = match provider {
        RouteProvider::Cloudflare(_) => cloudflare_names.div_ceil(CLOUDFLARE_NAMES),
        RouteProvider::Hetzner(_) => hetzner_routes.div_ceil(HETZNER_ROUTES),
        _ => 1,
    };
    factor.max(1).try_into().unwrap_or(u32::MAX)
}
