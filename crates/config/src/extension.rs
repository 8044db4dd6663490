//! Parses `#@` settings, which Heartbeat ignores as comments. A line that starts with `#@?` is
//! skipped if it is not understood. The parser of each file applies the results.

pub mod accept;
mod client_route;
pub mod fence;
pub(crate) mod literal;
pub(crate) mod mistyped;
mod name;
mod node_check;
pub mod notify;
mod services;
pub mod table;
pub mod web;
pub mod witness;

pub(crate) use services::{ResourceOverrides, ServiceDefaults};

use crate::client_route::ClientRoute;
use crate::diagnostic::{Diagnostic, Severity, SourceText};
use crate::duration;
use crate::profile::TimingProfile;
use crate::service_options::hook::GroupHook;
use crate::service_options::node_check::NodeCheck;
use crate::service_options::{self, CheckSpec};
use crate::suggest::nearest;
use crate::syntax::tokens::ExtensionLine;
use crate::syntax::words::{SourceWord, Spanned};
use std::net::SocketAddr;
use std::ops::Range;
use std::path::PathBuf;
use std::time::Duration;
use systole_types::{ArpProbeMode, FastDead, RetryLimit};
use table::SettingScope;

/// A parsed `#@` setting of haresources. It applies to the preceding group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum GroupOption {
    /// `name=web`: the display name.
    Name(String),
    /// `route=`, with its options.
    Route(Box<Spanned<ClientRoute>>),
    /// `retries=2/5m`: the restart limit.
    Retries(RetryLimit),
    /// `warm=yes`: whether the group's services run on every node.
    Warm(Spanned<bool>),
    /// `follow=http://127.0.0.1:8008/primary`: the group runs on the node where this check
    /// succeeds.
    Follow(Spanned<CheckSpec>),
    /// `needs=` or `prefers=`, with its options.
    Check(Box<Spanned<NodeCheck>>),
    /// `hook=/PATH`: the program to call when the role of a node changes.
    Hook(PathBuf),
    /// A hook with options, of which a group can have several.
    HookWithOptions(Spanned<GroupHook>),
    /// `priorities=110,100`: the priority of each node, which failing checks lower.
    Priorities(Spanned<Vec<u16>>),
    /// `nodes=a,b,c`: the allowed nodes, in order of preference.
    Nodes(Spanned<String>),
    /// `RESOURCE: monitor=15s ...`: options for one resource.
    Overrides(Box<ResourceOverrides>),
}

/// A parsed `#@` setting of ha.cf.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum HaCfSetting {
    /// `probe on|off|warn`: whether to send an ARP probe before failing over from an unreachable
    /// node.
    Probe(ArpProbeMode),
    /// `expire on|off`: whether service addresses expire unless they are refreshed.
    Expire(bool),
    /// `apply allow|deny`: whether `systole apply` may change this node.
    Apply(bool),
    /// `fastdead off|auto|TIME`: whether a node may be declared dead before deadtime, and the
    /// minimum timeout.
    FastDead(FastDead),
    /// `outside on|off`: whether to probe neighbours to find out which node is still reachable.
    Outside(bool),
    /// `profile tutorial|default|fast|fastest`: the preset of timeouts.
    Profile(Spanned<TimingProfile>),
    /// `ping gateway`: the router of the default route is a ping node.
    PingGateway(SourceWord),
    /// `web ADDRESS:PORT`: the listen addresses of the status page; empty for `off`.
    Web(Vec<SocketAddr>),
    /// `notify RECIPIENT...`: the recipients of notifications.
    Notify(Vec<notify::NotifyTarget>),
    /// `accept KEY...`: the findings that the operator accepts.
    Accept(Vec<String>),
    /// `witness NAME|STORE`: the third vote of a two-node cluster.
    Witness(Spanned<witness::WitnessConfig>),
    /// `fence NODE KIND NAME=VALUE...`: a fence device for that node.
    Fence(Box<fence::FenceLine>),
    /// `monitor`, `timeout`, `retries`, `stop-fail`: defaults for all services.
    Services(Box<ServiceDefaults>),
}

const ACCEPT: &str = "accept";
const PING: &str = "ping";
const WEB: &str = "web";
const NOTIFY: &str = "notify";
const WITNESS: &str = "witness";
const FENCE: &str = "fence";
const PROFILE: &str = "profile";
const FASTDEAD: &str = "fastdead";
/// The settings of ha.cf that have a single value, so that a second line overrides the first.
const SINGLE_VALUED: [&str; 9] = [
    PROFILE,
    FASTDEAD,
    "outside",
    "probe",
    "expire",
    "apply",
    "monitor",
    "retries",
    "stop-fail",
];
const FASTDEAD_MIN: Duration = Duration::from_millis(50);

