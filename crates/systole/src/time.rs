//! Times as people read them.
//! Not here: reading a time that people wrote.

use systole_sys::localtime::local_time;

/// A span of time in at most two units: `0.4 s`, `2 min 5 s`, `3 d 4 h`.
pub fn span(ms: u64) -> String {
    let s = ms / 1000;
    let two = |whole: u64, unit, part: u64, lower| match part {
        0 => format!("{whole} {unit}"),
        _ => format!("{whole} {unit} {part} {lower}"),
    };
    match s {
        0..10 => format!("{}.{} s", s, ms % 1000 / 100),
        10..60 => format!("{s} s"),
        60..3600 => two(s / 60, "min", s % 60, "s"),
        3600..86_400 => two(s / 3600, "h", s % 3600 / 60, "min"),
        _ => two(s / 86_400, "d", s % 86_400 / 3600, "h"),
    }
}

/// `14:30`, with the day where it is another one.
pub fn clock(now_ms: u64, left_ms: u64) -> String {
    let time = |ms: u64| local_time(i64::try_from(ms / 1000).unwrap_or_default());
    // To the nearest minute.
    let (now, end) = (time(now_ms), time(now_ms.saturating_add(left_ms).saturating_add(30_000)));
    let day = if (now.month, now.day) == (end.month, end.day) { "" } else { "tomorrow " };
    format!("{day}{:02}:{:02}", end.hour, end.minute)
}
