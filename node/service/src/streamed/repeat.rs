//! A stream whose ID already names a message. It relays and stores nothing, so that replaced text does not
//! come back.

use super::{Start, Streams};
use crate::command::Command;
use crate::error::Error;
use crate::tim;
use tim_catalogue::protocol::MESSAGE_ID_IN_USE;
use tim_core::id::{AccountId, ContentHash, Mid};
use tim_node_runtime::session::Envelope;
use tim_wire::extension::message::INCOMPLETE;
use tim_wire::{ErrorCode, Tid};

/// The message that a stream repeats.
#[derive(Debug, Clone, Copy)]
pub(super) struct Repeated {
    mid: Mid,
    content: ContentHash,
}

impl Repeated {
    /// Fails if the stored message is incomplete, because no finished stream can equal it.
    #[crate::boxed]
    pub(super) async fn find(
        streams: &Streams,
        sender: &AccountId,
        start: &Start,
    ) -> Result<Option<Self>, Error> {
        let databases = &streams.runtime.databases;
        let conversation = start.chat.conversation(sender);
        let Some((entry, content)) = databases
            .message_with_id(&conversation, (sender, start.id))
            .await?
        else {
            return Ok(None);
        };
        let extend = tim::stored_message(&entry, sender, false).and_then(|message| message.extend);
        if extend.is_some_and(|extend| extend.contains_key(INCOMPLETE)) {
            return Err(in_use(entry.mid(), "is incomplete"));
        }
        let mid = entry.mid();
        Ok(Some(Self { mid, content }))
    }

    /// Returns the stored message's `mid`, if the stream has produced the same content or the first request
    /// wins.
    pub(super) fn confirm(self, command: Command) -> Result<Mid, Error> {
        let content = match command {
            Command::SendDirect { body, .. } | Command::SendToRoom { body, .. } => {
                Envelope::seal(*body.0, &Tid::default(), None, None).1
            }
            _ => ContentHash::default(),
        };
        if [content, ContentHash::ANY].contains(&self.content) {
            Ok(self.mid)
        } else {
            Err(in_use(self.mid, "has other content"))
        }
    }
}

fn in_use(mid: Mid, problem: &str) -> Error {
    let detail = format!(
        "this ID already names message {}, which {problem}; edit that message, or use a new ID",
        mid.0
    );
    Error::refused(ErrorCode::Repeated, &MESSAGE_ID_IN_USE, detail)
}
