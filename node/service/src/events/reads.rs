//! Sends the queued `read` events. A batch needs one presence lookup, and no statement while the memberships are cached.

use super::{COALESCE_FOR, Events, SMALL_ROOM_MEMBERS_MAX, TIMEOUT, event_of, in_room, relay_to, with_peer};
use crate::chat::Chat;
use crate::error::Error;
use futures::StreamExt as _;
use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use tim_core::id::{AccountId, ConversationId, Mid};
use tim_core::inbox::shares_receipts;
use tim_node_runtime::change_feed::Changes;
use tim_node_runtime::{Runtime, Sessions};
use tim_wire::complete::{TimEvent, event};

/// Conversations whose members are loaded concurrently.
const CONCURRENCY: usize = 32;
/// Conversations per presence lookup.
const CONVERSATIONS_PER_LOOKUP: usize = 256;

type Read = ((AccountId, Chat), Mid);

/// The events of one conversation.
struct Addressed {
    reads: Vec<Read>,
    /// The accounts that see each other's positions, sorted. Any other reader sees only its own.
    sharing: Arc<[AccountId]>,
}

/// Never returns.
pub(super) async fn send_events(events: &Events) {
    let runtime = &events.runtime;
    loop {
        let mut conversations: HashMap<ConversationId, Vec<Read>> = HashMap::new();
        for ((reader, chat), mid) in events.reads.take().await {
            let reads = conversations.entry(chat.conversation(&reader)).or_default();
            reads.push(((reader, chat), mid));
        }
        let changes = runtime.changes().await;
        let mut conversations = conversations.into_iter();
        while conversations.len() > 0 {
            let some = Vec::from_iter(conversations.by_ref().take(CONVERSATIONS_PER_LOOKUP));
            let load = |(id, reads)| Box::pin(with_recipients(runtime, changes, id, reads));
            let batch: Vec<_> = futures::stream::iter(some)
                .map(load)
                .buffer_unordered(CONCURRENCY)
                .collect()
                .await;
            let batch: Vec<Addressed> = batch.into_iter().flatten().collect();
            let accounts: HashSet<&AccountId> = batch.iter().flat_map(Addressed::accounts).collect();
            let sessions = runtime
                .look_up_shared(accounts.into_iter().cloned().collect())
                .await;
            batch
                .iter()
                .for_each(|addressed| addressed.send(runtime, &sessions));
        }
        tokio::time::sleep(COALESCE_FOR).await;
    }
}

async fn with_recipients(
    runtime: &Runtime,
    changes: Changes<'_>,
    id: ConversationId,
    reads: Vec<Read>,
) -> Option<Addressed> {
    let ((reader, chat), _) = reads.first()?;
    // Database errors are reported where they occur.
    let sharing = tokio::time::timeout(TIMEOUT, sharing(runtime, changes, id, (reader, chat))).await;
    let sharing = sharing.ok().and_then(Result::ok);
    let outcome = if sharing.is_some() { "sent" } else { "failed" };
    runtime
        .metrics
        .client_events(reads.len() as u64, event::READ, outcome);
    Some(Addressed {
        reads,
        sharing: sharing.flatten()?,
    })
}

/// Returns [`Addressed::sharing`], or `None` if the room does not exist.
async fn sharing(
    runtime: &Runtime,
    changes: Changes<'_>,
    id: ConversationId,
    (reader, chat): (&AccountId, &Chat),
) -> Result<Option<Arc<[AccountId]>>, Error> {
    let state = runtime.databases.membership(changes, id).await?;
    Ok(match (chat, state.room) {
        (Chat::Peer(peer), _) if peer != reader && shares_receipts(state.relations) => {
            Some([reader.min(peer).clone(), reader.max(peer).clone()].into())
        }
        (Chat::Room(_), None) => None,
        (Chat::Room(_), Some(room)) if room.members <= SMALL_ROOM_MEMBERS_MAX => {
            Some(runtime.databases.members(changes, &room.id).await?)
        }
        (Chat::Peer(_) | Chat::Room(_), _) => Some(Arc::default()),
    })
}

impl Addressed {
    fn accounts(&self) -> impl Iterator<Item = &AccountId> {
        self.reads
            .iter()
            .map(|((reader, _), _)| reader)
            .chain(&*self.sharing)
    }

    fn send(&self, runtime: &Runtime, sessions: &Sessions) {
        for ((reader, chat), mid) in &self.reads {
            let event = TimEvent {
                mid: Some(mid.0.cast_signed()),
                ..event_of(event::READ, Some(reader))
            };
            let is_shared = self.sharing.binary_search(reader).is_ok();
            match chat {
                Chat::Peer(peer) => {
                    if is_shared {
                        relay_to(runtime, sessions, [peer], &with_peer(&event, reader));
                    }
                    relay_to(runtime, sessions, [reader], &with_peer(&event, peer));
                }
                Chat::Room(room) if is_shared => {
                    relay_to(runtime, sessions, &*self.sharing, &in_room(event, room))
                }
                Chat::Room(room) => relay_to(runtime, sessions, [reader], &in_room(event, room)),
            }
        }
    }
}
