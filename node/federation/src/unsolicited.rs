//! Bounds the data that a non-friend or a blocked sender can store in a direct conversation. In a room, the
//! founder can remove the sender.

use tim_core::conversation::{ConversationState, EntryKind, Operation, Unsolicited};

use crate::{ClusterId, Event, Header, HostRecord, Scope, Signed};

/// The most events that other clusters add to a conversation of non-friends before its local user acts.
pub const MAX_UNSOLICITED_EVENTS: u32 = 256;
/// The most bytes of those events.
pub const MAX_UNSOLICITED_BYTES: usize = 4 << 20;

/// Returns whether a user caused the event. A peer can provoke restatements and key changes.
pub(crate) fn is_deliberate(header: &Header) -> bool {
    !matches!(
        (header.operation, header.kind),
        (Operation::Rekey, _) | (Operation::AddFriend, EntryKind::Unannounced)
    )
}

/// Returns the count after a received event, or `None` if it would exceed a limit.
pub(crate) fn count(
    state: &ConversationState,
    (event, is_void): (&Event, bool),
    (local, peer): (ClusterId, ClusterId),
    newest: &[Signed<HostRecord>],
) -> Option<Unsolicited> {
    let header = &event.header;
    // The user's other host applies the limits itself.
    let is_protected =
        |record: &&Signed<HostRecord>| record.hosts.contains(&local) && !record.hosts.contains(&peer);
    let protected = newest.iter().find(is_protected);
    let is_own = protected.is_some_and(|record| record.address == header.sender);
    if matches!(header.scope, Scope::Room(_))
        || state.relations.are_friends()
        || (is_own && !is_void && is_deliberate(header))
    {
        return Some(Unsolicited::default());
    }
    let before = state.replica.as_ref().map(|replica| replica.unsolicited);
    let before = before.unwrap_or_default();
    if protected.is_none() {
        return Some(before);
    }
    let after = Unsolicited {
        events: before.events + 1,
        bytes: before.bytes + event.transfer.encode().len(),
    };
    (after.events <= MAX_UNSOLICITED_EVENTS && after.bytes <= MAX_UNSOLICITED_BYTES).then_some(after)
}
