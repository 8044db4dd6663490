//! Keeps passwords out of the diagnostics that a starting daemon logs.

use crate::diagnostics::render;
use systole_config::{Diagnostic, redact_line};
use systole_host::redact;

/// Renders a diagnostic for the log, which more users can read than the configuration. A line that
/// may hold a secret is only named.
pub fn render_for_log(diagnostic: &Diagnostic) -> String {
    let is_secret = |text: &str| redact_line(text) != text.replace('\t', " ");
    let mut shown = diagnostic.clone();
    if let Some(location) = shown.location.take_if(|place| is_secret(&place.text)) {
        shown.suggestion = None;
        let note = format!("this is line {}; `systole check` shows it", location.line);
        shown.notes.push(note);
    }
    redact::resources_in(&render(&shown))
}

#[cfg(test)]
#[test]
fn the_log_quotes_no_line_with_a_password() {
    use systole_config::{FileKind, Severity, SourceLocation};

    let rendered = |line: &str| {
        let path = std::path::Path::new("haresources");
        let mut warning =
            Diagnostic::of_file(Severity::Warning, "odd", FileKind::Haresources, path, "odd");
        warning.location = Some(SourceLocation {
            line: 7,
            column: 1,
            span: 0..5,
            text: line.to_owned(),
            marked: 0..5,
        });
        render_for_log(&warning)
    };
    assert!(rendered("alpha db::port=1").contains("db::port=1"));
    let hidden = rendered("alpha db::password=hunter2");
    assert!(hidden.contains("line 7") && !hidden.contains("hunter2"));
}
