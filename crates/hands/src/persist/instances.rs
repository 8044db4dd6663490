//! The run file `instances`: how the instances of OCF agents are named until the next boot. An agent
//! finds its running service by that name, so an upgrade must not change it.

use std::path::Path;
use systole_drivers::services::kinds::ocf::InstanceNames;
use systole_host::state;

const FILE: &str = "instances";

/// Returns the naming of this boot's first daemon. Call this before taking the hands process's
/// lock, whose file reveals an earlier daemon.
pub fn names_until_boot(run_dir: &Path) -> InstanceNames {
    if let Ok(Some(names)) = state::load_runtime(run_dir, FILE) {
        return names;
    }

    // Without the file, the next daemon will choose verbatim names too.
    let is_first = !run_dir.join(crate::lock::FILE).exists();
    if is_first && state::save_runtime(run_dir, FILE, &InstanceNames::Redacted).is_ok() {
        InstanceNames::Redacted
    } else {
        InstanceNames::Verbatim
    }
}

#[cfg(test)]
#[test]
fn names_last_until_the_next_boot() -> std::io::Result<()> {
    let (booted, upgraded) = (tempfile::tempdir()?, tempfile::tempdir()?);
    assert_eq!(names_until_boot(booted.path()), InstanceNames::Redacted);
    for run_dir in [&booted, &upgraded] {
        std::fs::write(run_dir.path().join(crate::lock::FILE), "")?;
    }
    assert_eq!(names_until_boot(booted.path()), InstanceNames::Redacted);
    assert_eq!(names_until_boot(upgraded.path()), InstanceNames::Verbatim);
    Ok(())
}
