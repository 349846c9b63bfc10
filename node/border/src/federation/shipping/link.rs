//! The two `Ship` streams from a shipper to another cluster.

use super::worker::Worker;
use super::{Gateway, dependency};
use crate::federation::sweep;
use crate::shared::driver::Link;
use crate::shared::shipments::decode_answer;
use bytes::Bytes;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::Report;
use tim_core::border::shipping::{Answer, Blockage, Event, RequestId, Shipment, Stream};
use tim_core::conversation::{Operation, RoomOperation, Submission};
use tim_core::id::ConversationId;
use tim_federation::{Address, ClusterId, Conversation, Holders, Participant};
use tim_node_network::MESSAGE_BYTES_MAX;
use tim_node_runtime::suspicions::SLOW_REQUEST;
use tim_peer::shipments::{INVITEES_MAX, encode_address, encode_heads, encode_name};
use tim_proto::border::v1::ShipResponse;
use tim_proto::federation::v1 as proto;
use tim_proto::federation::v1::events_client::EventsClient;
use tim_telemetry::{Counter, counter, names};
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tokio_util::task::AbortOnDropHandle;
use tonic::Status;

/// A shipper without work closes its streams after this long.
const LINGER: Duration = Duration::from_secs(5);
/// The most acknowledged host records that a stream keeps track of.
const RECORDS_MAX: usize = 4_096;

type Batch = (RequestId, Vec<Shipment>);

/// The shipper's windows bound the queues in here.
pub(super) struct ClusterLink {
    gateway: Arc<Gateway>,
    worker: Arc<Worker>,
    connections: [Option<(mpsc::UnboundedSender<Batch>, AbortOnDropHandle<()>)>; 2],
    events: (mpsc::UnboundedSender<Event>, mpsc::UnboundedReceiver<Event>),
}

impl ClusterLink {
    pub(super) fn new(gateway: &Arc<Gateway>, worker: &Arc<Worker>) -> Self {
        Self {
            gateway: Arc::clone(gateway),
            worker: Arc::clone(worker),
            connections: [None, None],
            events: mpsc::unbounded_channel(),
        }
    }
}

impl Link for ClusterLink {
    fn is_open(&self, idle: Duration) -> bool {
        idle < LINGER
            && !self
                .gateway
                .federation
                .network
                .is_unreachable(self.worker.cluster)
    }

    async fn next(&mut self) -> Event {
        let event = tokio::select! {
            // `self` holds a sender, so the queue never closes.
            event = self.events.1.recv() => event.unwrap_or(Event::Timer),
            () = self.worker.wakes.notified() => Event::Owed,
        };
        if let Event::Disconnected(stream) = event {
            self.disconnect(stream);
        }
        event
    }

    fn send(&mut self, id: RequestId, stream: Stream, shipments: Vec<Shipment>) {
        let (batches, _) = self.connections[stream as usize].get_or_insert_with(|| {
            let connection = Connection {
                gateway: Arc::clone(&self.gateway),
                cluster: self.worker.cluster,
                events: self.events.0.clone(),
                pending: Mutex::default(),
                acknowledged: Mutex::default(),
                sent: counter(&names::FEDERATION_EVENTS_SENT),
            };
            let (batches, queue) = mpsc::unbounded_channel();
            let task = tokio::spawn(connection.run(stream, queue));
            (batches, AbortOnDropHandle::new(task))
        });
        // If the stream has broken, its task reports that.
        drop(batches.send((id, shipments)));
    }

    /// Signed logs keep all headers, so they have no baseline.
    fn send_baseline(&self, _: ConversationId) -> BoxFuture<'static, Result<Answer, Report>> {
        Box::pin(std::future::ready(Ok(Answer::Present)))
    }

    fn disconnect(&mut self, stream: Stream) {
        self.connections[stream as usize] = None;
    }

    fn block(&self, conversation: ConversationId, blockage: &Blockage) {
        let cluster = self.worker.cluster;
        tracing::debug!(%cluster, %conversation, %blockage, "a conversation stays owed to a cluster");
        counter(&names::FEDERATION_BLOCKED).add(1, &[]);
    }
}

