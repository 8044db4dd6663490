//! The availability of the last 30 days, and their incidents.

use super::ViewSeverity;
use serde::Serialize;
use systole_protocol::incident::{DAY_MS, DAYS, IncidentLog, IncidentRecord};
use systole_protocol::time::{LocalTimestamp, span};

/// The banner mentions an outage for this long after its incident has ended.
const RECENT_MS: u64 = 3_600_000;

/// The bar and the list below it.
#[derive(Debug, Serialize)]
pub struct UptimeView {
    percent: String,
    downtime: String,
    /// Oldest first.
    days: Vec<UptimeDay>,
    /// Newest first.
    incidents: Vec<IncidentRow>,
}

#[derive(Debug, Serialize)]
struct UptimeDay {
    date: String,
    tone: ViewSeverity,
    text: String,
}

#[derive(Debug, Serialize)]
struct IncidentRow {
    first_date: String,
    last_date: String,
    tone: ViewSeverity,
    when: String,
    text: String,
}

/// Sums up the incidents by day.
pub fn of(log: &IncidentLog, now_ms: u64) -> UptimeView {
    let mut days = Vec::new();
    let mut until_ms = now_ms + 1;
    for _ in 0..DAYS {
        let from_ms = midnight_before(until_ms.saturating_sub(1));
        days.insert(0, day(log, from_ms, until_ms));
        until_ms = from_ms;
    }

    let from_ms = until_ms.max(log.since_ms);
    let observed_ms = now_ms.saturating_sub(from_ms).max(1);
    let down_ms = log.downtime_ms(from_ms, now_ms);
    // Rounded down, so that only a flawless record shows 100 %.
    let thousandths = observed_ms.saturating_sub(down_ms) * 100_000 / observed_ms;
    let period = if from_ms > until_ms {
        span(observed_ms)
    } else {
        format!("{DAYS} days")
    };

    let mut records: Vec<_> = during(log, until_ms, u64::MAX).collect();
    records.sort_by_key(|record| std::cmp::Reverse(record.began_ms));
    UptimeView {
        percent: if down_ms == 0 {
            "100 %".to_owned()
        } else {
            format!("{}.{:03} %", thousandths / 1000, thousandths % 1000)
        },
        downtime: format!("{} in {period}", downtime(down_ms)),
        days,
        incidents: records
            .into_iter()
            .map(|record| incident(record, now_ms))
            .collect(),
    }
}

/// Describes the last unplanned outage for the banner, which would otherwise look the same after a failover
/// as after the loss of a standby.
pub fn recent_outage(log: &IncidentLog, now_ms: u64) -> Option<String> {
    let recent = during(log, now_ms.saturating_sub(RECENT_MS), u64::MAX);
    let outages = recent.filter(|record| !record.planned && record.outage.is_some());
    let last = outages.max_by_key(|record| record.began_ms)?;
    Some(format!(
        "At {}, {}",
        LocalTimestamp::at(last.outage.as_ref()?.began_ms).time(),
        last.summary
    ))
}

/// Returns the start of the local day, which may have 23 or 25 hours.
fn midnight_before(at_ms: u64) -> u64 {
    let guess_ms = at_ms.saturating_sub(LocalTimestamp::at(at_ms).ms_of_day());
    match LocalTimestamp::at(guess_ms).ms_of_day() {
        late_ms if late_ms < DAY_MS / 2 => guess_ms.saturating_sub(late_ms),
        evening_ms => guess_ms + DAY_MS.saturating_sub(evening_ms),
    }
}

fn during(log: &IncidentLog, from_ms: u64, until_ms: u64) -> impl Iterator<Item = &IncidentRecord> {
    log.records.iter().filter(move |record| {
        record.began_ms < until_ms && record.ended_ms.is_none_or(|end| end >= from_ms)
    })
}

fn downtime(down_ms: u64) -> String {
    if down_ms == 0 {
        "no outage".to_owned()
    } else {
        format!("{} down", span(down_ms.max(100)))
    }
}

