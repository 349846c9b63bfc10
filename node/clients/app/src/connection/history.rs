//! Compares the shown messages with the server's history.

use tim_client::wire::ErrorCode;
use tim_client::wire::complete::{TimRequest, op};
use tokio::sync::OwnedMutexGuard;

use super::Link;
use crate::state::State;
use crate::timeline_state::{END, Input, Messages as _, Page};
use crate::{ConversationId, Error, Result, convert};

pub(super) const PAGE_SIZE: u32 = 100;
/// Larger rooms send no `read` events, and their receipts take several pages.
const SMALL_ROOM_MEMBERS_MAX: u32 = 100;
/// The rejections that mean that this account can read nothing in a conversation.
const NO_ACCESS: [ErrorCode; 4] = [
    ErrorCode::PermissionDenied,
    ErrorCode::Account,
    ErrorCode::Cancelled,
    ErrorCode::NotExist,
];

impl Link {
    /// Fetches pages until the open timelines of a conversation have no gap.
    pub(crate) async fn verify(&self, id: &ConversationId) -> Result<()> {
        loop {
            let _requesting = self.lock_request(id).await?;
            let name = id.clone();
            let start = move |state: &mut State| {
                let count = state.live.get(&name).and_then(|live| live.window());
                let end = count.map_or(Ok(None), |count| {
                    state.window(&name, count).map(|window| window.gap_end)
                })?;
                if end.is_some() {
                    state.apply(&name, Input::Request)?;
                }
                Ok(end)
            };
            let Some(end) = self.shared.write(start).await? else {
                return Ok(());
            };
            let before = (end < END).then(|| end + 1);
            // The timeline works without receipts.
            let (page, _) = tokio::join!(
                self.page(id, before, PAGE_SIZE),
                self.refresh_receipts(id, before)
            );
            self.shared.apply(id, Input::Page(page?)).await?;
        }
    }

    /// Replaces the stored messages with the newest page. Deleting them first would empty the screen, and would discard
    /// the first messages of every new conversation.
    pub(super) async fn reload(&self, id: &ConversationId) -> Result<()> {
        let _requesting = self.lock_request(id).await?;
        self.shared.apply(id, Input::Stale(0)).await?;
        self.shared.apply(id, Input::Request).await?;
        let (page, id) = (self.page(id, None, PAGE_SIZE).await?, id.clone());
        let replace = move |state: &mut State| {
            state.apply(&id, Input::Page(page))?;
            let local = state.edit(&id)?;
            let gap_end = local.timeline.gaps.last().map_or(0, |gap| gap.1);
            // If the gap is still open, another change has invalidated the page, and the job runs again.
            let Some(listed) = local.listed.as_mut().filter(|_| gap_end < END) else {
                return Ok(());
            };
            listed.must_reload = false;
            state.messages(&id).remove(1..=gap_end)
        };
        self.shared.write(replace).await
    }

    pub(super) async fn lock_request(&self, id: &ConversationId) -> Result<OwnedMutexGuard<()>> {
        let id = id.clone();
        let lock = self
            .shared
            .with(|state| Ok(state.live.entry(id).or_default().request.clone()));
        Ok(lock.await?.lock_owned().await)
    }

    pub(super) async fn page(&self, id: &ConversationId, before: Option<i64>, limit: u32) -> Result<Page> {
        let page = Box::pin(self.encryption.history_page(&id.chat()?, before, limit)).await;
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

    /// Loads a room's read positions along with its newest page. After a reconnect, that takes at most one request.
    async fn refresh_receipts(&self, id: &ConversationId, before: Option<i64>) -> Result<()> {
        let (ConversationId::Room { .. }, None, name) = (id, before, id.clone()) else {
            return Ok(());
        };
        let plan = move |state: &mut State| {
            let listed = state.local.get(&name).and_then(|local| local.listed.as_ref());
            let is_small = listed.is_none_or(|listed| listed.conversation.members <= SMALL_ROOM_MEMBERS_MAX);
            let has_all = state.live.get(&name).is_some_and(|live| live.has_all_receipts);
            Ok((is_small, !has_all && !state.receipts_on_demand))
        };
        match self.shared.with(plan).await? {
            (false, false) => Ok(()),
            (_, wants_all) => Box::pin(self.load_receipts(id, wants_all)).await,
        }
    }

    /// Loads all read positions, or their first page.
    pub(crate) async fn load_receipts(&self, id: &ConversationId, wants_all: bool) -> Result<()> {
        let receipts = match id {
            ConversationId::Room { room } if !wants_all => {
                let request = TimRequest {
                    op: op::RECEIPTS.to_owned(),
                    room: Some(room.clone()),
                    limit: Some(SMALL_ROOM_MEMBERS_MAX.cast_signed()),
                    ..TimRequest::default()
                };
                self.client()
                    .call_complete(request)
                    .await?
                    .receipts
                    .unwrap_or_default()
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
