//! Moves a timeline through its conversation.

use std::sync::Arc;

use super::{PAGE_SIZE, Timeline, WINDOW_MAX};
use crate::connection::Link;
use crate::state::{Span, State};
use crate::store::StoredMessages;
use crate::timeline_state::{END, Messages as _};
use crate::{ConversationId, Item, Result, media};

/// With a connection, these calls wait until the messages are fetched. Without one, they use the stored
/// messages.
#[cfg_attr(feature = "uniffi", uniffi::export(async_runtime = "tokio"))]
impl Timeline {
    /// Shows 50 older messages, up to 10,000 in all, and returns whether there may be more.
    pub async fn load_older(&self) -> Result<bool> {
        self.show(|span| span.count += PAGE_SIZE).await?;
        Ok(self.read().await?.0.details.has_older)
    }

    /// Shows the 50 messages around a quoted or found one, which need not exist any more.
    pub async fn show_around(&self, mid: i64) -> Result<()> {
        let end = self.following(mid.max(0), PAGE_SIZE / 2).await?.end;
        self.show(|span| {
            *span = Span {
                count: PAGE_SIZE,
                end,
            }
        })
        .await
    }

    /// Shows 50 newer messages, and returns whether there are more. If not, the timeline shows new ones
    /// again.
    pub async fn load_newer(&self) -> Result<bool> {
        let end = self.window.lock().end;
        let added = self.following(end, PAGE_SIZE).await?;
        // Another call may have moved the timeline meanwhile.
        self.show(|span| {
            if span.end == end {
                span.count += added.count;
                span.end = added.end;
            }
        })
        .await?;
        Ok(self.window.lock().end < END)
    }

    /// Shows the newest 50 messages again.
    pub async fn show_newest(&self) -> Result<()> {
        self.show(|span| *span = Span::newest(PAGE_SIZE)).await
    }

    /// Returns a message, such as a quoted one, unless it is gone. One that is not stored needs a connection.
    pub async fn look_up(&self, mid: i64) -> Result<Option<Item>> {
        let id = self.id.clone();
        let item = match self
            .core
            .shared
            .with(move |state| state.messages(&id).get(mid))
            .await?
        {
            None if self.id != ConversationId::System => self.core.link()?.look_up(&self.id, mid).await?,
            stored => stored,
        };
        Ok(item.map(media::decode))
    }
}

impl Timeline {
    fn history_link(&self) -> Option<Arc<Link>> {
        self.core
            .link()
            .ok()
            .filter(|_| self.id != ConversationId::System)
    }

    async fn show(&self, change: impl FnOnce(&mut Span)) -> Result<()> {
        {
            let mut span = self.window.lock();
            change(&mut span);
            span.count = span.count.min(WINDOW_MAX);
        }
        let id = self.id.clone();
        let repaint = move |state: &mut State| {
            state.live.entry(id).or_default().changed.send_replace(());
            Ok(())
        };
        self.core.shared.work.notify_one();
        self.core.shared.with(repaint).await?;
        match self.history_link() {
            Some(link) => link.verify(&self.id).await,
            None => Ok(()),
        }
    }

    /// Returns the span of up to `limit` messages after `mid`. It is open if they are the newest.
    async fn following(&self, mid: i64, limit: usize) -> Result<Span> {
        let id = self.id.clone();
        let load = move |state: &mut State| {
            let StoredMessages { store, kind, scope } = state.messages(&id);
            let items = store.after::<Item>(kind, scope, mid, limit as u32 + 1)?;
            Ok((items.iter().filter_map(|item| item.mid).collect(), false))
        };
        let (mut mids, more) = match self.history_link().filter(|_| mid < END) {
            Some(link) => link.load_after(&self.id, mid, limit as u32 + 1).await?,
            None => self.core.shared.with(load).await?,
        };
        let more = more || mids.len() > limit;
        mids.truncate(limit);
        Ok(Span {
            count: mids.len(),
            end: mids.pop().filter(|_| more).unwrap_or(END),
        })
    }
}
