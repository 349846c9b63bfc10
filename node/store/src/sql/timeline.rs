//! The row of `tim_timeline`, which every transaction checks together with its fences; see
//! [`tim_core::rewind`].

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, LazyLock, Mutex, OnceLock, PoisonError};

use sea_orm::Value;
use tim_core::id::{DatabaseName, Slot};
use tim_core::rewind::continuity::Receipts;
use tim_core::rewind::{
    COPIED, Cause, HighWaterMark, INCOMPLETE, Ledger, RESTORED, Repair, Rewind, Server, Summary, Timeline,
};
use tokio::sync::watch;

use crate::sql::connection::Lineage;
use crate::sql::decode::{from_columns, result_columns};
use crate::sql::dsn::Engine;
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::store::{Database, Store};
use crate::sql::transaction::{Transaction, summary};

pub(crate) const TABLE: &str = "tim_timeline";
const COLUMNS: &str = "server, synchronous, mark, marked_ms, rewind_epoch, rewind_cause, intact_ms, \
                       repaired_epoch, repair_since_ms, repair_slot";

/// True on PostgreSQL if the journal's rows were copied without their sequence, and the role can see that.
pub(crate) const IS_SEQUENCE_BEHIND: &str = "CASE WHEN has_sequence_privilege('tim_journal_id_seq'::regclass, 'SELECT, USAGE') \
    THEN coalesce(pg_sequence_last_value('tim_journal_id_seq'), 0) < (SELECT id FROM tim_journal WHERE id > 0 ORDER BY id DESC LIMIT 1) END";

/// Returns the SQL expression for the ID of the server that wrote the row.
fn recorded_server(engine: Engine) -> &'static str {
    static POSTGRES: LazyLock<String> = LazyLock::new(|| {
        format!(
            "CASE WHEN {IS_SEQUENCE_BEHIND} AND server <> '{RESTORED}' AND server <> '{INCOMPLETE}' THEN '{COPIED}' ELSE server END"
        )
    });
    match engine {
        Engine::Postgres => POSTGRES.as_str(),
        Engine::Sqlite | Engine::MySql => "server",
    }
}

/// Returns the SQL expression for [`Server::id`].
fn server_id(engine: Engine) -> &'static str {
    match engine {
        Engine::Sqlite => "'sqlite'",
        // Loading a dump gives the table another OID. Aurora has no write-ahead log to query, so only the
        // mark shows a loss there.
        Engine::Postgres => {
            "'tim_timeline'::regclass::oid::text || ' ' || CASE WHEN to_regproc('aurora_version') IS NULL \
             THEN left(pg_walfile_name(pg_current_wal_lsn()), 8) ELSE '' END"
        }
        Engine::MySql => "CONCAT('mysql ', @@server_id)",
    }
}

/// Returns the clause that selects the only row.
///
/// An open snapshot makes PostgreSQL keep all versions of the row, and a search by ID visits each. The
/// high-water mark only rises, so the current version comes first in a descending scan of
/// `tim_timeline_mark`.
pub(crate) fn current_row(engine: Engine) -> &'static str {
    match engine {
        Engine::Postgres => "FROM tim_timeline ORDER BY mark DESC LIMIT 1",
        Engine::Sqlite | Engine::MySql => "FROM tim_timeline WHERE id = 1",
    }
}

/// Returns a column for the fence query: the high-water mark, or null on another server.
pub(crate) fn high_water_mark_column(engine: Engine) -> String {
    format!(
        "(SELECT CASE WHEN {} = {} THEN mark END {})",
        recorded_server(engine),
        server_id(engine),
        current_row(engine)
    )
}

/// What a store has seen of all timelines. It outlives a change of DSN.
#[derive(Debug, Default)]
pub(crate) struct Timelines {
    /// The value of `changes`, without a lock.
    epoch: AtomicU64,
    changes: watch::Sender<u64>,
    ledger: watch::Sender<Ledger>,
    seen: Mutex<BTreeMap<DatabaseName, Arc<Seen>>>,
    /// The name of the node and the number of its process, unless a command has opened the store.
    pub(crate) writer: OnceLock<(String, u64)>,
}

