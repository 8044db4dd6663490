//! Formats a notification for each chat service, within its size limit and with markup and mentions escaped.

use super::compose::{Notification, shortened};
use serde_json::{Value, json};
use systole_config::{Webhook, WebhookFormat};

/// Bytes of text. Slack and older Mattermosts split at 4000 characters, Telegram refuses more than 4096, and ntfy makes an
/// attachment of more.
const USUAL: usize = 3900;
const DISCORD: usize = 2000;
/// A zero-width space, which breaks up a mention where the service has no escape.
const ZERO_WIDTH: char = '\u{200b}';

/// One POST.
#[derive(Debug)]
pub struct Payload {
    pub url: String,
    pub headers: Vec<String>,
    pub body: String,
}

/// Builds the request in the webhook's format.
pub fn payload(hook: &Webhook, notice: &Notification) -> Payload {
    let title = notice.title.as_str();
    let details = notice.details();
    match hook.format {
        WebhookFormat::Json => json(hook, &json!(notice)),
        WebhookFormat::Slack => {
            let text = notice.text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
            json(hook, &json!({ "text": shortened(&text, USUAL), "mrkdwn": false }))
        }
        WebhookFormat::Mattermost => {
            // An @ inside a word, as in a mail address or unit name, is not a mention.
            let text = markdown(notice).replace(" @", &format!(" @{ZERO_WIDTH}"));
            whole(hook, notice, [("text", json!(shortened(&text, USUAL)))])
        }
        WebhookFormat::Teams => {
            let card = json!({ "contentType": "application/vnd.microsoft.card.adaptive", "content": card(notice) });
            whole(hook, notice, [("type", json!("message")), ("summary", json!(title)), ("attachments", json!([card]))])
        }
        WebhookFormat::GoogleChat => {
            // Google Chat has no escapes, and rejects unknown fields.
            let plain = |text: &str| text.replace('`', "'").replace('<', &format!("<{ZERO_WIDTH}"));
            let details = shortened(&plain(details), USUAL);
            json(hook, &json!({ "text": format!("{}\n```\n{details}\n```", plain(title)) }))
        }
        WebhookFormat::Discord => discord(hook.clone(), notice),
        WebhookFormat::Telegram => telegram(hook.clone(), notice),
        WebhookFormat::Ntfy => {
            let mut headers = vec!["Content-Type: text/plain; charset=utf-8".to_owned(), format!("Title: {title}")];
            if notice.urgent && !["priority", "prio", "p"].iter().any(|name| hook.has(name)) {
                headers.push("Priority: urgent".to_owned());
            }
            Payload { url: hook.url(), headers, body: shortened(details, USUAL) }
        }
        WebhookFormat::Gotify => {
            // The Gotify app plays a sound from priority 4, and vibrates from 8.
            let priority = if notice.urgent { 8 } else { 5 };
            whole(hook, notice, [("message", json!(details)), ("priority", json!(priority))])
        }
    }
}

fn json(hook: &Webhook, body: &Value) -> Payload {
    Payload { url: hook.url(), headers: vec!["Content-Type: application/json".to_owned()], body: body.to_string() }
}

/// Adds fields to the generic JSON payload, because a URL that looks like this service's may lead to a user's own
/// program.
fn whole<const N: usize>(hook: &Webhook, notice: &Notification, fields: [(&str, Value); N]) -> Payload {
    let mut body = json!(notice);
    for (name, value) in fields {
        body[name] = value;
    }
    json(hook, &body)
}

fn markdown(notice: &Notification) -> String {
    let escaped = |text: &str| -> String {
        text.chars().flat_map(|c| "\\*_~`|[]<>$".contains(c).then_some('\\').into_iter().chain([c])).collect()
    };
    format!("**{}**\n\n{}", escaped(&notice.title), escaped(notice.details()))
}

/// An Adaptive Card. A `TextRun` is its only text that is not read as Markdown.
fn card(notice: &Notification) -> Value {
    let block = |run: Value, spacing| json!({ "type": "RichTextBlock", "spacing": spacing, "inlines": [run] });
    let color = if notice.urgent { "attention" } else { "default" };
    let title = json!({ "type": "TextRun", "text": notice.title, "weight": "bolder", "color": color });
    let mut body = vec![block(title, "none")];
    for line in shortened(notice.details(), USUAL).lines().filter(|line| !line.is_empty()) {
        let spacing = if line.starts_with(' ') { "none" } else { "medium" };
        body.push(block(json!({ "type": "TextRun", "text": line.trim() }), spacing));
    }
    json!({ "type": "AdaptiveCard", "version": "1.2", "body": body })
}

fn discord(mut hook: Webhook, notice: &Notification) -> Payload {
    hook.path = hook.path.trim_end_matches("/slack").to_owned();
    // Without `wait`, Discord returns 204 even for a message that it drops.
    if !hook.has("wait") {
        hook.query.push("wait=true".to_owned());
    }
    json(&hook, &json!({ "content": shortened(&markdown(notice), DISCORD), "allowed_mentions": { "parse": [] } }))
}

/// Builds a form from the text and the URL's query parameters, which identify the chat.
fn telegram(mut hook: Webhook, notice: &Notification) -> Payload {
    let mut form = std::mem::take(&mut hook.query);
    // URLs copied from examples contain both. With a parse mode, a single underscore gets the message rejected.
    form.retain(|pair| !pair.starts_with("text=") && !pair.starts_with("parse_mode="));
    let encoded =
        |byte: u8| if byte.is_ascii_alphanumeric() { char::from(byte).into() } else { format!("%{byte:02X}") };
    form.push(format!("text={}", shortened(&notice.text, USUAL).bytes().map(encoded).collect::<String>()));
    let headers = vec!["Content-Type: application/x-www-form-urlencoded".to_owned()];
    Payload { url: hook.url(), headers, body: form.join("&") }
}