/// Returns the name and the word of each value in a line of ha.cf that a later one would override.
pub(crate) fn single_values(line: &ExtensionLine) -> Vec<(&'static str, &SourceWord)> {
    let mut words = line.tokens.iter().map(|token| &token.word);
    let Some(first) = words.next() else {
        return Vec::new();
    };
    if let Some(name) = SINGLE_VALUED.into_iter().find(|name| *name == first.text) {
        return vec![(name, first)];
    }

    let mut timeouts = Vec::new();
    for word in words {
        let name = match (first.text.as_str(), word.text.split_once('=')) {
            ("timeout", Some(("start", _))) => "timeout start=",
            ("timeout", Some(("stop", _))) => "timeout stop=",
            ("timeout", Some(("monitor", _))) => "timeout monitor=",
            _ => continue,
        };
        timeouts.push((name, word));
    }
    timeouts
}

/// Parses a `#@` line of ha.cf. An unknown setting is an error, or a note after `#@?`. `users`
/// lists the local mail recipients.
pub(crate) fn ha_cf(
    source: SourceText<'_>,
    line: &ExtensionLine,
    users: &[String],
    found: &mut Vec<Diagnostic>,
) -> Option<HaCfSetting> {
    let optional = line.optional;
    let words = line.words();
    let Some((word, values)) = words.split_first() else {
        found.push(
            source
                .at(
                    Severity::Error,
                    "empty-extension",
                    &line.marker,
                    "missing setting name after `#@`",
                )
                .label("empty setting"),
        );
        return None;
    };
    if let Some(known) = table::find(SettingScope::Services, &word.text) {
        return services::ha_cf(source, known, word, values, found)
            .map(|defaults| HaCfSetting::Services(Box::new(defaults)));
    }
    let Some(known) = table::find(SettingScope::HaCf, &word.text) else {
        let known: Vec<&str> = table::names(SettingScope::HaCf)
            .chain(table::names(SettingScope::Services))
            .collect();
        let diagnostic = unknown(source, word, optional).note(format!(
            "valid `#@` settings in ha.cf: {}",
            known.join(", ")
        ));
        found.push(match nearest(&word.text, known) {
            Some(near) if !optional => diagnostic.label(format!("did you mean `{near}`?")),
            _ => diagnostic,
        });
        return None;
    };
    match known.name {
        ACCEPT => {
            return Some(HaCfSetting::Accept(accept::ha_cf(
                source, word, values, found,
            )));
        }
        WEB => return web::ha_cf(source, values, found).map(HaCfSetting::Web),
        WITNESS => return witness::ha_cf(source, word, values, found).map(HaCfSetting::Witness),
        FENCE => {
            return fence::ha_cf(source, word, &line.tokens[1..], found)
                .map(|fence_line| HaCfSetting::Fence(fence_line.into()));
        }
        // `#@ notify` followed by nothing but a comment is only a warning: released versions accept
        // it, because they read the comment as recipients.
        NOTIFY if values.is_empty() && !line.comment.is_empty() => {
            found.push(source.at_masked(
                Severity::Warning,
                "missing-value",
                &word.span,
                "`#@ notify` has no recipient",
            ));
            return None;
        }
        NOTIFY => {
            return notify::ha_cf(source, word, &line.tokens[1..], users, found)
                .map(HaCfSetting::Notify);
        }
        _ => {}
    }
    if let Some(time) = values
        .first()
        .filter(|v| known.name == FASTDEAD && v.text.starts_with(|c: char| c.is_ascii_digit()))
    {
        return floor(source, time, values, found);
    }
    let value = one_of(source, (word, values), known.values, found)?;
    choice(source, (known.name, value), &words, found)
}

