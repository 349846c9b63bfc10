//! The state that all handles and tasks share. It changes only in transactions, which reach the store or leave no trace.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use serde::{Deserialize, Serialize};
use tokio::sync::{Mutex, Notify, broadcast, watch};
use tokio::time::Instant;

use crate::calls::CallInbox;
use crate::store::{Kind, Scope, Store, StoredMessages};
use crate::timeline_state::{Action, END, Input, Message, Messages as _, TimelineState, Unsent};
use crate::{Conversation, ConversationId, Error, Event, Item, ItemState, Protection, Result, convert};

const EVENTS_MAX: usize = 1024;
/// The server's limit for `unread`.
const UNREAD_MAX: u32 = 100;

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Account {
    /// Empty until the first login.
    pub(crate) id: String,
    pub(crate) credential: Option<String>,
    pub(crate) rewind_epoch: i64,
    /// The provider and the address.
    pub(crate) push: Option<(String, String)>,
}

/// A stored entry of the conversation list.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Listed {
    /// The server's name for the entry. Empty if only a delivery has created it.
    pub(crate) key: String,
    pub(crate) conversation: Conversation,
    pub(crate) floor: i64,
    /// The server's marker of the changes that it delivers to no device.
    pub(crate) revision: Option<String>,
    /// Set while the stored messages predate the revision.
    pub(crate) must_reload: bool,
    /// Whether the title of a direct conversation is up to date.
    pub(crate) has_title: bool,
    pub(crate) peer_read_mid: Option<i64>,
    /// A read position that the server lacks.
    pub(crate) unsent_read_mid: Option<i64>,
}

/// The part of a conversation that a failed transaction restores.
#[derive(Clone, Default)]
pub(crate) struct Local {
    pub(crate) timeline: TimelineState,
    pub(crate) listed: Option<Listed>,
    pub(crate) draft: String,
    /// The highest `mid` that an event has announced. Unset until the conversation is first changed.
    announced: Option<i64>,
}

/// The part of a conversation that is never stored.
#[derive(Default)]
pub(crate) struct Live {
    pub(crate) changed: watch::Sender<()>,
    /// The number of messages that each open timeline shows.
    pub(crate) windows: Vec<Weak<AtomicUsize>>,
    /// Held from [`Input::Request`] until its response is applied.
    pub(crate) request: Arc<Mutex<()>>,
    /// When each account's indicator ends.
    pub(crate) typing: BTreeMap<String, Instant>,
    pub(crate) receipts: BTreeMap<String, i64>,
    /// Whether all pages of receipts have been fetched since a timeline was last opened.
    pub(crate) has_all_receipts: bool,
}

impl Live {
    pub(crate) fn window(&self) -> Option<usize> {
        let open = self.windows.iter().filter_map(Weak::upgrade);
        open.map(|window| window.load(Ordering::Relaxed)).max()
    }
}

pub(crate) struct State {
    pub(crate) store: Store,
    pub(crate) account: Account,
    pub(crate) local: HashMap<ConversationId, Local>,
    pub(crate) live: HashMap<ConversationId, Live>,
    pub(crate) receipts_on_demand: bool,
    /// Counts the logins, so that only the latest one saves the device's keys.
    pub(crate) logins: u64,
    /// Set from a rewind until the timelines have been verified a second time.
    pub(crate) is_rewind_recent: bool,
    /// The conversations with a message since the list was last requested.
    pub(crate) delivered_since_sync: HashSet<ConversationId>,
    /// The conversations of the open transaction, as they were before it.
    undo: HashMap<ConversationId, Local>,
    /// The events of the open transaction.
    pub(crate) events: Vec<Event>,
    /// Set if the open transaction needs a sync of the list.
    pub(crate) is_list_stale: bool,
}

impl State {
    pub(crate) fn open(path: &Path, key: &[u8]) -> Result<Self> {
        Self::load(Store::open(path, key)?)
    }

