//! Declares a rewind, advances the high-water mark, and records the repair; see [`tim_core::rewind`].

mod clone;
mod proof;
mod scan;
mod writers;

use std::sync::atomic::Ordering;

use tim_core::id::{AccountId, DatabaseName, Epoch, Slot};
use tim_core::rewind::continuity::{Claims, Continuity};
use tim_core::rewind::{COPIED, HighWaterMark, Known, Rewind, Server, Timeline};

use crate::maintenance::repartition;
use crate::sql::dsn::Engine;
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::param::params;
use crate::sql::store::Database;
use crate::sql::timeline::{TABLE, TimelineColumns, current_row};
use crate::sql::transaction::{Transaction, summary};
use crate::system::{journal, migration};
use crate::tables::deletion;
use proof::continuity_in;

pub use clone::{
    Ancestry, ancestry, bind_clone, declare_restore, decrypt_dsn, dsn_key_generation, encrypt_dsn, is_copy,
};
pub use proof::{check_all_receipts, check_earlier_receipts, claim, continuity, has_old_receipts, note_loss};
pub use scan::{ChangedConversation, ScanPosition, ScannedPage, changed_conversations};
pub use writers::{
    adopt_stopped_writers, close_stopped_writers, close_writer, expect_writer, register_writer,
    set_writer_state, stop_writing, stopped_writers, write_as, writers,
};

/// What an administrator asks of an intact timeline.
#[derive(Clone, Copy)]
enum Change {
    None,
    Confirm(u64),
    Switchover(i64),
}

fn now_ms() -> i64 {
    tim_environment::clock::unix_time().as_millis() as i64
}

/// Returns whether the last probe found that the timeline lacks news of the other databases, or of its
/// server.
#[must_use]
pub fn is_timeline_outdated(database: &Database) -> bool {
    database.inner.timeline.is_outdated.load(Ordering::Relaxed)
}

/// Returns whether the database is on the branch that the cluster uses. It changes nothing.
///
/// # Errors
/// [`StoreError::Empty`] if [`settle_timeline`] would refuse it.
pub async fn is_intact(database: &Database, is_in_map: bool) -> Result<bool, StoreError> {
    database
        .transact(Access::Read, async |transaction| {
            let (row, server) = transaction.timeline("").await?;
            let known = read_known_with_fences(transaction, &row, &server, is_in_map).await?;
            Ok(row.is_intact(&server, known.required_mark()))
        })
        .await
}

/// Returns the epoch of a database that has a fence, and whether the restore of a backup began it. It adopts
/// nothing.
#[tim_macros::boxed]
pub async fn stored_epoch(database: &Database) -> Result<Option<(u64, bool)>, StoreError> {
    database
        .transact(Access::Read, async |transaction| {
            let text = "SELECT mark, rewind_epoch, repair_since_ms FROM tim_timeline \
                    WHERE id = 1 AND EXISTS (SELECT 1 FROM tim_fence)";
            let rows = transaction
                .rows(summary("SELECT", TABLE), text, Vec::new())
                .await?;
            let Some(row) = rows.first() else {
                return Ok(None);
            };
            let (mark, rewind_epoch, repair_since_ms): (u64, u64, i64) = database.decode(row)?;
            let epoch = HighWaterMark(mark).epoch();
            // Every other rewind has something to scan.
            let is_restored = epoch > 0 && rewind_epoch == epoch && repair_since_ms == i64::MAX;
            Ok(Some((epoch, is_restored)))
        })
        .await
}

/// Returns whether an ID is reserved for a lost account.
///
/// # Errors
/// [`StoreError::RepairPending`] while that is unknown.
pub async fn has_reservation(
    database: &Database,
    epoch: Epoch,
    account: &AccountId,
) -> Result<bool, StoreError> {
    database
        .transact(Access::Write, async |transaction| {
            transaction
                .admit_one(account.as_bytes(), epoch, Access::Write)
                .await?;
            transaction.check_repaired().await?;
            deletion::is_reserved(transaction, account).await
        })
        .await
}

/// [`settle_with`] without the nodes' claims, so that nothing is proven.
pub async fn settle_timeline(database: &Database, is_in_map: bool) -> Result<Option<Rewind>, StoreError> {
    settle_with(database, is_in_map, &Claims::new()).await
}

/// Stores that the database is a logical copy. Until now only its sequence shows that, whose repair is
/// visible at once.
async fn record_logical_copy(database: &Database) -> Result<(), StoreError> {
    database
        .transact(Access::Write, async |transaction| {
            let (row, _) = transaction.timeline(transaction.row_lock()).await?;
            if row.server.id == COPIED {
                transaction.write_timeline(&row).await?;
            }
            Ok(())
        })
        .await
}

