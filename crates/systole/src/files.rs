//! By which files a daemon starts: those of its directory, and where one of them is wrong, those by which it ran last. A service that
//! people count on does not stay down for a typing error that nobody saw until the next boot.
//! Not here: what is right (systole-config), keeping the accepted ones (state/accepted.rs).

pub mod keys;

use crate::machine::surroundings;
use crate::paths::Paths;
use crate::state::accepted;
use keys::wire_keys;
use std::path::Path;
use systole_config::{Configuration, Diagnostic, FileKind, Severity, SourceFile, Sources, Unreadable};
use systole_wire::Keys;

/// What a daemon starts by.
pub struct Files {
    pub configuration: Configuration,
    pub keys: Keys,
    pub sources: Sources,
    /// Why it is not by those of its directory, and what to do.
    pub instead: Option<String>,
}

/// What came of looking: the findings are those of the directory, whatever is started by.
pub struct Looked {
    pub found: Vec<Diagnostic>,
    pub files: Result<Files, LoadError>,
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
pub fn look(paths: &Paths) -> Looked {
    let sources = surroundings::sources(paths);
    let (found, files) = try_these(paths, sources.clone());
    // An administrator who removed all three files wants no node here.
    let begun = paths.config_dir.is_some() || paths.nothing_written().is_none();
    let files = files.or_else(|why| {
        if !begun {
            return Err(why);
        }
        let error = |found: &&Diagnostic| found.severity == Severity::Error;
        let wrong = |kinds: &[FileKind]| found.iter().filter(error).any(|found| kinds.contains(&found.file));
        // The one names the nodes of the other.
        let lines = wrong(&[FileKind::HaCf, FileKind::Haresources]);
        let keys = wrong(&[FileKind::Authkeys]) || !lines;
        let older = |wrong: bool, name, file| if wrong { as_accepted(paths, name, file) } else { Some(file) };
        let older = || {
            Some(Sources {
                ha_cf: older(lines, "ha.cf", sources.ha_cf)?,
                haresources: older(lines, "haresources", sources.haresources)?,
                authkeys: older(keys, "authkeys", sources.authkeys)?,
            })
        };
        let instead = instead(&found, &why, paths);
        let files = older().and_then(|older| try_these(paths, older).1.ok());
        files.map(|files| Files { instead: Some(instead), ..files }).ok_or(why)
    });
    Looked { found, files }
}

fn try_these(paths: &Paths, sources: Sources) -> (Vec<Diagnostic>, Result<Files, LoadError>) {
    let reading = systole_config::read(&sources, &surroundings::around(paths, &sources));
    let files = match (reading.configuration, reading.authkeys) {
        (Some(configuration), Some(authkeys)) => wire_keys(&authkeys)
            .map(|keys| Files { configuration, keys, sources, instead: None })
            .map_err(LoadError::Keys),
        _ => Err(LoadError::Invalid { hint: offer_to_fix(&reading.diagnostics) }),
    };
    (reading.diagnostics, files)
}

/// A sentence to append. Nothing for a missing file or right, where it cannot help.
pub fn offer_to_fix(found: &[Diagnostic]) -> &'static str {
    let unread = found.iter().any(|found| matches!(found.code, "file-missing" | "file-unreadable"));
    if unread { "" } else { " `systole check --fix` can fix most errors." }
}

type Source = Result<SourceFile, Unreadable>;

/// The accepted text, as if it stood in the file: its place matters, too.
fn as_accepted(paths: &Paths, name: &str, file: Source) -> Option<Source> {
    let text = accepted::text(&paths.state_dir, name)?;
    let path = file.map_or_else(|unreadable| unreadable.path, |file| file.path);
    Some(Ok(SourceFile { path, text: text.into(), mode: 0o600, uid: rustix::process::geteuid().as_raw() }))
}

/// The explanation for the administrator.
fn instead(found: &[Diagnostic], why: &LoadError, paths: &Paths) -> String {
    let errors: Vec<&Diagnostic> = found.iter().filter(|found| found.severity == Severity::Error).collect();
    // What is missing in a file mostly stands in a line that is misspelt.
    let Some(first) = errors.iter().find(|error| error.place.is_some()).or(errors.first()) else {
        return format!("this node uses its last valid keys: {why}. Fix authkeys, then run: systole reload");
    };
    let place = |path: &Path| match &first.place {
        Some(place) => format!("error in line {} of {}: ", place.line, path.display()),
        None => String::new(),
    };
    let cure = match (&first.suggestion, first.notes.first()) {
        (Some(lines), _) => format!(" (write: {})", lines.replace('\n', " and ")),
        (None, Some(note)) => format!(" ({note})"),
        (None, None) if first.label.is_empty() => String::new(),
        (None, None) => format!(" ({})", first.label),
    };
    let more = match errors.len() {
        1 => String::new(),
        all => format!("; `systole check` shows {} more", all - 1),
    };
    format!(
        "this node uses its last valid configuration ({}) instead of the one in {}: {}{}{cure}{more}. Fix that, \
         then run: systole reload",
        accepted::directory(&paths.state_dir).display(),
        paths.config().display(),
        place(&first.path),
        first.message,
    )
}
