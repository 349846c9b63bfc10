//! The reads of the conversation list, sent to all databases at once.

mod lists;

pub(super) use lists::{ListCache, ListLoad};

use super::Databases;
use super::shared_read::SharedRead;
use crate::change_feed::Changes;
use crate::conversation_cache::Known;
use futures::future::try_join_all;
use std::collections::BTreeMap;
use std::time::Duration;
use tim_catalogue::{Report, Severity};
use tim_core::conversation::Entry;
use tim_core::id::{AccountId, ConversationId, DatabaseName, Epoch, Seq};
use tim_core::inbox::{Mentions, Summary};
use tim_store::{
    Admitted, Annotated, Database, InboxDetails, InboxKey, InboxQuery, Priority, StoreError, annotation,
    inbox,
};
use tim_wire::TimMessage;

/// For the summaries of long lists, with 400,000 conversations in all.
pub(super) const SUMMARY_CACHE_BYTES_MAX: u64 = 96 << 20;
/// Conversations per statement.
const CONVERSATIONS_PER_QUERY_MAX: usize = 2_500;
/// Connections per database for a list that needs several statements. More would leave too few for commits.
const CONNECTIONS_MAX: usize = 2;
/// A request with more conversations in one database has statements of its own.
const SHARED_SUMMARIES_MAX: usize = 64;
const SHARED_DETAILS_MAX: usize = 16;
/// Bytes per read of edits.
const EDIT_BYTES_MAX: usize = 1 << 20;
/// How often a read for a partial list checks whether its database has been found to hang.
const HEALTH_INTERVAL: Duration = Duration::from_millis(250);

/// Turns entries into the content of a list. A node uses one value for all requests.
#[derive(Debug, Clone, Copy)]
pub struct Previews {
    pub reduce: fn(&Entry) -> Option<TimMessage>,
    pub is_mention: Mentions,
}

/// The batch that a read of summaries joins.
#[derive(Debug, Clone, Copy)]
pub enum Urgency {
    Now,
    InCycle,
    FullSync,
}

/// The shared reads of one database.
#[derive(Debug)]
pub(super) struct Reads {
    summaries: SharedRead<(AccountId, InboxKey), Option<Summary>>,
    /// Those at [`Priority::Login`].
    full_summaries: SharedRead<(AccountId, InboxKey), Option<Summary>>,
    details: SharedRead<InboxQuery, Option<InboxDetails<TimMessage>>>,
    edits: SharedRead<(ConversationId, Seq), Option<Annotated>>,
}

impl Default for Reads {
    fn default() -> Self {
        Self {
            summaries: SharedRead::new(SHARED_SUMMARIES_MAX),
            full_summaries: SharedRead::new(SHARED_SUMMARIES_MAX),
            details: SharedRead::new(SHARED_DETAILS_MAX),
            edits: SharedRead::new(SHARED_DETAILS_MAX),
        }
    }
}

impl Databases {
    /// Returns whether the database that holds `id` is known to be down or to hang.
    pub fn is_failing(&self, id: &[u8]) -> bool {
        let (name, _) = self.place(id);
        self.health.is_unresponsive(&name) || self.error_at(&name).is_some()
    }

    /// Runs a read on the database that holds `id`. Returns `None` if that is down, hangs or is overloaded.
    pub async fn unless_failing<T>(
        &self,
        id: &[u8],
        mut read: impl Future<Output = Result<T, Report>> + Unpin,
    ) -> Result<Option<T>, Report> {
        let (name, _) = self.place(id);
        while !self.health.is_unresponsive(&name) {
            match tokio::time::timeout(HEALTH_INTERVAL, &mut read).await {
                Ok(Err(report))
                    if report.cause().severity == Severity::Retried || self.error_at(&name).is_some() =>
                {
                    break;
                }
                Ok(result) => return result.map(Some),
                Err(_) => {}
            }
        }
        Ok(None)
    }

