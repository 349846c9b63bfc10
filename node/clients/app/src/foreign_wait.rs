//! Waits that Swift can end. Its calls through UniFFI ignore the cancellation of their task.

use tokio::sync::watch;

use crate::{
    CallEvent, Calls, ConversationId, ConversationList, Error, Event, ListChange, Messenger, Result,
    StoredEvent, Timeline, TimelineChange,
};

/// Waits as the objects' own methods do, until it is cancelled. Swift's streams use it.
#[derive(Debug, Default, uniffi::Object)]
pub struct CancellableWait {
    is_cancelled: watch::Sender<bool>,
}

#[uniffi::export(async_runtime = "tokio")]
impl CancellableWait {
    /// Returns one that is not cancelled.
    #[must_use]
    #[uniffi::constructor]
    pub fn new() -> Self {
        Self::default()
    }

    /// Makes its current and later waits fail as closed. They lose no event or change.
    pub fn cancel(&self) {
        self.is_cancelled.send_replace(true);
    }

    /// Waits for the next event.
    pub async fn event(&self, messenger: &Messenger) -> Result<Event> {
        self.run(messenger.next_event()).await
    }

    /// Waits for the next stored event.
    pub async fn stored_event(&self, messenger: &Messenger) -> Result<StoredEvent> {
        self.run(messenger.next_stored_event()).await
    }

    /// Waits for the next change of a profile, a room or its members.
    pub async fn details_change(&self, messenger: &Messenger) -> Result<Option<ConversationId>> {
        self.run(messenger.next_details_change()).await
    }

    /// Waits for a timeline's next changes.
    pub async fn timeline_changes(&self, timeline: &Timeline) -> Result<Vec<TimelineChange>> {
        self.run(timeline.next()).await
    }

    /// Waits for the list's next changes.
    pub async fn list_changes(&self, conversations: &ConversationList) -> Result<Vec<ListChange>> {
        self.run(conversations.next()).await
    }

    /// Waits for the next event of a call.
    pub async fn call_event(&self, calls: &Calls) -> Result<CallEvent> {
        self.run(calls.next_event()).await
    }
}

impl CancellableWait {
    async fn run<T>(&self, wait: impl Future<Output = Result<T>>) -> Result<T> {
        let mut is_cancelled = self.is_cancelled.subscribe();
        tokio::select! {
            biased;
            _ = is_cancelled.wait_for(|is_cancelled| *is_cancelled) => Err(Error::Closed),
            outcome = wait => outcome,
        }
    }
}
