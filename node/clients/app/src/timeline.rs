//! One conversation's messages as a snapshot and changes, and the actions on them.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{SystemTime, UNIX_EPOCH};

use parking_lot::Mutex;
use tim_client::encryption::Protection as Mark;
use tim_client::messenger::{MessageKey, MessageWriter};
use tim_client::new_message_id;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

use crate::connection::Core;
use crate::diff::{Step, diff};
use crate::state::State;
use crate::timeline_state::{Action, Input, Messages as _, Unsent};
use crate::{
    Attachment, ConversationId, Error, Item, ItemState, Outgoing, Receipt, Result, TimelineChange,
    TimelineDetails, TimelineSnapshot,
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

/// The newest messages of a conversation, followed by its streamed and unsent ones. Each handle serves one view.
///
/// While a handle exists, its messages are compared with the server's history after each login.
#[cfg_attr(feature = "uniffi", derive(uniffi::Object))]
pub struct Timeline {
    core: Arc<Core>,
    id: ConversationId,
    /// The number of stored messages to show.
    window: Arc<AtomicUsize>,
    changed: watch::Receiver<()>,
    shown: Mutex<TimelineSnapshot>,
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

    /// Shows 50 more messages, up to 10,000, and returns whether there may be older ones. With a connection, it waits until
    /// they are fetched.
    pub async fn load_older(&self) -> Result<bool> {
        let (id, window) = (self.id.clone(), Arc::clone(&self.window));
        let widen = move |state: &mut State| {
            window.store(
                WINDOW_MAX.min(window.load(Ordering::Relaxed) + PAGE_SIZE),
                Ordering::Relaxed,
            );
            state.edit(&id).map(drop)
        };
        self.core.shared.write(widen).await?;
        if let Ok(link) = self.core.link() {
            Box::pin(link.verify(&self.id)).await?;
        }
        Ok(self.read().await?.0.details.has_older)
    }

    /// Fetches the read positions of all members. Up to 100 members, they stay current without it.
    pub async fn load_receipts(&self) -> Result<()> {
        let link = self.core.link()?;
        Box::pin(link.load_receipts(&self.id, true)).await
    }

    /// Stores a message in the outbox, and returns its ID. It is sent once there is a connection, also after a restart.
    pub async fn send(&self, message: Outgoing) -> Result<i64> {
        let mut unsent = entry(Action::Message, Some(message.text));
        (unsent.item.reply_to, unsent.item.mentions) = (message.reply_to, message.mentions);
        if let Some(file) = message.file {
            let metadata = tokio::fs::metadata(&file.path).await?;
            let name = Path::new(&file.path).file_name().filter(|_| metadata.is_file());
            let name = name.ok_or_else(|| Error::invalid("only a regular file can be sent"))?;
            unsent.item.attachment = Some(Attachment {
                name: name.to_string_lossy().into_owned(),
                media_type: file.media_type,
                size: metadata.len(),
            });
            unsent.path = Some(std::path::absolute(file.path)?.to_string_lossy().into_owned());
        }
        self.queue(unsent).await
    }

    /// Queues a new text for this account's message, and returns the edit's ID.
    pub async fn edit(&self, mid: i64, text: String) -> Result<i64> {
        self.queue(entry(Action::Edit(mid), Some(text))).await
    }

    /// Queues this account's reaction to a message, and returns its ID. An empty text removes it.
    pub async fn react(&self, mid: i64, text: String) -> Result<i64> {
        self.queue(entry(Action::React(mid), Some(text))).await
    }

    /// Queues the erasure of a message for all members, and returns its ID.
    pub async fn revoke(&self, mid: i64) -> Result<i64> {
        self.queue(entry(Action::Revoke(mid), None)).await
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

    /// Marks all stored messages as read. The server is notified once there is a connection.
    pub async fn mark_read(&self) -> Result<()> {
        let id = self.id.clone();
        let mark = move |state: &mut State| {
            let local = state.edit(&id)?;
            let (newest, Some(listed)) = (local.timeline.newest, &mut local.listed) else {
                return Ok(());
            };
            let entry = &mut listed.conversation;
            if newest > entry.read_mid || (newest > 0 && entry.unread > 0) {
                (entry.unread, entry.mentions, entry.read_mid) = (0, 0, newest);
                listed.unsent_read_mid = Some(newest).filter(|_| id != ConversationId::System);
            }
            Ok(())
        };
        self.core.shared.write(mark).await
    }

    /// Returns the saved draft, or an empty text.
    pub async fn draft(&self) -> Result<String> {
        let id = self.id.clone();
        self.core
            .shared
            .write(move |state| Ok(state.edit(&id)?.draft.clone()))
            .await
    }

    /// Saves a draft on this device. An empty text deletes it.
    pub async fn set_draft(&self, text: String) -> Result<()> {
        check_size(&text)?;
        let id = self.id.clone();
        self.core
            .shared
            .write(move |state| state.edit(&id).map(|local| local.draft = text))
            .await
    }

    /// Shows the others that this account is typing. Call it every 3 s. Without a connection it does nothing.
    pub async fn send_typing(&self) -> Result<()> {
        let (chat, Ok(link)) = (self.id.chat()?, self.core.link()) else {
            return Ok(());
        };
        Ok(link.client().send_typing(&chat).await?)
    }

    /// Writes the file of a message to `path`, which exists only once the content is complete and authentic.
    pub async fn download(&self, mid: i64, path: String) -> Result<()> {
        let (chat, link, partial) = (self.id.chat()?, self.core.link()?, format!("{path}.part"));
        let message = Box::pin(link.encryption.fetch_message(&chat, mid)).await?;
        let message = message
            .ok_or_else(|| Error::invalid("the message no longer exists"))?
            .message;
        let mut file = tokio::fs::File::create(&partial).await?;
        let download = async {
            if Mark::of(&message) == Mark::Plain {
                Box::pin(link.client().download(&chat, mid, .., &mut file)).await?;
            } else {
                Box::pin(link.encryption.download(&chat, &message, &mut file)).await?;
            }
            tokio::io::AsyncWriteExt::flush(&mut file).await?;
            Ok(tokio::fs::rename(&partial, path).await?)
        };
        let result = download.await;
        let _ = tokio::fs::remove_file(partial).await;
        result
    }

    /// Starts a message that grows on the recipients' devices. It needs a connection and a plain conversation.
    pub async fn start_stream(&self) -> Result<Arc<StreamWriter>> {
        let (chat, link) = (self.id.chat()?, self.core.link()?);
        if link.encryption.device().await.known_encrypted(&(&chat).into()) {
            return Err(Error::invalid("a streamed message cannot be encrypted; use send"));
        }
        let writer = link.client().start_message(&chat, BTreeMap::new()).await?;
        Ok(Arc::new(StreamWriter(Some(writer).into())))
    }

    /// Stops a growing item. In a room, that needs a leader, or the author of the message that it replies to.
    pub async fn stop_stream(&self, sender: String, id: i64) -> Result<()> {
        let (chat, link) = (self.id.chat()?, self.core.link()?);
        let message = MessageKey {
            chat,
            account: sender,
            id,
        };
        Ok(link.client().stop_stream(&message).await?)
    }
}

impl Timeline {
    pub(crate) async fn open(core: Arc<Core>, id: ConversationId) -> Result<Self> {
        let window = Arc::new(AtomicUsize::new(PAGE_SIZE));
        let (name, handle) = (id.clone(), Arc::downgrade(&window));
        let register = |state: &mut State| {
            let live = state.live.entry(name).or_default();
            live.windows.retain(|window| window.strong_count() > 0);
            live.windows.push(handle);
            live.has_all_receipts = false;
            Ok(live.changed.subscribe())
        };
        let (changed, shown) = (core.shared.with(register).await?, Mutex::default());
        core.shared.work.notify_one();
        Ok(Self {
            core,
            id,
            window,
            changed,
            shown,
        })
    }

    async fn queue(&self, mut unsent: Unsent) -> Result<i64> {
        self.id.chat()?;
        check_size(unsent.item.text.as_deref().unwrap_or_default())?;
        let (id, message_id) = (self.id.clone(), unsent.item.id);
        let queue = move |state: &mut State| {
            if state.account.id.is_empty() {
                return Err(Error::LoginRequired);
            }
            unsent.item.sender.clone_from(&state.account.id);
            if let Action::Edit(mid) = unsent.action {
                let original = state.messages(&id).get(mid)?.unwrap_or_default();
                let item = &mut unsent.item;
                (item.edit_of, item.attachment) = (Some(mid), original.attachment);
                (item.reply_to, item.mentions) = (original.reply_to, original.mentions);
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
        let (id, count) = (self.id.clone(), self.window.load(Ordering::Relaxed));
        self.core.shared.with(move |state| read(state, &id, count)).await
    }
}

fn read(state: &mut State, id: &ConversationId, count: usize) -> Result<(TimelineSnapshot, Option<Instant>)> {
    let window = state.window(id, count)?;
    let (local, live) = (
        state.local.entry(id.clone()).or_default(),
        state.live.entry(id.clone()).or_default(),
    );
    live.typing.retain(|_, until| *until > Instant::now());
    let mut receipts = live.receipts.clone();
    if let (ConversationId::Direct { account }, Some(listed)) = (id, &local.listed) {
        receipts.extend(listed.peer_read_mid.map(|mid| (account.clone(), mid)));
    }
    receipts.remove(&state.account.id);
    let details = TimelineDetails {
        typing: live.typing.keys().cloned().collect(),
        receipts: receipts
            .into_iter()
            .map(|(account, mid)| Receipt { account, mid })
            .collect(),
        has_older: window.has_older && count < WINDOW_MAX,
        is_synced: window.gap_end.is_none(),
    };
    let items = local.timeline.items(window.items);
    Ok((
        TimelineSnapshot { items, details },
        live.typing.values().min().copied(),
    ))
}

fn entry(action: Action, text: Option<String>) -> Unsent {
    let (id, timestamp) = (new_message_id(), now());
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

fn check_size(text: &str) -> Result<()> {
    if text.len() > TEXT_BYTES_MAX {
        return Err(Error::invalid("the text exceeds 1 MiB; send it as a file"));
    }
    Ok(())
}

/// Writes a streamed message. If the connection breaks, the server stores the text so far as incomplete.
#[cfg_attr(feature = "uniffi", derive(uniffi::Object))]
pub struct StreamWriter(tokio::sync::Mutex<Option<MessageWriter>>);

#[cfg_attr(feature = "uniffi", uniffi::export(async_runtime = "tokio"))]
impl StreamWriter {
    /// Appends text. It fails with `TIM-P180` once a reader has stopped the message.
    pub async fn write(&self, text: String) -> Result<()> {
        Ok(self
            .0
            .lock()
            .await
            .as_mut()
            .ok_or_else(finished)?
            .write(&text)
            .await?)
    }

    /// Stores the message, and returns its `mid`.
    pub async fn finish(&self) -> Result<i64> {
        let writer = self.0.lock().await.take().ok_or_else(finished)?;
        Ok(writer.finish().await?)
    }

    /// Stores the text so far as incomplete, and returns its `mid`, unless it has no text or has ended already.
    pub async fn abort(&self) -> Result<Option<i64>> {
        let writer = self.0.lock().await.take().ok_or_else(finished)?;
        Ok(writer.abort().await?)
    }
}

fn finished() -> Error {
    Error::invalid("this streamed message is finished; start another")
}
