//! One consistent point across all databases.
//!
//! Each database is read in one snapshot transaction. While these begin, the fences of all databases but one
//! are held exclusively. Those databases cannot change, so every snapshot shows the moment at which the
//! remaining one began.

use std::time::Duration;

use futures::future::{join_all, try_join_all};
use tim_catalogue::{Report, storage};
use tim_core::feature::FeatureLevel;
use tim_core::id::Slot;
use tim_core::placement::SLOT_COUNT;
use tokio::time::{Instant, sleep, timeout};

use super::Settings;
use super::view::View;
use crate::maintenance::repartition;
use crate::sql::connection::Isolation;
use crate::sql::dsn::Engine;
use crate::sql::error::{Retry, StoreError};
use crate::sql::fence::{Access, Fence, FenceState};
use crate::sql::rows::SlotRange;
use crate::sql::store::{Database, Store};
use crate::sql::transaction::{Backoff, Transaction, summary};
use crate::system::migration::Content;
use crate::system::table_checks::{self, Tables};
use crate::system::{level, migration};

/// The limit on the write pause in each attempt, in milliseconds. It grows, so that distant databases can be
/// backed up too, and stays below the 2 s for which a writer waits for a lock.
const PAUSE_LIMITS_MS: [u64; 16] = [
    80, 80, 80, 80, 80, 80, 80, 80, 160, 160, 320, 320, 640, 640, 1_280, 1_280,
];
const RETRY_DELAY: Duration = Duration::from_millis(250);
/// The limit for beginning the snapshot of a single database, which pauses no writes.
const SINGLE_LIMIT: Duration = Duration::from_secs(30);
/// A server ends a snapshot that is idle for this long, as when the node has died.
const IDLE_LIMIT: Duration = Duration::from_secs(600);

/// From this level, a snapshot may lack the slots of lost databases. An older release would take its backup
/// for a whole one.
const WITHOUT_LOST_DATABASES: FeatureLevel = FeatureLevel(8);

/// Why an attempt failed.
#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("no database serves slot {0}")]
    Unserved(Slot),
    #[error("a range was moving between databases")]
    Moved,
    #[error("the databases did not pause their writes within {} ms", .0.as_millis())]
    TimedOut(Duration),
}

/// A database and the ranges that it serves.
struct Source {
    database: Database,
    ranges: Vec<SlotRange>,
    fences: Vec<Fence>,
    /// The tables to read. An older schema lacks some.
    tables: Vec<&'static str>,
}

/// All rows of a cluster as of one moment.
pub struct Snapshot {
    /// The moment, since the Unix epoch.
    pub point: Duration,
    /// The longest time for which writes were paused.
    pub write_pause: Duration,
    /// One for each database that serves a range.
    pub views: Vec<View>,
}

/// Takes a snapshot, on connections of its own. A database that serves no range may be unreachable. The
/// slots of lost databases are left out, and [counted](Settings::lost_slots).
///
/// # Errors
/// A database stayed unusable, or writes could not be paused. Nothing was changed.
#[tim_macros::boxed]
pub async fn snapshot(store: &Store) -> Result<(Snapshot, Settings), Report> {
    let mut databases = Vec::new();
    for name in store.databases() {
        if store.loss_of(&name).is_none() {
            databases.extend(store.database(&name).as_ref().map(Database::with_own_connections));
        }
    }
    let mut write_pause = Duration::ZERO;
    let mut reason = String::new();
    for limit in PAUSE_LIMITS_MS {
        match attempt(store, &databases, Duration::from_millis(limit), &mut write_pause).await {
            Ok(snapshot) => {
                let settings = snapshot.settings().await?;
                return Ok((snapshot, settings));
            }
            Err(Failure::Store(error)) if needs_administrator(&error) => {
                return Err(error.report());
            }
            Err(failure) => reason = failure.to_string(),
        }
        tracing::debug!(reason, "failed to take a snapshot");
        sleep(RETRY_DELAY).await;
    }
    Err(Report::new(&storage::BACKUP_NO_SNAPSHOT, reason))
}

/// Returns whether a further attempt would fail in the same way.
fn needs_administrator(error: &StoreError) -> bool {
    error.retry() == Retry::AfterRemedy
        || *error.cause() == storage::TABLE_FILTERED
        || *error.cause() == storage::TABLE_NOT_DURABLE
}

