//! Rooms, their members and their moderation.

use std::collections::HashMap;
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tim_client::messenger::Chat;
use tim_client::wire::extension::room::{LEADERS, MENTION_EVERYONE};
use tim_client::wire::structs::business;
use tim_client::wire::{TimReq, TimRoomBean};
use tim_client::{Client, Event};

use super::Messenger;
use crate::state::State;
use crate::store::Kind;
use crate::{ConversationId, Error, Result, convert};

/// `TimRoomBean.gtype` of a private room.
const PRIVATE: i8 = 1;

/// A room's details. Its entry in the conversation list has its other settings.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
#[cfg_attr(feature = "uniffi", derive(uniffi::Record))]
pub struct Room {
    /// Its name.
    pub topic: String,
    /// Its picture, as in a profile.
    pub avatar: String,
    /// The founder's account ID.
    pub founder: String,
    /// The managers' account IDs.
    pub managers: Vec<String>,
    /// Whether joining needs approval. Only members and invitees then see the other fields.
    pub is_private: bool,
    /// Whether only the founder and managers can mention everyone.
    pub is_mention_everyone_restricted: bool,
    /// The app's own keys.
    pub extend: HashMap<String, String>,
}

/// The details and settings of a room to replace.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
#[cfg_attr(feature = "uniffi", derive(uniffi::Record))]
pub struct RoomChange {
    /// Its name.
    #[cfg_attr(feature = "uniffi", uniffi(default = None))]
    pub topic: Option<String>,
    /// Its picture.
    #[cfg_attr(feature = "uniffi", uniffi(default = None))]
    pub avatar: Option<String>,
    /// All its managers. Only the founder can set them.
    #[cfg_attr(feature = "uniffi", uniffi(default = None))]
    pub managers: Option<Vec<String>>,
    /// The member that takes over from the founder, who becomes a manager.
    #[cfg_attr(feature = "uniffi", uniffi(default = None))]
    pub founder: Option<String>,
    /// The app's own keys.
    #[cfg_attr(feature = "uniffi", uniffi(default = None))]
    pub extend: Option<HashMap<String, String>>,
    /// Whether it refuses messages and new members.
    #[cfg_attr(feature = "uniffi", uniffi(default = None))]
    pub is_closed: Option<bool>,
    /// Whether only the founder and managers can send.
    #[cfg_attr(feature = "uniffi", uniffi(default = None))]
    pub is_announcement: Option<bool>,
    /// Whether it hides earlier messages from new members.
    #[cfg_attr(feature = "uniffi", uniffi(default = None))]
    pub is_history_hidden: Option<bool>,
    /// Whether only the founder and managers can mention everyone.
    #[cfg_attr(feature = "uniffi", uniffi(default = None))]
    pub is_mention_everyone_restricted: Option<bool>,
}

/// An open invitation to a room.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
#[cfg_attr(feature = "uniffi", derive(uniffi::Record))]
pub struct Invitation {
    /// The invitee.
    pub account: String,
    /// The inviter, if known.
    pub invited_by: Option<String>,
    /// When it was made, or 0.
    pub timestamp: i64,
}

/// A secret that admits its holders to a room.
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
#[cfg_attr(feature = "uniffi", derive(uniffi::Record))]
pub struct RoomLink {
    /// The argument of `join_by_link`.
    pub token: String,
    /// When it expires.
    pub expires_at: i64,
}

/// The room that a link leads to.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
#[cfg_attr(feature = "uniffi", derive(uniffi::Record))]
pub struct LinkPreview {
    /// Its ID.
    pub room: String,
    /// The start of its topic.
    pub name: String,
    /// Its number of members.
    pub members: u32,
    /// The account that has created the link.
    pub inviter: String,
}

/// These calls need a connection. Without one, `room` and `members` return their last result.
#[cfg_attr(feature = "uniffi", uniffi::export(async_runtime = "tokio"))]
impl Messenger {
    /// Creates a room, and returns its ID. Joining a private room needs approval, and only a private room can
    /// be encrypted.
    pub async fn create_room(&self, topic: String, is_private: bool) -> Result<String> {
        let create = |client: Client| async move { client.create_room(&topic, is_private).await };
        let responses = self.core.link()?.exchange(create).await?;
        self.core.shared.list_stale.notify_one();
        let room = responses.into_iter().find_map(|event| match event {
            Event::Ack(ack) if ack.t == Some(business::NEW_ROOM.into()) => ack.n,
            _ => None,
        });
        room.ok_or_else(|| Error::unavailable("the new room was not acknowledged"))
    }

    /// Joins an open room, or requests to join a private one.
    pub async fn join_room(&self, room: String) -> Result<()> {
        self.change(|client| async move { client.join_room(&room, "").await })
            .await
    }

    /// Leaves a room, and deletes its messages from this device.
    pub async fn leave_room(&self, room: String) -> Result<()> {
        self.change(|client| async move { client.leave_room(&room).await })
            .await
    }

