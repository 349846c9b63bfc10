//! Stores the events of other clusters, through the same lanes and homes as local messages.
//!
//! The requests of a stream are charged, prepared and submitted one batch after the other, which keeps each
//! conversation in order. A stream is not read while its peer is over quota. The commits are awaited
//! concurrently.

mod batch;
mod compare;
mod former_hosts;
mod prepare;
mod requests;
pub(super) mod storage;

use super::{Federation, caller};
use crate::shared::answers::{Awaited, failure, look_for_heads};
use crate::shared::shipments::encode_answer;
use batch::{Batch, next_batch};
use former_hosts::FormerHosts;
use futures::StreamExt as _;
use futures::future::BoxFuture;
use prepare::Prepared;
use requests::OpenRequests;
use std::sync::Arc;
use tim_core::border::shipping::Answer;
use tim_core::conversation::EntryKind;
use tim_core::submit::Outcome;
use tim_federation::ClusterId;
use tim_node_network::MESSAGE_BYTES_MAX;
use tim_node_runtime::databases::Reservation;
use tim_node_service::network::EventSink;
use tim_peer::shipments::Claim;
use tim_proto::border::v1::ShipResponse;
use tim_proto::federation::v1::events_server::{Events, EventsServer};
use tim_proto::federation::v1::{CompareRequest, CompareResponse, ShipRequest};
use tim_telemetry::{Counter, Kind, Span, attribute, counter, names};
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

/// The memory for the unanswered events of all peers.
const BUDGET_BYTES: usize = 64 << 20;
/// Unanswered requests per stream.
const REQUESTS_MAX: usize = 64;
/// The conversations of one batch whose state is read concurrently.
const CONCURRENCY: usize = 4;

type Responses = mpsc::Sender<Result<ShipResponse, Status>>;

pub(super) fn service(federation: &Federation) -> EventsServer<Receiver> {
    let shared = Arc::new(Shared {
        federation: federation.clone(),
        open_requests: OpenRequests::default(),
        former_hosts: FormerHosts::default(),
        budget: Arc::new(Semaphore::new(BUDGET_BYTES)),
        received: counter(&names::FEDERATION_EVENTS_RECEIVED),
    });
    federation.service.addresses.set_event_sink(&shared);
    EventsServer::new(Receiver(shared)).max_decoding_message_size(MESSAGE_BYTES_MAX)
}

pub(super) struct Receiver(Arc<Shared>);

struct Shared {
    federation: Federation,
    open_requests: OpenRequests,
    former_hosts: FormerHosts,
    budget: Arc<Semaphore>,
    received: Counter,
}

/// A shipment whose valid events have been submitted.
struct Submitted {
    outcomes: oneshot::Receiver<Vec<Outcome>>,
    /// One per outcome.
    reservations: Vec<Reservation>,
    /// The number of its events that were not submitted.
    skipped: usize,
    /// The answer and the heads left to check if all submitted events are stored.
    awaited: Awaited,
}

#[tim_macros::boxed_impl]
impl Events for Receiver {
    type ShipStream = ReceiverStream<Result<ShipResponse, Status>>;

    async fn ship(
        &self,
        request: Request<Streaming<ShipRequest>>,
    ) -> Result<Response<Self::ShipStream>, Status> {
        let peer = caller(&request)?;
        let (responses, stream) = mpsc::channel(REQUESTS_MAX);
        let serve = Arc::clone(&self.0).serve(peer, request.into_inner(), responses);
        tokio::spawn(serve);
        Ok(Response::new(ReceiverStream::new(stream)))
    }

    async fn compare(&self, request: Request<CompareRequest>) -> Result<Response<CompareResponse>, Status> {
        let peer = caller(&request)?;
        let comparisons = request.into_inner().comparisons;
        let results = compare::all(&self.0.federation, peer, comparisons).await?;
        Ok(Response::new(CompareResponse { results }))
    }
}

impl EventSink for Shared {
    fn store_events(&self, peer: ClusterId, claim: Claim) -> BoxFuture<'_, Answer> {
        Box::pin(async move {
            let span = Span::root(&names::FEDERATION_RECEIVE, Kind::Server);
            let submitted = self.submit(prepare::shipment(self, peer, claim).await, &span);
            let answer = self.answers(peer, vec![submitted]).await.pop();
            answer.unwrap_or(Answer::Unavailable)
        })
    }
}

