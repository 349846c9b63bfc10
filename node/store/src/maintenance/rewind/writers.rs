//! The table `tim_writer`, which lists the processes whose receipts a proof needs; see
//! [`tim_core::rewind::continuity`].

use std::sync::atomic::Ordering;

use sea_orm::Value;
use tim_core::id::{DatabaseName, NodeName};
use tim_core::rewind::HighWaterMark;
use tim_core::rewind::continuity::{StoppedWriter, StoppedWriters, Writer, WriterState};

use super::proof::{branch_floor, check_all_receipts, declare_incomplete, require};
use super::raise_high_water_mark_in;
use crate::sql::decode::from_columns;
use crate::sql::dsn::Engine;
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::param::params;
use crate::sql::receipts::new_tag;
use crate::sql::store::{Database, Store};
use crate::sql::transaction::{Transaction, summary};

const TABLE: &str = "tim_writer";
/// A closed row is deleted once the high-water mark has risen by this much, which takes about a month of
/// writes.
const CLOSED_TICKS: i64 = 1 << 20;

from_columns! {
    WriterState: |code| as i64 => match code {
        1 => WriterState::Suspected,
        2 => WriterState::Closed,
        _ => WriterState::Active,
    };
    Writer: |(node, process, state, mark)| as (String, u64, WriterState, u64) => Writer { node, process, state, mark: HighWaterMark(mark) };
}

/// Makes this store a node's, which keeps receipts. Only the first call has an effect.
pub fn write_as(store: &Store, node: &NodeName) {
    let _ = store.shared.timelines.writer.set((node.to_string(), new_tag()));
}

/// Records the high-water mark with which an earlier process of this node last wrote its row.
pub fn expect_writer(store: &Store, name: &DatabaseName, mark: HighWaterMark) {
    store.expect_high_water_mark(name, mark);
    store
        .shared
        .timelines
        .of(name)
        .writer_mark
        .fetch_max(mark.0, Ordering::SeqCst);
}

/// Returns the stopped writers whose receipts this process holds.
#[must_use]
pub fn stopped_writers(store: &Store, name: &DatabaseName) -> StoppedWriters {
    store.shared.timelines.of(name).receipts().stopped.clone()
}

/// Holds the receipts of stopped writers until [`close_stopped_writers`] has found them.
pub fn adopt_stopped_writers(store: &Store, name: &DatabaseName, stopped: &StoppedWriters) {
    let seen = store.shared.timelines.of(name);
    for writer in stopped.writers() {
        store.expect_high_water_mark(name, writer.mark);
        seen.receipts().stopped.insert(writer.clone());
    }
}

/// Refuses this process's further commits, and adds it to [`stopped_writers`] if it has used the database.
/// The caller must not acknowledge a commit that is still in flight.
pub fn stop_writing(store: &Store, name: &DatabaseName) {
    let seen = store.shared.timelines.of(name);
    seen.is_closed.store(true, Ordering::SeqCst);
    if let Some(&(_, process)) = store.shared.timelines.writer.get()
        && seen.row().is_some()
    {
        let receipts = seen.receipts().all();
        let mark = store.high_water_mark_of(name);
        seen.receipts().stopped.insert(StoppedWriter {
            process,
            mark,
            receipts,
        });
    }
}

/// Returns the latest process of each node.
pub async fn writers(database: &Database) -> Result<Vec<Writer>, StoreError> {
    database
        .read_once(async |transaction| writers_in(transaction).await)
        .await
}

/// Lists this process as active, unless `writers` show that it is. Returns the high-water mark for
/// [`expect_writer`].
///
/// # Errors
/// [`StoreError::ServerChanged`] also if the database lacks this node's last change of its row.
pub async fn register_writer(
    database: &Database,
    writers: &[Writer],
) -> Result<Option<HighWaterMark>, StoreError> {
    let own = database
        .inner
        .shared
        .timelines
        .writer
        .get()
        .map(|(_, process)| *process);
    let is_listed = writers
        .iter()
        .any(|writer| Some(writer.process) == own && writer.state == WriterState::Active);
    if is_listed || database.inner.timeline.is_closed.load(Ordering::SeqCst) {
        return Ok(None);
    }
    let mark = write_own_row(database, WriterState::Active).await?;
    // Receipts take their time from the row, which in a new database had none. The next probe reads it too.
    let _ = database.load_timeline().await;
    Ok(mark)
}

/// Refuses this process's further commits, and records that it has stopped. Returns the high-water mark for
/// [`expect_writer`].
///
/// # Errors
/// [`StoreError::Contention`] while a commit is in flight.
pub async fn close_writer(database: &Database) -> Result<Option<HighWaterMark>, StoreError> {
    database.inner.timeline.is_closed.store(true, Ordering::SeqCst);
    if database.inner.timeline.receipts().is_committing() {
        return Err(StoreError::Contention {
            database: database.name().clone(),
            attempts: 1,
        });
    }
    // A change of server must be known before the receipts are checked.
    database.load_timeline().await?;
    if !check_all_receipts(database).await? {
        return Err(database.server_changed());
    }
    write_own_row(database, WriterState::Closed).await
}

