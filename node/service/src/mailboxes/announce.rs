//! Announces changed mailboxes to every node, so that no registry has to know where a mailbox's reader is.

use super::Mailboxes;
use bytes::Bytes;
use futures::future::BoxFuture;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tim_core::id::NodeName;
use tim_core::mailbox::MailboxId;
use tim_node_runtime::Runtime;
use tim_node_runtime::coalescing::CoalescingQueue;
use tim_node_runtime::peers::caller;
use tim_proto::peer::v1::mailboxes_server::{self, MailboxesServer};
use tim_proto::peer::v1::{AnnounceMailboxesReply, AnnounceMailboxesRequest};
use tokio::task::{AbortHandle, JoinSet};
use tonic::{Request, Response, Status};

const CALL_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY: Duration = Duration::from_millis(500);

/// If a full queue drops an announcement, the subscribers' periodic check finds the change.
type Queue = CoalescingQueue<MailboxId, ()>;

pub(super) async fn run(mailboxes: &Mailboxes) {
    let (runtime, mut tasks) = (&mailboxes.runtime, JoinSet::new());
    let mut peers: HashMap<NodeName, (Arc<Queue>, AbortHandle)> = HashMap::new();
    loop {
        let changed = runtime.databases.mailbox_changes.take().await;
        mailboxes.subscribers.notify(changed.keys().copied());
        let view = runtime.view.load_full();
        for (_, (_, task)) in peers.extract_if(|node, _| !view.may_have_sessions(node)) {
            task.abort();
        }
        while tasks.try_join_next().is_some() {}
        for node in view.with_sessions().filter(|node| **node != runtime.name) {
            let (queue, _) = peers.entry(node.clone()).or_insert_with(|| {
                let queue = Arc::<Queue>::default();
                let task = tasks.spawn(send(Arc::clone(runtime), node.clone(), Arc::clone(&queue)));
                (queue, task)
            });
            for id in changed.keys() {
                queue.push(*id, |()| ());
            }
        }
    }
}

/// Sends a queue to one node, with one call at a time.
fn send(runtime: Arc<Runtime>, node: NodeName, queue: Arc<Queue>) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        loop {
            let changed = queue.take().await;
            let ids = changed.keys().map(|id| Bytes::copy_from_slice(&id.0)).collect();
            let call = async {
                let link = runtime.peers.links().link(&node).await.ok()?;
                link.mailboxes()
                    .announce(AnnounceMailboxesRequest { ids })
                    .await
                    .ok()
            };
            if let Ok(Some(_)) = tokio::time::timeout(CALL_TIMEOUT, Box::pin(call)).await {
                continue;
            }
            for id in changed.into_keys() {
                queue.push(id, |()| ());
            }
            tokio::time::sleep(RETRY).await;
            if !runtime.view.load().may_have_sessions(&node) {
                drop(queue.take().await);
            }
        }
    })
}

/// Receives the announcements of other nodes.
#[derive(Debug)]
pub struct Receiver(Arc<Mailboxes>);

/// Returns the service for the peer listener.
pub fn peer_service(mailboxes: &Arc<Mailboxes>) -> MailboxesServer<Receiver> {
    MailboxesServer::new(Receiver(Arc::clone(mailboxes)))
}

#[tim_macros::boxed_impl]
impl mailboxes_server::Mailboxes for Receiver {
    async fn announce(
        &self,
        request: Request<AnnounceMailboxesRequest>,
    ) -> Result<Response<AnnounceMailboxesReply>, Status> {
        caller(&request)?;
        let ids = request.get_ref().ids.iter();
        let ids = ids.filter_map(|id| id[..].try_into().ok().map(MailboxId));
        self.0.subscribers.notify(ids);
        Ok(Response::new(AnnounceMailboxesReply {}))
    }
}
