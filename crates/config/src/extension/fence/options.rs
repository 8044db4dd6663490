//! The `name=value` words of a fence line, with quotes and `@FILE`. A fault is told by its number, as any word may be a secret.
//! Not here: which names there are (fence.rs, http.rs).

use super::device::Value;

/// In the order of the line; names are in small letters.
#[derive(Debug, Default)]
pub(super) struct Options(pub Vec<(String, Value)>);

impl Options {
    /// `text` is the rest of the line. A `#` that begins a word begins a remark.
    pub fn read(text: &str) -> Result<Options, String> {
        let (mut all, mut rest) = (Vec::new(), text.trim_start());
        while !rest.is_empty() && !rest.starts_with('#') {
            let (option, behind) = one(rest).map_err(|why| format!("option {} {why}", all.len() + 1))?;
            all.push(option);
            rest = behind.trim_start();
        }
        Ok(Options(all))
    }

    pub fn take_all(&mut self, name: &str) -> Vec<Value> {
        self.0.extract_if(.., |(known, _)| known == name).map(|(_, value)| value).collect()
    }

    pub fn take(&mut self, name: &str) -> Result<Option<Value>, String> {
        let mut all = self.take_all(name);
        if all.len() > 1 { Err(format!("`{name}=` is given twice")) } else { Ok(all.pop()) }
    }

    /// One that is no secret.
    pub fn take_text(&mut self, name: &str) -> Result<Option<String>, String> {
        match self.take(name)? {
            Some(Value::File(_)) => Err(format!("`{name}=` is written without `@`")),
            Some(Value::Text(text)) => Ok(Some(text)),
            None => Ok(None),
        }
    }
}

/// The first option, and what follows it.
fn one(text: &str) -> Result<((String, Value), &str), &'static str> {
    let end = |text: &str| text.find([' ', '\t']).unwrap_or(text.len());
    let is_name = |name: &str| !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || "_-".contains(c));
    let Some((name, rest)) = text.split_once('=').filter(|(name, _)| is_name(name)) else {
        return Err(match &text[..end(text)] {
            "\\" => "is a `\\`, but a device has one line",
            _ => "is not NAME=VALUE; a value with blanks stands in quotes: NAME=\"TWO WORDS\"",
        });
    };
    let bare = rest.split_at(end(rest));
    let (value, behind) = match rest.chars().next() {
        Some(quote @ ('"' | '\'')) => match rest[1..].split_once(quote) {
            Some((inside, behind)) if end(behind) == 0 => (inside, behind),
            // `expect="output":false`
            Some((inside, _)) if inside.len() < bare.0.len() => bare,
            _ => return Err("has a quote that does not end with its value"),
        },
        Some('\u{2018}'..='\u{201f}' | '\u{ab}') => return Err("has the quotes of a word processor; write plain ones"),
        _ => bare,
    };
    let value = match value.strip_prefix('@') {
        Some(path) if path.starts_with('/') => Value::File(path.into()),
        Some(_) => return Err("needs a whole path behind `@`; a value that begins with `@` belongs into a file"),
        None if value.is_empty() => return Err("has no value; no blank follows the `=`"),
        None => Value::Text(value.to_owned()),
    };
    Ok(((name.to_ascii_lowercase(), value), behind))
}
