//! Sends `read` events. They need no statement while the memberships are cached.
//!
//! The positions of one commit share their events, and a busy recipient's node merges those further.

use super::{Events, event_of, in_room, outgoing, with_peer};
use crate::chat::Chat;
use crate::error::Error;
use crate::send::audience::SMALL_ROOM_MEMBERS_MAX;
use std::collections::HashMap;
use std::sync::Arc;
use tim_core::id::{AccountId, Mid};
use tim_core::inbox::shares_receipts;
use tim_node_runtime::Runtime;
use tim_node_runtime::change_feed::Changes;
use tim_wire::extension::{TimEvent, TimReceipt, event};

/// A queued read position.
#[derive(Debug, Default)]
pub(super) struct Position {
    mid: Mid,
    /// The accounts that may see it, including the reader.
    viewers: Arc<[AccountId]>,
}

impl Events {
    /// Queues a `read` event for those who may see the position. `changes` are those of the request that has
    /// moved it.
    #[crate::boxed]
    pub async fn notify_read(&self, changes: Changes<'_>, reader: &AccountId, chat: &Chat, mid: Mid) {
        let metrics = &self.runtime.metrics;
        // Database errors are reported where they occur.
        let Ok(viewers) = viewers(&self.runtime, changes, reader, chat).await else {
            return metrics.client_events(1, event::READ, "failed");
        };
        let advance = |queued: &mut Position| {
            if mid >= queued.mid {
                *queued = Position { mid, viewers };
            }
        };
        if self.reads.push((reader.clone(), chat.clone()), advance).is_none() {
            metrics.client_events(1, event::READ, "dropped");
        }
    }
}

async fn viewers(
    runtime: &Runtime,
    changes: Changes<'_>,
    reader: &AccountId,
    chat: &Chat,
) -> Result<Arc<[AccountId]>, Error> {
    let state = runtime
        .databases
        .membership(changes, chat.conversation(reader))
        .await?;
    match (chat, state.room) {
        (Chat::Peer(peer), _) if peer != reader && shares_receipts(state.relations) => {
            return Ok([peer.clone(), reader.clone()].into());
        }
        (Chat::Room(_), Some(room)) if room.members <= SMALL_ROOM_MEMBERS_MAX => {
            let members = runtime.databases.members(changes, &room.id).await?;
            if members.binary_search(reader).is_ok() {
                return Ok(members);
            }
        }
        _ => {}
    }
    Ok([reader.clone()].into())
}

/// Never returns.
pub(super) async fn send_events(events: &Events) {
    let runtime = &events.runtime;
    loop {
        let reads = events.reads.take().await;
        runtime
            .metrics
            .client_events(reads.len() as u64, event::READ, "sent");
        let mut rooms: HashMap<_, Vec<TimReceipt>> = HashMap::new();
        for ((reader, chat), Position { mid, viewers }) in reads {
            let receipt = TimReceipt {
                account: reader.as_str().to_owned(),
                mid: mid.0.cast_signed(),
            };
            match chat {
                Chat::Room(room) => rooms.entry((room, viewers)).or_default().push(receipt),
                Chat::Peer(peer) => {
                    let event = read_event(vec![receipt]);
                    for viewer in viewers.iter() {
                        let other = if *viewer == reader { &peer } else { &reader };
                        let event = with_peer(event.clone(), other);
                        runtime.send_event([viewer.clone()].into(), &outgoing(&event));
                    }
                }
            }
        }
        for ((room, viewers), receipts) in rooms {
            runtime.send_event(viewers, &outgoing(&in_room(read_event(receipts), &room)));
        }
        // The other requests of the same commit queue their positions meanwhile.
        tokio::task::yield_now().await;
    }
}

fn read_event(receipts: Vec<TimReceipt>) -> TimEvent {
    let mut event = event_of(event::READ, None);
    match <[TimReceipt; 1]>::try_from(receipts) {
        Ok([only]) => {
            event.account = Some(only.account);
            event.mid = Some(only.mid);
        }
        Err(several) => event.receipts = Some(several),
    }
    event
}
