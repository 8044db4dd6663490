//! Keeps the copies of the configuration files private once the administrator has made the files
//! private.

use crate::paths::Paths;
use crate::state::accepted;
use std::path::Path;
use systole_io::access::Readers;
use systole_io::files;

/// Takes each copy away from the users who cannot read its original.
///
/// # Errors
/// A file cannot be examined, or its mode cannot be changed.
pub fn restrict(paths: &Paths) -> files::Result<()> {
    for name in ["ha.cf", "haresources", "authkeys"] {
        let path = paths.config().join(name);
        // An editor may be replacing the file.
        let Some(original) = files::optional(path.canonicalize(), "examine", &path)? else {
            continue;
        };
        Readers::of(&original)?.restrict(&accepted::directory(&paths.state_dir).join(name))?;

        // The backups are in the original's directory, which protects them equally.
        let readers = Readers::of_entry(&original)?;
        let Some(directory) = original.parent() else {
            continue;
        };
        for other in files::list(directory)?.unwrap_or_default() {
            if is_backup(&other, &original) {
                readers.restrict(&other)?;
            }
        }
    }
    Ok(())
}

/// Recognises the files that `systole check --fix` and `systole apply` leave.
fn is_backup(path: &Path, original: &Path) -> bool {
    let suffix = path.extension().unwrap_or_default().to_string_lossy();
    let is_edit = suffix
        .strip_prefix("edited-")
        .is_some_and(|number| number.parse::<u32>().is_ok());
    path.file_stem() == original.file_name()
        && (is_edit || matches!(&*suffix, "before-fix" | "before-apply"))
}

#[cfg(test)]
#[test]
fn only_systoles_copies_of_a_private_file_become_private() -> std::io::Result<()> {
    use std::fs::{self, Permissions};
    use std::os::unix::fs::{MetadataExt, PermissionsExt};

    // TMPDIR may be private.
    let root = tempfile::tempdir_in("/tmp")?;
    fs::set_permissions(&root, Permissions::from_mode(0o755))?;
    fs::create_dir(accepted::directory(root.path()))?;
    let modes = [
        ("ha.cf", 0o600, 0o600),
        ("accepted/ha.cf", 0o644, 0o600),
        ("ha.cf.before-fix", 0o644, 0o600),
        ("ha.cf.before-apply", 0o644, 0o600),
        ("ha.cf.edited-2", 0o644, 0o600),
        ("ha.cf.example", 0o644, 0o644),
        ("haresources", 0o644, 0o644),
        ("accepted/haresources", 0o644, 0o644),
        ("haresources.before-fix", 0o600, 0o600),
    ];
    for (name, before, _) in modes {
        fs::write(root.path().join(name), "")?;
        fs::set_permissions(root.path().join(name), Permissions::from_mode(before))?;
    }

    restrict(&Paths {
        config_dir: Some(root.path().into()),
        state_dir: root.path().into(),
        run_dir: root.path().into(),
    })?;
    for (name, _, after) in modes {
        assert_eq!(
            root.path().join(name).metadata()?.mode() & 0o777,
            after,
            "{name}"
        );
    }
    Ok(())
}
