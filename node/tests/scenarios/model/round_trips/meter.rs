//! Reads the cost of requests from `pg_stat_statements`.

use super::relay::Relay;
use sqlx::{Connection as _, PgConnection, Row as _};
use std::collections::{BTreeMap, HashSet};

/// Each measure, and the difference that means nothing: a timer that fires a second later, or a page split.
pub(super) const MEASURES: [(&str, i64); 5] = [
    ("Statements", 20),
    ("Rows", 60),
    ("Buffers", 200),
    ("Log bytes", 8_192),
    ("Response bytes", 1_024),
];
const BUFFERS: usize = 2;
/// The longest time for which a request's background work is followed.
const BACKGROUND_SECONDS_MAX: usize = 900;

/// The meter's own statements run in another database than the node's.
const READ_AND_RESET: &str = "SELECT queryid, coalesce(left(query, 300), ''), calls, \"rows\", \
    shared_blks_hit + shared_blks_read, wal_bytes::bigint FROM pg_stat_statements \
    WHERE dbid <> (SELECT oid FROM pg_database WHERE datname = current_database()); \
    SELECT pg_stat_statements_reset()";

#[derive(Clone, Default)]
pub(super) struct Cost {
    /// In the order of [`MEASURES`].
    pub(super) counts: [i64; 5],
    /// The buffers by statement.
    statements: BTreeMap<String, i64>,
}

impl Cost {
    pub(super) fn add(&mut self, other: &Self) {
        for (count, more) in self.counts.iter_mut().zip(other.counts) {
            *count += more;
        }
        for (text, buffers) in &other.statements {
            *self.statements.entry(text.clone()).or_default() += buffers;
        }
    }

    pub(super) fn buffers(&self) -> i64 {
        self.counts[BUFFERS]
    }

    /// Whether any measure is clearly more than `factor` times that of `base`.
    pub(super) fn exceeds(&self, factor: i64, base: &Self) -> bool {
        let mut measures = self.counts.into_iter().zip(base.counts).zip(MEASURES);
        measures.any(|((count, base), (_, noise))| count > factor * base + noise)
    }

    /// Whether every measure is so far from [exceeding](Self::exceeds) that no other run would.
    pub(super) fn is_well_within(&self, factor: i64, base: &Self) -> bool {
        let mut measures = self.counts.into_iter().zip(base.counts).zip(MEASURES);
        measures.all(|((count, base), (_, noise))| 3 * count <= 2 * (factor * base + noise))
    }

    /// Returns the statements with their buffers, the most expensive first.
    pub(super) fn statements(&self) -> Vec<(&String, &i64)> {
        let mut statements = Vec::from_iter(&self.statements);
        statements.sort_by_key(|(_, buffers)| -**buffers);
        statements
    }
}

pub(super) struct Meter<'a> {
    relay: &'a Relay,
    /// It leads through the relay, so no virtual time passes while it waits.
    connection: PgConnection,
    /// The statements that the node also runs without requests. Periodic tasks would otherwise be charged to
    /// whichever request precedes them.
    idle: HashSet<i64>,
}

impl<'a> Meter<'a> {
    /// Counts from now on.
    pub(super) async fn start(relay: &'a Relay) -> Self {
        let dsn = relay.dsn("postgres");
        let mut meter = Self {
            relay,
            connection: Box::pin(PgConnection::connect(&dsn)).await.unwrap(),
            idle: HashSet::new(),
        };
        meter.take().await;
        meter
    }

    /// Treats every statement since the last reading as periodic.
    pub(super) async fn learn_idle(&mut self) {
        let statements = self.take().await;
        self.idle.extend(statements.into_iter().map(|(id, _)| id));
    }

    /// Returns the cost since the last reading, including the background work that now follows.
    pub(super) async fn finish(&mut self) -> Cost {
        let mut total = Cost::default();
        // The node must be idle during a reading, or a statement could end between the read and the reset.
        self.relay.jump(0).await;
        for (_, cost) in self.take().await {
            total.add(&cost);
        }
        for _ in 0..BACKGROUND_SECONDS_MAX {
            self.relay.settle().await;
            let mut second = Cost::default();
            for (id, cost) in self.take().await {
                if !self.idle.contains(&id) {
                    second.add(&cost);
                }
            }
            total.add(&second);
            if !second.exceeds(1, &Cost::default()) {
                break;
            }
        }
        let [.., response_bytes] = &mut total.counts;
        *response_bytes = i64::try_from(self.relay.take_response_bytes()).unwrap();
        total
    }

    /// Returns the ID and the cost of each statement since the last call.
    async fn take(&mut self) -> Vec<(i64, Cost)> {
        let read = sqlx::raw_sql(READ_AND_RESET).fetch_all(&mut self.connection);
        let mut rows = read.await.unwrap();
        // The last row is the result of the reset.
        rows.pop();
        let mut costs = Vec::new();
        for row in rows {
            let number = |column: usize| row.get::<i64, usize>(column);
            let counts = [number(2), number(3), number(4), number(5), 0];
            let statements = BTreeMap::from([(row.get::<String, usize>(1), counts[BUFFERS])]);
            costs.push((number(0), Cost { counts, statements }));
        }
        costs
    }
}
