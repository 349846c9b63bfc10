//! The timeline of an attended room.

use std::sync::Arc;

use super::Timeline;
use crate::connection::Core;
use crate::{ConversationId, Error, Profile, Result};

#[cfg_attr(feature = "uniffi", uniffi::export(async_runtime = "tokio"))]
impl Timeline {
    /// In an attended room: fetches the names and pictures of up to 100 senders of its items. It works for
    /// guests too, and stores nothing.
    pub async fn authors(&self, accounts: Vec<String>) -> Result<Vec<Profile>> {
        let ConversationId::Room { room } = &self.id else {
            return Err(Error::invalid("only a room has authors; use profiles"));
        };
        let link = self.core.link()?;
        let authors = link.client().authors(room, accounts).await?;
        let profiles = authors.into_iter().map(|author| Profile {
            account: author.account,
            name: author.nick_name.unwrap_or_default(),
            avatar: author.cover.unwrap_or_default(),
            ..Profile::default()
        });
        Ok(profiles.collect())
    }
}

impl Timeline {
    pub(crate) async fn attend(core: Arc<Core>, name: String) -> Result<Self> {
        let link = core.link()?;
        // In a task, so that a cancelled call leaves no unknown attendance behind.
        let (id, attendee) = tokio::spawn(link.start_attending(name)).await??;
        let mut timeline = Self::open(core, id).await?;
        timeline.attendee = Some(attendee);
        Ok(timeline)
    }
}
