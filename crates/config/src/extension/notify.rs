//! Parses `#@ notify`: the email addresses and webhooks that receive notifications.

mod hook;

pub use hook::{Webhook, WebhookFormat};

use crate::diagnostic::{Diagnostic, Severity, SourceText};
use crate::syntax::tokens::SettingToken;
use crate::syntax::words::SourceWord;
use serde::{Deserialize, Serialize};
use std::fmt;

/// The maximum number of recipients on one line.
const RECIPIENTS_MAX: usize = 16;

/// A recipient of notifications.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum NotifyTarget {
    Mail(String),
    Hook(Webhook),
}

impl fmt::Display for NotifyTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            NotifyTarget::Mail(address) => f.write_str(address),
            NotifyTarget::Hook(hook) => hook.fmt(f),
        }
    }
}

/// Parses the recipients of one line. Reports errors and returns `None` if any recipient is
/// invalid.
pub(super) fn ha_cf(
    source: SourceText<'_>,
    word: &SourceWord,
    values: &[SettingToken],
    users: &[String],
    found: &mut Vec<Diagnostic>,
) -> Option<Vec<NotifyTarget>> {
    let example = "for example: #@ notify ops@example.org https://chat.example.org/hook";
    if values.is_empty() || values.len() > RECIPIENTS_MAX {
        let message = format!("`#@ notify` needs 1 to {RECIPIENTS_MAX} recipients");
        found.push(
            source
                .at_masked(Severity::Error, "missing-value", &word.span, message)
                .note(example),
        );
        return None;
    }
    let mut all = Vec::new();
    let values: Vec<RecipientText> = values.iter().flat_map(items_of).collect();
    for (number, value) in (1..).zip(&values) {
        // Any recipient may contain a secret, so hide them all and identify the invalid one by its
        // position.
        let report = |severity, message: String| {
            source
                .at_masked(severity, "bad-value", &word.span, message)
                .label(format!("recipient {number}"))
        };
        if value.has_doubtful_comma {
            let warning = report(
                Severity::Warning,
                "the text after the comma is treated as part of the webhook URL".to_owned(),
            );
            found.push(
                warning.note("add a space after the comma. If the comma belongs to the URL, put the URL in quotes"),
            );
        }
        match parse_recipient(&value.text) {
            Ok(recipient) => {
                found.extend(
                    delivery_warning(&recipient, users).map(|why| report(Severity::Warning, why)),
                );
                all.push(recipient);
            }
            Err(why) => found.push(
                report(
                    Severity::Error,
                    format!("invalid recipient in `#@ notify`: {why}"),
                )
                .note(example),
            ),
        }
    }
    (all.len() == values.len()).then_some(all)
}

/// An unparsed recipient.
struct RecipientText {
    text: String,
    /// The text is a URL with a comma that may have been meant as a separator.
    has_doubtful_comma: bool,
}

/// Splits a token into recipients. A recipient never contains a space, so spaces separate even
/// inside quotes.
fn items_of(token: &SettingToken) -> Vec<RecipientText> {
    let words = token
        .word
        .text
        .split_whitespace()
        .map(|word| word.trim_end_matches([',', ';']));
    words
        .flat_map(|word| split_at_commas(word, token.is_quoted()))
        .collect()
}

/// Splits a word at the commas between receivers. The login, path and query of a URL can have
/// commas of their own.
fn split_at_commas(text: &str, is_quoted: bool) -> Vec<RecipientText> {
    let mut all: Vec<RecipientText> = Vec::new();
    for piece in text.split(',') {
        let is_address = piece.contains(['@', ':']) && parse_recipient(piece).is_ok();
        let url = all
            .last()
            .and_then(|last| last.text.split_once("://"))
            .map(|(_, url)| url);
        let in_path = url.is_some_and(|url| url.contains('/') && !url.contains('?'));
        let separates = url.is_none() || in_path && is_address && !is_quoted;
        match all.last_mut() {
            Some(last) if !separates => {
                last.text.extend([",", piece]);
                last.has_doubtful_comma |= (in_path || is_address) && !is_quoted;
            }
            _ => all.push(RecipientText {
                text: piece.to_owned(),
                has_doubtful_comma: false,
            }),
        }
    }
    all
}

fn parse_recipient(word: &str) -> Result<NotifyTarget, &'static str> {
    let Some((scheme, rest)) = word.split_once(':') else {
        return mail(word);
    };
    let hook = |url| Webhook::parse(url).ok_or("expected a webhook URL such as https://HOST/PATH");
    if let Some((name, url)) = word.split_once(['=', '+', ':'])
        && let Some(format) = WebhookFormat::named(name)
    {
        let hook = hook(url).or(Err(
            "the webhook format must be followed by a full URL, as in ntfy=https://HOST/TOPIC",
        ))?;
        return Ok(NotifyTarget::Hook(Webhook { format, ..hook }));
    }
    match scheme.to_ascii_lowercase().as_str() {
        "http" | "https" => hook(word).map(NotifyTarget::Hook),
        "mailto" => mail(rest),
        named if named.contains('=') => Err(
            "unknown webhook format; use slack, mattermost, teams, googlechat, discord, telegram, ntfy, \
                 gotify or json",
        ),
        _ => {
            Err("expected an email address, or a webhook URL that starts with http:// or https://")
        }
    }
}