    /// Accepts or declines an invitation to a room.
    pub async fn answer_invitation(&self, room: String, accept: bool) -> Result<()> {
        let link = self.core.link()?;
        if accept {
            Ok(link.client().accept_invitation(&room).await?)
        } else {
            Ok(link.client().decline_invitation(&room).await?)
        }
    }

    /// Adds or invites an account to a room, or approves its request to join.
    pub async fn add_member(&self, room: String, account: String) -> Result<()> {
        let link = self.core.link()?;
        // Stays locked, because another admission would drop an account that has not joined yet.
        let mut device = link.encryption.device().await;
        if device.is_encrypted(&(&Chat::Room(room.clone())).into()).await? {
            device.admit(&room, std::slice::from_ref(&account)).await?;
        }
        let pull = |client: Client| async move { client.pull_into_room(&room, &account).await };
        let response = link.send_exchange(pull).await?;
        // The response waits behind deliveries, which need the device.
        drop(device);
        response.await.map(drop)
    }

    /// Founds a new room with the profile and members of a room across clusters, whose founder may be gone,
    /// and returns its ID. Members that cannot be added now are skipped; a repeated call adds them.
    pub async fn continue_room(&self, room: String) -> Result<String> {
        let link = self.core.link()?;
        let continuation = link.encryption.found_continuation(&room).await?;
        let room = continuation.room.clone();
        let accounts = continuation.admitted;
        if accounts.is_empty() {
            self.core.shared.list_stale.notify_one();
            return Ok(room);
        }
        // Locked and released as in `add_member`.
        let mut device = link.encryption.device().await;
        device.admit(&room, &accounts).await?;
        let pull = |client: Client| async move {
            for account in &accounts {
                client.pull_into_room(&room, account).await?;
            }
            Ok(())
        };
        let response = link.send_exchange(pull).await?;
        drop(device);
        if let Err(error) = response.await {
            tracing::debug!(%error, "a member of the earlier room is skipped");
        }
        self.core.shared.list_stale.notify_one();
        Ok(continuation.room)
    }

    /// Removes an account from a room.
    pub async fn remove_member(&self, room: String, account: String) -> Result<()> {
        let name = room.clone();
        self.change(|client| async move { client.kick_from_room(&name, &account).await })
            .await?;
        self.sign_members(room).await
    }

    /// Refuses a request to join a room.
    pub async fn reject_join(&self, room: String, account: String) -> Result<()> {
        self.change(|client| async move { client.refuse_room(&room, &account).await })
            .await
    }

    /// Dissolves a room. This account must be its founder and only member.
    pub async fn dissolve_room(&self, room: String) -> Result<()> {
        self.change(|client| async move { client.cancel_room(&room).await })
            .await
    }

    /// Leaves a room, which cannot add this account again until it joins by itself.
    pub async fn block_room(&self, room: String) -> Result<()> {
        self.change(|client| async move { client.block_room(&room).await })
            .await
    }

    /// Removes an account from a room, and stops it from joining again.
    pub async fn ban_member(&self, room: String, account: String) -> Result<()> {
        let name = room.clone();
        self.change(|client| async move { client.ban_from_room(&name, &account).await })
            .await?;
        self.sign_members(room).await
    }

    /// Stops a member from sending for some time. 0 ends the mute.
    pub async fn mute_member(&self, room: String, account: String, seconds: u32) -> Result<()> {
        let link = self.core.link()?;
        let duration = Duration::from_secs(seconds.into());
        Ok(link.client().mute_member(&room, &account, duration).await?)
    }

    /// Returns the IDs of a room's members.
    pub async fn members(&self, room: String) -> Result<Vec<String>> {
        let name = room.clone();
        let members = self
            .ids(|client| async move { client.request_room_members(&name).await })
            .await;
        self.or_stored(Kind::Members, room, members).await
    }

    /// Returns the IDs of the accounts that are banned from a room that this account leads.
    pub async fn banned(&self, room: String) -> Result<Vec<String>> {
        self.blocks(business::BLOCK_ROOM_MEMBER_LIST, Some(room)).await
    }

    /// Returns the IDs of the rooms that this account has blocked.
    pub async fn blocked_rooms(&self) -> Result<Vec<String>> {
        self.blocks(business::BLOCK_ROOM_LIST, None).await
    }

    /// Returns a room's details, unless it does not exist.
    pub async fn room(&self, room: String) -> Result<Option<Room>> {
        let name = room.clone();
        let fetch = async {
            let request = |client: Client| async move { client.request_room_info(&[&name]).await };
            let mut responses = self.core.link()?.exchange(request).await?.into_iter();
            Ok(responses.find_map(|event| match event {
                Event::Nodes(nodes) => nodes.roommap?.remove(&room).map(details),
                _ => None,
            }))
        };
        let fetched = fetch.await;
        self.or_stored(Kind::Room, room, fetched).await
    }

    /// Returns the ID of the room that the app's backend has declared as `name`, if this account is a member.
    pub async fn find_room(&self, name: String) -> Result<Option<String>> {
        let request = |client: Client| async move { client.request_room_by_name(&name).await };
        let mut responses = self.core.link()?.exchange(request).await?.into_iter();
        Ok(responses.find_map(|event| match event {
            Event::Nodes(nodes) => nodes.roommap?.into_keys().next(),
            _ => None,
        }))
    }

