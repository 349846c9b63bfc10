//! Keeps the server informed of the room that the app shows.

use std::sync::Arc;

use super::history::is_small;
use super::{Link, retry};
use crate::state::State;
use crate::{ConversationId, Error, Result};

/// The conversation that the app has last named.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Shown {
    pub(crate) room: Option<String>,
}

impl Link {
    pub(super) async fn follow_shown_room(self: Arc<Self>) -> Result<()> {
        let mut changed = self.shared.shown.subscribe();
        loop {
            // The timeline works without receipts, so their rejection is ignored.
            if let Err(error) = retry(|| self.watch_shown_room()).await
                && error.is_of_store()
            {
                return Err(error);
            }
            if changed.changed().await.is_err() {
                return Ok(());
            }
        }
    }

    /// Fetches the receipts after the response to `watch`, so that an event reports each later change.
    #[tim_macros::boxed]
    async fn watch_shown_room(&self) -> Result<()> {
        let shown = self.shared.shown.borrow().clone();
        let Some(Shown { room }) = shown else {
            return Ok(());
        };
        match self.client().watch(room.as_deref()).await.map_err(Error::from) {
            // An older node refuses it, and sends all events.
            Err(Error::Rejected { reason, .. }) if reason.contains("request.op:") => {}
            Err(error @ Error::Rejected { .. }) => {
                tracing::warn!(code = error.failure_code(), "cannot watch the shown room");
            }
            Ok(()) => {}
            Err(error) => return Err(error),
        }
        let Some(room) = room else {
            return Ok(());
        };
        let id = ConversationId::Room { room };
        let name = id.clone();
        let plan = move |state: &mut State| Ok((is_small(state, &name), !state.receipts_on_demand));
        let (has_read_events, wants_all) = self.shared.with(plan).await?;
        if has_read_events {
            self.load_receipts(&id, wants_all).await?;
        }
        Ok(())
    }
}
