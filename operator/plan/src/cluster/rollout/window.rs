//! Maintenance windows.

use jiff::Timestamp;
use tim_crds::cluster::MaintenanceWindow;

const DAY: i64 = 86_400;
const WEEK: i64 = 7 * DAY;
/// Monday, 5 January 1970, in Unix time.
const FIRST_MONDAY: i64 = 4 * DAY;

/// Returns the seconds since each weekly occurrence of a window last opened, and its length in seconds.
fn occurrences(windows: &[MaintenanceWindow], now: i64) -> Option<Vec<(i64, i64)>> {
    let mut occurrences = Vec::new();
    for window in windows {
        let (hours, minutes) = window.start.split_once(':')?;
        let start = hours.parse::<i64>().ok()? * 3_600 + minutes.parse::<i64>().ok()? * 60;
        let opens_on =
            |day: &i64| window.days.is_empty() || window.days.iter().any(|named| *named as i64 == *day);
        for day in (0..7).filter(opens_on) {
            let elapsed = (now - FIRST_MONDAY - day * DAY - start).rem_euclid(WEEK);
            occurrences.push((elapsed, i64::from(window.duration_minutes) * 60));
        }
    }
    Some(occurrences)
}

/// Returns when the next window opens, or `None` if one is open or there are none.
pub(crate) fn next_opening(windows: &[MaintenanceWindow], now: Timestamp) -> Option<Timestamp> {
    let occurrences = occurrences(windows, now.as_second())?;
    if occurrences.iter().any(|(elapsed, length)| elapsed < length) {
        return None;
    }
    let wait = occurrences.iter().map(|(elapsed, _)| WEEK - elapsed).min()?;
    Timestamp::from_second(now.as_second() + wait).ok()
}

/// Returns when the open window and those that adjoin it end, or `None` if none is open or they never end.
pub(crate) fn next_closing(windows: &[MaintenanceWindow], now: Timestamp) -> Option<Timestamp> {
    let now = now.as_second();
    let mut end = now;
    while end - now <= WEEK {
        let occurrences = occurrences(windows, end)?;
        let left = occurrences
            .iter()
            .map(|(elapsed, length)| length - elapsed)
            .max()?;
        if left <= 0 {
            return Timestamp::from_second(end).ok().filter(|_| end > now);
        }
        end += left;
    }
    None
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

    #[test]
    fn closing_is_the_first_minute_in_which_no_window_is_open() {
        let sunday: Timestamp = "2026-12-27T00:00:00Z".parse().unwrap();
        let minute = |number: i64| sunday + jiff::SignedDuration::from_mins(number);
        let windows: Vec<MaintenanceWindow> = serde_json::from_value(json!([
            {"days": ["Sunday"], "start": "23:30", "durationMinutes": 60},
            {"start": "00:30", "durationMinutes": 30},
            {"days": ["Monday"], "start": "00:45", "durationMinutes": 60},
        ]))
        .unwrap();
        for now in (0..2_880).step_by(15) {
            let closed = (now..).find(|later| next_opening(&windows, minute(*later)).is_some());
            let expected = closed.filter(|closed| *closed > now).map(minute);
            assert_eq!(next_closing(&windows, minute(now)), expected, "{now}");
        }
        let always: Vec<MaintenanceWindow> =
            serde_json::from_value(json!([{"start": "00:00", "durationMinutes": 1_440}])).unwrap();
        assert_eq!(next_closing(&always, sunday), None);
        assert_eq!(next_closing(&[], sunday), None);
    }
}
