//! The table `tim_writer`, which lists the processes whose receipts a proof needs; see [`tim_core::rewind::continuity`].

use std::sync::atomic::Ordering;

use sea_orm::Value;
use tim_core::feature::Feature;
use tim_core::id::{DatabaseName, NodeName};
use tim_core::rewind::HighWaterMark;
use tim_core::rewind::continuity::{StoppedWriter, StoppedWriters, Writer, WriterState};

use crate::decode::from_columns;
use crate::dsn::Engine;
use crate::error::StoreError;
use crate::fence::Access;
use crate::sql::receipts::new_tag;
use crate::store::{Database, Store};
use crate::transaction::{Transaction, summary};

const TABLE: &str = "tim_writer";
/// A closed row is deleted once the high-water mark has risen by this much, which takes about a month of writes.
const CLOSED_TICKS: i64 = 1 << 20;

from_columns! {
    WriterState: |code| as i64 => match code {
        1 => WriterState::Suspected,
        2 => WriterState::Closed,
        _ => WriterState::Active,
    };
    Writer: |(node, process, state, mark)| as (String, u64, WriterState, u64) => Writer { node, process, state, mark: HighWaterMark(mark) };
}

impl Store {
    /// Makes this store a node's, which keeps receipts. Only the first call has an effect.
    pub fn write_as(&self, node: &NodeName) {
        let _ = self.shared.timelines.writer.set((node.to_string(), new_tag()));
    }

    /// Records the high-water mark with which an earlier process of this node last wrote its row.
    pub fn expect_writer(&self, name: &DatabaseName, mark: HighWaterMark) {
        self.expect_high_water_mark(name, mark);
        self.shared
            .timelines
            .of(name)
            .writer_mark
            .fetch_max(mark.0, Ordering::SeqCst);
    }

    /// Returns the stopped writers whose receipts this process holds.
    #[must_use]
    pub fn stopped_writers(&self, name: &DatabaseName) -> StoppedWriters {
        self.shared.timelines.of(name).receipts().stopped.clone()
    }

    /// Holds the receipts of stopped writers until [`Database::close_stopped_writers`] has found them.
    pub fn adopt_stopped_writers(&self, name: &DatabaseName, stopped: &StoppedWriters) {
        let seen = self.shared.timelines.of(name);
        for writer in stopped.writers() {
            self.expect_high_water_mark(name, writer.mark);
            seen.receipts().stopped.insert(writer.clone());
        }
    }

    /// Refuses this process's further commits, and adds it to [`Self::stopped_writers`] if it has used the database. The caller must
    /// not acknowledge a commit that is still in flight.
    pub fn stop_writing(&self, name: &DatabaseName) {
        let seen = self.shared.timelines.of(name);
        seen.is_closed.store(true, Ordering::SeqCst);
        if let Some(&(_, process)) = self.shared.timelines.writer.get()
            && self.features().enables(Feature::Continuity)
            && seen.row().is_some()
        {
            let receipts = seen.receipts().all();
            let mark = self.high_water_mark_of(name);
            seen.receipts().stopped.insert(StoppedWriter {
                process,
                mark,
                receipts,
            });
        }
    }
}

impl Database {
    /// Returns the latest process of each node.
    pub async fn writers(&self) -> Result<Vec<Writer>, StoreError> {
        self.read_once(async |transaction| transaction.writers().await)
            .await
    }

    /// Lists this process as active, unless `writers` show that it is. Returns the high-water mark for [`Store::expect_writer`].
    ///
    /// # Errors
    /// [`StoreError::ServerChanged`] also if the database lacks this node's last change of its row.
    pub async fn register_writer(&self, writers: &[Writer]) -> Result<Option<HighWaterMark>, StoreError> {
        let own = self
            .inner
            .shared
            .timelines
            .writer
            .get()
            .map(|(_, process)| *process);
        let is_listed = writers
            .iter()
            .any(|writer| Some(writer.process) == own && writer.state == WriterState::Active);
        if is_listed || self.inner.timeline.is_closed.load(Ordering::SeqCst) {
            return Ok(None);
        }
        self.write_own_row(WriterState::Active).await
    }

    /// Refuses this process's further commits, and records that it has stopped. Returns the high-water mark for [`Store::expect_writer`].
    ///
    /// # Errors
    /// [`StoreError::Contention`] while a commit is in flight.
    pub async fn close_writer(&self) -> Result<Option<HighWaterMark>, StoreError> {
        self.inner.timeline.is_closed.store(true, Ordering::SeqCst);
        if self.inner.timeline.receipts().is_committing() {
            return Err(StoreError::Contention {
                database: self.name().clone(),
                attempts: 1,
            });
        }
        // A change of server must be known before the receipts are checked.
        self.load_timeline().await?;
        if !self.check_all_receipts().await? {
            return Err(self.server_changed());
        }
        self.write_own_row(WriterState::Closed).await
    }

