//! The actions on a message that do not wait in the outbox.

use std::path::Path;

use tim_client::encryption::Protection as ClientProtection;
use tim_client::messenger::Chat;
use tim_client::wire::extension::TimHistoryItem;
use tokio::fs::File;
use tokio::io::AsyncWriteExt as _;

use super::Timeline;
use crate::connection::Link;
use crate::state::State;
use crate::store::files::{self, NewFile, Partial};
use crate::timeline_state::{Input, Message, Messages as _};
use crate::{ConversationId, Error, Item, ReactionPage, Result, convert};

/// These calls need a connection, except for the download of a cached file.
#[cfg_attr(feature = "uniffi", cfg_eval::cfg_eval)]
#[cfg_attr(feature = "uniffi", uniffi::export(async_runtime = "tokio"))]
impl Timeline {
    /// Writes the file of a message to `path`, which exists only once the content is complete and authentic.
    pub async fn download(&self, mid: i64, path: String) -> Result<()> {
        let partial = Partial::beside(path.as_ref());
        if self.read_cache(mid, &partial.0).await != Ok(true) {
            let chat = self.id.chat()?;
            let link = self.core.link()?;
            let TimHistoryItem {
                message, edited_at, ..
            } = original(&link, &chat, mid).await?;
            let mut file = File::create(&partial.0).await?;
            if ClientProtection::of(&message) == ClientProtection::Plain {
                link.client().download(&chat, mid, .., &mut file).await?;
            } else {
                link.encryption.download(&chat, &message, &mut file).await?;
            }
            file.flush().await?;
            let item = Item {
                edited_at,
                ..convert::item(&message)
            };
            if self.write_cache(item, &partial.0).await.is_err() {
                tracing::warn!("cannot cache a file");
            }
        }
        Ok(tokio::fs::rename(&partial.0, path).await?)
    }

    /// Sends a copy of a message with its file. From an encrypted conversation to a plain one, it needs
    /// `allow_plaintext`.
    #[cfg_attr(feature = "uniffi", uniffi::method(default(allow_plaintext = false)))]
    pub async fn forward(&self, mid: i64, to: ConversationId, allow_plaintext: bool) -> Result<()> {
        let link = self.core.link()?;
        let target = to.chat()?;
        let message = original(&link, &self.id.chat()?, mid).await?.message;
        let sent = if link.encryption.is_encrypted(&target).await? {
            link.encryption.forward(&message, &target).await?.sent
        } else if ClientProtection::of(&message) == ClientProtection::Plain {
            link.client().forward(&message, &target).await?
        } else if allow_plaintext {
            link.encryption.forward_as_plaintext(&message, &target).await?
        } else {
            return Err(Error::invalid(
                "the server could read the copy; ask the user, and set allow_plaintext",
            ));
        };
        // The copy is sent, so a failure to fetch it must not make the user repeat that.
        let mid = sent.mid.unwrap_or(0);
        let is_hidden = false;
        let copy = link.look_up(&to, mid).await;
        let store = move |state: &mut State| match copy {
            Ok(Some(item)) => state.deliver(&to, Message { mid, item, is_hidden }),
            _ => state.apply(&to, Input::Stale(mid - 1)),
        };
        self.core.shared.write(store).await
    }

    /// Fetches the pinned messages into the details, where they then stay current.
    pub async fn load_pins(&self) -> Result<()> {
        self.core.link()?.load_pins(&self.id).await
    }

    /// Pins or unpins a message for all members.
    pub async fn pin(&self, mid: i64, is_pinned: bool) -> Result<()> {
        let chat = self.id.chat()?;
        let link = self.core.link()?;
        link.client().pin_message(&chat, mid, is_pinned).await?;
        self.load_pins().await
    }

    /// Erases a received direct message for both accounts. By default, it must have `is_burnable`.
    pub async fn burn(&self, mid: i64) -> Result<()> {
        let ConversationId::Direct { account } = &self.id else {
            return Err(Error::invalid("only a direct message can be burnt; use revoke"));
        };
        self.core.link()?.client().burn(account, mid).await?;
        self.core.shared.apply(&self.id, Input::Erase(mid)).await
    }

    /// Fetches who has reacted to a message that has `more_reactions`. `token` is that of the previous page.
    pub async fn reaction_page(&self, mid: i64, token: Option<String>) -> Result<ReactionPage> {
        let chat = self.id.chat()?;
        let link = self.core.link()?;
        let page = link.client().reaction_page(&chat, mid, token).await?;
        Ok(ReactionPage {
            reactions: page.reactions.into_iter().map(convert::reaction).collect(),
            token: page.token,
        })
    }

    /// Removes the reaction of a room's member of lower rank.
    pub async fn remove_reaction(&self, mid: i64, account: String) -> Result<()> {
        let ConversationId::Room { room } = &self.id else {
            return Err(Error::invalid(
                "only a room has moderators; use react for the own reaction",
            ));
        };
        Ok(self
            .core
            .link()?
            .client()
            .remove_reaction(room, mid, &account)
            .await?)
    }
}

impl Timeline {
    /// Returns whether the file is cached.
    async fn read_cache(&self, mid: i64, output: &Path) -> Result<bool> {
        let id = self.id.clone();
        let load = move |state: &mut State| {
            let messages = state.messages(&id);
            let item = messages.get(mid)?.unwrap_or_default();
            Ok((
                state.store.cached(messages.scope, mid, &item)?,
                item,
                state.store.files_directory(),
            ))
        };
        let (Some(file), item, directory) = self.core.shared.with(load).await? else {
            return Ok(false);
        };
        file.decrypt(&directory, File::create(output).await?).await?;
        let id = self.id.clone();
        // This only marks it as used.
        let _ = self
            .core
            .shared
            .write(move |state| state.cache(&id, &item, file))
            .await;
        Ok(true)
    }

    async fn write_cache(&self, item: Item, content: &Path) -> Result<()> {
        if tokio::fs::metadata(content).await?.len() >= self.core.options.media_cache_bytes {
            return Ok(());
        }
        let id = self.id.clone();
        let directory = files::directory(self.core.config.store_path.as_ref());
        let copy = NewFile::copy(content.to_owned(), String::new(), directory).await?;
        self.core
            .shared
            .write(move |state| state.cache(&id, &item, state.store.keep(copy)?))
            .await
    }
}

#[tim_macros::boxed]
async fn original(link: &Link, chat: &Chat, mid: i64) -> Result<TimHistoryItem> {
    let found = link.encryption.fetch_message(chat, mid).await?;
    found.ok_or_else(|| Error::invalid("the message no longer exists"))
}
