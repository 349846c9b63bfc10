//! The rows of the [account index](crate::account_index), which several operations write.

use tim_core::conversation::Room;
use tim_core::feature::FeatureLevel;
use tim_core::id::Slot;

use crate::sql::column::{Flag, KeyedId, RowSlot};
use crate::sql::entity;
use crate::sql::keys::RowKey;

/// From this level on, a cancelled room is listed for erasure.
pub const ROOM_ERASURE_LEVEL: FeatureLevel = FeatureLevel(8);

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
    /// Cancelled rooms whose content awaits its erasure.
    DeletedRooms = 5,
    /// Cancelled rooms whose content has been erased.
    ErasedRooms = 6,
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
            if before.cancelled || room.cancelled {
                return before.cancelled == room.cancelled;
            }
            before.founder == room.founder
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

    /// Like [`Self::of_room`] for a change that this cluster makes now, so that a cancellation queues the
    /// room's erasure.
    pub(crate) fn of_changed_room(
        level: FeatureLevel,
        key: (Slot, RowKey),
        before: Option<&Room>,
        room: &Room,
        version: i64,
    ) -> Option<Self> {
        let row = Self::of_room(key, before, room, version)?;
        if room.cancelled && level >= ROOM_ERASURE_LEVEL {
            return Some(Self::of_deleted_room(key, Kind::DeletedRooms, version));
        }
        Some(row)
    }

    pub(crate) fn of_deleted_room((slot, subject): (Slot, RowKey), kind: Kind, version: i64) -> Self {
        Self {
            slot,
            subject,
            kind: kind as i16,
            version: version.saturating_mul(VERSION_STEP),
            ..Self::default()
        }
    }

    /// Returns whether it records a room's erasure, which the room's own row does not show.
    pub(crate) fn is_of_deleted_room(&self) -> bool {
        self.kind == Kind::DeletedRooms as i16 || self.kind == Kind::ErasedRooms as i16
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
