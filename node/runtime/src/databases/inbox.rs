//! The reads of the conversation list, sent to all databases at once.

use super::Databases;
use futures::future::try_join_all;
use std::collections::HashMap;
use tim_catalogue::Report;
use tim_core::conversation::Entry;
use tim_core::id::{AccountId, ConversationId, DatabaseName, Epoch};
use tim_core::inbox::Summary;
use tim_store::{Admitted, Database, InboxDetails, InboxQuery, StoreError};

/// Conversations per statement.
const CONVERSATIONS_PER_QUERY_MAX: usize = 2_500;

impl Databases {
    /// See [`Database::inbox_summaries`].
    #[crate::boxed]
    pub async fn inbox_summaries(
        &self,
        account: &AccountId,
        conversations: &[ConversationId],
    ) -> Result<Vec<Option<Summary>>, Report> {
        self.of_each_concurrently(
            conversations,
            |conversation| &conversation.0[..],
            |database, asked| async move { database.inbox_summaries(account, &asked).await },
        )
        .await
    }

    /// See [`Database::inbox_details`]. Returns the details of a prefix of the queries, and at least of the first.
    pub async fn inbox_details<P: Send + Sync>(
        &self,
        account: &AccountId,
        queries: &[InboxQuery],
        reduce: fn(&Entry) -> Option<P>,
    ) -> Result<Vec<InboxDetails<P>>, Report> {
        let details = self.of_each_concurrently(
            queries,
            |query| &query.conversation.0[..],
            |database, asked| async move { database.inbox_details(account, &asked, reduce).await },
        );
        Ok(details.await?.into_iter().map_while(|details| details).collect())
    }

    /// Like [`Self::of_each`], without waiting for one database before querying the next.
    async fn of_each_concurrently<K: Clone, T, F>(
        &self,
        keys: &[K],
        bytes: fn(&K) -> &[u8],
        query: impl Fn(Database, Vec<(K, Epoch)>) -> F,
    ) -> Result<Vec<T>, Report>
    where
        F: Future<Output = Result<Vec<Admitted<T>>, StoreError>>,
    {
        let mut groups: HashMap<DatabaseName, (Vec<usize>, Vec<K>)> = HashMap::new();
        for (index, key) in keys.iter().enumerate() {
            let (indexes, keys) = groups.entry(self.place(bytes(key)).0).or_default();
            indexes.push(index);
            keys.push(key.clone());
        }
        let mut reads = Vec::with_capacity(groups.len());
        for (_, keys) in groups.values() {
            reads.push(self.in_chunks(keys, CONVERSATIONS_PER_QUERY_MAX, bytes, &query));
        }
        let found = try_join_all(reads).await?;
        let mut results: Vec<Option<T>> = keys.iter().map(|_| None).collect();
        for ((indexes, _), found) in groups.values().zip(found) {
            for (index, result) in indexes.iter().zip(found) {
                results[*index] = Some(result);
            }
        }
        Ok(results.into_iter().flatten().collect())
    }
}
