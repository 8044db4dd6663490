//! Formats a mail so that its text cannot inject headers or recipients.

use base64::{Engine, engine::general_purpose::STANDARD};
use std::hash::{BuildHasher, RandomState};
use systole_protocol::time::LocalTimestamp;

/// The bytes per RFC 2047 encoded word, which keeps it below the limit of 75 characters.
const ENCODED: usize = 39;
/// SMTP refuses lines of more than 998 bytes.
const LINE: usize = 900;

/// `user@domain`, or a name alone, which is a mailbox of this machine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MailAddress(String);

impl MailAddress {
    /// Parses exactly one address. Returns `None` for anything else.
    pub fn parse(word: &str) -> Option<MailAddress> {
        let (user, domain) = word.rsplit_once('@').unwrap_or((word, "localhost"));
        let plain = |c: char| {
            c.is_ascii_alphanumeric() || (!c.is_ascii() && !c.is_control() && !c.is_whitespace())
        };
        let name = |c: char| plain(c) || "!#$%&'*+-/=?^_`{|}~.".contains(c);
        let host = |c: char| plain(c) || "-.[]:_".contains(c);
        let good = !user.is_empty()
            && !domain.is_empty()
            && user.chars().all(name)
            && domain.chars().all(host);
        good.then(|| MailAddress(format!("{user}@{domain}")))
    }

    /// Returns the address as `user@domain`.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

/// A mail ready to be sent.
#[derive(Debug)]
pub struct MailMessage {
    pub from: MailAddress,
    pub to: Vec<MailAddress>,
    /// Headers and body, each line ended by CR LF.
    pub text: String,
}

impl MailMessage {
    /// Formats a mail. `name` is the sender's display name, and `now` is Unix time in seconds.
    pub fn new(
        name: &str,
        from: MailAddress,
        to: Vec<MailAddress>,
        subject: &str,
        body: &str,
        now: i64,
    ) -> MailMessage {
        let name = match encode_header(name) {
            plain if plain == name => {
                format!("\"{}\"", name.replace('\\', "\\\\").replace('"', "\\\""))
            }
            encoded => encoded,
        };
        let recipients: Vec<&str> = to.iter().map(MailAddress::as_str).collect();
        let unique = RandomState::new().hash_one(subject);
        let host = from.as_str().rsplit('@').next().unwrap_or_default();
        let mut text = format!(
            "Date: {}\r\nFrom: {name} <{}>\r\nTo: {}\r\nSubject: {}\r\nMIME-Version: 1.0\r\n\
             Message-ID: <{unique:016x}.systole@{host}>\r\nAuto-Submitted: auto-generated\r\n\
             Content-Type: text/plain; charset=utf-8\r\n",
            LocalTimestamp::at(now.unsigned_abs().saturating_mul(1000)).mail(),
            from.as_str(),
            recipients.join(",\r\n "),
            encode_header(subject)
        );
        if body.is_ascii() && body.lines().all(|line| line.len() < LINE) {
            text.push_str("Content-Transfer-Encoding: 7bit\r\n\r\n");
            body.lines().for_each(|line| text.extend([line, "\r\n"]));
        } else {
            text.push_str("Content-Transfer-Encoding: base64\r\n\r\n");
            for line in body.as_bytes().chunks(54) {
                text.extend([&STANDARD.encode(line), "\r\n"]);
            }
        }
        MailMessage { from, to, text }
    }
}

/// Returns a header value unchanged if it is plain ASCII, otherwise as RFC 2047 encoded words.
fn encode_header(text: &str) -> String {
    let plain = |c: char| c == ' ' || c.is_ascii_graphic();
    if text.chars().all(plain) && !text.contains("=?") && text.len() < LINE {
        return text.to_owned();
    }
    let mut pieces = vec![String::new()];
    for c in text.chars().map(|c| if c.is_control() { ' ' } else { c }) {
        match pieces.last_mut() {
            Some(last) if last.len() + c.len_utf8() <= ENCODED => last.push(c),
            _ => pieces.push(c.into()),
        }
    }
    let encoded: Vec<String> = pieces
        .iter()
        .map(|piece| format!("=?utf-8?B?{}?=", STANDARD.encode(piece)))
        .collect();
    encoded.join("\r\n ")
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn letter(subject: &str, body: &str) -> String {
        let to = vec![
            MailAddress::parse("root").unwrap(),
            MailAddress::parse("ops@example.org").unwrap(),
        ];
        MailMessage::new(
            "Systole on alpha",
            MailAddress::parse("root@alpha").unwrap(),
            to,
            subject,
            body,
            0,
        )
        .text
    }

    #[test]
    fn plain_words_stay_readable() {
        let text = letter("Web site: started on alpha", "One line.\n");
        assert!(
            text.contains("\r\nFrom: \"Systole on alpha\" <root@alpha>\r\n"),
            "{text}"
        );
        assert!(
            text.contains("\r\nTo: root@localhost,\r\n ops@example.org\r\n"),
            "{text}"
        );
        assert!(
            text.contains("\r\nSubject: Web site: started on alpha\r\n"),
            "{text}"
        );
        assert!(text.ends_with("\r\n\r\nOne line.\r\n"), "{text}");
    }

    #[test]
    fn a_strict_server_finds_short_lines_and_an_id_that_is_new() {
        let [one, other] = [(); 2].map(|()| letter("news", &"long ".repeat(300)));
        assert!(
            one.contains("\r\nMessage-ID: <")
                && one.contains("@alpha>\r\nAuto-Submitted")
                && one != other,
            "{one}"
        );
        assert!(one.lines().all(|line| line.len() < 998), "{one}");
    }

    #[test]
    fn non_ascii_text_round_trips() {
        let subject = "Grappe de Liège, hébergée à Besançon: démarrée sur le serveur 日本語";
        let text = letter(subject, "Démarré.\n");
        assert!(
            text.is_ascii() && text.lines().all(|line| line.len() <= 76),
            "{text}"
        );
        let from = text
            .split_once("Subject: ")
            .unwrap()
            .1
            .split_once("\r\nMIME")
            .unwrap()
            .0;
        let pieces = from.split("\r\n ").map(|word| {
            word.strip_prefix("=?utf-8?B?")
                .unwrap()
                .strip_suffix("?=")
                .unwrap()
        });
        let bytes: Vec<u8> = pieces
            .flat_map(|piece| STANDARD.decode(piece).unwrap())
            .collect();
        assert_eq!(String::from_utf8(bytes).unwrap(), subject);
        let body = text.rsplit_once("\r\n\r\n").unwrap().1.trim_end();
        assert_eq!(STANDARD.decode(body).unwrap(), "Démarré.\n".as_bytes());
    }

    #[test]
    fn text_cannot_inject_headers_or_recipients() {
        let text = letter("news\r\nBcc: all@example.org\r\n\r\nhello", "x\n");
        assert!(!text.contains("\nBcc") && !text.contains("hello"), "{text}");
        for word in [
            "",
            "@",
            "a@",
            "@b",
            "a b",
            "a,b",
            "a@b\r\nBcc:c",
            "<a@b>",
            "a@b>",
            "a;b@c",
            "\"a\"@b",
        ] {
            assert_eq!(MailAddress::parse(word), None, "{word:?}");
        }
    }
}
