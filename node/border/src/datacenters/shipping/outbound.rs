//! The two streams from a gateway to its peer.

use super::Gateway;
use crate::MESSAGE_BYTES_MAX;
use crate::shared::driver::Link;
use crate::shared::shipments::{decode_answer, encode_shipment};
use futures::future::BoxFuture;
use futures::{Stream as FuturesStream, StreamExt as _};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::Report;
use tim_core::border::shipping::{Answer, Blockage, Event, RequestId, Shipment, Stream};
use tim_core::conversation::Submission;
use tim_core::id::ConversationId;
use tim_node_runtime::datacenters::{DataCenters, Member};
use tim_proto::border::v1::replication_client::ReplicationClient;
use tim_proto::border::v1::{ShipRequest, ShipResponse};
use tim_telemetry::{Counter, Kind, Span, attribute, counter, names};
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tokio_util::task::AbortOnDropHandle;
use tonic::transport::Channel;
use tonic::{Status, Streaming};

/// The timeout of [`send_one`].
const ANSWER_TIMEOUT: Duration = Duration::from_secs(30);

/// An open stream.
struct Connection {
    requests: mpsc::UnboundedSender<ShipRequest>,
    /// The spans of sampled events, which end with the answer.
    spans: HashMap<RequestId, Vec<Span>>,
    _reader: AbortOnDropHandle<()>,
}

/// The shipper's windows bound the queues in here.
pub(super) struct Outbound {
    gateway: Arc<Gateway>,
    connections: [Option<Connection>; 2],
    events: (mpsc::UnboundedSender<Event>, mpsc::UnboundedReceiver<Event>),
    sent: Counter,
}

impl Outbound {
    pub(super) fn new(gateway: &Arc<Gateway>) -> Self {
        Self {
            gateway: Arc::clone(gateway),
            connections: [None, None],
            events: mpsc::unbounded_channel(),
            sent: counter(&names::BORDER_EVENTS_SENT),
        }
    }

    fn connect(&self, stream: Stream) -> Option<Connection> {
        let channel = self
            .gateway
            .border
            .data_centers
            .channel(self.gateway.peer.number)?;
        let (requests, queue) = mpsc::unbounded_channel();
        let events = self.events.0.clone();
        let data_center = self.gateway.peer.name.clone();
        let reader = tokio::spawn(async move {
            if let Err(status) = read(channel, queue, &events).await {
                tracing::debug!(data_center, %status, "the replication stream broke");
            }
            drop(events.send(Event::Disconnected(stream)));
        });
        Some(Connection {
            requests,
            spans: HashMap::new(),
            _reader: AbortOnDropHandle::new(reader),
        })
    }
}

impl Link for Outbound {
    fn is_open(&self, _: Duration) -> bool {
        let Gateway { border, peer, .. } = &*self.gateway;
        border.data_centers.channel(peer.number).is_some()
    }

    async fn next(&mut self) -> Event {
        // `self` holds a sender, so the queue never closes.
        let event = self.events.1.recv().await.unwrap_or(Event::Timer);
        match &event {
            Event::Disconnected(stream) => self.disconnect(*stream),
            Event::Answered(id, _) => {
                for connection in self.connections.iter_mut().flatten() {
                    connection.spans.remove(id);
                }
            }
            _ => {}
        }
        event
    }

    fn disconnect(&mut self, stream: Stream) {
        self.connections[stream as usize] = None;
    }

    fn send(&mut self, id: RequestId, stream: Stream, shipments: Vec<Shipment>) {
        let peer = attribute(&names::BORDER_PEER, self.gateway.peer.name.clone());
        let mut spans = Vec::new();
        let mut trace_of = |submission: &Submission| {
            let sampled = &self.gateway.border.runtime.engine.sampled;
            let parent = sampled.get(&submission.key)?.recorded()?;
            let mut span = Span::child(&names::BORDER_SHIP, Kind::Client, Some(parent));
            span.set(peer.clone());
            let context = span.context();
            spans.push(span);
            context
        };
        let encoded = shipments
            .iter()
            .map(|shipment| encode_shipment(shipment, &mut trace_of));
        let request = ShipRequest {
            id: id.0,
            backlog: stream == Stream::Backlog,
            shipments: encoded.collect(),
        };
        if self.connections[stream as usize].is_none() {
            self.connections[stream as usize] = self.connect(stream);
        }
        let Some(connection) = &mut self.connections[stream as usize] else {
            return drop(self.events.0.send(Event::Failed(id)));
        };
        if !spans.is_empty() {
            connection.spans.insert(id, spans);
        }
        // If the stream has broken, its reader reports that.
        drop(connection.requests.send(request));
        let events: usize = shipments.iter().map(|shipment| shipment.events.len()).sum();
        self.sent.add(events as u64, &[peer]);
    }

    fn send_baseline(&self, conversation: ConversationId) -> BoxFuture<'static, Result<Answer, Report>> {
        let gateway = Arc::clone(&self.gateway);
        Box::pin(async move { send_baseline(&gateway, conversation).await })
    }

    fn block(&self, conversation: ConversationId, blockage: &Blockage) {
        self.gateway.block(conversation, blockage);
    }
}

async fn open(
    channel: Channel,
    requests: impl FuturesStream<Item = ShipRequest> + Send + 'static,
) -> Result<Streaming<ShipResponse>, Status> {
    let mut client = ReplicationClient::new(channel).max_encoding_message_size(MESSAGE_BYTES_MAX);
    Ok(client.ship(requests).await?.into_inner())
}

#[crate::boxed]
async fn read(
    channel: Channel,
    requests: mpsc::UnboundedReceiver<ShipRequest>,
    events: &mpsc::UnboundedSender<Event>,
) -> Result<(), Status> {
    let mut responses = open(channel, UnboundedReceiverStream::new(requests)).await?;
    while let Some(response) = responses.message().await? {
        let answers = response.results.iter().map(decode_answer).collect();
        drop(events.send(Event::Answered(RequestId(response.id), answers)));
    }
    Ok(())
}

/// Sends one shipment on a stream of its own, as backlog.
pub(crate) async fn send_one(data_centers: &DataCenters, peer: &Member, shipment: &Shipment) -> Answer {
    let request = ShipRequest {
        id: 0,
        backlog: true,
        shipments: vec![encode_shipment(shipment, |_| None)],
    };
    let call = Box::pin(async {
        let channel = data_centers.channel(peer.number)?;
        let mut responses = open(channel, tokio_stream::once(request)).await.ok()?;
        responses.next().await?.ok()?.results.first().map(decode_answer)
    });
    let answer = tokio::time::timeout(ANSWER_TIMEOUT, call).await;
    answer.ok().flatten().unwrap_or(Answer::Unavailable)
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
            match send_one(&gateway.border.data_centers, &gateway.peer, &shipment).await {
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
