//! The stream that carries deliveries and lookups to one peer.

use super::context::PeerContext;
use super::stream::Stream;
use crate::engine::{Engine, Input};
use futures::StreamExt;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;
use tim_cluster::links::CALL_TIMEOUT;
use tim_core::engine::PeerMessage;
use tim_core::id::{AccountId, NodeName, ViewHash};
use tim_peer::presence;
use tim_proto::peer::v1::exchange_request::Request;
use tim_proto::peer::v1::{ExchangeReply, ExchangeRequest};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

/// Most lookups in flight on one stream. Further ones fail, so a slow presence store never delays deliveries.
pub const LOOKUPS_MAX: usize = 1_024;
/// Requests between the send queue and the connection. Few, because each is a batch. Those that fit share a
/// write.
const STREAM_QUEUE: usize = 8;

/// The open stream to a peer.
pub(super) struct Transport {
    stream: Stream<ExchangeRequest>,
    lookups: Arc<Lookups>,
}

impl Transport {
    /// Returns `None` if the peer is unreachable.
    #[crate::boxed]
    pub(super) async fn open(way: &PeerContext) -> Option<Self> {
        let link = way.links.link(&way.to).await.ok()?;
        let (requests, receiver) = mpsc::channel(STREAM_QUEUE);
        let opened = link.exchange().carry(ReceiverStream::new(receiver)).await;
        match opened {
            Ok(replies) => {
                let lookups = Arc::new(Lookups::new(way.engine.clone(), way.to.clone()));
                let answers = tokio::spawn(read_replies(replies.into_inner(), Arc::clone(&lookups)));
                let stream = Stream { requests, answers };
                Some(Self { stream, lookups })
            }
            Err(status) => {
                tracing::debug!(peer = %way.to, %status, "the delivery stream did not open");
                None
            }
        }
    }

    /// Whether it must be opened again.
    pub(super) fn is_over(&self) -> bool {
        self.stream.is_over()
    }

    /// Sends a request without a reply. One that cannot be sent within [`CALL_TIMEOUT`] is dropped.
    pub(super) async fn send(&mut self, to: &NodeName, request: Request) {
        if !self.write(0, request).await {
            tracing::debug!(peer = %to, "a delivery did not arrive");
        }
    }

    /// Sends a lookup. The engine gets exactly one response or failure for it.
    pub(super) async fn look_up(&mut self, id: u64, view: ViewHash, accounts: &[AccountId]) {
        let request = Request::Lookup(presence::lookup_request(view, accounts));
        if self.lookups.begin(id) && !self.write(id, request).await {
            self.lookups.end(ExchangeReply { id, lookup: None });
        }
    }

    async fn write(&mut self, id: u64, request: Request) -> bool {
        let request = Some(request);
        let sent = self.stream.send(ExchangeRequest { request, id });
        tokio::time::timeout(CALL_TIMEOUT, sent).await.unwrap_or(false)
    }
}

async fn read_replies(mut replies: tonic::Streaming<ExchangeReply>, lookups: Arc<Lookups>) {
    while let Some(Ok(reply)) = replies.next().await {
        lookups.end(reply);
    }
    lookups.fail_all();
}

/// Reports a failed lookup to the engine, which needs only its number.
pub(super) fn lookup_failed(engine: &Engine, to: &NodeName, id: u64) {
    let lookup = PeerMessage::Lookup(id, ViewHash(0), Vec::new());
    engine.post(Input::SendFailed(to.clone(), lookup));
}

/// The lookups in flight on one stream. Those that remain when it is dropped fail.
struct Lookups {
    engine: Engine,
    to: NodeName,
    ids: Mutex<BTreeSet<u64>>,
}

impl Lookups {
    fn new(engine: Engine, to: NodeName) -> Self {
        let ids = Mutex::default();
        Self { engine, to, ids }
    }

    /// Returns whether the lookup may be sent. Otherwise it has failed.
    fn begin(&self, id: u64) -> bool {
        let mut ids = self.ids.lock();
        let fits = ids.len() < LOOKUPS_MAX;
        if fits {
            ids.insert(id);
        } else {
            lookup_failed(&self.engine, &self.to, id);
        }
        fits
    }

    fn end(&self, reply: ExchangeReply) {
        if !self.ids.lock().remove(&reply.id) {
            return;
        }
        let Some(found) = reply.lookup else {
            return lookup_failed(&self.engine, &self.to, reply.id);
        };
        let answer = PeerMessage::LookupAnswer(reply.id, presence::lookups(found));
        self.engine.post(Input::Received(self.to.clone(), answer));
    }

    fn fail_all(&self) {
        let ids = std::mem::take(&mut *self.ids.lock());
        for id in ids {
            lookup_failed(&self.engine, &self.to, id);
        }
    }
}

impl Drop for Lookups {
    fn drop(&mut self) {
        self.fail_all();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::{Command, channel};
    use tim_proto::peer::v1::LookupReply;

    #[test]
    fn every_lookup_ends_exactly_once() {
        let (engine, mut inputs) = channel(1, 1 << 20);
        let mut ended = || {
            let commands = std::iter::from_fn(|| inputs.0[0].try_recv().ok());
            let outcomes = commands.map(|command| match command {
                Command::Input(Input::Received(_, PeerMessage::LookupAnswer(id, _)), _) => (id, true),
                Command::Input(Input::SendFailed(_, PeerMessage::Lookup(id, ..)), _) => (id, false),
                other => panic!("{other:?}"),
            });
            outcomes.collect::<Vec<_>>()
        };
        let lookups = Lookups::new(engine, NodeName::new("n1").unwrap());
        let limit = LOOKUPS_MAX as u64;
        assert!((0..limit).all(|id| lookups.begin(id)));
        assert!(!lookups.begin(limit));
        assert_eq!(ended(), [(limit, false)]);

        for (id, is_found) in [(0, true), (0, true), (1, false), (limit, true)] {
            let lookup = is_found.then(LookupReply::default);
            lookups.end(ExchangeReply { id, lookup });
        }
        assert_eq!(ended(), [(0, true), (1, false)]);

        drop(lookups);
        assert_eq!(ended(), (2..limit).map(|id| (id, false)).collect::<Vec<_>>());
    }
}
