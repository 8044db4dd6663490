//! Reads PostgreSQL's configuration files in the server's order, to learn what a start would do and
//! which line is responsible. The values in force come from the server (observation.rs, audit.rs),
//! which also judges the syntax.

mod syntax;

use crate::files;
use serde::Deserialize;
use std::fmt;
use std::path::{Path, PathBuf};
pub use syntax::{assignment, quote};

/// Precedes a line that the driver has commented out.
const DISABLED: &str = "# disabled by Systole: ";

/// A line of a configuration file.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct ConfLocation {
    pub file: PathBuf,
    pub line: usize,
}

impl ConfLocation {
    /// Comments the line out.
    pub fn disable(&self) -> crate::error::Result<()> {
        files::edit_lines(&self.file, |lines| {
            if let Some(line) = lines
                .get_mut(self.line.wrapping_sub(1))
                .filter(|line| !line.starts_with(b"#"))
            {
                line.splice(..0, DISABLED.bytes());
            }
        })
    }
}

impl fmt::Display for ConfLocation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.file.display(), self.line)
    }
}

/// One assignment, and where it is made.
#[derive(Debug, Clone)]
pub struct ConfEntry {
    pub name: String,
    pub value: String,
    pub location: ConfLocation,
}

/// The settings in a tree of configuration files.
#[derive(Debug, Default)]
pub struct PgConfiguration {
    pub entries: Vec<ConfEntry>,
    pub disabled: Vec<ConfLocation>,
    /// The path and text of a file that setup has yet to write. It is parsed as if it were already
    /// on disk.
    planned: Option<(PathBuf, String)>,
    /// The chain of files being read, to break a cycle of includes.
    open: Vec<PathBuf>,
}

impl PgConfiguration {
    /// Reads `roots` in order, following their includes. It skips what cannot be read: the
    /// server rejects such a configuration, and the checks report its error.
    pub fn read(roots: &[PathBuf], planned: Option<(PathBuf, String)>) -> PgConfiguration {
        let mut configuration = PgConfiguration {
            planned,
            ..PgConfiguration::default()
        };
        roots.iter().for_each(|root| configuration.include(root));
        configuration
    }

    /// Returns the last assignment to the setting `name`, which is the one that PostgreSQL uses.
    pub fn entry(&self, name: &str) -> Option<&ConfEntry> {
        self.entries.iter().rfind(|entry| entry.name == name)
    }

    /// Returns the effective value, if a file sets one.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.entry(name).map(|entry| entry.value.as_str())
    }

    /// Returns the value if it is a number without a unit.
    pub fn number(&self, name: &str) -> Option<u64> {
        syntax::integer(self.get(name)?)
    }

    fn include(&mut self, file: &Path) {
        let canonical = file.canonicalize().unwrap_or_else(|_| file.to_owned());
        if self.open.contains(&canonical) {
            return;
        }
        let text = match &self.planned {
            Some((path, text)) if path == file => text.clone(),
            _ => files::read_plain_text(file).unwrap_or_default(),
        };
        self.open.push(canonical);
        for (line, text) in (1..).zip(text.lines()) {
            let location = || ConfLocation {
                file: file.to_owned(),
                line,
            };
            if text.starts_with(DISABLED) {
                self.disabled.push(location());
            }
            let Some((name, value)) = assignment(text) else {
                continue;
            };
            match name.to_ascii_lowercase().as_str() {
                "include" | "include_if_exists" => self.include(&files::parent(file).join(value)),
                "include_dir" => self.include_directory(&files::parent(file).join(value)),
                name => self.entries.push(ConfEntry {
                    name: name.to_owned(),
                    value,
                    location: location(),
                }),
            }
        }
        self.open.pop();
    }

    fn include_directory(&mut self, directory: &Path) {
        let mut paths = files::list(directory).unwrap_or_default();
        paths.extend(
            self.planned
                .iter()
                .map(|(path, _)| path.clone())
                .filter(|path| files::parent(path) == directory),
        );
        paths.sort();
        paths.dedup();
        for path in paths {
            let name = files::name(&path);
            if name.ends_with(".conf") && !name.starts_with('.') {
                self.include(&path);
            }
        }
    }
}

/// Returns whether PostgreSQL reads a value as true.
pub fn is_on(value: &str) -> bool {
    matches!(
        value.to_ascii_lowercase().as_str(),
        "on" | "1" | "t" | "tr" | "tru" | "true" | "y" | "ye" | "yes"
    )
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    #[test]
    fn all_spellings_of_an_assignment_are_read() {
        for line in [
            "a.b = 1x",
            "\ta.b=1x# c",
            "a.b 1x",
            "a.b '1x' # 'c'",
            "a.b='1\\x'\r",
        ] {
            assert_eq!(assignment(line), Some(("a.b", "1x".to_owned())), "{line}");
        }
        for line in ["", "# a = 1", "a", "a = # 1", "a = 'open", "= 1"] {
            assert_eq!(assignment(line), None, "{line}");
        }
    }

    #[test]
    fn escapes_and_numbers_are_read_as_by_the_server() {
        let value = assignment(r"a = 'caf\303\251\0618\b\f'").unwrap().1;
        assert_eq!(value, "café18\x08\x0c");
        for text in ["100", " +100 ", "0x64", "0144", "1e2", "99.6"] {
            assert_eq!(syntax::integer(text), Some(100), "{text}");
        }
        for text in ["", "-1", "08", "1GB", "inf"] {
            assert_eq!(syntax::integer(text), None, "{text}");
        }
    }

    #[test]
    fn an_included_pipe_or_device_is_not_opened() {
        let directory = tempfile::tempdir().unwrap();
        let [main, pipe] = ["main", "pipe"].map(|name| directory.path().join(name));
        rustix::fs::mkfifoat(rustix::fs::CWD, &pipe, 0o600.into()).unwrap();
        std::fs::write(&main, "include 'pipe'\nport = 1").unwrap();

        let read = move || PgConfiguration::read(&[main], None).number("port");
        let port = crate::wait::bounded(std::time::Duration::from_secs(60), read);
        assert_eq!(port, Some(Some(1)));
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn any_value_stays_one_value(value in "[aén '#=\\\\\n]{0,12}") {
            let line = format!("name = {}", quote(&value));
            prop_assert!(!line.contains('\n'));
            prop_assert_eq!(assignment(&line), Some(("name", value)));
        }
    }

    #[test]
    fn includes_are_read_in_the_servers_order_and_a_line_can_be_disabled() {
        let directory = tempfile::tempdir().unwrap();
        let path = |name: &str| directory.path().join(name);
        std::fs::create_dir(path("conf.d")).unwrap();
        for (name, text) in [
            (
                "main",
                "port = 1\ninclude_dir 'conf.d'\ninclude_if_exists 'none'\nPORT 5",
            ),
            ("conf.d/a.conf", "port = 2\ninclude '../main'"),
            ("conf.d/z.conf", "port = 4"),
            ("conf.d/.hidden.conf", "port = 8"),
            ("conf.d/z.conf.old", "port = 9"),
        ] {
            std::fs::write(path(name), text).unwrap();
        }
        let read = || {
            PgConfiguration::read(
                &[path("main")],
                Some((path("conf.d/m.conf"), "port = 3".to_owned())),
            )
        };
        assert_eq!(
            read()
                .entries
                .iter()
                .map(|entry| &*entry.value)
                .collect::<String>(),
            "12345"
        );
        let last = read().entry("port").unwrap().location.clone();
        last.disable().unwrap();
        assert_eq!(
            (read().number("port"), read().disabled),
            (Some(4), vec![last])
        );
    }
}
