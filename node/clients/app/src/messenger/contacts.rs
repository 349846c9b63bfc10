//! Friends, profiles, rooms and preferences. Their results appear in the conversation list.

use tim_client::messenger::Chat;
use tim_client::wire::structs::{business, node_kind};
use tim_client::wire::{ErrorCode, TimUserBean};
use tim_client::{Client, Event, SendError};

use super::Messenger;
use crate::state::State;
use crate::store::Kind;
use crate::{ConversationId, Error, Profile, Result};

/// These calls need a connection, except for [`Self::profiles`].
#[cfg_attr(feature = "uniffi", uniffi::export(async_runtime = "tokio"))]
impl Messenger {
    /// Returns the ID of the account with exactly this login name.
    pub async fn find_account(&self, name: String) -> Result<Option<String>> {
        Ok(self.core.link()?.client().find_account(&name, None).await?)
    }

    /// Returns accounts' profiles: the current ones, or without a connection those that were fetched before.
    pub async fn profiles(&self, accounts: Vec<String>) -> Result<Vec<Profile>> {
        if let Ok(link) = self.core.link() {
            link.load_profiles(&accounts).await?;
        }
        let load = move |State { store, .. }: &mut State| {
            let stored = accounts
                .iter()
                .map(|account| store.get(Kind::Profile, store.scope(account)));
            stored.filter_map(Result::transpose).collect()
        };
        self.core.shared.with(load).await
    }

    /// Sets this account's display name.
    pub async fn set_name(&self, name: String) -> Result<()> {
        let profile = TimUserBean {
            nick_name: Some(name),
            ..TimUserBean::default()
        };
        self.change(|client| async move { client.change_profile(profile).await })
            .await
    }

    /// Sends or accepts a friend request, and ends a block.
    pub async fn add_friend(&self, account: String, greeting: String) -> Result<()> {
        match self
            .change(|client| async move { client.add_friend(&account, &greeting).await })
            .await
        {
            Err(error) if error.is_rejection(&[ErrorCode::Repeated]) => Ok(()),
            outcome => outcome,
        }
    }

    /// Ends a friendship, or declines or withdraws a request.
    pub async fn remove_friend(&self, account: String) -> Result<()> {
        self.change(|client| async move { client.remove_friend(&account).await })
            .await
    }

    /// Blocks an account.
    pub async fn block(&self, account: String) -> Result<()> {
        self.change(|client| async move { client.block(&account).await })
            .await
    }

    /// Creates a room, and returns its ID. Joining a private room needs approval, and only a private room can be encrypted.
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
        match accept {
            true => Ok(link.client().accept_invitation(&room).await?),
            false => Ok(link.client().decline_invitation(&room).await?),
        }
    }

    /// Adds or invites an account to a room, or approves its request to join.
    pub async fn add_member(&self, room: String, account: String) -> Result<()> {
        let link = self.core.link()?;
        // Stays locked, because another admission would drop an account that has not joined yet.
        let mut device = link.encryption.device().await;
        if Box::pin(device.is_encrypted(&(&Chat::Room(room.clone())).into())).await? {
            Box::pin(device.admit(&room, std::slice::from_ref(&account))).await?;
        }
        let pull = |client: Client| async move { client.pull_into_room(&room, &account).await };
        let response = link.send_exchange(pull).await?;
        // The response waits behind deliveries, which need the device.
        drop(device);
        response.await.map(drop)
    }

    /// Removes an account from a room.
    pub async fn remove_member(&self, room: String, account: String) -> Result<()> {
        let (link, name) = (self.core.link()?, room.clone());
        self.change(|client| async move { client.kick_from_room(&name, &account).await })
            .await?;
        let mut device = link.encryption.device().await;
        if device.known_encrypted(&(&Chat::Room(room.clone())).into()) {
            match Box::pin(device.admit(&room, &[])).await {
                Err(tim_client::encryption::e2ee::Error::NotFounder) => {}
                signed => signed?,
            }
        }
        Ok(())
    }

    /// Returns the IDs of a room's members.
    pub async fn members(&self, room: String) -> Result<Vec<String>> {
        let request = |client: Client| async move { client.request_room_members(&room).await };
        let lists = self
            .core
            .link()?
            .exchange(request)
            .await?
            .into_iter()
            .filter_map(|event| match event {
                Event::Nodes(nodes) if nodes.ntype == node_kind::ROOM_USERS => nodes.nodelist,
                _ => None,
            });
        Ok(lists.flatten().collect())
    }

    /// Keeps a conversation at the top of the list, or stops doing so.
    pub async fn set_pinned(&self, conversation: ConversationId, is_pinned: bool) -> Result<()> {
        Ok(self
            .core
            .link()?
            .client()
            .set_pinned(&conversation.chat()?, is_pinned)
            .await?)
    }

    /// Turns a conversation's notifications off or on.
    pub async fn set_muted(&self, conversation: ConversationId, is_muted: bool) -> Result<()> {
        Ok(self
            .core
            .link()?
            .client()
            .set_muted(&conversation.chat()?, is_muted)
            .await?)
    }

    /// Clears a conversation's history for this account on all its devices, and hides it until its next message.
    pub async fn delete_conversation(&self, conversation: ConversationId) -> Result<()> {
        let (link, chat) = (self.core.link()?, conversation.chat()?);
        let newest = link.client().history_page(&chat, None, 1).await?.messages.pop();
        let mid = newest.and_then(|entry| entry.message.mid);
        if let Some(mid) = mid {
            link.client().clear_history(&chat, mid).await?;
        }
        Ok(link.client().hide(&chat, mid).await?)
    }
}

impl Messenger {
    async fn change<F>(&self, send: impl FnOnce(Client) -> F) -> Result<()>
    where
        F: Future<Output = Result<(), SendError>> + Send + 'static,
    {
        self.core.link()?.exchange(send).await?;
        self.core.shared.list_stale.notify_one();
        Ok(())
    }
}