#[tim_macros::boxed]
async fn attempt(
    store: &Store,
    databases: &[Database],
    limit: Duration,
    write_pause: &mut Duration,
) -> Result<Snapshot, Failure> {
    let sources = find_sources(store, databases).await?;
    let paused = &sources[..sources.len() - 1];
    try_join_all(paused.iter().map(Source::connect)).await?;
    let mut locks = Vec::new();
    // Waiting for a SQLite file blocks none of its writers, so the pause starts only once the first is
    // locked.
    if let Some(first) = paused
        .first()
        .filter(|first| first.database.engine() == Engine::Sqlite)
    {
        locks.push(first.lock(limit).await?);
    }
    let started = Instant::now();
    let others = &paused[locks.len()..];
    let begin = async {
        locks.extend(try_join_all(others.iter().map(|source| source.lock(limit))).await?);
        try_join_all(sources.iter().map(Source::begin)).await
    };
    let begun = timeout(
        if paused.is_empty() { SINGLE_LIMIT } else { limit },
        Box::pin(begin),
    )
    .await;
    let point = tim_environment::clock::unix_time();
    // A successful commit proves that the lock was held until now.
    let released = join_all(locks.into_iter().map(Transaction::commit)).await;
    if !paused.is_empty() {
        *write_pause = started.elapsed().max(*write_pause);
    }
    let transactions = begun.map_err(|_| Failure::TimedOut(limit))??;
    released.into_iter().collect::<Result<(), StoreError>>()?;
    try_join_all(transactions.iter().map(allow_idling)).await?;
    for (transaction, source) in transactions.iter().zip(&sources) {
        if transaction.engine() == Engine::Postgres {
            table_checks::pin(transaction, &source.tables).await?;
        }
        // A table without transactions is not part of the snapshot, and a crash may have emptied an unlogged
        // one. Pinned tables cannot become either.
        let tables = Tables::read(transaction, &source.tables).await?;
        tables.check_durable(|_| true)?;
    }
    let view = |(transaction, source): (_, Source)| View::new(transaction, source.ranges, rand::random());
    Ok(Snapshot {
        point,
        write_pause: *write_pause,
        views: transactions.into_iter().zip(sources).map(view).collect(),
    })
}

/// Returns the databases that serve a range. There is at least one.
#[tim_macros::boxed]
async fn find_sources(store: &Store, databases: &[Database]) -> Result<Vec<Source>, Failure> {
    let mut sources = Vec::new();
    let mut unusable = None;
    let mut has_losses = store.has_losses();
    let found = join_all(databases.iter().map(Source::find)).await;
    for (database, found) in databases.iter().zip(found) {
        match found {
            Ok(source) => sources.push(source),
            Err(_) if is_empty(database).await => has_losses = true,
            Err(error) => unusable = unusable.or(Some(error)),
        }
    }
    let may_lack_slots = has_losses
        && unusable.is_none()
        && store.features().level() >= WITHOUT_LOST_DATABASES
        && !is_between_commits(&sources);
    sources.retain(|source| !source.ranges.is_empty());
    check_coverage(&sources, may_lack_slots && !sources.is_empty())
        .map_err(|failure| unusable.map_or(failure, Failure::Store))?;
    Ok(sources)
}

async fn is_empty(database: &Database) -> bool {
    matches!(
        migration::content(database).await,
        Ok(Content::Empty) | Err(StoreError::Empty { .. })
    )
}

/// Returns whether a source has given up a range that its target does not serve yet.
fn is_between_commits(sources: &[Source]) -> bool {
    let fences = || sources.iter().flat_map(|source| &source.fences);
    let mut incoming = fences().filter(|fence| fence.state == FenceState::Incoming);
    incoming.any(|target| {
        fences().any(|source| {
            matches!(source.state, FenceState::Moved(_))
                && source.epoch == target.epoch
                && source.covers(target.from)
        })
    })
}

/// Fails unless exactly one database serves each slot, or at most one if it `may_lack_slots`. None does
/// between the two commits of a cutover.
fn check_coverage(sources: &[Source], may_lack_slots: bool) -> Result<(), Failure> {
    let mut ranges = Vec::from_iter(sources.iter().flat_map(|source| &source.ranges));
    ranges.sort_by_key(|range| range.from);
    let end = ranges.iter().try_fold(Slot(0), |next, range| match range.from {
        from if from < next => Err(Failure::Moved),
        from if from == next || may_lack_slots => Ok(range.until),
        _ => Err(Failure::Unserved(next)),
    })?;
    if end != Slot(SLOT_COUNT) && !may_lack_slots {
        return Err(Failure::Unserved(end));
    }
    Ok(())
}

impl Source {
    async fn find(database: &Database) -> Result<Self, StoreError> {
        level::refresh(database).await?;
        let fences = database.fences().await?;
        let mut tables = table_checks::backed_up();
        let found = Tables::of(database, &tables).await?;
        found.check_unfiltered()?;
        tables.retain(|name| found.has(name));
        Ok(Self {
            ranges: served(&fences),
            fences,
            tables,
            database: database.clone(),
        })
    }

    /// Opens both connections, so that no handshake prolongs the pause.
    async fn connect(&self) -> Result<(), StoreError> {
        let first = self.database.begin(Access::Write).await?;
        migration::ping(&self.database).await?;
        first.rollback().await;
        Ok(())
    }

    /// Pauses all writes until the transaction ends.
    async fn lock(&self, limit: Duration) -> Result<Transaction, Failure> {
        let mut backoff = Backoff::new(self.database.engine());
        loop {
            match self.try_lock(limit).await {
                Ok(transaction) => return Ok(transaction),
                Err(error) => backoff.next(&self.database, error).await?,
            }
        }
    }

