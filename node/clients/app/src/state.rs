//! The state that all handles and tasks share. It changes only in transactions, which reach the store or
//! leave no trace.

pub(crate) mod attendance;
mod conversations;
pub(crate) mod events;
mod reads;
mod shared;
mod sync_token;

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::path::Path;
use std::sync::atomic::AtomicU8;
use std::sync::{Arc, Weak};

use serde::{Deserialize, Serialize};
use tokio::sync::{Mutex, watch};
use tokio::time::Instant;

use self::attendance::Attendance;
use self::conversations::Conversations;
pub(crate) use self::conversations::{Subset, Version};
pub(crate) use self::shared::Shared;
use self::sync_token::SyncToken;
use crate::messenger::sign_on::{PendingSignOn, ProviderSession};
use crate::store::files::LocalFile;
use crate::store::{Kind, Scope, Store, StoredMessages};
use crate::timeline_state::{Action, END, Input, Message, Messages as _, TimelineState, Unsent};
use crate::{
    Conversation, ConversationId, Event, Item, ItemState, Options, Protection, Result, convert, media,
};

/// The server's limit for `unread`.
pub(crate) const UNREAD_MAX: u32 = 100;

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Account {
    /// Empty until the first login.
    pub(crate) id: String,
    pub(crate) credential: Option<String>,
    pub(crate) credential_expires_at: Option<i64>,
    /// Set if the credential comes from a sign-on.
    pub(crate) provider_session: Option<ProviderSession>,
    pub(crate) pending_sign_on: Option<PendingSignOn>,
    /// The login name, for a new credential after a change of the password.
    pub(crate) name: Option<String>,
    /// The URLs of the deployment's data centres.
    pub(crate) data_centers: Vec<String>,
    /// The position of the newest stored event.
    pub(crate) last_event: i64,
    pub(crate) rewind_epoch: i64,
    /// Set from a rewind until the list is loaded a second time.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_rewind_recent: bool,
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
    /// Whether the server's unread mark is to be removed with that position.
    pub(crate) removes_mark: bool,
    /// The server's name for that mark, so that the removal spares a later one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) mark_checkpoint: Option<String>,
    /// Set if the unread count after that position is an estimate, which needs a sync.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_unread_estimated: bool,
    /// Set from a local change of the preview until the server returns the entry.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_preview_predicted: bool,
    /// Set if a delivery has created it for a room that the server's list omits. The room may be archived, so
    /// the entry is not shown until the server returns it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_withheld: bool,
}

/// The details of a conversation that the server cannot replace.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Notes {
    pub(crate) draft_reply_to: Option<i64>,
    /// Its last title in the server's list, while it has a draft or unsent messages.
    pub(crate) title: String,
}

/// The stored messages that a timeline shows: the newest `count` up to the `mid` in `end`.
#[derive(Clone, Copy)]
pub(crate) struct Span {
    pub(crate) count: usize,
    pub(crate) end: i64,
}

impl Span {
    pub(crate) const fn newest(count: usize) -> Self {
        Self { count, end: END }
    }
}

/// The part of a conversation that a failed transaction restores.
#[derive(Clone, Default)]
pub(crate) struct Local {
    pub(crate) timeline: TimelineState,
    pub(crate) listed: Option<Listed>,
    pub(crate) draft: String,
    pub(crate) notes: Notes,
    /// The highest `mid` that an event has announced. Unset until the conversation is first changed.
    announced: Option<i64>,
}

impl Local {
    pub(crate) fn has_own_content(&self) -> bool {
        !self.timeline.unsent.is_empty() || !self.draft.is_empty()
    }

    /// Returns its entry, if the list shows that.
    pub(crate) fn shown_entry(&self) -> Option<&Listed> {
        self.listed.as_ref().filter(|listed| !listed.is_withheld)
    }

    pub(crate) fn is_sending(&self) -> bool {
        let mut queue = self.timeline.unsent.iter();
        queue.any(|unsent| unsent.item.state == ItemState::Sending)
    }