/// What a store has seen of one timeline.
#[derive(Debug, Default)]
pub(crate) struct Seen {
    mark: Arc<AtomicU64>,
    /// The row, as of the last time that it was intact.
    row: Mutex<Option<Timeline>>,
    /// The highest epoch of such a row. The ledger has its records.
    pub(crate) row_epoch: AtomicU64,
    /// Set by every commit that has taken a fence.
    pub(crate) has_writes: AtomicBool,
    /// The highest epoch under which this store has committed users' data.
    written_epoch: AtomicU64,
    /// Whether the last probe found an intact row that needs an update.
    pub(crate) is_outdated: AtomicBool,
    pub(super) receipts: Arc<Mutex<Receipts>>,
    /// The high-water mark at which a reader last found a committed row missing, or 0.
    pub(crate) loss_mark: AtomicU64,
    /// The high-water mark with which this node last wrote its row of `tim_writer`.
    pub(crate) writer_mark: AtomicU64,
    /// Set when this process stops writing for good.
    pub(crate) is_closed: AtomicBool,
}

impl Timelines {
    pub(crate) fn of(&self, name: &DatabaseName) -> Arc<Seen> {
        let mut seen = self.seen.lock().unwrap_or_else(PoisonError::into_inner);
        Arc::clone(seen.entry(name.clone()).or_default())
    }

    fn raise(&self, seen: &Seen, mark: HighWaterMark) {
        // The epoch comes first, so that no transaction runs under a later one than sessions can see.
        if self.epoch.fetch_max(mark.epoch(), Ordering::SeqCst) < mark.epoch() {
            self.changes
                .send_modify(|epoch| *epoch = mark.epoch().max(*epoch));
        }
        seen.mark.fetch_max(mark.0, Ordering::SeqCst);
    }

    /// Merges records into the ledger. A database is then refused on the branches that they have left.
    fn adopt_ledger(&self, other: &Ledger) {
        let records = other.records().iter();
        let seen = Vec::from_iter(records.map(|record| (record, self.of(&record.database))));
        self.ledger.send_if_modified(|ledger| {
            let before = ledger.clone();
            ledger.merge(other.records());
            for (record, seen) in &seen {
                ledger.note_writes(&record.database, seen.written_epoch.load(Ordering::SeqCst));
            }
            *ledger != before
        });
        for (record, seen) in seen {
            self.raise(&seen, HighWaterMark::first(record.rewind.epoch));
        }
    }

    /// Returns whether a database is closed until the withdrawal log has been replayed.
    pub(crate) fn awaits_replay(&self, name: &DatabaseName) -> bool {
        let ledger = self.ledger.borrow();
        ledger.awaiting_replay().any(|record| record.involves(name))
    }

    /// Returns the rows that have been read. The epoch may be newer than all of them.
    pub(crate) fn summary(&self) -> Summary {
        let seen = self.seen.lock().unwrap_or_else(PoisonError::into_inner);
        let rows: Vec<_> = seen
            .iter()
            .filter_map(|(name, seen)| Some((name, seen.row()?)))
            .collect();
        let mut summary = Summary::of(rows.iter().map(|(name, row)| (*name, row)));
        summary.repair = summary.repair.merge(Repair {
            epoch: self.epoch.load(Ordering::SeqCst),
            ..Repair::default()
        });
        // Last, because a row's records are adopted before the row.
        summary.ledger = self.ledger.borrow().clone();
        summary
    }
}

impl Seen {
    /// Returns what a pool needs to choose among hosts.
    pub(crate) fn lineage(&self, engine: Engine) -> Lineage {
        let text = if engine == Engine::MySql { "CHAR" } else { "TEXT" };
        Lineage {
            query: format!(
                "SELECT CAST(mark AS {text}), CASE WHEN server = {} THEN '1' ELSE '0' END FROM tim_timeline WHERE id = 1",
                server_id(engine)
            ),
            mark: Arc::clone(&self.mark),
            receipts: Arc::clone(&self.receipts),
        }
    }

    pub(crate) fn marked_ms(&self) -> i64 {
        let row = self.row.lock().unwrap_or_else(PoisonError::into_inner);
        row.as_ref().map_or(0, |row| row.marked_ms)
    }