/// Looks up the receipts of each stopped writer, and closes its row.
///
/// # Errors
/// [`StoreError::ServerChanged`] also if one is missing.
#[tim_macros::boxed]
pub async fn close_stopped_writers(database: &Database) -> Result<(), StoreError> {
    let stopped = database.inner.timeline.receipts().stopped.clone();
    for writer in stopped.writers() {
        if !require(database, &writer.receipts).await? {
            return Err(database.server_changed());
        }
        // The receipt of this commit covers the writer's.
        database
            .transact(Access::Write, async |transaction| {
                transaction.check_timeline().await?;
                let text = "UPDATE tim_writer SET state = ? WHERE process = ? AND state <> ?";
                let closed = WriterState::Closed as i64;
                let values = params![closed, writer.process.cast_signed(), closed];
                transaction.run(summary("UPDATE", TABLE), text, values).await
            })
            .await?;
        database.inner.timeline.receipts().stopped.remove(writer.process);
    }
    Ok(())
}

/// Changes the state of another process, unless its row has changed since it was read.
pub async fn set_writer_state(
    database: &Database,
    writer: &Writer,
    state: WriterState,
) -> Result<(), StoreError> {
    database
        .transact(Access::Write, async |transaction| {
            branch_floor(transaction).await?;
            let text = "UPDATE tim_writer SET state = ? WHERE node = ? AND mark = ? AND state = ?";
            let values = params![
                state as i64,
                writer.node.as_str(),
                writer.mark.0.cast_signed(),
                writer.state as i64
            ];
            transaction
                .run(summary("UPDATE", TABLE), text, values)
                .await
                .map(drop)
        })
        .await
}

#[tim_macros::boxed]
async fn write_own_row(database: &Database, state: WriterState) -> Result<Option<HighWaterMark>, StoreError> {
    let Some((node, process)) = database
        .inner
        .shared
        .timelines
        .writer
        .get()
        .filter(|_| database.keeps_receipts())
    else {
        return Ok(None);
    };
    let previous = HighWaterMark(database.inner.timeline.writer_mark.load(Ordering::SeqCst));
    let written = database.transact(Access::Write, async |transaction| {
        let mark = raise_high_water_mark_in(transaction).await?;
        let floor = branch_floor(transaction).await?;
        let writers = writers_in(transaction).await?;
        if previous >= floor
            && writers
                .iter()
                .any(|writer| writer.node == *node && writer.mark < previous)
        {
            // The time of the loss is unknown.
            declare_incomplete(transaction, 0).await?;
            return Ok(None);
        }
        let writer = Writer {
            node: node.clone(),
            process: *process,
            state,
            mark,
        };
        write_writer(transaction, &writer).await?;
        Ok(Some(mark))
    });
    let written: Option<HighWaterMark> = written.await?;
    database
        .inner
        .timeline
        .writer_mark
        .store(written.unwrap_or_default().0, Ordering::SeqCst);
    database.adopt_high_water_mark(written.ok_or_else(|| database.server_changed())?);
    Ok(written)
}

pub(super) async fn writers_in(transaction: &Transaction) -> Result<Vec<Writer>, StoreError> {
    let text = "SELECT node, process, state, mark FROM tim_writer";
    transaction
        .query(summary("SELECT", TABLE), text, Vec::new())
        .await
}

async fn write_writer(transaction: &Transaction, writer: &Writer) -> Result<(), StoreError> {
    let mark = writer.mark.0.cast_signed();
    let text = "DELETE FROM tim_writer WHERE state = ? AND mark < ?";
    let values = params![WriterState::Closed as i64, mark - CLOSED_TICKS];
    transaction.run(summary("DELETE", TABLE), text, values).await?;
    let conflict = match transaction.engine() {
        Engine::MySql => "ON DUPLICATE KEY UPDATE",
        Engine::Sqlite | Engine::Postgres => "ON CONFLICT (node) DO UPDATE SET",
    };
    let text = format!(
        "INSERT INTO tim_writer (node, process, state, mark) VALUES (?, ?, ?, ?) {conflict} process = ?, state = ?, mark = ?"
    );
    let numbers = [writer.process.cast_signed(), writer.state as i64, mark];
    let mut values = params![writer.node.as_str()];
    values.extend(numbers.repeat(2).into_iter().map(Value::from));
    transaction
        .run(summary("INSERT", TABLE), &text, values)
        .await
        .map(drop)
}
