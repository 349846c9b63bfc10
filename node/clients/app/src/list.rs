//! The conversation list as a snapshot and changes.

use std::cmp::Reverse;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::diff::{Step, diff};
use crate::state::{Shared, State};
use crate::{Conversation, ListChange, Result};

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

    /// Waits for the changes since the last result of this handle, which starts as an empty list. It is cancel safe.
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
    let entries = state.local.iter().filter_map(|(id, local)| {
        let (listed, unsent) = (local.listed.as_ref(), &local.timeline.unsent);
        let is_shown = listed.is_some() || !unsent.is_empty() || !local.draft.is_empty();
        let stored = listed
            .map(|listed| listed.conversation.clone())
            .unwrap_or_default();
        is_shown.then(|| Conversation {
            id: id.clone(),
            timestamp: unsent
                .last()
                .map_or(0, |last| last.item.timestamp)
                .max(stored.timestamp),
            draft: local.draft.clone(),
            unsent: unsent.len() as u32,
            ..stored
        })
    });
    let mut list: Vec<Conversation> = entries.collect();
    let rank = |entry: &Conversation| Reverse((entry.is_pinned, entry.timestamp));
    list.sort_by(|one, other| (rank(one), &one.id).cmp(&(rank(other), &other.id)));
    Ok(list)
}
