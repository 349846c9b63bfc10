//! Replicates mailboxes.
//!
//! The sender offers a mailbox's state, the peer responds with its heads, and the sender ships the entries
//! after those. The same exchange serves owed mailboxes and the sweep, which fills a new data centre and
//! repairs a restored one.

use crate::{Border, MESSAGE_BYTES_MAX};
use futures::TryFutureExt as _;
use std::collections::HashSet;
use std::time::Duration;
use tim_catalogue::Report;
use tim_core::duty::Duty;
use tim_core::id::DatabaseName;
use tim_core::mailbox::{Mailbox, MailboxId, Operation, Position, Shipment};
use tim_core::placement;
use tim_node_runtime::datacenters::Member;
use tim_node_runtime::jobs::{self, Job, Kind, Pass, Run, Schedule, Stopped};
use tim_node_runtime::peers::malformed;
use tim_node_runtime::periodic::Periodic;
use tim_proto::border::v1::mailboxes_client::MailboxesClient;
use tim_proto::border::v1::mailboxes_server::{self, MailboxesServer};
use tim_proto::border::v1::{MergeMailboxesRequest, MergeMailboxesResponse};
use tim_store::job::KeyCursor;
use tim_store::owed::{Owed, OwedKind, OwedOrder, OwedQuery, Subject};
use tokio::time::Instant;
use tonic::{Request, Response, Status};

const SHIPMENTS_MAX: usize = 64;
/// How often owed mailboxes are listed while there have been any within [`BUSY_FOR`], and otherwise.
const BUSY_INTERVAL: Duration = Duration::from_millis(50);
const IDLE_INTERVAL: Duration = Duration::from_secs(1);
const BUSY_FOR: Duration = Duration::from_mins(1);
/// Maximum pages of an owed mailbox before others get their turn.
const OWED_PAGES_MAX: usize = 4;
/// Maximum pages of a mailbox in the sweep, enough for the largest one.
const SWEPT_PAGES_MAX: usize = 1 << 16;
const SWEEP_INTERVAL: Duration = Duration::from_hours(1);
/// The pause after each request of the sweep.
const SWEEP_PAUSE: Duration = Duration::from_millis(20);

/// Ships one database's mailboxes to one peer, until it is dropped.
#[crate::boxed]
pub(super) async fn ship(border: &Border, peer: &Member, database: &DatabaseName) {
    let sender = Sender { border, peer };
    Periodic::new(&border.runtime.health, "border mailboxes", IDLE_INTERVAL)
        .subject(format!("{database} to {}", peer.name))
        .run_with(Instant::now(), |busy_until, task| {
            sender.ship_owed(database, busy_until, task)
        })
        .await;
}

/// Offers all mailboxes to each peer: at the start, whenever the peer has been away, and hourly. Never
/// returns.
#[crate::boxed]
pub(super) async fn sweep(border: Border) {
    let border = &border;
    let sweep = |peer| async move {
        let job = Sender { border, peer: &peer };
        jobs::repeat(&border.runtime, &job, Schedule::per_database(SWEEP_INTERVAL)).await;
    };
    border.data_centers.for_each_peer(sweep).await;
}

struct Sender<'a> {
    border: &'a Border,
    peer: &'a Member,
}

impl Job for Sender<'_> {
    fn kind(&self) -> Kind {
        Kind::MailboxSweep
    }

    fn may_run(&self, database: &DatabaseName) -> bool {
        self.border
            .runtime
            .owns(Duty::BorderGateway(database, self.peer.number))
    }

    fn pass<'a>(&'a self, run: &'a mut Run<'_>) -> Pass<'a> {
        self.offer_all(run)
    }

    fn peer(&self) -> Option<&Member> {
        Some(self.peer)
    }
}