/// Converts a validated name and keyword value into a setting.
fn choice(
    source: SourceText<'_>,
    setting: (&str, &str),
    words: &[SourceWord],
    found: &mut Vec<Diagnostic>,
) -> Option<HaCfSetting> {
    let (word, values) = words.split_first()?;
    let less_protected = |what: &str| {
        source.at(
            Severity::Note,
            "less-protected",
            &word.span,
            what.to_owned(),
        )
    };
    match setting {
        ("probe", "warn") => {
            found.push(less_protected(
                "with `#@ probe warn`, this node takes over even if the peer still answers ARP for the service \
                 address, and only logs a warning. A firewall that blocks heartbeats then causes a split brain. \
                 Remove the line unless you accept that risk",
            ));
            Some(HaCfSetting::Probe(ArpProbeMode::Warn))
        }
        ("probe", "off") => {
            found.push(less_protected(
                "with `#@ probe off`, this node takes over without checking by ARP that the service address is \
                 free. A firewall that blocks heartbeats then causes a split brain. Remove the line unless you \
                 accept that risk",
            ));
            Some(HaCfSetting::Probe(ArpProbeMode::Off))
        }
        ("probe", _) => Some(HaCfSetting::Probe(ArpProbeMode::On)),
        ("expire", "off") => {
            found.push(less_protected(
                "with `#@ expire off`, a node whose daemon hangs or is killed keeps its service addresses, which \
                 blocks failover. Remove the line unless you accept that risk",
            ));
            Some(HaCfSetting::Expire(false))
        }
        ("apply", value) => Some(HaCfSetting::Apply(value == "allow")),
        ("outside", value) => Some(HaCfSetting::Outside(value == "on")),
        (PROFILE, word) => {
            let profile = TimingProfile::ALL
                .iter()
                .find(|(name, _)| *name == word)
                .map(|(_, profile)| *profile)?;
            Some(HaCfSetting::Profile(Spanned {
                value: profile,
                span: word_span(words),
            }))
        }
        (PING, _) => values.first().cloned().map(HaCfSetting::PingGateway),
        (FASTDEAD, "off") => Some(HaCfSetting::FastDead(FastDead::Off)),
        (FASTDEAD, _) => Some(HaCfSetting::FastDead(FastDead::Auto)),
        _ => Some(HaCfSetting::Expire(true)),
    }
}

/// Returns the span that covers all `words`.
fn word_span(words: &[SourceWord]) -> Range<usize> {
    match words {
        [first, .., last] => first.span.start..last.span.end,
        [only] => only.span.clone(),
        [] => 0..0,
    }
}

/// Parses the minimum timeout of `#@ fastdead TIME`.
fn floor(
    source: SourceText<'_>,
    time: &SourceWord,
    values: &[SourceWord],
    found: &mut Vec<Diagnostic>,
) -> Option<HaCfSetting> {
    let bad = |message: String, label: String| {
        source
            .at(Severity::Error, "bad-value", &time.span, message)
            .label(label)
            .note("expected off, auto, or a duration such as 400ms".to_owned())
    };
    if let Some(second) = values.get(1) {
        let message = "`#@ fastdead` takes one value";
        found.push(
            source
                .at(Severity::Error, "several-values", &second.span, message)
                .label("unexpected extra value"),
        );
        return None;
    }
    match duration::parse(&time.text) {
        Ok(floor) if floor >= FASTDEAD_MIN => Some(HaCfSetting::FastDead(FastDead::AtLeast(floor))),
        Ok(_) => {
            let label = "the minimum is 50ms".to_owned();
            found.push(bad(
                format!("invalid value `{}` for `#@ fastdead`", time.text),
                label,
            ));
            None
        }
        Err(error) => {
            found.push(bad(
                format!("invalid value `{}` for `#@ fastdead`", time.text),
                error.to_string(),
            ));
            None
        }
    }
}

/// Returns the setting's value if there is exactly one and it is in `allowed`. Otherwise reports an
/// error.
fn one_of<'w>(
    source: SourceText<'_>,
    (word, values): (&SourceWord, &'w [SourceWord]),
    allowed: &[&str],
    found: &mut Vec<Diagnostic>,
) -> Option<&'w str> {
    let name = &word.text;
    let all = format!("expected one of: {}", allowed.join(", "));
    let value = match values {
        [] => {
            let message = format!("`#@ {name}` needs a value");
            found.push(
                source
                    .at(Severity::Error, "missing-value", &word.span, message)
                    .label("missing value")
                    .note(all),
            );
            return None;
        }
        [value] => value,
        [_, second, ..] => {
            let message = format!("`#@ {name}` takes one value");
            found.push(
                source
                    .at(Severity::Error, "several-values", &second.span, message)
                    .label("unexpected extra value"),
            );
            return None;
        }
    };
    if !allowed.contains(&value.text.as_str()) {
        let message = format!("invalid value `{}` for `#@ {name}`", value.text);
        let diagnostic = source
            .at(Severity::Error, "bad-value", &value.span, message)
            .note(all);
        found.push(match nearest(&value.text, allowed.iter().copied()) {
            Some(near) => diagnostic.label(format!("did you mean `{near}`?")),
            None => diagnostic.label("unknown value"),
        });
        return None;
    }
    Some(&value.text)
}

