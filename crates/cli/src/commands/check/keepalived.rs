//! Warns about a running or enabled keepalived that manages one of the service addresses.

use std::path::Path;
use systole_config::diagnostic::codes;
use systole_config::{Configuration, Diagnostic, FileKind, Severity};
use systole_host::machine::keepalived::{self, KeepalivedProblem};
use systole_protocol::text::clean;

/// Returns a warning for each shared address, and a note for each keepalived whose files cannot be
/// read.
pub fn findings(configuration: &Configuration) -> Vec<Diagnostic> {
    let file = configuration.directory.join("haresources");
    let diagnostic = |problem: KeepalivedProblem| {
        let severity = match problem {
            KeepalivedProblem::SharedAddress(_) => Severity::Warning,
            KeepalivedProblem::Unreadable(_) => Severity::Note,
        };
        Diagnostic::of_file(
            severity,
            codes::KEEPALIVED_RUNNING,
            FileKind::Haresources,
            &file,
            clean(&problem.to_string(), 700),
        )
    };
    let addresses = configuration.service_addresses();
    let running = keepalived::problems(&addresses);
    if !running.is_empty() {
        return running.into_iter().map(diagnostic).collect();
    }

    let at_boot = |severity, text: String| {
        let text = format!("keepalived starts at the next boot, and {text}");
        Diagnostic::of_file(
            severity,
            codes::KEEPALIVED_ENABLED,
            FileKind::Haresources,
            &file,
            clean(&text, 700),
        )
    };
    match keepalived::shared_after_boot(Path::new("/"), &addresses) {
        Ok(shared) => shared
            .iter()
            .map(|shared| {
                let text = format!(
                    "will also manage {} ({}); disable its service",
                    shared.address, shared.location
                );
                at_boot(Severity::Warning, text)
            })
            .collect(),
        Err(error) => {
            let text = format!(
                "its addresses are unknown: {error}; make sure that it manages no service address"
            );
            vec![at_boot(Severity::Note, text)]
        }
    }
}
