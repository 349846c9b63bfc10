//! The conversation list as a snapshot and changes.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::state::{Local, Shared, State, Version};
use crate::timeline_state::Action;
use crate::{Contact, Conversation, ConversationId, ListChange, Result, convert};

/// An account's conversations: pinned ones first, then by latest activity. Each handle serves one view.
#[cfg_attr(feature = "uniffi", derive(uniffi::Object))]
pub struct ConversationList {
    shared: Arc<Shared>,
    shown: Mutex<Shown>,
}

#[cfg_attr(feature = "uniffi", uniffi::export(async_runtime = "tokio"))]
impl ConversationList {
    /// Returns the stored list, which later changes refer to.
    pub async fn snapshot(&self) -> Result<Vec<Conversation>> {
        let changed = self.changed().await?;
        let mut shown = self.shown.lock();
        shown.update(changed);
        Ok(shown
            .ranked
            .iter()
            .map(|entry| entry.conversation.clone())
            .collect())
    }

    /// Waits for the changes since the last result of this handle, which starts as an empty list. It is
    /// cancel safe.
    pub async fn next(&self) -> Result<Vec<ListChange>> {
        let mut signal = self.shared.list_changed.subscribe();
        loop {
            let changed = self.changed().await?;
            let changes = self.shown.lock().update(changed);
            if !changes.is_empty() {
                return Ok(changes);
            }
            let _ = signal.changed().await;
        }
    }
}

impl ConversationList {
    pub(crate) fn new(shared: Arc<Shared>) -> Self {
        let shown = Mutex::default();
        Self { shared, shown }
    }

    /// Changes nothing, because its caller may be cancelled.
    async fn changed(&self) -> Result<Changed> {
        let seen = self.shown.lock().version;
        let read = move |state: &mut State| {
            let mut changed = Changed {
                version: state.local.version(),
                entries: Vec::new(),
                removed: Vec::new(),
            };
            for (id, local) in state.local.changed_since(seen) {
                // A draft or an unsent message keeps a conversation in the list.
                if local.shown_entry().is_some() || (local.has_own_content() && !state.store.is_watched(id)) {
                    changed.entries.push(Entry {
                        key: local.shown_entry().map(|it| it.key.clone()).unwrap_or_default(),
                        conversation: entry(state, id, local),
                    });
                } else {
                    changed.removed.push(id.clone());
                }
            }
            // In this order, an empty list grows only at its end.
            changed.entries.sort_by(|one, other| rank(one).cmp(&rank(other)));
            Ok(changed)
        };
        self.shared.with(read).await
    }
}

#[derive(Clone, PartialEq)]
struct Entry {
    /// The server's name for it, which orders those with the same time. Empty until the server lists it.
    key: String,
    conversation: Conversation,
}

/// The conversations that may differ from a handle's, as they are at `version`.
struct Changed {
    version: Version,
    entries: Vec<Entry>,
    removed: Vec<ConversationId>,
}

/// The list as a handle has last returned it.
#[derive(Default)]
struct Shown {
    version: Version,
    ranked: Vec<Arc<Entry>>,
    by_id: HashMap<ConversationId, Arc<Entry>>,
}

impl Shown {
    /// Returns the steps from the old list to the new one. An entry that has moved is removed and inserted.
    fn update(&mut self, changed: Changed) -> Vec<ListChange> {
        let mut steps = Vec::new();
        // A concurrent call has applied a later state.
        if changed.version < self.version {
            return steps;
        }
        self.version = changed.version;
        for id in &changed.removed {
            if let Some(index) = self.remove(id) {
                steps.push(ListChange::Remove { index });
            }
        }
        for entry in changed.entries {
            let old = self.by_id.get(&entry.conversation.id);
            if old.is_some_and(|old| **old == entry) {
                continue;
            }
            let looks_alike = old.is_some_and(|old| old.conversation == entry.conversation);
            let conversation = entry.conversation.clone();
            let old_index = self.remove(&conversation.id);
            let index = self.insert(Arc::new(entry));
            if old_index == Some(index) {
                if !looks_alike {
                    steps.push(ListChange::Update { index, conversation });
                }
                continue;
            }
            if let Some(index) = old_index {
                steps.push(ListChange::Remove { index });
            }
            steps.push(ListChange::Insert { index, conversation });
        }
        steps
    }

    fn position(&self, entry: &Entry) -> usize {
        self.ranked.partition_point(|other| rank(other) < rank(entry))
    }

    fn remove(&mut self, id: &ConversationId) -> Option<u32> {
        let old = self.by_id.remove(id)?;
        let index = self.position(&old);
        self.ranked.remove(index);
        Some(index as u32)
    }

