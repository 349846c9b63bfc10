//! Requests that concern an account's whole list, and use the [caches](crate::conversation_cache) if it is
//! long.

use super::Runtime;
use crate::change_feed::Changes;
use crate::conversation_cache::LONG_LIST_MIN;
use crate::databases::{Acquaintance, SearchContext, Urgency};
use crate::metrics::Metrics;
use futures::future::BoxFuture;
use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use tim_catalogue::Report;
use tim_core::conversation::{Relations, Standing};
use tim_core::id::{AccountId, RoomId};
use tim_core::inbox::{Relationship, Summary};
use tim_store::roster::AccountList;
use tim_store::{InboxList, Listed, ListedConversation};

/// All conversations of an account.
enum WholeList<'a> {
    Short(Vec<ListedConversation>),
    Long(Arc<InboxList>, Changes<'a>),
}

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

    /// Returns an account's list, and caches it if it is long. A node also serves accounts that have no
    /// session on it, for example when it reports a logout.
    async fn whole_list(&self, account: &AccountId) -> Result<WholeList<'_>, Report> {
        if self.databases.long_list(account).is_none() {
            let listed = self.databases.listed(account).await?;
            if listed.len() < LONG_LIST_MIN {
                return Ok(WholeList::Short(listed));
            }
        }
        let (list, changes) = self.current_list(account).await?;
        Ok(WholeList::Long(list, changes))
    }

    /// Returns the wanted conversations of a long list, each with its summary if it has a row.
    async fn summaries_in(
        &self,
        list: &InboxList,
        changes: Changes<'_>,
        account: &AccountId,
        is_wanted: impl Fn(&Listed) -> bool,
    ) -> Result<Vec<(ListedConversation, Option<Summary>)>, Report> {
        let databases = &self.databases;
        let mut wanted = list.conversations();
        wanted.retain(|(_, listed)| is_wanted(&listed.what));
        let keys = Vec::from_iter(wanted.iter().map(|(key, _)| *key));
        let known = databases.known_summaries(changes, account, list.ids().len());
        let summaries = databases
            .current_summaries(&known, account, &keys, Urgency::Now)
            .await?;
        let mut found = Vec::with_capacity(wanted.len());
        for ((_, listed), summary) in wanted.into_iter().zip(summaries) {
            found.push((listed, summary));
        }
        Ok(found)
    }

    /// [`Databases::acquaintances`](crate::databases::Databases::acquaintances), which may omit the accounts
    /// with which there is no friendship, request or block.
    #[crate::boxed]
    pub async fn related_accounts(&self, account: &AccountId) -> Result<Vec<Acquaintance>, Report> {
        let databases = &self.databases;
        let (list, changes) = match self.whole_list(account).await? {
            WholeList::Short(listed) => return databases.acquaintances_among(account, listed).await,
            WholeList::Long(list, changes) => (list, changes),
        };
        let is_direct = |what: &Listed| matches!(what, Listed::Direct(peer) if !databases.is_lost(peer));
        let unrelated = Relationship::Direct(Relations::default());
        let mut related = Vec::new();
        for (listed, summary) in self.summaries_in(&list, changes, account, is_direct).await? {
            if summary.is_some_and(|summary| summary.relationship != unrelated) {
                related.push(listed);
            }
        }
        databases.acquaintances_among(account, related).await
    }

    /// Returns the rooms in an account's list in which it has a wanted standing, sorted by ID. Suspended ones
    /// are omitted.
    #[crate::boxed]
    pub async fn rooms_of(
        &self,
        account: &AccountId,
        is_wanted: fn(Standing) -> bool,
    ) -> Result<Vec<(RoomId, Standing)>, Report> {
        let databases = &self.databases;
        let (list, changes) = match self.whole_list(account).await? {
            WholeList::Short(listed) => {
                let mut rooms = databases.rooms_among(account, listed).await?;
                rooms.retain(|(_, standing)| is_wanted(*standing));
                return Ok(rooms);
            }
            WholeList::Long(list, changes) => (list, changes),
        };
        let is_room = |what: &Listed| matches!(what, Listed::Room(_));
        let mut wanted = Vec::new();
        let mut standings = HashMap::new();
        for (listed, summary) in self.summaries_in(&list, changes, account, is_room).await? {
            let standing = match summary.map(|summary| summary.relationship) {
                Some(Relationship::Room(standing)) => standing,
                Some(Relationship::Direct(_)) | None => Standing::default(),
            };
            if is_wanted(standing) {
                standings.insert(listed.conversation, standing);
                wanted.push(listed);
            }
        }
        let mut rooms = Vec::with_capacity(wanted.len());
        for listed in databases.active_in_list(account, wanted).await? {
            if let Listed::Room(room) = listed.what {
                rooms.push((room, standings[&listed.conversation]));
            }
        }
        rooms.sort_by(|one, other| one.0.cmp(&other.0));
        Ok(rooms)
    }

    /// Returns the archived rooms in an account's list.
    #[crate::boxed]
    pub async fn archived_rooms(&self, account: &AccountId) -> Result<HashSet<RoomId>, Report> {
        let (list, changes) = self.current_list(account).await?;
        let is_room = |what: &Listed| matches!(what, Listed::Room(_));
        let mut rooms = HashSet::new();
        for (listed, summary) in self.summaries_in(&list, changes, account, is_room).await? {
            if let (
                Listed::Room(room),
                Some(Summary {
                    is_archived: true, ..
                }),
            ) = (listed.what, summary)
            {
                rooms.insert(room);
            }
        }
        Ok(rooms)
    }

    /// Returns the rooms that an account has had any relation to, even if they are suspended.
    #[crate::boxed]
    pub async fn listed_rooms(&self, account: &AccountId) -> Result<HashSet<RoomId>, Report> {
        let listed = match self.whole_list(account).await? {
            WholeList::Short(listed) => listed,
            WholeList::Long(list, _) => list.unpack().conversations,
        };
        let rooms = listed.into_iter().filter_map(|listed| match listed.what {
            Listed::Room(room) => Some(room),
            Listed::Direct(_) => None,
        });
        Ok(rooms.collect())
    }
}

impl SearchContext for Runtime {
    fn metrics(&self) -> &Metrics {
        &self.metrics
    }

    fn list_of<'a>(&'a self, account: &'a AccountId) -> BoxFuture<'a, Result<Arc<InboxList>, Report>> {
        Box::pin(async move { self.current_list(account).await.map(|(list, _)| list) })
    }

    fn changes_of<'a>(&'a self, list: &AccountList) -> BoxFuture<'a, Changes<'a>> {
        self.changes_now(list.conversations.iter().map(|listed| &listed.conversation.0[..]))
    }
}
