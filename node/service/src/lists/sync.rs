//! Answers one request for the list, and reads only the conversations that its token may not cover.

use super::page::Page;
use super::sync_points::{SyncPoint, next_full_check};
use super::{Candidate, Conversation, External, Lists, PAGE_MAX, Query, tokens};
use crate::error::Error;
use crate::principal::Principal;
use crate::principal::local_store::LocalStore;
use futures::future::try_join_all;
use std::collections::BTreeMap;
use std::sync::Arc;
use tim_catalogue::Report;
use tim_core::id::DatabaseName;
use tim_core::inbox::{Item, Key, MAX_CONVERSATIONS, Summary, Token};
use tim_node_runtime::change_feed::Changes;
use tim_node_runtime::conversation_cache::Known;
use tim_node_runtime::databases::Urgency;
use tim_store::{InboxList, Priority};
use tim_wire::extension::TimResponse;

struct ListSync<'a> {
    lists: &'a Lists,
    principal: &'a Principal,
    query: Query<'a>,
    salt: u32,
    external: External,
    changes: Changes<'a>,
    /// Without one, the sync compares all conversations with the token.
    point: Option<SyncPoint>,
    /// Those of a long list, which the comparison need not read.
    summaries: Known<'a, Option<Summary>>,
}

/// What a page leaves out.
#[derive(Default)]
struct Remainder {
    /// See [`SyncPoint::missing`].
    missing: Vec<Key>,
    /// See [`SyncPoint::pending`].
    pending: Vec<Summary>,
    more: bool,
    is_partial: bool,
}

impl Lists {
    /// Returns the top conversations that the query's token does not cover.
    #[crate::boxed]
    pub async fn conversations(&self, principal: &Principal, query: Query<'_>) -> Result<TimResponse, Error> {
        let account = &principal.account;
        let held = self.handles.resolve(account, query.token.unwrap_or_default())?;
        let reserved = if query.wants_short_token {
            tokens::OVERHEAD_BYTES
        } else {
            0
        };
        let resolved = Query {
            token: Some(&*held.text),
            bytes_max: query.bytes_max.saturating_sub(reserved),
            ..query
        };
        let mut response = self.sync(principal, resolved).await?;
        if query.wants_short_token {
            let frame_bytes_max = self.runtime.config.limits.frame_bytes_max as usize;
            let level = self.runtime.databases.store().features().level();
            let copy_bytes_max = tokens::copy_bytes_max(level, frame_bytes_max);
            self.handles
                .shorten(account, &held, &mut response, copy_bytes_max)?;
        }
        Ok(response)
    }

    #[crate::boxed]
    async fn sync(&self, principal: &Principal, query: Query<'_>) -> Result<TimResponse, Error> {
        let account = &principal.account;
        let salt = LocalStore::salt(principal.local_store) ^ query.section.salt();
        let page = Page::new(account, query.token, query.bytes_max)?;
        self.access.require_administered(principal).await?;
        if !principal.is_administered {
            self.runtime.databases.pacer.count(account);
        }
        let external = self.external(account).await?;
        let point = query
            .token
            .and_then(|token| self.sync_points.get(&(account.clone(), salt), token));
        let changes = match &point {
            None => self.runtime.list_changes(account).await,
            Some(point) => {
                let changes = if point.is_paging || principal.is_administered {
                    self.runtime.changes_now(point.ids(account))
                } else {
                    self.runtime.changes(point.ids(account))
                };
                changes.await
            }
        };
        let point = point.filter(|point| point.ids(account).any(|id| point.is_tracked(changes, id)));
        let priority = match &point {
            Some(point) if !point.is_paging => Priority::Interactive,
            _ => Priority::Login,
        };
        let sync = ListSync {
            lists: self,
            principal,
            query,
            salt,
            external,
            changes,
            point,
            summaries: Known::default(),
        };
        priority.scope(Box::pin(sync.run(page))).await
    }
}

