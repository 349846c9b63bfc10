//! Saves delivery cursors and member states in one transaction, which locks the states first.
//!
//! PostgreSQL usually needs two round trips. The first reads the states and moves the cursors, and the second
//! writes the states and commits. A cursor that is not where its session expects affects no other row.

use tim_core::conversation::MemberStateChange;
use tim_core::id::Epoch;

use super::conditional::move_expected_cursors;
use super::{Advanced, CursorAdvance, Rule, member_keys, slots_and_epochs, write_in};
use crate::sql::admit::Admitted;
use crate::sql::dsn::Engine;
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;
use crate::tables::ids::MemberStateId;
use crate::tables::member_state::MemberStateOutcome;
use crate::tables::member_state::write::{Item, apply_in, apply_to_rows, local_items, update_queries};

/// The results of [`save_positions`], in the order of its arguments.
#[derive(Debug)]
pub struct SavedPositions {
    /// One result per cursor update.
    pub cursors: Vec<Admitted<Advanced>>,
    /// One result per change of a member state.
    pub states: Vec<Admitted<MemberStateOutcome>>,
}

/// Does what [`advance`](super::advance) does, for cursors that were read under `rewind_epoch`. Also applies
/// changes of member states in order, which the caller has authorised. `now_ms` is the wall clock in Unix
/// milliseconds. Safe to repeat.
///
/// # Errors
/// [`StoreError::ServerChanged`] after a later rewind, when the cursors may name other entries.
pub async fn save_positions(
    database: &Database,
    rewind_epoch: u64,
    advances: &[CursorAdvance],
    changes: &[((MemberStateId, MemberStateChange), Epoch)],
    now_ms: i64,
) -> Result<SavedPositions, StoreError> {
    let items = local_items(database, changes, now_ms);
    save_as_of(database, rewind_epoch, advances, &items).await
}

async fn save_as_of(
    database: &Database,
    rewind_epoch: u64,
    advances: &[CursorAdvance],
    items: &[Item<'_>],
) -> Result<SavedPositions, StoreError> {
    database
        .transact(Access::Write, async |transaction| {
            if !advances.is_empty() && transaction.rewind_epoch() > rewind_epoch {
                return Err(database.server_changed());
            }
            transaction.written.needs_no_receipt = items.is_empty();
            save_in(transaction, advances, items).await
        })
        .await
}

pub(super) async fn save_in(
    transaction: &mut Transaction,
    advances: &[CursorAdvance],
    items: &[Item<'_>],
) -> Result<SavedPositions, StoreError> {
    let rows = member_keys(transaction, advances);
    let mut uses: Vec<_> = items.iter().map(Item::slot_and_epoch).collect();
    uses.extend(slots_and_epochs(&rows, advances));
    let (states, is_moved) = if transaction.engine() == Engine::Postgres {
        let mut admitted = transaction.admit(&uses, Access::Write).await?;
        let of_cursors = admitted.split_off(items.len());
        #[cfg(feature = "planted-bugs")]
        let of_cursors = transaction
            .database
            .planted_admission(crate::sql::planted::PlantedBug::SkipCursorFence, of_cursors);
        let queries = update_queries(transaction, items, &|index| admitted[index].is_ok());
        let read = transaction.rows_of_each(queries.into());
        let moved = Box::pin(move_expected_cursors(transaction, advances, &rows, &of_cursors));
        let (found, is_moved) = transaction.together(read, moved).await?;
        let found = <[_; 2]>::try_from(found).unwrap_or_default();
        let states = Box::pin(apply_to_rows(transaction, items, admitted, found, None)).await?;
        (states, is_moved)
    } else {
        // All fences precede all row locks. SQLite reads its fences together with the rows.
        if transaction.engine() == Engine::MySql {
            transaction.admit(&uses, Access::Write).await?;
        }
        let states = Box::pin(apply_in(transaction, items, None)).await?;
        (states, vec![false; advances.len()])
    };
    let cursors = Box::pin(write_in(transaction, advances, &rows, &is_moved, Rule::Local)).await?;
    Ok(SavedPositions { cursors, states })
}
