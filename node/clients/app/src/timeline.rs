//! One conversation's messages as a snapshot and changes, and the actions on them.

mod actions;
mod audience;
mod paging;
mod streams;

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{SystemTime, UNIX_EPOCH};

use parking_lot::Mutex;
use tim_client::new_message_id;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

pub use self::streams::StreamWriter;
use crate::connection::Core;
use crate::diff::{Step, diff};
use crate::state::attendance::{Attendance, Attendee};
use crate::state::{Span, State};
use crate::store::files::{self, NewFile};
use crate::timeline_state::{Action, END, Input, Messages as _, Unsent};
use crate::{
    ConversationId, Error, Item, ItemState, Outgoing, Receipt, Result, TimelineChange, TimelineDetails,
    TimelineSnapshot, convert, media,
};

const PAGE_SIZE: usize = 50;
const WINDOW_MAX: usize = 10_000;
const UNSENT_MAX: usize = 1000;
/// The size of the largest frame that the client sends.
const TEXT_BYTES_MAX: usize = 1 << 20;

pub(crate) fn now() -> i64 {
    let elapsed = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    elapsed.as_nanos().try_into().unwrap_or(i64::MAX)
}

/// The newest messages of a conversation, followed by its streamed and unsent ones. Each handle serves one
/// view.
///
/// While a handle exists, its messages are compared with the server's history after each login.
#[cfg_attr(feature = "uniffi", derive(uniffi::Object))]
pub struct Timeline {
    core: Arc<Core>,
    id: ConversationId,
    window: Arc<Mutex<Span>>,
    changed: watch::Receiver<()>,
    shown: Mutex<TimelineSnapshot>,
    /// Set if it keeps its room attended.
    attendee: Option<Arc<Attendee>>,
}

#[cfg_attr(feature = "uniffi", uniffi::export(async_runtime = "tokio"))]
impl Timeline {
    /// Returns the stored content, which later changes refer to.
    pub async fn snapshot(&self) -> Result<TimelineSnapshot> {
        let (snapshot, _) = self.read().await?;
        self.shown.lock().clone_from(&snapshot);
        Ok(snapshot)
    }

    /// Waits for the changes since the last result of this handle, which starts empty. It is cancel safe.
    pub async fn next(&self) -> Result<Vec<TimelineChange>> {
        let mut changed = self.changed.clone();
        loop {
            changed.mark_unchanged();
            let (new, typing_ends) = self.read().await?;
            let old = std::mem::replace(&mut *self.shown.lock(), new.clone());
            let steps = diff(&old.items, &new.items, |item| (&item.sender, item.id)).into_iter();
            let steps = steps.map(|step| match step {
                Step::Insert(index, item) => TimelineChange::Insert { index, item },
                Step::Update(index, item) => TimelineChange::Update { index, item },
                Step::Remove(index) => TimelineChange::Remove { index },
            });
            let details = Some(new.details).filter(|details| *details != old.details);
            let changes: Vec<_> = steps
                .chain(details.map(|details| TimelineChange::Details { details }))
                .collect();
            match typing_ends {
                _ if !changes.is_empty() => return Ok(changes),
                Some(deadline) => drop(timeout_at(deadline, changed.changed()).await),
                None => drop(changed.changed().await),
            }
        }
    }

    /// Fetches the read positions of all members. Up to 100 members, they stay current without it.
    pub async fn load_receipts(&self) -> Result<()> {
        let link = self.core.link()?;
        link.load_receipts(&self.id, true).await
    }

    /// Stores a message in the outbox, and returns its ID. It is sent once there is a connection, also after
    /// a restart.
    pub async fn send(&self, message: Outgoing) -> Result<i64> {
        let mut unsent = entry(Action::Message, Some(message.text));
        unsent.item.reply_to = message.reply_to;
        unsent.item.mentions = message.mentions;
        unsent.item.is_burnable = message.is_burnable;
        unsent.item.data = message.data;
        unsent.item.udtype = message.udtype;
        unsent.item.extend = message.extend;
        let directory = files::directory(self.core.config.store_path.as_ref());
        let copy = match message.file {
            Some(file) => Some(NewFile::copy(file.path.into(), file.media_type, directory).await?),
            None => None,
        };
        unsent.item.attachment = copy.as_ref().map(|copy| copy.file.attachment());
        media::encode(&mut unsent.item, message.voice_millis, message.thumbnail)?;
        self.queue(unsent, copy).await
    }

    /// Queues a new text for this account's message, and returns the edit's ID. Its data and keys stay.
    pub async fn edit(&self, mid: i64, text: String) -> Result<i64> {
        self.queue(entry(Action::Edit(mid), Some(text)), None).await
    }

    /// Like [`Self::edit`], with up to 50 account IDs that the new text mentions, or `*` for everyone. Those
    /// that the message did not mention are marked.
    pub async fn edit_mentioning(&self, mid: i64, text: String, mentions: Vec<String>) -> Result<i64> {
        let mut unsent = entry(Action::Edit(mid), Some(text));
        unsent.item.added_mentions = mentions;
        unsent.replaces_mentions = true;
        self.queue(unsent, None).await
    }

