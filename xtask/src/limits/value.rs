//! Computes the value of a constant from its source text, and formats it for the manual.

use anyhow::{Context, Result, bail};

/// The size of each unit, largest first. A value takes the largest one that divides it.
const TIME_UNITS: [(u64, &str); 3] = [(3_600_000, "h"), (60_000, "min"), (1000, "s")];
const SIZE_UNITS: [(u64, &str); 3] = [(1 << 20, "MiB"), (1 << 10, "KiB"), (1, "bytes")];

/// Formats an integer expression, or a `Duration` or `FixedTimer` of one. `unit` is that of a plain integer.
///
/// # Errors
/// The expression has more than literals, `*` and `<<`, or the unit does not suit it.
pub fn format(expression: &str, unit: Option<&str>) -> Result<String> {
    if let Some(arguments) = expression.strip_prefix("FixedTimer::new(")
        && let Some((_name, duration)) = arguments.split_once(',')
    {
        return format(duration.trim(), unit);
    }
    let Some(call) = expression.strip_prefix("Duration::from_") else {
        return with_unit(integer(expression)?, unit);
    };
    if unit.is_some() {
        bail!("a Duration has its own unit");
    }
    match call.trim_end_matches(')').split_once('(') {
        Some(("secs", argument)) => with_unit(integer(argument)?, Some("s")),
        Some(("millis", argument)) => with_unit(integer(argument)?, Some("ms")),
        _ => bail!("cannot compute {expression}"),
    }
}

fn integer(expression: &str) -> Result<u64> {
    if let Some((left, right)) = expression.split_once("<<") {
        return Ok(integer(left)? << integer(right)?);
    }
    if let Some((left, right)) = expression.split_once('*') {
        return Ok(integer(left)? * integer(right)?);
    }
    let digits = expression.trim().replace('_', "");
    digits
        .parse()
        .with_context(|| format!("cannot compute {expression}"))
}

fn with_unit(number: u64, unit: Option<&str>) -> Result<String> {
    let (amount, units) = match unit {
        None => return Ok(number.to_string()),
        Some("bytes") => (number, SIZE_UNITS),
        Some("ms") => (number, TIME_UNITS),
        Some("s") => (number * 1000, TIME_UNITS),
        Some(other) => bail!("unknown unit {other}"),
    };
    for (size, name) in units {
        if amount.is_multiple_of(size) {
            return Ok(format!("{} {name}", amount / size));
        }
    }

    let fraction = format!("{:03}", amount % 1000);
    Ok(format!(
        "{}.{} s",
        amount / 1000,
        fraction.trim_end_matches('0')
    ))
}

#[cfg(test)]
mod tests {
    use super::format;

    #[test]
    fn values_get_the_largest_unit_that_divides_them() {
        for (expression, unit, expected) in [
            ("Duration::from_secs(24 * 3600)", None, "24 h"),
            ("Duration::from_secs(90)", None, "90 s"),
            ("Duration::from_millis(3150)", None, "3.15 s"),
            ("Duration::from_millis(50)", None, "0.05 s"),
            (
                "FixedTimer::new(\"a\", Duration::from_secs(60))",
                None,
                "1 min",
            ),
            ("900_000", Some("ms"), "15 min"),
            ("1 << 18", Some("bytes"), "256 KiB"),
            ("4000", Some("bytes"), "4000 bytes"),
            ("32", None, "32"),
        ] {
            assert_eq!(format(expression, unit).ok().as_deref(), Some(expected));
        }
    }

    #[test]
    fn expression_that_cannot_be_computed_is_an_error() {
        for (expression, unit) in [
            ("2 * OTHER", None),
            ("Duration::from_micros(5)", None),
            ("Duration::from_secs(5)", Some("ms")),
            ("5", Some("weeks")),
        ] {
            assert!(format(expression, unit).is_err(), "{expression}");
        }
    }
}