fn severity(record: &IncidentRecord) -> ViewSeverity {
    match record.outage {
        _ if record.planned => ViewSeverity::Fine,
        Some(_) => ViewSeverity::Down,
        None => ViewSeverity::Degraded,
    }
}

fn day(log: &IncidentLog, from_ms: u64, until_ms: u64) -> UptimeDay {
    let date = LocalTimestamp::at(from_ms).date();
    if until_ms <= log.since_ms {
        return UptimeDay {
            text: format!("{date}: no data"),
            date,
            tone: ViewSeverity::Unknown,
        };
    }
    let down_ms = log.downtime_ms(from_ms, until_ms);
    let tone = match during(log, from_ms, until_ms).map(severity).min() {
        // The incident's outage was on another day.
        Some(ViewSeverity::Down) if down_ms == 0 => ViewSeverity::Degraded,
        worst => worst.unwrap_or(ViewSeverity::Fine),
    };
    UptimeDay {
        text: format!("{date}: {}", downtime(down_ms)),
        date,
        tone,
    }
}

fn incident(record: &IncidentRecord, now_ms: u64) -> IncidentRow {
    let began = LocalTimestamp::at(record.began_ms);
    let length = match record.ended_ms {
        Some(ended_ms) => format!("for {}", span(ended_ms.saturating_sub(record.began_ms))),
        None => "ongoing".to_owned(),
    };
    let planned = if record.planned { ", planned" } else { "" };
    IncidentRow {
        first_date: began.date(),
        last_date: LocalTimestamp::at(record.ended_ms.unwrap_or(now_ms)).date(),
        tone: severity(record),
        when: format!("{} {}, {length}{planned}", began.date(), began.minute()),
        text: record.summary.clone(),
    }
}

#[cfg(test)]
#[test]
fn outage_is_split_at_midnight_and_unobserved_days_do_not_count() {
    use ViewSeverity::{Degraded, Down, Fine, Unknown};
    let now_ms = midnight_before(1_798_000_000_000) + DAY_MS / 2;
    let began_ms = midnight_before(now_ms - DAY_MS) - 20_000;
    let outage = Some(systole_protocol::incident::RecordedOutage {
        began_ms,
        length_ms: 50_000,
    });
    let record = IncidentRecord {
        began_ms,
        ended_ms: None,
        planned: false,
        summary: String::new(),
        outage,
    };
    let view = of(
        &IncidentLog {
            since_ms: now_ms - 3 * DAY_MS,
            records: vec![record],
        },
        now_ms,
    );

    let tones: Vec<_> = view.days[25..].iter().map(|day| day.tone).collect();
    assert_eq!(tones, [Unknown, Fine, Down, Down, Degraded]);
    assert!(view.days[28].text.ends_with("30 s down"));
    assert_eq!(
        [view.percent, view.downtime],
        ["99.980 %", "50 s down in 3 d"]
    );
}

#[cfg(test)]
#[test]
fn banner_names_a_failover_until_an_hour_after_its_incident() {
    use systole_protocol::incident::RecordedOutage;
    let failover = IncidentRecord {
        began_ms: DAY_MS - 5000,
        ended_ms: None,
        planned: false,
        summary: "shop moved to beta (outage 0.6 s)".to_owned(),
        outage: Some(RecordedOutage {
            began_ms: DAY_MS,
            length_ms: 600,
        }),
    };
    let banner = |record: IncidentRecord| {
        let records = vec![record];
        recent_outage(
            &IncidentLog {
                since_ms: 0,
                records,
            },
            DAY_MS + 2 * RECENT_MS,
        )
    };

    let time = LocalTimestamp::at(DAY_MS);
    assert_eq!(
        banner(failover.clone()),
        Some(format!("At {}, {}", time.time(), failover.summary))
    );
    let ended_ms = Some(DAY_MS + 1000);
    assert_eq!(
        banner(IncidentRecord {
            ended_ms,
            ..failover.clone()
        }),
        None
    );
    assert_eq!(
        banner(IncidentRecord {
            planned: true,
            ..failover.clone()
        }),
        None
    );
    assert_eq!(
        banner(IncidentRecord {
            outage: None,
            ..failover
        }),
        None
    );
}
