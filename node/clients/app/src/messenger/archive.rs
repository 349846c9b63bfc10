//! The rooms that the backend has archived.

use tim_client::messenger::{Chat, ConversationList};

use super::Messenger;
use crate::{Conversation, Result, convert};

#[cfg_attr(feature = "uniffi", uniffi::export(async_runtime = "tokio"))]
impl Messenger {
    /// Fetches the rooms that the backend has archived, in the order of the conversation list, which omits
    /// them. Their timelines work as usual.
    pub async fn archived_rooms(&self) -> Result<Vec<Conversation>> {
        let link = self.core.link()?;
        let mut list = ConversationList::archived();
        link.client().sync_conversations(&mut list).await?;
        let entries = list.items().iter();
        Ok(entries
            .filter_map(|entry| Some(convert::conversation(Chat::of_item(entry)?.into(), entry)))
            .collect())
    }
}
