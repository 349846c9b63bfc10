//! Stores the events of other data centres, through the same lanes and homes as local messages.
//!
//! The requests of a stream are prepared and submitted one after the other, which keeps each conversation in
//! order. Their commits are awaited concurrently.

mod arrival;
mod lists;

use crate::datacenters::states::{cursors, member_states};
use crate::shared::answers::{Awaited, failure, look_for_heads};
use crate::shared::shipments::encode_answer;
use crate::{Border, MESSAGE_BYTES_MAX, caller};
use arrival::Arrival;
use lists::Lists;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use tim_catalogue::Report;
use tim_core::border::shipping::Answer;
use tim_core::id::{AccountId, ConversationId, DataCenterNumber};
use tim_core::submit::Outcome;
use tim_node_runtime::clock;
use tim_proto::border::v1::replication_server::{Replication, ReplicationServer};
use tim_proto::border::v1::{
    MergeCursorsRequest, MergeCursorsResponse, MergeMemberStatesRequest, MergeMemberStatesResponse,
    ShipRequest, ShipResponse,
};
use tim_telemetry::{Counter, Histogram, Kind, Span, attribute, counter, histogram, names};
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

/// The memory for unanswered events, per peer and kind of stream.
const BUDGET_BYTES: usize = 16 << 20;
/// The memory that an event or a shipment takes beyond its encoded size.
const OVERHEAD_BYTES: usize = 2 << 10;
/// Unanswered requests per stream.
const REQUESTS_MAX: usize = 256;

type Responses = mpsc::Sender<Result<ShipResponse, Status>>;

pub(crate) fn service(border: &Border) -> ReplicationServer<Receiver> {
    let receiver = Receiver(Arc::new(Shared {
        border: border.clone(),
        lists: Lists::default(),
        budgets: Mutex::default(),
        received: counter(&names::BORDER_EVENTS_RECEIVED),
        delay: histogram(&names::BORDER_EVENT_DELAY),
    }));
    ReplicationServer::new(receiver).max_decoding_message_size(MESSAGE_BYTES_MAX)
}

#[derive(Debug)]
pub(crate) struct Receiver(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    border: Border,
    lists: Lists,
    /// By peer, and whether it is for backlog.
    budgets: Mutex<HashMap<(DataCenterNumber, bool), Arc<Semaphore>>>,
    received: Counter,
    delay: Histogram,
}

/// A shipment whose events have been submitted.
struct Submitted {
    outcomes: oneshot::Receiver<Vec<Outcome>>,
    /// The answer and the heads left to check if all submitted events are stored.
    awaited: Awaited,
    _spans: Vec<Span>,
}

#[tim_macros::boxed_impl]
impl Replication for Receiver {
    type ShipStream = ReceiverStream<Result<ShipResponse, Status>>;

    async fn ship(
        &self,
        request: Request<Streaming<ShipRequest>>,
    ) -> Result<Response<Self::ShipStream>, Status> {
        let peer = caller(&request)?;
        let (responses, stream) = mpsc::channel(REQUESTS_MAX);
        tokio::spawn(Arc::clone(&self.0).serve(peer, request.into_inner(), responses));
        Ok(Response::new(ReceiverStream::new(stream)))
    }

    async fn merge_cursors(
        &self,
        request: Request<MergeCursorsRequest>,
    ) -> Result<Response<MergeCursorsResponse>, Status> {
        let peer = caller(&request)?;
        let merged = cursors::merge(&self.0.border, peer, &request.get_ref().cursors).await?;
        Ok(Response::new(MergeCursorsResponse { merged }))
    }

    async fn merge_member_states(
        &self,
        request: Request<MergeMemberStatesRequest>,
    ) -> Result<Response<MergeMemberStatesResponse>, Status> {
        let peer = caller(&request)?;
        let merged = member_states::merge(&self.0.border, peer, &request.get_ref().states).await?;
        Ok(Response::new(MergeMemberStatesResponse { merged }))
    }
}

