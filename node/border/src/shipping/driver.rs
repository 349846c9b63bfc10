//! Carries out the effects of a [`Shipper`].

use super::outbound::{self, Outbound};
use super::{Gateway, age, resume_panic};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::Report;
use tim_core::border::shipping::{Answer, Config, Effect, Event, Owed, RequestId, Scan, Shipment, Shipper};
use tim_core::id::ConversationId;
use tim_core::mutation::Mutations;
use tim_node_runtime::clock;
use tim_store::replication::{self, OwedKind, OwedOrder, OwedPosition, OwedQuery, Subject};
use tokio::task::JoinSet;

/// The longest time before the driver notices that the link is down.
const SLEEP_MAX: Duration = Duration::from_millis(200);

/// Ships while the peer is connected, and leaves the database alone while it is not.
pub(super) async fn run(gateway: &Arc<Gateway>) {
    loop {
        gateway.border.data_centers.connected(gateway.peer.number).await;
        let driver = Driver {
            gateway: Arc::clone(gateway),
            outbound: Outbound::new(&gateway.border, &gateway.peer),
            tasks: JoinSet::new(),
            position: Arc::default(),
        };
        driver.run().await;
    }
}

struct Driver {
    gateway: Arc<Gateway>,
    outbound: Outbound,
    tasks: JoinSet<Event>,
    /// Where [`Scan::Next`] continues.
    position: Arc<Mutex<Option<OwedPosition>>>,
}

impl Driver {
    async fn run(mut self) {
        let (data_centers, peer) = (
            Arc::clone(&self.gateway.border.data_centers),
            self.gateway.peer.number,
        );
        let (config, own) = (Config::default(), data_centers.number());
        let mut shipper = Shipper::new(config, own, peer, Mutations::default(), clock::now());
        let mut effects = Vec::new();
        while data_centers.channel(peer).is_some() {
            let wait = shipper.deadline().map(|deadline| deadline.since_ms(clock::now()));
            let event = match wait.map_or(SLEEP_MAX, Duration::from_millis).min(SLEEP_MAX) {
                Duration::ZERO => Event::Timer,
                wait => tokio::select! {
                    Some(result) = self.tasks.join_next() => resume_panic(result).unwrap_or(Event::Timer),
                    event = self.outbound.next() => event,
                    () = tokio::time::sleep(wait) => Event::Timer,
                },
            };
            shipper.handle(clock::now(), event, &mut effects);
            for effect in effects.drain(..) {
                self.effect(effect);
            }
        }
    }

    fn effect(&mut self, effect: Effect) {
        let gateway = Arc::clone(&self.gateway);
        let databases = Arc::clone(&gateway.border.runtime.databases);
        match effect {
            Effect::List(id, scan, limit) => {
                let position = Arc::clone(&self.position);
                self.spawn(id, async move {
                    Ok(Event::Listed(id, list(&gateway, scan, limit, &position).await?))
                });
            }
            Effect::Read(id, ranges, bytes) => self.spawn(id, async move {
                Ok(Event::Read(
                    id,
                    databases.read_logs(&gateway.database, &ranges, bytes).await?,
                ))
            }),
            Effect::Settle(id, rows) => self.spawn(id, async move {
                databases
                    .settle_owed(&gateway.database, gateway.peer.number, &rows)
                    .await?;
                Ok(Event::Settled(id))
            }),
            Effect::SendBaseline(id, conversation) => self.spawn(id, async move {
                Ok(Event::Answered(
                    id,
                    vec![send_baseline(&gateway, conversation).await?],
                ))
            }),
            Effect::Send(id, stream, shipments) => self.outbound.send(id, stream, &shipments),
            Effect::Disconnect(stream) => self.outbound.disconnect(stream),
            Effect::Blocked(conversation, blockage) => gateway.block(conversation, &blockage),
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
    gateway: &Gateway,
    scan: Scan,
    limit: usize,
    position: &Mutex<Option<OwedPosition>>,
) -> Result<Vec<Owed>, Report> {
    let order = match scan {
        Scan::Newest => OwedOrder::Newest,
        Scan::Next => OwedOrder::Oldest(*position.lock()),
    };
    let query = OwedQuery {
        peer: gateway.peer.number,
        kind: OwedKind::Conversation,
        order,
        limit: u32::try_from(limit).unwrap_or(u32::MAX),
    };
    let rows = gateway
        .border
        .runtime
        .databases
        .owed(&gateway.database, query)
        .await?;
    if scan == Scan::Next {
        *position.lock() = rows
            .last()
            .filter(|_| rows.len() >= limit)
            .map(replication::Owed::position);
    }
    let convert = |row: replication::Owed| match row.subject {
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

async fn send_baseline(gateway: &Gateway, conversation: ConversationId) -> Result<Answer, Report> {
    let mut cursor = None;
    loop {
        let page = gateway
            .border
            .runtime
            .databases
            .baseline(&conversation, cursor)
            .await?;
        if !page.parts.is_empty() {
            let shipment = Shipment {
                conversation,
                events: page.parts,
                heads: Vec::new(),
            };
            match outbound::send_one(&gateway.border, &gateway.peer, &shipment).await {
                Answer::Present => {}
                answer => return Ok(answer),
            }
        }
        cursor = page.next;
        if cursor.is_none() {
            return Ok(Answer::Present);
        }
    }
}
