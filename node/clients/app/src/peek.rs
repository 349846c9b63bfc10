//! Reads new messages from a second process, without a session.

use std::path::Path;

use tim_client::messenger::{Chat, Fetcher};
use tokio::task::spawn_blocking;

use crate::connection::{login, server};
use crate::state::State;
use crate::store::{Kind, Scope, Store};
use crate::{Config, Conversation, ConversationId, Error, Options, Result, convert};

/// The number of recent conversations that are checked, beside the pinned ones.
const CONVERSATIONS_MAX: u32 = 10;

/// Returns the recent conversations whose newest message is unread and not stored yet, with decrypted
/// previews.
///
/// It is meant for a notification extension: it changes nothing, and works while a
/// [`Messenger`](crate::Messenger) has the store open. After any error, show a generic notification. Without
/// a stored credential, it uses the token provider.
#[cfg_attr(feature = "uniffi", uniffi::export(async_runtime = "tokio"))]
pub async fn peek_with(config: Config, options: Options, timeout_millis: u32) -> Result<Vec<Conversation>> {
    let limit = std::time::Duration::from_millis(timeout_millis.into());
    let peeked = tokio::time::timeout(limit, unread(config, options)).await;
    peeked.map_err(Error::unavailable)?
}

/// `peek_with` with the default options.
#[cfg_attr(feature = "uniffi", uniffi::export(async_runtime = "tokio"))]
pub async fn peek(config: Config, timeout_millis: u32) -> Result<Vec<Conversation>> {
    peek_with(config, Options::default(), timeout_millis).await
}

#[tim_macros::boxed]
async fn unread(config: Config, options: Options) -> Result<Vec<Conversation>> {
    let load = move || {
        let state = State::load(Store::open_read_only(
            Path::new(&config.store_path),
            &config.store_key,
        )?)?;
        let keys: Option<String> = state.store.get(Kind::Device, Scope::default())?;
        let keys = keys
            .filter(|_| !state.account.id.is_empty())
            .ok_or(Error::LoginRequired)?;
        let device = login::device_state(&state)?;
        let server = server::at(&config.server, &config)?;
        Ok::<_, Error>((server, device, state.account, keys, state.local))
    };
    let (mut server, device, account, keys, local) = spawn_blocking(load).await??;
    if options.failover {
        server::add_data_centers(&mut server, &account.data_centers);
    }
    let fetcher = match &account.credential {
        Some(credential) => Fetcher::with_credential(server, device.device_id(), credential),
        None => Fetcher::new(server, &options.new_token().await?),
    };
    let mut unread = Vec::new();
    for entry in fetcher.conversations(CONVERSATIONS_MAX).await? {
        let Some(chat) = Chat::of_item(&entry).filter(|_| entry.unread > 0) else {
            continue;
        };
        let mut conversation = convert::conversation(chat.clone().into(), &entry);
        let stored = local
            .get(&conversation.id)
            .and_then(|local| local.listed.clone())
            .unwrap_or_default()
            .conversation;
        let newest =
            |conversation: &Conversation| conversation.preview.as_ref().map(|item| (item.mid, item.id));
        let is_silent = conversation.preview.as_ref().is_some_and(|item| item.is_silent);
        if is_silent || newest(&conversation) == newest(&stored) {
            continue;
        }
        if let ConversationId::Direct { .. } = conversation.id {
            conversation.title = stored.title;
        }
        if conversation.is_encrypted || stored.is_encrypted {
            let page = fetcher.history_page(&chat, None, 1).await?;
            let decrypted = fetcher
                .decrypt(&account.id, keys.as_bytes(), &chat, page.messages)
                .await?;
            conversation.preview = decrypted
                .first()
                .map(|entry| convert::preview(convert::item(&entry.message)));
        }
        unread.push(conversation);
    }
    Ok(unread)
}
