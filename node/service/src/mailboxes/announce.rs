//! Announces changed mailboxes to the nodes of their subscribers, which register with each mailbox's owner
//! node.
//!
//! Anything here may be lost, because the journal reveals the change too.

use super::Mailboxes;
use bytes::Bytes;
use futures::future::BoxFuture;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::Report;
use tim_core::backoff::Backoff;
use tim_core::id::NodeName;
use tim_core::mailbox::MailboxId;
use tim_core::placement;
use tim_core::view::View;
use tim_node_runtime::Runtime;
use tim_node_runtime::coalescing::CoalescingQueue;
use tim_node_runtime::peers::caller;
use tim_node_runtime::periodic::Periodic;
use tim_proto::peer::v1::mailboxes_server::{self, MailboxesServer};
use tim_proto::peer::v1::{AnnounceMailboxesReply, AnnounceMailboxesRequest};
use tokio::task::{AbortHandle, JoinSet};
use tonic::{Request, Response, Status};

const CALL_TIMEOUT: Duration = Duration::from_secs(5);
const BACKOFF: Backoff = Backoff::from_millis(500, 4_000);
/// How often the view is checked for new owners.
const VIEW_INTERVAL: Duration = Duration::from_secs(1);
/// The batch size and pause for registering with new owners.
const REGISTRATIONS_AT_ONCE: usize = 5_000;
const REGISTRATION_PAUSE: Duration = Duration::from_millis(500);

/// What one node has yet to learn about a mailbox.
#[derive(Debug, Default)]
struct Notice {
    /// A change, for its subscribers.
    wakes: bool,
    /// A change, for the owner.
    is_changed: bool,
    is_registered: Option<bool>,
}

type Queue = CoalescingQueue<MailboxId, Notice>;

/// The queue and the sending task of each peer.
#[derive(Debug, Default)]
pub(super) struct SendQueues {
    peers: HashMap<NodeName, (Arc<Queue>, AbortHandle)>,
    tasks: JoinSet<()>,
}

fn owner<'a>(id: &MailboxId, view: &'a View) -> Option<&'a NodeName> {
    placement::best(&id.0, view).map(|node| &node.name)
}

pub(super) async fn run(mailboxes: &Arc<Mailboxes>) {
    let weak = Arc::downgrade(mailboxes);
    mailboxes.runtime.journal.listen(move |_, update| {
        if let Some(mailboxes) = weak.upgrade() {
            mailboxes.subscribers.repair(update);
        }
    });
    tokio::join!(
        mailboxes.announce_changes(),
        mailboxes.register(),
        mailboxes.follow_view()
    );
}

impl Mailboxes {
    fn queue(&self, node: &NodeName, id: MailboxId, update: impl FnOnce(&mut Notice)) {
        let mut queues = self.send_queues.lock();
        let SendQueues { peers, tasks } = &mut *queues;
        let (queue, _) = peers.entry(node.clone()).or_insert_with(|| {
            let queue = Arc::<Queue>::default();
            let task = tasks.spawn(send(Arc::clone(&self.runtime), node.clone(), Arc::clone(&queue)));
            (queue, task)
        });
        queue.push(id, update);
    }

    /// Passes a change on to the registered nodes, except the one that has made it.
    fn forward(&self, id: MailboxId, from: &NodeName) {
        let nodes = self.readers.lock().of(&id);
        for node in nodes.iter().filter(|node| *node != from) {
            self.queue(node, id, |notice| notice.wakes = true);
        }
    }

    async fn announce_changes(&self) {
        let runtime = &self.runtime;
        loop {
            let changed = runtime.databases.mailbox_changes.take().await;
            let view = runtime.view.load_full();
            for id in changed.into_keys() {
                self.subscribers.notify(id);
                match owner(&id, &view) {
                    Some(owner) if *owner == runtime.name => self.forward(id, owner),
                    Some(owner) => self.queue(owner, id, |notice| notice.is_changed = true),
                    // No node serves, but draining ones may have subscribers.
                    None => {
                        for node in view.with_sessions().filter(|node| **node != runtime.name) {
                            self.queue(node, id, |notice| notice.wakes = true);
                        }
                    }
                }
            }
        }
    }

    async fn register(&self) {
        let runtime = &self.runtime;
        loop {
            let ids = self.subscribers.registrations.take().await;
            let view = runtime.view.load_full();
            for id in ids.into_keys() {
                if let Some(owner) = owner(&id, &view).filter(|owner| **owner != runtime.name) {
                    let is_registered = Some(self.subscribers.contains(id));
                    self.queue(owner, id, |notice| notice.is_registered = is_registered);
                }
            }
        }
    }

