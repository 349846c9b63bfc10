//! Sends `typing` events, at a limited rate.

use super::{Events, ROOM_MEMBERS_MAX, event_of, in_room, with_peer};
use crate::chat::Chat;
use crate::error::Error;
use crate::principal::Principal;
use crate::send::audience::SMALL_ROOM_MEMBERS_MAX;
use std::sync::Arc;
use std::time::Duration;
use tim_core::id::{AccountId, SessionId};
use tim_node_runtime::clock;
use tim_node_runtime::session::{Outgoing, Recipients, Relayed, TypingRequest};
use tim_wire::extension::event;
use tim_wire::{Encoding, WireStruct as _};

/// A node sends at most one `typing` event per account and conversation in this time.
pub(super) const TYPING_INTERVAL: Duration = Duration::from_secs(2);
pub(super) const TYPISTS_MAX: u64 = 100_000;

impl Events {
    /// Notifies the other members that the caller is typing. A repeat within 2 s has no effect.
    pub(crate) async fn typing(&self, principal: &Principal, chat: &Chat) -> Result<(), Error> {
        let me = &principal.account;
        self.runtime.databases.pacer.count(me);
        if self.typists.contains_key(&(me.clone(), chat.conversation(me))) {
            return Ok(());
        }
        match chat {
            Chat::Peer(peer) if peer == me => return Ok(()),
            Chat::Peer(_) => self.access.require_writable_in_cycle(principal, chat).await?,
            Chat::Room(_) => {}
        }
        if self.show_typing(me, chat, principal.typing.clone()).await? {
            self.addresses.signal_typing(me, chat).await?;
        }
        Ok(())
    }

    /// Notifies this cluster's sessions. In a direct conversation, the caller has checked that `me` may
    /// write. Returns false if a message or a repeat has overtaken the client's `request`.
    pub(crate) async fn show_typing(
        &self,
        me: &AccountId,
        chat: &Chat,
        request: Option<Arc<TypingRequest>>,
    ) -> Result<bool, Error> {
        let runtime = &self.runtime;
        let key = (me.clone(), chat.conversation(me));
        let at_ns = request
            .as_ref()
            .map_or_else(clock::wall_ns, |request| request.at_ns);
        let event = event_of(event::TYPING, Some(me));
        let (event, members, changes) = match chat {
            Chat::Peer(_) => (with_peer(event, me), 2, Default::default()),
            Chat::Room(room) => {
                let (found, changes) = self.access.writable_room_with_changes(room, me).await?;
                (in_room(event, room), found.members, changes)
            }
        };
        let is_repeat = request.is_some() && self.typists.contains_key(&key);
        let event = Outgoing {
            relayed: Arc::new(Relayed::Typing(event.encode_payload(Encoding::Thrift), at_ns)),
            is_hint: true,
            typing: request.map(|request| (request, key.1)),
        };
        if is_repeat || event.is_overtaken() {
            return Ok(false);
        }
        self.typists.insert(key, ());
        match chat {
            Chat::Peer(peer) => runtime.send_event([peer.clone()].into(), &event),
            Chat::Room(_) if members > ROOM_MEMBERS_MAX => return Ok(true),
            Chat::Room(room) if members <= SMALL_ROOM_MEMBERS_MAX => {
                let members = runtime.databases.members(changes, room).await?;
                runtime.send_event(
                    members.iter().filter(|member| *member != me).cloned().collect(),
                    &event,
                );
            }
            Chat::Room(room) if runtime.can_fan_out() => {
                runtime.relay_to_all_nodes(&Recipients::Room(room.clone(), me.clone()), &event);
            }
            Chat::Room(room) => {
                let audience = self.audiences.of(runtime, room, members).await?;
                let own = runtime.look_up(me).await;
                let own: Vec<SessionId> = own.iter().map(|entry| entry.origin_id()).collect();
                runtime.relay_outgoing(&audience.sessions, &own, &event);
            }
        }
        runtime.metrics.client_events(1, event::TYPING, "sent");
        Ok(!event.is_overtaken())
    }
}