    pub(crate) fn unlist(&mut self) {
        if let Some(listed) = self
            .listed
            .take()
            .filter(|listed| !listed.conversation.title.is_empty())
        {
            self.notes.title = listed.conversation.title;
        }
    }
}

/// The part of a conversation that is never stored.
#[derive(Default)]
pub(crate) struct Live {
    pub(crate) changed: watch::Sender<()>,
    /// One for each open timeline.
    pub(crate) windows: Vec<Weak<parking_lot::Mutex<Span>>>,
    /// Held from [`Input::Request`] until its response is applied.
    pub(crate) request: Arc<Mutex<()>>,
    /// When each account's indicator ends.
    pub(crate) typing: BTreeMap<String, Instant>,
    pub(crate) receipts: BTreeMap<String, i64>,
    /// Whether all pages of receipts have been fetched since a timeline was last opened.
    pub(crate) has_all_receipts: bool,
    /// Set once a timeline has requested them.
    pub(crate) pins: Option<Vec<Item>>,
    pub(crate) are_pins_stale: bool,
    /// The ID of the message whose file was last uploaded, and the percentage sent.
    pub(crate) upload: Option<(i64, Arc<AtomicU8>)>,
}

impl Live {
    pub(crate) fn spans(&self) -> impl Iterator<Item = Span> {
        self.windows
            .iter()
            .filter_map(Weak::upgrade)
            .map(|span| *span.lock())
    }

    /// Drops the pinned messages that an input erases, and notes if it may change the others.
    fn update_pins(&mut self, input: &Input) {
        let Some(pins) = &mut self.pins else { return };
        match input {
            Input::Erase(mid) => pins.retain(|item| item.mid != Some(*mid)),
            Input::Floor(mid) => pins.retain(|item| item.mid > Some(*mid)),
            Input::Reset | Input::Rewind => pins.clear(),
            _ => {}
        }
        self.are_pins_stale |= match input {
            Input::Edit(mid, _) | Input::Reaction { mid, .. } => {
                pins.iter().any(|item| item.mid == Some(*mid))
            }
            input => matches!(input, Input::Erase(_) | Input::Stale(_) | Input::Reset),
        };
    }
}

pub(crate) struct State {
    pub(crate) store: Store,
    pub(crate) account: Account,
    pub(crate) local: Conversations,
    pub(crate) live: HashMap<ConversationId, Live>,
    /// The conversations that may have an open timeline.
    pub(crate) opened: BTreeSet<ConversationId>,
    pub(crate) attendances: BTreeMap<ConversationId, Attendance>,
    /// Whether the latest login is a guest's, which has no account and no keys.
    pub(crate) is_guest: bool,
    /// The conversations that have something to send, or stored messages to reload.
    pub(crate) busy: Subset,
    /// The listed conversations whose entry or preview the server has not confirmed.
    pub(crate) unconfirmed: Subset,
    /// The direct conversations whose title is outdated.
    pub(crate) untitled: Subset,
    /// It covers exactly the stored entries of the list, because both change in one transaction.
    sync_token: Arc<SyncToken>,
    pub(crate) receipts_on_demand: bool,
    pub(crate) options: Options,
    /// The status texts of the accounts that are online, and the own one.
    pub(crate) presence: HashMap<String, String>,
    pub(crate) own_presence: Option<String>,
    pub(crate) list_changed: watch::Sender<()>,
    pub(crate) events_stored: watch::Sender<()>,
    /// Counts the logins, so that only the latest one saves the device's keys.
    pub(crate) logins: u64,
    /// Set if the next sync must load the whole list.
    pub(crate) must_reload_list: bool,
    /// The conversations with a message or an own read since the list was last requested.
    pub(crate) predicted_since_sync: HashSet<ConversationId>,
    /// The conversations whose preview was predicted before that request, so that the sync must return them.
    pub(crate) expected_in_sync: Vec<ConversationId>,
    /// The conversations of the open transaction, as they were before it.
    undo: HashMap<ConversationId, Local>,
    /// The events of the open transaction.
    pub(crate) events: Vec<Event>,
    /// Set if the open transaction needs a sync of the list.
    pub(crate) is_list_stale: bool,
}

