//! Parses service options: defaults in ha.cf (`#@ monitor 10s`) and overrides in haresources (`#@ apache2:
//! monitor=15s`).

use super::table::{self, Extension, SettingScope};
use super::unknown;
use crate::diagnostic::{Diagnostic, Severity, SourceText};
use crate::service_options::{self, ServiceOptions, SettingError};
use crate::suggest::nearest;
use crate::syntax::words::{SourceWord, Spanned};
use systole_types::RetryLimit;

/// The operations that `#@ timeout` accepts.
const PARTS: [&str; 3] = ["start", "stop", "monitor"];

/// The options that a `#@ RESOURCE:` line sets for one resource.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ResourceOverrides {
    /// The text before the colon: a resource name, or `name#2` for the second resource with that name.
    pub resource: Spanned<String>,
    pub watching: ServiceOptions,
    pub retries: Option<RetryLimit>,
}

/// The defaults that ha.cf sets for all services.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct ServiceDefaults {
    pub watching: ServiceOptions,
    pub retries: Option<RetryLimit>,
}

impl ServiceDefaults {
    /// Merges a later line, which overrides only the options that it sets.
    pub(crate) fn add(&mut self, later: ServiceDefaults) {
        self.watching = later.watching.or(&self.watching);
        self.retries = later.retries.or(self.retries);
    }
}

/// Parses a service default in ha.cf. Reports an error and returns `None` if it is invalid.
pub(super) fn ha_cf(
    page: SourceText<'_>,
    known: &Extension,
    word: &SourceWord,
    values: &[SourceWord],
    found: &mut Vec<Diagnostic>,
) -> Option<ServiceDefaults> {
    let name = known.name;
    if values.is_empty() {
        let message = format!("`#@ {name}` needs a value");
        let diagnostic = page.at(Severity::Error, "missing-value", &word.span, message);
        found.push(diagnostic.label("missing value").note(format!("for example: {}", known.example)));
        return None;
    }
    let mut usual = ServiceDefaults::default();
    if name == "timeout" {
        let faults = found.len();
        values.iter().for_each(|value| part(page, value, &mut usual.watching, found));
        return (found.len() == faults).then_some(usual);
    }
    if let Some(second) = values.get(1) {
        let message = format!("`#@ {name}` takes one value");
        found.push(page.at(Severity::Error, "several-values", &second.span, message).label("unexpected extra value"));
        return None;
    }
    let value = values.first()?;
    let set = set(name, &value.text, &mut usual.watching, &mut usual.retries);
    ok_or_report(page, value, set, &format!("invalid value `{}` for `#@ {name}`", value.text), found).then_some(usual)
}

/// Parses one `OPERATION=TIME` pair of `#@ timeout`.
fn part(page: SourceText<'_>, value: &SourceWord, watching: &mut ServiceOptions, found: &mut Vec<Diagnostic>) {
    let (name, time) = value.text.split_once('=').unwrap_or((&value.text, ""));
    if !PARTS.contains(&name) {
        let message = format!("unknown operation `{name}` in `#@ timeout`");
        let diagnostic = page.at(Severity::Error, "bad-value", &value.span, message);
        found.push(match nearest(name, PARTS) {
            Some(near) => diagnostic.label(format!("did you mean `{near}=`?")),
            None => diagnostic.label(format!("expected one of: {}", PARTS.map(|p| format!("{p}=TIME")).join(", "))),
        });
        return;
    }
    let word = if name == "monitor" { "timeout" } else { name };
    let set = set(word, time, watching, &mut None);
    ok_or_report(page, value, set, &format!("invalid duration in `{}`", value.text), found);
}

/// Parses a `#@ RESOURCE:` line. Invalid options are reported and skipped.
pub(super) fn resource(
    page: SourceText<'_>,
    first: &SourceWord,
    rest: &[SourceWord],
    maybe: bool,
    found: &mut Vec<Diagnostic>,
) -> Option<ResourceOverrides> {
    let name = first.text.strip_suffix(':').unwrap_or(&first.text);
    let span = first.span.start..first.span.start + name.len();
    let resource = Spanned { value: name.to_owned(), span };
    let mut about = ResourceOverrides { resource, watching: ServiceOptions::default(), retries: None };
    if rest.is_empty() {
        let message = format!("missing settings after `#@ {name}:`");
        let diagnostic = page.at(Severity::Error, "missing-value", &first.span, message);
        found.push(diagnostic.label("missing value").note(format!("for example: #@ {name}: monitor=15s timeout=10s")));
        return None;
    }
    for word in rest {
        let (key, value) = word.text.split_once('=').unwrap_or((&word.text, ""));
        if table::find(SettingScope::Resource, key).is_none() {
            let known: Vec<String> = table::names(SettingScope::Resource).map(|name| format!("{name}=")).collect();
            let diagnostic =
                unknown(page, word, maybe).note(format!("valid settings for a resource: {}", known.join(", ")));
            found.push(match nearest(key, table::names(SettingScope::Resource)) {
                Some(near) if !maybe => diagnostic.label(format!("did you mean `{near}=`?")),
                _ => diagnostic,
            });
            continue;
        }
        let set = set(key, value, &mut about.watching, &mut about.retries);
        ok_or_report(page, word, set, &format!("invalid setting `{}`", word.text), found);
    }
    check_expect(page, first, &about.watching, found);
    Some(about)
}

/// Rejects `expect=` if the health check reads no HTTP response.
fn check_expect(page: SourceText<'_>, first: &SourceWord, watching: &ServiceOptions, found: &mut Vec<Diagnostic>) {
    let reads = matches!(watching.check, None | Some(service_options::CheckSpec::Http(_)));
    if watching.expect.is_some() && !reads {
        let message = "`expect=` requires an HTTP health check: check=http://...";
        found.push(page.at(Severity::Error, "expect-without-page", &first.span, message));
    }
}

fn set(
    word: &str,
    value: &str,
    watching: &mut ServiceOptions,
    retries: &mut Option<RetryLimit>,
) -> Result<(), SettingError> {
    match word {
        "monitor" => watching.monitor = Some(service_options::monitor(value)?),
        "timeout" => watching.timeout = Some(service_options::time(value)?),
        "start" => watching.start = Some(service_options::time(value)?),
        "stop" => watching.stop = Some(service_options::time(value)?),
        "retries" => *retries = Some(service_options::retries(value)?),
        "check" => watching.check = Some(service_options::check(value)?),
        "warm" => watching.warm = Some(service_options::yes_or_no(value)?),
        "alone" => watching.alone = Some(service_options::yes_or_no(value)?),
        "expect" => watching.expect = Some(service_options::expect(value)?),
        _ => watching.stop_fail = Some(service_options::stop_fail(value)?),
    }
    Ok(())
}

/// Reports the error in `set`, if any. Returns whether the value was valid.
fn ok_or_report(
    page: SourceText<'_>,
    word: &SourceWord,
    set: Result<(), SettingError>,
    message: &str,
    found: &mut Vec<Diagnostic>,
) -> bool {
    match set {
        Ok(()) => true,
        Err(why) => {
            found.push(super::literal::bad_value(page, word, message).label(why.to_string()));
            false
        }
    }
}
