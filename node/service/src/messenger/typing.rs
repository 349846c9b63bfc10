//! The `typing` operation and its event.

use super::events::{ROOM_MEMBERS_MAX, event_of, in_room, relay_event, send_event, with_peer};
use super::operation::{Declaration, Handler, Reply, declare};
use crate::chat::Chat;
use crate::error::Error;
use crate::principal::Principal;
use crate::service::Service;
use tim_core::id::{AccountId, SessionId};
use tim_wire::extension::{TimResponse, event, op};

pub(super) struct Request(Chat);

impl Handler for Request {
    const OPERATIONS: &[Declaration<Self>] = &[declare(op::TYPING, |fields| fields.chat().map(Self))];

    async fn run(self, service: &Service, principal: &Principal, _: usize) -> Reply {
        service.typing(principal, &self.0).await?;
        Ok(TimResponse::default())
    }
}

impl Service {
    /// Notifies the other members that the caller is typing. A repeat within 2 s has no effect.
    async fn typing(&self, principal: &Principal, chat: &Chat) -> Result<(), Error> {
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
            Chat::Peer(peer) => send_event(&self.runtime, vec![peer.clone()], &with_peer(&event, me)).await,
            Chat::Room(room) => {
                let members = self.writable_room(room, me).await?.members;
                if members > ROOM_MEMBERS_MAX {
                    self.events.typists.insert(key, ());
                    return Ok(());
                }
                let audience = self.audiences.of(&self.runtime, room, members).await?;
                let own = self.runtime.look_up(me).await;
                let own: Vec<SessionId> = own.iter().map(|entry| entry.origin_id()).collect();
                relay_event(&self.runtime, &audience.sessions, &own, &in_room(event, room));
            }
        }
        self.events.typists.insert(key, ());
        self.runtime.metrics.client_events(1, event::TYPING, "sent");
        Ok(())
    }
}
