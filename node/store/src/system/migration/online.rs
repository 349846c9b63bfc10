//! Online migrations: index builds and backfills that run in the background while the node serves.
//!
//! Every node calls [`migrate`]. The steps run in order, each by the node that holds its lease. Lease and
//! progress are one row of `tim_online_migration`, so any node continues where a crashed one stopped. The
//! first step creates that table, and versions without online migrations ignore it.

mod backfill;
mod index;
mod progress;

use std::time::Duration;

use tim_core::feature::FeatureLevel;
use tokio::time::Instant;
use tracing::Instrument as _;

use crate::sql::dsn::Engine;
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::store::Database;
use index::Index;

pub(crate) use index::migrate_empty;
pub use progress::is_migrated;
pub(crate) use progress::{Backfill, backfills, is_recorded, record};

/// The online migrations of this version, in order. A released step never changes; add new ones at the end.
pub const STEPS: &[Step] = &[
    // Every search includes the condition. SQLite's index always had it.
    Step {
        name: "o0001_partial_message_key",
        table: "tim_message",
        level: FeatureLevel(3),
        change: Change::PostgresUniqueIndex {
            name: "tim_message_key_partial",
            columns: "conversation, message",
            condition: "client_key IS NULL",
        },
    },
    Step {
        name: "o0002_drop_full_message_key",
        table: "tim_message",
        level: FeatureLevel(3),
        change: Change::PostgresDropIndex {
            name: "tim_message_key",
        },
    },
    Step {
        name: "o0003_index_report_expiry",
        table: "tim_report",
        level: FeatureLevel(3),
        change: Change::Index {
            name: "tim_report_expiry",
            columns: "expires_ms",
        },
    },
    // A conversation's rows are scattered over PostgreSQL's table, so a scan of a gap would read a page for
    // each.
    Step {
        name: "o0004_index_notices",
        table: "tim_message",
        level: FeatureLevel(3),
        change: Change::PostgresPartialIndex {
            name: "tim_message_notice",
            columns: "slot, conversation, lane, seq",
            condition: crate::sql::log::OUTSIDE_HISTORY,
        },
    },
    // For pages of bans and invitations. It begins with `standing`, so that no search for one member can use
    // it. No query depends on it and older releases ignore it, so it waits for no newer level.
    Step {
        name: "o0005_index_standings",
        table: "tim_room_member",
        level: FeatureLevel(3),
        change: Change::Index {
            name: "tim_room_member_standing",
            columns: "standing, slot, conversation, account",
        },
    },
];

/// Interval between the log lines of a running backfill.
const LOG_INTERVAL: Duration = Duration::from_secs(30);

/// One online migration. Its texts become part of SQL statements and must not contain `?`.
#[derive(Debug, Clone, Copy)]
pub struct Step {
    /// Identifies the step in the database, in at most 64 bytes.
    pub name: &'static str,
    /// The table to change. A backfill needs one that is described in `schema.rs`.
    pub table: &'static str,
    /// The step waits until this level is active. For a backfill, it is the level from which all nodes write
    /// the value themselves.
    pub level: FeatureLevel,
    pub change: Change,
}

impl Step {
    fn applies_to(&self, engine: Engine) -> bool {
        match self.change {
            Change::Index { .. } | Change::Backfill { .. } => true,
            Change::PostgresUniqueIndex { .. }
            | Change::PostgresPartialIndex { .. }
            | Change::PostgresDropIndex { .. } => engine == Engine::Postgres,
        }
    }
}

