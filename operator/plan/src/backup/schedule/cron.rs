//! Cron expressions in UTC.

use std::cmp::Ordering;

use croner::{CivilDate, CivilDateTime, CivilTime, Cron, CronDateTime, CronError, Resolution, Weekday};
use jiff::{SignedDuration, Timestamp, tz::Offset};
use tim_catalogue::{Report, configuration};

use crate::condition::whole_seconds;

/// Returns the latest scheduled time up to `now`, and the first one after it.
pub(super) fn around(expression: &str, now: Timestamp) -> Result<(Timestamp, Timestamp), Report> {
    let now = Utc(whole_seconds(now));
    let times = expression.parse::<Cron>().and_then(|cron| {
        let next = cron.find_next_occurrence(&now, false)?;
        Ok((cron.find_previous_occurrence(&now, true)?.0, next.0))
    });
    times.map_err(|error| {
        let observed = format!("spec.backup.schedule {expression:?} is invalid or never due: {error}");
        Report::new(&configuration::INVALID_VALUE, observed)
            .with_remedy("write minute, hour, day of month, month and day of week, such as \"0 3 * * *\"")
    })
}

/// Adapts [`Timestamp`] to croner, whose own adapter is for another major version of jiff.
#[derive(Clone)]
struct Utc(Timestamp);

impl CronDateTime for Utc {
    fn to_civil(&self) -> CivilDateTime {
        let time = Offset::UTC.to_datetime(self.0);
        let part = |value: i8| u32::from(value.unsigned_abs());
        CivilDateTime::new(
            CivilDate::from_parts_unchecked(time.year().into(), part(time.month()), part(time.day())),
            CivilTime::from_parts_unchecked(part(time.hour()), part(time.minute()), part(time.second())),
        )
    }

    fn civil_weekday(&self) -> Weekday {
        let days = Offset::UTC.to_datetime(self.0).weekday().to_sunday_zero_offset();
        Weekday::from_days_from_sunday(days.unsigned_abs().into())
    }

    fn resolve_civil(&self, civil: CivilDateTime) -> Result<Resolution<Self>, CronError> {
        let time = format!("{civil}Z").parse().map_err(|_| CronError::InvalidTime)?;
        Ok(Resolution::Single(Self(time)))
    }

    fn checked_add_seconds(&self, seconds: i64) -> Option<Self> {
        self.0
            .checked_add(SignedDuration::from_secs(seconds))
            .ok()
            .map(Self)
    }

    fn cmp_instant(&self, other: &Self) -> Ordering {
        self.0.cmp(&other.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expressions_follow_cron_semantics() {
        // A Monday.
        let now = "2026-12-28T03:00:00.5Z".parse().unwrap();
        for (expression, latest, next) in [
            ("0 3 * * *", "2026-12-28T03:00:00Z", "2026-12-29T03:00:00Z"),
            ("30 2 * * SUN", "2026-12-27T02:30:00Z", "2027-01-03T02:30:00Z"),
            ("0 */6 * * 2-5", "2026-12-25T18:00:00Z", "2026-12-29T00:00:00Z"),
            ("@monthly", "2026-12-01T00:00:00Z", "2027-01-01T00:00:00Z"),
        ] {
            let expected = (latest.parse().unwrap(), next.parse().unwrap());
            assert_eq!(around(expression, now), Ok(expected), "{expression}");
        }
        for expression in ["0 24 * * *", "0 0 30 2 *", "a b c d e", "*/0 * * * *"] {
            assert_eq!(around(expression, now).unwrap_err().cause().code, "TIM-C102");
        }
    }
}
