//! softdog, the watchdog that every machine has. Distributions keep it from being loaded at a boot, by a blacklist that
//! /etc/modules-load.d heeds too (Ubuntu); `modprobe` with its name is heeded by none. Not here: drivers of mainboards, which the kernel
//! loads itself.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

const DRIVER: &str = "softdog";
const MODULES: &str = "/lib/modules";

/// The kernel that runs has it as a module.
pub fn can_be_loaded() -> bool {
    let release = rustix::system::uname().release().to_string_lossy().into_owned();
    is_listed(&Path::new(MODULES).join(release))
}

fn is_listed(modules: &Path) -> bool {
    let list = fs::read_to_string(modules.join("modules.dep")).unwrap_or_default();
    list.lines()
        .filter_map(|line| line.split(':').next()?.rsplit('/').next())
        .any(|file| file.split('.').next() == Some(DRIVER))
}

/// Loads it, and waits for that. If the device is still missing afterwards, opening it reports why.
pub fn load() {
    let mut command = Command::new("modprobe");
    let _ = command.arg(DRIVER).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).status();
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_module_is_known_by_its_file_however_that_is_packed() {
        let room = tempfile::tempdir().unwrap();
        assert!(!is_listed(room.path()), "no modules at all");
        let list = |text: &str| fs::write(room.path().join("modules.dep"), text).unwrap();
        for packed in ["", ".xz", ".zst"] {
            list(&format!("kernel/fs/ext4.ko: kernel/a.ko\nkernel/drivers/watchdog/softdog.ko{packed}:\n"));
            assert!(is_listed(room.path()), "{packed}");
        }
        list("kernel/drivers/other.ko: kernel/drivers/watchdog/softdog.ko\n");
        assert!(!is_listed(room.path()));
    }
}