/// Makes the database usable again after [`StoreError::ServerChanged`], and gives it the cluster's rewind
/// epoch. That aborts the repartitions that the rewind involves. Returns the rewind if this call has declared
/// one. Safe to repeat.
///
/// # Errors
/// [`StoreError::Empty`] if it should hold a range, and has only its tables.
#[tim_macros::boxed]
pub async fn settle_with(
    database: &Database,
    is_in_map: bool,
    claims: &Claims,
) -> Result<Option<Rewind>, StoreError> {
    if database.engine() == Engine::Postgres {
        record_logical_copy(database).await?;
    }
    let (before, after) = database
        .transact(Access::Write, async |transaction| {
            let (before, server) = transaction.timeline(transaction.row_lock()).await?;
            let mut known = read_known_with_fences(transaction, &before, &server, is_in_map).await?;
            // The grace period starts at the epoch, so a slow clock must not date it.
            let server_ms = server_clock_ms(transaction).await?;
            known.now_ms = known.now_ms.max(server_ms);
            if before.server.id != server.id {
                known.continuity = continuity_in(transaction, claims).await?;
                journal::continue_sequence(transaction).await?;
            }
            let after = before.settled(&server, &known);
            replace_timeline(transaction, &before, &after).await?;
            Ok((before.rewind, after))
        })
        .await?;
    let declared = after.rewind.filter(|_| after.rewind != before);
    database.adopt_timeline(after);
    database
        .inner
        .timeline
        .is_outdated
        .store(false, Ordering::Relaxed);
    Ok(declared)
}

/// Gives an intact database the cluster's epoch and records. Safe to repeat.
pub async fn update_timeline(database: &Database) -> Result<(), StoreError> {
    change_timeline(database, Change::None).await
}

/// Confirms the cluster's rewinds up to an epoch. The probes pass that on to the other databases. Safe to
/// repeat.
pub async fn confirm(database: &Database, epoch: u64) -> Result<(), StoreError> {
    change_timeline(database, Change::Confirm(epoch)).await
}

/// Records that the next change of server before a Unix time in milliseconds is planned. Safe to repeat.
pub async fn announce_switchover(database: &Database, until_ms: i64) -> Result<(), StoreError> {
    change_timeline(database, Change::Switchover(until_ms)).await
}

#[tim_macros::boxed]
async fn change_timeline(database: &Database, change: Change) -> Result<(), StoreError> {
    let changed = database.transact(Access::Write, async |transaction| {
        let (before, server) = transaction.timeline(transaction.row_lock()).await?;
        let known = read_known(transaction);
        if !before.is_intact(&server, known.required_mark()) {
            return Err(database.server_changed());
        }
        let mut after = before.settled(&server, &known);
        match change {
            Change::None => {}
            Change::Confirm(epoch) => after.ledger.confirm(epoch),
            // A standby that has missed a withdrawal then lacks the mark.
            Change::Switchover(until_ms) => {
                after.switchover_until_ms = until_ms;
                after.mark.0 += 1;
            }
        }
        replace_timeline(transaction, &before, &after).await?;
        Ok(after)
    });
    database.adopt_timeline(changed.await?);
    database
        .inner
        .timeline
        .is_outdated
        .store(false, Ordering::Relaxed);
    Ok(())
}

/// Raises the high-water mark if this store has written to the database since the last call.
pub async fn advance_high_water_mark(database: &Database) -> Result<(), StoreError> {
    if !database.inner.timeline.has_writes.swap(false, Ordering::Relaxed) {
        return Ok(());
    }
    raise_high_water_mark(database).await
}

/// Raises the high-water mark, which every existing copy of the database then lacks.
#[tim_macros::boxed]
pub async fn raise_high_water_mark(database: &Database) -> Result<(), StoreError> {
    let seen = &database.inner.timeline;
    let began = seen.receipts().position();
    let raised = database.transact(Access::Write, async |transaction| {
        raise_high_water_mark_in(transaction).await
    });
    let mark = raised
        .await
        .inspect_err(|_| seen.has_writes.store(true, Ordering::Relaxed))?;
    // Only a committed mark may become known, and only a known one may replace receipts.
    database.adopt_high_water_mark(mark);
    seen.receipts().cover(began, mark);
    database.load_timeline().await
}

