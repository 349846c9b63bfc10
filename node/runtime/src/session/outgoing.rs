//! A transient frame while it is on its sender's node.

use super::typing::TypingRequest;
use std::sync::Arc;
use tim_core::id::ConversationId;
use tim_peer::relays::Relayed;

/// A frame, and how the send queues treat it.
#[derive(Debug, Clone)]
pub struct Outgoing {
    pub relayed: Arc<Relayed>,
    /// A hint may wait for other traffic, and is dropped first.
    pub is_hint: bool,
    pub typing: Option<(Arc<TypingRequest>, ConversationId)>,
}

impl Outgoing {
    /// A frame that is as urgent as a message.
    pub fn prompt(relayed: Arc<Relayed>) -> Self {
        Self {
            relayed,
            is_hint: false,
            typing: None,
        }
    }

    /// Whether it is a `typing` event whose message has been sent.
    pub fn is_overtaken(&self) -> bool {
        self.typing
            .as_ref()
            .is_some_and(|(request, conversation)| request.is_overtaken(conversation))
    }
}