/// What the state keeps of the store.
#[derive(Default)]
struct Stored {
    account: Account,
    local: HashMap<ConversationId, Local>,
    sync_token: SyncToken,
}

impl State {
    pub(crate) fn open(path: &Path, key: &[u8]) -> Result<Self> {
        Self::load(Store::open(path, key)?)
    }

    fn read(store: &Store) -> Result<Stored> {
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
        for (id, notes) in store.all(Kind::Notes)? {
            local.entry(id).or_default().notes = notes;
        }
        Ok(Stored {
            account: store.get(Kind::Account, Scope::default())?.unwrap_or_default(),
            local,
            sync_token: SyncToken::read(store)?,
        })
    }

    pub(crate) fn load(mut store: Store) -> Result<Self> {
        let stored = store.read_if_changed(Self::read)?.unwrap_or_default();
        let mut local = Conversations::default();
        local.replace(stored.local);
        Ok(Self {
            account: stored.account,
            store,
            local,
            opened: BTreeSet::new(),
            attendances: BTreeMap::new(),
            is_guest: false,
            busy: Subset::new(is_busy),
            unconfirmed: Subset::new(is_unconfirmed),
            untitled: Subset::new(is_untitled),
            sync_token: Arc::new(stored.sync_token),
            options: Options::default(),
            presence: HashMap::new(),
            own_presence: None,
            list_changed: watch::Sender::default(),
            events_stored: watch::Sender::default(),
            live: HashMap::new(),
            receipts_on_demand: false,
            logins: 0,
            must_reload_list: false,
            predicted_since_sync: HashSet::new(),
            expected_in_sync: Vec::new(),
            undo: HashMap::new(),
            events: Vec::new(),
            is_list_stale: false,
        })
    }

    /// Reads what another messenger has written while this one was suspended.
    fn refresh(&mut self) -> Result<()> {
        if let Some(stored) = self.store.read_if_changed(Self::read)? {
            self.account = stored.account;
            self.sync_token = Arc::new(stored.sync_token);
            self.local.change_all(|local| *local = Local::default());
            self.local.replace(stored.local);
            self.distrust_all();
            self.events_stored.send_replace(());
        }
        Ok(())
    }

    /// Makes this messenger the store's only writer.
    pub(crate) fn lock(&mut self) -> Result<()> {
        if self.store.is_locked() {
            return Ok(());
        }
        self.store.lock()?;
        self.refresh().inspect_err(|_| self.store.unlock())
    }

    /// Deletes all that the device has of its account, except the account's ID. The handles stay open, and
    /// the next login is a new device's.
    pub(crate) fn erase(&mut self) -> Result<()> {
        self.lock()?;
        self.store.clear()?;
        self.account = Account {
            // Without it, an app would register the account again instead of logging in.
            id: std::mem::take(&mut self.account.id),
            rewind_epoch: self.account.rewind_epoch,
            // A reader of the stored events continues after the last position that it has seen.
            last_event: self.account.last_event,
            ..Account::default()
        };
        // The connection that has ended must not save its keys again.
        self.logins += 1;
        self.sync_token = Arc::default();
        self.local.change_all(|local| *local = Local::default());
        for live in self.live.values_mut() {
            live.typing.clear();
            live.receipts.clear();
            live.update_pins(&Input::Reset);
        }
        self.distrust_all();
        self.store.put(Kind::Account, Scope::default(), 0, &self.account)
    }

    pub(crate) fn sync_token(&self) -> Option<String> {
        self.sync_token.text()
    }

    /// Stores the token in the open transaction. An empty one makes the next sync return all entries.
    pub(crate) fn set_sync_token(&mut self, text: &str) -> Result<()> {
        self.sync_token = Arc::new(self.sync_token.write(&self.store, text)?);
        Ok(())
    }

    fn delete_orphans(&self) {
        let queued = self.local.all().flat_map(|(_, local)| &local.timeline.unsent);
        if let Err(error) = self
            .store
            .delete_orphans(queued.filter_map(|unsent| unsent.file.as_ref()))
        {
            tracing::warn!(%error, "cannot delete unused files");
        }
    }

