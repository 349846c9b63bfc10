//! Attends the rooms that timelines show, on each connection.

use std::sync::Arc;

use tim_catalogue::protocol::{BANNED_FROM_AUDIENCE, NO_AUDIENCE};
use tim_client::messenger::Attend;

use super::Link;
use crate::state::State;
use crate::state::attendance::{Attendance, Attendee, Phase};
use crate::{ConversationId, Error, Result};

impl Link {
    /// Starts to attend the room with this name.
    #[tim_macros::boxed]
    pub(crate) async fn start_attending(
        self: Arc<Self>,
        name: String,
    ) -> Result<(ConversationId, Arc<Attendee>)> {
        let _attending = self.attending.lock().await;
        let attended = self.client().attend(Attend::Name(&name)).await?;
        let prepare = |state: &mut State| state.store.prepare_watching();
        self.shared.with(prepare).await?;
        let client = self.client().clone();
        let work = Arc::clone(&self.shared.work);
        let start = move |state: &mut State| {
            // The next connection would not know that it must attend.
            if !client.is_connected() {
                return Err(Error::unavailable("disconnected"));
            }
            let room = attended.room.clone();
            let id = ConversationId::Room { room };
            let attendee = state.add_attendee(&id, work);
            state.attended(&id, &attended)?;
            Ok((id, attendee))
        };
        self.shared.write(start).await
    }

    #[tim_macros::boxed]
    pub(super) async fn attend_again(&self, id: &ConversationId) -> Result<()> {
        let ConversationId::Room { room } = id else {
            return Ok(());
        };
        let name = id.clone();
        let start = move |state: &mut State| {
            let pending = state.attendances.get_mut(&name).filter(|it| it.is_pending());
            let Some(attendance) = pending else {
                return Ok(None);
            };
            attendance.phase = Phase::Requested;
            Ok(Some(state.store.is_watched(&name)))
        };
        let _attending = match self.shared.with(start).await? {
            None => return Ok(()),
            Some(true) => None,
            // The account may have stopped being a member.
            Some(false) => Some(self.attending.lock().await),
        };
        let response = self.client().attend(Attend::Id(room)).await.map_err(Error::from);
        let id = id.clone();
        let finish = move |state: &mut State| match response {
            Ok(attended) => state.attended(&id, &attended),
            Err(error @ Error::Rejected { .. }) => {
                let reason = match error.failure_code() {
                    code if code == BANNED_FROM_AUDIENCE.code => "banned",
                    code if code == NO_AUDIENCE.code => "withdrawn",
                    code => code,
                };
                state.end_attendance(&id, reason.to_owned())
            }
            Err(error) => Err(error),
        };
        self.shared.write(finish).await
    }

    /// Stops attending a room whose timelines have been dropped.
    #[tim_macros::boxed]
    pub(super) async fn leave_audience(&self, id: &ConversationId) -> Result<()> {
        let ConversationId::Room { room } = id else {
            return Ok(());
        };
        // No new timeline can start to attend until this has finished.
        let _attending = self.attending.lock().await;
        let name = id.clone();
        let is_abandoned =
            move |state: &mut State| Ok(state.attendances.get(&name).is_some_and(Attendance::is_abandoned));
        if !self.shared.with(is_abandoned).await? {
            return Ok(());
        }
        self.client().stop_attending(room).await?;
        let id = id.clone();
        self.shared.write(move |state| state.remove_attendance(&id)).await
    }
}
