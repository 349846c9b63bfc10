//! Transient events for sessions that opted in: `changed`, `pins`, `read` and `typing`.
//!
//! They are best effort. `changed` and `read` wait in bounded queues that keep one item per conversation, and a client
//! recovers a lost one with its next sync.

use super::Chat;
use crate::error::Error;
use crate::principal::Principal;
use crate::service::Service;
use futures::StreamExt as _;
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;
use tim_core::change::{Change, Scope};
use tim_core::conversation::{Relation, Room, Side, Standing};
use tim_core::id::{AccountId, ConversationId, Mid, RoomId, SessionId};
use tim_node_runtime::session::{Relayed, Whereabouts};
use tim_wire::extension::{TimEvent, event};
use tim_wire::{Encoding, WireStruct as _};

/// In larger rooms, `typing` is not sent and `changed` goes only to the leaders and the affected accounts.
const ROOM_MEMBERS_MAX: u32 = 1_000;
/// In larger rooms, `read` goes only to the reader.
const READ_ROOM_MEMBERS_MAX: u32 = 100;
/// The pause after each batch, in which further events coalesce.
const COALESCE_FOR: Duration = Duration::from_millis(100);
/// Conversations per queue whose recipients are looked up concurrently, and the time allowed for one.
const CONCURRENCY: usize = 8;
const TIMEOUT: Duration = Duration::from_secs(3);

fn event_of(kind: &str, account: Option<&AccountId>) -> TimEvent {
    TimEvent {
        kind: kind.to_owned(),
        account: account.map(|account| account.as_str().to_owned()),
        ..TimEvent::default()
    }
}

fn with_peer(event: &TimEvent, peer: &AccountId) -> TimEvent {
    TimEvent {
        peer: Some(peer.as_str().to_owned()),
        ..event.clone()
    }
}

fn in_room(event: TimEvent, room: &RoomId) -> TimEvent {
    TimEvent {
        room: Some(room.as_str().to_owned()),
        ..event
    }
}

/// Sends the queued events until the process ends.
#[crate::boxed]
pub async fn run(service: Arc<Service>) {
    let (service, databases) = (&*service, &service.runtime.databases);
    let send_changes = |kind: &'static str, batch: HashMap<ConversationId, Change>| {
        let send = move |(conversation, change)| {
            service.attempt(kind, Box::pin(service.send_change(kind, conversation, change)))
        };
        futures::stream::iter(batch).for_each_concurrent(CONCURRENCY, send)
    };
    let changes = async {
        loop {
            send_changes(event::CHANGED, databases.changes.take().await).await;
            let dropped = databases.take_dropped_changes();
            if dropped > 0 {
                let metrics = &service.runtime.metrics;
                metrics.client_events(dropped, event::CHANGED, "dropped");
            }
            tokio::time::sleep(COALESCE_FOR).await;
        }
    };
    let pins = async {
        loop {
            send_changes(event::PINS, databases.pin_changes.take().await).await;
            tokio::time::sleep(COALESCE_FOR).await;
        }
    };
    let reads = async {
        loop {
            let batch = futures::stream::iter(service.events.reads.take().await);
            let send = |((reader, chat), mid)| {
                service.attempt(event::READ, Box::pin(service.send_read(reader, chat, mid)))
            };
            batch.for_each_concurrent(CONCURRENCY, send).await;
            tokio::time::sleep(COALESCE_FOR).await;
        }
    };
    tokio::select! {
        () = changes => {}
        () = pins => {}
        () = reads => {}
    }
}

impl Service {
    /// Notifies the other members that the caller is typing. A repeat within 2 s has no effect.
    pub async fn typing(&self, principal: &Principal, chat: &Chat) -> Result<(), Error> {
        let me = &principal.account;
        if self
            .events
            .typists
            .contains_key(&(me.clone(), chat.conversation(me)))
        {
            return Ok(());
        }
        match chat {
            Chat::Peer(peer) if peer == me => return Ok(()),
            Chat::Peer(_) => self.require_writable(principal, chat).await?,
            Chat::Room(_) => {}
        }
        self.show_typing(me, chat).await?;
        Box::pin(self.signal_typing(me, chat)).await
    }

