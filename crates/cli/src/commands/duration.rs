//! Parses the durations in command-line options.

use std::time::Duration;

/// Parses a duration such as `90m`, `1h30m`, `1 h` or `1.5h`. A bare number means seconds.
pub(super) fn read_span(text: &str) -> anyhow::Result<Duration> {
    let bad =
        |what: &str| anyhow::anyhow!("{what}; write a duration as 90m, 1h30m or 3600 (seconds)");
    let words: String = text
        .to_lowercase()
        .chars()
        .filter(|c| !c.is_whitespace())
        .collect();
    let mut rest = words.as_str();
    let mut sum = 0.0;
    while !rest.is_empty() {
        let end = rest
            .find(|c: char| !c.is_ascii_digit() && c != '.')
            .unwrap_or(rest.len());
        let (number, behind) = rest.split_at(end);
        let number: f64 = number.parse().map_err(|_| bad("expected a number"))?;
        let end = behind
            .find(|c: char| c.is_ascii_digit() || c == '.')
            .unwrap_or(behind.len());
        let (unit, behind) = behind.split_at(end);
        sum += number
            * match unit {
                "s" | "sec" | "secs" | "second" | "seconds" => 1.0,
                // A number without a unit means seconds on its own, and minutes after another part,
                // as in `1h30`.
                "" if sum == 0.0 => 1.0,
                "" => 60.0,
                "m" | "min" | "mins" | "minute" | "minutes" => 60.0,
                "h" | "hr" | "hrs" | "hour" | "hours" => 3600.0,
                "d" | "day" | "days" => 86_400.0,
                _ => return Err(bad(&format!("unknown unit '{unit}' (use s, m, h or d)"))),
            };
        rest = behind;
    }
    if words.is_empty() {
        return Err(bad("the duration is empty"));
    }
    Duration::try_from_secs_f64(sum).map_err(|_| bad("the duration is too long"))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn times_are_read_as_they_are_meant() {
        for (text, s) in [
            ("90m", 5400),
            ("1h30m", 5400),
            ("1h30", 5400),
            ("1 h", 3600),
            ("1H", 3600),
            ("1.5h", 5400),
            ("3600", 3600),
            ("3600s", 3600),
            ("2 hours 5 min", 7500),
            ("1d", 86_400),
            ("0", 0),
        ] {
            assert_eq!(read_span(text).unwrap(), Duration::from_secs(s), "{text}");
        }
        for (text, word) in [
            ("", "empty"),
            ("soon", "expected a number"),
            ("-1h", "expected a number"),
            ("1 week", "unknown unit 'week'"),
            ("h", "expected a number"),
            ("1..2h", "expected a number"),
            ("99999999999999999999999d", "too long"),
        ] {
            let why = read_span(text).unwrap_err().to_string();
            assert!(why.contains(word) && why.contains("1h30m"), "{text}: {why}");
        }
    }
}