    #[tim_macros::boxed]
    async fn try_lock(&self, limit: Duration) -> Result<Transaction, StoreError> {
        let mut transaction = self.database.begin(Access::Write).await?;
        if transaction.engine() == Engine::Postgres {
            // Writers queue behind a waiting lock, even after this client has given up.
            let text = format!("SET LOCAL lock_timeout = {}", limit.as_millis());
            transaction.run_plain(summary("SET", ""), &text).await?;
        }
        for range in &self.ranges {
            transaction.raise(range.from).await?;
        }
        Ok(transaction)
    }

    async fn begin(&self) -> Result<Transaction, Failure> {
        let transaction = self
            .database
            .begin_isolated(Access::Read, Isolation::Snapshot)
            .await?;
        // PostgreSQL's tables are pinned after the write pause.
        if transaction.engine() != Engine::Postgres {
            table_checks::pin(&transaction, &self.tables).await?;
        }
        // The first query fixes the snapshot.
        if served(&transaction.all_fences().await?) == self.ranges {
            Ok(transaction)
        } else {
            Err(Failure::Moved)
        }
    }
}

fn served(fences: &[Fence]) -> Vec<SlotRange> {
    let range = |fence: &Fence| SlotRange {
        from: fence.from,
        until: fence.to,
    };
    fences
        .iter()
        .filter(|fence| fence.is_serving())
        .map(range)
        .collect()
}

/// Lifts the pool's short limit on idle transactions. On MySQL this changes the session, which nothing else
/// uses.
pub(super) async fn allow_idling(transaction: &Transaction) -> Result<(), StoreError> {
    let seconds = IDLE_LIMIT.as_secs();
    let text = match transaction.engine() {
        Engine::Sqlite => return Ok(()),
        Engine::Postgres => format!("SET LOCAL idle_in_transaction_session_timeout = '{seconds}s'"),
        Engine::MySql => {
            format!("SET SESSION wait_timeout = {seconds} /*M! , idle_transaction_timeout = {seconds} */")
        }
    };
    transaction.run_plain(summary("SET", ""), &text).await
}

/// Widens `settings` to cover this database.
#[tim_macros::boxed]
async fn add_settings(transaction: &Transaction, settings: &mut Settings) -> Result<(), StoreError> {
    migration::check_binding(transaction).await?;
    // A restore is not repaired.
    transaction.check_repaired().await?;
    let level = level::stored(&transaction.database).map_or(FeatureLevel::BASE, |level| level.active);
    let keys = transaction.check_key_state().await?;
    settings.level = settings.level.max(level);
    settings.oldest_key = settings.oldest_key.min(keys.completed);
    settings.newest_key = settings.newest_key.max(keys.required);
    if let Some(rule) = migration::account_rule(transaction).await? {
        settings.account_rule = Some(rule);
    }
    settings
        .protections
        .extend(migration::recorded_protections(transaction).await?);
    settings.founded_empty |= migration::has_founding_record_in(transaction).await?;
    if let Some(record) = migration::data_center_record_in(transaction).await?
        && !settings.data_center.contains(&record)
    {
        settings.data_center.push(record);
    }
    Ok(())
}

impl Snapshot {
    /// Fails unless the schema is exactly this version's: other tables or columns would be left out.
    #[tim_macros::boxed]
    async fn settings(&self) -> Result<Settings, Report> {
        let mut settings = Settings {
            level: FeatureLevel::BASE,
            oldest_key: u32::MAX,
            newest_key: 1,
            account_rule: None,
            protections: [].into(),
            founded_empty: false,
            data_center: Vec::new(),
            point_ms: self.point.as_millis() as i64,
            layout: [].into(),
            lost_slots: SLOT_COUNT.into(),
        };
        for view in &self.views {
            let ranges = Vec::from_iter(view.ranges.iter().map(|range| (range.from.0, range.until.0)));
            let slots: u32 = ranges.iter().map(|(from, until)| until - from).sum();
            settings.lost_slots -= u64::from(slots);
            settings.layout.insert(view.database().name().to_string(), ranges);
        }
        let all = SlotRange {
            from: Slot(0),
            until: Slot(SLOT_COUNT),
        };
        for View { transaction, .. } in &self.views {
            let refused = |observed: String| {
                Report::new(&storage::BACKUP_INCOMPATIBLE, observed).with_remedy(
                    "back up with the version that the cluster runs, after any upgrade has finished",
                )
            };
            if !migration::is_schema_current(transaction)
                .await
                .map_err(|error| error.report())?
            {
                let name = transaction.database.name();
                return Err(refused(format!(
                    "database {name} has the schema of an older version"
                )));
            }
            Box::pin(repartition::check_known_schema(transaction, all))
                .await
                .map_err(|error| match error {
                    StoreError::UnknownSchema { .. } => refused(error.to_string()),
                    _ => error.report(),
                })?;
            add_settings(transaction, &mut settings)
                .await
                .map_err(|error| error.report())?;
        }
        Ok(settings)
    }

    /// Ends the transactions and closes their connections.
    pub async fn close(self) {
        for view in self.views {
            view.close().await;
        }
    }
}
