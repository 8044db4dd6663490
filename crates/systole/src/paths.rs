//! Where things lie on a machine, and the options that move them.
//! Not here: reading any of it.

use clap::Args;
use std::path::{Path, PathBuf};

/// The three files.
const FILES: [&str; 3] = ["ha.cf", "haresources", "authkeys"];
/// Heartbeat's directory, and its other name: Debian's packages and many tutorials say that one.
const PLACES: [&str; 2] = ["/etc/ha.d", "/etc/heartbeat"];

pub const STATE_DIR: &str = "/var/lib/heartbeat";
pub const RUN_DIR: &str = "/run/systole";

/// The three directories, as every command takes them.
#[derive(Debug, Clone, Args)]
pub struct Paths {
    /// Directory of ha.cf, haresources and authkeys [default: the running daemon's, else /etc/ha.d or /etc/heartbeat]
    #[arg(long, global = true, value_name = "DIR")]
    pub config_dir: Option<PathBuf>,
    /// Directory for persistent state
    #[arg(long, global = true, value_name = "DIR", default_value = STATE_DIR)]
    pub state_dir: PathBuf,
    /// Directory of the control socket
    #[arg(long, global = true, value_name = "DIR", default_value = RUN_DIR)]
    pub run_dir: PathBuf,
}

impl Paths {
    /// The configuration directory in force.
    pub fn config(&self) -> PathBuf {
        self.config_dir.clone().unwrap_or_else(|| in_force(PLACES.map(Path::new)).to_owned())
    }

    /// Files that nobody reads, although they lie where many look for them, and say something else than those in force.
    pub fn unread(&self) -> Vec<PathBuf> {
        if self.config_dir.is_some() { Vec::new() } else { unread(PLACES.map(Path::new)) }
    }

    /// Says so if none of the three files is there.
    pub fn nothing_written(&self) -> Option<String> {
        let place = self.config();
        let text = format!("no configuration in {}: create ha.cf, haresources and authkeys first", place.display());
        (!holds(&place)).then_some(text)
    }

    /// The socket on which a running hands answers.
    pub fn control(&self) -> PathBuf {
        self.run_dir.join("control")
    }
}

fn holds(place: &Path) -> bool {
    FILES.iter().any(|name| place.join(name).exists())
}

/// The place that holds any of the files; the first of them if both do, or neither does.
fn in_force([first, second]: [&Path; 2]) -> &Path {
    let second_counts = if holds(second) { !holds(first) } else { second.exists() && !first.exists() };
    if second_counts { second } else { first }
}

fn unread(places: [&Path; 2]) -> Vec<PathBuf> {
    let read = in_force(places);
    let other = if read == places[0] { places[1] } else { places[0] };
    // One directory by two names has nothing that differs from itself.
    let differs = |name: &str| match std::fs::read(other.join(name)) {
        Ok(text) => std::fs::read(read.join(name)).map_or(true, |known| known != text),
        Err(_) => false,
    };
    FILES.into_iter().filter(|name| differs(name)).map(|name| other.join(name)).collect()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use std::fs;

    #[test]
    fn the_files_are_found_in_either_place_and_those_that_nobody_reads_are_named() {
        let dir = tempfile::tempdir().unwrap();
        let (old, debian) = (dir.path().join("ha.d"), dir.path().join("heartbeat"));
        let places = [old.as_path(), debian.as_path()];
        assert_eq!(in_force(places), old);
        assert!(!holds(&old));

        fs::create_dir(&debian).unwrap();
        assert_eq!(in_force(places), debian);
        // Another package brings the old directory, with scripts alone.
        fs::create_dir_all(old.join("resource.d")).unwrap();
        assert_eq!(in_force(places), old);
        fs::write(debian.join("ha.cf"), "node a b\n").unwrap();
        assert_eq!(in_force(places), debian);
        assert!(unread(places).is_empty());

        fs::write(old.join("ha.cf"), "node a b\n").unwrap();
        assert_eq!(in_force(places), old);
        assert!(unread(places).is_empty(), "the same text is no question");
        fs::write(debian.join("ha.cf"), "node a c\n").unwrap();
        fs::write(debian.join("authkeys"), "auth 1\n").unwrap();
        assert_eq!(unread(places), [debian.join("ha.cf"), debian.join("authkeys")]);

        fs::remove_dir_all(&debian).unwrap();
        std::os::unix::fs::symlink("ha.d", &debian).unwrap();
        assert_eq!(in_force(places), old);
        assert!(unread(places).is_empty());
    }
}
