//! Accounts that are taken out of rooms because they are deleted.
//!
//! No entry of the room says so, of which the event could be. What is told is what the account's own client would have caused:
//! it hands over what it has founded and leaves, or ends the room in which it is alone.

use tim_core::conversation::Room;
use tim_core::id::AccountId;
use tim_core::placement;

use super::{Happened, Recipient, RoomNews};
use crate::error::StoreError;
use crate::statement::Row;
use crate::store::Database;

/// An account that is taken out of a room.
pub(crate) struct Departure<'a> {
    pub(crate) account: &'a AccountId,
    pub(crate) was_member: bool,
    pub(crate) before: &'a Room,
    pub(crate) after: &'a Room,
    /// The conversation's with this change: no other has the same, so the events have their ids of it.
    pub(crate) version: i64,
    pub(crate) at_ns: i64,
}

impl Departure<'_> {
    fn news(&self) -> Vec<RoomNews> {
        if self.after.cancelled && !self.before.cancelled {
            return vec![RoomNews::Cancelled];
        }
        let is_handed_over = !self.after.cancelled && self.after.founder != self.before.founder;
        let modified = is_handed_over.then_some(RoomNews::Modified);
        let left = self.was_member.then(|| RoomNews::Left(self.account.clone()));
        modified.into_iter().chain(left).collect()
    }
}

impl Database {
    /// The events of a departure, if anybody is to be told of them.
    pub(crate) fn events_of_departure(&self, departure: &Departure<'_>) -> Result<Vec<Row>, StoreError> {
        if !self.inner.shared.announce.rooms {
            return Ok(Vec::new());
        }
        let room = &departure.after.id;
        let conversation = placement::room_conversation(room);
        let slot = placement::slot(&conversation.0);
        let news = departure.news().into_iter().zip(0_i64..);
        news.map(|(change, place)| {
            let id = self
                .keys()
                .departure_event(&conversation, departure.version, place);
            let happened = Happened::RoomChanged {
                room: room.clone(),
                change,
                by: departure.account.clone(),
            };
            // They are told in the order of their times.
            let at_ns = departure.at_ns.saturating_add(place);
            self.event_row(slot, id, Recipient::Webhook.code(), at_ns, &happened)
        })
        .collect()
    }
}