    /// Caches the file of a message, unless that has been erased or replaced meanwhile.
    pub(crate) fn cache(&self, id: &ConversationId, item: &Item, file: LocalFile) -> Result<()> {
        let messages = self.messages(id);
        let mid = item.mid.unwrap_or(0);
        let bytes_max = self.options.media_cache_bytes;
        let is_stored = messages
            .get(mid)?
            .is_some_and(|stored| stored.id == item.id && stored.attachment.is_some());
        if is_stored && file.key.size < bytes_max {
            self.store.cache(messages.scope, mid, item, file)?;
        }
        self.store.trim_cache(bytes_max)
    }

    pub(crate) fn messages(&self, id: &ConversationId) -> StoredMessages<'_> {
        messages(&self.store, id)
    }

    /// Returns a conversation to change in the open transaction.
    pub(crate) fn edit(&mut self, id: &ConversationId) -> Result<&mut Local> {
        self.unwatch_if_listed(id)?;
        let local = self.local.touch(id);
        if local.announced.is_none() {
            let newest = messages(&self.store, id).range(1..=END, 1)?.pop();
            local.timeline.newest = newest.and_then(|item| item.mid).unwrap_or(0);
            let announced = self.store.get(Kind::Announced, self.store.scope(id))?;
            local.announced = announced.or(Some(local.timeline.newest));
        }
        self.undo.entry(id.clone()).or_insert_with(|| local.clone());
        Ok(local)
    }

    /// Applies an input to a conversation's timeline, and keeps its preview equal to the stored message.
    pub(crate) fn apply(&mut self, id: &ConversationId, input: Input) -> Result<()> {
        self.edit(id)?;
        let local = self.local.touch(id);
        let mut stored = messages(&self.store, id);
        if let Some(live) = self.live.get_mut(id) {
            live.update_pins(&input);
        }
        let is_page = matches!(input, Input::Page(_));
        let listed = local.listed.as_ref();
        let previewed = listed.and_then(|listed| listed.conversation.preview.as_ref()?.mid);
        let was_stored = match previewed {
            Some(mid) if is_page => stored.get(mid)?.is_some(),
            _ => false,
        };
        local.timeline.apply(&mut stored, input)?;
        local.announced = local.announced.min(Some(local.timeline.newest));
        let Some(Listed {
            conversation,
            floor,
            is_preview_predicted,
            ..
        }) = &mut local.listed
        else {
            return Ok(());
        };
        *floor = local.timeline.floor;
        if let Some(mid) = previewed {
            match stored.get(mid)? {
                Some(item) if item.state == ItemState::Sent => {
                    conversation.preview = Some(convert::preview(item))
                }
                // The device lacks the message, and no page has just removed it.
                None if mid > *floor && !was_stored => {}
                _ => {
                    conversation.preview = None;
                    *is_preview_predicted = true;
                    self.is_list_stale = true;
                }
            }
        } else if is_page && conversation.preview.is_none() {
            // A page restores a message whose erasure a rewind has undone.
            let newest = stored.range(1..=END, 1)?.pop();
            conversation.preview = newest
                .filter(|item| item.state == ItemState::Sent && item.timestamp == conversation.timestamp)
                .map(convert::preview);
        }
        Ok(())
    }

    /// Stores a delivery or an echo, announces it, and predicts the list's entry.
    pub(crate) fn deliver(&mut self, id: &ConversationId, message: Message) -> Result<()> {
        self.unwatch_if_listed(id)?;
        if self.store.is_watched(id) {
            self.apply(id, Input::Message(message))?;
            return self.trim(id);
        }
        let mid = message.mid;
        let item = message.item.clone();
        let me = self.account.id.clone();
        self.predicted_since_sync.insert(id.clone());
        let known = self.messages(id).get(mid)?;
        let known = known.filter(|known| known.id == item.id);
        let is_unknown = known.is_none();
        let is_erased = known.is_some_and(|known| known.state == ItemState::Erased);
        self.apply(id, Input::Message(message))?;
        let is_omitted_room = matches!(id, ConversationId::Room { .. })
            && self.local.get(id).is_none_or(|local| local.listed.is_none())
            && self.sync_token().is_some();
        let local = self.edit(id)?;
        if mid <= local.timeline.floor {
            return Ok(());
        }
        // A history page may have stored it first.
        let is_news = item.sender != me && (is_unknown || Some(mid) > local.announced);
        if is_news {
            local.announced = local.announced.max(Some(mid));
        }
        let is_unlisted = local.listed.is_none();
        let listed = local.listed.get_or_insert_default();
        listed.is_withheld |= is_omitted_room;
        let entry = &mut listed.conversation;
        if is_unlisted {
            entry.id = id.clone();
            entry.is_encrypted = item.protection != Protection::Plain;
        }
        if !is_erased && entry.preview.as_ref().and_then(|preview| preview.mid) < Some(mid) {
            listed.is_preview_predicted = true;
            if item.sender == me {
                entry.unread = 0;
            } else if mid > entry.read_mid && !item.is_silent {
                entry.unread = UNREAD_MAX.min(entry.unread + 1);
                if is_mention(&item, &me) {
                    let unseen = &mut entry.unseen_mentions;
                    unseen.push(crate::UnseenMention { mid, read_mid: mid });
                    unseen.drain(..unseen.len().saturating_sub(UNREAD_MAX as usize));
                    entry.mentions = unseen.len() as u32;
                }
            }
            entry.timestamp = item.timestamp;
            entry.preview = Some(convert::preview(item.clone()));
        }
        self.is_list_stale |= is_unlisted;
        if is_news && !item.is_silent {
            let conversation = id.clone();
            let item = media::decode(item);
            self.events.push(Event::Message { conversation, item });
        }
        Ok(())
    }

    /// Returns the messages of a span, whether older ones are stored, and the newest gap among them.
    pub(crate) fn window(&self, id: &ConversationId, Span { count, end }: Span) -> Result<Window> {
        let mut items = self.messages(id).range(1..=end, count + 1)?;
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
            (_, Some(local)) => local
                .timeline
                .gaps
                .iter()
                .rfind(|gap| gap.0 <= end)
                .map(|gap| gap.1.min(end)),
            (_, None) => Some(end),
        };
        Ok(Window {
            items,
            has_older: has_more || gap.is_some(),
            gap_end: gap.filter(|end| Some(*end) >= lowest),
        })
    }

    /// Returns the end of a gap that an open timeline shows.
    pub(crate) fn shown_gap(&self, id: &ConversationId) -> Result<Option<i64>> {
        let local = self.local.get(id);
        if local.is_some_and(|local| local.timeline.gaps.is_empty()) || self.is_unreadable(id) {
            return Ok(None);
        }
        for span in self.live.get(id).into_iter().flat_map(Live::spans) {
            if let Some(end) = self.window(id, span)?.gap_end {
                return Ok(Some(end));
            }
        }
        Ok(None)
    }

    /// Discards what the server assigns again after a rewind.
    pub(crate) fn rewind(&mut self) -> Result<()> {
        self.set_sync_token("")?;
        for id in self.server_conversations() {
            let local = self.edit(&id)?;
            local.unlist();
            local.notes.draft_reply_to = None;
            self.apply(&id, Input::Rewind)?;
            let live = self.live.entry(id).or_default();
            live.receipts.clear();
            live.has_all_receipts = false;
        }
        self.account.is_rewind_recent = true;
        self.must_reload_list = false;
        self.events.push(Event::Rewind);
        Ok(())
    }

    /// Starts to remove the lost entries that were delivered after a rewind's announcement.
    pub(crate) fn finish_rewind(&mut self) -> Result<()> {
        self.must_reload_list = true;
        self.is_list_stale = true;
        self.verify_again()
    }

    /// Makes the timelines compare what they show with the server's history.
    pub(crate) fn verify_again(&mut self) -> Result<()> {
        let ids = self.server_conversations();
        ids.iter().try_for_each(|id| self.apply(id, Input::Stale(0)))
    }

    /// Like [`Self::verify_again`] after a disconnect, which also ends the streamed messages. It needs no
    /// store.
    pub(crate) fn distrust_all(&mut self) {
        self.local.change_all(|local| local.timeline.disconnected());
        for live in self.live.values_mut() {
            live.are_pins_stale = true;
            live.changed.send_replace(());
        }
        self.attendances.values_mut().for_each(Attendance::renew);
        self.presence.clear();
        self.list_changed.send_replace(());
    }

    pub(crate) fn server_conversations(&self) -> Vec<ConversationId> {
        let ids = self.local.all().map(|(id, _)| id);
        ids.filter(|id| **id != ConversationId::System).cloned().collect()
    }

    /// Writes what the transaction has changed in memory. Returns whether the list has changed.
    fn persist(&mut self) -> Result<bool> {
        let mut has_list_changed = false;
        for (id, old) in &self.undo {
            let new = self.local.touch(id);
            let scope = self.store.scope(id);
            // A watched room only loses rows, which date from a membership.
            let is_stored = !self.store.is_watched(id);
            report_failures(
                id,
                &old.timeline.unsent,
                &mut new.timeline.unsent,
                &mut self.events,
            );
            if !new.has_own_content() {
                new.notes.title.clear();
            }
            match &new.notes {
                notes if *notes == old.notes => {}
                notes if *notes == Notes::default() => self.store.remove(Kind::Notes, scope, 0..=0)?,
                notes if is_stored => self.store.put(Kind::Notes, scope, 0, &(id, notes))?,
                _ => {}
            }
            // A message that a history page has stored still needs its event after a restart.
            if is_stored && (new.announced, new.timeline.newest) != (old.announced, old.timeline.newest) {
                self.store
                    .put(Kind::Announced, scope, 0, &new.announced.unwrap_or(0))?;
            }
            let before = &old.timeline.unsent;
            let after = &new.timeline.unsent;
            for gone in before.iter().filter(|unsent| find(after, unsent).is_none()) {
                self.store
                    .remove(Kind::Unsent, scope, gone.number..=gone.number)?;
                self.store.has_orphans.update(|had| had || gone.file.is_some());
            }
            for unsent in after
                .iter()
                .filter(|unsent| is_stored && find(before, unsent) != Some(unsent))
            {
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
                draft if is_stored => self.store.put(Kind::Draft, scope, 0, &(id, draft))?,
                _ => {}
            }
            has_list_changed |= new.listed != old.listed || new.draft != old.draft || before != after;
        }
        Ok(has_list_changed)
    }
}

