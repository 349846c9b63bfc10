//! Presence events for webhooks.

use super::Databases;
use std::collections::HashMap;
use tim_catalogue::Report;
use tim_core::id::{AccountId, DatabaseName};
use tim_store::Recipient;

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

    /// Queues a presence event for each account whose last reported state differs from `online`. Returns, per account,
    /// whether it did.
    #[crate::boxed]
    pub async fn put_presence_events(
        &self,
        accounts: &[AccountId],
        online: bool,
        to: &[Recipient],
        at_ns: i64,
    ) -> Result<Vec<bool>, Report> {
        self.of_each(accounts, AccountId::as_bytes, |database, asked| async move {
            database.put_presence_events(&asked, online, to, at_ns).await
        })
        .await
    }
}
