//! Formats and parses human-readable durations, sizes and counts.

use std::time::Duration;

/// `41 s`, `6 min`, `3 h 2 min`, `6 d 2 h`.
pub fn long_duration(seconds: u64) -> String {
    const MINUTE: u64 = 60;
    const HOUR: u64 = 60 * MINUTE;
    const DAY: u64 = 24 * HOUR;
    match seconds {
        0..MINUTE => format!("{seconds}s"),
        MINUTE..HOUR => format!("{}m {}s", seconds / MINUTE, seconds % MINUTE),
        HOUR..DAY => format!("{}h {}m", seconds / HOUR, seconds % HOUR / MINUTE),
        _ => format!("{}d {}h", seconds / DAY, seconds % DAY / HOUR),
    }
}

/// `0.31 s`, `12.4 s`, `2 min 5 s`.
pub fn short_duration(duration: Duration) -> String {
    let seconds = duration.as_secs_f64();
    match duration.as_secs() {
        0..10 => format!("{seconds:.2} s"),
        10..100 => format!("{seconds:.1} s"),
        whole => format!("{} min {} s", whole / 60, whole % 60),
    }
}

/// `512 Ki`, `38.2 Mi`, `212 Mi`, `1.4 Gi`.
pub fn bytes(count: u64) -> String {
    const STEP: f64 = 1024.0;
    let mut value = count as f64;
    let mut unit = 0;
    const UNITS: [&str; 5] = ["", " Ki", " Mi", " Gi", " Ti"];
    while value >= STEP && unit + 1 < UNITS.len() {
        value /= STEP;
        unit += 1;
    }
    if unit == 0 || value >= 100.0 {
        format!("{value:.0}{}", UNITS[unit])
    } else {
        format!("{value:.1}{}", UNITS[unit])
    }
}

/// `524,288`.
pub fn count(number: u64) -> String {
    let digits = number.to_string();
    let mut shown = String::new();
    for (index, digit) in digits.chars().enumerate() {
        if index > 0 && (digits.len() - index).is_multiple_of(3) {
            shown.push(',');
        }
        shown.push(digit);
    }
    shown
}

/// `1,840`, `0.4`, `0`: a number per second.
pub fn rate(per_second: f64) -> String {
    if per_second <= 0.0 {
        return "0".into();
    }
    if per_second < 10.0 {
        return format!("{per_second:.1}");
    }
    let whole = per_second.round() as u64;
    count(whole)
}

/// `0.9 ms`, `11 ms`, `1,203 ms`.
pub fn milliseconds(value: f64) -> String {
    format!("{} ms", rate(value))
}

/// Parses a duration such as `250ms`, `1.5s`, `5m` or `1h30m`.
///
/// # Errors
/// The text is invalid. The message lists the accepted forms.
pub fn parse_duration(text: &str) -> Result<Duration, String> {
    let parsed = jiff::fmt::friendly::SpanParser::new().parse_unsigned_duration(text);
    parsed
        .ok()
        // A longer duration could overflow the deadline that is computed from it.
        .filter(|duration| *duration <= Duration::from_millis(u64::MAX))
        .ok_or_else(|| "expected a number followed by ms, s, m or h, such as 250ms, 30s or 1h30m".to_owned())
}

/// Parses a duration that may have days and weeks, and returns its seconds.
///
/// # Errors
/// The text is invalid, or shorter than a second.
pub fn parse_lifetime(text: &str) -> Result<u64, String> {
    let span = jiff::fmt::friendly::SpanParser::new().parse_span(text.trim());
    let duration = span.and_then(|span| span.to_duration(jiff::SpanRelativeTo::days_are_24_hours()));
    let seconds = duration
        .ok()
        .and_then(|duration| u64::try_from(duration.as_secs()).ok());
    seconds
        .filter(|seconds| *seconds > 0)
        .ok_or_else(|| "expected a number followed by s, m, h, d or w, such as 12h or 30d".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lifetime_has_days_and_weeks() {
        for (text, hours) in [("90m", 1.5), ("7d", 168.0), ("1d12h", 36.0), (" 2 weeks", 336.0)] {
            assert_eq!(parse_lifetime(text).unwrap() as f64 / 3_600.0, hours, "{text}");
        }
        for text in ["7", "0s", "-1d", "1 month", "1M", ""] {
            assert!(parse_lifetime(text).is_err(), "{text}");
        }
    }

    #[test]
    fn quantities_are_formatted_for_humans() {
        assert_eq!(long_duration(41), "41s");
        assert_eq!(long_duration(6 * 86_400 + 2 * 3_600), "6d 2h");
        assert_eq!(short_duration(Duration::from_millis(20)), "0.02 s");
        assert_eq!(short_duration(Duration::from_secs(125)), "2 min 5 s");
        assert_eq!(bytes(212 * 1024 * 1024), "212 Mi");
        assert_eq!(bytes(40_000_000), "38.1 Mi");
        assert_eq!(count(524_288), "524,288");
        assert_eq!(count(7), "7");
        assert_eq!(
            (rate(0.0), rate(0.42), rate(1_840.4)),
            ("0".into(), "0.4".into(), "1,840".into())
        );
        assert_eq!(
            (milliseconds(0.91), milliseconds(11.2)),
            ("0.9 ms".into(), "11 ms".into())
        );
    }

    #[test]
    fn duration_requires_a_unit() {
        for (text, milliseconds) in [
            ("0s", 0),
            ("250ms", 250),
            ("007s", 7_000),
            ("1.5s", 1_500),
            ("5m", 300_000),
            ("90min", 5_400_000),
            ("1h30m", 5_400_000),
            ("48h", 172_800_000),
            ("18446744073709551615ms", u64::MAX),
        ] {
            assert_eq!(
                parse_duration(text),
                Ok(Duration::from_millis(milliseconds)),
                "{text}"
            );
        }
        for wrong in [
            "5",
            "m",
            "",
            "-1s",
            "1mo",
            "9223372036854775807s",
            "99999999999999999999h",
        ] {
            assert!(parse_duration(wrong).is_err(), "{wrong}");
        }
    }
}
