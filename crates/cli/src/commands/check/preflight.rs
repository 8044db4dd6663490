//! Runs the daemon's preflight check, and reports its problems as warnings of `systole check`.

use systole_config::diagnostic::codes;
use systole_config::{Configuration, Diagnostic, FileKind, Severity};
use systole_hands::runner::preflight;
use systole_protocol::text::clean;

/// Tests whether this node could start its services. Does nothing unless run as root, because a
/// service's configuration test needs access to its private keys and log files.
pub fn findings(configuration: &Configuration) -> Vec<Diagnostic> {
    if !rustix::process::geteuid().is_root() {
        return Vec::new();
    }
    let Ok(runtime) = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
    else {
        return Vec::new();
    };
    let path = configuration.directory.join("haresources");
    let warning = |text: String| {
        Diagnostic::of_file(
            Severity::Warning,
            codes::PREFLIGHT,
            FileKind::Haresources,
            &path,
            clean(&text, 1000),
        )
    };
    runtime
        .block_on(preflight::once(configuration))
        .into_iter()
        .map(warning)
        .collect()
}
