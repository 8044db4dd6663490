//! Finds the proxy on the host through which clients reach a Compose project's loopback ports.

use crate::commands::setup::cluster::units::UnitState;
use anyhow::Result;
use std::net::SocketAddr;
use systole_host::machine::manager::ServiceManager;

/// The units of common reverse proxies.
const PROXIES: [&str; 6] = ["nginx", "apache2", "httpd", "caddy", "haproxy", "traefik"];

/// Warns if the group seems to lack the proxy. It is no question, because scripts run `init` at a
/// terminal too.
pub fn warn_if_missing(published: &[SocketAddr], services: &[String]) -> Result<()> {
    if !published.iter().any(|at| at.ip().is_loopback()) {
        return Ok(());
    }
    let mut running = Vec::new();
    if ServiceManager::installed() == Some(ServiceManager::Systemd) {
        for unit in PROXIES {
            if UnitState::of(unit)?.active {
                running.push(unit);
            }
        }
    }
    if let Some(warning) = warning(published, services, &running) {
        eprintln!("warning: {warning}");
    }
    Ok(())
}

fn warning(published: &[SocketAddr], services: &[String], running: &[&str]) -> Option<String> {
    let local = published.iter().find(|at| at.ip().is_loopback())?;
    let mut others = services.iter().filter(|it| !it.contains("::"));
    let is_listed = |unit: &str| {
        let name = unit.trim_end_matches('2');
        services
            .iter()
            .any(|service| !service.starts_with("compose::") && service.contains(name))
    };

    let advice = match running.iter().find(|unit| !is_listed(unit)) {
        Some(unit) => format!("If {unit} serves it, add {unit}"),
        None if published.iter().all(|at| at.ip().is_loopback())
            && running.is_empty()
            && others.next().is_none() =>
        {
            "Add the proxy that serves it".to_owned()
        }
        None => return None,
    };
    Some(format!(
        "clients cannot reach the project's port {local} directly. {advice} after the project in haresources, and \
         install it on the peer, or nothing answers there after a failover"
    ))
}

#[cfg(test)]
#[test]
fn proxy_is_missed_only_if_a_port_needs_one() {
    let local = SocketAddr::from(([127, 0, 0, 1], 8080));
    let public = SocketAddr::from(([0, 0, 0, 0], 443));
    let advice = |published: &[SocketAddr], services: &str, running: &[&str]| {
        let services: Vec<String> = services.split(' ').map(str::to_owned).collect();
        warning(published, &services, running).unwrap_or_default()
    };

    assert!(advice(&[local], "compose::/srv/nginx", &["nginx"]).contains("add nginx"));
    assert!(advice(&[local], "compose::/srv/a", &[]).contains("Add the proxy"));
    assert_eq!(advice(&[local], "compose::/srv/a nginx", &["nginx"]), "");
    assert_eq!(advice(&[local], "compose::/srv/a own-proxy", &[]), "");
    assert_eq!(advice(&[local, public], "compose::/srv/a", &[]), "");
    assert_eq!(advice(&[public], "compose::/srv/a", &["nginx"]), "");
}
