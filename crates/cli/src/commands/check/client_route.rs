//! Checks the files and servers that `route=` names. It contacts no provider.

use systole_config::client_route::{ClientRoute, RouteProvider};
use systole_config::{Configuration, Diagnostic, FileKind, Severity, find_node};
use systole_drivers::client_route::{check_secret_file, cluster_addresses};

/// Warns of each token or key that is missing, or that other users can read, and of a name server
/// that fails with a node.
pub(super) fn findings(configuration: &Configuration) -> Vec<Diagnostic> {
    let haresources = configuration.directory.join("haresources");
    let warning = |code, message| {
        Diagnostic::of_file(
            Severity::Warning,
            code,
            FileKind::Haresources,
            &haresources,
            message,
        )
    };

    let mut found = Vec::new();
    for group in &configuration.groups {
        let Some(route) = &group.route else { continue };
        if let Some(path) = route.provider.secret_file()
            && let Err(error) = check_secret_file(path)
        {
            found.push(warning("route-secret", error.to_string()));
        }
        if let Some(server) = server_in_cluster(route, configuration) {
            let message = format!(
                "`server={server}` fails together with a node of this cluster, so the name could not move then"
            );
            let advice = "use a primary name server on another machine";
            found.push(warning("route-on-node", message).note(advice));
        }
    }
    found
}

fn server_in_cluster<'a>(route: &'a ClientRoute, configuration: &Configuration) -> Option<&'a str> {
    let RouteProvider::Rfc2136 { server, .. } = &route.provider else {
        return None;
    };
    let is_in_cluster = match server.parse() {
        Ok(ip) => cluster_addresses(route, configuration).contains(&ip),
        Err(_) => {
            route.records.contains(&server.to_ascii_lowercase())
                || find_node(&configuration.core.nodes, server).is_some()
        }
    };
    is_in_cluster.then_some(server)
}