    pub(crate) fn load(store: Store) -> Result<Self> {
        let mut local = HashMap::<_, Local>::new();
        for listed in store.all::<Listed>(Kind::Conversation)? {
            let entry = local.entry(listed.conversation.id.clone()).or_default();
            entry.timeline.floor = listed.floor;
            entry.timeline.gaps = vec![(listed.floor.saturating_add(1), END)];
            entry.listed = Some(listed);
        }
        for (id, unsent) in store.all::<(ConversationId, Unsent)>(Kind::Unsent)? {
            local.entry(id).or_default().timeline.unsent.push(unsent);
        }
        for (id, draft) in store.all(Kind::Draft)? {
            local.entry(id).or_default().draft = draft;
        }
        Ok(Self {
            account: store.get(Kind::Account, Scope::default())?.unwrap_or_default(),
            store,
            local,
            live: HashMap::new(),
            receipts_on_demand: false,
            logins: 0,
            is_rewind_recent: false,
            delivered_since_sync: HashSet::new(),
            undo: HashMap::new(),
            events: Vec::new(),
            is_list_stale: false,
        })
    }

    pub(crate) fn messages(&self, id: &ConversationId) -> StoredMessages<'_> {
        messages(&self.store, id)
    }

    /// Returns a conversation to change in the open transaction.
    pub(crate) fn edit(&mut self, id: &ConversationId) -> Result<&mut Local> {
        let local = self.local.entry(id.clone()).or_default();
        if local.announced.is_none() {
            let newest = messages(&self.store, id).range(1..=END, 1)?.pop();
            local.timeline.newest = newest.and_then(|item| item.mid).unwrap_or(0);
            local.announced = Some(local.timeline.newest);
        }
        self.undo.entry(id.clone()).or_insert_with(|| local.clone());
        Ok(local)
    }

    /// Applies an input to a conversation's timeline, and keeps its preview equal to the stored message.
    pub(crate) fn apply(&mut self, id: &ConversationId, input: Input) -> Result<()> {
        self.edit(id)?;
        let (local, mut stored) = (
            self.local.entry(id.clone()).or_default(),
            messages(&self.store, id),
        );
        local.timeline.apply(&mut stored, input)?;
        local.announced = local.announced.min(Some(local.timeline.newest));
        let Some(Listed {
            conversation, floor, ..
        }) = &mut local.listed
        else {
            return Ok(());
        };
        *floor = local.timeline.floor;
        if let Some(mid) = conversation.preview.as_ref().and_then(|preview| preview.mid) {
            match stored.get(mid)? {
                Some(item) if item.state == ItemState::Sent => {
                    conversation.preview = Some(convert::preview(item))
                }
                None if mid > *floor => {}
                _ => (conversation.preview, self.is_list_stale) = (None, true),
            }
        }
        Ok(())
    }

    /// Stores a delivery or an echo, announces it, and predicts the list's entry.
    pub(crate) fn deliver(&mut self, id: &ConversationId, message: Message) -> Result<()> {
        let (mid, item, me) = (message.mid, message.item.clone(), self.account.id.clone());
        self.delivered_since_sync.insert(id.clone());
        let known = self.messages(id).get(mid)?;
        let is_unknown = known.is_none_or(|known| known.id != item.id);
        self.apply(id, Input::Message(message))?;
        let local = self.edit(id)?;
        if mid <= local.timeline.floor {
            return Ok(());
        }
        // A history page may have stored it first.
        let is_news = item.sender != me && (is_unknown || Some(mid) > local.announced);
        local.announced = local.announced.max(Some(mid));
        let is_unlisted = local.listed.is_none();
        let entry = &mut local.listed.get_or_insert_default().conversation;
        if is_unlisted {
            (entry.id, entry.is_encrypted) = (id.clone(), item.protection != Protection::Plain);
        }
        if entry.preview.as_ref().and_then(|preview| preview.mid) < Some(mid) {
            if item.sender == me {
                (entry.unread, entry.mentions) = (0, 0);
            } else if mid > entry.read_mid {
                let is_mention = item
                    .mentions
                    .iter()
                    .any(|account| *account == me || account == "*");
                entry.unread = UNREAD_MAX.min(entry.unread + 1);
                entry.mentions = UNREAD_MAX.min(entry.mentions + u32::from(is_mention));
            }
            (entry.timestamp, entry.preview) = (item.timestamp, Some(convert::preview(item.clone())));
        }
        self.is_list_stale |= is_unlisted;
        if is_news {
            let conversation = id.clone();
            self.events.push(Event::Message { conversation, item });
        }
        Ok(())
    }

    /// Returns the newest stored messages, whether older ones are stored, and the newest gap among them.
    pub(crate) fn window(&self, id: &ConversationId, count: usize) -> Result<Window> {
        let mut items = self.messages(id).range(1..=END, count + 1)?;
        let has_more = items.len() > count;
        if has_more {
            items.remove(0);
        }
        let lowest = items
            .first()
            .filter(|_| items.len() == count)
            .and_then(|item| item.mid);
        let gap = match (id, self.local.get(id)) {
            (ConversationId::System, _) => None,
            (_, Some(local)) => local.timeline.gaps.last().map(|(_, end)| *end),
            (_, None) => Some(END),
        };
        Ok(Window {
            items,
            has_older: has_more || gap.is_some(),
            gap_end: gap.filter(|end| Some(*end) >= lowest),
        })
    }

    /// Discards what the server assigns again after a rewind.
    pub(crate) fn rewind(&mut self) -> Result<()> {
        self.store.clear(Kind::SyncToken)?;
        for id in self.server_conversations() {
            self.edit(&id)?.listed = None;
            self.apply(&id, Input::Rewind)?;
            let live = self.live.entry(id).or_default();
            live.receipts.clear();
            live.has_all_receipts = false;
        }
        self.is_rewind_recent = true;
        self.events.push(Event::Rewind);
        Ok(())
    }

    /// Makes the timelines compare what they show with the server's history.
    pub(crate) fn verify_again(&mut self) -> Result<()> {
        let ids = self.server_conversations();
        ids.iter().try_for_each(|id| self.apply(id, Input::Stale(0)))
    }

    /// Like [`Self::verify_again`] after a disconnect, which also ends the streamed messages. It needs no store.
    pub(crate) fn distrust_all(&mut self) {
        for local in self.local.values_mut() {
            local.timeline.disconnected();
        }
        self.live.values().for_each(|live| live.changed.send_replace(()));
    }

    pub(crate) fn server_conversations(&self) -> Vec<ConversationId> {
        let ids = self.local.keys().filter(|id| **id != ConversationId::System);
        ids.cloned().collect()
    }

    /// Writes what the transaction has changed in memory. Returns whether the list has changed.
    fn persist(&mut self) -> Result<bool> {
        let mut has_list_changed = false;
        for (id, old) in &self.undo {
            let (new, scope) = (self.local.entry(id.clone()).or_default(), self.store.scope(id));
            report_failures(
                id,
                &old.timeline.unsent,
                &mut new.timeline.unsent,
                &mut self.events,
            );
            let (before, after) = (&old.timeline.unsent, &new.timeline.unsent);
            for gone in before.iter().filter(|unsent| find(after, unsent).is_none()) {
                self.store
                    .remove(Kind::Unsent, scope, gone.number..=gone.number)?;
            }
            for unsent in after.iter().filter(|unsent| find(before, unsent) != Some(unsent)) {
                self.store
                    .put(Kind::Unsent, scope, unsent.number, &(id, unsent))?;
            }
            match &new.listed {
                listed if *listed == old.listed => {}
                Some(listed) => self.store.put(Kind::Conversation, scope, 0, listed)?,
                None => self.store.remove(Kind::Conversation, scope, 0..=0)?,
            }
            match new.draft.as_str() {
                draft if draft == old.draft => {}
                "" => self.store.remove(Kind::Draft, scope, 0..=0)?,
                draft => self.store.put(Kind::Draft, scope, 0, &(id, draft))?,
            }
            has_list_changed |=
                new.listed != old.listed || new.draft != old.draft || before.len() != after.len();
        }
        Ok(has_list_changed)
    }
}

