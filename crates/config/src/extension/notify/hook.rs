//! A web hook: its address, and the format that the service behind it reads.
//! Not here: the formats themselves (systole, hands/notices/payload.rs).

use serde::{Deserialize, Serialize};
use std::fmt;

/// What a web hook is sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum HookFormat {
    /// The whole notice, for programs.
    Json,
    Slack,
    Mattermost,
    Teams,
    GoogleChat,
    Discord,
    Telegram,
    Ntfy,
    Gotify,
}

impl HookFormat {
    /// Each with the word that chooses it: `ntfy=https://...`.
    pub const ALL: [(&str, HookFormat); 9] = [
        ("slack", HookFormat::Slack),
        ("mattermost", HookFormat::Mattermost),
        ("teams", HookFormat::Teams),
        ("googlechat", HookFormat::GoogleChat),
        ("discord", HookFormat::Discord),
        ("telegram", HookFormat::Telegram),
        ("ntfy", HookFormat::Ntfy),
        ("gotify", HookFormat::Gotify),
        ("json", HookFormat::Json),
    ];

    pub(super) fn named(word: &str) -> Option<HookFormat> {
        let word = word.replace(['-', '_'], "");
        Self::ALL.into_iter().find_map(|(name, format)| name.eq_ignore_ascii_case(&word).then_some(format))
    }
}

/// Path and query are secrets: anybody who knows them can write there.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hook {
    pub format: HookFormat,
    /// Scheme, user, host and port.
    pub server: String,
    pub path: String,
    /// The `name=value` pairs behind the question mark, as they were written.
    pub query: Vec<String>,
}

impl Hook {
    /// The format is the one that the address shows. `None` for anything but an address of HTTP.
    pub fn parse(url: &str) -> Option<Hook> {
        let (scheme, rest) = url.split('#').next()?.split_once("://")?;
        let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
        let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        let plain = url.chars().all(|c| !c.is_control() && !matches!(c, '"' | '\\' | '<' | '>' | '{' | '}'));
        let known = matches!(scheme.to_ascii_lowercase().as_str(), "http" | "https");
        let (server, query) =
            (format!("{scheme}://{authority}"), query.split_terminator('&').map(Into::into).collect());
        let hook = Hook { format: HookFormat::Json, server, path: path.to_owned(), query };
        (plain && known && !authority.is_empty()).then(|| Hook { format: hook.guess(), ..hook })
    }

    /// The whole address, with its secrets.
    pub fn url(&self) -> String {
        let mark = if self.query.is_empty() { "" } else { "?" };
        format!("{}{}{mark}{}", self.server, self.path, self.query.join("&"))
    }

    /// Does the query set this parameter?
    pub fn has(&self, name: &str) -> bool {
        self.query.iter().filter_map(|pair| pair.split_once('=')).any(|(key, value)| key == name && !value.is_empty())
    }

    /// The form of a whole address, where the service is sure to refuse this one.
    pub(super) fn incomplete(&self) -> Option<&'static str> {
        let path = self.path.trim_end_matches('/').to_ascii_lowercase();
        match self.format {
            HookFormat::Telegram if !path.ends_with("/sendmessage") || !self.has("chat_id") => {
                Some("https://api.telegram.org/botTOKEN/sendMessage?chat_id=NUMBER")
            }
            HookFormat::Gotify if !path.ends_with("/message") || !self.has("token") => {
                Some("https://HOST/message?token=TOKEN")
            }
            HookFormat::Ntfy if path.is_empty() => Some("https://HOST/TOPIC"),
            _ => None,
        }
    }

    fn host_and_port(&self) -> &str {
        self.server.rsplit(['@', '/']).next().unwrap_or_default()
    }

    fn guess(&self) -> HookFormat {
        let host = format!(".{}", self.host_and_port().split(':').next().unwrap_or_default().to_ascii_lowercase());
        let under = |domains: &[&str]| domains.iter().any(|domain| host.ends_with(domain));
        let is_mattermost_id = |id: &str| id.len() == 26 && id.bytes().all(|byte| byte.is_ascii_alphanumeric());
        match self.path.as_str() {
            // Slack's workflows and ntfy's templates pick their own fields out of any JSON.
            path if under(&[".slack.com", ".slack-gov.com"]) && path.starts_with("/services/") => HookFormat::Slack,
            _ if host.starts_with(".ntfy.") && !self.has("template") && !self.has("tpl") => HookFormat::Ntfy,
            _ if under(&[".logic.azure.com", ".api.powerplatform.com"]) => HookFormat::Teams,
            _ if under(&[".chat.googleapis.com"]) => HookFormat::GoogleChat,
            _ if under(&[".discord.com", ".discordapp.com"]) => HookFormat::Discord,
            _ if under(&[".api.telegram.org"]) => HookFormat::Telegram,
            path if path.rsplit_once("/hooks/").is_some_and(|(_, id)| is_mattermost_id(id)) => HookFormat::Mattermost,
            path if path.ends_with("/message") && self.has("token") => HookFormat::Gotify,
            _ => HookFormat::Json,
        }
    }
}

impl fmt::Display for Hook {
    /// Without its secrets.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}", self.server.split(':').next().unwrap_or_default(), self.host_and_port())
    }
}