impl Sender<'_> {
    #[crate::boxed]
    async fn ship_owed(
        &self,
        database: &DatabaseName,
        busy_until: &mut Instant,
        task: &mut Periodic<'_>,
    ) -> Result<(), Report> {
        self.border.data_centers.connected(self.peer.number).await;
        let count = self.ship_oldest(database).await;
        if matches!(count, Ok(1..)) {
            *busy_until = Instant::now() + BUSY_FOR;
        }
        task.set_interval(match count {
            Ok(SHIPMENTS_MAX) => Duration::ZERO,
            Ok(_) if Instant::now() < *busy_until => BUSY_INTERVAL,
            _ => IDLE_INTERVAL,
        });
        count.map(drop)
    }

    /// Returns how many rows it has shipped completely.
    #[crate::boxed]
    async fn ship_oldest(&self, database: &DatabaseName) -> Result<usize, Report> {
        let databases = &self.border.runtime.databases;
        let query = OwedQuery {
            peer: self.peer.number,
            kind: OwedKind::Mailbox,
            order: OwedOrder::Oldest(None),
            limit: SHIPMENTS_MAX as u32,
        };
        let id_of = |row: &Owed| match row.subject {
            Subject::Mailbox(id) => Some(id),
            _ => None,
        };
        let mut rows = databases.owed(database, query).await?;
        if rows.is_empty() {
            return Ok(0);
        }
        let reads: Vec<_> = rows
            .iter()
            .filter_map(id_of)
            .map(|id| (id, Position::end()))
            .collect();
        let pages = reads.iter().zip(databases.read_mailboxes(&reads).await?);
        let states = pages.filter_map(|((id, _), page)| Some((*id, page.ok()?.mailbox)));
        let states: Vec<_> = states.collect();
        let unfinished = self.exchange(&states, OWED_PAGES_MAX).await?;
        rows.retain(|row| id_of(row).is_none_or(|id| !unfinished.contains(&id)));
        databases.clear_owed(database, &rows).await?;
        Ok(rows.len() + unfinished.len())
    }

    #[crate::boxed]
    async fn offer_all(&self, run: &mut Run<'_>) -> Result<(), Stopped> {
        let databases = &self.border.runtime.databases;
        loop {
            let after = KeyCursor::decode(&run.position().await?);
            let page = databases.scan_mailboxes(&run.database(), after.as_ref()).await?;
            for states in page.mailboxes.chunks(SHIPMENTS_MAX) {
                run.batch("a mailbox", states, |(id, _)| placement::slot(&id.0), &|states| {
                    Box::pin(self.exchange(states, SWEPT_PAGES_MAX).map_ok(drop))
                })
                .await?;
                run.pace_for(SWEEP_PAUSE).await?;
            }
            let Some(next) = page.next else { return Ok(()) };
            run.next_page(next.slot(), next.encode(), SWEEP_PAUSE).await?;
        }
    }

    /// Brings the peer up to these states. Returns the mailboxes that need more than `pages_max` pages.
    async fn exchange(
        &self,
        states: &[(MailboxId, Mailbox)],
        pages_max: usize,
    ) -> Result<HashSet<MailboxId>, Report> {
        let offers = states
            .iter()
            .map(|(id, state)| Shipment::of_state(*id, state.clone()));
        let mut behind = self.send(offers.collect()).await?;
        for _ in 0..pages_max {
            if behind.is_empty() {
                break;
            }
            let pages = self.border.runtime.databases.read_mailboxes(&behind).await?;
            let pages = behind
                .iter()
                .zip(pages)
                .filter_map(|((id, _), page)| Some((*id, page.ok()?)));
            let pages = pages.filter(|(_, page)| !page.entries.is_empty());
            let shipments = pages.map(|(id, page)| Shipment::of_page(id, page)).collect();
            behind = self.send(shipments).await?;
        }
        Ok(behind.into_iter().map(|(id, _)| id).collect())
    }

    /// Returns the mailboxes of which the peer lacks entries, with its heads.
    async fn send(&self, shipments: Vec<Shipment>) -> Result<Vec<(MailboxId, Position)>, Report> {
        if shipments.is_empty() {
            return Ok(Vec::new());
        }
        let channel = self.border.data_centers.channel(self.peer.number);
        let failed = |status: Status| crate::report(&self.peer.name, &status);
        let channel = channel.ok_or_else(|| failed(Status::unavailable("not connected")))?;
        let request = MergeMailboxesRequest {
            shipments: shipments
                .iter()
                .map(|shipment| shipment.encode().into())
                .collect(),
        };
        let mut client = MailboxesClient::new(channel).max_encoding_message_size(MESSAGE_BYTES_MAX);
        let heads = client.merge(request).await.map_err(failed)?.into_inner().heads;
        let mut behind = Vec::new();
        for (shipment, heads) in shipments.iter().zip(heads) {
            let heads = Position::decode(&heads).ok_or_else(|| failed(malformed()))?;
            if !shipment.mailbox.is_deleted() && !heads.covers(&shipment.mailbox.heads()) {
                behind.push((shipment.id, heads));
            }
        }
        Ok(behind)
    }
}

#[derive(Debug)]
pub(crate) struct Receiver(Border);

pub(super) fn service(border: &Border) -> MailboxesServer<Receiver> {
    MailboxesServer::new(Receiver(border.clone())).max_decoding_message_size(MESSAGE_BYTES_MAX)
}

#[tim_macros::boxed_impl]
impl mailboxes_server::Mailboxes for Receiver {
    async fn merge(
        &self,
        request: Request<MergeMailboxesRequest>,
    ) -> Result<Response<MergeMailboxesResponse>, Status> {
        let peer = crate::caller(&request)?;
        let mailboxes = &self.0.service.mailboxes;
        let shipments = request.get_ref().shipments.iter().map(|bytes| {
            let shipment = Shipment::decode(bytes)?;
            Some((shipment.id, Operation::Merge(Box::new(shipment))))
        });
        let changes: Option<Vec<_>> = shipments.collect();
        let changes = changes.filter(|changes| changes.len() <= SHIPMENTS_MAX);
        let changes = changes.ok_or_else(malformed)?;
        let context = mailboxes.context();
        let outcomes = self
            .0
            .runtime
            .databases
            .change_mailboxes(&changes, &context, Some(peer));
        let outcomes = outcomes.await.map_err(|report| crate::status(&report))?;
        // A mailbox that cannot be merged, because its row is damaged, must not hold up the others.
        let heads = outcomes
            .into_iter()
            .map(|heads| heads.unwrap_or_else(|_| Position::end()));
        Ok(Response::new(MergeMailboxesResponse {
            heads: heads.map(|heads| heads.encode().into()).collect(),
        }))
    }
}
