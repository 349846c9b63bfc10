//! The events that stay in the store until the app acknowledges them.

use serde::{Deserialize, Serialize};

use super::State;
use crate::store::{Kind, Scope};
use crate::{ConversationId, Event, Result};

pub(crate) const STORED_EVENTS_MAX: i64 = 10_000;

#[derive(Serialize, Deserialize)]
pub(crate) enum EventRow {
    /// A reference, so that an erased message leaves no copy.
    Message {
        conversation: ConversationId,
        mid: i64,
        id: i64,
    },
    FriendRequest {
        account: String,
    },
    SendFailed {
        conversation: ConversationId,
        id: i64,
        reason: String,
    },
    Rewind,
    Overflow,
}

impl State {
    /// Stores the events of the open transaction.
    pub(super) fn store_events(&mut self) -> Result<()> {
        let put = |position: i64, row: EventRow| {
            self.store
                .put(Kind::Event, Scope::default(), position, &(position, row))
        };
        let first = self.account.last_event;
        for event in self.events.iter().filter(|_| self.options.durable_events) {
            let row = match event.clone() {
                Event::Message { conversation, item } => EventRow::Message {
                    conversation,
                    mid: item.mid.unwrap_or(0),
                    id: item.id,
                },
                Event::FriendRequest { account } => EventRow::FriendRequest { account },
                Event::SendFailed {
                    conversation,
                    id,
                    reason,
                } => EventRow::SendFailed {
                    conversation,
                    id,
                    reason,
                },
                Event::Rewind => EventRow::Rewind,
                Event::Status { .. } | Event::Overflow => continue,
            };
            self.account.last_event += 1;
            put(self.account.last_event, row)?;
        }
        let dropped = self.account.last_event - STORED_EVENTS_MAX;
        if self.account.last_event > first
            && self.event_after(0)?.is_some_and(|(oldest, _)| oldest <= dropped)
        {
            self.remove_events(dropped)?;
            put(dropped, EventRow::Overflow)?;
        }
        Ok(())
    }

    pub(crate) fn event_after(&self, position: i64) -> Result<Option<(i64, EventRow)>> {
        Ok(self
            .store
            .after(Kind::Event, Scope::default(), position, 1)?
            .pop())
    }

    pub(crate) fn remove_events(&self, last: i64) -> Result<()> {
        self.store.remove(Kind::Event, Scope::default(), 0..=last)
    }
}