    /// Like [`Self::edit`], but replaces the message's data and keys too, and with them its thumbnail,
    /// duration and added mentions.
    pub async fn edit_content(
        &self,
        mid: i64,
        text: String,
        data: Option<Vec<u8>>,
        extend: HashMap<String, String>,
    ) -> Result<i64> {
        let mut unsent = entry(Action::Edit(mid), Some(text));
        unsent.item.data = data;
        unsent.item.extend = extend;
        unsent.replaces_content = true;
        self.queue(unsent, None).await
    }

    /// Queues this account's reaction to a message, and returns its ID. An empty text removes it.
    pub async fn react(&self, mid: i64, text: String) -> Result<i64> {
        self.queue(entry(Action::React(mid), Some(text)), None).await
    }

    /// Queues the erasure of a message for all members, and returns its ID.
    pub async fn revoke(&self, mid: i64) -> Result<i64> {
        self.queue(entry(Action::Revoke(mid), None), None).await
    }

    /// Queues a failed item again, under the same ID.
    pub async fn retry(&self, id: i64) -> Result<()> {
        let name = self.id.clone();
        let retry = move |state: &mut State| {
            let mut queue = state.edit(&name)?.timeline.unsent.iter();
            let failed = queue.find(|unsent| unsent.item.id == id && unsent.item.state != ItemState::Sending);
            let failed = failed
                .cloned()
                .ok_or_else(|| Error::invalid("no failed item has this ID"))?;
            state.apply(&name, Input::Queue(Box::new(failed)))
        };
        self.core.shared.write(retry).await
    }

    /// Removes an item from the outbox. One that is already on its way may still be stored.
    pub async fn cancel(&self, id: i64) -> Result<()> {
        self.core.shared.apply(&self.id, Input::Cancel(id)).await
    }

    /// Marks all stored messages and their mentions as read, and removes an unread mark. The server is
    /// notified once there is a connection.
    pub async fn mark_read(&self) -> Result<()> {
        self.mark_read_up_to(END).await
    }

    /// Like [`Self::mark_read`], but leaves the messages after `mid` unread.
    pub async fn mark_read_up_to(&self, mid: i64) -> Result<()> {
        let id = self.id.clone();
        self.core
            .shared
            .write(move |state| state.mark_read(&id, mid))
            .await
    }

    /// Returns the saved draft, or an empty text.
    pub async fn draft(&self) -> Result<String> {
        let id = self.id.clone();
        self.core
            .shared
            .with(move |state| Ok(state.local.touch(&id).draft.clone()))
            .await
    }

    /// Saves a draft on this device. An empty text deletes it.
    pub async fn set_draft(&self, text: String) -> Result<()> {
        check_size(text.len())?;
        let id = self.id.clone();
        self.core
            .shared
            .write(move |state| state.edit(&id).map(|local| local.draft = text))
            .await
    }

    /// Returns the `mid` that the draft replies to. A rewind removes it.
    pub async fn draft_reply_to(&self) -> Result<Option<i64>> {
        let id = self.id.clone();
        let load = move |state: &mut State| Ok(state.local.touch(&id).notes.draft_reply_to);
        self.core.shared.with(load).await
    }

    /// Saves or removes the draft's reply target.
    pub async fn set_draft_reply_to(&self, mid: Option<i64>) -> Result<()> {
        let id = self.id.clone();
        let store = move |state: &mut State| state.edit(&id).map(|local| local.notes.draft_reply_to = mid);
        self.core.shared.write(store).await
    }

    /// Shows the others that this account is typing. Call it every 3 s. Without a connection it does nothing.
    pub async fn send_typing(&self) -> Result<()> {
        let (chat, Ok(link)) = (self.id.chat()?, self.core.link()) else {
            return Ok(());
        };
        if self.core.shared.is_watched(&self.id).await? {
            return Ok(());
        }
        Ok(link.client().send_typing(&chat).await?)
    }
}

impl Timeline {
    pub(crate) async fn open(core: Arc<Core>, id: ConversationId) -> Result<Self> {
        let id = match id {
            // An address may have its checksum.
            ConversationId::Direct { account } => ConversationId::Direct {
                account: tim_client::network::to_account(&account).into_owned(),
            },
            id => id,
        };
        let window = Arc::new(Mutex::new(Span::newest(PAGE_SIZE)));
        let name = id.clone();
        let handle = Arc::downgrade(&window);
        let register = |state: &mut State| {
            state.opened.insert(name.clone());
            let live = state.live.entry(name).or_default();
            live.windows.retain(|window| window.strong_count() > 0);
            live.windows.push(handle);
            live.has_all_receipts = false;
            Ok(live.changed.subscribe())
        };
        let changed = core.shared.with(register).await?;
        let shown = Mutex::default();
        core.shared.work.notify_one();
        Ok(Self {
            core,
            id,
            window,
            changed,
            shown,
            attendee: None,
        })
    }

