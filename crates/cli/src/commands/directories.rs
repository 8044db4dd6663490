//! Finds the daemon's directories for commands that do not specify them, from the command line of
//! the running daemon or of its systemd unit.

use std::fs;
use std::path::{Path, PathBuf};
use systole_host::machine::manager::query_systemd;
use systole_host::machine::running;
use systole_host::paths::{Paths, RUN_DIR, STATE_DIR};

const UNIT: &str = "systoled.service";
/// This directory exists if systemd is running.
const SYSTEMD: &str = "/run/systemd/system";

/// A daemon's command line and working directory.
#[derive(Debug, Default)]
struct DaemonInvocation {
    arguments: Vec<String>,
    working_dir: PathBuf,
}

/// Returns the directories of the running daemon or, if none is running, those in its unit.
pub fn of_daemon(paths: Paths) -> Paths {
    if let Some(pid) = running::pid(&paths.run_dir) {
        return DaemonInvocation::to_process(pid).fill(paths);
    }
    if paths.config_dir.is_some() {
        return paths;
    }
    let next = of_next(paths);
    // A daemon with a custom run directory can only be found through that directory.
    match running::pid(&next.run_dir) {
        Some(pid) => DaemonInvocation::to_process(pid).fill(Paths {
            config_dir: None,
            ..next
        }),
        None => next,
    }
}

/// Returns the directories that the next daemon will use, from the systemd unit. The unit may have
/// been edited since the running daemon started.
pub fn of_next(paths: Paths) -> Paths {
    DaemonInvocation::by_unit().unwrap_or_default().fill(Paths {
        config_dir: None,
        ..paths
    })
}

impl DaemonInvocation {
    fn to_process(pid: u32) -> DaemonInvocation {
        let line = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
        let words = line
            .split(|b| *b == 0)
            .map(|word| String::from_utf8_lossy(word).into_owned())
            .collect();
        DaemonInvocation {
            arguments: words,
            working_dir: format!("/proc/{pid}/cwd").into(),
        }
    }

    /// Reads the unit's `ExecStart`, including overrides from `systemctl edit`.
    fn by_unit() -> Option<DaemonInvocation> {
        if !Path::new(SYSTEMD).exists() {
            return None;
        }
        let shown = query_systemd(&["show", UNIT, "--property", "ExecStart"])
            .inspect_err(|error| eprintln!("warning: the options of {UNIT} are unknown: {error}"))
            .ok()?;
        Some(DaemonInvocation {
            arguments: words(&shown)?,
            working_dir: "/".into(),
        })
    }

    /// Fills in the directories that the user did not specify.
    fn fill(&self, paths: Paths) -> Paths {
        let or_given = |path: PathBuf, usual, option| match self.directory(option) {
            Some(given) if path == Path::new(usual) => given,
            _ => path,
        };
        Paths {
            config_dir: paths.config_dir.or_else(|| self.directory("--config-dir")),
            state_dir: or_given(paths.state_dir, STATE_DIR, "--state-dir"),
            run_dir: or_given(paths.run_dir, RUN_DIR, "--run-dir"),
        }
    }

    fn directory(&self, option: &str) -> Option<PathBuf> {
        let glued = |word: &String| {
            word.strip_prefix(option)?
                .strip_prefix('=')
                .map(str::to_owned)
        };
        let at = self.arguments.iter().position(|word| word == option);
        let given = at
            .and_then(|at| self.arguments.get(at + 1).cloned())
            .or_else(|| self.arguments.iter().find_map(glued))?;
        if given.contains('$') {
            // The path contains an environment variable, which only systemd can expand.
            return None;
        }
        let resolved = self.working_dir.join(given);
        // Resolve `/proc/PID/cwd`, because the path is shown to users. That fails for another
        // user's process.
        Some(fs::canonicalize(&resolved).unwrap_or(resolved))
    }
}

/// Extracts the arguments from
/// `ExecStart={ path=... ; argv[]=/usr/sbin/systoled --log syslog ; ... }`. systemd does not quote
/// arguments that contain spaces, so a value extends to the next option.
fn words(shown: &str) -> Option<Vec<String>> {
    let (_, rest) = shown.split_once("argv[]=")?;
    let (line, _) = rest.split_once(" ; ")?;
    let mut words: Vec<String> = Vec::new();
    for word in line.split(' ') {
        match words.last_mut() {
            Some(last) if !word.starts_with("--") && !last.starts_with("--") => {
                last.push(' ');
                last.push_str(word);
            }
            _ => words.push(word.to_owned()),
        }
    }
    Some(words)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn paths() -> Paths {
        Paths {
            config_dir: None,
            state_dir: STATE_DIR.into(),
            run_dir: RUN_DIR.into(),
        }
    }

    #[test]
    fn the_words_of_the_unit_name_the_directories_of_the_next_daemon() {
        let given = |line: &str| {
            let shown = format!(
                "ExecStart={{ path=/usr/sbin/systoled ; argv[]={line} ; ignore_errors=no ; pid=0 }}\n"
            );
            DaemonInvocation {
                arguments: words(&shown).unwrap(),
                working_dir: "/".into(),
            }
            .fill(paths())
        };
        let usual = given("/usr/sbin/systoled --log syslog");
        assert_eq!(
            (usual.config_dir, usual.state_dir),
            (None, STATE_DIR.into())
        );
        let changed =
            given("/usr/sbin/systoled --log syslog --config-dir /srv/our ha --run-dir=/run/x");
        assert_eq!(
            (changed.config_dir, changed.run_dir),
            (Some("/srv/our ha".into()), "/run/x".into())
        );
        assert_eq!(words("ExecStart=\n"), None, "no unit of that name");
    }

    #[test]
    fn explicit_directories_override_those_of_the_daemon() {
        let words = [
            "systoled",
            "--config-dir",
            "srv/ha",
            "--state-dir",
            "/srv/state",
        ]
        .map(str::to_owned);
        let given = DaemonInvocation {
            arguments: words.into(),
            working_dir: "/".into(),
        };
        assert_eq!(
            given.fill(paths()).config_dir,
            Some("/srv/ha".into()),
            "as seen from where it was started"
        );
        let named = Paths {
            config_dir: Some("/etc/mine".into()),
            state_dir: "/mine".into(),
            ..paths()
        };
        let filled = given.fill(named);
        assert_eq!(
            (filled.config_dir, filled.state_dir),
            (Some("/etc/mine".into()), "/mine".into())
        );
    }
}
