//! Renders a diagnostic as text, with its source line highlighted.

use annotate_snippets::{AnnotationKind, Group, Level, Renderer, Snippet};
use systole_config::{Diagnostic, Severity};

/// Renders a diagnostic without colours.
pub fn render(diagnostic: &Diagnostic) -> String {
    render_with(diagnostic, &Renderer::plain())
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
