//! The account index, which lists accounts and rooms by kind and tenant, because their own rows are
//! encrypted.
//!
//! A row lies in its subject's slot, and changes in the same transaction. A room's tenant is that of its
//! founder, whose row may be in another database, so the room is *pending* until a node has looked that up.

mod backfill;
pub mod names;
mod page;
mod write;

use tim_core::conversation::Room;
use tim_core::id::AccountId;
use tim_core::tenant::Tenant;

use crate::sql::index_row::IndexRow;
use crate::tables::account_row::AccountPosition;

pub use crate::sql::index_row::{Kind, ROOM_ERASURE_LEVEL};
pub(crate) use backfill::rows_of;
pub use backfill::{index_slots, indexed_until, record_indexed};
pub use page::{count_in_range, list_in_range};
pub(crate) use write::{delete, note_change, note_renaming, row, row_of, write, write_subjects};
pub use write::{settle, unsettle_rooms};

/// Selects rows. Each variant has its own index.
#[derive(Debug, Clone, Copy)]
pub enum Filter<'a> {
    All(Kind),
    Within(Kind, &'a Tenant),
    Pending,
}

#[derive(Debug, Clone)]
pub enum Subject {
    Account(AccountId),
    Room(Box<Room>),
}

/// A row of a list.
#[derive(Debug, Clone)]
pub struct Indexed {
    pub position: AccountPosition,
    /// `None` if it is deleted or damaged, or cancelled and not in [`Kind::DeletedRooms`].
    pub subject: Option<Subject>,
    row: IndexRow,
}

impl Indexed {
    pub fn account(&self) -> Option<&AccountId> {
        match &self.subject {
            Some(Subject::Account(account)) => Some(account),
            _ => None,
        }
    }

    pub fn room(&self) -> Option<&Room> {
        match &self.subject {
            Some(Subject::Room(room)) => Some(room),
            _ => None,
        }
    }
}
