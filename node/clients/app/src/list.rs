//! The conversation list as a snapshot and changes.

use std::cmp::Reverse;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::diff::{Step, diff};
use crate::state::{Local, Shared, State};
use crate::timeline_state::Action;
use crate::{Contact, Conversation, ConversationId, ListChange, Result, convert};

/// An account's conversations: pinned ones first, then by latest activity. Each handle serves one view.
#[cfg_attr(feature = "uniffi", derive(uniffi::Object))]
pub struct ConversationList {
    shared: Arc<Shared>,
    shown: Mutex<Vec<Conversation>>,
}

#[cfg_attr(feature = "uniffi", uniffi::export(async_runtime = "tokio"))]
impl ConversationList {
    /// Returns the stored list, which later changes refer to.
    pub async fn snapshot(&self) -> Result<Vec<Conversation>> {
        let list = self.shared.with(entries).await?;
        self.shown.lock().clone_from(&list);
        Ok(list)
    }

    /// Waits for the changes since the last result of this handle, which starts as an empty list. It is
    /// cancel safe.
    pub async fn next(&self) -> Result<Vec<ListChange>> {
        let mut changed = self.shared.list_changed.subscribe();
        loop {
            let list = self.shared.with(entries).await?;
            let old = std::mem::replace(&mut *self.shown.lock(), list.clone());
            let steps = diff(&old, &list, |conversation| &conversation.id);
            if !steps.is_empty() {
                let changes = steps.into_iter().map(|step| match step {
                    Step::Insert(index, conversation) => ListChange::Insert { index, conversation },
                    Step::Update(index, conversation) => ListChange::Update { index, conversation },
                    Step::Remove(index) => ListChange::Remove { index },
                });
                return Ok(changes.collect());
            }
            let _ = changed.changed().await;
        }
    }
}

impl ConversationList {
    pub(crate) fn new(shared: Arc<Shared>) -> Self {
        let shown = Mutex::default();
        Self { shared, shown }
    }
}

/// Includes the conversations that have only a draft or unsent messages.
fn entries(state: &mut State) -> Result<Vec<Conversation>> {
    let shown = state
        .local
        .iter()
        .filter(|(_, local)| local.listed.is_some() || local.has_own_content());
    let entries = shown.map(|(id, local)| entry(state, id, local));
    let mut list: Vec<Conversation> = entries.collect();
    let rank = |entry: &Conversation| Reverse((entry.is_pinned, entry.timestamp));
    list.sort_by(|one, other| (rank(one), &one.id).cmp(&(rank(other), &other.id)));
    Ok(list)
}

fn entry(state: &State, id: &ConversationId, local: &Local) -> Conversation {
    let listed = local.listed.as_ref();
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
