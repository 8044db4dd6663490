//! Parses a fence device from one line: `#@ fence`, or Heartbeat's `stonith` and `stonith_host`.

mod device;
mod error;
pub(crate) mod hide;
mod http;
mod options;
mod plug;

pub use device::{
    FenceDevice, FenceMethod, HttpFenceConfig, NodeFence, PowerRequest, SecretValue, TlsTrust,
    is_secret,
};
pub use hide::has_lines;
pub(crate) use hide::hide;
pub use http::is_header;

use crate::diagnostic::{Diagnostic, Severity, SourceText};
use crate::duration;
use crate::syntax::tokens::{ExtensionLine, SettingToken};
use crate::syntax::words::{SourceLine, SourceWord, blank, words};
use error::FenceSyntaxError;
use options::FenceOptions;
use std::ops::{Range, RangeInclusive};
use std::time::Duration;

const CODE: &str = "bad-fence";
const FORMS: &str = "expected `#@ fence NODE http off=URL is=URL expect=WORD on=URL` or `#@ fence NODE fence_AGENT NAME=VALUE ...`";
const DEADLINE: &str = "deadline";
const DEADLINES: RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_secs(600);
const PERIODS: RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_secs(12 * 3600);
/// Default timeouts. A power switch responds immediately and a cloud API within seconds, whereas
/// fence agents log in first and then wait up to 20 s for the power state.
const HTTP_TIMEOUT: Duration = Duration::from_secs(30);
const AGENT_TIMEOUT: Duration = Duration::from_secs(60);
/// Agents that revoke a disk reservation key. The node would have to register that key at every
/// start (unfencing).
const NEED_UNFENCING: [&str; 2] = ["fence_scsi", "fence_mpath"];

/// A syntactically valid fence line, not yet checked against the node list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct FenceLine {
    pub targets: FenceTargets,
    pub device: FenceDevice,
    /// The span of the device type. Diagnostics never show the text after it.
    pub kind: Range<usize>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum FenceTargets {
    /// `#@ fence`: the node to fence.
    Node(SourceWord),
    /// `stonith_host`: the node that uses the device to fence all others.
    OthersOf(SourceWord),
    All,
}

/// Parses a `#@ fence` line. Reports an error and returns `None` if it is invalid.
pub(super) fn ha_cf(
    source: SourceText<'_>,
    word: &SourceWord,
    values: &[SettingToken],
    found: &mut Vec<Diagnostic>,
) -> Option<FenceLine> {
    let read = match values {
        _ if values.iter().any(|value| !value.word.clean) => {
            Err((word, FenceSyntaxError::Unprintable))
        }
        [
            SettingToken { word: node, .. },
            SettingToken { word: kind, .. },
            options @ ..,
        ] if !node.text.contains('=') && !kind.text.contains(['=', ':', '@']) => {
            for message in options::punctuation_warnings(options) {
                let warning = source.at_masked(
                    Severity::Warning,
                    "literal-punctuation",
                    &kind.span,
                    message,
                );
                found.push(
                    warning.note("separate options with spaces. If the value is correct, put it in straight quotes"),
                );
            }
            let fence_line = |device| FenceLine {
                targets: FenceTargets::Node(node.clone()),
                device,
                kind: kind.span.clone(),
            };
            device(&kind.text, options)
                .inspect(|device| found.extend(repeated_option(source, kind, device)))
                .map(fence_line)
                .map_err(|why| (kind, why))
        }
        _ => Err((word, FenceSyntaxError::NoNodeOrType)),
    };
    let report = |(at, why): (&SourceWord, FenceSyntaxError)| {
        let message = format!("invalid fence device: {why}");
        found.push(
            source
                .at_masked(Severity::Error, CODE, &at.span, message)
                .note(FORMS),
        );
    };
    read.map_err(report).ok()
}

/// Warns of an option that an agent gets twice. The warning does not name it, because a mistyped
/// line can have a password in its place.
fn repeated_option(
    source: SourceText<'_>,
    kind: &SourceWord,
    device: &FenceDevice,
) -> Option<Diagnostic> {
    let FenceMethod::Agent { options, .. } = &device.method else {
        return None;
    };
    let mut names = std::collections::BTreeSet::new();
    if options.iter().all(|(name, _)| names.insert(name)) {
        return None;
    }
    let message = "an option of this fence agent is set twice; agents use only the last value";
    let warning = source.at_masked(Severity::Warning, "given-twice", &kind.span, message);
    Some(warning.note("remove one of the two, or list several values as the agent's manual says"))
}

