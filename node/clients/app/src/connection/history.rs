//! Compares the shown messages with the server's history.

use tim_client::wire::ErrorCode;
use tokio::sync::OwnedMutexGuard;

use super::Link;
use crate::state::State;
use crate::timeline_state::{END, Input, Messages as _, Page};
use crate::{ConversationId, Error, Result, convert};

pub(super) const PAGE_SIZE: u32 = 100;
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
            let (page, ()) = tokio::join!(self.page(id, before, PAGE_SIZE), self.load_receipts(id, before));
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

    /// Loads a room's read positions along with its newest page. The timeline works without them.
    async fn load_receipts(&self, id: &ConversationId, before: Option<i64>) {
        let (ConversationId::Room { .. }, None, Ok(chat)) = (id, before, id.chat()) else {
            return;
        };
        let (id, receipts) = (
            id.clone(),
            self.client().receipts(&chat).await.unwrap_or_default(),
        );
        let store = |state: &mut State| {
            let known = &mut state.live.entry(id).or_default().receipts;
            for receipt in receipts {
                let mid = known.entry(receipt.account).or_default();
                *mid = receipt.mid.max(*mid);
            }
            Ok(())
        };
        let _ = self.shared.with(store).await;
    }
}
