//! The people directory, for [`Raw`] clients.

use super::eventually;
use super::messenger::{messenger_auth, request};
use super::person::{Person, profile_change};
use super::raw::{self, Raw};
use tim_wire::extension::{TimRequest, op};
use tim_wire::{Command, Encoding, IdScheme, TimAuth, TimUserBean};

pub const ENABLED: &str = "[directory]\nenabled = true\nsearches_per_minute = 0\n";

/// Registers a name in a domain unless it exists, and logs in with the extensions.
pub async fn enter(port: u16, name: &str, domain: &str) -> Person {
    let auth = TimAuth {
        domain: Some(domain.to_owned()),
        ..messenger_auth(name, None)
    };
    raw::post(port, Command::Register, Encoding::Thrift, &auth).await;
    Person {
        id: IdScheme::default().account_id(name, domain),
        raw: Raw::logged_in(port, &auth).await,
    }
}

impl Raw {
    pub async fn set_nickname(&mut self, name: &str) {
        let profile = TimUserBean {
            nick_name: Some(name.to_owned()),
            ..TimUserBean::default()
        };
        self.accepted(Command::Nodes, &profile_change(profile)).await;
    }

    pub async fn set_unlisted(&mut self, unlisted: bool) {
        self.call(TimRequest {
            unlisted: Some(unlisted),
            ..request(op::SET_UNLISTED)
        })
        .await;
    }

    /// Waits until the name index is complete.
    pub async fn await_directory(&mut self) {
        eventually("a complete name index", async || {
            let response = self.try_call(request(op::SEARCH_PEOPLE)).await;
            response.error.is_none() && response.partial.is_none()
        })
        .await;
    }

    /// Reads a search for people or rooms in small pages, and returns the sorted IDs.
    pub async fn search_directory(&mut self, operation: &str, text: &str) -> Vec<String> {
        let mut search = TimRequest {
            text: Some(text.to_owned()),
            limit: Some(2),
            ..request(operation)
        };
        let mut found = Vec::new();
        loop {
            let page = self.call(search.clone()).await;
            found.extend(page.people.into_iter().flatten().map(|person| person.account));
            found.extend(page.open_rooms.into_iter().flatten().map(|room| room.room));
            assert_eq!(page.more, Some(page.token.is_some()));
            search.token = page.token;
            if search.token.is_none() {
                found.sort();
                return found;
            }
        }
    }
}