impl Shared {
    #[crate::boxed]
    async fn serve(
        self: Arc<Self>,
        peer: ClusterId,
        mut requests: Streaming<ShipRequest>,
        responses: Responses,
    ) {
        loop {
            let (batch, is_open) = next_batch(peer, &mut requests, &responses).await;
            if batch.requests.is_empty() {
                return;
            }
            // The quota comes first, so that a peer holds none of the budget while it waits.
            tokio::select! {
                () = self.federation.network.charge(peer, batch.events, 0) => {}
                () = responses.closed() => return,
            }
            Arc::clone(&self).store(peer, batch).await;
            if !is_open {
                return;
            }
        }
    }

    /// Returns once the batch is submitted.
    #[crate::boxed]
    async fn store(self: Arc<Self>, peer: ClusterId, batch: Batch) {
        let bytes = batch.bytes.min(BUDGET_BYTES) as u32;
        let Ok(memory) = Arc::clone(&self.budget).acquire_many_owned(bytes).await else {
            return;
        };
        let span = Span::root(&names::FEDERATION_RECEIVE, Kind::Server);
        let prepare = |shipment| prepare::shipment(&self, peer, shipment);
        let prepared = futures::stream::iter(batch.shipments).map(prepare);
        let prepared: Vec<Prepared> = prepared.buffered(CONCURRENCY).collect().await;
        let submitted = prepared.into_iter().map(|one| self.submit(one, &span)).collect();
        tokio::spawn(async move {
            let answers = self.answers(peer, submitted).await;
            let mut results = answers.into_iter().map(encode_answer);
            for (slot, id, count) in batch.requests {
                let results = results.by_ref().take(count).collect();
                slot.send(Ok(ShipResponse { id, results }));
            }
            drop((memory, span));
        });
    }

    fn submit(&self, prepared: Prepared, span: &Span) -> Submitted {
        let traced = prepared.submissions.into_iter().map(|one| (one, span.context()));
        Submitted {
            outcomes: self.federation.runtime.engine.merge(traced.collect()),
            reservations: prepared.reservations,
            skipped: prepared.skipped,
            awaited: prepared.awaited,
        }
    }

    /// Waits for the commits, and then looks for the remaining heads.
    #[crate::boxed]
    async fn answers(&self, peer: ClusterId, submitted: Vec<Submitted>) -> Vec<Answer> {
        let mut all = Vec::with_capacity(submitted.len());
        for mut shipment in submitted {
            let outcomes = shipment.outcomes.await.unwrap_or_else(|_| vec![Outcome::Busy]);
            for (outcome, reservation) in outcomes.iter().zip(shipment.reservations) {
                if matches!(outcome, Outcome::Refused(_)) {
                    reservation.cancel();
                }
            }
            for outcome in &outcomes {
                let label = match (outcome, failure(outcome)) {
                    (Outcome::Stored { entry, .. }, _) if entry.kind == EntryKind::Tombstone => "void",
                    (Outcome::Stored { .. }, _) => "stored",
                    (_, answer) => label(&answer.unwrap_or(Answer::Present)),
                };
                self.count(1, label);
            }
            self.count(shipment.skipped, label(&shipment.awaited.answer));
            if let Some((outcome, answer)) = outcomes.iter().find_map(|one| Some((one, failure(one)?))) {
                let refusal = match outcome {
                    Outcome::Refused(refusal) => Some(refusal),
                    _ => None,
                };
                tracing::debug!(%peer, ?refusal, "the commit did not store a received event");
                shipment.awaited.answer = answer;
            }
            all.push(shipment.awaited);
        }
        look_for_heads(&self.federation.runtime.databases, all).await
    }

    fn count(&self, events: usize, outcome: &'static str) {
        if events > 0 {
            let label = [attribute(&names::FEDERATION_OUTCOME, outcome)];
            self.received.add(events as u64, &label);
        }
    }
}

fn label(answer: &Answer) -> &'static str {
    match answer {
        Answer::Present => "duplicate",
        Answer::Missing | Answer::Unavailable => "retry",
        Answer::Refused(_) => "refused",
    }
}

fn malformed() -> Status {
    Status::invalid_argument(
        "a conversation, head, event, record or invitee has an invalid size; see events.proto",
    )
}
