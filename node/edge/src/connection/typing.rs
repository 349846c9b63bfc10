//! Lets a connection's messages cancel its `typing` events that are still on this node.

use std::sync::{Arc, Weak};
use tim_core::id::ConversationId;
use tim_node_runtime::clock;
use tim_node_runtime::session::TypingRequest;

/// The requests whose event has not left yet.
#[derive(Default)]
pub(super) struct TypingRequests(Vec<Weak<TypingRequest>>);

impl TypingRequests {
    pub(super) fn begin(&mut self) -> Arc<TypingRequest> {
        let request = Arc::new(TypingRequest::new(clock::wall_ns()));
        self.0.retain(|earlier| earlier.strong_count() > 0);
        self.0.push(Arc::downgrade(&request));
        request
    }

    pub(super) fn note_message(&self, conversation: impl Fn() -> ConversationId) {
        for request in self.0.iter().filter_map(Weak::upgrade) {
            request.note_message(conversation());
        }
    }
}
