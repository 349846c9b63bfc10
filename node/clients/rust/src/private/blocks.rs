//! Hides the private contacts that say they are an account which this one has blocked.
//!
//! Their mailboxes are read as before. A mailbox that fell silent after a block would show the server whose
//! it is.

use std::collections::HashSet;
use std::sync::{Mutex, MutexGuard, PoisonError};

use tim_e2ee::private::Contact;
use tim_wire::extension::contact::BLOCKED;

use crate::Client;
use crate::messenger::ConversationList;

/// The account's conversations as of the last refresh, which have its blocks.
#[derive(Debug)]
pub(super) struct Blocks(Mutex<ConversationList>);

impl Blocks {
    pub(super) fn new() -> Self {
        Self(Mutex::new(ConversationList::including_hidden()))
    }

    /// After a failure, the earlier blocks still apply.
    #[tim_macros::boxed]
    pub(super) async fn refresh(&self, client: &Client) {
        let mut list = self.list().clone();
        match client.sync_conversations(&mut list).await {
            Ok(()) => *self.list() = list,
            Err(error) => tracing::debug!(%error, "cannot load the blocked accounts"),
        }
    }

    /// Returns the IDs of the hidden ones among `contacts`.
    pub(super) fn hidden_among(&self, contacts: &[Contact]) -> HashSet<String> {
        let list = self.list();
        let items = list.items().iter();
        let blocked = items.filter(|item| item.contact.as_deref() == Some(BLOCKED));
        let blocked: HashSet<&String> = blocked.filter_map(|item| item.peer.as_ref()).collect();
        let is_hidden = |contact: &&Contact| contact.account.iter().any(|account| blocked.contains(account));
        let hidden = contacts.iter().filter(is_hidden);
        hidden.map(|contact| contact.id.clone()).collect()
    }

    fn list(&self) -> MutexGuard<'_, ConversationList> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use tim_e2ee::private::ContactState;
    use tim_wire::extension::TimConversation;
    use tim_wire::extension::contact::FRIEND;

    use super::*;

    #[test]
    fn only_a_contact_that_states_a_blocked_account_is_hidden() {
        let item = |(peer, relation): (&str, &str)| TimConversation {
            peer: Some(peer.to_owned()),
            contact: Some(relation.to_owned()),
            ..TimConversation::default()
        };
        let items = [("mallory", BLOCKED), ("bob", FRIEND)].map(item);
        let blocks = Blocks(Mutex::new(ConversationList::restore(None, items.into())));
        let contact = |account: Option<&str>| Contact {
            id: format!("to {}", account.unwrap_or("a guest")),
            name: String::new(),
            state: ContactState::Active,
            account: account.map(str::to_owned),
            fingerprint: None,
            url: None,
            mailboxes: Vec::new(),
            unread: 0,
            pending: 0,
            incomplete: false,
            last: None,
        };
        let contacts = [Some("mallory"), Some("bob"), None].map(contact);
        assert_eq!(Vec::from_iter(blocks.hidden_among(&contacts)), ["to mallory"]);
    }
}
