//! The delivery of transient events to sessions that opted in, and the `changed` event that all features
//! share.
//!
//! They are best effort. `changed` and `read` wait in bounded queues that keep one item per conversation, and
//! a client recovers a lost one with its next sync.

mod reads;
mod typing;

use crate::access::AccessControl;
use crate::chat::Chat;
use crate::error::Error;
use crate::network::Addresses;
use crate::send::audience::Audiences;
use futures::StreamExt as _;
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;
use tim_core::change::{Change, Scope};
use tim_core::conversation::{Room, Standing};
use tim_core::id::{AccountId, ConversationId, RoomId, SessionId};
use tim_node_runtime::Runtime;
use tim_node_runtime::coalescing::CoalescingQueue;
use tim_node_runtime::expiring::ExpiringCache;
use tim_node_runtime::session::{Outgoing, Relayed};
use tim_wire::extension::{TimEvent, event};
use tim_wire::{Encoding, WireStruct as _};
use typing::{TYPING_INTERVAL, TYPISTS_MAX};

/// In larger rooms, `typing` is not sent and `changed` goes only to the leaders and the affected accounts.
const ROOM_MEMBERS_MAX: u32 = 1_000;
/// The pause after each batch, in which further events coalesce.
const COALESCE_FOR: Duration = Duration::from_millis(100);
/// Conversations per queue whose recipients are loaded concurrently, and the time allowed for one.
const CONCURRENCY: usize = 8;
const TIMEOUT: Duration = Duration::from_secs(3);

fn event_of(kind: &str, account: Option<&AccountId>) -> TimEvent {
    TimEvent {
        kind: kind.to_owned(),
        account: account.map(|account| account.as_str().to_owned()),
        ..TimEvent::default()
    }
}

fn with_peer(event: TimEvent, peer: &AccountId) -> TimEvent {
    TimEvent {
        peer: Some(peer.as_str().to_owned()),
        ..event
    }
}

fn in_room(event: TimEvent, room: &RoomId) -> TimEvent {
    TimEvent {
        room: Some(room.as_str().to_owned()),
        ..event
    }
}

/// The events that this node has yet to send, or has just sent.
#[derive(Debug)]
pub struct Events {
    runtime: Arc<Runtime>,
    access: Arc<AccessControl>,
    addresses: Arc<Addresses>,
    audiences: Arc<Audiences>,
    reads: CoalescingQueue<(AccountId, Chat), reads::Position>,
    typists: ExpiringCache<(AccountId, ConversationId), ()>,
}

impl Events {
    pub(crate) fn new(
        runtime: &Arc<Runtime>,
        access: &Arc<AccessControl>,
        addresses: &Arc<Addresses>,
        audiences: &Arc<Audiences>,
    ) -> Self {
        Self {
            runtime: Arc::clone(runtime),
            access: Arc::clone(access),
            addresses: Arc::clone(addresses),
            audiences: Arc::clone(audiences),
            reads: CoalescingQueue::default(),
            typists: ExpiringCache::new(TYPISTS_MAX, TYPING_INTERVAL),
        }
    }

    /// Sends the queued events. Never returns.
    #[crate::boxed]
    pub(crate) async fn run(&self) {
        tokio::select! {
            () = send_changed(&self.runtime) => {}
            () = send_pins(&self.runtime) => {}
            () = reads::send_events(self) => {}
        }
    }

    /// Sends a `keys` event to the account's other sessions.
    #[crate::boxed]
    pub(crate) async fn notify_keys_change(&self, account: &AccountId, writer: Option<SessionId>) {
        let sessions = self.runtime.look_up(account).await;
        let event = outgoing(&event_of(event::KEYS, None));
        self.runtime
            .relay_outgoing(&sessions.into_iter().collect(), writer.as_slice(), &event);
    }

