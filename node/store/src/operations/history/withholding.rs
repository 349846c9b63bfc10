//! Keeps the messages for other members out of a page. They must not shorten it, because clients take a short
//! page for the last one.

use tim_core::id::{DatabaseName, Seq};
use tim_core::inbox::Visibility;

use crate::sql::error::StoreError;
use crate::sql::log::{Allowance, MAX_ENTRIES, Page};

/// A page that has passed over this many messages fails instead of reading on.
const WITHHELD_MAX: usize = 16_000;

/// Filters the reads that make up one page.
pub(super) struct Withholding<'a> {
    visibility: &'a Visibility,
    withheld: usize,
}

impl<'a> Withholding<'a> {
    pub(super) fn new(visibility: &'a Visibility) -> Self {
        Self {
            visibility,
            withheld: 0,
        }
    }

    /// Returns the allowance of the next read. Withheld messages come in runs, and a page that lacks one
    /// message must not spend a statement on each of them.
    pub(super) fn widened(
        &self,
        database: &DatabaseName,
        mut wanted: Allowance,
    ) -> Result<Allowance, StoreError> {
        if self.withheld >= WITHHELD_MAX {
            return Err(StoreError::TooManyWithheld {
                database: database.clone(),
                limit: WITHHELD_MAX,
            });
        }
        if self.withheld > 0 {
            wanted.entries = MAX_ENTRIES;
        }
        Ok(wanted)
    }

    /// Removes the withheld entries and those beyond `wanted`. If there were any, returns the position from
    /// which the caller must read on.
    pub(super) fn apply(&mut self, page: &mut Page, wanted: Allowance) -> Option<Seq> {
        let mut last = page.entries.last()?.seq;
        let count = page.entries.len();
        page.entries.retain(|entry| !self.visibility.withholds(entry));
        self.withheld += count - page.entries.len();
        if self.withheld > 0 && page.entries.len() > wanted.entries as usize {
            page.entries.truncate(wanted.entries as usize);
            last = page.entries.last()?.seq;
        }
        if page.entries.len() == count {
            return None;
        }
        page.bytes = page.entries.iter().map(|entry| entry.body.len()).sum();
        page.is_full = false;
        Some(last)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tim_core::conversation::{
        Entry, EntryKind, Mandates, QuietRuns, Room, RoomMember, RoomProfile, RoomSettings,
    };
    use tim_core::id::{AccountId, DeviceClass, MessageKey, RoomId};

    #[test]
    fn page_fails_once_it_has_passed_over_too_many_messages() {
        let room = Room {
            id: RoomId::new("room").unwrap(),
            private: true,
            founder: AccountId::system(),
            managers: Vec::new(),
            members: 2,
            members_since: Seq(0),
            quiet: QuietRuns::default(),
            cancelled: false,
            created_ns: 0,
            profile: RoomProfile::default(),
            settings: RoomSettings::default(),
            mandates: Mandates::default(),
        };
        let for_buyer = Entry {
            seq: Seq(1),
            mid: None,
            kind: EntryKind::RoomMessage,
            key: MessageKey([1; 16]),
            sender: AccountId::system(),
            sender_class: DeviceClass(0),
            client_id: None,
            timestamp_ns: 1,
            audience: vec![AccountId::new("buyer").unwrap()],
            body: bytes::Bytes::new(),
        };
        let seller = RoomMember::non_member(AccountId::new("seller").unwrap());
        let visibility = Visibility::of(&room, &seller);
        let database = DatabaseName::new("d0").unwrap();
        let wanted = Allowance {
            entries: MAX_ENTRIES,
            bytes: usize::MAX,
            least: 1,
        };
        let mut withholding = Withholding::new(&visibility);
        for _ in 0..WITHHELD_MAX.div_ceil(MAX_ENTRIES as usize) {
            let asked = withholding.widened(&database, wanted).unwrap();
            let mut page = Page {
                entries: vec![for_buyer.clone(); asked.entries as usize],
                bytes: 0,
                is_full: false,
            };
            assert_eq!(withholding.apply(&mut page, wanted), Some(Seq(1)));
        }
        let refused = withholding.widened(&database, wanted);
        assert!(matches!(refused, Err(StoreError::TooManyWithheld { .. })));
    }
}
