//! Presence events for webhooks.

use super::Databases;
use super::forward::forward;
use std::collections::HashMap;
use tim_core::id::{AccountId, DatabaseName};
use tim_store::{Recipient, outbox};

forward! {
    pub fn put_presence_events(accounts: &[AccountId], online: bool, to: &[Recipient], at_ns: i64)
        -> Vec<bool> => outbox::put_presence_events, each(AccountId::as_bytes);
}

impl Databases {
    /// Groups accounts by their database.
    pub fn by_database(&self, accounts: Vec<AccountId>) -> Vec<Vec<AccountId>> {
        let mut parts: HashMap<DatabaseName, Vec<AccountId>> = HashMap::new();
        for account in accounts {
            let (database, _) = self.place(account.as_bytes());
            parts.entry(database).or_default().push(account);
        }
        parts.into_values().collect()
    }
}
