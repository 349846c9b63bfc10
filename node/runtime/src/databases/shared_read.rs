//! Lets the small reads of many requests share their statements.

use crate::batcher::Batcher;
use futures::future::BoxFuture;
use std::sync::Arc;
use std::time::Duration;
use tim_core::id::Epoch;
use tim_store::{Admitted, Database, Retry, StoreError};
use tokio::sync::oneshot;

/// Requests in one statement.
const REQUESTS_MAX: usize = 128;
/// A second statement starts while one is running only if a whole batch is waiting.
const WORKERS: usize = 2;

pub(super) type Rows<T> = Result<Vec<Admitted<T>>, StoreError>;

/// A read of the store.
pub(super) trait Read<K, T>:
    Fn(Database, Vec<(K, Epoch)>) -> BoxFuture<'static, Rows<T>> + Copy + Send + Sync + 'static
{
}
impl<K, T, F: Fn(Database, Vec<(K, Epoch)>) -> BoxFuture<'static, Rows<T>> + Copy + Send + Sync + 'static>
    Read<K, T> for F
{
}

struct Request<K, T> {
    database: Database,
    keys: Vec<(K, Epoch)>,
    /// Dropped if the request must be read alone.
    reply: oneshot::Sender<Rows<T>>,
}

/// The queue of one kind of read on one database.
pub(super) struct SharedRead<K, T> {
    queue: Arc<Batcher<Request<K, T>>>,
    /// A request with more keys is read alone.
    keys_max: usize,
}

impl<K, T> std::fmt::Debug for SharedRead<K, T> {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("SharedRead").finish_non_exhaustive()
    }
}

impl<K: Clone + Send + 'static, T: Send + 'static> SharedRead<K, T> {
    pub(super) fn new(keys_max: usize) -> Self {
        Self {
            queue: Arc::new(Batcher::new(WORKERS)),
            keys_max,
        }
    }

    /// Returns whether a request of this size can share a statement.
    pub(super) fn takes(&self, keys: usize) -> bool {
        keys <= self.keys_max
    }

    /// Reads `keys` in a statement that starts after this call, and waits `gather` for others. Every call
    /// must pass the same `read`.
    pub(super) async fn run(
        &self,
        gather: Duration,
        database: Database,
        keys: Vec<(K, Epoch)>,
        read: impl Read<K, T>,
    ) -> Rows<T> {
        if self.takes(keys.len()) {
            let (reply, rows) = oneshot::channel();
            let request = Request {
                database: database.clone(),
                keys: keys.clone(),
                reply,
            };
            self.queue.add(request, gather, REQUESTS_MAX, move |requests| {
                read_together(requests, read)
            });
            if let Ok(rows) = rows.await {
                return rows;
            }
        }
        read(database, keys).await
    }
}

impl<K: Clone + Send + 'static, T: Send + 'static> SharedRead<K, Option<T>> {
    /// [`Self::run`] for a read that returns `None` beyond a size limit. If other requests may have used that
    /// up, it reads again alone.
    pub(super) async fn run_limited(
        &self,
        gather: Duration,
        database: Database,
        keys: Vec<(K, Epoch)>,
        read: impl Read<K, Option<T>>,
    ) -> Rows<Option<T>> {
        if self.takes(keys.len()) {
            let rows = self.run(gather, database.clone(), keys.clone(), read).await?;
            if !rows.iter().any(|row| matches!(row, Ok(None))) {
                return Ok(rows);
            }
        }
        read(database, keys).await
    }
}

