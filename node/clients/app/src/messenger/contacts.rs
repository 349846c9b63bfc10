//! Friends, profiles and preferences. Their results appear in the conversation list.

use std::collections::HashMap;

use tim_client::wire::{ErrorCode, TimUserBean};
use tim_client::{Client, SendError};

use super::Messenger;
use crate::connection::presence::STATUS_BYTES_MAX;
use crate::state::State;
use crate::store::Kind;
use crate::{ConversationId, Error, Profile, Result};

/// The fields of the own profile to replace. A profile has at most 64 KiB, and every account can read it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
#[cfg_attr(feature = "uniffi", derive(uniffi::Record))]
pub struct ProfileChange {
    /// The display name.
    #[cfg_attr(feature = "uniffi", uniffi(default = None))]
    pub name: Option<String>,
    /// The picture. The chat page shows only a `data:` URL.
    #[cfg_attr(feature = "uniffi", uniffi(default = None))]
    pub avatar: Option<String>,
    /// The region.
    #[cfg_attr(feature = "uniffi", uniffi(default = None))]
    pub area: Option<String>,
    /// The birthday.
    #[cfg_attr(feature = "uniffi", uniffi(default = None))]
    pub birthday: Option<String>,
    /// The app's code for the gender.
    #[cfg_attr(feature = "uniffi", uniffi(default = None))]
    pub gender: Option<i8>,
    /// The app's own keys.
    #[cfg_attr(feature = "uniffi", uniffi(default = None))]
    pub extend: Option<HashMap<String, String>>,
}

/// These calls need a connection, except for `profiles` and `set_presence`.
#[cfg_attr(feature = "uniffi", uniffi::export(async_runtime = "tokio"))]
impl Messenger {
    /// Returns the ID of the account with exactly this login name.
    pub async fn find_account(&self, name: String) -> Result<Option<String>> {
        Ok(self.core.link()?.client().find_account(&name, None).await?)
    }

    /// Returns accounts' profiles: the current ones, or without a connection those that were fetched before.
    pub async fn profiles(&self, accounts: Vec<String>) -> Result<Vec<Profile>> {
        if let Ok(link) = self.core.link() {
            match link.load_profiles(&accounts).await {
                Err(Error::Unavailable { .. }) => {}
                loaded => loaded?,
            }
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
        self.update_profile(ProfileChange {
            name: Some(name),
            ..ProfileChange::default()
        })
        .await
    }

    /// Changes this account's profile.
    pub async fn update_profile(&self, change: ProfileChange) -> Result<()> {
        let profile = TimUserBean {
            nick_name: change.name,
            cover: change.avatar,
            area: change.area,
            birthday: change.birthday,
            gender: change.gender,
            extend: change.extend.map(|keys| keys.into_iter().collect()),
            ..TimUserBean::default()
        };
        self.change(|client| async move { client.change_profile(profile).await })
            .await
    }

    /// Sets the status text that friends see while this messenger is online. It has at most 1,024 bytes.
    pub async fn set_presence(&self, status: String) -> Result<()> {
        if status.len() > STATUS_BYTES_MAX {
            return Err(Error::invalid("the status exceeds 1,024 bytes; shorten it"));
        }
        self.core
            .shared
            .with(|state| Ok(state.own_presence.replace(status)))
            .await?;
        match self.core.link() {
            Ok(link) => link.send_presence(None, None).await,
            Err(_) => Ok(()),
        }
    }

    /// Returns the IDs of all friends, including those whose conversation is deleted.
    pub async fn friends(&self) -> Result<Vec<String>> {
        self.ids(|client| async move { client.request_roster().await })
            .await
    }

    /// Returns the IDs of the blocked accounts.
    pub async fn blocked(&self) -> Result<Vec<String>> {
        self.core.link()?.blocked().await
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

    /// Blocks an account. That also ends a call with it, and hides its typing and its mentions in rooms.
    pub async fn block(&self, account: String) -> Result<()> {
        self.change(|client| async move { client.block(&account).await })
            .await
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

    /// Clears a conversation's history for this account on all its devices, and hides it until its next
    /// message.
    pub async fn delete_conversation(&self, conversation: ConversationId) -> Result<()> {
        let link = self.core.link()?;
        let chat = conversation.chat()?;
        let newest = link.client().history_page(&chat, None, 1).await?.messages.pop();
        let mid = newest.and_then(|entry| entry.message.mid);
        if let Some(mid) = mid {
            link.client().clear_history(&chat, mid).await?;
        }
        Ok(link.client().hide(&chat, mid).await?)
    }
}

impl Messenger {
    /// Sends a request whose response is a list of accounts or rooms.
    pub(super) async fn ids<F>(&self, send: impl FnOnce(Client) -> F) -> Result<Vec<String>>
    where
        F: Future<Output = Result<(), SendError>> + Send + 'static,
    {
        self.core.link()?.ids(send).await
    }

    pub(super) async fn change<F>(&self, send: impl FnOnce(Client) -> F) -> Result<()>
    where
        F: Future<Output = Result<(), SendError>> + Send + 'static,
    {
        self.core.link()?.exchange(send).await?;
        self.core.shared.list_stale.notify_one();
        Ok(())
    }
}
