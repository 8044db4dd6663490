//! Warns about a running keepalived that manages one of the service addresses.

use systole_config::{Configuration, Diagnostic, FileKind, Severity};
use systole_host::machine::keepalived::{self, KeepalivedProblem};
use systole_protocol::text::clean;

/// Returns a warning for each shared address, and a note for each keepalived whose files cannot be read.
pub fn findings(configuration: &Configuration) -> Vec<Diagnostic> {
    let file = configuration.directory.join("haresources");
    let diagnostic = |problem: KeepalivedProblem| {
        let severity = match problem {
            KeepalivedProblem::SharedAddress(_) => Severity::Warning,
            KeepalivedProblem::Unreadable(_) => Severity::Note,
        };
        Diagnostic::of_file(
            severity,
            "keepalived-running",
            FileKind::Haresources,
            &file,
            clean(&problem.to_string(), 700),
        )
    };
    keepalived::problems(&configuration.service_addresses()).into_iter().map(diagnostic).collect()
}
