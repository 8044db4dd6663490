//! Names the databases whose data stay behind in a failover.

use systole_config::Configuration;
use systole_config::data_map::DataLocation;
use systole_protocol::{Finding, FindingKind};

/// Returns a remark for each such database. It does not degrade the status, because the data may be
/// a mere cache.
pub fn findings(configuration: &Configuration) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (group, settings) in configuration.groups.iter().zip(&configuration.core.groups) {
        if settings.nodes.len() < 2 {
            continue;
        }
        let mut map = configuration.data_map(group);
        map.retain(DataLocation::is_unreplicated);
        map.dedup_by_key(|database| database.resource);
        for database in map {
            let name = database.owner();
            let text = format!(
                "the data of {name} are not replicated, so every move loses writes. If they are disposable, add \
                 `#@ accept` with this key to ha.cf"
            );
            let finding = Finding::new(FindingKind::Unreplicated.of(name), text);
            findings.push(Finding {
                group: Some(group.key.clone()),
                remark: true,
                ..finding
            });
        }
    }
    findings
}
