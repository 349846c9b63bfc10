//! Moderation, invitations and links.

use std::time::Duration;

use tim_wire::extension::room::{LEADERS, MEMBERS};
use tim_wire::extension::{TimRequest, op};

use super::{ExpiringToken, request, required};
use crate::{Client, RequestError};

/// The invitations that one request asks for.
const INVITATIONS_PER_PAGE: i32 = 1_000;

/// An open invitation to a room.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Invitation {
    /// The invitee.
    pub account: String,
    /// The inviter, unless the server no longer knows it.
    pub invited_by: Option<String>,
    /// When it was made, in Unix nanoseconds; 0 if that is unknown.
    pub timestamp: i64,
}

/// The room that a link leads to.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct LinkPreview {
    /// The room's ID.
    pub room: String,
    /// The first 256 bytes of its topic.
    pub name: String,
    /// Its number of members.
    pub members: i32,
    /// The account that has created the link.
    pub inviter: String,
}

impl Client {
    /// Stops a member from sending to a room, for a duration rounded up to seconds. Zero ends the mute.
    ///
    /// # Errors
    /// As [`Self::call`].
    pub async fn mute_member(
        &self,
        room: &str,
        account: &str,
        duration: Duration,
    ) -> Result<(), RequestError> {
        self.change(TimRequest {
            account: Some(account.to_owned()),
            seconds: Some(seconds(duration)),
            ..of_room(op::MUTE_MEMBER, room)
        })
        .await
    }

    /// Sets whether a room rejects messages and new members.
    ///
    /// # Errors
    /// As [`Self::call`].
    pub async fn set_room_closed(&self, room: &str, closed: bool) -> Result<(), RequestError> {
        self.change(TimRequest {
            closed: Some(closed),
            ..of_room(op::CONFIGURE_ROOM, room)
        })
        .await
    }

    /// Sets whether a room's members see only the messages sent since they joined.
    ///
    /// # Errors
    /// As [`Self::call`].
    pub async fn set_history_hidden(&self, room: &str, hidden: bool) -> Result<(), RequestError> {
        self.change(TimRequest {
            history_hidden: Some(hidden),
            ..of_room(op::CONFIGURE_ROOM, room)
        })
        .await
    }

    /// Sets whether only a room's founder and managers can send.
    ///
    /// # Errors
    /// As [`Self::call`].
    pub async fn set_room_announcement(&self, room: &str, announcement: bool) -> Result<(), RequestError> {
        self.change(TimRequest {
            announcement: Some(announcement),
            ..of_room(op::CONFIGURE_ROOM, room)
        })
        .await
    }

    /// Sets whether only a room's founder and managers can mention everyone. The room's details show it as
    /// [`MENTION_EVERYONE`](tim_wire::extension::room::MENTION_EVERYONE).
    ///
    /// # Errors
    /// As [`Self::call`].
    pub async fn set_mention_everyone_restricted(
        &self,
        room: &str,
        restricted: bool,
    ) -> Result<(), RequestError> {
        let rule = if restricted { LEADERS } else { MEMBERS };
        self.change(TimRequest {
            mention_everyone: Some(rule.to_owned()),
            ..of_room(op::CONFIGURE_ROOM, room)
        })
        .await
    }

    /// Removes the reaction of a member of lower rank from the message `mid`.
    ///
    /// # Errors
    /// As [`Self::call`].
    pub async fn remove_reaction(&self, room: &str, mid: i64, account: &str) -> Result<(), RequestError> {
        self.change(TimRequest {
            mid: Some(mid),
            account: Some(account.to_owned()),
            ..of_room(op::REMOVE_REACTION, room)
        })
        .await
    }

    /// Joins a room that the conversation list shows as `invited`.
    ///
    /// # Errors
    /// As [`Self::call`]: `TIM-P132` without an invitation.
    pub async fn accept_invitation(&self, room: &str) -> Result<(), RequestError> {
        self.change(of_room(op::ACCEPT_INVITATION, room)).await
    }

    /// Discards this account's invitation to a room.
    ///
    /// # Errors
    /// As [`Self::accept_invitation`].
    pub async fn decline_invitation(&self, room: &str) -> Result<(), RequestError> {
        self.change(of_room(op::DECLINE_INVITATION, room)).await
    }

    /// Returns the open invitations to a room that this account leads. Removing an invitee withdraws its
    /// invitation.
    ///
    /// # Errors
    /// As [`Self::call`].
    pub async fn invitations(&self, room: &str) -> Result<Vec<Invitation>, RequestError> {
        let mut all = Vec::new();
        let mut token = None;
        loop {
            let request = TimRequest {
                limit: Some(INVITATIONS_PER_PAGE),
                token,
                ..of_room(op::INVITATIONS, room)
            };
            let response = self.call(request).await?;
            let page = response.invitations.unwrap_or_default();
            token = response.token.filter(|_| !page.is_empty());
            all.extend(page.into_iter().map(|one| Invitation {
                account: one.account,
                invited_by: one.invited_by,
                timestamp: one.timestamp,
            }));
            if token.is_none() {
                return Ok(all);
            }
        }
    }

    /// Returns a token that admits its holders to a plain room that this account leads, for up to 30 days.
    ///
    /// # Errors
    /// As [`Self::call`].
    pub async fn create_link(&self, room: &str, lifetime: Duration) -> Result<ExpiringToken, RequestError> {
        let request = TimRequest {
            seconds: Some(seconds(lifetime)),
            ..of_room(op::CREATE_LINK, room)
        };
        ExpiringToken::of(self.call(request).await?)
    }

    /// Invalidates all earlier links to a room.
    ///
    /// # Errors
    /// As [`Self::call`].
    pub async fn revoke_links(&self, room: &str) -> Result<(), RequestError> {
        self.change(of_room(op::REVOKE_LINKS, room)).await
    }

    /// Describes the room of a link's token without joining it.
    ///
    /// # Errors
    /// As [`Self::join_by_link`].
    pub async fn preview_link(&self, token: &str) -> Result<LinkPreview, RequestError> {
        let request = TimRequest {
            token: Some(token.to_owned()),
            ..request(op::PREVIEW_LINK)
        };
        let preview = required(self.call(request).await?.link_preview, "room")?;
        Ok(LinkPreview {
            room: preview.room,
            name: preview.topic.unwrap_or_default(),
            members: preview.members,
            inviter: preview.invited_by,
        })
    }

    /// Joins the room of a link's token, and returns the room.
    ///
    /// # Errors
    /// As [`Self::call`]: `TIM-P132` if the link is damaged, expired or revoked.
    pub async fn join_by_link(&self, token: &str) -> Result<String, RequestError> {
        let request = TimRequest {
            token: Some(token.to_owned()),
            ..request(op::JOIN_BY_LINK)
        };
        required(self.call(request).await?.room, "room")
    }
}

fn of_room(op: &str, room: &str) -> TimRequest {
    TimRequest {
        room: Some(room.to_owned()),
        ..request(op)
    }
}

fn seconds(duration: Duration) -> i64 {
    duration
        .as_nanos()
        .div_ceil(1_000_000_000)
        .try_into()
        .unwrap_or(i64::MAX)
}
