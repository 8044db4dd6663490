//! Parses S3 credentials in the formats that providers and tools export.

use serde_json::Value;

const QUOTES: [char; 2] = ['"', '\''];
const SEPARATORS: [char; 3] = [',', ';', '\t'];

/// Extracts S3 credentials as `ACCESS:SECRET`. Accepts JSON, lines of named values, a CSV file with a
/// header, or the bare access key followed by the secret key.
pub fn credentials(text: &[u8]) -> Option<String> {
    let text = systole_config::plain_text(text)?;
    if let Ok(json @ Value::Object(_)) = serde_json::from_str(&text) {
        return by_name(strings_in(&json).into_iter());
    }

    let lines: Vec<&str> = text
        .lines()
        .map(str::trim)
        .filter(|line| !line.trim_matches(SEPARATORS).is_empty() && !line.starts_with(['#', '[']))
        .collect();
    let settings = lines
        .iter()
        .filter(|line| !line.starts_with(';'))
        .filter_map(|line| line.split_once(['=', ':']));
    // A spreadsheet may put a title above the header.
    let columns = || match lines[..] {
        [.., header, row] => by_name(header.split(SEPARATORS).zip(row.split(SEPARATORS))),
        _ => None,
    };
    by_name(settings)
        .or_else(columns)
        .or_else(|| by_position(&lines))
}

/// Returns the name and value of each string, at any depth.
fn strings_in(json: &Value) -> Vec<(&str, &str)> {
    let mut strings = Vec::new();
    for (name, value) in json.as_object().into_iter().flatten() {
        match value {
            Value::String(text) => strings.push((name.as_str(), text.as_str())),
            other => strings.extend(strings_in(other)),
        }
    }
    strings
}

/// Removes the quotes of a value, and a separator after them.
fn unquoted(value: &str) -> &str {
    let inside = value.trim_start_matches(QUOTES);
    match inside.split_once(QUOTES) {
        Some((quoted, "," | ";")) if inside != value => quoted,
        _ => inside.trim_end_matches(QUOTES),
    }
}

/// Finds the keys by field name. Each must occur once, to avoid guessing among several profiles.
fn by_name<'a>(fields: impl Iterator<Item = (&'a str, &'a str)>) -> Option<String> {
    let mut access = Vec::new();
    let mut secret = Vec::new();
    for (name, value) in fields {
        let name = name
            .to_ascii_lowercase()
            .replace(|letter: char| !letter.is_ascii_alphabetic(), "");
        let ends_in = |endings: &[&str]| endings.iter().any(|ending| name.ends_with(ending));
        let value = value
            .split_whitespace()
            .next()
            .map(unquoted)
            .filter(|value| !value.is_empty());
        if ends_in(&["secret", "secretkey", "secretaccesskey", "applicationkey"]) {
            secret.extend(value);
        } else if ends_in(&["accesskey", "keyid"]) {
            access.extend(value);
        }
    }
    let ([access], [secret]) = (&access[..], &secret[..]) else {
        return None;
    };
    Some(format!("{access}:{secret}"))
}

fn by_position(lines: &[&str]) -> Option<String> {
    let values = lines.iter().map(|line| {
        line.split_once('=')
            .filter(|(name, _)| name.to_lowercase().contains("aws_"))
            .map_or(*line, |(_, value)| value)
    });
    let keys: Vec<&str> = values
        .flat_map(|value| value.split([' ', '\t', ':', '"', '\'']))
        .filter(|key| !key.is_empty())
        .collect();
    (keys.len() == 2).then(|| keys.join(":"))
}

#[cfg(test)]
#[test]
fn keys_are_found_by_their_names() {
    for text in [
        "aws_secret_access_key = s/#,+=\naws_access_key_id = AK\n",
        "[default]\nregion = eu-west-1\naws_access_key_id = AK\naws_secret_access_key = s/#,+=\n",
        "; access_key=old\naccess_key=AK\nsecret_key=s/#,+=\n",
        "{\"url\":\"http://a\",\"accessKey\":\"AK\",\"secretKey\":\"s/#,+=\"}",
        "{\n\"AccessKey\": {\n\"AccessKeyId\": \"AK\",\n\"SecretAccessKey\": \"s/#,+=\",\n\"a\": 1\n}\n}\n",
        "\"AccessKeyId\": \"AK\",\n\"SecretAccessKey\": \"s/#,+=\",\n",
        "access_key=AK\nsecret_key=s/#,+= # of the pair\n",
        "export AWS_SECRET_ACCESS_KEY='s/#,+='\nexport AWS_ACCESS_KEY_ID=\"AK\"\n",
    ] {
        assert_eq!(
            credentials(text.as_bytes()).as_deref(),
            Some("AK:s/#,+="),
            "{text}"
        );
    }
    for csv in [
        "\u{feff}User name,Access key ID,Secret access key\r\nha,AK,s/+=\r\n",
        "Access key ID\tSecret access key\nAK\ts/+=\n",
        "sep=;\nAccess key ID;Secret access key\n\"AK\";\"s/+=\"\n;\n",
    ] {
        assert_eq!(
            credentials(csv.as_bytes()).as_deref(),
            Some("AK:s/+="),
            "{csv}"
        );
    }
    assert_eq!(
        credentials(b"Access key ID,Secret access key\nA,s\nB,t\n"),
        None
    );
    assert_eq!(
        credentials(b"[a]\naccess_key=A\nsecret_key=s\n[b]\naccess_key=B\nsecret_key=t\n"),
        None
    );
}
