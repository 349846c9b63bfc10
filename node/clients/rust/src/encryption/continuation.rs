//! Continues a room across clusters without its founder.

use tim_wire::extension::{TimRequest, op};

use super::{Access, Encryption, Error};
use crate::messenger::Chat;

/// A room that continues another one.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Continuation {
    /// Its ID.
    pub room: String,
    /// The earlier members that were not in it yet, and can be added.
    pub admitted: Vec<String>,
    /// The earlier members that cannot be admitted now, because they receive no keys in the earlier room.
    pub left_out: Vec<String>,
}

impl Encryption {
    /// Founds a new room with the profile of `earlier`, a room across clusters that this address is in, and
    /// requests to add its members. They need not be friends. Each outcome arrives as an
    /// [`Event::Ack`](crate::Event::Ack). A repeated call adds the members that are missing, except those
    /// that have left or were removed. If another member has continued the room, it returns that room.
    ///
    /// # Errors
    /// This account is not a member of the room or of its continuation, or the room is a local one.
    #[tim_macros::boxed]
    pub async fn continue_room(&self, earlier: &str) -> Result<Continuation, Error> {
        let continuation = self.found_continuation(earlier).await?;
        if !continuation.admitted.is_empty() {
            self.add_members(&continuation.room, &continuation.admitted)
                .await?;
        }
        Ok(continuation)
    }

    /// The first half of [`Self::continue_room`], for a caller that adds the members itself.
    ///
    /// # Errors
    /// As [`Self::continue_room`].
    #[tim_macros::boxed]
    pub async fn found_continuation(&self, earlier: &str) -> Result<Continuation, Error> {
        let request = TimRequest {
            op: op::CONTINUE_ROOM.to_owned(),
            room: Some(earlier.to_owned()),
            ..TimRequest::default()
        };
        let response = self.client().call(request).await?;
        let room = response.room.ok_or(tim_e2ee::Error::InvalidResponse)?;
        let former = response.removed.unwrap_or_default();
        let mut admitted = Vec::new();
        let mut left_out = Vec::new();
        if !room.starts_with(self.client().node()) {
            return Ok(Continuation {
                room,
                admitted,
                left_out,
            });
        }
        let mut device = self.device().await;
        device.enable(&(&Chat::Room(room.clone())).into()).await?;
        let present = device.members(&room).await?;
        for member in device.members(earlier).await? {
            if former.contains(&member.account) || present.iter().any(|one| one.account == member.account) {
                continue;
            }
            // Only the earlier founder's signed list counts, or a server could add a reader.
            match member.access {
                Access::Granted => admitted.push(member.account),
                _ => left_out.push(member.account),
            }
        }
        Ok(Continuation {
            room,
            admitted,
            left_out,
        })
    }
}