    /// Changes a room that this account leads. After an error, some of the changes may have been made.
    pub async fn update_room(&self, room: String, change: RoomChange) -> Result<()> {
        let client = self.core.link()?.client().clone();
        if let Some(is_set) = change.is_closed {
            client.set_room_closed(&room, is_set).await?;
        }
        if let Some(is_set) = change.is_announcement {
            client.set_room_announcement(&room, is_set).await?;
        }
        if let Some(is_set) = change.is_history_hidden {
            client.set_history_hidden(&room, is_set).await?;
        }
        if let Some(is_set) = change.is_mention_everyone_restricted {
            client.set_mention_everyone_restricted(&room, is_set).await?;
        }
        let bean = TimRoomBean {
            topic: change.topic,
            cover: change.avatar,
            managers: change.managers,
            founder: change.founder,
            extend: change.extend.map(|keys| keys.into_iter().collect()),
            ..TimRoomBean::default()
        };
        if bean == TimRoomBean::default() {
            return Ok(());
        }
        self.change(|client| async move { client.change_room(&room, bean).await })
            .await
    }

    /// Returns the open invitations to a room that this account leads. `remove_member` withdraws one.
    pub async fn invitations(&self, room: String) -> Result<Vec<Invitation>> {
        let open = self.core.link()?.client().invitations(&room).await?.into_iter();
        Ok(open
            .map(|open| Invitation {
                account: open.account,
                invited_by: open.invited_by,
                timestamp: open.timestamp,
            })
            .collect())
    }

    /// Returns a link to a plain room that this account leads, for up to 30 days.
    pub async fn create_link(&self, room: String, seconds: u32) -> Result<RoomLink> {
        let lifetime = Duration::from_secs(seconds.into());
        let created = self.core.link()?.client().create_link(&room, lifetime).await?;
        Ok(RoomLink {
            token: created.token,
            expires_at: created.expires_at,
        })
    }

    /// Invalidates all links to a room.
    pub async fn revoke_links(&self, room: String) -> Result<()> {
        Ok(self.core.link()?.client().revoke_links(&room).await?)
    }

    /// Describes the room of a link without joining it.
    pub async fn preview_link(&self, token: String) -> Result<LinkPreview> {
        let preview = self.core.link()?.client().preview_link(&token).await?;
        Ok(LinkPreview {
            room: preview.room,
            name: preview.name,
            members: preview.members.unsigned_abs(),
            inviter: preview.inviter,
        })
    }

    /// Joins the room of a link, and returns its ID.
    pub async fn join_by_link(&self, token: String) -> Result<String> {
        Ok(self.core.link()?.client().join_by_link(&token).await?)
    }
}

impl Messenger {
    /// Signs an encrypted room's member list after a removal, if this account is the founder.
    #[tim_macros::boxed]
    async fn sign_members(&self, room: String) -> Result<()> {
        let link = self.core.link()?;
        let mut device = link.encryption.device().await;
        if device.known_encrypted(&(&Chat::Room(room.clone())).into()) {
            match device.admit(&room, &[]).await {
                Err(tim_client::encryption::e2ee::Error::NotFounder) => {}
                signed => signed?,
            }
        }
        Ok(())
    }

    async fn blocks(&self, list: i32, room: Option<String>) -> Result<Vec<String>> {
        let request = TimReq {
            rtype: Some(list),
            node: room,
            ..TimReq::default()
        };
        self.ids(|client| async move { client.send_business(request).await })
            .await
    }

    /// Stores a fetched value, or returns the stored one if there was no connection.
    async fn or_stored<T>(&self, kind: Kind, room: String, fetched: Result<T>) -> Result<T>
    where
        T: Serialize + DeserializeOwned + Send + 'static,
    {
        let id = ConversationId::Room { room };
        match fetched {
            Ok(value) => {
                let save = move |State { store, .. }: &mut State| {
                    store.put(kind, store.scope(&id), 0, &value).map(|()| value)
                };
                self.core.shared.write(save).await
            }
            Err(error @ (Error::Unavailable { .. } | Error::LoginRequired)) => {
                let load =
                    move |State { store, .. }: &mut State| store.get(kind, store.scope(&id))?.ok_or(error);
                self.core.shared.with(load).await
            }
            failed => failed,
        }
    }
}

fn details(bean: TimRoomBean) -> Room {
    let mentions = bean.extend.as_ref().and_then(|keys| keys.get(MENTION_EVERYONE));
    Room {
        topic: bean.topic.unwrap_or_default(),
        avatar: bean.cover.unwrap_or_default(),
        founder: bean.founder.unwrap_or_default(),
        managers: bean.managers.unwrap_or_default(),
        is_private: bean.gtype == Some(PRIVATE),
        is_mention_everyone_restricted: mentions.is_some_and(|rule| rule == LEADERS),
        extend: convert::app_keys(bean.extend.as_ref()),
    }
}
