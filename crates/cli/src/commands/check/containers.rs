//! Warns of units that start containers, which run outside the unit and so outside Systole's view.

use std::path::Path;
use std::process::Command;
use std::time::Duration;
use systole_config::{Configuration, Diagnostic, FileKind, ResourceKind, Severity};
use systole_io::process;

const TIMEOUT: Duration = Duration::from_secs(10);

/// Returns a warning for each such unit. The preflight check reports a unit that cannot be read.
pub fn findings(configuration: &Configuration) -> Vec<Diagnostic> {
    let path = configuration.directory.join("haresources");
    let mut diagnostics = Vec::new();

    for resource in configuration
        .groups
        .iter()
        .flat_map(|group| &group.resources)
    {
        let ResourceKind::Systemd { unit } = &resource.kind else {
            continue;
        };
        let query = ["show", "--value", "--property=ExecStart", "--", unit];
        let output = process::run(Command::new("systemctl").args(query), TIMEOUT);
        if output.is_ok_and(|output| starts_containers(&String::from_utf8_lossy(&output.stdout))) {
            let message = format!(
                "{unit} starts containers: their images and volumes are not checked, and Docker may restart them \
                 on the standby"
            );
            let warning = Diagnostic::of_file(
                Severity::Warning,
                "unit-with-containers",
                FileKind::Haresources,
                &path,
                message,
            );
            diagnostics
                .push(warning.note("use `compose::DIRECTORY` instead of the unit; see compose.md"));
        }
    }
    diagnostics
}

fn starts_containers(command: &str) -> bool {
    let is_client = |word: &str| {
        ["docker", "docker-compose"]
            .iter()
            .any(|name| Path::new(word).ends_with(name))
    };
    command
        .split_whitespace()
        .skip_while(|word| !is_client(word))
        .any(|word| matches!(word, "up" | "run" | "start"))
}
