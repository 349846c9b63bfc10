//! Notifications for the whole app.

use std::time::Duration;

use tokio::sync::broadcast::error::RecvError;
use tokio::sync::{Mutex, broadcast};

use super::Messenger;
use crate::state::State;
use crate::state::events::EventRow;
use crate::timeline_state::Messages as _;
use crate::{ConversationId, Error, Event, Item, ItemState, Result, media};

const LOOKUP_INTERVAL: Duration = Duration::from_secs(1);

/// An event that is returned again after each restart, until it is acknowledged.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
#[cfg_attr(feature = "uniffi", derive(uniffi::Record))]
pub struct StoredEvent {
    /// The argument of `acknowledge`. Positions increase.
    pub position: i64,
    /// Any event but a status.
    pub event: Event,
}

/// The waits are cancel safe.
#[cfg_attr(feature = "uniffi", uniffi::export(async_runtime = "tokio"))]
impl Messenger {
    /// Waits for the next event since the messenger was opened. A crash loses the waiting ones.
    pub async fn next_event(&self) -> Result<Event> {
        Ok(self.receive(&self.events).await?.unwrap_or(Event::Overflow))
    }

    /// Waits for the next stored event, from the first that is not acknowledged. It needs the option
    /// `durable_events`.
    ///
    /// A message has its latest content, and is skipped if it has been erased. One that has left the store
    /// waits for a connection.
    pub async fn next_stored_event(&self) -> Result<StoredEvent> {
        if !self.core.options.durable_events {
            return Err(Error::invalid(
                "events are not stored; open the messenger with durable_events",
            ));
        }
        let mut last = self.event_position.lock().await;
        loop {
            let after = *last;
            let load =
                move |state: &mut State| Ok((state.event_after(after)?, state.events_stored.subscribe()));
            let (row, mut stored) = self.core.shared.with(load).await?;
            let Some((position, row)) = row else {
                let _ = stored.changed().await;
                continue;
            };
            let event = match self.resolve(row).await {
                Err(Error::Unavailable { .. } | Error::LoginRequired) => {
                    tokio::time::sleep(LOOKUP_INTERVAL).await;
                    continue;
                }
                event => event?,
            };
            *last = position;
            if let Some(event) = event {
                return Ok(StoredEvent { position, event });
            }
        }
    }

    /// Deletes the stored events up to this position. Call it once they are handled.
    pub async fn acknowledge(&self, position: i64) -> Result<()> {
        self.core
            .shared
            .write(move |state| state.remove_events(position))
            .await
    }

    /// Waits until a profile, a room or its members may have changed, and returns their conversation, or
    /// nothing for any.
    pub async fn next_details_change(&self) -> Result<Option<ConversationId>> {
        Ok(self.receive(&self.details).await?.flatten())
    }
}

impl Messenger {
    /// Returns nothing if values were dropped.
    async fn receive<T: Clone>(&self, values: &Mutex<broadcast::Receiver<T>>) -> Result<Option<T>> {
        let mut values = values.lock().await;
        let mut is_closed = self.is_closed.subscribe();
        tokio::select! {
            value = values.recv() => match value {
                Err(RecvError::Closed) => Err(Error::Closed),
                value => Ok(value.ok()),
            },
            _ = is_closed.wait_for(|is_closed| *is_closed) => Err(Error::Closed),
        }
    }

    #[tim_macros::boxed]
    async fn resolve(&self, row: EventRow) -> Result<Option<Event>> {
        Ok(Some(match row {
            EventRow::Message {
                conversation,
                mid,
                id,
            } => {
                let item = self.announced_item(&conversation, mid).await?;
                let item = item.filter(|item| item.id == id && item.state == ItemState::Sent);
                return Ok(item
                    .map(media::decode)
                    .map(|item| Event::Message { conversation, item }));
            }
            EventRow::FriendRequest { account } => Event::FriendRequest { account },
            EventRow::SendFailed {
                conversation,
                id,
                reason,
            } => Event::SendFailed {
                conversation,
                id,
                reason,
            },
            EventRow::Rewind => Event::Rewind,
            EventRow::Overflow => Event::Overflow,
        }))
    }

    /// A rewind, a repair or a new list empties the store, so only the server knows whether a missing message
    /// exists.
    async fn announced_item(&self, id: &ConversationId, mid: i64) -> Result<Option<Item>> {
        let name = id.clone();
        let load = move |state: &mut State| {
            let floor = state.local.get(&name).map_or(0, |local| local.timeline.floor);
            Ok((state.messages(&name).get(mid)?, floor))
        };
        let (stored, floor) = self.core.shared.with(load).await?;
        if stored.is_some() || mid <= floor || *id == ConversationId::System {
            return Ok(stored);
        }
        let link = self.core.link()?;
        match link.look_up(id, mid).await {
            Err(Error::Rejected { .. }) => Ok(None),
            item => item,
        }
    }
}
