//! Fits a restore to its servers. SQL does not show a server's memory, so `shared_buffers`, usually a quarter
//! of it, is the measure.

use tokio::sync::Semaphore;

use crate::sql::dsn::Engine;
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::store::Database;
use crate::sql::transaction::summary;

pub(super) const POSTGRES_STREAMS: usize = 4;
/// The shared buffers that a server needs for each session that inserts batches.
const KIB_PER_WRITER: usize = 20 << 10;
/// The least `maintenance_work_mem` that every version accepts.
const SORT_KIB_MIN: usize = 1 << 10;

/// What a restore may use in one database.
#[derive(Debug)]
pub(super) struct Capacity {
    /// Limits the streams that write at once. Their number stays, so a restore can continue on a resized
    /// server.
    pub(super) writers: Semaphore,
    /// The memory for building an index, which also limits its parallel workers.
    pub(super) sort_kib: usize,
}

impl Capacity {
    /// The databases on one server share it equally.
    #[tim_macros::boxed]
    pub(super) async fn of(database: &Database, all: &[Database]) -> Result<Self, StoreError> {
        let mut settings: Option<(usize, usize)> = None;
        if database.engine() == Engine::Postgres {
            let text = "SELECT pg_size_bytes(current_setting('shared_buffers')) / 1024, \
                        pg_size_bytes(current_setting('maintenance_work_mem')) / 1024";
            let read = database.transact(Access::Read, async |transaction| {
                transaction.first(summary("SELECT", ""), text, Vec::new()).await
            });
            settings = read.await?;
        }
        let (buffers, configured) = settings.unwrap_or_default();
        let share = buffers
            / all
                .iter()
                .filter(|other| other.place() == database.place())
                .count()
                .max(1);
        let writers = (share / KIB_PER_WRITER).clamp(1, POSTGRES_STREAMS);
        // On a small server, the fixed cost of the sessions takes a larger part.
        let sort = if writers < POSTGRES_STREAMS {
            share / 2
        } else {
            share
        };
        Ok(Self {
            writers: Semaphore::new(writers),
            sort_kib: sort.min(configured).max(SORT_KIB_MIN),
        })
    }
}
