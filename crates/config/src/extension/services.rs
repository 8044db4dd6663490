//! Parses service options: defaults in ha.cf (`#@ monitor 10s`) and overrides in haresources
//! (`#@ apache2: monitor=15s`).

use super::table::{self, Extension, SettingScope};
use super::unknown;
use crate::diagnostic::{Diagnostic, Severity, SourceText};
use crate::service_options::{self, ServiceOptions, SettingError, volume};
use crate::suggest::nearest;
use crate::syntax::words::{SourceWord, Spanned};
use systole_types::RetryLimit;

/// The operations that `#@ timeout` accepts.
const OPERATIONS: [&str; 3] = ["start", "stop", "monitor"];

/// The options that a `#@ RESOURCE:` line sets for one resource.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ResourceOverrides {
    /// The text before the colon: a resource name, or `name#2` for the second resource with that
    /// name.
    pub resource: Spanned<String>,
    pub options: ServiceOptions,
    pub retries: Option<RetryLimit>,
    /// The valid `NAME=VALUE` words, in order.
    pub words: Vec<SourceWord>,
}

/// The defaults that ha.cf sets for all services.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct ServiceDefaults {
    pub options: ServiceOptions,
    pub retries: Option<RetryLimit>,
}

impl ServiceDefaults {
    /// Merges a later line, which overrides only the options that it sets.
    pub(crate) fn add(&mut self, later: ServiceDefaults) {
        self.options = later.options.or(&self.options);
        self.retries = later.retries.or(self.retries);
    }
}

/// Parses a service default in ha.cf. Reports an error and returns `None` if it is invalid.
pub(super) fn ha_cf(
    source: SourceText<'_>,
    known: &Extension,
    word: &SourceWord,
    values: &[SourceWord],
    found: &mut Vec<Diagnostic>,
) -> Option<ServiceDefaults> {
    let name = known.name;
    if values.is_empty() {
        let message = format!("`#@ {name}` needs a value");
        let diagnostic = source.at(Severity::Error, "missing-value", &word.span, message);
        found.push(
            diagnostic
                .label("missing value")
                .note(format!("for example: {}", known.example)),
        );
        return None;
    }
    let mut defaults = ServiceDefaults::default();
    if name == "timeout" {
        let faults = found.len();
        values
            .iter()
            .for_each(|value| parse_timeout(source, value, &mut defaults.options, found));
        return (found.len() == faults).then_some(defaults);
    }
    if let Some(second) = values.get(1) {
        let message = format!("`#@ {name}` takes one value");
        found.push(
            source
                .at(Severity::Error, "several-values", &second.span, message)
                .label("unexpected extra value"),
        );
        return None;
    }
    let value = values.first()?;
    let set = set(
        name,
        &value.text,
        &mut defaults.options,
        &mut defaults.retries,
    );
    ok_or_report(
        source,
        value,
        set,
        &format!("invalid value `{}` for `#@ {name}`", value.text),
        found,
    )
    .then_some(defaults)
}

/// Parses one `OPERATION=TIME` pair of `#@ timeout`.
fn parse_timeout(
    source: SourceText<'_>,
    value: &SourceWord,
    options: &mut ServiceOptions,
    found: &mut Vec<Diagnostic>,
) {
    let (name, time) = value.text.split_once('=').unwrap_or((&value.text, ""));
    if !OPERATIONS.contains(&name) {
        let message = format!("unknown operation `{name}` in `#@ timeout`");
        let diagnostic = source.at(Severity::Error, "bad-value", &value.span, message);
        found.push(match nearest(name, OPERATIONS) {
            Some(near) => diagnostic.label(format!("did you mean `{near}=`?")),
            None => diagnostic.label(format!(
                "expected one of: {}",
                OPERATIONS.map(|p| format!("{p}=TIME")).join(", ")
            )),
        });
        return;
    }
    let word = if name == "monitor" { "timeout" } else { name };
    let set = set(word, time, options, &mut None);
    ok_or_report(
        source,
        value,
        set,
        &format!("invalid duration in `{}`", value.text),
        found,
    );
}