    pub(crate) fn row(&self) -> Option<Timeline> {
        self.row.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

impl Store {
    /// Returns the highest rewind epoch of any database.
    #[must_use]
    pub fn rewind_epoch(&self) -> u64 {
        self.shared.timelines.epoch.load(Ordering::SeqCst)
    }

    /// Watches [`Self::rewind_epoch`].
    #[must_use]
    pub fn rewinds(&self) -> watch::Receiver<u64> {
        self.shared.timelines.changes.subscribe()
    }

    /// Returns the latest rewind and its repair, as of each database's last probe.
    #[must_use]
    pub fn rewind_summary(&self) -> Summary {
        self.shared.timelines.summary()
    }

    /// Watches the records of all rewinds.
    #[must_use]
    pub fn rewind_ledger(&self) -> watch::Receiver<Ledger> {
        self.shared.timelines.ledger.subscribe()
    }

    /// Returns whether data may be deleted or overwritten because a row is absent. Call it after the read.
    #[must_use]
    pub fn trusts_absence(&self) -> bool {
        self.rewind_epoch() == 0 || self.rewind_summary().trusts_absence()
    }

    /// Adopts the records of another node or an earlier process.
    pub fn adopt_ledger(&self, ledger: &Ledger) {
        self.shared.timelines.adopt_ledger(ledger);
    }

    /// Returns [`Database::high_water_mark`], also of a database that is not open.
    #[must_use]
    pub fn high_water_mark_of(&self, name: &DatabaseName) -> HighWaterMark {
        HighWaterMark(self.shared.timelines.of(name).mark.load(Ordering::SeqCst))
    }

    /// Records a high-water mark that a database has had, according to another node or an earlier process.
    pub fn expect_high_water_mark(&self, name: &DatabaseName, mark: HighWaterMark) {
        let timelines = &self.shared.timelines;
        timelines.raise(&timelines.of(name), mark);
    }
}

impl Database {
    /// Returns the highest mark that the database is known to have had.
    #[must_use]
    pub fn high_water_mark(&self) -> HighWaterMark {
        HighWaterMark(self.inner.timeline.mark.load(Ordering::SeqCst))
    }

    /// Returns its row as of the last probe that found it intact.
    #[must_use]
    pub fn timeline(&self) -> Option<Timeline> {
        self.inner.timeline.row()
    }

    /// Records a committed row.
    pub(crate) fn adopt_timeline(&self, row: Timeline) {
        self.inner.shared.timelines.adopt_ledger(&row.ledger);
        let seen = &self.inner.timeline;
        let mark = row.mark;
        seen.row_epoch.fetch_max(mark.epoch(), Ordering::SeqCst);
        let mut held = seen.row.lock().unwrap_or_else(PoisonError::into_inner);
        // Reads can finish in any order.
        let order = |row: &Timeline| (row.mark, row.repair.completed);
        if held.as_ref().is_none_or(|held| order(held) <= order(&row)) {
            *held = Some(row);
        }
        drop(held);
        self.inner.shared.timelines.raise(seen, mark);
    }

    /// Records a committed high-water mark.
    pub(crate) fn adopt_high_water_mark(&self, mark: HighWaterMark) {
        self.inner.shared.timelines.raise(&self.inner.timeline, mark);
    }

    /// Returns whether it may lack commits, whatever its row of `tim_timeline` shows.
    pub(crate) fn awaits_verdict(&self) -> bool {
        self.inner.is_unchecked.load(Ordering::Relaxed) || self.inner.connections.may_lack_commits()
    }

    pub(crate) fn server_changed(&self) -> StoreError {
        let database = self.name().clone();
        StoreError::ServerChanged { database }
    }

    /// Reads the row, and adopts it if it is intact. Creates a missing one.
    pub(crate) async fn load_timeline(&self) -> Result<(), StoreError> {
        let known = self.high_water_mark();
        let read = || self.read_once(async |transaction| transaction.find_timeline().await);
        let mut found = read().await?;
        if found.is_none() {
            self.transact(Access::Write, async |transaction| {
                transaction.insert_timeline().await
            })
            .await?;
            found = read().await?;
        }
        if let Some((row, _)) = found.filter(|(row, server)| row.is_intact(server, known)) {
            self.adopt_timeline(row);
        }
        Ok(())
    }
}

impl Transaction {
    /// Returns the rewind epoch under which it runs. Taking a fence fails if the database has another.
    pub(crate) fn rewind_epoch(&self) -> u64 {
        self.mark.epoch()
    }

    /// Makes the high-water mark rise, and records the first write of a user on each branch. Called before
    /// the commit.
    pub(crate) fn note_writes(&self) {
        let inner = &self.database.inner;
        let epoch = self.rewind_epoch();
        inner.timeline.has_writes.store(true, Ordering::Relaxed);
        if epoch > 0
            && self.written.has_user_data()
            && !crate::sql::withdrawal::is_replaying()
            && inner.timeline.written_epoch.fetch_max(epoch, Ordering::SeqCst) < epoch
        {
            let ledger = &inner.shared.timelines.ledger;
            ledger.send_modify(|ledger| ledger.note_writes(self.database.name(), epoch));
        }
    }

    /// Fails unless [`Store::trusts_absence`].
    pub(crate) fn check_absence_trusted(&self) -> Result<(), StoreError> {
        if self.database.inner.shared.timelines.summary().trusts_absence() {
            Ok(())
        } else {
            Err(StoreError::RewindUnconfirmed)
        }
    }

    /// Checks the column of [`high_water_mark_column`].
    pub(crate) fn check_high_water_mark(&self, mark: Option<i64>) -> Result<(), StoreError> {
        let database = &self.database;
        let mark = mark
            .map(|mark| HighWaterMark(mark.unsigned_abs()))
            .filter(|mark| *mark >= self.mark && !database.awaits_verdict());
        let mark = mark.ok_or_else(|| database.server_changed())?;
        self.written.checked_mark.store(mark.0, Ordering::Relaxed);
        if mark > self.mark {
            database
                .inner
                .shared
                .timelines
                .raise(&database.inner.timeline, mark);
        }
        if mark.epoch() == self.rewind_epoch() {
            Ok(())
        } else {
            Err(StoreError::Contention {
                database: database.name().clone(),
                attempts: 1,
            })
        }
    }

    /// [`Self::check_high_water_mark`] for a transaction that reads fences without taking them.
    pub(crate) async fn check_timeline(&self) -> Result<(), StoreError> {
        let text = format!("SELECT {}", high_water_mark_column(self.engine()));
        let mark = self.first(summary("SELECT", TABLE), &text, Vec::new()).await?;
        mark.map_or(Ok(()), |mark| self.check_high_water_mark(mark))
    }

    /// Fails unless the database is intact, and the repair after the latest rewind is complete.
    pub(crate) async fn check_repaired(&self) -> Result<(), StoreError> {
        let (row, server) = self.timeline("").await?;
        if !row.is_intact(&server, self.mark) {
            return Err(self.database.server_changed());
        }
        let repair = row
            .repair
            .merge(self.database.inner.shared.timelines.summary().repair);
        if repair.is_pending() {
            Err(StoreError::RepairPending)
        } else {
            Ok(())
        }
    }

    /// Returns the row, and the server that has responded.
    pub(crate) async fn timeline(&self, lock: &str) -> Result<(Timeline, Server), StoreError> {
        if !lock.is_empty() {
            // A statement that has waited for the lock would still read the old ledger.
            let text = format!("SELECT mark FROM tim_timeline WHERE id = 1{lock}");
            self.rows(summary("SELECT", TABLE), &text, Vec::new()).await?;
        }
        let found = self.find_timeline().await?;
        found.ok_or_else(|| self.database.damaged(TABLE))
    }

    async fn find_timeline(&self) -> Result<Option<(Timeline, Server)>, StoreError> {
        let text = format!(
            "SELECT {} {}",
            self.timeline_columns(),
            current_row(self.engine())
        );
        let row = self.first(summary("SELECT", TABLE), &text, Vec::new()).await?;
        Ok(row.map(|row| self.decode_timeline(row)))
    }

    /// Returns the SQL that selects [`TimelineColumns`].
    pub(crate) fn timeline_columns(&self) -> String {
        let records = match self.engine() {
            Engine::MySql => "CAST(records AS CHAR)",
            Engine::Sqlite | Engine::Postgres => "records",
        };
        format!(
            "{}, {}, (SELECT {records} FROM tim_rewind WHERE id = 1), \
             (SELECT switchover_until_ms FROM tim_rewind WHERE id = 1)",
            self.server_columns(),
            COLUMNS.replacen("server", recorded_server(self.engine()), 1)
        )
    }

    pub(crate) fn decode_timeline(&self, row: TimelineColumns) -> (Timeline, Server) {
        let mark = HighWaterMark(row.mark);
        let mut timeline = Timeline {
            server: row.recorded_server,
            mark,
            marked_ms: row.marked_ms,
            rewind: Cause::from_code(row.rewind_cause as i16).map(|cause| Rewind {
                epoch: row.rewind_epoch,
                cause,
                intact_ms: row.intact_ms,
            }),
            repair: Repair {
                epoch: mark.epoch(),
                completed: row.repair_completed,
                since_ms: row.repair_since_ms,
                scanned: Slot(row.repair_scanned as u32),
            },
            ledger: Ledger::parse(&row.ledger.unwrap_or_default()),
            switchover_until_ms: row.switchover_until_ms.unwrap_or_default(),
        };
        timeline.record_own_rewind(self.database.name());
        (timeline, row.current_server)
    }

    fn server_columns(&self) -> String {
        let is_synchronous = match self.engine() {
            Engine::Postgres => {
                "(current_setting('synchronous_standby_names') <> '' \
                 AND current_setting('synchronous_commit') <> 'local')::int::bigint"
            }
            // Semi-synchronous replication falls back to asynchronous.
            Engine::MySql => "CAST(0 AS SIGNED)",
            Engine::Sqlite => "0",
        };
        format!("{}, {is_synchronous}", server_id(self.engine()))
    }

    async fn insert_timeline(&self) -> Result<(), StoreError> {
        let text = format!("SELECT {}", self.server_columns());
        let server = self.first(summary("SELECT", TABLE), &text, Vec::new()).await?;
        let server: Server = server.unwrap_or_default();
        let conflict = match self.engine() {
            Engine::MySql => "ON DUPLICATE KEY UPDATE id = id",
            Engine::Sqlite | Engine::Postgres => "ON CONFLICT DO NOTHING",
        };
        let text = format!(
            "INSERT INTO tim_timeline (id, {COLUMNS}) VALUES (1{}) {conflict}",
            ", ?".repeat(10)
        );
        let row = Timeline::new(server, self.database.inner.shared.timelines.summary().repair);
        self.run(summary("INSERT", TABLE), &text, encode(&row))
            .await
            .map(drop)
    }

    pub(crate) async fn write_timeline(&self, row: &Timeline) -> Result<(), StoreError> {
        let conflict = match self.engine() {
            Engine::MySql => "ON DUPLICATE KEY UPDATE",
            Engine::Sqlite | Engine::Postgres => "ON CONFLICT (id) DO UPDATE SET",
        };
        let text = format!(
            "INSERT INTO tim_rewind (id, records, switchover_until_ms) VALUES (1, ?, ?) \
             {conflict} records = ?, switchover_until_ms = ?"
        );
        let values: [Value; 2] = [row.ledger.to_string().into(), row.switchover_until_ms.into()];
        self.run(
            summary("INSERT", "tim_rewind"),
            &text,
            [values.clone(), values].concat(),
        )
        .await?;
        let text = format!(
            "UPDATE tim_timeline SET {} = ? WHERE id = 1",
            COLUMNS.replace(',', " = ?,")
        );
        self.run(summary("UPDATE", TABLE), &text, encode(row))
            .await
            .map(drop)
    }
}

fn encode(row: &Timeline) -> Vec<Value> {
    let rewind = row
        .rewind
        .map(|rewind| (rewind.epoch, rewind.cause as i64, rewind.intact_ms));
    let (epoch, cause, intact_ms) = rewind.unwrap_or_default();
    let numbers = [
        row.server.is_synchronous.into(),
        row.mark.0.cast_signed(),
        row.marked_ms,
        epoch.cast_signed(),
        cause,
        intact_ms,
        row.repair.completed.cast_signed(),
        row.repair.since_ms,
        row.repair.scanned.0.into(),
    ];
    std::iter::once(row.server.id.as_str().into())
        .chain(numbers.map(Value::from))
        .collect()
}

from_columns! { Server: |(id, synchronous)| as (String, u64) => Server { id, is_synchronous: synchronous != 0 }; }

result_columns! {
    pub(crate) struct TimelineColumns {
        current_server: Server,
        recorded_server: Server,
        mark: u64,
        marked_ms: i64,
        rewind_epoch: u64,
        rewind_cause: u64,
        intact_ms: i64,
        repair_completed: u64,
        repair_since_ms: i64,
        repair_scanned: u64,
        ledger: Option<String>,
        switchover_until_ms: Option<i64>,
    }
}
