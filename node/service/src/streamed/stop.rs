//! A reader stops a stream. Only the writer's node knows where the stream is, so the request and its answer
//! go to every node.

use super::registry::{Name, Registry};
use super::{Start, Streams};
use crate::chat::Chat;
use crate::error::Error;
use crate::principal::Principal;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::protocol::{REFUSED_BY_A_RULE, STREAM_INTERRUPTED};
use tim_core::conversation::Rank;
use tim_core::id::{AccountId, Mid};
use tim_node_runtime::session::{Input, Mailbox, NODE_INBOX, Relayed};
use tim_node_runtime::{Runtime, random};
use tim_wire::extension::message::REPLY_TO;
use tim_wire::extension::{TimEvent, event};
use tim_wire::{Encoding, ErrorCode, WireStruct as _};
use tokio::sync::oneshot;

/// How long a request waits for a node that has the stream.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

/// It travels as the JSON `text` of an event.
#[derive(Serialize, Deserialize)]
enum Signal {
    Stop {
        ticket: u64,
        stream: Name,
        reader: AccountId,
        /// Whether the reader may stop any of this writer's streams in the conversation.
        is_privileged: bool,
    },
    Answer {
        ticket: u64,
        is_allowed: bool,
    },
}

impl Signal {
    fn broadcast(&self, runtime: &Runtime) {
        let event = TimEvent {
            kind: event::STOPPED.to_owned(),
            text: serde_json::to_string(self).ok(),
            ..TimEvent::default()
        };
        runtime.broadcast(&Arc::new(Relayed::Event(event.encode_payload(Encoding::Thrift))));
    }

    fn of(input: &Input) -> Option<Self> {
        let Input::Relayed(relayed) = input else {
            return None;
        };
        let Relayed::Event(payload) = &**relayed else {
            return None;
        };
        let text = TimEvent::decode_payload(payload, Encoding::Thrift).ok()?.text?;
        serde_json::from_str(&text).ok()
    }
}

/// Removes a request from the registry, also if its connection closes first.
struct Pending<'a>(&'a Registry, u64);

impl Drop for Pending<'_> {
    fn drop(&mut self) {
        self.0.requests.lock().remove(&self.1);
    }
}

impl Streams {
    /// Ends the stream `id` of `writer`. It succeeds for a message that is already stored too, so it can be
    /// retried.
    #[crate::boxed]
    pub(crate) async fn stop_message(
        &self,
        reader: &Principal,
        chat: &Chat,
        writer: &AccountId,
        id: i64,
    ) -> Result<(), Error> {
        let me = &reader.account;
        let registry = &self.open.registry;
        self.accounts.refuse_address(me, "a streamed message")?;
        self.access.check_chat(me, chat)?;
        let is_privileged = match chat {
            Chat::Peer(_) => true,
            Chat::Room(room) => {
                self.access.room_of_member(room, me).await?.rank(me) >= Rank::Manager || me == writer
            }
        };
        let conversation = chat.conversation(me);
        let ticket = random::number();
        let (reply, answer) = oneshot::channel();
        registry.requests.lock().insert(ticket, reply);
        let _pending = Pending(registry, ticket);
        let request = Signal::Stop {
            ticket,
            stream: Name {
                conversation,
                writer: writer.clone(),
                id,
            },
            reader: me.clone(),
            is_privileged,
        };
        request.broadcast(&self.runtime);
        match tokio::time::timeout(ANSWER_TIMEOUT, answer).await {
            Ok(Ok(true)) => Ok(()),
            Ok(Ok(false)) => Err(Error::refused(
                ErrorCode::PermissionDenied,
                &REFUSED_BY_A_RULE,
                "only the room's leaders and the author of the message that it replies to can stop a streamed message",
            )),
            Ok(Err(_)) | Err(_) => {
                let stored = self
                    .runtime
                    .databases
                    .message_with_id(&conversation, (writer, id))
                    .await?;
                let detail = "request.messageId: no node has answered for this streamed message; repeat the request if it still grows";
                stored
                    .map(drop)
                    .ok_or_else(|| Error::refused(ErrorCode::NotExist, &STREAM_INTERRUPTED, detail))
            }
        }
    }

    /// Returns the author of the room message that a stream replies to.
    #[crate::boxed]
    pub(super) async fn asker(&self, writer: &AccountId, start: &Start) -> Result<Option<AccountId>, Error> {
        let reply_to = start.extend.as_ref().and_then(|extend| extend.get(REPLY_TO));
        let (Chat::Room(_), Some(Ok(mid))) = (&start.chat, reply_to.map(|mid| mid.parse::<u64>())) else {
            return Ok(None);
        };
        let conversation = start.chat.conversation(writer);
        let entry = self
            .runtime
            .databases
            .entry_by_mid(&conversation, Mid(mid))
            .await?;
        Ok(entry
            .filter(|entry| entry.kind.is_message())
            .map(|entry| entry.sender.clone()))
    }
}

/// Handles the signals of all nodes. Never returns.
#[crate::boxed]
pub(crate) async fn serve_stops(streams: &Streams) {
    let inbox = Arc::new(Mailbox::default());
    streams
        .runtime
        .sessions
        .insert_guest(NODE_INBOX, Arc::clone(&inbox));
    loop {
        let mut inputs = Vec::new();
        std::future::poll_fn(|context| inbox.poll_take(context, &mut inputs)).await;
        for signal in inputs.iter().filter_map(Signal::of) {
            handle(streams, signal);
        }
        // The mailbox itself never yields while it has inputs.
        tokio::task::yield_now().await;
    }
}

fn handle(streams: &Streams, signal: Signal) {
    let registry = &streams.open.registry;
    match signal {
        Signal::Stop {
            ticket,
            stream,
            reader,
            is_privileged,
        } => {
            for attempt in registry.get(&stream) {
                let is_allowed = attempt.stop(&reader, is_privileged);
                Signal::Answer { ticket, is_allowed }.broadcast(&streams.runtime);
            }
        }
        Signal::Answer { ticket, is_allowed } => {
            let reply = registry.requests.lock().remove(&ticket);
            if let Some(reply) = reply {
                // The request may just have timed out.
                let _ = reply.send(is_allowed);
            }
        }
    }
}
