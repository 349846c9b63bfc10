//! Access to the state from tasks, and its transactions.

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use tokio::sync::{Mutex, Notify, broadcast, watch};

use super::State;
use crate::calls::CallInbox;
use crate::connection::shown_room::Shown;
use crate::store::{Kind, Scope};
use crate::timeline_state::Input;
use crate::{ConversationId, Error, Event, Result};

const EVENTS_MAX: usize = 1024;

/// The state, and the signals of its changes.
pub(crate) struct Shared {
    /// Empty once the messenger is closed.
    pub(crate) state: Arc<Mutex<Option<State>>>,
    pub(crate) events: broadcast::Sender<Event>,
    /// The conversations whose profile, room or members have changed. `None` stands for all.
    pub(crate) details: broadcast::Sender<Option<ConversationId>>,
    pub(crate) calls: CallInbox,
    /// The accounts that this one has blocked, as of the latest connection.
    pub(crate) blocked: watch::Sender<HashSet<String>>,
    pub(crate) has_loaded_blocks: AtomicBool,
    pub(crate) list_changed: watch::Sender<()>,
    /// Empty until the app opts in to `watch`.
    pub(crate) shown: watch::Sender<Option<Shown>>,
    /// Starts a sync of the list.
    pub(crate) list_stale: Notify,
    /// Makes the connection look for messages to send and gaps to fill.
    pub(crate) work: Arc<Notify>,
    /// While it is set, the connection sends no queued message and does not renew the push registration.
    pub(crate) is_logging_out: AtomicBool,
}

impl Shared {
    pub(crate) fn new(state: State) -> Self {
        Self {
            list_changed: state.list_changed.clone(),
            state: Arc::new(Mutex::new(Some(state))),
            events: broadcast::Sender::new(EVENTS_MAX),
            details: broadcast::Sender::new(EVENTS_MAX),
            calls: CallInbox::default(),
            blocked: watch::Sender::default(),
            has_loaded_blocks: AtomicBool::default(),
            shown: watch::Sender::default(),
            list_stale: Notify::new(),
            work: Arc::default(),
            is_logging_out: false.into(),
        }
    }

    /// Runs `work` on a thread that may block. Calls run in order, also if their callers are cancelled
    /// meanwhile.
    pub(crate) async fn with<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut State) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let mut state = Arc::clone(&self.state).lock_owned().await;
        let run = move || {
            let state = state.as_mut().ok_or(Error::Closed)?;
            if !state.store.is_locked() {
                state.refresh()?;
            }
            work(state)
        };
        tokio::task::spawn_blocking(run).await?
    }

    /// Like [`Self::with`], in a transaction. Its changes are announced once they are durable.
    pub(crate) async fn write<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&mut State) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let shared = Arc::clone(self);
        let write = move |state: &mut State| {
            let is_suspended = !state.store.is_locked();
            state.lock()?;
            let result = shared.transact(state, work);
            state.delete_orphans();
            if is_suspended {
                state.store.unlock();
            }
            result
        };
        self.with(write).await
    }

    pub(crate) async fn apply(self: &Arc<Self>, id: &ConversationId, input: Input) -> Result<()> {
        let id = id.clone();
        self.write(move |state| state.apply(&id, input)).await
    }

    pub(crate) async fn is_watched(&self, id: &ConversationId) -> Result<bool> {
        let id = id.clone();
        self.with(move |state| Ok(state.store.is_watched(&id))).await
    }

    fn transact<T>(&self, state: &mut State, work: impl FnOnce(&mut State) -> Result<T>) -> Result<T> {
        let account = state.account.clone();
        let sync_token = Arc::clone(&state.sync_token);
        let result = state.store.execute("BEGIN").and_then(|()| {
            let value = work(state)?;
            let has_list_changed = state.persist()?;
            state.store_events()?;
            if state.account != account {
                state
                    .store
                    .put(Kind::Account, Scope::default(), 0, &state.account)?;
            }
            state.store.execute("COMMIT")?;
            Ok((value, has_list_changed))
        });
        let undo = std::mem::take(&mut state.undo);
        let events = std::mem::take(&mut state.events);
        let is_list_stale = std::mem::take(&mut state.is_list_stale);
        let (value, has_list_changed) = match result {
            Ok(committed) => committed,
            Err(error) => {
                // SQLite has already rolled back after some errors.
                let _ = state.store.execute("ROLLBACK");
                state.local.replace(undo);
                state.account = account;
                state.sync_token = sync_token;
                return Err(error);
            }
        };
        for live in undo.keys().filter_map(|id| state.live.get(id)) {
            live.changed.send_replace(());
        }
        if has_list_changed {
            self.list_changed.send_replace(());
        }
        if is_list_stale {
            self.list_stale.notify_one();
        }
        if !events.is_empty() {
            state.events_stored.send_replace(());
        }
        events.into_iter().for_each(|event| drop(self.events.send(event)));
        self.work.notify_one();
        Ok(value)
    }

    /// Closes the store, and ends the waits of all handles.
    pub(crate) async fn close(&self) {
        self.state.lock().await.take();
        self.list_changed.send_replace(());
    }
}