/// Parses a `#@ RESOURCE:` line. Invalid options are reported and skipped.
pub(super) fn resource(
    source: SourceText<'_>,
    first: &SourceWord,
    rest: &[SourceWord],
    optional: bool,
    found: &mut Vec<Diagnostic>,
) -> Option<ResourceOverrides> {
    let name = first.text.strip_suffix(':').unwrap_or(&first.text);
    let span = first.span.start..first.span.start + name.len();
    let resource = Spanned {
        value: name.to_owned(),
        span,
    };
    let mut overrides = ResourceOverrides {
        resource,
        options: ServiceOptions::default(),
        retries: None,
        words: Vec::new(),
    };
    if rest.is_empty() {
        let message = format!("missing settings after `#@ {name}:`");
        let diagnostic = source.at(Severity::Error, "missing-value", &first.span, message);
        found.push(
            diagnostic
                .label("missing value")
                .note(format!("for example: #@ {name}: monitor=15s timeout=10s")),
        );
        return None;
    }
    // For other resources, the settings of a volume are unknown words, which `#@?` skips.
    let is_volume = name.split([':', '#']).next() == Some("volume");
    let settings = || {
        table::names(SettingScope::Resource)
            .filter(|setting| is_volume || !volume::NAMES.contains(setting))
    };
    for word in rest {
        let (key, value) = word.text.split_once('=').unwrap_or((&word.text, ""));
        if !settings().any(|known| known == key) {
            let known: Vec<String> = settings().map(|name| format!("{name}=")).collect();
            let diagnostic = unknown(source, word, optional).note(format!(
                "valid settings for a resource: {}",
                known.join(", ")
            ));
            found.push(match nearest(key, settings()) {
                Some(near) if !optional => diagnostic.label(format!("did you mean `{near}=`?")),
                _ => diagnostic,
            });
            continue;
        }
        let set = set(key, value, &mut overrides.options, &mut overrides.retries);
        let message = format!("invalid setting `{}`", word.text);
        if ok_or_report(source, word, set, &message, found) {
            found.extend(super::literal::list_warning(source, word));
            overrides.words.push(word.clone());
        }
    }
    check_expect(source, first, &overrides.options, found);
    Some(overrides)
}

/// Rejects `expect=` if the health check reads no HTTP response.
fn check_expect(
    source: SourceText<'_>,
    first: &SourceWord,
    options: &ServiceOptions,
    found: &mut Vec<Diagnostic>,
) {
    let reads = matches!(
        options.check,
        None | Some(service_options::CheckSpec::Http(_))
    );
    if options.expect.is_some() && !reads {
        let message = "`expect=` requires an HTTP health check: check=http://...";
        found.push(source.at(Severity::Error, "expect-without-page", &first.span, message));
    }
}

fn set(
    word: &str,
    value: &str,
    options: &mut ServiceOptions,
    retries: &mut Option<RetryLimit>,
) -> Result<(), SettingError> {
    match word {
        "monitor" => options.monitor = Some(service_options::monitor(value)?),
        "timeout" => options.timeout = Some(service_options::time(value)?),
        "start" => options.start = Some(service_options::time(value)?),
        "stop" => options.stop = Some(service_options::time(value)?),
        "retries" => *retries = Some(service_options::retries(value)?),
        "check" => options.check = Some(service_options::check(value)?),
        "warm" => options.warm = Some(service_options::yes_or_no(value)?),
        "alone" => options.alone = Some(service_options::yes_or_no(value)?),
        "changed" if value.starts_with('/') => options.changed = Some(value.into()),
        "config-test" if value.starts_with('/') => options.config_test = Some(value.into()),
        "changed" | "config-test" => return Err(SettingError::RelativeHook),
        "exclude" if options.exclude.is_some() => return Err(SettingError::Repeated),
        "exclude" => options.exclude = Some(service_options::patterns(value)?),
        "shared" => options.shared = Some(service_options::volumes(value)?),
        "disposable" => options.disposable = Some(service_options::volumes(value)?),
        "restart-unhealthy" => options.restart_unhealthy = Some(service_options::yes_or_no(value)?),
        "numeric-ids" => options.numeric_ids = Some(service_options::yes_or_no(value)?),
        "device" => options.volume.device = Some(volume::devices(value)?),
        "sync" => options.volume.sync = Some(volume::directories(value)?),
        "buffered" => options.volume.buffered = Some(volume::directories(value)?),
        "port" => options.volume.port = Some(volume::port(value)?),
        "keep" => options.keep = Some(service_options::size(value)?),
        "expect" => options.expect = Some(service_options::expect(value)?),
        _ => options.stop_fail = Some(service_options::stop_fail(value)?),
    }
    Ok(())
}

/// Reports the error in `set`, if any. Returns whether the value was valid.
fn ok_or_report(
    source: SourceText<'_>,
    word: &SourceWord,
    set: Result<(), SettingError>,
    message: &str,
    found: &mut Vec<Diagnostic>,
) -> bool {
    match set {
        Ok(()) => true,
        Err(why) => {
            found.push(super::literal::bad_value(source, word, message).label(why.to_string()));
            false
        }
    }
}