    async fn queue(&self, mut unsent: Unsent, copy: Option<NewFile>) -> Result<i64> {
        self.id.chat()?;
        check_content(&mut unsent.item)?;
        let id = self.id.clone();
        let message_id = unsent.item.id;
        let queue = move |state: &mut State| {
            if state.account.id.is_empty() {
                return Err(Error::LoginRequired);
            }
            if copy.is_some() && state.store.is_watched(&id) {
                return Err(Error::invalid("only members can send a file; send a text"));
            }
            unsent.item.sender.clone_from(&state.account.id);
            unsent.file = copy.map(|copy| state.store.keep(copy)).transpose()?;
            if let Action::Edit(mid) = unsent.action {
                let original = state.messages(&id).get(mid)?.unwrap_or_default();
                let item = &mut unsent.item;
                item.edit_of = Some(mid);
                item.attachment = original.attachment;
                item.reply_to = original.reply_to;
                item.added_mentions
                    .retain(|account| !original.mentions.contains(account));
                item.mentions = original.mentions;
            }
            let local = state.edit(&id)?;
            if local.timeline.unsent.len() >= UNSENT_MAX {
                return Err(Error::OutboxFull);
            }
            unsent.must_encrypt = local
                .listed
                .as_ref()
                .is_some_and(|listed| listed.conversation.is_encrypted);
            state.apply(&id, Input::Queue(Box::new(unsent)))
        };
        self.core.shared.write(queue).await.map(|()| message_id)
    }

    /// Also returns when the next typing indicator ends.
    async fn read(&self) -> Result<(TimelineSnapshot, Option<Instant>)> {
        let id = self.id.clone();
        let span = *self.window.lock();
        let is_attending = self.attendee.is_some();
        let load = move |state: &mut State| read(state, &id, span, is_attending);
        self.core.shared.with(load).await
    }
}

fn read(
    state: &mut State,
    id: &ConversationId,
    span: Span,
    is_attending: bool,
) -> Result<(TimelineSnapshot, Option<Instant>)> {
    let window = state.window(id, span)?;
    let local = state.local.touch(id);
    let live = state.live.entry(id.clone()).or_default();
    live.typing.retain(|_, until| *until > Instant::now());
    let mut receipts = live.receipts.clone();
    if let (ConversationId::Direct { account }, Some(listed)) = (id, &local.listed) {
        receipts.extend(listed.peer_read_mid.map(|mid| (account.clone(), mid)));
    }
    receipts.remove(&state.account.id);
    let attendance = state.attendances.get(id).filter(|_| is_attending);
    let may_write = attendance.is_some_and(|it| it.is_for_writers && it.end_reason().is_none());
    let details = TimelineDetails {
        typing: live.typing.keys().cloned().collect(),
        receipts: receipts
            .into_iter()
            .map(|(account, mid)| Receipt { account, mid })
            .collect(),
        has_older: window.has_older && span.count < WINDOW_MAX,
        has_newer: span.end < END,
        pins: live.pins.clone().unwrap_or_default(),
        is_synced: window.gap_end.is_none(),
        viewers: attendance.map(|attendance| attendance.viewers),
        ended: attendance.and_then(Attendance::end_reason).cloned(),
        is_read_only: state.store.is_watched(id) && (!may_write || state.account.id.is_empty()),
    };
    let items = local.timeline.items(window.items).into_iter();
    let mut items: Vec<Item> = items
        .filter(|item| item.mid.is_some() || !details.has_newer)
        .map(media::decode)
        .collect();
    for item in items
        .iter_mut()
        .filter(|item| item.state == ItemState::Sending && item.attachment.is_some())
    {
        let upload = live.upload.as_ref().filter(|(id, _)| *id == item.id);
        item.upload_percent = Some(upload.map_or(0, |(_, percent)| percent.load(Ordering::Relaxed)));
    }
    Ok((
        TimelineSnapshot { items, details },
        live.typing.values().min().copied(),
    ))
}

fn entry(action: Action, text: Option<String>) -> Unsent {
    let id = new_message_id();
    let timestamp = now();
    let item = Item {
        id,
        timestamp,
        text,
        ..Item::default()
    };
    Unsent {
        action,
        item,
        ..Unsent::default()
    }
}

fn check_content(item: &mut Item) -> Result<()> {
    if let Some(key) = item.extend.keys().find(|key| convert::is_reserved(key)) {
        return Err(Error::invalid(format!(
            "the key {key} of extend is reserved; choose another"
        )));
    }
    item.data.take_if(|data| data.is_empty());
    let texts = item.extend.keys().chain(item.extend.values()).chain(&item.text);
    check_size(
        texts
            .map(String::len)
            .chain(item.data.as_ref().map(Vec::len))
            .sum(),
    )
}

fn check_size(bytes: usize) -> Result<()> {
    if bytes > TEXT_BYTES_MAX {
        return Err(Error::invalid("the content exceeds 1 MiB; send it as a file"));
    }
    Ok(())
}