    /// Returns the cached summaries of an account whose list has `count` conversations.
    pub fn known_summaries<'a>(
        &self,
        changes: Changes<'a>,
        account: &AccountId,
        count: usize,
    ) -> Known<'a, Option<Summary>> {
        self.summaries.open(changes, account, (), count)
    }

    /// [`Self::inbox_summaries`], which reads only those that are not `known`.
    #[crate::boxed]
    pub async fn current_summaries(
        &self,
        known: &Known<'_, Option<Summary>>,
        account: &AccountId,
        keys: &[InboxKey],
        urgency: Urgency,
    ) -> Result<Vec<Option<Summary>>, Report> {
        let mut summaries = Vec::with_capacity(keys.len());
        let mut indexes = Vec::new();
        let mut unknown = Vec::new();
        for (index, key) in keys.iter().enumerate() {
            let summary = known.get(&key.conversation);
            if summary.is_none() {
                indexes.push(index);
                unknown.push(*key);
            }
            summaries.push(summary.flatten());
        }
        let groups = self.group_keys(&unknown, |key| &key.conversation.0[..]);
        let mut reads = Vec::with_capacity(groups.len());
        for (_, keys) in &groups {
            reads.push(self.admitted_summaries(account, keys, urgency));
        }
        let read = try_join_all(reads).await?;
        let places = groups.iter().flat_map(|(places, _)| places);
        for (place, summary) in places.zip(read.into_iter().flatten()) {
            known.insert(unknown[*place].conversation, summary);
            summaries[indexes[*place]] = summary;
        }
        Ok(summaries)
    }

    /// [`Self::inbox_summaries`] in one database. A full read first waits for its share of the rows in
    /// flight, as a full sync does.
    async fn admitted_summaries(
        &self,
        account: &AccountId,
        keys: &[InboxKey],
        urgency: Urgency,
    ) -> Result<Vec<Option<Summary>>, Report> {
        let _permit = match (urgency, keys.first()) {
            (Urgency::FullSync, Some(key)) => {
                let (name, _) = self.place(&key.conversation.0);
                Some(self.admit(&name, Priority::Login, keys.len()).await?)
            }
            _ => None,
        };
        self.inbox_summaries(account, keys, urgency).await
    }

    /// Returns the key of a conversation for [`Self::inbox_summaries`], without reading a list.
    pub fn inbox_key(&self, conversation: ConversationId) -> Result<InboxKey, Report> {
        let (name, _) = self.place(&conversation.0);
        match self.store.database(&name) {
            Ok(database) => Ok(inbox::key(&database, conversation)),
            Err(error) => Err(error.report()),
        }
    }

    /// Returns a summary for each of an account's conversations. See [`tim_store::inbox::summaries`].
    #[crate::boxed]
    pub async fn inbox_summaries(
        &self,
        account: &AccountId,
        keys: &[InboxKey],
        urgency: Urgency,
    ) -> Result<Vec<Option<Summary>>, Report> {
        let read = |database: Database, keys: Vec<(InboxKey, Epoch)>| async move {
            let reads = &self.queues(database.name()).inbox;
            let (shared, priority, gather) = match urgency {
                Urgency::Now => (&reads.summaries, Priority::Interactive, self.next_gather()),
                Urgency::InCycle => (&reads.summaries, Priority::Interactive, self.first_gather()),
                Urgency::FullSync => (&reads.full_summaries, Priority::Login, self.first_gather()),
            };
            if !shared.takes(keys.len()) {
                return priority
                    .at_most(inbox::summaries(&database, account, &keys))
                    .await;
            }
            let keys = keys
                .into_iter()
                .map(|(key, epoch)| ((account.clone(), key), epoch));
            let read = shared.run(gather, database, keys.collect(), move |database, keys| {
                Box::pin(async move { priority.at_most(inbox::mixed_summaries(&database, &keys)).await })
            });
            read.await
        };
        self.of_each_concurrently(keys, |key| &key.conversation.0[..], read)
            .await
    }

    /// See [`tim_store::inbox::details`]. Returns the details of a prefix of the queries, and at least of the
    /// first.
    #[crate::boxed]
    pub async fn inbox_details(
        &self,
        queries: &[InboxQuery],
        Previews { reduce, is_mention }: Previews,
    ) -> Result<Vec<InboxDetails<TimMessage>>, Report> {
        let details = self.of_each_concurrently(
            queries,
            |query| &query.conversation.0[..],
            |database, keys| async move {
                let shared = &self.queues(database.name()).inbox.details;
                shared
                    .run_limited(self.next_gather(), database, keys, move |database, keys| {
                        Box::pin(async move {
                            Priority::Interactive
                                .at_most(inbox::details(&database, &keys, reduce, is_mention))
                                .await
                        })
                    })
                    .await
            },
        );
        Ok(details.await?.into_iter().map_while(|details| details).collect())
    }

    /// [`Self::annotations`] for the previews of a page.
    #[crate::boxed]
    pub async fn inbox_edits(&self, messages: &[(ConversationId, Seq)]) -> Result<Vec<Annotated>, Report> {
        let edits = self.of_each_concurrently(
            messages,
            |(conversation, _)| &conversation.0[..],
            |database, keys| async move {
                let shared = &self.queues(database.name()).inbox.edits;
                shared
                    .run_limited(self.next_gather(), database, keys, |database, keys| {
                        Box::pin(async move {
                            Priority::Interactive
                                .at_most(annotation::read(&database, &keys, EDIT_BYTES_MAX))
                                .await
                        })
                    })
                    .await
            },
        );
        Ok(edits
            .await?
            .into_iter()
            .map_while(|annotated| annotated)
            .collect())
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
        let groups = self.group_keys(keys, bytes);
        let mut reads = Vec::with_capacity(groups.len());
        for (_, keys) in &groups {
            let share = keys
                .len()
                .div_ceil(CONNECTIONS_MAX)
                .max(CONVERSATIONS_PER_QUERY_MAX);
            for keys in keys.chunks(share) {
                reads.push(self.in_chunks(keys, CONVERSATIONS_PER_QUERY_MAX, bytes, &query));
            }
        }
        let found = try_join_all(reads).await?;
        let mut results: Vec<Option<T>> = keys.iter().map(|_| None).collect();
        let indexes = groups.iter().flat_map(|(indexes, _)| indexes);
        for (index, result) in indexes.zip(found.into_iter().flatten()) {
            results[*index] = Some(result);
        }
        Ok(results.into_iter().flatten().collect())
    }

    /// Returns the keys of each database, and their indexes.
    fn group_keys<K: Clone>(&self, keys: &[K], bytes: fn(&K) -> &[u8]) -> Vec<(Vec<usize>, Vec<K>)> {
        let map = self.map.load();
        let mut groups: BTreeMap<&DatabaseName, (Vec<usize>, Vec<K>)> = BTreeMap::new();
        for (index, key) in keys.iter().enumerate() {
            let (indexes, keys) = groups.entry(&map.range_of_id(bytes(key)).database).or_default();
            indexes.push(index);
            keys.push(key.clone());
        }
        groups.into_values().collect()
    }
}