    /// Queues a `changed` event for one account's sessions.
    pub fn notify_own_change(&self, account: &AccountId, chat: &Chat) {
        let parties = match chat {
            Chat::Peer(peer) => Some([account.clone(), peer.clone()]),
            Chat::Room(_) => None,
        };
        let change = Change {
            parties,
            affected: BTreeSet::from([account.clone()]),
            scope: Scope::Affected,
        };
        self.runtime
            .databases
            .queue_change(chat.conversation(account), change);
    }
}

/// Sends the queued `changed` events. Never returns.
async fn send_changed(runtime: &Arc<Runtime>) {
    loop {
        send_changes(runtime, event::CHANGED, runtime.databases.changes.take().await).await;
        let dropped = runtime.databases.take_dropped_changes();
        if dropped > 0 {
            runtime.metrics.client_events(dropped, event::CHANGED, "dropped");
        }
        tokio::time::sleep(COALESCE_FOR).await;
    }
}

/// Sends the `pins` events that commits have queued. Never returns.
async fn send_pins(runtime: &Arc<Runtime>) {
    loop {
        send_changes(runtime, event::PINS, runtime.databases.pin_changes.take().await).await;
        tokio::time::sleep(COALESCE_FOR).await;
    }
}

/// Sends an event of this `kind` for each changed conversation.
async fn send_changes(runtime: &Arc<Runtime>, kind: &'static str, batch: HashMap<ConversationId, Change>) {
    let send = |(id, change)| attempt(runtime, kind, send_change(runtime, kind, id, change));
    let batch = futures::stream::iter(batch);
    batch.for_each_concurrent(CONCURRENCY, send).await;
}

/// Sends one event within the time limit, and counts the outcome.
async fn attempt(runtime: &Runtime, kind: &'static str, send: impl Future<Output = Result<(), Error>>) {
    // Database errors are reported where they occur.
    let outcome = match tokio::time::timeout(TIMEOUT, send).await {
        Ok(Ok(())) => "sent",
        Ok(Err(_)) | Err(_) => "failed",
    };
    runtime.metrics.client_events(1, kind, outcome);
}

#[crate::boxed]
async fn send_change(
    runtime: &Arc<Runtime>,
    kind: &str,
    conversation: ConversationId,
    change: Change,
) -> Result<(), Error> {
    let event = event_of(kind, None);
    let mut recipients = change.affected;
    if let Some([one, other]) = &change.parties {
        if runtime.config.tenants.enabled && runtime.tenant_of(one).await? != runtime.tenant_of(other).await?
        {
            return Ok(());
        }
        for account in recipients {
            let peer = if account == *one { other } else { one };
            runtime.send_event([account].into(), &outgoing(&with_peer(event.clone(), peer)));
        }
        return Ok(());
    }
    let state = runtime.databases.conversation_state(&conversation).await?;
    let Some(room) = state.room else {
        return Ok(());
    };
    if change.scope >= Scope::Leaders {
        let leaders = room.managers.iter().chain([&room.founder]);
        recipients.extend(leaders.filter(|leader| !leader.is_reserved()).cloned());
    }
    if change.scope == Scope::Members {
        recipients.extend(members_up_to(runtime, &room, ROOM_MEMBERS_MAX).await?);
    }
    let recipients = recipients.into_iter().collect();
    let recipients = runtime
        .databases
        .active_in_room(&conversation, recipients)
        .await?;
    runtime.send_event(recipients.into(), &outgoing(&in_room(event, &room.id)));
    Ok(())
}

/// Returns a room's members, or none if it has more than `members_max`.
async fn members_up_to(runtime: &Runtime, room: &Room, members_max: u32) -> Result<Vec<AccountId>, Error> {
    if room.members > members_max {
        return Ok(Vec::new());
    }
    let members = runtime.databases.room_accounts(&room.id, &[Standing::MEMBER]);
    Ok(members.await?)
}

fn outgoing(event: &TimEvent) -> Outgoing {
    Outgoing {
        relayed: Arc::new(Relayed::Event(event.encode_payload(Encoding::Thrift))),
        is_hint: event.kind == event::READ,
        typing: None,
    }
}
