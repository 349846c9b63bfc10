//! The reads that a node's watchers share, so that the databases' load does not grow with their number.

use crate::error::Error;
use crate::history::item::encoded_bytes;
use crate::profiles::profile;
use futures::future::BoxFuture;
use std::sync::Arc;
use std::time::Duration;
use tim_core::id::{AccountId, ConversationId};
use tim_node_runtime::capacity::cache_bytes;
use tim_node_runtime::databases::Databases;
use tim_node_runtime::expiring::ExpiringCache;
use tim_node_runtime::session::AttendedRoom;
use tim_store::{Account, Priority};
use tim_wire::extension::{TimAuthor, TimHistoryItem};

/// The size of all cached pages.
const PAGES_BYTES_MAX: u64 = 32 << 20;
const PROFILES_MAX: u64 = 10_000;
/// It bounds how long a changed profile, or a message that retention has deleted, is still shown.
const TTL: Duration = Duration::from_secs(10);
/// A longer field of a profile is left out.
const FIELD_BYTES_MAX: usize = 1 << 10;

/// The messages that all watchers of a room ask for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Shared {
    Newest,
    Pins,
}

/// Messages in the order of their response.
#[derive(Debug)]
pub(crate) struct Page {
    pub(crate) messages: Vec<TimHistoryItem>,
    pub(crate) more: bool,
}

#[derive(Debug, Clone)]
struct Cached {
    /// The room's [generation](AttendedRoom::generation) when the read began.
    generation: u64,
    bytes: u32,
    page: Arc<Page>,
}

#[derive(Debug)]
pub(crate) struct AudienceCache {
    pages: ExpiringCache<(ConversationId, Shared), Cached>,
    /// `None` for an account without a profile.
    profiles: ExpiringCache<AccountId, Option<TimAuthor>>,
}

impl Default for AudienceCache {
    fn default() -> Self {
        Self {
            pages: ExpiringCache::weighted(cache_bytes(PAGES_BYTES_MAX), TTL, |cached: &Cached| cached.bytes),
            profiles: ExpiringCache::new(PROFILES_MAX, TTL),
        }
    }
}

impl AudienceCache {
    /// Returns a page that reflects all that the room's sessions were told before this call. Of the callers
    /// that miss it, one awaits its `read` and the others share the result.
    pub(crate) async fn page(
        &self,
        room: &AttendedRoom,
        which: Shared,
        read: BoxFuture<'_, Result<Page, Error>>,
    ) -> Result<Arc<Page>, Error> {
        let key = (room.conversation, which);
        // Later changes reach the caller as frames, so a busy room does not outdate the awaited page.
        let wanted = room.generation();
        let current = || self.pages.get(&key).filter(|cached| cached.generation >= wanted);
        if let Some(cached) = current() {
            return Ok(cached.page);
        }
        let _alone = room.reading.lock().await;
        if let Some(cached) = current() {
            return Ok(cached.page);
        }
        let generation = room.generation();
        let page = Arc::new(for_all(read).await?);
        let item_bytes = |item: &TimHistoryItem| size_of::<TimHistoryItem>() + encoded_bytes(item);
        let bytes = size_of::<Page>() + page.messages.iter().map(item_bytes).sum::<usize>();
        let cached = Cached {
            generation,
            bytes: u32::try_from(bytes).unwrap_or(u32::MAX),
            page: Arc::clone(&page),
        };
        self.pages.insert(key, cached);
        Ok(page)
    }

    /// Returns the profiles of those accounts that have one.
    #[crate::boxed]
    pub(crate) async fn authors(
        &self,
        databases: &Databases,
        room: &AttendedRoom,
        accounts: Vec<AccountId>,
    ) -> Result<Vec<TimAuthor>, Error> {
        let mut authors = Vec::new();
        let missing = self.take_cached(accounts, &mut authors);
        if missing.is_empty() {
            return Ok(authors);
        }
        let _alone = room.reading.lock().await;
        let missing = self.take_cached(missing, &mut authors);
        if missing.is_empty() {
            return Ok(authors);
        }
        let rows = for_all(databases.find_accounts(&missing)).await?;
        for (account, row) in missing.into_iter().zip(rows) {
            let found = row.account().map(author);
            self.profiles.insert(account, found.clone());
            authors.extend(found);
        }
        Ok(authors)
    }

    /// Adds the cached profiles to `authors`, and returns the accounts that must be read.
    fn take_cached(&self, accounts: Vec<AccountId>, authors: &mut Vec<TimAuthor>) -> Vec<AccountId> {
        let mut missing = Vec::new();
        for account in accounts {
            match self.profiles.get(&account) {
                Some(cached) => authors.extend(cached),
                None => missing.push(account),
            }
        }
        missing
    }
}

/// Runs a shared read outside its caller's turn at the database, which the caller may have used up.
fn for_all<F: Future>(read: F) -> impl Future<Output = F::Output> {
    Priority::Interactive.scope_for(&AccountId::system(), read)
}

fn author(account: &Account) -> TimAuthor {
    let whole = profile(account);
    let short = |field: Option<String>| field.filter(|text| text.len() <= FIELD_BYTES_MAX);
    TimAuthor {
        account: account.id.as_str().to_owned(),
        name: short(whole.name),
        nick_name: short(whole.nick_name),
        cover: short(whole.cover),
    }
}
