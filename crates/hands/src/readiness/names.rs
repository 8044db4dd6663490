//! Checks on the standby that a group's public names resolve to its active node.

use super::scheduler::{CheckTurn, PeriodicCheck};
use crate::routes::GroupRoute;
use std::io;
use std::net::IpAddr;
use std::time::Duration;
use systole_config::client_route::RouteProvider;
use systole_drivers::http::look_up;
use systole_host::timer::FixedTimer;
use systole_types::readiness::SafeguardHealth;
use systole_types::readiness::evidence::{Evidence, Thresholds};
use systole_types::status::GroupStatus;
use systole_types::{ClusterStatus, NodeName};

const INTERVAL: FixedTimer = FixedTimer::new("route-probe", Duration::from_secs(15));
const THRESHOLDS: Thresholds = Thresholds { fall: 3, rise: 1 };

#[derive(Debug, thiserror::Error)]
enum NameError {
    #[error("{0}; check the zone's delegation")]
    Unresolved(io::Error),
    #[error("{name} resolves to {ip}; check the secondary name servers, and /etc/hosts")]
    OtherAddress { name: String, ip: IpAddr },
}

/// Returns the node that clients should reach, or `None` if a lookup would prove nothing.
pub fn expected_node<'a>(group: &'a GroupStatus, status: &ClusterStatus) -> Option<&'a NodeName> {
    let node = group.period.as_ref()?.on.as_ref()?;
    (*node == status.node || !status.is_in_maintenance(&group.key)).then_some(node)
}

/// The lookups of one group's names. Until they have a confirmed result, the last one stands.
#[derive(Debug, Default)]
pub struct NameCheck(Evidence<NameError>);

impl PeriodicCheck for NameCheck {
    const RUNNING_MAX: usize = 8;

    fn first_pause() -> Duration {
        INTERVAL.get()
    }

    async fn run(&mut self, turn: &CheckTurn) -> Duration {
        let route = turn.readiness.routes.of(turn.subject.runner.id);
        let (Some(route), Some(active)) = (route, &turn.subject.active) else {
            return INTERVAL.get();
        };
        // Only a standby looks the names up, so its finding ends when it takes over.
        let mut result = Ok(());
        if *active != turn.readiness.me {
            result = resolve(&route, active, turn.subject.uptime).await;
        }

        if self.0.record(result, THRESHOLDS) != SafeguardHealth::Unknown {
            let subject = &route.subject;
            let describe = |error| format!("this node cannot reach {subject} as a client: {error}");
            route.set_name_problem(self.0.fault().map(describe));
        }
        INTERVAL.get()
    }
}

async fn resolve(route: &GroupRoute, peer: &NodeName, uptime: Duration) -> Result<(), NameError> {
    let settings = &route.settings;
    let public = settings.addresses_of(peer);

    // Until the TTL has passed, the old answer is no fault.
    for name in settings.records.iter().filter(|_| uptime > settings.ttl) {
        let mut resolved = look_up(name).await.map_err(NameError::Unresolved)?;
        resolved.retain(|ip| !ip.is_loopback());
        // A proxied record has Cloudflare's addresses.
        let is_wrong = |ip: &IpAddr| match settings.provider {
            RouteProvider::Rfc2136 { .. } => true,
            _ => settings.public.iter().any(|(_, of_node)| of_node == ip),
        };
        if let Some(ip) = resolved
            .into_iter()
            .find(|ip| !public.contains(ip) && is_wrong(ip))
        {
            return Err(NameError::OtherAddress {
                name: name.clone(),
                ip,
            });
        }
    }
    Ok(())
}

#[cfg(test)]
#[test]
fn only_maintenance_of_its_own_group_pauses_the_probe() -> anyhow::Result<()> {
    use systole_types::status::{MaintenanceStatus, UptimePeriod};
    let peer = NodeName::new("peer")?;
    let mut status = systole_protocol::samples::status();
    let key = status.groups[0].key.clone();
    status.groups[0].period = Some(UptimePeriod {
        on: Some(peer.clone()),
        for_ms: 0,
        exact: true,
    });
    let mut target_with_maintenance_of = |group: String| {
        status.maintenance = Some(MaintenanceStatus {
            left_ms: 1000,
            groups: vec![group],
            why: String::new(),
            unaware: Vec::new(),
        });
        expected_node(&status.groups[0], &status).cloned()
    };

    assert_eq!(target_with_maintenance_of("other".to_owned()), Some(peer));
    assert_eq!(target_with_maintenance_of(key), None);
    Ok(())
}
