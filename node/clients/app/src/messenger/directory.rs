//! The directory of people and open rooms.

use super::Messenger;
use crate::Result;

/// The directory's settings for this account and its tenant.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
#[cfg_attr(feature = "uniffi", derive(uniffi::Record))]
pub struct DirectorySettings {
    /// Whether this account can search.
    pub is_enabled: bool,
    /// Whether searches omit this account.
    pub is_unlisted: bool,
    /// Whether this account can write to people who are not its friends.
    pub allows_non_friend_messages: bool,
}

/// A person in the directory.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
#[cfg_attr(feature = "uniffi", derive(uniffi::Record))]
pub struct Person {
    /// The account's ID.
    pub account: String,
    /// The display name.
    pub name: String,
}

/// A room that can be joined without approval.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
#[cfg_attr(feature = "uniffi", derive(uniffi::Record))]
pub struct OpenRoom {
    /// The room's ID.
    pub room: String,
    /// Its topic.
    pub topic: String,
    /// Its number of members.
    pub members: u32,
}

/// Up to 20 people, sorted by name.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
#[cfg_attr(feature = "uniffi", derive(uniffi::Record))]
pub struct PeoplePage {
    /// The results. There may be none although another page follows.
    pub people: Vec<Person>,
    /// The token of the next page, unless this is the last.
    pub next: Option<String>,
    /// Whether the server is still indexing names, so that some may be missing.
    pub is_partial: bool,
}

/// Up to 20 rooms, sorted by name.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
#[cfg_attr(feature = "uniffi", derive(uniffi::Record))]
pub struct OpenRoomPage {
    /// The results. There may be none although another page follows.
    pub rooms: Vec<OpenRoom>,
    /// The token of the next page, unless this is the last.
    pub next: Option<String>,
    /// Whether the server is still indexing names, so that some may be missing.
    pub is_partial: bool,
}

/// These calls need a connection.
#[cfg_attr(feature = "uniffi", uniffi::export(async_runtime = "tokio"))]
impl Messenger {
    /// Returns the directory's settings.
    pub async fn directory(&self) -> Result<DirectorySettings> {
        let settings = self.core.link()?.client().directory().await?;
        Ok(DirectorySettings {
            is_enabled: settings.is_enabled,
            is_unlisted: settings.is_unlisted,
            allows_non_friend_messages: settings.allows_non_friend_messages,
        })
    }

    /// Hides this account from other people's searches, or lists it again.
    pub async fn set_unlisted(&self, unlisted: bool) -> Result<()> {
        Ok(self.core.link()?.client().set_unlisted(unlisted).await?)
    }

    /// Finds people by the start of any words of their display names. An empty `text` lists all. `token` is a
    /// page's `next`.
    pub async fn search_people(&self, text: String, token: Option<String>) -> Result<PeoplePage> {
        let link = self.core.link()?;
        let page = link.client().search_people(&text, token.as_deref()).await?;
        let people = page.items.into_iter().map(|person| Person {
            account: person.account,
            name: person.name,
        });
        Ok(PeoplePage {
            people: people.collect(),
            next: page.next,
            is_partial: page.is_partial,
        })
    }

    /// Finds open rooms by their topics, in the same way as people.
    pub async fn search_rooms(&self, text: String, token: Option<String>) -> Result<OpenRoomPage> {
        let link = self.core.link()?;
        let page = link.client().search_rooms(&text, token.as_deref()).await?;
        let rooms = page.items.into_iter().map(|room| OpenRoom {
            room: room.room,
            topic: room.topic,
            members: room.members,
        });
        Ok(OpenRoomPage {
            rooms: rooms.collect(),
            next: page.next,
            is_partial: page.is_partial,
        })
    }
}
