//! Keeps passwords out of messages that more users can read than the configuration.

use systole_config::redact_line;

/// Hides the passwords of each resource that a message quotes.
pub fn resources_in(message: &str) -> String {
    let mut shown = String::new();
    for piece in message.split_inclusive(char::is_whitespace) {
        let word = piece.trim_end();
        if word.contains("::") {
            shown += &redact_line(word);
            shown += &piece[word.len()..];
        } else {
            shown += piece;
        }
    }
    shown
}

#[cfg(test)]
#[test]
fn only_the_arguments_of_resources_are_hidden() {
    let shown = resources_in("fence db::token=hunter2 fails;\nsee https://example.org/");
    assert!(shown.starts_with("fence db::token=(hidden"), "{shown}");
    assert!(shown.ends_with(" fails;\nsee https://example.org/"));
}
