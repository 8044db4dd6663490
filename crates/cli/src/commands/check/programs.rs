//! Warns about check programs and hooks that cannot run on this node.

use std::collections::BTreeSet;
use std::path::Path;
use systole_config::diagnostic::codes;
use systole_config::service_options::CheckSpec;
use systole_config::{Configuration, Diagnostic, FileKind, ResourceGroup, Severity};
use systole_io::account::Account;
use systole_io::executable;

/// Returns a warning for each missing or non-executable program of a group that may run on this
/// node.
pub fn findings(configuration: &Configuration) -> Vec<Diagnostic> {
    let file = configuration.directory.join("haresources");
    let mut warnings = Vec::new();
    for (group, settings) in configuration.groups.iter().zip(&configuration.core.groups) {
        if !settings.nodes.contains(&configuration.core.me) {
            continue;
        }
        let checks = group
            .resources
            .iter()
            .filter_map(|resource| program(resource.options.check.as_ref()));
        let checks = checks
            .filter(|path| !is_on_disk_of(group, path))
            .map(|path| ("health check", path, None));
        let follow = program(group.follow.as_ref()).map(|path| ("`follow=` program", path, None));
        let me = &configuration.core.me;
        let node_checks = group
            .checks
            .iter()
            .filter(|check| check.run.is_on(me))
            .filter_map(|check| {
                let path = program(Some(&check.check))?;
                Some(("node check", path, check.run.user.as_deref()))
            });
        let changed = group
            .resources
            .iter()
            .filter_map(|resource| resource.options.changed.as_deref());
        let hooks: Vec<_> = group
            .all_hooks()
            .filter(|hook| hook.run.is_on(me))
            .collect();
        let hooks = hooks
            .iter()
            .map(|hook| ("hook", hook.program.as_path(), hook.run.user.as_deref()))
            .chain(changed.map(|path| ("hook", path, None)));

        let programs = checks.chain(follow).chain(node_checks).chain(hooks);
        let mut seen = BTreeSet::new();
        for (role, path, user) in programs.filter(|program| seen.insert(*program)) {
            let Some(problem) = problem(path, user) else {
                continue;
            };
            let message = format!(
                "the {role} {} of group {} {problem}",
                path.display(),
                settings.label()
            );
            let warning = Diagnostic::of_file(
                Severity::Warning,
                codes::BAD_PROGRAM,
                FileKind::Haresources,
                &file,
                message,
            );
            warnings.push(
                warning.note(
                    "correct the path, or install the program as an executable on every node",
                ),
            );
        }
    }
    warnings
}

fn program(check: Option<&CheckSpec>) -> Option<&Path> {
    match check? {
        CheckSpec::Cmd(path) => Some(path),
        _ => None,
    }
}

/// Returns whether the path is below one of the group's mount points, where it exists only while
/// the group runs.
fn is_on_disk_of(group: &ResourceGroup, path: &Path) -> bool {
    let disks = group.resources.iter().filter(|resource| resource.is_disk());
    disks
        .flat_map(|disk| {
            disk.arguments
                .iter()
                .chain(disk.options.volume.directories())
        })
        .map(|argument| argument.trim_start_matches("directory="))
        .any(|directory| directory.starts_with('/') && path.starts_with(directory))
}

fn problem(path: &Path, user: Option<&str>) -> Option<String> {
    let account = match user.map_or(Ok(Account::ROOT), Account::named) {
        Ok(account) => account,
        Err(error) => return Some(format!("cannot run: {error}")),
    };
    if let Some(problem) = executable::problem(path, account) {
        return Some(problem.to_string());
    }
    // The daemon runs as root, so a path that this user cannot inspect may be fine.
    if account.uid != 0 || path.metadata().is_err() {
        return None;
    }
    let error = executable::trusted(path).err()?;
    Some(format!("cannot run as root: {error}"))
}