    fn insert(&mut self, entry: Arc<Entry>) -> u32 {
        let index = self.position(&entry);
        self.by_id
            .insert(entry.conversation.id.clone(), Arc::clone(&entry));
        self.ranked.insert(index, entry);
        index as u32
    }
}

/// The server's order. The ID only separates the entries that have no key.
fn rank(entry: &Entry) -> (Reverse<(bool, i64)>, &str, &ConversationId) {
    let Entry { key, conversation } = entry;
    let activity = Reverse((conversation.is_pinned, conversation.timestamp));
    (activity, key.as_str(), &conversation.id)
}

fn entry(state: &State, id: &ConversationId, local: &Local) -> Conversation {
    let listed = local.shown_entry();
    let unsent = &local.timeline.unsent;
    let mut entry = listed
        .map(|listed| listed.conversation.clone())
        .unwrap_or_default();
    if listed.is_none_or(|listed| listed.key.is_empty()) && entry.title.is_empty() {
        entry.title.clone_from(&local.notes.title);
    }
    if let Some(last) = unsent.iter().rfind(|unsent| unsent.action == Action::Message) {
        // A failed message gives way to later ones, as in its timeline.
        let newest = entry.preview.as_ref().and_then(|preview| preview.mid);
        if last.anchor.is_none() || last.anchor >= newest || last.item.timestamp >= entry.timestamp {
            entry.preview = Some(convert::preview(last.item.clone()));
        }
    }
    if let (ConversationId::Direct { account }, Contact::Friend) = (id, entry.contact) {
        entry.presence = state.presence.get(account).cloned();
    }
    Conversation {
        id: id.clone(),
        timestamp: unsent
            .last()
            .map_or(0, |last| last.item.timestamp)
            .max(entry.timestamp),
        draft: local.draft.clone(),
        unsent: unsent.len() as u32,
        is_unlisted: listed.is_none(),
        ..entry
    }
}

#[cfg(test)]
mod tests {
    use rand::{Rng as _, SeedableRng as _};

    use super::*;

    #[tokio::test]
    async fn conversations_with_the_same_time_are_in_the_order_of_their_keys() {
        let directory = tempfile::TempDir::new().unwrap();
        let state = State::open(&directory.path().join("store"), &[0; 32]).unwrap();
        let shared = Arc::new(Shared::new(state));
        let list = ConversationList::new(Arc::clone(&shared));
        let direct = ConversationId::Direct {
            account: "bob".to_owned(),
        };
        let room = ConversationId::Room {
            room: "room".to_owned(),
        };
        for ids in [[direct.clone(), room.clone()], [room, direct]] {
            let keyed = ids.clone().into_iter().zip(["7", "B"]);
            let store = move |state: &mut State| {
                for (id, key) in keyed {
                    let listed = state.edit(&id)?.listed.get_or_insert_default();
                    key.clone_into(&mut listed.key);
                    listed.conversation.id = id;
                }
                Ok(())
            };
            shared.write(store).await.unwrap();
            let entries = list.snapshot().await.unwrap();
            assert_eq!(Vec::from_iter(entries.into_iter().map(|it| it.id)), ids);
        }
    }

    #[test]
    fn steps_keep_a_copy_equal_to_the_sorted_list() {
        let mut random = rand_chacha::ChaCha8Rng::seed_from_u64(1);
        let mut shown = Shown::default();
        let mut model = HashMap::new();
        let mut copy = Vec::new();
        for _ in 0..500 {
            let mut changed = Changed {
                version: Version::default(),
                entries: Vec::new(),
                removed: Vec::new(),
            };
            for number in 0..8 {
                let room = format!("room{number}");
                let id = ConversationId::Room { room };
                let conversation = Conversation {
                    id: id.clone(),
                    is_pinned: random.random_ratio(1, 4),
                    timestamp: random.random_range(0..3),
                    unread: random.random_range(0..2),
                    ..Conversation::default()
                };
                let key = "k".repeat(random.random_range(0..3));
                let entry = Entry { key, conversation };
                if random.random_ratio(1, 4) {
                    model.insert(id, entry.clone());
                    changed.entries.push(entry);
                } else if random.random_ratio(1, 8) {
                    model.remove(&id);
                    changed.removed.push(id);
                }
            }
            for step in shown.update(changed) {
                match step {
                    ListChange::Insert { index, conversation } => copy.insert(index as usize, conversation),
                    ListChange::Update { index, conversation } => copy[index as usize] = conversation,
                    ListChange::Remove { index } => drop(copy.remove(index as usize)),
                }
            }
            let mut sorted: Vec<Entry> = model.values().cloned().collect();
            sorted.sort_by(|one, other| rank(one).cmp(&rank(other)));
            assert_eq!(copy, Vec::from_iter(sorted.into_iter().map(|it| it.conversation)));
        }
    }
}
