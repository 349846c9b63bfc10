//! Compares the shown messages with the server's history.

use std::time::Duration;

use tim_client::messenger::HistoryOptions;
use tim_client::wire::ErrorCode;
use tim_client::wire::extension::{TimRequest, op};
use tokio::sync::OwnedMutexGuard;

use super::Link;
use crate::state::State;
use crate::timeline_state::{END, Input, Messages as _, Page};
use crate::{ConversationId, Error, Item, Result, convert, media};

pub(super) const PAGE_SIZE: u32 = 100;
/// Larger rooms send no `read` events, and their receipts take several pages.
const SMALL_ROOM_MEMBERS_MAX: u32 = 100;
/// The reactions of this period share one request for their message's counts.
const RECOUNT_DELAY: Duration = Duration::from_secs(2);
/// The most such requests per period.
const RECOUNTS_MAX: usize = 5;
/// In a watched room, the reactions of this period share one request for the newest page.
const WATCHED_RECOUNT_DELAY: Duration = Duration::from_secs(5);
/// A node reads so many of the newest messages once for all its watchers.
const SHARED_MESSAGES: usize = 100;
/// For the messages that are stored while that request is on its way.
const SPARE_MESSAGES: usize = 10;
/// The rejections that mean that this account can read nothing in a conversation.
const NO_ACCESS: [ErrorCode; 4] = [
    ErrorCode::PermissionDenied,
    ErrorCode::Account,
    ErrorCode::Cancelled,
    ErrorCode::NotExist,
];

/// Returns whether a room has `read` events.
pub(super) fn is_small(state: &State, id: &ConversationId) -> bool {
    let listed = state.local.get(id).and_then(|local| local.listed.as_ref());
    listed.is_none_or(|listed| listed.conversation.members <= SMALL_ROOM_MEMBERS_MAX)
}

impl Link {
    /// Fetches pages until the open timelines of a conversation have no gap.
    #[tim_macros::boxed]
    pub(crate) async fn verify(&self, id: &ConversationId) -> Result<()> {
        loop {
            let requesting = self.lock_request(id).await?;
            let name = id.clone();
            let start = move |state: &mut State| {
                let end = state.shown_gap(&name)?;
                if end.is_some() {
                    state.apply(&name, Input::Request)?;
                }
                Ok(end)
            };
            let Some(end) = self.shared.write(start).await? else {
                return Ok(());
            };
            let before = (end < END).then(|| end + 1);
            let show_page = async move {
                let _requesting = requesting;
                let page = self.page(id, before, PAGE_SIZE).await?;
                self.shared.apply(id, Input::Page(page)).await
            };
            // The timeline works without receipts, which a busy node returns only in its next cycle.
            let (shown, _) = tokio::join!(show_page, self.refresh_receipts(id, before));
            shown?;
        }
    }

    /// Replaces one page of the stored messages that predate the revision. Deleting them instead would
    /// discard the first messages of every new conversation, and all of them at the first login with a new
    /// credential.
    pub(super) async fn reload(&self, id: &ConversationId) -> Result<()> {
        let _requesting = self.lock_request(id).await?;
        let name = id.clone();
        let start = move |state: &mut State| {
            for (start, end) in state.edit(&name)?.timeline.gaps.clone().into_iter().rev() {
                if let Some(newest) = state.messages(&name).range(start..=end, 1)?.pop() {
                    state.apply(&name, Input::Request)?;
                    return Ok(Some(newest.mid.filter(|_| end < END).map(|mid| mid + 1)));
                }
            }
            if let Some(listed) = &mut state.edit(&name)?.listed {
                listed.must_reload = false;
            }
            Ok(None)
        };
        let Some(before) = self.shared.write(start).await? else {
            return Ok(());
        };
        let page = self.page(id, before, PAGE_SIZE).await?;
        self.shared.apply(id, Input::Page(page)).await
    }

    /// Fetches the newest of the messages whose counts of reactions are outdated.
    #[tim_macros::boxed]
    pub(super) async fn recount(&self, id: &ConversationId) -> Result<()> {
        if self.shared.is_watched(id).await? {
            return self.recount_watched(id).await;
        }
        tokio::time::sleep(RECOUNT_DELAY).await;
        let name = id.clone();
        let newest = move |state: &mut State| {
            let local = state.local.get(&name).into_iter();
            let outdated = local.flat_map(|local| &local.timeline.outdated_counts);
            Ok(Vec::from_iter(outdated.rev().take(RECOUNTS_MAX).copied()))
        };
        for mid in self.shared.with(newest).await? {
            let _requesting = self.lock_request(id).await?;
            self.shared.apply(id, Input::Request).await?;
            let page = self.page(id, Some(mid.saturating_add(1)), 1).await?;
            self.shared.apply(id, Input::Page(page)).await?;
        }
        Ok(())
    }

    /// Takes the counts from the newest page, because any other costs a database read per viewer. An older
    /// message keeps its counts until it is loaded again.
    #[tim_macros::boxed]
    async fn recount_watched(&self, id: &ConversationId) -> Result<()> {
        tokio::time::sleep(WATCHED_RECOUNT_DELAY).await;
        let _requesting = self.lock_request(id).await?;
        let name = id.clone();
        let start = move |state: &mut State| {
            // The server's refusal would count as an empty page, and remove the messages.
            if state.is_unreadable(&name) {
                return Ok(None);
            }
            let outdated = std::mem::take(&mut state.edit(&name)?.timeline.outdated_counts);
            let newest = state.messages(&name).range(1..=END, SHARED_MESSAGES)?;
            let is_outdated = |item: &Item| item.mid.is_some_and(|mid| outdated.contains(&mid));
            let Some(first) = newest.iter().position(is_outdated) else {
                return Ok(None);
            };
            state.apply(&name, Input::Request)?;
            let limit = (newest.len() - first + SPARE_MESSAGES).min(SHARED_MESSAGES);
            Ok(u32::try_from(limit).ok())
        };
        let Some(limit) = self.shared.write(start).await? else {
            return Ok(());
        };
        let page = self.page(id, None, limit).await?;
        self.shared.apply(id, Input::Page(page)).await
    }