impl ListSync<'_> {
    async fn run(mut self, mut page: Page) -> Result<TimResponse, Error> {
        let account = &self.principal.account;
        let (list, is_list_current) = self.list().await?;
        let databases = &self.lists.runtime.databases;
        self.summaries = databases.known_summaries(self.changes, account, list.ids().len());
        let mut covered = Vec::new();
        let point = self.point.as_ref();
        let mut wanted = list.select(&mut |key| {
            let is_covered = point.is_some_and(|point| point.covers(self.changes, account, &list, key));
            covered.extend(is_covered.then(|| key.key()));
            !is_covered
        });
        let is_unchanged = wanted.is_empty() && point.is_some_and(|point| Arc::ptr_eq(&point.list, &list));
        // In a longer list, one conversation can push another out.
        let longest = point
            .map_or(0, |point| point.list.ids().len())
            .max(list.ids().len());
        if !is_unchanged && longest > MAX_CONVERSATIONS {
            self.point = None;
            self.query.allows_partial = false;
            covered = Vec::new();
            wanted = list.conversations();
        }
        self.lists.runtime.metrics.list_synced(match self.point {
            Some(_) if is_unchanged => "none",
            Some(_) => "changed",
            None => "all",
        });
        let remainder = if is_unchanged {
            Remainder::default()
        } else {
            self.fill(&mut page, &wanted, covered).await?
        };
        let mut response = page.finish(account, remainder.more)?;
        response.partial = (remainder.is_partial || !is_list_current).then_some(true);
        // No journal has the changes to an external user database.
        let is_tracked = self.external.friends.is_none() && self.external.rooms.is_none();
        if let (true, Some(cache_version), Some(token)) =
            (is_tracked, self.changes.cache_version(), &response.token)
        {
            let point = SyncPoint {
                cache_version,
                list,
                is_list_current,
                missing: remainder.missing.into(),
                pending: remainder.pending.into(),
                is_paging: remainder.more,
                expires: self.point.map_or_else(next_full_check, |point| point.expires),
            };
            let tokens = [self.query.token.unwrap_or_default(), token.as_str()];
            self.lists
                .sync_points
                .insert((account.clone(), self.salt), tokens, point);
        }
        Ok(response)
    }

    /// Returns the account's list, and whether it is current.
    async fn list(&self) -> Result<(Arc<InboxList>, bool), Report> {
        let runtime = &self.lists.runtime;
        let account = &self.principal.account;
        let databases = &runtime.databases;
        let id = account.as_bytes();
        match &self.point {
            Some(point)
                if point.is_list_current && self.changes.has_same_membership(id, point.cache_version) =>
            {
                return Ok((Arc::clone(&point.list), true));
            }
            Some(point) if self.query.allows_partial => {
                let list = databases.unless_failing(id, databases.inbox_list(self.changes, account));
                return Ok(match list.await? {
                    Some(list) => (list, true),
                    None => (Arc::clone(&point.list), false),
                });
            }
            Some(_) => {}
            None => {
                if let Some((list, cache_version)) = databases.recent_inbox_list(account).await
                    && runtime
                        .changes_now([id])
                        .await
                        .has_same_membership(id, cache_version)
                {
                    return Ok((list, true));
                }
            }
        }
        Ok((databases.inbox_list(self.changes, account).await?, true))
    }

    /// Reads the `wanted` conversations, and puts the top of those that differ from the token on the page.
    #[crate::boxed]
    async fn fill(
        &self,
        page: &mut Page,
        wanted: &[Conversation],
        mut kept: Vec<Key>,
    ) -> Result<Remainder, Error> {
        let lists = self.lists;
        let query = self.query;
        let (active, mut missing) = lists
            .active(&self.principal.account, wanted, query.allows_partial)
            .await?;
        let count = active.len();
        let (mut candidates, active) = self.reuse_summaries(active);
        let fits_page = active.len() == count && count <= query.limit.min(PAGE_MAX) as usize;
        let map = lists.runtime.databases.map();
        let mut parts = BTreeMap::<_, Vec<_>>::new();
        for conversation in active {
            parts
                .entry(&map.range_of(conversation.0.slot).database)
                .or_default()
                .push(conversation);
        }
        let mut reads = Vec::with_capacity(parts.len());
        for (database, part) in &parts {
            reads.push(self.read_or_skip(database, part, fits_page.then_some(&page.token)));
        }
        let found = try_join_all(reads).await?;
        for (part, found) in parts.values().zip(found) {
            match found {
                Some(found) => candidates.extend(found),
                None => missing.extend(part.iter().map(|(key, _)| key.key())),
            }
        }
        candidates.retain(|candidate| query.section.has(&candidate.summary));
        let is_partial = !missing.is_empty();
        kept.extend(&missing);
        let items: Vec<Item> = candidates
            .iter()
            .map(|candidate| candidate.item(self.salt))
            .collect();
        let difference = page.token.reconcile_except(&kept, &items);
        page.removed = difference.removed;
        let pending = (&mut candidates[..], &items[..], &difference.pending[..]);
        let more = lists
            .fill(page, self.principal, pending, (query.limit, query.with_hidden))
            .await?;
        let left = difference
            .pending
            .iter()
            .filter(|index| !page.token.covers(&items[**index]));
        let mut pending = Vec::from_iter(left.map(|index| candidates[*index].summary));
        pending.sort_unstable_by_key(|summary| summary.key);
        missing.extend(pending.iter().map(|summary| summary.key));
        missing.sort_unstable();
        Ok(Remainder {
            missing,
            pending,
            more,
            is_partial,
        })
    }

    /// Returns the candidates whose summaries an earlier request has read, and the other conversations.
    fn reuse_summaries<'c>(
        &self,
        mut conversations: Vec<&'c Conversation>,
    ) -> (Vec<Candidate<'c>>, Vec<&'c Conversation>) {
        let account = &self.principal.account;
        let databases = &self.lists.runtime.databases;
        let mut known = Vec::new();
        let mut summaries = Vec::new();
        conversations.retain(|conversation| {
            let key = &conversation.0;
            let summary = self
                .point
                .as_ref()
                .and_then(|point| point.summary(self.changes, account, key))
                .map(Some)
                .or_else(|| self.summaries.get(&key.conversation));
            // A partial list must skip the conversations whose details cannot be read.
            let is_known = summary.is_some() && !databases.is_failing(&key.conversation.0);
            if is_known {
                known.push(*conversation);
                summaries.push(summary.flatten());
            }
            !is_known
        });
        (
            self.lists
                .with_summaries(account, &known, summaries, &self.external),
            conversations,
        )
    }

    /// [`Self::read`], or `None` if the database fails and the list may be partial.
    async fn read_or_skip<'c>(
        &self,
        database: &DatabaseName,
        part: &[&'c Conversation],
        token: Option<&Token>,
    ) -> Result<Option<Vec<Candidate<'c>>>, Report> {
        let read = Box::pin(self.read(database, part, token));
        if self.query.allows_partial {
            self.lists
                .runtime
                .databases
                .unless_failing(&part[0].0.conversation.0, read)
                .await
        } else {
            read.await.map(Some)
        }
    }

    /// Reads the summaries of one database's conversations. With a `token`, the details of those that it does
    /// not cover follow at once. The syncs of a cycle then stay in one batch, whichever other databases they
    /// wait for.
    async fn read<'c>(
        &self,
        database: &DatabaseName,
        part: &[&'c Conversation],
        token: Option<&Token>,
    ) -> Result<Vec<Candidate<'c>>, Report> {
        let lists = self.lists;
        let account = &self.principal.account;
        let id = &part[0].0.conversation.0;
        let is_tracked = |point: &SyncPoint| !point.is_paging && point.is_tracked(self.changes, id);
        let (cause, urgency, _permit) = if self.point.as_ref().is_some_and(is_tracked) {
            ("sync", Urgency::InCycle, None)
        } else {
            let permit = lists
                .runtime
                .databases
                .admit(database, Priority::Login, part.len());
            ("full_sync", Urgency::FullSync, Some(permit.await?))
        };
        lists.runtime.metrics.conversations_read(cause, part.len());
        let keys = Vec::from_iter(part.iter().map(|(key, _)| *key));
        let databases = &lists.runtime.databases;
        let summaries = databases.inbox_summaries(account, &keys, urgency).await?;
        for (key, summary) in keys.iter().zip(&summaries) {
            self.summaries.insert(key.conversation, *summary);
        }
        let mut candidates = lists.with_summaries(account, part, summaries, &self.external);
        let mut changed = Vec::new();
        let mut queries = Vec::new();
        for candidate in &mut candidates {
            if self.query.section.has(&candidate.summary)
                && token.is_some_and(|token| !token.covers(&candidate.item(self.salt)))
            {
                queries.push(candidate.query(self.principal));
                changed.push(candidate);
            }
        }
        if !queries.is_empty() {
            let details = lists.inbox_details(account, &queries).await?;
            for (candidate, details) in changed.into_iter().zip(details) {
                candidate.details = Some(Box::new(details));
            }
        }
        Ok(candidates)
    }
}
