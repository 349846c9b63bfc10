//! Requests that concern an account's whole list, and use the [caches](crate::conversation_cache) if it is
//! long.

use super::Runtime;
use crate::change_feed::Changes;
use crate::databases::{Acquaintance, Urgency};
use std::sync::Arc;
use tim_catalogue::Report;
use tim_core::conversation::Relations;
use tim_core::id::AccountId;
use tim_core::inbox::Relationship;
use tim_store::{InboxList, Listed};

impl Runtime {
    /// Learns of every commit so far in the databases of an account's list, if this node has cached it and it
    /// is long. Otherwise it reads no journal, and the result only lets the request fill the caches.
    pub async fn list_changes(&self, account: &AccountId) -> Changes<'_> {
        let Some((list, _)) = self.databases.long_list(account) else {
            return self.databases.unread_changes();
        };
        let changes = self.changes_now(list.placed_ids(account));
        changes.await
    }

    /// Returns an account's list and its [`Self::list_changes`]. A long list is read only if it has changed.
    pub async fn current_list(&self, account: &AccountId) -> Result<(Arc<InboxList>, Changes<'_>), Report> {
        let changes = self.list_changes(account).await;
        if let Some((list, Some(since))) = self.databases.long_list(account)
            && changes.has_same_membership(account.as_bytes(), since)
        {
            return Ok((list, changes));
        }
        Ok((self.databases.inbox_list(changes, account).await?, changes))
    }

    /// [`Databases::acquaintances`](crate::databases::Databases::acquaintances), which may omit the accounts
    /// with which there is no friendship, request or block.
    #[crate::boxed]
    pub async fn related_accounts(&self, account: &AccountId) -> Result<Vec<Acquaintance>, Report> {
        let databases = &self.databases;
        if databases.long_list(account).is_none() {
            return databases.acquaintances(account).await;
        }
        let (list, changes) = self.current_list(account).await?;
        let mut direct = list.conversations();
        direct.retain(|(_, listed)| matches!(&listed.what, Listed::Direct(peer) if !databases.is_lost(peer)));
        let keys = Vec::from_iter(direct.iter().map(|(key, _)| *key));
        let known = databases.known_summaries(changes, account, list.ids().len());
        let summaries = databases
            .current_summaries(&known, account, &keys, Urgency::Now)
            .await?;
        let unrelated = Relationship::Direct(Relations::default());
        let mut related = Vec::new();
        for ((_, listed), summary) in direct.into_iter().zip(summaries) {
            if summary.is_some_and(|summary| summary.relationship != unrelated) {
                related.push(listed);
            }
        }
        databases.acquaintances_among(account, related).await
    }
}
