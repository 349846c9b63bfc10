//! The time by which stored data expires.
//!
//! A clock that is a year ahead would make retention delete a year of messages. So each database records the
//! time, and nodes advance it by their monotonic clocks. A system clock that differs is believed only when no
//! node's clock has agreed with the record for a grace period. A long stop of all nodes looks the same, and
//! delays expiry by that period.

/// Times that differ by no more than an hour agree.
const TOLERANCE_MS: i64 = 3_600_000;

/// A database's record, in Unix milliseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RecordedTime {
    /// The current time.
    pub now_ms: i64,
    /// When a system clock last agreed with it.
    pub confirmed_ms: i64,
}

impl RecordedTime {
    /// Returns the next record. `counted_ms` is this node's previous `now_ms`, with the monotonic time since
    /// then.
    #[must_use]
    pub fn next(stored: Option<Self>, counted_ms: Option<(i64, i64)>, wall_ms: i64, grace_ms: i64) -> Self {
        let believed = Self {
            now_ms: wall_ms,
            confirmed_ms: wall_ms,
        };
        let mut record = stored.unwrap_or(believed);
        // Unless another node has set the record back.
        if let Some((previous_ms, elapsed_ms)) = counted_ms
            && previous_ms.saturating_sub(record.now_ms) <= TOLERANCE_MS
        {
            record.now_ms = record.now_ms.max(previous_ms.saturating_add(elapsed_ms));
        }
        let has_lasted = record.now_ms.saturating_sub(record.confirmed_ms) >= grace_ms;
        if has_lasted || agree(record.now_ms, wall_ms) {
            believed
        } else {
            record
        }
    }
}

/// Returns whether two times are close enough to delete by either.
#[must_use]
pub fn agree(one_ms: i64, other_ms: i64) -> bool {
    one_ms.abs_diff(other_ms) <= TOLERANCE_MS.unsigned_abs()
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: i64 = 3_600_000;

    /// Starts nodes whose clocks are wrong by these hours, and returns the record's error after `hours`.
    fn error_after(hours: i64, errors: &[i64]) -> i64 {
        let mut record = RecordedTime::next(None, None, 0, 0);
        let mut counted = vec![None; errors.len()];
        for hour in 0..=hours {
            for (counted, error) in counted.iter_mut().zip(errors) {
                record = RecordedTime::next(Some(record), *counted, (hour + error) * HOUR, 24 * HOUR);
                *counted = Some((record.now_ms, HOUR));
            }
        }
        record.now_ms / HOUR - hours
    }

    #[test]
    fn differing_clock_is_believed_after_the_grace_period_unless_a_node_contradicts_it() {
        for error in [9_000, -9_000] {
            assert_eq!(error_after(23, &[error, error]), 0);
            assert_eq!(error_after(24, &[error, error]), error);
            assert_eq!(error_after(100, &[0, error]), 0);
        }
    }
}
