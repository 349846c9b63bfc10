//! Maintenance windows.

use jiff::Timestamp;
use tim_crds::cluster::MaintenanceWindow;

const DAY: i64 = 86_400;
const WEEK: i64 = 7 * DAY;
/// Monday, 5 January 1970, in Unix time.
const FIRST_MONDAY: i64 = 4 * DAY;

/// Returns when the next window opens, or `None` if one is open or there are none.
pub(crate) fn next_opening(windows: &[MaintenanceWindow], now: Timestamp) -> Option<Timestamp> {
    let mut waits = Vec::new();
    for window in windows {
        let (hours, minutes) = window.start.split_once(':')?;
        let start = hours.parse::<i64>().ok()? * 3_600 + minutes.parse::<i64>().ok()? * 60;
        let opens_on =
            |day: &i64| window.days.is_empty() || window.days.iter().any(|named| *named as i64 == *day);
        for day in (0..7).filter(opens_on) {
            let elapsed = (now.as_second() - FIRST_MONDAY - day * DAY - start).rem_euclid(WEEK);
            if elapsed < i64::from(window.duration_minutes) * 60 {
                return None;
            }
            waits.push(WEEK - elapsed);
        }
    }
    Timestamp::from_second(now.as_second() + waits.into_iter().min()?).ok()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_window_spans_midnight_and_the_end_of_the_week() {
        let windows: Vec<MaintenanceWindow> = serde_json::from_value(json!([
            {"days": ["Sunday"], "start": "23:30", "durationMinutes": 60},
            {"start": "12:00", "durationMinutes": 1},
        ]))
        .unwrap();
        // 27 December 2026 is a Sunday.
        for (now, opening) in [
            ("2026-12-26T23:45:00Z", Some("2026-12-27T12:00:00Z")),
            ("2026-12-27T12:00:59Z", None),
            ("2026-12-27T23:29:59Z", Some("2026-12-27T23:30:00Z")),
            ("2026-12-27T23:30:00Z", None),
            ("2026-12-28T00:29:59Z", None),
            ("2026-12-28T00:30:00Z", Some("2026-12-28T12:00:00Z")),
        ] {
            let found = next_opening(&windows, now.parse().unwrap());
            assert_eq!(found.map(|time| time.to_string()).as_deref(), opening, "{now}");
        }
        assert_eq!(next_opening(&[], Timestamp::UNIX_EPOCH), None);
    }
}
