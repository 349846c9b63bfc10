//! The directory of people and open rooms.

use tim_wire::extension::{TimRequest, TimResponse, op};

use super::{request, required};
use crate::{Client, RequestError};

/// The directory's settings for this account and its tenant.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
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
pub struct Person {
    /// The account's ID.
    pub account: String,
    /// The display name.
    pub name: String,
}

/// A room that can be joined without approval.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct OpenRoom {
    /// The room's ID.
    pub room: String,
    /// Its topic.
    pub topic: String,
    /// Its number of members.
    pub members: u32,
}

/// Up to 20 results, sorted by name.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct DirectoryPage<T> {
    /// The results. There may be none although another page follows.
    pub items: Vec<T>,
    /// The token of the next page, unless this is the last.
    pub next: Option<String>,
    /// Whether the server is still indexing names, so that some may be missing.
    pub is_partial: bool,
}

impl<T> DirectoryPage<T> {
    fn new(items: Vec<T>, response: TimResponse) -> Self {
        Self {
            items,
            next: response.token,
            is_partial: response.partial == Some(true),
        }
    }
}

fn search(operation: &str, text: &str, token: Option<&str>) -> TimRequest {
    TimRequest {
        text: Some(text.to_owned()),
        token: token.map(str::to_owned),
        ..request(operation)
    }
}

impl Client {
    /// Returns the directory's settings.
    ///
    /// # Errors
    /// As [`Self::call`].
    pub async fn directory(&self) -> Result<DirectorySettings, RequestError> {
        let response = self.call(request(op::DIRECTORY)).await?;
        let settings = required(response.directory, "directory")?;
        Ok(DirectorySettings {
            is_enabled: settings.enabled,
            is_unlisted: settings.unlisted,
            allows_non_friend_messages: settings.non_friend_messages,
        })
    }

    /// Hides this account from other people's searches, or lists it again.
    ///
    /// # Errors
    /// As [`Self::call`].
    pub async fn set_unlisted(&self, unlisted: bool) -> Result<(), RequestError> {
        self.change(TimRequest {
            unlisted: Some(unlisted),
            ..request(op::SET_UNLISTED)
        })
        .await
    }

    /// Finds people by the start of any words of their display names. An empty `text` lists all. `token` is a
    /// page's `next`.
    ///
    /// # Errors
    /// As [`Self::call`]: 4107 if the directory is off, and 5104 above its rate limit.
    pub async fn search_people(
        &self,
        text: &str,
        token: Option<&str>,
    ) -> Result<DirectoryPage<Person>, RequestError> {
        let mut response = self.call(search(op::SEARCH_PEOPLE, text, token)).await?;
        let people = response.people.take().into_iter().flatten();
        let people = people.map(|person| Person {
            account: person.account,
            name: person.name,
        });
        Ok(DirectoryPage::new(people.collect(), response))
    }

    /// Subscribes to the presence of up to 100 colleagues, in place of the earlier list. Their states arrive
    /// as presence events. Repeat it every minute, and after a reconnect.
    ///
    /// # Errors
    /// As [`Self::call`]: 4107 without `directory.presence`.
    pub async fn watch_presence(&self, accounts: &[String]) -> Result<(), RequestError> {
        self.change(TimRequest {
            accounts: Some(accounts.to_vec()),
            ..request(op::WATCH_PRESENCE)
        })
        .await
    }

    /// Finds open rooms by their topics.
    ///
    /// # Errors
    /// As [`Self::search_people`].
    pub async fn search_rooms(
        &self,
        text: &str,
        token: Option<&str>,
    ) -> Result<DirectoryPage<OpenRoom>, RequestError> {
        let mut response = self.call(search(op::SEARCH_ROOMS, text, token)).await?;
        let rooms = response.open_rooms.take().into_iter().flatten();
        let rooms = rooms.map(|room| OpenRoom {
            room: room.room,
            topic: room.topic,
            members: room.members.unsigned_abs(),
        });
        Ok(DirectoryPage::new(rooms.collect(), response))
    }
}
