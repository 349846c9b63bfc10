//! Finds the messages that invite to a call. Their wakes must not wait for `push.interval_seconds`.

use std::collections::BTreeSet;
use tim_catalogue::Report;
use tim_core::conversation::Entry;
use tim_core::id::{ConversationId, Seq};
use tim_node_runtime::Runtime;
use tim_node_runtime::session::Envelope;
use tim_wire::extension::message::RING;

/// The minimum time between wakes for calls. Any sender can mark its messages as one.
pub(super) const INTERVAL_MS: i64 = 10_000;
/// Larger messages are not read. An encrypted invitation has about 1 KiB.
const INVITATION_BYTES_MAX: usize = 4_096;

pub(super) type Message = (ConversationId, Seq);

/// Returns those of `messages` that still ring. The caller's edit removes the mark once the call is answered
/// or over.
pub(super) async fn among(
    runtime: &Runtime,
    messages: BTreeSet<Message>,
) -> Result<BTreeSet<Message>, Report> {
    if messages.is_empty() {
        return Ok(messages);
    }
    let messages = Vec::from_iter(messages);
    let sizes = runtime.databases.live_sizes(&messages).await?;
    let mut small = Vec::new();
    for (message, bytes) in messages.into_iter().zip(sizes) {
        if (1..=INVITATION_BYTES_MAX).contains(&bytes) {
            small.push(message);
        }
    }
    let entries = runtime.databases.live_entries(&small).await?;
    let found = small.into_iter().zip(entries);
    let ringing = found.filter(|(_, entry)| entry.as_ref().is_some_and(rings));
    Ok(ringing.map(|(message, _)| message).collect())
}

fn rings(entry: &Entry) -> bool {
    let message = Envelope::open(&entry.body).and_then(Envelope::message);
    message.is_ok_and(|message| message.extend.is_some_and(|extend| extend.contains_key(RING)))
}
