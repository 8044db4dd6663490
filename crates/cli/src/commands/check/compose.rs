//! Warns if a container or a user other than root can change the definition of a Compose project.

use std::path::Path;
use systole_config::{Configuration, Diagnostic, FileKind, ResourceKind, Severity};
use systole_drivers::services::kinds::compose::writers;
use systole_drivers::services::kinds::compose::writers::{WritableFile, Writer};
use systole_protocol::text::clean;

/// Returns a warning for each such project. Does nothing unless run as root, because the files may be
/// private.
pub fn findings(configuration: &Configuration) -> Vec<Diagnostic> {
    if !rustix::process::geteuid().is_root() {
        return Vec::new();
    }
    let Ok(runtime) = tokio::runtime::Builder::new_current_thread().build() else {
        return Vec::new();
    };
    let haresources = configuration.directory.join("haresources");
    let warning = |message: String| {
        Diagnostic::of_file(
            Severity::Warning,
            "compose-writable",
            FileKind::Haresources,
            &haresources,
            clean(&message, 1000),
        )
    };

    let resources = configuration
        .groups
        .iter()
        .flat_map(|group| &group.resources);
    let projects = resources.filter(|resource| resource.kind == ResourceKind::Compose);
    let mut warnings = Vec::new();
    for directory in projects.filter_map(|project| project.arguments.first()) {
        match runtime.block_on(writers::find(Path::new(directory))) {
            Ok(None) => {}
            Ok(Some(WritableFile { path, writer })) => {
                let message = format!(
                    "anyone who can change the Compose project {directory} gets root on all nodes, and {} {writer}",
                    path.display()
                );
                warnings.push(warning(message).note(clean(&advice(&writer), 1000)));
            }
            Err(error) => warnings.push(warning(format!(
                "cannot check who can change the Compose project {directory}: {error}"
            ))),
        }
    }
    warnings
}

fn advice(writer: &Writer) -> String {
    match writer {
        Writer::User(path) => format!(
            "run `chown root {0}; chmod go-w {0}`, or move the project's files to a directory of root's",
            path.display()
        ),
        Writer::Container { .. } => {
            "add `:ro` to that mount, or mount only the directories with data".to_owned()
        }
    }
}
