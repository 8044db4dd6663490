//! One line of a PostgreSQL configuration file.

/// Parses `name [=] value`. Returns `None` for a comment, an empty line or an unfinished string.
pub fn assignment(line: &str) -> Option<(&str, String)> {
    let line = line.trim_start();
    let end = line
        .find(|c: char| !c.is_alphanumeric() && c != '_' && c != '.')
        .filter(|end| *end > 0)?;
    let (name, rest) = line.split_at(end);
    let rest = rest.trim_start();
    let rest = rest.strip_prefix('=').unwrap_or(rest).trim_start();
    let Some(quoted) = rest.strip_prefix('\'') else {
        return Some((
            name,
            rest.split('#')
                .next()?
                .split_whitespace()
                .next()?
                .to_owned(),
        ));
    };
    Some((name, unquote(quoted)?))
}

/// Decodes a string up to its closing quote.
fn unquote(quoted: &str) -> Option<String> {
    let is_octal = |byte: &u8| matches!(byte, b'0'..=b'7');
    let mut value = Vec::new();
    let mut bytes = quoted.bytes().peekable();
    loop {
        value.push(match bytes.next()? {
            b'\'' if bytes.next_if_eq(&b'\'').is_none() => break,
            b'\\' => match bytes.next()? {
                b'b' => 0x08,
                b'f' => 0x0c,
                b'n' => b'\n',
                b'r' => b'\r',
                b't' => b'\t',
                first if is_octal(&first) => {
                    let digits = std::iter::from_fn(|| bytes.next_if(is_octal)).take(2);
                    digits.fold(first - b'0', |code, digit| (code << 3) | (digit - b'0'))
                }
                other => other,
            },
            other => other,
        });
    }
    Some(String::from_utf8_lossy(&value).into_owned())
}

/// Parses a decimal, octal or hexadecimal number, and rounds a fraction.
pub fn integer(value: &str) -> Option<u64> {
    let text = value.trim().to_ascii_lowercase();
    let text = text.strip_prefix('+').unwrap_or(&text);
    if let Some(digits) = text.strip_prefix("0x") {
        return u64::from_str_radix(digits, 16).ok();
    }
    if text.contains(['.', 'e']) {
        let number: f64 = text.parse().ok().filter(|number| *number >= 0.0)?;
        return Some(number.round_ties_even() as u64);
    }
    u64::from_str_radix(text, if text.starts_with('0') { 8 } else { 10 }).ok()
}

/// Quotes and escapes a value for `postgresql.conf`.
pub fn quote(value: &str) -> String {
    format!(
        "'{}'",
        value
            .replace('\\', "\\\\")
            .replace('\'', "''")
            .replace('\n', "\\n")
    )
}
