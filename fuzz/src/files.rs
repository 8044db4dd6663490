//! Fuzzes one configuration file while the other two are valid. Parsing must not panic or reveal a secret, must yield a
//! configuration or an error, and must give valid positions. Fixing must be idempotent.

#[path = "../../crates/config/tests/common/mod.rs"]
mod common;

use crate::render::render;
use common::{GOOD_AUTHKEYS, GOOD_HA_CF, GOOD_HARESOURCES, nico, sources};
use systole_config::{Configuration, Diagnostic, FileKind, Fixed, Reading, Severity, Sources, fix, read};

/// A marker secret that appears in no message text.
const SECRET: &str = "S3CR3T";
/// The limit of 2,000 diagnostics per file, plus a margin for cross-file checks.
const FINDINGS_MAX: usize = 3 * 2050;

/// Fuzzes ha.cf.
pub fn ha_cf(data: &[u8]) {
    check(&sources(data, GOOD_HARESOURCES.as_bytes(), GOOD_AUTHKEYS.as_bytes()));
}

/// Fuzzes haresources.
pub fn haresources(data: &[u8]) {
    check(&sources(GOOD_HA_CF.as_bytes(), data, GOOD_AUTHKEYS.as_bytes()));
}

/// Fuzzes authkeys.
pub fn authkeys(data: &[u8]) {
    let (reading, fixed) = check(&sources(GOOD_HA_CF.as_bytes(), GOOD_HARESOURCES.as_bytes(), data));
    assert!(!format!("{reading:?}{fixed:?}").contains(SECRET), "a secret is shown");
    assert!(!reading.diagnostics.iter().any(|d| render(d).contains(SECRET)), "a secret is shown");
}

fn check(files: &Sources) -> (Reading, Fixed) {
    let reading = read(files, &nico());
    let sound = reading.count(Severity::Error) == 0;
    assert_eq!((reading.configuration.is_some(), reading.authkeys.is_some()), (sound, sound));
    assert!(reading.diagnostics.len() <= FINDINGS_MAX, "{} findings", reading.diagnostics.len());
    // Positions refer to the text after its encoding and line endings are normalised.
    let plain = files.plain();
    reading.diagnostics.iter().for_each(|found| place(&plain, found));
    if let Some(configuration) = &reading.configuration {
        let json = serde_json::to_string(configuration).expect("a configuration is JSON");
        assert_eq!(serde_json::from_str::<Configuration>(&json).expect("the JSON round-trips"), *configuration);
    }
    let once = fix(files, &nico());
    let twice = fix(&once.sources, &nico());
    assert!(twice.files.is_empty() && twice.chmod.is_empty(), "fixing is not idempotent: {once:?} {twice:?}");
    (reading, once)
}

/// Checks that a diagnostic renders safely and points inside its file.
fn place(files: &Sources, found: &Diagnostic) {
    let shown = render(found);
    assert!(!shown.chars().any(|c| c.is_control() && !matches!(c, '\n' | '\t')), "{shown:?}");
    let Some(place) = &found.place else { return };
    let text = text(files, found.file);
    assert!(text.get(place.span.clone()).is_some(), "{found:?}");
    assert!((1..=text.split(|b| *b == b'\n').count()).contains(&place.line), "{found:?}");
    assert!((1..=text.len() + 1).contains(&place.column), "{found:?}");
    assert!(place.text.get(place.marked.clone()).is_some(), "{found:?}");
}

fn text(files: &Sources, kind: FileKind) -> &[u8] {
    let file = match kind {
        FileKind::HaCf => &files.ha_cf,
        FileKind::Haresources => &files.haresources,
        FileKind::Authkeys => &files.authkeys,
    };
    file.as_ref().map(|file| &file.text[..]).unwrap_or_default()
}