pub(crate) struct Window {
    pub(crate) items: Vec<Item>,
    pub(crate) has_older: bool,
    pub(crate) gap_end: Option<i64>,
}

fn is_busy(_: &ConversationId, local: &Local) -> bool {
    let listed = local.listed.as_ref();
    local.is_sending() || listed.is_some_and(|listed| listed.unsent_read_mid.is_some() || listed.must_reload)
}

fn is_unconfirmed(id: &ConversationId, local: &Local) -> bool {
    let listed = local.listed.as_ref();
    *id != ConversationId::System
        && listed.is_some_and(|listed| listed.key.is_empty() || listed.is_preview_predicted)
}

fn is_untitled(id: &ConversationId, local: &Local) -> bool {
    matches!(id, ConversationId::Direct { .. })
        && local.listed.as_ref().is_some_and(|listed| !listed.has_title)
}

fn is_mention(item: &Item, me: &str) -> bool {
    item.mentions
        .iter()
        .any(|account| account == me || account == "*")
}

fn messages<'a>(store: &'a Store, id: &ConversationId) -> StoredMessages<'a> {
    let kind = if *id == ConversationId::System {
        Kind::SystemMessage
    } else if store.is_watched(id) {
        Kind::Watched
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

/// Announces the entries that have just failed. A failed reaction or revocation has no text to keep, and is
/// removed.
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
