//! Renders a diagnostic as text, with its source line highlighted.

use annotate_snippets::{AnnotationKind, Group, Level, Renderer, Snippet};
use systole_config::{Diagnostic, Severity, redact_line};

/// Renders a diagnostic without colours.
pub fn render(diagnostic: &Diagnostic) -> String {
    render_with(diagnostic, &Renderer::plain())
}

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
    systole_host::redact::resources_in(&render(&shown))
}

/// Renders a diagnostic in the style of `renderer`.
pub fn render_with(diagnostic: &Diagnostic, renderer: &Renderer) -> String {
    let level = match diagnostic.severity {
        Severity::Error => Level::ERROR,
        Severity::Warning => Level::WARNING,
        Severity::Note => Level::NOTE,
    };
    let title = level.primary_title(&diagnostic.message).id(diagnostic.code);
    let path = diagnostic.path.display().to_string();
    let mut group: Group<'_> = match &diagnostic.location {
        Some(location) => {
            let mark = AnnotationKind::Primary.span(location.marked.clone());
            let mark = if diagnostic.label.is_empty() {
                mark
            } else {
                mark.label(&diagnostic.label)
            };
            title.element(
                Snippet::source(&location.text)
                    .line_start(location.line)
                    .path(path)
                    .annotation(mark),
            )
        }
        None => title.element(annotate_snippets::Origin::path(path)),
    };
    for note in &diagnostic.notes {
        group = group.element(Level::NOTE.message(note));
    }
    if let Some(lines) = &diagnostic.suggestion {
        group = group.element(Level::HELP.message(format!("write: {lines}")));
    }
    renderer.render(&[group])
}

#[cfg(test)]
#[test]
fn the_log_quotes_no_line_with_a_password() {
    use systole_config::{FileKind, SourceLocation};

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
