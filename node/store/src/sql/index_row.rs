//! The rows of the [index of accounts and rooms](crate::directory), which several operations write.

use tim_core::conversation::Room;
use tim_core::id::Slot;

use crate::keys::RowKey;
use crate::statement::{Cell, Row};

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

/// A row's version is at least that of its subject times this. The numbers in between count the changes of the row alone.
pub(crate) const VERSION_STEP: i64 = 1 << 12;

/// A row of `tim_directory`. The default is in no list.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct IndexRow {
    pub(crate) slot: Slot,
    pub(crate) subject: RowKey,
    pub(crate) kind: i64,
    pub(crate) tenant: RowKey,
    pub(crate) is_pending: bool,
    pub(crate) version: i64,
}

impl IndexRow {
    /// Returns the row of a room, unless the change from `before` leaves it in its lists.
    pub(crate) fn of_room(
        (slot, subject): (Slot, RowKey),
        before: Option<&Room>,
        room: &Room,
        version: i64,
    ) -> Option<Self> {
        let is_same = |before: &Room| before.founder == room.founder && before.cancelled == room.cancelled;
        (!before.is_some_and(is_same)).then_some(Self {
            slot,
            subject,
            kind: if room.cancelled { 0 } else { Kind::Rooms as i64 },
            tenant: RowKey::default(),
            is_pending: !room.cancelled,
            version: version.saturating_mul(VERSION_STEP),
        })
    }

    pub(crate) fn decode(row: &[Cell]) -> Self {
        let key = |cell: &Cell| RowKey::try_from(cell.as_bytes()).unwrap_or_default();
        Self {
            slot: Slot(row[0].as_number() as u32),
            subject: key(&row[1]),
            kind: row[2].as_number(),
            tenant: key(&row[3]),
            is_pending: row[4].as_number() > 0,
            version: row[5].as_number(),
        }
    }

    pub(crate) fn key(&self) -> Row {
        vec![Cell::Number(self.slot.0.into()), Cell::bytes(&self.subject)]
    }

    pub(crate) fn encode(&self) -> Row {
        let mut row = self.key();
        row.extend([
            Cell::Number(self.kind),
            Cell::bytes(&self.tenant),
            Cell::Number(self.is_pending.into()),
            Cell::Number(self.version),
        ]);
        row
    }

    /// Until its tenant is looked up, a room stays in the list that it is in.
    pub(crate) fn keeps_tenant(&self) -> bool {
        self.is_pending && self.kind == Kind::Rooms as i64
    }
}
