//! The content of a report, and the text forms of its ID and position.

use std::fmt;

use serde::{Deserialize, Serialize};
use tim_core::id::{AccountId, Mid, RoomId, Slot};
use tim_core::placement::SLOT_COUNT;

/// A user's report about a message, an account or a room.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AbuseReport {
    pub reporter: AccountId,
    /// The reporter's domain.
    pub domain: String,
    /// The reported account, or the message's author.
    pub account: Option<AccountId>,
    /// The reported room, or the message's.
    pub room: Option<RoomId>,
    pub message: Option<Evidence>,
    pub reason: String,
    pub comment: String,
    /// Stored after the resolution, unless it is the default.
    #[serde(skip)]
    pub details: Details,
}

/// The part of a report that old rows lack.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Details {
    /// The display name of the reported account.
    pub account_name: Option<String>,
    pub room_topic: Option<String>,
    /// When the message was last edited before the report.
    pub edited_ms: Option<i64>,
    /// Whether the message was deleted before the report.
    pub was_deleted: bool,
    /// The text before the edit or the deletion, which is only the reporter's claim.
    pub seen_text: Option<String>,
}

impl AbuseReport {
    /// Returns `message`, `account` or `room`.
    #[must_use]
    pub fn kind(&self) -> &'static str {
        match (&self.message, &self.room) {
            (Some(_), _) => "message",
            (None, None) => "account",
            (None, Some(_)) => "room",
        }
    }
}

/// A message as it was when it was reported.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Evidence {
    pub mid: Mid,
    pub sent_ms: i64,
    pub text: Option<String>,
    pub is_truncated: bool,
    /// If set, the text is only the reporter's claim.
    pub is_encrypted: bool,
    pub has_attachment: bool,
}

/// An administrator's decision.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Resolution {
    /// Whether the administrator acted on the report, instead of dismissing it.
    pub is_actioned: bool,
    pub note: String,
    /// The name of the administrator's token.
    pub by: String,
    pub at_ms: i64,
}

impl Resolution {
    /// Returns whether this adds nothing to an earlier decision: it has the same outcome, and no other note.
    #[must_use]
    pub fn repeats(&self, earlier: &Self) -> bool {
        self.is_actioned == earlier.is_actioned && (self.note.is_empty() || self.note == earlier.note)
    }
}

/// What a decision does to a report that already has one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum IfResolved {
    Keep,
    Replace,
}

/// A stored report.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Filed {
    pub id: ReportId,
    pub created_ms: i64,
    pub expires_ms: i64,
    pub report: AbuseReport,
    pub resolution: Option<Resolution>,
    /// Whether the reported account has been deleted. Its ID may have a new owner.
    pub is_account_deleted: bool,
}

/// The time and limits of a new report.
#[derive(Debug, Clone, Copy)]
pub struct Terms {
    pub now_ms: i64,
    pub expires_ms: i64,
    /// The most reports of one account within 24 hours, at least 1.
    pub per_day: u32,
}

/// The result of filing a report.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Filing {
    Stored(ReportId),
    /// An equal report is open.
    Repeated(ReportId),
    TooMany {
        wait_ms: u64,
    },
}

/// Selects a page of reports.
#[derive(Debug, Clone, Default)]
pub struct Query {
    pub is_resolved: bool,
    /// `None` selects every tenant.
    pub domain: Option<String>,
    /// Only the reports about this account and its messages.
    pub account: Option<AccountId>,
    pub after: Position,
    pub limit: usize,
    pub now_ms: i64,
}

/// A report's slot and random key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportId {
    pub(super) slot: u32,
    pub(super) key: [u8; 16],
}

/// A place in the order of reports, which is the same in every database.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    pub(super) created_ms: i64,
    pub(super) key: [u8; 16],
}

/// Parses 32 hexadecimal digits of a key, followed by those of a number.
fn parse(text: &str) -> Option<([u8; 16], i64)> {
    let (key, number) = text.split_at_checked(32)?;
    let key = u128::from_str_radix(key, 16).ok()?;
    Some((key.to_be_bytes(), i64::from_str_radix(number, 16).ok()?))
}

impl ReportId {
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (key, slot) = parse(text)?;
        let slot = u32::try_from(slot).ok().filter(|slot| *slot < SLOT_COUNT)?;
        Some(Self { slot, key })
    }

    #[must_use]
    pub fn slot(self) -> Slot {
        Slot(self.slot)
    }
}

impl fmt::Display for ReportId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            formatter,
            "{:032x}{:05x}",
            u128::from_be_bytes(self.key),
            self.slot
        )
    }
}

impl Position {
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        parse(text).map(|(key, created_ms)| Self { created_ms, key })
    }
}

impl fmt::Display for Position {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            formatter,
            "{:032x}{:x}",
            u128::from_be_bytes(self.key),
            self.created_ms
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    proptest::proptest! {
        #[test]
        fn only_ids_of_existing_slots_parse(key: [u8; 16], slot in 0..2 * SLOT_COUNT, text in "[0-9a-f]{30}[0-9a-fé+-]{0,24}") {
            let id = ReportId { slot, key };
            assert_eq!(ReportId::parse(&id.to_string()), (slot < SLOT_COUNT).then_some(id));
            assert!(ReportId::parse(&text).is_none_or(|id| id.slot < SLOT_COUNT));
        }
    }
}