    /// Notifies this cluster's sessions. In a direct conversation, the caller has checked that `me` may write.
    pub(crate) async fn show_typing(&self, me: &AccountId, chat: &Chat) -> Result<(), Error> {
        let key = (me.clone(), chat.conversation(me));
        let event = event_of(event::TYPING, Some(me));
        match chat {
            Chat::Peer(peer) => self.send_event(vec![peer.clone()], &with_peer(&event, me)).await,
            Chat::Room(room) => {
                let members = self.writable_room(room, me).await?.members;
                if members > ROOM_MEMBERS_MAX {
                    self.events.typists.insert(key, ());
                    return Ok(());
                }
                let audience = self.audiences.of(&self.runtime, room, members).await?;
                let own = self.runtime.look_up(me).await;
                let own: Vec<SessionId> = own.iter().map(|entry| entry.origin_id()).collect();
                self.relay_event(&audience.sessions, &own, &in_room(event, room));
            }
        }
        self.events.typists.insert(key, ());
        self.runtime.metrics.client_events(1, event::TYPING, "sent");
        Ok(())
    }

    /// Queues a `read` event for the reader's sessions and for those who may see its read position.
    pub fn notify_read(&self, reader: &AccountId, chat: &Chat, mid: Mid) {
        let advance = |queued: &mut Mid| *queued = mid.max(*queued);
        if self
            .events
            .reads
            .push((reader.clone(), chat.clone()), advance)
            .is_none()
        {
            self.runtime.metrics.client_events(1, event::READ, "dropped");
        }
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

    async fn attempt(&self, kind: &'static str, send: impl Future<Output = Result<(), Error>>) {
        // Database errors are reported where they occur.
        let outcome = match tokio::time::timeout(TIMEOUT, send).await {
            Ok(Ok(())) => "sent",
            Ok(Err(_)) | Err(_) => "failed",
        };
        self.runtime.metrics.client_events(1, kind, outcome);
    }

    async fn send_change(
        &self,
        kind: &str,
        conversation: ConversationId,
        change: Change,
    ) -> Result<(), Error> {
        let (event, mut recipients) = (event_of(kind, None), change.affected);
        if let Some([one, other]) = &change.parties {
            for account in recipients {
                let peer = if account == *one { other } else { one };
                self.send_event(vec![account], &with_peer(&event, peer)).await;
            }
            return Ok(());
        }
        let state = self.runtime.databases.conversation_state(&conversation).await?;
        let Some(room) = state.room else {
            return Ok(());
        };
        if change.scope >= Scope::Leaders {
            let leaders = room.managers.iter().chain([&room.founder]);
            recipients.extend(leaders.filter(|leader| !leader.is_reserved()).cloned());
        }
        if change.scope == Scope::Members {
            recipients.extend(self.members_up_to(&room, ROOM_MEMBERS_MAX).await?);
        }
        self.send_event(recipients.into_iter().collect(), &in_room(event, &room.id))
            .await;
        Ok(())
    }

    async fn send_read(&self, reader: AccountId, chat: Chat, mid: Mid) -> Result<(), Error> {
        let event = TimEvent {
            mid: Some(mid.0.cast_signed()),
            ..event_of(event::READ, Some(&reader))
        };
        let databases = &self.runtime.databases;
        let state = databases.conversation_state(&chat.conversation(&reader)).await?;
        match (chat, state.room) {
            (Chat::Peer(peer), _) => {
                let is_blocked = |side| state.relations.get(side) == Relation::Blocked;
                if peer != reader && !is_blocked(Side::Smaller) && !is_blocked(Side::Larger) {
                    self.send_event(vec![peer.clone()], &with_peer(&event, &reader))
                        .await;
                }
                self.send_event(vec![reader], &with_peer(&event, &peer)).await;
            }
            (Chat::Room(_), Some(room)) => {
                let mut recipients = self.members_up_to(&room, READ_ROOM_MEMBERS_MAX).await?;
                if !recipients.contains(&reader) {
                    recipients = vec![reader];
                }
                self.send_event(recipients, &in_room(event, &room.id)).await;
            }
            (Chat::Room(_), None) => {}
        }
        Ok(())
    }

    /// Returns a room's members, or none if it has more than `members_max`.
    async fn members_up_to(&self, room: &Room, members_max: u32) -> Result<Vec<AccountId>, Error> {
        if room.members > members_max {
            return Ok(Vec::new());
        }
        let members = self
            .runtime
            .databases
            .room_accounts(&room.id, &[Standing::MEMBER]);
        Ok(Box::pin(members).await?)
    }

    async fn send_event(&self, accounts: Vec<AccountId>, event: &TimEvent) {
        let found = Box::pin(self.runtime.look_up_all(accounts)).await;
        let sessions = found.into_iter().flat_map(|(_, sessions)| sessions).collect();
        self.relay_event(&sessions, &[], event);
    }

    fn relay_event(&self, to: &Whereabouts, without: &[SessionId], event: &TimEvent) {
        let relayed = Relayed::Event(event.encode_payload(Encoding::Thrift));
        self.runtime.relay(to, without, &Arc::new(relayed));
    }
}
