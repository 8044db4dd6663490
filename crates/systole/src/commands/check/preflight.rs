//! Runs the daemon's preflight check, and reports its problems as warnings of `systole check`.

use systole_config::{Configuration, Diagnostic, FileKind, Severity};
use systole_drivers::executor::preflight;
use systole_protocol::text::clean;

/// Runs the check only as root. For other users, a service's configuration test fails on its private keys and log
/// files.
pub fn findings(configuration: &Configuration) -> Vec<Diagnostic> {
    if !rustix::process::geteuid().is_root() {
        return Vec::new();
    }
    let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_all().build() else { return Vec::new() };
    let path = configuration.directory.join("haresources");
    let warning = |text: String| {
        Diagnostic::of_file(Severity::Warning, "preflight", FileKind::Haresources, &path, clean(&text, 1000))
    };
    runtime.block_on(preflight::once(configuration)).into_iter().map(warning).collect()
}
