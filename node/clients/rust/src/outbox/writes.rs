//! Passes each kind of write through the outbox.

use tim_wire::extension::{TimRequest, TimResponse, op};
use tim_wire::structs::{business, node_kind, operation};
use tim_wire::{Command, TimMessage, TimNodes, TimReq};

use super::Courier;
use super::ledger::Repeat;
use crate::encryption::Retries;
use crate::messenger::Chat;
use crate::{RequestError, SendError, Sent, new_message_id};

/// The operations that add events to their conversation.
const EVENT_OPERATIONS: [&str; 7] = [
    op::PUT_GRANTS,
    op::PUT_MEMBER_LIST,
    op::PIN_MESSAGE,
    op::REMOVE_REACTION,
    op::MUTE_MEMBER,
    op::CONFIGURE_ROOM,
    op::CONTINUE_ROOM,
];

impl Courier<'_> {
    /// An echo counts once the message's event is kept. Without that, the message is resent as if the echo
    /// were lost.
    #[tim_macros::boxed]
    pub(crate) async fn send(&self, mut message: TimMessage) -> Result<(Sent, TimMessage), SendError> {
        message.id.get_or_insert_with(new_message_id);
        let chat = Chat::of_message(&message, self.client.node()).map(|chat| chat.canonical());
        let is_erasure = matches!(message.od_type, operation::REVOKE | operation::BURN);
        let mut retries = Retries::new();
        let mut earlier = None;
        loop {
            let login = self.hand_over_once().await;
            match self.client.send_directly(message.clone()).await {
                Ok(echo) => match self.keep(&login, chat.as_ref(), None).await {
                    Ok(()) => return Ok(echo),
                    Err(RequestError::Closed) => return Err(SendError::Closed),
                    Err(_) => earlier = Some(echo),
                },
                // The new host may have lacked the message's target or key epoch.
                Err(SendError::Rejected(_)) if self.login() != login => {}
                Err(SendError::Rejected(_)) if earlier.is_some() => {
                    return earlier.filter(|_| is_erasure).ok_or(SendError::Timeout);
                }
                Err(error) => return Err(error),
            }
            if !retries.wait().await {
                return Err(SendError::Timeout);
            }
        }
    }

    #[tim_macros::boxed]
    pub(crate) async fn call(&self, mut request: TimRequest) -> Result<TimResponse, RequestError> {
        let login = self.hand_over_once().await;
        let chat = Chat::named(request.peer.clone(), request.room.clone());
        if request.op == op::HIDE
            && request.mid.is_none()
            && let Some(chat) = &chat
        {
            request.mid = self.newest_mid(chat).await?;
        }
        let adds_events = EVENT_OPERATIONS.contains(&request.op.as_str());
        let is_repeated = op::REPEATED.contains(&request.op.as_str());
        let repeat = is_repeated.then(|| Repeat::Call(Box::new(request.clone())));
        let response = self.client.call_directly(request).await?;
        if let Some(repeat) = repeat {
            self.keep(&login, chat.as_ref(), Some(&repeat)).await?;
        } else if adds_events {
            for chat in chat.into_iter().chain(response.room.clone().map(Chat::Room)) {
                self.keep(&login, Some(&chat), None).await?;
            }
        }
        Ok(response)
    }

    /// Returns the position of a `hide`, so that a repetition covers the same messages.
    #[tim_macros::boxed]
    async fn newest_mid(&self, chat: &Chat) -> Result<Option<i64>, RequestError> {
        let request = TimRequest {
            limit: Some(1),
            ..chat.request(op::HISTORY)
        };
        let messages = self.client.call_directly(request).await?.messages;
        Ok(messages
            .unwrap_or_default()
            .first()
            .and_then(|item| item.message.mid))
    }

    /// A new room has no ID yet. Its creation is kept with its first member list.
    #[tim_macros::boxed]
    pub(crate) async fn send_business(&self, request: TimReq) -> Result<(), SendError> {
        use business::{
            ADD_ROSTER, BLOCK_ROOM_MEMBER, BLOCK_ROSTER, KICK_ROOM, LEAVE_ROOM, PULL_ROOM, REMOVE_ROSTER,
        };
        let login = self.hand_over_once().await;
        (self
            .client
            .send_frame(self.client.frame(Command::Business, &request)?))
        .await?;
        let chat = match (request.rtype, request.node) {
            (Some(ADD_ROSTER | REMOVE_ROSTER | BLOCK_ROSTER), Some(peer)) => Chat::Peer(peer).canonical(),
            (Some(PULL_ROOM | KICK_ROOM | BLOCK_ROOM_MEMBER | LEAVE_ROOM), Some(room)) => Chat::Room(room),
            _ => return Ok(()),
        };
        // The server runs this request after the earlier writes of the connection.
        self.keep(&login, Some(&chat), None).await.map_err(unconfirmed)
    }

    #[tim_macros::boxed]
    pub(crate) async fn send_nodes(&self, nodes: &TimNodes) -> Result<(), SendError> {
        let login = self.hand_over_once().await;
        (self.client.send_frame(self.client.frame(Command::Nodes, nodes)?)).await?;
        if nodes.ntype == node_kind::MODIFY_USER {
            let repeat = Repeat::Profile(Box::new(nodes.clone()));
            self.keep(&login, None, Some(&repeat))
                .await
                .map_err(unconfirmed)?;
        } else if nodes.ntype == node_kind::MODIFY_ROOM {
            for (room, _) in nodes.roommap.iter().flatten() {
                let chat = Chat::Room(room.clone());
                self.keep(&login, Some(&chat), None).await.map_err(unconfirmed)?;
            }
        }
        Ok(())
    }
}

fn unconfirmed(error: RequestError) -> SendError {
    match error {
        RequestError::Closed => SendError::Closed,
        RequestError::Disconnected => SendError::Disconnected,
        RequestError::Timeout | RequestError::Rejected(_) => SendError::Timeout,
    }
}