pub(crate) struct Window {
    pub(crate) items: Vec<Item>,
    pub(crate) has_older: bool,
    pub(crate) gap_end: Option<i64>,
}

fn messages<'a>(store: &'a Store, id: &ConversationId) -> StoredMessages<'a> {
    let kind = if *id == ConversationId::System {
        Kind::SystemMessage
    } else {
        Kind::Message
    };
    let scope = store.scope(id);
    StoredMessages { store, kind, scope }
}

fn find<'a>(queue: &'a [Unsent], unsent: &Unsent) -> Option<&'a Unsent> {
    queue.get(
        queue
            .binary_search_by_key(&unsent.number, |queued| queued.number)
            .ok()?,
    )
}

/// Announces the entries that have just failed. A failed reaction or revocation has no text to keep, and is removed.
fn report_failures(id: &ConversationId, before: &[Unsent], after: &mut Vec<Unsent>, events: &mut Vec<Event>) {
    after.retain(|unsent| {
        let ItemState::Failed { reason } = &unsent.item.state else {
            return true;
        };
        if find(before, unsent).is_none_or(|old| old.item.state == ItemState::Sending) {
            events.push(Event::SendFailed {
                conversation: id.clone(),
                id: unsent.item.id,
                reason: reason.clone(),
            });
        }
        matches!(unsent.action, Action::Message | Action::Edit(_))
    });
}