async fn read_together<K, T>(mut requests: Vec<Request<K, T>>, read: impl Read<K, T>) {
    // Skipping abandoned requests bounds the queue by the number of callers that still wait.
    requests.retain(|request| !request.reply.is_closed());
    let Some(database) = requests.last().map(|request| request.database.clone()) else {
        return;
    };
    let mut keys = Vec::new();
    let mut replies = Vec::with_capacity(requests.len());
    for request in requests {
        replies.push((request.keys.len(), request.reply));
        keys.extend(request.keys);
    }
    let mut rows = read(database, keys).await.map(Vec::into_iter);
    // One account's damaged row must not fail the others.
    if replies.len() > 1
        && rows
            .as_ref()
            .is_err_and(|error| error.retry() == Retry::AfterRemedy)
    {
        return;
    }
    for (count, reply) in replies {
        let rows = rows.as_mut().map(|rows| rows.take(count).collect());
        drop(reply.send(rows.map_err(|error| error.clone())));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt as _;
    use futures::future::{join, join_all, join3};
    use tim_core::id::DatabaseName;
    use tim_store::{Limits, StorageKeys, Store, StoreConfig};
    use tokio::time::{Instant, sleep};

    const STATEMENT: Duration = Duration::from_millis(10);
    const KEYS_MAX: usize = 2;
    /// Keys that fail their statement.
    const DAMAGED: u32 = 1_000;
    const OVERLOADED: u32 = 1_001;
    /// A key that exceeds the size limit, unless it is the first of its statement.
    const LARGE: u32 = 1_002;

    /// The key, and the number of keys in its statement.
    type Row = Option<(u32, usize)>;

    fn statement(database: Database, keys: Vec<(u32, Epoch)>) -> BoxFuture<'static, Rows<Row>> {
        let database = database.name().clone();
        let keys: Vec<u32> = keys.into_iter().map(|(key, _)| key).collect();
        Box::pin(async move {
            sleep(STATEMENT).await;
            if keys.contains(&OVERLOADED) {
                return Err(StoreError::Overloaded { database });
            }
            if keys.contains(&DAMAGED) {
                return Err(StoreError::DamagedRow {
                    database,
                    table: "table",
                    reason: "damaged",
                });
            }
            let mut rows: Vec<Admitted<Row>> = Vec::new();
            for (index, key) in keys.iter().enumerate() {
                rows.push(Ok((index == 0 || *key != LARGE).then_some((*key, keys.len()))));
            }
            Ok(rows)
        })
    }

    struct Reader {
        shared: SharedRead<u32, Row>,
        gather: Duration,
        /// It never connects.
        database: Database,
    }

    impl Reader {
        fn new(gather: Duration) -> Self {
            let store = Store::new(StoreConfig {
                cluster: "chat".to_owned(),
                keys: StorageKeys::single([7; 32].into()).unwrap(),
            });
            let directory = tempfile::tempdir().unwrap();
            let dsn = format!("sqlite:{}", directory.path().join("d0.db").display());
            let name = DatabaseName::new("d0").unwrap();
            Self {
                shared: SharedRead::new(KEYS_MAX),
                gather,
                database: store.add(name, &dsn, Limits::default()).unwrap(),
            }
        }

        fn idle() -> Self {
            Self::new(Duration::ZERO)
        }

        /// Returns the rows within the size limit, or none after an error.
        async fn read(&self, keys: &[u32]) -> Vec<(u32, usize)> {
            let database = self.database.clone();
            let keys = keys.iter().map(|key| (*key, Epoch(1)));
            let rows = self
                .shared
                .run_limited(self.gather, database, keys.collect(), statement);
            let rows = Box::pin(rows).await.unwrap_or_default();
            rows.into_iter().filter_map(|row| row.unwrap()).collect()
        }

        async fn read_later(&self, delay: Duration, keys: &[u32]) -> Vec<(u32, usize)> {
            sleep(delay).await;
            self.read(keys).await
        }
    }

    #[tokio::test(start_paused = true)]
    async fn small_requests_share_a_statement_and_get_their_own_rows() {
        let reader = Reader::idle();
        let (first, large, last) = join3(
            reader.read(&[1, 2]),
            reader.read(&[3, 4, 5, 6]),
            reader.read(&[7]),
        )
        .await;
        assert_eq!((first, last), (vec![(1, 3), (2, 3)], vec![(7, 3)]));
        assert_eq!(large, [(3, 4), (4, 4), (5, 4), (6, 4)]);
    }

    #[tokio::test(start_paused = true)]
    async fn request_never_joins_a_running_statement() {
        let reader = Reader::idle();
        let began = Instant::now();
        let rows = join3(
            reader.read(&[1]),
            reader.read_later(STATEMENT / 2, &[1]),
            reader.read_later(STATEMENT / 2, &[2]),
        )
        .await;
        assert_eq!(rows, (vec![(1, 1)], vec![(1, 2)], vec![(2, 2)]));
        assert_eq!(began.elapsed(), 2 * STATEMENT);
    }

    #[tokio::test(start_paused = true)]
    async fn statement_serves_a_limited_number_of_requests() {
        let reader = Reader::idle();
        let rows = join_all((0..=REQUESTS_MAX).map(|_| reader.read(&[1]))).await;
        let sizes: Vec<usize> = rows.iter().map(|rows| rows[0].1).collect();
        assert!(sizes.iter().all(|size| *size <= REQUESTS_MAX), "{sizes:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn damaged_row_fails_only_its_request_and_a_transient_error_fails_all() {
        let reader = Reader::idle();
        let (damaged, other) = join(reader.read(&[DAMAGED]), reader.read(&[1])).await;
        assert!(damaged.is_empty());
        assert_eq!(other, [(1, 1)]);
        let (overloaded, other) = join(reader.read(&[OVERLOADED]), reader.read(&[1])).await;
        assert!(overloaded.is_empty() && other.is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn request_beyond_the_shared_size_limit_is_read_again_alone() {
        let reader = Reader::idle();
        let rows = join(reader.read(&[1]), reader.read(&[LARGE])).await;
        assert_eq!(rows, (vec![(1, 2)], vec![(LARGE, 1)]));
    }

    #[tokio::test(start_paused = true)]
    async fn abandoned_request_is_not_read() {
        let reader = Reader::idle();
        assert!(reader.read(&[OVERLOADED]).now_or_never().is_none());
        assert_eq!(reader.read(&[1]).await, [(1, 1)]);
    }

    #[tokio::test(start_paused = true)]
    async fn requests_share_a_statement_while_it_gathers() {
        let reader = Reader::new(2 * STATEMENT);
        let rows = join(reader.read(&[2]), reader.read_later(STATEMENT, &[3])).await;
        assert_eq!(rows, (vec![(2, 2)], vec![(3, 2)]));
    }
}
