//! Limits on messages that grow piece by piece.

use crate::LoadError;
use serde::{Deserialize, Serialize};

/// Section `[streamed_messages]`. The writer's node holds an open stream in memory, and stores it when it
/// ends.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub struct StreamedMessages {
    /// Maximum size of a streamed message's text and `extend`, in bytes. A longer text is cut and marked as
    /// incomplete.
    pub message_bytes_max: u32,
    /// A stream whose writer sends nothing for this many seconds is stored and marked as incomplete.
    pub idle_timeout_seconds: u32,
    /// A stream that is still open after this many seconds is stored and marked as incomplete.
    pub duration_seconds_max: u32,
    /// Rate limit and burst size for one stream. Faster pieces are merged before delivery, and on a WebSocket
    /// they also count against `limits.session_requests_per_second`.
    pub pieces_per_second: u32,
    /// Maximum open streams of one account on one node.
    pub streams_per_account_max: u32,
    /// Maximum open streams on one node.
    pub streams_per_node_max: u32,
    /// Rooms with more members receive only the stored message, and no pieces.
    pub room_members_max: u32,
    /// Delivers pieces even if `send_hook.url` is set. The hook sees only the finished message, so recipients
    /// can then read text that it refuses or replaces.
    pub unmoderated_pieces: bool,
    /// If not 0, the send hook sees the text so far at this interval in milliseconds, and recipients get the
    /// pieces that it has accepted. With 0, they get no pieces while `send_hook.url` is set. It excludes
    /// `unmoderated_pieces`.
    pub moderation_interval_millis: u32,
}

impl Default for StreamedMessages {
    fn default() -> Self {
        Self {
            message_bytes_max: 64 << 10,
            idle_timeout_seconds: 60,
            duration_seconds_max: 600,
            pieces_per_second: 100,
            streams_per_account_max: 100,
            streams_per_node_max: 2_000,
            room_members_max: 1_000,
            unmoderated_pieces: false,
            moderation_interval_millis: 0,
        }
    }
}

impl StreamedMessages {
    pub(crate) fn validate(&self) -> Result<(), LoadError> {
        for (key, value, valid) in [
            ("message_bytes_max", self.message_bytes_max, 1..=1 << 20),
            ("idle_timeout_seconds", self.idle_timeout_seconds, 1..=3_600),
            ("duration_seconds_max", self.duration_seconds_max, 1..=86_400),
            ("pieces_per_second", self.pieces_per_second, 1..=1_000),
            (
                "streams_per_account_max",
                self.streams_per_account_max,
                1..=100_000,
            ),
            ("streams_per_node_max", self.streams_per_node_max, 1..=100_000),
            ("room_members_max", self.room_members_max, 0..=10_000),
        ] {
            LoadError::in_range(&format!("streamed_messages.{key}"), value.into(), valid)?;
        }
        let valid = match (self.moderation_interval_millis, self.unmoderated_pieces) {
            (0, _) | (50..=60_000, false) => return Ok(()),
            (_, false) => "0, or 50 to 60000",
            (_, true) => "0 while streamed_messages.unmoderated_pieces is true",
        };
        let value = self.moderation_interval_millis.to_string();
        Err(LoadError::invalid(
            "streamed_messages.moderation_interval_millis",
            &value,
            valid,
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn moderation_interval_is_bounded_and_excludes_unmoderated_pieces() {
        for (moderation_interval_millis, unmoderated_pieces, is_valid) in [
            (0, true, true),
            (50, false, true),
            (49, false, false),
            (50, true, false),
        ] {
            let config = StreamedMessages {
                unmoderated_pieces,
                moderation_interval_millis,
                ..StreamedMessages::default()
            };
            assert_eq!(config.validate().is_ok(), is_valid, "{config:?}");
        }
    }
}