    /// Looks up the receipts of each stopped writer, and closes its row.
    ///
    /// # Errors
    /// [`StoreError::ServerChanged`] also if one is missing.
    #[tim_macros::boxed]
    pub async fn close_stopped_writers(&self) -> Result<(), StoreError> {
        let stopped = self.inner.timeline.receipts().stopped.clone();
        for writer in stopped.writers() {
            if !self.require(&writer.receipts).await? {
                return Err(self.server_changed());
            }
            // The receipt of this commit covers the writer's.
            self.transact(Access::Write, async |transaction| {
                transaction.check_timeline().await?;
                let text = "UPDATE tim_writer SET state = ? WHERE process = ? AND state <> ?";
                let closed = WriterState::Closed as i64;
                let values = vec![closed.into(), writer.process.cast_signed().into(), closed.into()];
                transaction.run(summary("UPDATE", TABLE), text, values).await
            })
            .await?;
            self.inner.timeline.receipts().stopped.remove(writer.process);
        }
        Ok(())
    }

    /// Changes the state of another process, unless its row has changed since it was read.
    pub async fn set_writer_state(&self, writer: &Writer, state: WriterState) -> Result<(), StoreError> {
        self.transact(Access::Write, async |transaction| {
            transaction.branch_floor().await?;
            let text = "UPDATE tim_writer SET state = ? WHERE node = ? AND mark = ? AND state = ?";
            let values: Vec<Value> = vec![
                (state as i64).into(),
                writer.node.as_str().into(),
                writer.mark.0.cast_signed().into(),
                (writer.state as i64).into(),
            ];
            transaction
                .run(summary("UPDATE", TABLE), text, values)
                .await
                .map(drop)
        })
        .await
    }

    #[tim_macros::boxed]
    async fn write_own_row(&self, state: WriterState) -> Result<Option<HighWaterMark>, StoreError> {
        let Some((node, process)) = self
            .inner
            .shared
            .timelines
            .writer
            .get()
            .filter(|_| self.keeps_receipts())
        else {
            return Ok(None);
        };
        let previous = HighWaterMark(self.inner.timeline.writer_mark.load(Ordering::SeqCst));
        let written = self.transact(Access::Write, async |transaction| {
            let mark = transaction.raise_high_water_mark().await?;
            let floor = transaction.branch_floor().await?;
            let writers = transaction.writers().await?;
            if previous >= floor
                && writers
                    .iter()
                    .any(|writer| writer.node == *node && writer.mark < previous)
            {
                // The time of the loss is unknown.
                transaction.declare_incomplete(0).await?;
                return Ok(None);
            }
            let writer = Writer {
                node: node.clone(),
                process: *process,
                state,
                mark,
            };
            transaction.write_writer(&writer).await?;
            Ok(Some(mark))
        });
        let written: Option<HighWaterMark> = written.await?;
        self.inner
            .timeline
            .writer_mark
            .store(written.unwrap_or_default().0, Ordering::SeqCst);
        self.adopt_high_water_mark(written.ok_or_else(|| self.server_changed())?);
        Ok(written)
    }
}

impl Transaction {
    pub(super) async fn writers(&self) -> Result<Vec<Writer>, StoreError> {
        let text = "SELECT node, process, state, mark FROM tim_writer";
        self.query(summary("SELECT", TABLE), text, Vec::new()).await
    }

    async fn write_writer(&self, writer: &Writer) -> Result<(), StoreError> {
        let mark = writer.mark.0.cast_signed();
        let text = "DELETE FROM tim_writer WHERE state = ? AND mark < ?";
        let values = vec![(WriterState::Closed as i64).into(), (mark - CLOSED_TICKS).into()];
        self.run(summary("DELETE", TABLE), text, values).await?;
        let conflict = match self.engine() {
            Engine::MySql => "ON DUPLICATE KEY UPDATE",
            Engine::Sqlite | Engine::Postgres => "ON CONFLICT (node) DO UPDATE SET",
        };
        let text = format!(
            "INSERT INTO tim_writer (node, process, state, mark) VALUES (?, ?, ?, ?) {conflict} process = ?, state = ?, mark = ?"
        );
        let numbers = [writer.process.cast_signed(), writer.state as i64, mark];
        let mut values = vec![Value::from(writer.node.as_str())];
        values.extend(numbers.repeat(2).into_iter().map(Value::from));
        self.run(summary("INSERT", TABLE), &text, values).await.map(drop)
    }
}
