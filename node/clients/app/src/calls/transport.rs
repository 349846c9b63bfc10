//! Carries signals as messages, and fetches the STUN and TURN servers.

use std::sync::Arc;

use tim_client::encryption::{Content, Kind, Protection as ClientProtection};
use tim_client::messenger::Chat;
use tim_client::wire::TimMessage;
use tim_client::wire::extension::{TimIce, TimRequest, message as keys, op};
use tim_client::wire::structs::operation::NORMAL;
use tokio::sync::{Mutex, broadcast};

use super::signal::Signal;
use crate::connection::Link;
use crate::state::State;
use crate::timeline_state::{Input, Message};
use crate::{ConversationId, Error, Item, Protection, Result};

const RECEIVED_MAX: usize = 256;

#[derive(Debug, Clone)]
pub(super) struct Received {
    pub(super) peer: String,
    pub(super) is_own: bool,
    pub(super) timestamp_ms: i64,
    pub(super) signal: Signal,
}

/// Keeps the newest signals until the app takes part in calls.
pub(crate) struct CallInbox {
    sender: broadcast::Sender<Received>,
    pub(super) receiver: Arc<Mutex<broadcast::Receiver<Received>>>,
}

impl Default for CallInbox {
    fn default() -> Self {
        let (sender, receiver) = broadcast::channel(RECEIVED_MAX);
        let receiver = Arc::new(Mutex::new(receiver));
        Self { sender, receiver }
    }
}

/// The message that a call's record replaces. After a rewind, its `mid` may name another one.
pub(super) struct Invitation {
    pub(super) call: String,
    mid: i64,
    rewind_epoch: i64,
}

impl Link {
    /// Queues the signal of a delivery, if it has one that can be trusted.
    pub(crate) async fn pass_to_calls(&self, message: &TimMessage) {
        let Some(signal) = Signal::of(message).filter(|_| message.room_tid.is_none()) else {
            return;
        };
        let me = self.client().node();
        let Some(Chat::Peer(peer)) = Chat::of_message(message, me) else {
            return;
        };
        let is_trusted = match ClientProtection::of(message) {
            ClientProtection::Verified | ClientProtection::Unverified => true,
            // The server could otherwise answer in the peer's place.
            ClientProtection::Plain => {
                let chat = Chat::Peer(peer.clone());
                let device = self.encryption.device().await;
                !device.known_encrypted(&(&chat).into())
            }
            _ => false,
        };
        if is_trusted && peer != me {
            let _ = self.shared.calls.sender.send(Received {
                peer,
                is_own: message.from_node() == Some(me),
                timestamp_ms: message.timestamp.unwrap_or(0) / 1_000_000,
                signal,
            });
        }
    }

    #[tim_macros::boxed]
    pub(super) async fn ice_servers(&self) -> Result<TimIce> {
        let request = TimRequest {
            op: op::ICE_SERVERS.to_owned(),
            ..TimRequest::default()
        };
        let ice = self.client().call(request).await?.ice;
        ice.ok_or_else(|| Error::invalid("the server's list of TURN servers is missing or malformed"))
    }

    /// Sends a signal, and stores an invitation or record in the timeline. Repeating it with the same `id` is
    /// safe.
    #[tim_macros::boxed]
    pub(super) async fn send_signal(
        &self,
        (peer, signal, id): (&str, &Signal, i64),
        invitation: &mut Option<Invitation>,
    ) -> Result<()> {
        let chat = Chat::Peer(peer.to_owned());
        let od_type = signal.od_type();
        let rewind_epoch = self.client().rewind_epoch();
        let (kind, target) = match (od_type, invitation.as_ref()) {
            (NORMAL, _) => (Kind::Message, None),
            (keys::EDIT, Some(it)) if it.call == signal.id && it.rewind_epoch == rewind_epoch => {
                (Kind::Edit, Some(it.mid))
            }
            (keys::EDIT, _) => return Ok(()),
            _ => (Kind::Application, None),
        };
        let (sent, protection) = if self.encryption.is_encrypted(&chat).await? {
            let content = Content {
                kind,
                target,
                extend: signal.extend(),
                ..Content::text(signal.text().unwrap_or_default())
            };
            let stored = self.encryption.send_with_id(&chat, id, content, None).await?;
            (stored.sent, Protection::Verified)
        } else {
            let message = TimMessage {
                id: Some(id),
                mid: target,
                data_string: signal.text(),
                extend: Some(signal.extend()),
                ..chat.message(od_type)
            };
            (self.client().send_message(message).await?, Protection::Plain)
        };
        if signal.is_response() {
            let conversation = ConversationId::from(chat);
            let read = move |state: &mut State| state.mark_call_read(&conversation);
            // The signal is sent, so a failure here must not end the call.
            let _ = self.shared.write(read).await;
            return Ok(());
        }
        let (Some(mid), Some(record)) = (target.or(sent.mid), signal.record()) else {
            return Ok(());
        };
        let call = signal.id.clone();
        *invitation = Some(Invitation {
            call,
            mid,
            rewind_epoch,
        });
        let item = Item {
            sender: self.client().node().to_owned(),
            id,
            mid: Some(mid),
            timestamp: sent.timestamp.unwrap_or(0),
            text: signal.text(),
            call: Some(record),
            protection,
            ..Item::default()
        };
        let conversation = ConversationId::from(chat);
        let is_hidden = false;
        let store = move |state: &mut State| match target {
            Some(_) => state.apply(&conversation, Input::Edit(mid, item)),
            None => state.deliver(&conversation, Message { mid, item, is_hidden }),
        };
        self.shared.write(store).await
    }
}