    /// Stores the messages after `mid`. Returns their `mid` values, and whether more follow.
    #[tim_macros::boxed]
    pub(crate) async fn load_after(
        &self,
        id: &ConversationId,
        mid: i64,
        limit: u32,
    ) -> Result<(Vec<i64>, bool)> {
        let _requesting = self.lock_request(id).await?;
        self.shared.apply(id, Input::Request).await?;
        let options = HistoryOptions {
            before: None,
            after: Some(mid),
            count_reactions: true,
        };
        let page = self.encryption.history_with(&id.chat()?, limit, options).await?;
        let page = Page {
            after: Some(mid),
            ..convert::page(page, None)
        };
        let found = (
            page.messages.iter().map(|message| message.mid).collect(),
            page.more,
        );
        self.shared.apply(id, Input::Page(page)).await.map(|()| found)
    }

    /// Fetches one message without storing it.
    pub(crate) async fn look_up(&self, id: &ConversationId, mid: i64) -> Result<Option<Item>> {
        let found = self
            .page(id, Some(mid.saturating_add(1)), 1)
            .await?
            .messages
            .pop();
        Ok(found.filter(|found| found.mid == mid).map(|found| found.item))
    }

    #[tim_macros::boxed]
    pub(crate) async fn load_pins(&self, id: &ConversationId) -> Result<()> {
        let chat = id.chat()?;
        let _requesting = self.lock_request(id).await?;
        let name = id.clone();
        let start = move |state: &mut State| {
            state.live.entry(name).or_default().are_pins_stale = false;
            Ok(())
        };
        self.shared.with(start).await?;
        let pins = match self.encryption.pins(&chat).await.map_err(Error::from) {
            Err(Error::Rejected { .. }) => Ok(Vec::new()),
            pins => pins,
        };
        let id = id.clone();
        let store = move |state: &mut State| {
            let live = state.live.entry(id).or_default();
            live.are_pins_stale |= pins.is_err();
            let pins = pins?.into_iter().filter_map(convert::history_item);
            live.pins = Some(pins.map(|message| media::decode(message.item)).collect());
            live.changed.send_replace(());
            Ok(())
        };
        self.shared.write(store).await
    }

    pub(super) async fn lock_request(&self, id: &ConversationId) -> Result<OwnedMutexGuard<()>> {
        let id = id.clone();
        let lock = self
            .shared
            .with(|state| Ok(state.live.entry(id).or_default().request.clone()));
        Ok(lock.await?.lock_owned().await)
    }

    #[tim_macros::boxed]
    pub(super) async fn page(&self, id: &ConversationId, before: Option<i64>, limit: u32) -> Result<Page> {
        let options = HistoryOptions {
            before,
            after: None,
            count_reactions: true,
        };
        let page = self.encryption.history_with(&id.chat()?, limit, options).await;
        let page = match page.map_err(Error::from) {
            Err(error) if error.is_rejection(&NO_ACCESS) => Page {
                before,
                ..Page::default()
            },
            page => convert::page(page?, before),
        };
        if page.more
            && !page
                .messages
                .iter()
                .any(|message| message.mid < before.unwrap_or(END))
        {
            return Err(Error::unavailable("a history page is empty"));
        }
        Ok(page)
    }

    /// Loads a room's read positions along with its newest page. After a reconnect, that takes at most one
    /// request.
    async fn refresh_receipts(&self, id: &ConversationId, before: Option<i64>) -> Result<()> {
        let (ConversationId::Room { .. }, None, name) = (id, before, id.clone()) else {
            return Ok(());
        };
        let plan = move |state: &mut State| {
            let has_all = state.live.get(&name).is_some_and(|live| live.has_all_receipts);
            Ok((is_small(state, &name), !has_all && !state.receipts_on_demand))
        };
        match self.shared.with(plan).await? {
            (false, false) => Ok(()),
            (_, wants_all) => self.load_receipts(id, wants_all).await,
        }
    }

    /// Loads all read positions, or their first page.
    #[tim_macros::boxed]
    pub(crate) async fn load_receipts(&self, id: &ConversationId, wants_all: bool) -> Result<()> {
        if self.shared.is_watched(id).await? {
            return Ok(());
        }
        let receipts = match id {
            ConversationId::Room { room } if !wants_all => {
                let request = TimRequest {
                    op: op::RECEIPTS.to_owned(),
                    room: Some(room.clone()),
                    limit: Some(SMALL_ROOM_MEMBERS_MAX.cast_signed()),
                    ..TimRequest::default()
                };
                self.client().call(request).await?.receipts.unwrap_or_default()
            }
            _ => self.client().receipts(&id.chat()?).await?,
        };
        let id = id.clone();
        let store = move |state: &mut State| {
            let live = state.live.entry(id).or_default();
            live.has_all_receipts |= wants_all;
            for receipt in receipts {
                let mid = live.receipts.entry(receipt.account).or_default();
                *mid = receipt.mid.max(*mid);
            }
            live.changed.send_replace(());
            Ok(())
        };
        self.shared.with(store).await
    }
}
