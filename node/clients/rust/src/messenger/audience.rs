//! Attending a room without being a member, as specified in `docs/protocols/audience.md`.

use tim_wire::extension::{TimAttendedRoom, TimAuthor, TimRequest, op};

use super::request;
use crate::{Client, RequestError};

/// Names the room to attend.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Attend<'a> {
    /// Its ID.
    Id(&'a str),
    /// The backend's name for it.
    Name(&'a str),
}

fn in_room(op: &str, room: &str) -> TimRequest {
    TimRequest {
        room: Some(room.to_owned()),
        ..request(op)
    }
}

impl Client {
    /// Subscribes this connection to a room with an audience, whose messages then arrive as events. Load the
    /// newest page of its history afterwards. Repeat both after each login, and on
    /// [`Update::Lagged`](super::Update::Lagged).
    ///
    /// # Errors
    /// As [`Self::call`]. The server rejects a room without an audience, and an account that it has banned.
    pub async fn attend(&self, room: Attend<'_>) -> Result<TimAttendedRoom, RequestError> {
        let request = match room {
            Attend::Id(id) => in_room(op::ATTEND, id),
            Attend::Name(name) => TimRequest {
                name: Some(name.to_owned()),
                ..request(op::ATTEND)
            },
        };
        Ok(self.call_directly(request).await?.attended.unwrap_or_default())
    }

    /// Ends this connection's subscription to a room, if it has one.
    ///
    /// # Errors
    /// As [`Self::call`].
    pub async fn stop_attending(&self, room: &str) -> Result<(), RequestError> {
        self.call_directly(in_room(op::STOP_ATTENDING, room))
            .await
            .map(drop)
    }

    /// Returns the profiles of up to 100 accounts whose messages an attended room has shown.
    ///
    /// # Errors
    /// As [`Self::call`].
    pub async fn authors(&self, room: &str, accounts: Vec<String>) -> Result<Vec<TimAuthor>, RequestError> {
        let request = TimRequest {
            accounts: Some(accounts),
            ..in_room(op::AUTHORS, room)
        };
        Ok(self.call_directly(request).await?.authors.unwrap_or_default())
    }
}