/// Parses a `#@` line of haresources.
pub(crate) fn haresources(
    source: SourceText<'_>,
    line: &ExtensionLine,
    found: &mut Vec<Diagnostic>,
) -> Vec<GroupOption> {
    let optional = line.optional;
    let words: Vec<SourceWord> = line
        .tokens
        .iter()
        .map(|token| literal::word(source, token, found))
        .collect();
    let mut understood = Vec::new();
    if words.is_empty() {
        found.push(
            source
                .at(
                    Severity::Error,
                    "empty-extension",
                    &line.marker,
                    "missing setting name after `#@`",
                )
                .label("empty setting"),
        );
    }
    if let Some((first, rest)) = words
        .split_first()
        .filter(|(first, _)| first.text.ends_with(':'))
    {
        let overrides = services::resource(source, first, rest, optional, found);
        return overrides
            .into_iter()
            .map(|overrides| GroupOption::Overrides(Box::new(overrides)))
            .collect();
    }
    if client_route::is_line(&words) {
        let route = client_route::parse(source, &words, found);
        return Vec::from_iter(route.map(Box::new).map(GroupOption::Route));
    }
    let mut words = words.iter().zip(&line.tokens).peekable();
    let mut check_words = Vec::new();
    while let Some((word, token)) = words.next() {
        if node_check::is_part(word) {
            check_words.push(word);
            continue;
        }
        match of_group(word) {
            Some(Ok(known)) => {
                understood.push(known);
                continue;
            }
            Some(Err(why)) => {
                let message = format!("invalid setting `{}`", word.text);
                found.push(literal::bad_value(source, word, &message).label(why.to_string()));
                continue;
            }
            None => {}
        }
        if word.text.starts_with(name::WORD) {
            understood.extend(
                name::read(source, token, &mut words, optional, found).map(GroupOption::Name),
            );
            continue;
        }
        let known: Vec<String> = table::names(SettingScope::Group)
            .map(|name| format!("{name}="))
            .collect();
        let diagnostic = unknown(source, word, optional).note(format!(
            "valid `#@` settings for a group: {}; for one resource, use `#@ RESOURCE: NAME=VALUE`",
            known.join(", ")
        ));
        let key = word.text.split('=').next().unwrap_or_default();
        found.push(
            match nearest(
                key,
                table::names(SettingScope::Group).chain(NodeCheck::OPTIONS),
            ) {
                Some(near) if !optional => diagnostic.label(format!("did you mean `{near}=`?")),
                _ => diagnostic,
            },
        );
        // Stop here: the following words may be arguments of the unknown setting.
        break;
    }
    node_check::parse(source, &check_words, &mut understood, found);
    understood
}

/// Parses a group setting that is complete in one word. Returns `None` for any other word.
fn of_group(word: &SourceWord) -> Option<Result<GroupOption, service_options::SettingError>> {
    let (name, value) = word.text.split_once('=')?;
    let span = word.span.clone();
    Some(match name {
        "retries" => service_options::retries(value).map(GroupOption::Retries),
        "warm" => service_options::yes_or_no(value)
            .map(|value| GroupOption::Warm(Spanned { value, span })),
        "follow" => {
            service_options::follow(value).map(|value| GroupOption::Follow(Spanned { value, span }))
        }
        "priorities" => service_options::priorities(value)
            .map(|value| GroupOption::Priorities(Spanned { value, span })),
        "hook" if value.starts_with('/') => Ok(GroupOption::Hook(value.into())),
        "hook" => Err(service_options::SettingError::RelativeHook),
        "nodes" => Ok(GroupOption::Nodes(Spanned {
            value: value.to_owned(),
            span,
        })),
        _ => return None,
    })
}

/// Builds the error for `#@` in the middle of a line, which is forbidden because Heartbeat's two
/// parsers read such a line differently.
pub(crate) fn trailing(source: SourceText<'_>, span: &Range<usize>) -> Diagnostic {
    source
        .at(
            Severity::Error,
            "extension-not-alone",
            span,
            "a `#@` setting must be on a line of its own",
        )
        .label("move the setting to a new line")
}

fn unknown(source: SourceText<'_>, word: &SourceWord, optional: bool) -> Diagnostic {
    let message = format!("unknown `#@` setting `{}`", word.text);
    if optional {
        source
            .at(Severity::Note, "extension-skipped", &word.span, message)
            .label("ignored, because `#@?` marks it as optional")
    } else {
        source
            .at(Severity::Error, "unknown-extension", &word.span, message)
            .label("unknown setting")
            .note("if the setting is for a newer version, start the line with `#@?` so that this version ignores it")
    }
}
