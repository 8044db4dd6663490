//! The timing presets of `#@ profile`, and checks of their requirements.

use crate::checks::serial_speed::keeps_up;
use crate::configuration::LinkConfig;
use crate::diagnostic::{Diagnostic, Severity, SourceText};
use crate::duration::{show, with_unit};
use crate::ha_cf::HaCf;
use crate::host_facts::HostFacts;
use crate::syntax::words::Spanned;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::time::Duration;
use systole_types::{LinkName, Timing};

/// A preset of timeouts. Explicit directives override it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum TimingProfile {
    /// The slow timing of the classic Heartbeat tutorial.
    Tutorial,
    /// The recommended timing for most clusters.
    Default,
    /// A 30 ms deadtime, for hosts that never stall.
    Fast,
    /// Twice as fast as `Fast`.
    Fastest,
}

impl TimingProfile {
    /// All profiles, with their names in ha.cf.
    pub const ALL: [(&'static str, TimingProfile); 4] = [
        ("tutorial", TimingProfile::Tutorial),
        ("default", TimingProfile::Default),
        ("fast", TimingProfile::Fast),
        ("fastest", TimingProfile::Fastest),
    ];

    /// Returns the profile's name in ha.cf.
    pub fn name(self) -> &'static str {
        TimingProfile::ALL.iter().find(|(_, profile)| *profile == self).map_or("?", |(word, _)| word)
    }

    /// Returns the profile's value for `keepalive`, `warntime`, `deadtime` or `initdead`.
    pub fn time(self, name: &str) -> Option<Duration> {
        let [keepalive, warntime, deadtime, initdead] = match self {
            TimingProfile::Tutorial => [2000, 6000, 10_000, 60_000],
            TimingProfile::Default => [200, 1000, 2000, 30_000],
            TimingProfile::Fast => [10, 20, 30, 30_000],
            TimingProfile::Fastest => [5, 10, 15, 30_000],
        };
        let ms = match name {
            "keepalive" => keepalive,
            "warntime" => warntime,
            "deadtime" => deadtime,
            "initdead" => initdead,
            _ => return None,
        };
        Some(Duration::from_millis(ms))
    }

    /// Describes the profile's requirements, for the summary of `systole check`.
    pub fn requirements(self) -> &'static str {
        match self {
            TimingProfile::Tutorial => {
                "no special requirements; a second link is recommended, to prevent a split brain when a cable \
                 fails"
            }
            TimingProfile::Default => {
                "requires that no node stalls for 2 s or more; a second, independent link is recommended"
            }
            TimingProfile::Fast => {
                "requires two links (serial at 460,800 baud), `realtime on`, dedicated hosts that are never \
                 paused, and no network interruption of 30 ms or more; the addresses of a hung daemon still \
                 take 1 s to expire"
            }
            TimingProfile::Fastest => {
                "requires the same as `fast`, no interruption of 15 ms or more, and a `sealed` key, which makes \
                 heartbeats smaller"
            }
        }
    }
}

/// Reports directives that override the profile, unmet requirements, and a deadtime shorter than observed heartbeat
/// gaps.
pub(crate) fn check(
    source: SourceText<'_>,
    file: &HaCf,
    timing: &Timing,
    facts: &HostFacts,
    found: &mut Vec<Diagnostic>,
) {
    check_observed_gaps(source, file, timing, facts, found);
    let Some(Spanned { value: profile, span }) = &file.profile else { return };
    for name in ["keepalive", "warntime", "deadtime", "initdead"] {
        let (Some(given), Some(preset)) = (file.times.get(name), profile.time(name)) else { continue };
        if given.value != preset {
            let message = format!("`{name} {}` overrides the profile", show(given.value));
            let diagnostic = source.at(Severity::Note, "profile-overridden", &given.span, message);
            found.push(diagnostic.label(format!("the profile sets {}", with_unit(preset))));
        }
    }
    if !matches!(profile, TimingProfile::Fast | TimingProfile::Fastest) {
        return;
    }
    let word = profile.name();
    let fit =
        file.links.iter().map(|link_config| &link_config.value).filter(|link_config| keeps_up(link_config, 0, timing));
    let links: BTreeSet<LinkName> = fit.map(LinkConfig::link).collect();
    if links.len() < 2 {
        let message = format!("`#@ profile {word}` requires two independent links that are fast enough for it");
        let diagnostic = source.at(Severity::Error, "profile-needs-links", span, message);
        found.push(
            diagnostic
                .label("with one link, a 30 ms interruption declares the peer dead")
                .note("add a link (bcast, ucast, or serial with `baud 460800`), or use `#@ profile default`"),
        );
    }
    if !file.realtime.enabled {
        let message = format!("`#@ profile {word}` requires real-time scheduling, but `realtime off` is set");
        let diagnostic = source.at(Severity::Error, "profile-needs-realtime", span, message);
        found.push(diagnostic.label("CPU load could cause a false failover").note("set `realtime on`"));
    }
}

/// The longest time without a heartbeat that a peer has survived in the last seven days.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LongestSilence {
    pub length: Duration,
    /// The keepalive at that time, if known. Only the part of the gap beyond it counts as a delay.
    pub keepalive: Option<Duration>,
}

/// Warns if a heartbeat gap from the last week would cause a false failover with this deadtime.
fn check_observed_gaps(
    source: SourceText<'_>,
    file: &HaCf,
    timing: &Timing,
    facts: &HostFacts,
    found: &mut Vec<Diagnostic>,
) {
    let known = |node: &str| file.nodes.iter().any(|n| n.value.as_str() == node);
    let longest = facts.longest_gaps.iter().filter(|(node, _)| known(node)).max_by_key(|(_, silence)| silence.length);
    let Some((node, silence)) = longest else { return };
    let lateness = silence.length.saturating_sub(silence.keepalive.unwrap_or(timing.keepalive()));
    let worst = lateness.saturating_add(timing.keepalive());
    if worst < timing.deadtime() {
        return;
    }
    let place = file.times.get("deadtime").map(|t| &t.span).or(file.profile.as_ref().map(|p| &p.span));
    let deadtime = show(timing.deadtime());
    let message = format!(
        "in the last seven days a heartbeat from {node} was {} s late: with `deadtime {deadtime}` that causes a \
         false failover",
        lateness.as_secs_f64()
    );
    let diagnostic = match place {
        Some(span) => {
            source.at(Severity::Warning, "deadtime-below-silences", span, message).label("deadtime is too short")
        }
        None => Diagnostic::of_file(Severity::Warning, "deadtime-below-silences", source.file, source.path, message),
    };
    let wanted = show(Duration::from_secs((worst.as_secs() + 1) * 2));
    found.push(
        diagnostic
            .note(format!("`deadtime {wanted}` covers the observed delays; `systole status --verbose` shows them")),
    );
}