/// A shipment that awaits its answer.
struct Sent {
    holders: Arc<Holders>,
    /// The addresses and versions of its host records.
    records: Vec<(Address, u64)>,
}

/// One stream.
struct Connection {
    gateway: Arc<Gateway>,
    cluster: ClusterId,
    events: mpsc::UnboundedSender<Event>,
    /// For each unanswered request, its shipments, or the answer for one that was withheld.
    pending: Mutex<HashMap<u64, Vec<Result<Sent, Answer>>>>,
    /// The host records that the peer has.
    acknowledged: Mutex<HashSet<(Address, u64)>>,
    sent: Counter,
}

impl Connection {
    #[crate::boxed]
    async fn run(self, stream: Stream, batches: mpsc::UnboundedReceiver<Batch>) {
        let (requests, queue) = mpsc::unbounded_channel();
        tokio::select! {
            () = self.write(batches, requests) => {}
            () = self.suspect_stalls() => {}
            result = self.read(queue) => if let Err(status) = result {
                tracing::debug!(cluster = %self.cluster, %status, "the stream of events broke");
            },
        }
        drop(self.events.send(Event::Disconnected(stream)));
    }

    /// Suspects the cluster while a request stays unanswered, long before the keepalive would close the link.
    /// Never returns.
    async fn suspect_stalls(&self) {
        loop {
            let oldest = self.pending.lock().keys().min().copied();
            tokio::time::sleep(SLOW_REQUEST).await;
            if oldest.is_some_and(|id| self.pending.lock().contains_key(&id)) {
                self.gateway
                    .federation
                    .runtime
                    .suspicions
                    .raise(dependency(self.cluster));
            }
        }
    }

    #[crate::boxed]
    async fn write(
        &self,
        mut batches: mpsc::UnboundedReceiver<Batch>,
        requests: mpsc::UnboundedSender<proto::ShipRequest>,
    ) {
        while let Some((id, shipments)) = batches.recv().await {
            let conversations = shipments.iter().map(|shipment| shipment.conversation).collect();
            // `Databases` reports the error.
            let Ok(routes) = Box::pin(self.gateway.routes.cached(conversations, self.cluster)).await else {
                drop(self.events.send(Event::Failed(id)));
                continue;
            };
            let mut encoded = Vec::new();
            let mut sent = Vec::new();
            for shipment in shipments {
                let holders = routes.get(&shipment.conversation).map(|route| &route.holders);
                // The peer's user may have moved away since the row was routed.
                let holders = holders.filter(|holders| guests(holders, self.cluster).next().is_some());
                let over_quota = &self.gateway.over_quota;
                sent.push(match holders {
                    None => Err(Answer::Present),
                    Some(_) if over_quota.contains_key(&(self.cluster, shipment.conversation)) => {
                        Err(Answer::Unavailable)
                    }
                    Some(holders) => {
                        let (shipment, one) = self.encode(shipment, holders);
                        encoded.push(shipment);
                        Ok(one)
                    }
                });
            }
            if encoded.is_empty() {
                let answers = sent.into_iter().filter_map(Result::err).collect();
                drop(self.events.send(Event::Answered(id, answers)));
                continue;
            }
            self.pending.lock().insert(id.0, sent);
            drop(requests.send(proto::ShipRequest {
                id: id.0,
                shipments: encoded,
            }));
        }
    }

