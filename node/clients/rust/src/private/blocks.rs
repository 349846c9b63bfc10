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