/// The state, and the signals of its changes.
pub(crate) struct Shared {
    /// Empty once the messenger is closed.
    pub(crate) state: Arc<Mutex<Option<State>>>,
    pub(crate) events: broadcast::Sender<Event>,
    pub(crate) calls: CallInbox,
    pub(crate) list_changed: watch::Sender<()>,
    /// Starts a sync of the list.
    pub(crate) list_stale: Notify,
    /// Makes the connection look for messages to send and gaps to fill.
    pub(crate) work: Notify,
}

impl Shared {
    pub(crate) fn new(state: State) -> Self {
        Self {
            state: Arc::new(Mutex::new(Some(state))),
            events: broadcast::Sender::new(EVENTS_MAX),
            calls: CallInbox::default(),
            list_changed: watch::Sender::default(),
            list_stale: Notify::new(),
            work: Notify::new(),
        }
    }

    /// Runs `work` on a thread that may block. Calls run in order, also if their callers are cancelled meanwhile.
    pub(crate) async fn with<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut State) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let mut state = Arc::clone(&self.state).lock_owned().await;
        tokio::task::spawn_blocking(move || work(state.as_mut().ok_or(Error::Closed)?)).await?
    }

    /// Like [`Self::with`], in a transaction. Its changes are announced once they are durable.
    pub(crate) async fn write<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&mut State) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let shared = Arc::clone(self);
        self.with(move |state| shared.transact(state, work)).await
    }

    pub(crate) async fn apply(self: &Arc<Self>, id: &ConversationId, input: Input) -> Result<()> {
        let id = id.clone();
        self.write(move |state| state.apply(&id, input)).await
    }

    fn transact<T>(&self, state: &mut State, work: impl FnOnce(&mut State) -> Result<T>) -> Result<T> {
        let account = state.account.clone();
        let result = state.store.execute("BEGIN").and_then(|()| {
            let (value, has_list_changed) = (work(state)?, state.persist()?);
            if state.account != account {
                state
                    .store
                    .put(Kind::Account, Scope::default(), 0, &state.account)?;
            }
            state.store.execute("COMMIT")?;
            Ok((value, has_list_changed))
        });
        let (undo, events) = (std::mem::take(&mut state.undo), std::mem::take(&mut state.events));
        let is_list_stale = std::mem::take(&mut state.is_list_stale);
        let (value, has_list_changed) = match result {
            Ok(committed) => committed,
            Err(error) => {
                // SQLite has already rolled back after some errors.
                let _ = state.store.execute("ROLLBACK");
                state.local.extend(undo);
                state.account = account;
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
