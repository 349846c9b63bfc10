//! Reads the content of message events from their conversations, just before a request is sent.
//!
//! Content that has been erased or replaced since the event was queued is therefore omitted, whatever removed
//! it.

use tim_catalogue::Report;
use tim_core::conversation::{Annotations, Entry};
use tim_core::id::{AccountId, ConversationId, Mid, RoomId, Seq};
use tim_core::placement;
use tim_node_runtime::databases::Databases;
use tim_store::{Event, EventBody, MessageChange};

/// Bytes per read of edits and reactions.
const ANNOTATION_BYTES_MAX: usize = 1 << 20;

/// The entry that holds an event's content.
struct Source<'a> {
    /// The event's index in its batch.
    index: usize,
    conversation: ConversationId,
    entry: &'a Entry,
    /// For an edit or reaction, the change and the message that it applies to.
    change: Option<(MessageChange, Mid)>,
}

fn conversation_of(room: Option<&RoomId>, entry: &Entry, peer: &AccountId) -> ConversationId {
    match room {
        Some(room) => placement::room_conversation(room),
        None => placement::direct_conversation(&entry.sender, peer),
    }
}

impl<'a> Source<'a> {
    fn of((index, event): (usize, &'a Event)) -> Option<Self> {
        let (conversation, entry, change) = match event.happened.as_ref()? {
            EventBody::Message {
                conversation, entry, ..
            } => (*conversation, entry, None),
            EventBody::RoomMessage { room, entry } => (placement::room_conversation(room), entry, None),
            EventBody::Unread { account, room, entry } => {
                (conversation_of(room.as_ref(), entry, account), entry, None)
            }
            EventBody::MessageChanged {
                change: change @ (MessageChange::Edited | MessageChange::Reacted),
                target,
                room,
                peer,
                entry,
            } => {
                let conversation = conversation_of(room.as_ref(), entry, peer);
                (conversation, entry, Some((*change, *target)))
            }
            _ => return None,
        };
        Some(Self {
            index,
            conversation,
            entry,
            change,
        })
    }

    /// Returns the position of the message that the event is about, unless it has expired.
    async fn message(&self, databases: &Databases) -> Result<Option<Seq>, Report> {
        let Some((_, target)) = self.change else {
            return Ok(Some(self.entry.seq));
        };
        match target.as_seq() {
            Some(seq) => Ok(Some(seq)),
            None => Ok(databases
                .entry_by_mid(&self.conversation, target)
                .await?
                .map(|entry| entry.seq)),
        }
    }

    /// Returns whether the message still shows the entry's content. An erased message has no annotations.
    fn is_current(&self, message: &Annotations) -> bool {
        match self.change {
            None => message.latest_edit().is_none(),
            Some((MessageChange::Edited, _)) => message.latest_edit() == Some(self.entry.seq),
            Some(_) => {
                let reaction = message.reactions.get(&self.entry.sender);
                reaction.is_some_and(|reaction| reaction.mid == self.entry.mid())
            }
        }
    }
}

/// Returns the stored size of each event's content.
#[crate::boxed]
pub(super) async fn sizes(databases: &Databases, events: &[Event]) -> Result<Vec<usize>, Report> {
    let sources: Vec<Source<'_>> = events.iter().enumerate().filter_map(Source::of).collect();
    let found = databases.live_sizes(&positions(&sources)).await?;
    let mut sizes = vec![0; events.len()];
    for (source, bytes) in sources.iter().zip(found) {
        sizes[source.index] = bytes;
    }
    Ok(sizes)
}

fn positions(sources: &[Source<'_>]) -> Vec<(ConversationId, Seq)> {
    Vec::from_iter(sources.iter().map(|one| (one.conversation, one.entry.seq)))
}

/// Returns the entries whose content is current, each with the index of its event.
#[crate::boxed]
pub(super) async fn current(databases: &Databases, events: &[Event]) -> Result<Vec<(usize, Entry)>, Report> {
    let sources: Vec<Source<'_>> = events.iter().enumerate().filter_map(Source::of).collect();
    // The entries are read before the annotations, so that a concurrent edit cannot pass for the original.
    let entries = databases.live_entries(&positions(&sources)).await?;
    let mut live = Vec::new();
    let mut messages = Vec::new();
    for (source, entry) in sources.into_iter().zip(entries) {
        // A conversation that was deleted with its account uses its positions again.
        if let Some(entry) = entry.filter(|entry| entry.key == source.entry.key)
            && let Some(message) = source.message(databases).await?
        {
            messages.push((source.conversation, message));
            live.push((source, entry));
        }
    }
    let mut is_current = Vec::with_capacity(live.len());
    while is_current.len() < live.len() {
        let rest = &messages[is_current.len()..];
        for mut annotated in databases.annotations(rest, ANNOTATION_BYTES_MAX).await? {
            let (source, _) = &live[is_current.len()];
            if matches!(source.change, Some((MessageChange::Reacted, _))) {
                let (conversation, seq) = messages[is_current.len()];
                let message = vec![(seq, &mut annotated.annotations)];
                databases
                    .list_reactions_of(&conversation, &source.entry.sender, message)
                    .await?;
            }
            is_current.push(source.is_current(&annotated.annotations));
        }
    }
    let current = live
        .into_iter()
        .zip(is_current)
        .filter(|(_, is_current)| *is_current);
    Ok(current
        .map(|((source, entry), _)| (source.index, entry))
        .collect())
}
