//! The rows of the [account index](crate::account_index), which several operations write.

use tim_core::conversation::Room;
use tim_core::id::Slot;

use crate::sql::column::{Flag, KeyedId, RowSlot};
use crate::sql::entity;
use crate::sql::keys::RowKey;

/// What a list holds. The numbers are stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// Accounts other than bots.
    People = 1,
    Bots = 2,
    /// Rooms that are not cancelled.
    Rooms = 3,
    /// Accounts that are being deleted.
    Deletions = 4,
}

/// A row's version is at least that of its subject times this. The numbers in between count the changes of
/// the row alone.
pub(crate) const VERSION_STEP: i64 = 1 << 12;

/// A row of `tim_directory`. The default is in no list.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct IndexRow {
    pub(crate) slot: Slot,
    pub(crate) subject: RowKey,
    pub(crate) kind: i16,
    pub(crate) tenant: RowKey,
    pub(crate) is_pending: bool,
    pub(crate) version: i64,
}

impl IndexRow {
    /// Returns the row of a room, unless the change from `before` leaves its lists and its terms as they are.
    pub(crate) fn of_room(
        (slot, subject): (Slot, RowKey),
        before: Option<&Room>,
        room: &Room,
        version: i64,
    ) -> Option<Self> {
        let is_same = |before: &Room| {
            before.founder == room.founder
                && before.cancelled == room.cancelled
                && before.private == room.private
                && (room.private || before.profile.topic == room.profile.topic)
        };
        (!before.is_some_and(is_same)).then_some(Self {
            slot,
            subject,
            kind: if room.cancelled { 0 } else { Kind::Rooms as i16 },
            tenant: RowKey::default(),
            is_pending: !room.cancelled,
            version: version.saturating_mul(VERSION_STEP),
        })
    }

    pub(crate) fn decode(row: &entity::AccountIndex) -> Self {
        Self {
            slot: row.slot.0,
            subject: row.subject.0,
            kind: row.kind,
            tenant: row.tenant.0,
            is_pending: row.pending.0,
            version: row.version,
        }
    }

    pub(crate) fn key(&self) -> (Slot, RowKey) {
        (self.slot, self.subject)
    }

    pub(crate) fn encode(&self) -> entity::AccountIndex {
        entity::AccountIndex {
            slot: RowSlot(self.slot),
            subject: KeyedId(self.subject),
            kind: self.kind,
            tenant: KeyedId(self.tenant),
            pending: Flag(self.is_pending),
            version: self.version,
        }
    }

    /// Until its tenant is looked up, a room stays in the list that it is in.
    pub(crate) fn keeps_tenant(&self) -> bool {
        self.is_pending && self.kind == Kind::Rooms as i16
    }
}
