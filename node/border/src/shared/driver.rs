//! Carries out the effects of a [`Shipper`], for a data centre or for another cluster.

use futures::future::BoxFuture;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::Report;
use tim_core::border::shipping::{
    Answer, Blockage, Effect, Event, Owed, RequestId, Scan, Shipment, Shipper, Stream,
};
use tim_core::id::{ConversationId, DatabaseName};
use tim_node_runtime::clock;
use tim_node_runtime::databases::Databases;
use tim_store::owed::{self, OwedKind, OwedOrder, OwedPeer, OwedPosition, OwedQuery, Subject};
use tokio::task::JoinSet;
use tokio::time::Instant;

/// The longest time before the driver notices that the link is down.
const SLEEP_MAX: Duration = Duration::from_millis(200);

/// A shipper's connection to its peer.
pub(crate) trait Link {
    /// Returns whether to go on. `idle` is the time since a conversation was in progress.
    fn is_open(&self, idle: Duration) -> bool;
    /// Waits for an answer or another event. It must be cancel-safe.
    fn next(&mut self) -> impl Future<Output = Event> + Send;
    fn send(&mut self, id: RequestId, stream: Stream, shipments: Vec<Shipment>);
    fn send_baseline(&self, conversation: ConversationId) -> BoxFuture<'static, Result<Answer, Report>>;
    fn disconnect(&mut self, stream: Stream);
    fn block(&self, conversation: ConversationId, blockage: &Blockage);
}

/// The rows that one database owes to one peer.
#[derive(Debug, Clone)]
pub(crate) struct Queue {
    pub(crate) databases: Arc<Databases>,
    pub(crate) database: DatabaseName,
    pub(crate) peer: OwedPeer,
}

impl Queue {
    pub(crate) async fn list(
        &self,
        kind: OwedKind,
        order: OwedOrder,
        limit: usize,
    ) -> Result<Vec<owed::Owed>, Report> {
        let query = OwedQuery {
            peer: self.peer,
            kind,
            order,
            limit: u32::try_from(limit).unwrap_or(u32::MAX),
        };
        self.databases.owed(&self.database, query).await
    }
}

/// Ships while the link is open.
pub(crate) async fn run(mut shipper: Shipper, queue: Queue, link: impl Link) {
    let mut driver = Driver {
        queue,
        link,
        tasks: JoinSet::new(),
        position: Arc::default(),
    };
    let mut effects = Vec::new();
    let mut busy_at = Instant::now();
    while driver.link.is_open(busy_at.elapsed()) {
        let wait = shipper.deadline().map(|deadline| deadline.since_ms(clock::now()));
        let event = match wait.map_or(SLEEP_MAX, Duration::from_millis).min(SLEEP_MAX) {
            Duration::ZERO => Event::Timer,
            wait => tokio::select! {
                Some(result) = driver.tasks.join_next() => resume_panic(result).unwrap_or(Event::Timer),
                event = driver.link.next() => event,
                () = tokio::time::sleep(wait) => Event::Timer,
            },
        };
        let is_woken = matches!(event, Event::Owed);
        shipper.handle(clock::now(), event, &mut effects);
        if is_woken || !shipper.is_idle() {
            busy_at = Instant::now();
        }
        for effect in effects.drain(..) {
            driver.effect(effect);
        }
    }
}

struct Driver<L> {
    queue: Queue,
    link: L,
    tasks: JoinSet<Event>,
    /// Where [`Scan::Next`] continues.
    position: Arc<Mutex<Option<OwedPosition>>>,
}

impl<L: Link> Driver<L> {
    fn effect(&mut self, effect: Effect) {
        let queue = self.queue.clone();
        match effect {
            Effect::List(id, scan, limit) => {
                let position = Arc::clone(&self.position);
                self.spawn(id, async move {
                    Ok(Event::Listed(id, list(&queue, scan, limit, &position).await?))
                });
            }
            Effect::Read(id, ranges, bytes) => self.spawn(id, async move {
                let pages = queue.databases.read_logs(&queue.database, &ranges, bytes).await?;
                Ok(Event::Read(id, pages))
            }),
            Effect::Settle(id, rows) => self.spawn(id, async move {
                queue
                    .databases
                    .settle_owed(&queue.database, queue.peer, &rows)
                    .await?;
                Ok(Event::Settled(id))
            }),
            Effect::SendBaseline(id, conversation) => {
                let answer = self.link.send_baseline(conversation);
                self.spawn(id, async move { Ok(Event::Answered(id, vec![answer.await?])) });
            }
            Effect::Send(id, stream, shipments) => self.link.send(id, stream, shipments),
            Effect::Disconnect(stream) => self.link.disconnect(stream),
            Effect::Blocked(conversation, blockage) => self.link.block(conversation, &blockage),
        }
    }

    /// `Databases` and the link report the errors.
    fn spawn(&mut self, id: RequestId, work: impl Future<Output = Result<Event, Report>> + Send + 'static) {
        let work = Box::pin(work);
        self.tasks.spawn(async move {
            work.await.unwrap_or_else(|report| {
                tracing::debug!(code = report.cause().code, "{report}");
                Event::Failed(id)
            })
        });
    }
}

async fn list(
    queue: &Queue,
    scan: Scan,
    limit: usize,
    position: &Mutex<Option<OwedPosition>>,
) -> Result<Vec<Owed>, Report> {
    let order = match scan {
        Scan::Newest => OwedOrder::Newest,
        Scan::Next => OwedOrder::Oldest(*position.lock()),
    };
    let rows = queue.list(OwedKind::Conversation, order, limit).await?;
    if scan == Scan::Next {
        *position.lock() = rows
            .last()
            .filter(|_| rows.len() >= limit)
            .map(owed::Owed::position);
    }
    let convert = |row: owed::Owed| match row.subject {
        Subject::Conversation(conversation) => Some(Owed {
            conversation,
            first: row.first,
            last: row.last,
            age_ms: u64::try_from(age(row.since_ns).as_millis()).unwrap_or(u64::MAX),
        }),
        _ => None,
    };
    Ok(rows.into_iter().filter_map(convert).collect())
}

/// Returns the result of a task that was not aborted, and passes a panic on to the supervisor.
pub(crate) fn resume_panic<T>(result: Result<T, tokio::task::JoinError>) -> Option<T> {
    match result.map_err(tokio::task::JoinError::try_into_panic) {
        Ok(value) => Some(value),
        Err(Ok(panic)) => std::panic::resume_unwind(panic),
        Err(Err(_)) => None,
    }
}

/// Returns the time since a moment in Unix nanoseconds.
pub(crate) fn age(since_ns: i64) -> Duration {
    Duration::from_nanos(u64::try_from(clock::wall_ns().saturating_sub(since_ns)).unwrap_or(0))
}
