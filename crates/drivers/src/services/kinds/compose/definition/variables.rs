//! Reads `.env` files, and expands their variables in the paths of a Compose file.

use std::collections::BTreeMap;
use std::path::Path;

/// The home directory with which Compose runs.
pub const HOME: &str = "/root";

/// The variables of a project.
#[derive(Clone)]
pub struct Variables(BTreeMap<String, String>);

impl Variables {
    /// Returns the environment of `docker compose` in this directory.
    pub fn of_command(directory: &Path) -> Variables {
        Variables(BTreeMap::from([
            ("HOME".to_owned(), HOME.to_owned()),
            ("PWD".to_owned(), directory.display().to_string()),
        ]))
    }

    /// Adds the variables of a file, except for those that were set before it.
    pub fn add_file(&mut self, text: &str) {
        let earlier = self.clone();
        for line in text.lines().map(str::trim) {
            let line = line.strip_prefix("export ").unwrap_or(line);
            let Some((name, value)) = line.split_once(['=', ':']) else {
                continue;
            };
            if earlier.0.contains_key(name.trim()) {
                continue;
            }

            let value = value.trim();
            let value = match value.chars().next() {
                Some(quote @ ('"' | '\'')) => value.split(quote).nth(1),
                _ => value.split(" #").next().map(str::trim_end),
            };
            let value = value.unwrap_or_default();
            let expanded = self.expand(value).unwrap_or_else(|| value.to_owned());
            self.0.insert(name.trim().to_owned(), expanded);
        }
    }

    /// Returns a value that is not empty.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.0
            .get(name)
            .map(String::as_str)
            .filter(|value| !value.is_empty())
    }

    /// Expands `$NAME` and `${NAME}`, also with a default. Returns `None` for nested and other forms.
    pub fn expand(&self, mut text: &str) -> Option<String> {
        let mut expanded = String::new();
        while let Some((before, rest)) = text.split_once('$') {
            let (expression, after) = match rest.strip_prefix('{') {
                Some(braced) => braced.split_once('}')?,
                None => split_name(rest),
            };
            let (name, modifier) = split_name(expression);
            if name.is_empty() || modifier.contains('$') {
                return None;
            }

            let value = match modifier.strip_prefix(':') {
                Some(_) => self.get(name),
                None => self.0.get(name).map(String::as_str),
            };
            let default = match modifier.trim_start_matches(':').split_at_checked(1) {
                Some(("-", default)) => default,
                None | Some(("?", _)) => "",
                Some(_) => return None,
            };
            expanded.extend([before, value.unwrap_or(default)]);
            text = after;
        }
        Some(expanded + text)
    }
}

fn split_name(text: &str) -> (&str, &str) {
    let end = text.find(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_');
    text.split_at(end.unwrap_or(text.len()))
}

#[cfg(test)]
#[test]
fn variables_are_expanded_as_compose_does() {
    let mut variables = Variables::of_command(Path::new("/srv"));
    variables.add_file("A=old\nexport A='a b' # c\r\nB = $PWD/b # c\nEMPTY=\n# C=c\nPWD=/\n");
    variables.add_file("B=later\n");
    for (text, expected) in [
        ("$A/${B}", Some("a b//srv/b")),
        ("${C:-x}${EMPTY:-y}${EMPTY-z}$C", Some("xy")),
        ("${A:?missing}", Some("a b")),
        ("${C:-${A}}", None),
        ("${A", None),
    ] {
        assert_eq!(variables.expand(text).as_deref(), expected, "{text}");
    }
}
