//! Warns about logrotate rules for mirrored files. The machine's timer also runs them on the
//! standby, where the mirror undoes each rotation.

use glob::{MatchOptions, Pattern};
use std::path::{Path, PathBuf};
use systole_config::{Configuration, Diagnostic, FileKind, Severity};
use systole_io::files;
use systole_protocol::text::clean;

const CODE: &str = "logrotate-in-mirror";
/// The directives that begin a shell script.
const SCRIPTS: [&str; 5] = [
    "firstaction",
    "lastaction",
    "postrotate",
    "preremove",
    "prerotate",
];
/// logrotate ignores the files of an included directory that have these endings.
const IGNORED: [&str; 13] = [
    "~",
    ",v",
    ".bak",
    ".disabled",
    ".dpkg-bak",
    ".dpkg-del",
    ".dpkg-dist",
    ".dpkg-new",
    ".dpkg-old",
    ".dpkg-tmp",
    ".swp",
    ".ucf-dist",
    ".ucf-old",
];

/// A mirrored directory, and the mirror's `exclude=`.
struct MirroredTree<'a> {
    root: &'a Path,
    exclude: &'a str,
}

impl MirroredTree<'_> {
    /// Whether rotating the logs that match a pattern would change mirrored files.
    fn is_changed_by(&self, pattern: &str) -> bool {
        let mut parts = Path::new(pattern).iter();
        for name in self.root {
            let part = parts.next().unwrap_or_default();
            if !matches(&part.to_string_lossy(), Path::new(name)) {
                return false;
            }
        }
        if parts.clone().next().is_none() {
            return false;
        }

        let log = self.root.join(parts.as_path());
        !self.excludes(&log) || !self.excludes(&log.with_added_extension("1"))
    }

    fn excludes(&self, path: &Path) -> bool {
        self.exclude.split_terminator(',').any(|pattern| {
            let prefix = if pattern.starts_with('/') { "" } else { "/**/" };
            let pattern = format!("{prefix}{}", pattern.trim_end_matches('/'));
            path.ancestors()
                .take_while(|path| *path != self.root)
                .any(|path| matches(&pattern, path))
        })
    }
}

fn matches(pattern: &str, path: &Path) -> bool {
    let options = MatchOptions {
        require_literal_separator: true,
        ..MatchOptions::new()
    };
    Pattern::new(pattern).is_ok_and(|pattern| pattern.matches_path_with(path, options))
}

/// Returns a warning for each file that has such a rule.
pub fn findings(configuration: &Configuration) -> Vec<Diagnostic> {
    let resources = configuration
        .groups
        .iter()
        .flat_map(|group| &group.resources);
    let mut trees = Vec::new();
    for mirror in resources.filter(|resource| resource.is_mirror) {
        trees.extend(mirror.arguments.iter().map(|directory| MirroredTree {
            root: Path::new(directory),
            exclude: mirror.options.exclude.as_deref().unwrap_or_default(),
        }));
    }
    if trees.is_empty() {
        return Vec::new();
    }

    let haresources = configuration.directory.join("haresources");
    let diagnostic = |severity, text: String| {
        Diagnostic::of_file(
            severity,
            CODE,
            FileKind::Haresources,
            &haresources,
            clean(&text, 1000),
        )
    };
    match warnings(Path::new("/etc"), &trees) {
        Ok(texts) => texts
            .into_iter()
            .map(|text| diagnostic(Severity::Warning, text))
            .collect(),
        Err(error) => vec![diagnostic(
            Severity::Note,
            format!("logrotate's rules were not checked: {error}"),
        )],
    }
}

fn warnings(etc: &Path, trees: &[MirroredTree]) -> files::Result<Vec<String>> {
    let mut warnings = Vec::new();
    for file in rule_files(etc)? {
        let bytes = files::read(&file)?.unwrap_or_default();
        let text = String::from_utf8_lossy(&bytes);
        let is_mirrored = |pattern: &&str| trees.iter().any(|tree| tree.is_changed_by(pattern));
        if let Some(pattern) = patterns(&text).into_iter().find(is_mirrored) {
            warnings.push(format!(
                "{} rotates {pattern}, which is mirrored. The mirror undoes each rotation on the standby. \
                 Run this rule only on the active node, or add the logs to exclude= (see Logs in mirror.md)",
                file.display()
            ));
        }
    }
    Ok(warnings)
}

/// Returns the files that the machine's timer reads.
fn rule_files(etc: &Path) -> files::Result<Vec<PathBuf>> {
    let mut found = vec![etc.join("logrotate.conf")];
    for file in files::list(etc.join("logrotate.d"))?.unwrap_or_default() {
        let is_ignored = IGNORED
            .iter()
            .any(|ending| file.to_string_lossy().ends_with(ending));
        if !is_ignored && files::metadata(&file)?.is_some_and(|found| found.is_file()) {
            found.push(file);
        }
    }
    Ok(found)
}

/// Returns the paths that rules begin with. Outside scripts, only their lines begin with a slash or a quote.
fn patterns(text: &str) -> Vec<&str> {
    let mut patterns = Vec::new();
    let mut is_script = false;
    for line in text.lines().map(str::trim) {
        if is_script || SCRIPTS.contains(&line) {
            is_script = line != "endscript";
            continue;
        }
        if !line.starts_with(['/', '"', '\'']) {
            continue;
        }

        let paths = line.split('{').next().unwrap_or(line);
        for (index, part) in paths.split(['"', '\'']).enumerate() {
            let is_quoted = index % 2 == 1;
            if is_quoted {
                patterns.push(part);
            } else {
                patterns.extend(part.split_whitespace());
            }
        }
    }
    patterns
}

#[cfg(test)]
#[test]
fn rules_for_mirrored_logs_are_found_unless_the_logs_are_excluded() -> anyhow::Result<()> {
    for (name, rule, exclude, count) in [
        ("site", "/var/www/log/*.log {\n daily\n}", "", 1),
        ("site", "/var/log/a.log\n/var/*/app.log{\n}", "", 1),
        (
            "site",
            "/var/log/a.log \"/var/www/my site/a.log\"\n{\n}",
            "",
            1,
        ),
        ("site", "/var/www/log/*.log {\n}", "*.log", 1),
        ("site", "/var/www/log/*.log {\n}", "*.tmp,/var/www/log/*", 0),
        ("site", "/var/www/log/*.log {\n}", "log", 0),
        (
            "site",
            "/var/www2/a.log /var/* {\n}\n# /var/www/a.log",
            "",
            0,
        ),
        (
            "site",
            "/var/log/a {\n postrotate\n /var/www/reopen\n endscript\n}",
            "",
            0,
        ),
        ("site.dpkg-old", "/var/www/log/*.log {\n}", "", 0),
    ] {
        let etc = tempfile::tempdir()?;
        std::fs::create_dir(etc.path().join("logrotate.d"))?;
        std::fs::write(etc.path().join("logrotate.d").join(name), rule)?;
        let tree = MirroredTree {
            root: Path::new("/var/www/"),
            exclude,
        };
        assert_eq!(
            warnings(etc.path(), &[tree])?.len(),
            count,
            "{rule} {exclude}"
        );
    }
    Ok(())
}