/// Returns why notifications are unlikely to reach this recipient. This is only a warning, because
/// released versions accept such lines.
fn delivery_warning(recipient: &NotifyTarget, users: &[String]) -> Option<String> {
    match recipient {
        NotifyTarget::Hook(hook) => {
            Some(format!("{hook} will reject every notification: the URL must have the form {}", hook.incomplete()?))
        }
        NotifyTarget::Mail(user) if user.starts_with('\'') || user.ends_with('\'') => Some(
            "the quotes are treated as part of this address; remove them, and separate recipients with spaces"
                .to_owned(),
        ),
        NotifyTarget::Mail(user) if user.contains('.') && !user.contains('@') && !users.contains(user) => Some(
            "this recipient is not an email address, a webhook URL or a local user; is `@` or `https://` missing?"
                .to_owned(),
        ),
        NotifyTarget::Mail(user) => {
            let name = user.trim_end_matches('=');
            WebhookFormat::named(name)?;
            Some(format!(
                "`{user}` is treated as a local mail recipient. To select a webhook format, omit the space: \
                 {name}=https://..."
            ))
        }
    }
}

fn mail(word: &str) -> Result<NotifyTarget, &'static str> {
    let (user, host) = word.rsplit_once('@').unwrap_or((word, "localhost"));
    let plain = |c: char| !c.is_control() && !c.is_whitespace() && !"<>()[]\",;:\\/@".contains(c);
    if user.is_empty() || host.is_empty() || !user.chars().chain(host.chars()).all(plain) {
        return Err("expected an email address (NAME@HOST) or a local user name");
    }
    Ok(NotifyTarget::Mail(word.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_receiver_is_known_by_its_form_and_shown_without_its_secret() {
        for (word, shown) in [
            ("root", "root"),
            ("ops@example.org", "ops@example.org"),
            ("mailto:ops@example.org", "ops@example.org"),
            (
                "https://chat.example.org/services/T0/secret",
                "https://chat.example.org",
            ),
            (
                "HTTP://me:pass@10.0.0.1:8080?key=secret",
                "HTTP://10.0.0.1:8080",
            ),
        ] {
            assert_eq!(
                parse_recipient(word).map(|recipient| recipient.to_string()),
                Ok(shown.to_owned()),
                "{word}"
            );
        }
        for word in [
            "",
            "@example.org",
            "a@",
            "a@b@c",
            "ftp://x/y",
            "https://",
            "https:///path",
            "https://x/\"y",
            "a/b",
        ] {
            assert!(
                parse_recipient(word).is_err(),
                "{word}: {:?}",
                parse_recipient(word)
            );
        }
    }

    #[test]
    fn the_format_comes_from_the_address_or_from_a_word() {
        use WebhookFormat::*;
        for (word, format) in [
            ("https://hooks.slack.com/services/T0/B0/x", Slack),
            ("https://hooks.slack.com/triggers/T0/1/x", Json),
            (
                "https://chat.example.org/hooks/abcdefghijklmnopqrstuvwxy1",
                Mattermost,
            ),
            ("https://chat.example.org/hooks/deploy", Json),
            (
                "https://prod-1.westus.logic.azure.com:443/workflows/x?sp=%2Frun&sig=x",
                Teams,
            ),
            (
                "https://x.environment.api.powerplatform.com:443/powerautomate/x",
                Teams,
            ),
            (
                "https://chat.googleapis.com/v1/spaces/x/messages?key=x&token=x",
                GoogleChat,
            ),
            ("https://Discord.com/api/webhooks/1/x", Discord),
            ("https://notdiscord.com/api/webhooks/1/x", Json),
            (
                "https://api.telegram.org/bot1:x/sendMessage?chat_id=-1",
                Telegram,
            ),
            ("https://me:pass@ntfy.sh/x", Ntfy),
            ("https://ntfy.sh/x?template=yes", Json),
            ("https://push.example.org/message?token=x", Gotify),
            ("Google-Chat=http://[::1]:80/x?a=b", GoogleChat),
            ("ntfy:https://push.example.org/x", Ntfy),
            ("json=https://ntfy.sh/x", Json),
        ] {
            let read = parse_recipient(word);
            let right = |hook: &Webhook| hook.format == format && word.ends_with(&hook.url());
            assert!(
                matches!(&read, Ok(NotifyTarget::Hook(hook)) if right(hook)),
                "{word}: {read:?}"
            );
            assert_eq!(read.map(|read| delivery_warning(&read, &[])), Ok(None));
        }
        assert_eq!(
            parse_recipient("slack+ops@example.org"),
            Ok(NotifyTarget::Mail("slack+ops@example.org".into()))
        );
        let unknown = parse_recipient("slak=https://x/y")
            .err()
            .unwrap_or_default();
        assert!(
            WebhookFormat::ALL
                .iter()
                .all(|(name, _)| unknown.contains(name)),
            "{unknown}"
        );
    }

    #[test]
    fn half_an_address_is_a_warning_without_its_secret() {
        for word in [
            "https://api.telegram.org/botsecret/sendMessage",
            "gotify=https://x/secret",
            "https://ntfy.sh/",
            "ntfy",
        ] {
            let warning = parse_recipient(word)
                .ok()
                .and_then(|read| delivery_warning(&read, &[]));
            assert!(
                warning.is_some_and(|warning| !warning.contains("secret")),
                "{word}"
            );
        }
    }

    #[test]
    fn no_diagnostic_shows_a_hook() {
        let text = b"#@ notify https://x/secret gotify=https://x/secret ftp://x/secret";
        let source = SourceText {
            file: crate::diagnostic::FileKind::HaCf,
            path: "ha.cf".as_ref(),
            text,
        };
        let line =
            crate::syntax::words::lines(text).find_map(crate::syntax::tokens::ExtensionLine::of);
        let mut found = Vec::new();
        assert_eq!(
            line.map(|line| ha_cf(
                source,
                &line.tokens[0].word,
                &line.tokens[1..],
                &[],
                &mut found
            )),
            Some(None)
        );
        assert!(
            found.len() == 2 && !format!("{found:?}").contains("secret"),
            "{found:?}"
        );
    }
}