impl Shared {
    #[crate::boxed]
    async fn serve(
        self: Arc<Self>,
        peer: DataCenterNumber,
        mut requests: Streaming<ShipRequest>,
        responses: Responses,
    ) {
        while let Ok(slot) = responses.clone().reserve_owned().await
            && let Ok(Some(request)) = requests.message().await
        {
            // The link checks this only when a stream begins.
            let data_centers = &self.border.data_centers;
            let Some(member) = data_centers
                .peer(peer)
                .filter(|_| data_centers.phase().replicates())
            else {
                return;
            };
            let Ok(memory) = self
                .budget(peer, &request)
                .acquire_many_owned(cost(&request))
                .await
            else {
                return;
            };
            let mut arrivals: Vec<Arrival> = request.shipments.iter().map(Arrival::decode).collect();
            if let Err(report) = self.prepare(&mut arrivals).await {
                // `Databases` has reported it.
                tracing::debug!(code = report.cause().code, "{report}");
                arrivals
                    .iter_mut()
                    .for_each(|arrival| arrival.fail(Answer::Unavailable));
            }
            let submit = |arrival| self.submit(&member.name, arrival);
            let submitted: Vec<Submitted> = arrivals.into_iter().map(submit).collect();
            let shared = Arc::clone(&self);
            let id = request.id;
            tokio::spawn(async move {
                let answers = shared.answers(&member.name, submitted).await;
                let results = answers.into_iter().map(encode_answer).collect();
                slot.send(Ok(ShipResponse { id, results }));
                drop(memory);
            });
        }
    }

    fn budget(&self, peer: DataCenterNumber, request: &ShipRequest) -> Arc<Semaphore> {
        let mut budgets = self.budgets.lock();
        let budget = budgets.entry((peer, request.backlog));
        Arc::clone(budget.or_insert_with(|| Arc::new(Semaphore::new(BUDGET_BYTES))))
    }

    /// Removes deleted accounts from the events, and writes the conversation lists that must precede them.
    #[crate::boxed]
    async fn prepare(&self, arrivals: &mut [Arrival]) -> Result<(), Report> {
        let mut accounts: Vec<AccountId> = Vec::new();
        for arrival in &mut *arrivals {
            let own = arrival.accounts();
            if self.is_available(&arrival.conversation, &own) {
                accounts.extend(own);
            } else {
                arrival.fail(Answer::Unavailable);
            }
        }
        accounts.sort_unstable();
        accounts.dedup();
        let deleted = self
            .border
            .service
            .accounts
            .existing
            .deleted_among(&accounts)
            .await?;
        for arrival in &mut *arrivals {
            arrival.remove_accounts(&deleted);
        }
        self.lists.write(&self.border, arrivals, &deleted).await
    }

    /// A database that is down must not hold up the other shipments of a request.
    fn is_available(&self, conversation: &ConversationId, accounts: &[AccountId]) -> bool {
        let databases = &self.border.runtime.databases;
        let is_down = |account: &AccountId| databases.is_down(account.as_bytes());
        databases.write_error_of(conversation).is_none() && !accounts.iter().any(is_down)
    }

    fn submit(&self, peer: &str, arrival: Arrival) -> Submitted {
        let Arrival {
            conversation,
            mut events,
            mut heads,
            answer,
        } = arrival;
        let mut spans = Vec::new();
        for (submission, trace) in &mut events {
            if let Some((event, _)) = submission.event() {
                heads.retain(|head| *head != event);
            }
            let mut span = Span::child(&names::BORDER_RECEIVE, Kind::Server, *trace);
            if span.is_recording() {
                span.set(attribute(&names::BORDER_PEER, peer.to_owned()));
                *trace = span.context();
                spans.push(span);
            }
        }
        Submitted {
            outcomes: self.border.runtime.engine.merge(events),
            awaited: Awaited {
                conversation,
                heads,
                answer,
            },
            _spans: spans,
        }
    }

    /// Waits for the commits, and then looks for the remaining heads.
    #[crate::boxed]
    async fn answers(&self, peer: &str, submitted: Vec<Submitted>) -> Vec<Answer> {
        let label = [attribute(&names::BORDER_PEER, peer.to_owned())];
        let mut all = Vec::with_capacity(submitted.len());
        for mut shipment in submitted {
            let outcomes = shipment.outcomes.await.unwrap_or_else(|_| vec![Outcome::Busy]);
            let now_ns = clock::wall_ns();
            for outcome in &outcomes {
                if let Outcome::Stored { entry, .. } = outcome
                    && entry.mid.is_some()
                {
                    let delay_ns = now_ns.saturating_sub(entry.timestamp_ns).max(0);
                    self.delay.record(delay_ns as f64 / 1e9, &label);
                }
            }
            self.received.add(outcomes.len() as u64, &label);
            if let Some(answer) = outcomes.iter().find_map(failure) {
                shipment.awaited.answer = answer;
            }
            all.push(shipment.awaited);
        }
        look_for_heads(&self.border.runtime.databases, all).await
    }
}

/// Returns the share of the budget that a request takes.
fn cost(request: &ShipRequest) -> u32 {
    let events = request.shipments.iter().flat_map(|shipment| &shipment.events);
    let events: usize = events.map(|event| event.submission.len() + OVERHEAD_BYTES).sum();
    (events + request.shipments.len() * OVERHEAD_BYTES).min(BUDGET_BYTES) as u32
}
