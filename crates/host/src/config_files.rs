//! Loads the configuration for a daemon. If it has errors, the last valid one is used, so that a
//! typo which goes unnoticed until the next boot causes no outage. See state/accepted.rs for the
//! saved copies.

pub mod copies;
pub mod keys;
pub mod own_addresses;

use crate::machine::host_facts;
use crate::paths::Paths;
use crate::state::accepted;
use keys::wire_keys;
use std::path::Path;
use systole_config::{
    ConfigSources, Configuration, Diagnostic, FileKind, HostFacts, ParseResult, Severity,
    SourceFile, UnreadableFile,
};
use systole_wire::KeyRing;

/// A valid configuration with its keys and source files.
#[derive(Debug)]
pub struct LoadedConfig {
    pub configuration: Configuration,
    pub keys: KeyRing,
    pub sources: ConfigSources,
    /// Set if the last valid configuration is used as a fallback: the reason and the fix.
    pub fallback_reason: Option<String>,
}

/// The result of loading the configuration. The diagnostics describe the current files, even if the
/// last valid ones are used instead.
#[derive(Debug)]
pub struct LoadOutcome {
    pub diagnostics: Vec<Diagnostic>,
    pub files: Result<LoadedConfig, LoadError>,
}

/// Why the configuration cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    #[error("configuration error.{hint}")]
    Invalid { hint: &'static str },
    #[error(transparent)]
    Keys(systole_wire::KeysError),
}

/// Loads the configuration, and falls back to the last valid one if it has errors.
pub fn load(paths: &Paths) -> LoadOutcome {
    let sources = host_facts::sources(paths);
    let (found, files) = parse_sources(paths, sources.clone());
    // Do not fall back to the saved configuration if all three files were removed: the
    // administrator wants no node here.
    let is_configured = paths.config_dir.is_some() || paths.missing_configuration().is_none();
    let files = files.or_else(|why| {
        if !is_configured {
            return Err(why);
        }
        let error = |found: &&Diagnostic| found.severity == Severity::Error;
        let wrong = |kinds: &[FileKind]| {
            found
                .iter()
                .filter(error)
                .any(|found| kinds.contains(&found.file))
        };
        // haresources refers to the nodes in ha.cf, so the two files fall back together.
        let settings = wrong(&[FileKind::HaCf, FileKind::Haresources]);
        let keys = wrong(&[FileKind::Authkeys]) || !settings;
        let older = |wrong: bool, name, file| {
            if wrong {
                as_accepted(paths, name, file)
            } else {
                Some(file)
            }
        };
        let older = || {
            Some(ConfigSources {
                ha_cf: older(settings, "ha.cf", sources.ha_cf)?,
                haresources: older(settings, "haresources", sources.haresources)?,
                authkeys: older(keys, "authkeys", sources.authkeys)?,
            })
        };
        let fallback_reason = explain_fallback(&found, &why, paths);
        let files = older().and_then(|older| parse_sources(paths, older).1.ok());
        files
            .map(|files| LoadedConfig {
                fallback_reason: Some(fallback_reason),
                ..files
            })
            .ok_or(why)
    });
    LoadOutcome {
        diagnostics: found,
        files,
    }
}

/// Loads ha.cf and haresources as the previous daemon ran them, with the current keys. Returns `None`
/// if it has saved no valid copy.
pub fn load_unchanged(paths: &Paths) -> Option<LoadOutcome> {
    let current = host_facts::sources(paths);
    let sources = ConfigSources {
        ha_cf: as_accepted(paths, "ha.cf", current.ha_cf)?,
        haresources: as_accepted(paths, "haresources", current.haresources)?,
        authkeys: current.authkeys,
    };
    let (diagnostics, files) = parse_sources(paths, sources);
    files.is_ok().then_some(LoadOutcome { diagnostics, files })
}

/// Parses the files as a daemon on this node would.
pub fn read(paths: &Paths, sources: &ConfigSources, facts: &HostFacts) -> ParseResult {
    let mut parsed = systole_config::read(sources, facts);
    let Some(configuration) = &parsed.configuration else {
        return parsed;
    };

    let warnings = own_addresses::warnings(configuration, &facts.interfaces, &paths.state_dir);
    parsed.diagnostics.extend(warnings);
    parsed
}

fn parse_sources(
    paths: &Paths,
    sources: ConfigSources,
) -> (Vec<Diagnostic>, Result<LoadedConfig, LoadError>) {
    let reading = read(paths, &sources, &host_facts::gather_facts(paths, &sources));
    let files = match (reading.configuration, reading.authkeys) {
        (Some(configuration), Some(authkeys)) => wire_keys(&authkeys)
            .map(|keys| LoadedConfig {
                configuration,
                keys,
                sources,
                fallback_reason: None,
            })
            .map_err(LoadError::Keys),
        _ => Err(LoadError::Invalid {
            hint: offer_to_fix(&reading.diagnostics),
        }),
    };
    (reading.diagnostics, files)
}

/// Returns a hint to append to an error. Empty if a file is missing or unreadable, which `--fix`
/// cannot repair.
pub fn offer_to_fix(found: &[Diagnostic]) -> &'static str {
    let unread = found
        .iter()
        .any(|found| matches!(found.code, "file-missing" | "file-unreadable"));
    if unread {
        ""
    } else {
        " `systole check --fix` can fix most errors."
    }
}

type Source = Result<SourceFile, UnreadableFile>;

/// Returns the last valid content of a file under the original path, because the path affects how
/// it is interpreted.
fn as_accepted(paths: &Paths, name: &str, file: Source) -> Option<Source> {
    let text = accepted::text(&paths.state_dir, name)?;
    let path = file.map_or_else(|unreadable| unreadable.path, |file| file.path);
    Some(Ok(SourceFile {
        path,
        text: text.into(),
        mode: 0o600,
        uid: rustix::process::geteuid().as_raw(),
    }))
}

/// Explains to the operator why the node uses its last valid configuration instead of the current
/// files.
fn explain_fallback(found: &[Diagnostic], why: &LoadError, paths: &Paths) -> String {
    let errors: Vec<&Diagnostic> = found
        .iter()
        .filter(|found| found.severity == Severity::Error)
        .collect();
    // Prefer an error with a line number: a missing directive is usually caused by a misspelt line.
    let Some(first) = errors
        .iter()
        .find(|error| error.location.is_some())
        .or(errors.first())
    else {
        return format!(
            "this node uses its last valid keys: {why}. Fix authkeys, then run: systole reload"
        );
    };
    let location = |path: &Path| match &first.location {
        Some(location) => format!("error in line {} of {}: ", location.line, path.display()),
        None => String::new(),
    };
    let advice = match (&first.suggestion, first.notes.first()) {
        (Some(settings), _) => format!(" (write: {})", settings.replace('\n', " and ")),
        (None, Some(note)) => format!(" ({note})"),
        (None, None) if first.label.is_empty() => String::new(),
        (None, None) => format!(" ({})", first.label),
    };
    let more = match errors.len() {
        1 => String::new(),
        all => format!("; `systole check` shows {} more", all - 1),
    };
    format!(
        "this node uses its last valid configuration ({}) instead of the one in {}: {}{}{advice}{more}. Fix that, \
         then run: systole reload",
        accepted::directory(&paths.state_dir).display(),
        paths.config().display(),
        location(&first.path),
        first.message,
    )
}