/// Records the progress of an epoch's repair, or with `None` its completion. Safe to repeat.
pub async fn record_repair(database: &Database, epoch: u64, scanned: Option<Slot>) -> Result<(), StoreError> {
    database
        .transact(Access::Write, async |transaction| {
            let (mut row, server) = transaction.timeline(transaction.row_lock()).await?;
            if !row.is_intact(&server, transaction.mark) || row.repair.epoch != epoch {
                return Err(database.server_changed());
            }
            match scanned {
                Some(slot) => row.repair.scanned = slot,
                None => row.repair.completed = epoch,
            }
            transaction.write_timeline(&row).await
        })
        .await?;
    database.load_timeline().await
}

/// Returns the new high-water mark.
#[tim_macros::boxed]
async fn raise_high_water_mark_in(transaction: &mut Transaction) -> Result<HighWaterMark, StoreError> {
    transaction.written.needs_no_receipt = true;
    transaction.check_timeline().await?;
    let text = "UPDATE tim_timeline SET mark = mark + 1, marked_ms = ? WHERE id = 1";
    transaction
        .run(summary("UPDATE", TABLE), text, params![now_ms()])
        .await?;
    let text = format!("SELECT mark {}", current_row(transaction.engine()));
    let mark: Option<u64> = transaction
        .first(summary("SELECT", TABLE), &text, Vec::new())
        .await?;
    mark.map(HighWaterMark)
        .ok_or_else(|| transaction.database.damaged(TABLE))
}

/// Returns the database server's Unix time in milliseconds, or 0 if it has no clock of its own.
pub(super) async fn server_clock_ms(transaction: &Transaction) -> Result<i64, StoreError> {
    let text = match transaction.engine() {
        Engine::Sqlite => return Ok(0),
        Engine::Postgres => "SELECT floor(extract(epoch FROM clock_timestamp()))::bigint",
        Engine::MySql => "SELECT CAST(UNIX_TIMESTAMP() AS SIGNED)",
    };
    let seconds: Option<i64> = transaction
        .first(summary("SELECT", TABLE), text, Vec::new())
        .await?;
    Ok(seconds.unwrap_or(0) * 1_000)
}

fn read_known(transaction: &Transaction) -> Known {
    let seen = transaction.database.inner.shared.timelines.summary();
    Known {
        database: transaction.database.name().clone(),
        ledger: seen.ledger,
        mark: transaction.mark,
        repair: seen.repair,
        has_fences: true,
        is_in_map: true,
        continuity: Continuity::default(),
        now_ms: now_ms(),
    }
}

async fn read_known_with_fences(
    transaction: &Transaction,
    row: &Timeline,
    server: &Server,
    is_in_map: bool,
) -> Result<Known, StoreError> {
    let known = Known {
        has_fences: !transaction.all_fences().await?.is_empty(),
        is_in_map,
        ..read_known(transaction)
    };
    if row.is_blank(server, &known) {
        Err(migration::empty(
            &transaction.database,
            "is empty apart from its tables, but should hold a range",
        ))
    } else {
        Ok(known)
    }
}

#[tim_macros::boxed]
async fn replace_timeline(
    transaction: &mut Transaction,
    before: &Timeline,
    after: &Timeline,
) -> Result<(), StoreError> {
    let epoch = before.mark.epoch();
    if after.mark.epoch() != epoch {
        let is_involved = |name: &DatabaseName| after.ledger.involves_after(name, epoch);
        let ends_all = is_involved(transaction.database.name());
        let mut fences = transaction.all_fences().await?;
        fences.retain(|fence| {
            ends_all
                || fence
                    .moving
                    .as_ref()
                    .is_some_and(|moving| is_involved(&moving.other))
        });
        repartition::abort_repartitions_in(transaction, fences).await?;
    } else if before.server.id != after.server.id {
        // A cache may hold the result of a commit that was never acknowledged.
        transaction.written.resets_readers = true;
    }
    transaction.write_timeline(after).await
}

/// Adopts the row, or fails with [`StoreError::ServerChanged`].
pub(crate) fn probe_timeline(transaction: &Transaction, columns: TimelineColumns) -> Result<(), StoreError> {
    let database = &transaction.database;
    let (row, server) = transaction.decode_timeline(columns);
    if !row.is_intact(&server, transaction.mark) {
        return Err(database.server_changed());
    }
    let is_outdated = row.settled(&server, &read_known(transaction)) != row;
    database
        .inner
        .timeline
        .is_outdated
        .store(is_outdated, Ordering::Relaxed);
    database.adopt_timeline(row);
    Ok(())
}
