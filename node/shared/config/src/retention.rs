//! Message retention.

use crate::LoadError;
use serde::{Deserialize, Serialize};

/// The maximum retention period in seconds: a hundred years.
const SECONDS_MAX: u64 = 3_155_760_000;

/// Section `[storage.retention]`: automatic message deletion, disabled by default.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub struct Retention {
    /// Retention period for direct messages and notices, in seconds. 0 keeps them forever.
    pub direct_seconds: u64,
    /// Retention period for room messages and notices, in seconds, even if some members have not received
    /// them. 0 keeps them forever.
    pub room_seconds: u64,
    /// Retention period for system messages, in seconds. 0 keeps them forever.
    pub system_seconds: u64,
    /// Direct and system messages that some device has not confirmed are kept until this age, in seconds. If
    /// 0, the normal retention period applies.
    pub undelivered_seconds: u64,
    /// Maximum messages, edits and reactions kept per conversation. The oldest are deleted first. 0 disables
    /// the limit. Call signals and other application messages count only towards a total of ten times as
    /// many, and at least 10,000.
    pub entries_per_conversation_max: u64,
    /// Delay between retention scans, in seconds.
    pub interval_seconds: u64,
    /// Pause after each page of 200 conversations in a scan, in milliseconds.
    pub pause_millis: u64,
    /// After the clock has moved by more than an hour, or all nodes were stopped that long, messages,
    /// mailboxes, uploads and blocks expire, and messages are packed, by the previous time for this many
    /// seconds. With 0, a node always follows the system clock, also for dates.
    pub clock_grace_seconds: u32,
}

impl Default for Retention {
    fn default() -> Self {
        Self {
            direct_seconds: 0,
            room_seconds: 0,
            system_seconds: 0,
            undelivered_seconds: 0,
            entries_per_conversation_max: 0,
            interval_seconds: 3_600,
            pause_millis: 100,
            clock_grace_seconds: 86_400,
        }
    }
}

impl Retention {
    pub(crate) fn validate(&self) -> Result<(), LoadError> {
        for (key, seconds) in [
            ("storage.retention.direct_seconds", self.direct_seconds),
            ("storage.retention.room_seconds", self.room_seconds),
            ("storage.retention.system_seconds", self.system_seconds),
            ("storage.retention.undelivered_seconds", self.undelivered_seconds),
        ] {
            LoadError::in_range(key, seconds, 0..=SECONDS_MAX)?;
        }
        LoadError::in_range(
            "storage.retention.entries_per_conversation_max",
            self.entries_per_conversation_max,
            0..=1_000_000_000,
        )?;
        LoadError::in_range(
            "storage.retention.interval_seconds",
            self.interval_seconds,
            1..=604_800,
        )?;
        LoadError::in_range("storage.retention.pause_millis", self.pause_millis, 0..=60_000)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retention_is_off_by_default_and_periods_are_bounded() {
        let default = Retention::default();
        assert_eq!(
            (default.direct_seconds, default.entries_per_conversation_max),
            (0, 0)
        );
        assert!(default.validate().is_ok());
        let too_long = Retention {
            room_seconds: SECONDS_MAX + 1,
            ..default
        };
        assert!(
            too_long
                .validate()
                .unwrap_err()
                .to_string()
                .contains("storage.retention.room_seconds")
        );
    }
}