/// The action of an online migration.
#[derive(Debug, Clone, Copy)]
pub enum Change {
    /// Builds a non-unique index. On SQLite, writers wait until it is built.
    Index {
        name: &'static str,
        /// Its columns, separated by commas.
        columns: &'static str,
    },
    /// Builds a partial unique index, on PostgreSQL only. Another index must already enforce its uniqueness.
    PostgresUniqueIndex {
        name: &'static str,
        /// Its columns, separated by commas.
        columns: &'static str,
        /// Selects the rows that it covers.
        condition: &'static str,
    },
    /// Builds a non-unique partial index, on PostgreSQL only.
    PostgresPartialIndex {
        name: &'static str,
        columns: &'static str,
        condition: &'static str,
    },
    /// Drops an index, on PostgreSQL only.
    PostgresDropIndex { name: &'static str },
    /// Updates existing rows in batches, in primary key order. It must change neither the key nor `version`.
    Backfill {
        /// The assignments of an `UPDATE`.
        set: &'static str,
        /// Selects the rows that need the update. It must be false afterwards: a row that a repartition moves
        /// can be visited twice.
        condition: &'static str,
    },
}

/// The pace of online migrations.
#[derive(Debug, Clone, Copy)]
pub struct Pace {
    /// How long after a runner's last renewal another node may take over.
    pub lease: Duration,
    /// Wait after a lock wait or statement has timed out.
    pub retry: Duration,
    /// Longest wait of a PostgreSQL index build for one lock or older transaction. Chat does not queue behind
    /// that wait.
    pub postgres_lock_wait: Duration,
    /// Most rows in one backfill transaction.
    pub batch_rows_max: u32,
}

impl Default for Pace {
    fn default() -> Self {
        Self {
            lease: Duration::from_secs(30),
            retry: Duration::from_secs(10),
            postgres_lock_wait: Duration::from_secs(60),
            batch_rows_max: 10_000,
        }
    }
}

impl Pace {
    /// Interval at which a lease is renewed during an index build, or checked by the other nodes.
    fn poll(&self) -> Duration {
        self.lease / 10
    }
}

/// Progress, for metrics.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Event {
    /// This many steps are not complete.
    Pending(usize),
    /// This runner has committed a batch that updated this many rows.
    Updated(u64),
    /// A lock wait or statement timed out. The step is retried.
    Retrying,
}

/// One node's attempt at one step.
struct Runner<'a> {
    database: &'a Database,
    step: &'a Step,
    pace: Pace,
    /// Identifies the lease holder.
    id: i64,
    observe: &'a (dyn Fn(Event) + Sync),
}

/// The outcome of one unit of work.
enum Outcome {
    /// The step is complete, by this runner or another.
    Done,
    /// A batch is committed; more follow after this pause.
    Continue(Duration),
    /// Another runner or a repartition is at work.
    Wait,
}

/// Returns once all `steps` are complete, whichever node runs them. It can be cancelled at any point.
///
/// Lock conflicts and timeouts are retried. After any other error the progress is kept; call it again.
#[tim_macros::boxed]
pub async fn migrate(
    database: &Database,
    steps: &[Step],
    pace: Pace,
    observe: &(dyn Fn(Event) + Sync),
) -> Result<(), StoreError> {
    for (index, step) in steps.iter().enumerate() {
        if is_migrated(database, step).await? {
            continue;
        }
        observe(Event::Pending(steps.len() - index));
        let runner = Runner {
            database,
            step,
            pace,
            id: rand::random_range(1..i64::MAX),
            observe,
        };
        let span = tracing::info_span!(
            "tim.migration",
            tim.database.name = database.name().as_str(),
            tim.migration.name = step.name,
        );
        runner.run().instrument(span).await?;
    }
    observe(Event::Pending(0));
    Ok(())
}

impl Runner<'_> {
    #[tim_macros::boxed]
    async fn run(&self) -> Result<(), StoreError> {
        let database = self.database.name();
        let migration = self.step.name;
        tracing::info!(%database, migration, level = self.step.level.0, "online migration pending");
        while self.database.features().level() < self.step.level {
            tokio::time::sleep(self.pace.poll()).await;
        }
        let started = Instant::now();
        let mut logged = Instant::now();
        let mut batches = backfill::Batches::new(self.pace);
        self.database
            .transact(Access::Write, async |transaction| {
                progress::register(transaction, self.step.name).await
            })
            .await?;
        let index = Index::of(self.step, self.database.engine());
        loop {
            let outcome = match (&index, self.step.change) {
                (Some(index), _) => self.change_index(index).await,
                (None, Change::Backfill { set, condition }) => {
                    self.backfill(set, condition, &mut batches).await
                }
                (None, _) => Ok(Outcome::Done),
            };
            let pause = match outcome {
                Ok(Outcome::Done) => break,
                Ok(Outcome::Continue(pause)) => {
                    if logged.elapsed() >= LOG_INTERVAL {
                        logged = Instant::now();
                        tracing::info!(%database, migration, rows = batches.updated, "backfill in progress");
                    }
                    pause
                }
                Ok(Outcome::Wait) => self.pace.poll(),
                Err(error @ (StoreError::Contention { .. } | StoreError::Timeout { .. })) => {
                    let code = error.cause().code;
                    tracing::warn!(code, %database, migration, "online migration will be retried: {error}");
                    (self.observe)(Event::Retrying);
                    batches.reset();
                    self.pace.retry
                }
                Err(error) => return Err(error),
            };
            tokio::time::sleep(pause).await;
        }
        let seconds = started.elapsed().as_secs();
        tracing::info!(%database, migration, rows = batches.updated, seconds, "online migration complete");
        Ok(())
    }
}