    async fn follow_view(&self) {
        let empty = Arc::new(View::new(Vec::new()));
        Periodic::new(&self.runtime.health, "mailbox owners", VIEW_INTERVAL)
            .delayed()
            .run_with(empty, |previous, _| self.apply_view(previous))
            .await;
    }

    /// Forgets the nodes that have left, and registers with new owners.
    #[crate::boxed]
    async fn apply_view(&self, previous: &mut Arc<View>) -> Result<(), Report> {
        let runtime = &self.runtime;
        let view = runtime.view.load_full();
        self.send_queues.lock().retain(&view);
        if Arc::ptr_eq(&view, previous) {
            return Ok(());
        }
        self.readers
            .lock()
            .retain(|id, node| view.may_have_sessions(node) && owner(id, &view) == Some(&runtime.name));
        let mut moved = self.subscribers.mailboxes();
        // This also compares the boot generations, because a restarted owner has lost its registrations.
        moved.retain(|id| placement::best(&id.0, &view) != placement::best(&id.0, previous));
        for ids in moved.chunks(REGISTRATIONS_AT_ONCE) {
            for id in ids {
                self.subscribers.register(*id);
            }
            tokio::time::sleep(REGISTRATION_PAUSE).await;
        }
        *previous = view;
        Ok(())
    }
}

impl SendQueues {
    fn retain(&mut self, view: &View) {
        for (_, (_, task)) in self.peers.extract_if(|node, _| !view.may_have_sessions(node)) {
            task.abort();
        }
        while self.tasks.try_join_next().is_some() {}
    }
}

fn encode(notices: &HashMap<MailboxId, Notice>) -> AnnounceMailboxesRequest {
    let ids = |is_wanted: fn(&Notice) -> bool| {
        let wanted = notices.iter().filter(|(_, notice)| is_wanted(notice));
        wanted.map(|(id, _)| Bytes::copy_from_slice(&id.0)).collect()
    };
    AnnounceMailboxesRequest {
        ids: ids(|notice| notice.wakes),
        changed: ids(|notice| notice.is_changed),
        registered: ids(|notice| notice.is_registered == Some(true)),
        unregistered: ids(|notice| notice.is_registered == Some(false)),
    }
}

fn decode(ids: &[Bytes]) -> impl Iterator<Item = MailboxId> {
    ids.iter().filter_map(|id| id[..].try_into().ok().map(MailboxId))
}

/// Sends a queue to one node.
fn send(runtime: Arc<Runtime>, node: NodeName, queue: Arc<Queue>) -> BoxFuture<'static, ()> {
    Box::pin(carry(queue, move |request| {
        let links = runtime.peers.links().clone();
        let node = node.clone();
        Box::pin(async move {
            let link = links.link(&node).await.ok()?;
            link.mailboxes().announce(request).await.ok().map(drop)
        })
    }))
}

/// Makes one call at a time. The notices of a failed one are merged with newer ones, and sent again.
async fn carry(
    queue: Arc<Queue>,
    mut call: impl FnMut(AnnounceMailboxesRequest) -> BoxFuture<'static, Option<()>>,
) {
    let mut retries = BACKOFF.retries();
    loop {
        let notices = queue.take().await;
        if let Ok(Some(())) = tokio::time::timeout(CALL_TIMEOUT, call(encode(&notices))).await {
            retries.reset();
            continue;
        }
        for (id, failed) in notices {
            queue.push(id, |newer| {
                newer.wakes |= failed.wakes;
                newer.is_changed |= failed.is_changed;
                newer.is_registered = newer.is_registered.or(failed.is_registered);
            });
        }
        tokio::time::sleep(retries.next_delay()).await;
    }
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
        let mailboxes = &self.0;
        let from = caller(&request)?;
        let request = request.get_ref();
        for (ids, is_registered) in [(&request.registered, true), (&request.unregistered, false)] {
            for id in decode(ids) {
                mailboxes.readers.lock().set(id, &from, is_registered);
            }
        }
        for id in decode(&request.changed) {
            mailboxes.subscribers.notify(id);
            mailboxes.forward(id, &from);
        }
        for id in decode(&request.ids) {
            if !mailboxes.subscribers.notify(id) {
                // The owner has a stale entry.
                mailboxes.subscribers.register(id);
            }
        }
        Ok(Response::new(AnnounceMailboxesReply {}))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn failed_notices_are_resent_with_backoff() {
        let queue = Arc::<Queue>::default();
        queue.push(MailboxId([1; 32]), |notice| notice.wakes = true);
        let mut sent = Vec::new();
        let carried = carry(queue, |request| {
            sent.push(request.ids.len());
            Box::pin(std::future::ready(None))
        });
        tokio::time::timeout(Duration::from_secs(10), carried)
            .await
            .unwrap_err();
        assert_eq!(sent, [1; 5]);
    }
}