    #[crate::boxed]
    async fn read(&self, requests: mpsc::UnboundedReceiver<proto::ShipRequest>) -> Result<(), Status> {
        let channel = self.gateway.federation.network.channel(self.cluster).await?;
        let mut client = EventsClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX);
        let mut responses = client
            .ship(UnboundedReceiverStream::new(requests))
            .await?
            .into_inner();
        while let Some(ShipResponse { id, results }) = responses.message().await? {
            let sent = self.pending.lock().remove(&id);
            let sent = sent.ok_or_else(|| Status::invalid_argument("a response to no request"))?;
            let mut results = results.iter().map(decode_answer);
            let answers = sent.into_iter().map(|sent| match sent {
                Ok(sent) => self.interpret(sent, results.next().unwrap_or(Answer::Unavailable)),
                Err(answer) => answer,
            });
            drop(
                self.events
                    .send(Event::Answered(RequestId(id), answers.collect())),
            );
        }
        Ok(())
    }

    fn encode(&self, shipment: Shipment, holders: &Arc<Holders>) -> (proto::Shipment, Sent) {
        let local = self.gateway.federation.network.id();
        let mut addresses: BTreeSet<Address> = match holders.conversation {
            Conversation::Direct(one, other) => [one, other].into(),
            Conversation::Room(name) => [name.founder].into(),
        };
        let own = holders.hosted_by(local).chain(guests(holders, local)).next();
        addresses.extend(own.map(|one| one.address));
        let admissions = shipment
            .events
            .iter()
            .filter(|event| event.operation == Operation::Room(RoomOperation::Pull));
        addresses.extend(admissions.filter_map(|event| Address::of(&event.peer)));
        let mut records: Vec<_> = addresses
            .iter()
            .filter_map(|address| holders.record_of(address))
            .collect();
        let acknowledged = self.acknowledged.lock();
        records.retain(|record| !acknowledged.contains(&(record.address, record.version)));
        self.sent.add(shipment.events.len() as u64, &[]);
        let identity = self.gateway.federation.runtime.databases.store().federation();
        let transfer = |event: Submission| {
            let proven = identity.and_then(|identity| identity.prove_expiry(&event.body, holders));
            proven.unwrap_or(event.body)
        };
        let encoded = proto::Shipment {
            conversation: Some(encode_name(holders.conversation)),
            transfers: shipment.events.into_iter().map(transfer).collect(),
            heads: encode_heads(&shipment.heads),
            records: records.iter().map(|record| record.bytes().clone()).collect(),
            invitees: invitees(holders, local, self.cluster),
        };
        let sent = Sent {
            holders: Arc::clone(holders),
            records: records
                .iter()
                .map(|record| (record.address, record.version))
                .collect(),
        };
        (encoded, sent)
    }

    fn interpret(&self, Sent { holders, records }: Sent, answer: Answer) -> Answer {
        let federation = &self.gateway.federation;
        let storage = &federation.runtime.databases.remote_storage;
        let mut acknowledged = self.acknowledged.lock();
        match &answer {
            Answer::Present if acknowledged.len() < RECORDS_MAX => acknowledged.extend(records),
            // The last member of one of the two clusters has left, so there is nothing to retry.
            Answer::Refused(_)
                if !holders.includes(self.cluster) || !holders.includes(federation.network.id()) =>
            {
                return Answer::Present;
            }
            Answer::Refused(reason) if storage.note_refusal_by(self.cluster, reason) => {
                let key = (self.cluster, holders.conversation.id());
                self.gateway.over_quota.insert(key, ());
            }
            Answer::Refused(_) => {
                acknowledged.clear();
                sweep::refresh_records(federation, &holders, self.cluster);
            }
            _ => {}
        }
        answer
    }
}

/// Returns the present and former participants that a cluster hosts.
fn guests(holders: &Holders, cluster: ClusterId) -> impl Iterator<Item = &Participant> {
    holders
        .participants
        .iter()
        .filter(move |one| one.hosts().contains(&cluster))
}

/// Returns the peer's newest members for whom it may accept a room from this cluster.
fn invitees(holders: &Holders, local: ClusterId, peer: ClusterId) -> Vec<Bytes> {
    if let Conversation::Direct(..) = holders.conversation {
        return Vec::new();
    }
    let is_founder = holders.is_founded_at(local);
    let invited = guests(holders, peer).filter(|one| is_founder || one.hosts().contains(&local));
    let mut invited: Vec<&Participant> = invited.collect();
    invited.sort_by_key(|one| (one.left.is_some(), std::cmp::Reverse(one.joined)));
    invited
        .iter()
        .take(INVITEES_MAX)
        .map(|one| encode_address(&one.address))
        .collect()
}
