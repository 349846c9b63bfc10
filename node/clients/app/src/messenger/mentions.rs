//! The list of this account's mentions, and marking a conversation as unread.

use serde::{Deserialize, Serialize};
use tim_client::messenger::Chat;

use super::Messenger;
use crate::{ConversationId, Found, Result, convert, media};

/// A mention that this account has not read.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
#[cfg_attr(feature = "uniffi", derive(uniffi::Record))]
pub struct UnseenMention {
    /// The message.
    pub mid: i64,
    /// The read position that covers it. It is later than `mid` if an edit has added the mention.
    pub read_mid: i64,
}

/// Messages that mention this account.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
#[cfg_attr(feature = "uniffi", derive(uniffi::Record))]
pub struct MentionPage {
    /// Newest first. A page can be short or empty before the last.
    pub found: Vec<Found>,
    /// The token for the next page, if there is one.
    pub next: Option<String>,
}

#[cfg_attr(feature = "uniffi", cfg_eval::cfg_eval)]
#[cfg_attr(feature = "uniffi", uniffi::export(async_runtime = "tokio"))]
impl Messenger {
    /// Fetches up to 100 messages that mention this account, read or not, from all conversations.
    #[cfg_attr(feature = "uniffi", uniffi::method(default(token = None, limit = 50)))]
    pub async fn mentions(&self, token: Option<String>, limit: u32) -> Result<MentionPage> {
        let link = self.core.link()?;
        let page = link.encryption.mentions(None, token, limit).await?;
        let found = page.messages.into_iter().filter_map(|entry| {
            Some(Found {
                conversation: Chat::of_message(&entry.message, link.client().node())?.into(),
                item: media::decode(convert::history_item(entry)?.item),
            })
        });
        Ok(MentionPage {
            found: found.collect(),
            next: page.next,
        })
    }

    /// Marks a conversation as unread on all devices, until its timeline's `mark_read`. Others keep their
    /// read receipts.
    pub async fn mark_unread(&self, conversation: ConversationId) -> Result<()> {
        let link = self.core.link()?;
        // A read position that arrived later would remove the mark.
        link.mark_read(&conversation).await?;
        Ok(link
            .client()
            .set_marked_unread(&conversation.chat()?, true)
            .await?)
    }
}