fn device(kind: &str, options: &[SettingToken]) -> Result<FenceDevice, FenceSyntaxError> {
    let program = if kind.starts_with('/') {
        kind.to_owned()
    } else {
        kind.to_ascii_lowercase()
    };
    let is_agent =
        program.starts_with('/') || (program.starts_with("fence_") && !program.contains('/'));
    if program != "http" && !is_agent {
        return Err(FenceSyntaxError::UnknownType);
    }
    let mut options = FenceOptions::read(options)?;
    let within = |time: String| {
        duration::parse(&time)
            .ok()
            .filter(|time| DEADLINES.contains(time))
    };
    let deadline = options
        .take_text(DEADLINE)?
        .map(|time| within(time).ok_or(FenceSyntaxError::Deadline))
        .transpose()?;
    let period = |time: String| {
        duration::parse(&time)
            .ok()
            .filter(|time| PERIODS.contains(time))
    };
    let every = options
        .take_text("every")?
        .map(|time| period(time).ok_or(FenceSyntaxError::Interval))
        .transpose()?;
    if !is_agent {
        let method = FenceMethod::Http(http::read(options)?.into());
        return Ok(FenceDevice {
            method,
            deadline: deadline.unwrap_or(HTTP_TIMEOUT),
            every,
        });
    }
    if options
        .0
        .iter()
        .any(|(name, _)| name == "action" || name == "option")
    {
        return Err(FenceSyntaxError::Action);
    }
    let method = FenceMethod::Agent {
        program,
        options: options.0,
    };
    let device = FenceDevice {
        method,
        deadline: deadline.unwrap_or(AGENT_TIMEOUT),
        every,
    };
    if NEED_UNFENCING.contains(&device.kind()) {
        return Err(FenceSyntaxError::NeedsUnfencing);
    }
    Ok(device)
}

/// Parses `stonith TYPE FILE` or `stonith_host HOST TYPE PARAMETERS`. Commas are part of the
/// parameters, so only whitespace separates words.
pub(crate) fn stonith(
    source: SourceText<'_>,
    word: &SourceWord,
    last: &SourceWord,
    found: &mut Vec<Diagnostic>,
) -> Option<FenceLine> {
    let rest = source
        .text
        .get(word.span.end..last.span.end)
        .unwrap_or_default();
    let rest = words(rest, word.span.end, blank);
    let is_kind = |kind: &SourceWord| {
        let plain = |part: &str| part.starts_with(|c: char| c.is_ascii_alphanumeric());
        kind.text.split('/').all(plain)
            && kind
                .text
                .chars()
                .all(|c| c.is_ascii_alphanumeric() || "/_-.".contains(c))
    };
    let read = match (word.text.as_str(), &rest[..]) {
        ("stonith", [kind, file]) if is_kind(kind) && file.text.starts_with('/') => Ok((
            FenceTargets::All,
            kind,
            SecretValue::File(file.text.as_str().into()),
        )),
        ("stonith", _) => Err("expected: stonith TYPE /PATH/TO/PARAMETER-FILE"),
        (_, [host, kind, parameters @ ..]) if is_kind(kind) => {
            let targets = if host.text == "*" {
                FenceTargets::All
            } else {
                FenceTargets::OthersOf(host.clone())
            };
            let parameters: Vec<&str> = parameters.iter().map(|word| word.text.as_str()).collect();
            Ok((targets, kind, SecretValue::Text(parameters.join(" "))))
        }
        _ => Err("expected: stonith_host HOST TYPE PARAMETERS (HOST may be `*` for all nodes)"),
    };
    let report = |form: &str| {
        let diagnostic =
            source.at_masked(Severity::Error, CODE, &word.span, "invalid fence device");
        found.push(
            diagnostic
                .note(form)
                .note("`stonith -L` lists the types, `stonith -t TYPE -n` their parameters"),
        );
    };
    let (targets, kind, parameters) = read.map_err(report).ok()?;
    let device = FenceDevice {
        method: FenceMethod::Stonith {
            kind: kind.text.clone(),
            parameters,
        },
        deadline: AGENT_TIMEOUT,
        every: None,
    };
    Some(FenceLine {
        targets,
        device,
        kind: kind.span.clone(),
    })
}

/// Detects the second half of a wrapped fence line. It may be the password, so it must not be
/// quoted as an unknown directive.
pub(crate) fn tail(
    source: SourceText<'_>,
    before: SourceLine<'_>,
    line: SourceLine<'_>,
) -> Option<Diagnostic> {
    let above = before
        .extension()
        .map_or(before.code().bytes, |(_, rest)| rest);
    hide::safe_prefix_len(&String::from_utf8_lossy(above))?;
    let extension = ExtensionLine::of(line);
    let all = extension
        .as_ref()
        .map_or_else(|| words(line.code().bytes, 0, blank), ExtensionLine::words);
    let first = all.into_iter().next()?.text;
    let known = crate::directives::DIRECTIVES
        .iter()
        .map(|directive| directive.name);
    let known = known.chain(super::table::EXTENSIONS.iter().map(|word| word.name));
    // A `#@?` line may be a setting of a newer version, which must be skipped.
    let skipped = extension.is_some_and(|line| line.optional) && !first.contains('=');
    if skipped || crate::suggest::nearest(&first, known).is_some() {
        return None;
    }
    let message = "cannot parse this line; it looks like a continuation of the fence line above";
    Some(
        source
            .at_masked(Severity::Error, CODE, &(line.start..line.start), message)
            .label("a fence device must be defined on one line"),
    )
}
