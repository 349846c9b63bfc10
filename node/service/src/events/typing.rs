//! Sends `typing` events, at a limited rate.

use super::{
    Events, ROOM_MEMBERS_MAX, SMALL_ROOM_MEMBERS_MAX, event_of, in_room, relay_event, relay_to, with_peer,
};
use crate::chat::Chat;
use crate::error::Error;
use crate::principal::Principal;
use std::time::Duration;
use tim_core::id::{AccountId, SessionId};
use tim_wire::complete::event;

/// A node sends at most one `typing` event per account and conversation in this time.
pub(super) const TYPING_INTERVAL: Duration = Duration::from_secs(2);
pub(super) const TYPISTS_MAX: u64 = 100_000;

impl Events {
    /// Notifies the other members that the caller is typing. A repeat within 2 s has no effect.
    pub(crate) async fn typing(&self, principal: &Principal, chat: &Chat) -> Result<(), Error> {
        let me = &principal.account;
        self.runtime.databases.request_load.count(me);
        if self.typists.contains_key(&(me.clone(), chat.conversation(me))) {
            return Ok(());
        }
        match chat {
            Chat::Peer(peer) if peer == me => return Ok(()),
            Chat::Peer(_) => self.access.require_writable(principal, chat).await?,
            Chat::Room(_) => {}
        }
        self.show_typing(me, chat).await?;
        Box::pin(self.addresses.signal_typing(me, chat)).await
    }

    /// Notifies this cluster's sessions. In a direct conversation, the caller has checked that `me` may write.
    pub(crate) async fn show_typing(&self, me: &AccountId, chat: &Chat) -> Result<(), Error> {
        let key = (me.clone(), chat.conversation(me));
        let event = event_of(event::TYPING, Some(me));
        let runtime = &self.runtime;
        match chat {
            Chat::Peer(peer) => {
                let sessions = runtime.look_up_shared(vec![peer.clone()]).await;
                relay_to(runtime, &sessions, [peer], &with_peer(&event, me));
            }
            Chat::Room(room) => {
                let (found, changes) = self.access.writable_room_with_changes(room, me).await?;
                let event = in_room(event, room);
                if found.members > ROOM_MEMBERS_MAX {
                    self.typists.insert(key, ());
                    return Ok(());
                } else if found.members > SMALL_ROOM_MEMBERS_MAX {
                    let audience = self.audiences.of(runtime, room, found.members).await?;
                    let own = runtime.look_up(me).await;
                    let own: Vec<SessionId> = own.iter().map(|entry| entry.origin_id()).collect();
                    relay_event(runtime, &audience.sessions, &own, &event);
                } else {
                    let members = runtime.databases.members(changes, room).await?;
                    let sessions = runtime.look_up_shared(members.to_vec()).await;
                    relay_to(
                        runtime,
                        &sessions,
                        members.iter().filter(|member| *member != me),
                        &event,
                    );
                }
            }
        }
        self.typists.insert(key, ());
        self.runtime.metrics.client_events(1, event::TYPING, "sent");
        Ok(())
    }
}
