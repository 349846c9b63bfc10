//! The conversation list. [`tim_core::inbox`] explains its paging.

mod page;
mod sync;
mod sync_points;
mod tokens;
mod unread;
mod view;

use crate::access::AccessControl;
use crate::accounts::Accounts;
use crate::chat::Chat;
use crate::content::edit::merge_edit;
use crate::content::mentions::{drop_blocked, is_mention};
use crate::error::Error;
use crate::principal::Principal;
use page::Page;
use std::collections::{HashSet, VecDeque};
use std::sync::Arc;
use sync_points::SyncPoints;
use tim_catalogue::Report;
use tim_core::id::{AccountId, ConversationId, RoomId};
use tim_core::inbox::{Contact, Item, Key, MAX_CONVERSATIONS, Relationship, Summary};
use tim_node_runtime::Runtime;
use tim_node_runtime::change_feed::Changes;
use tim_node_runtime::conversation_cache::{ConversationCache, LONG_LIST_MIN};
use tim_node_runtime::databases::{Previews, Urgency};
use tim_store::{InboxDetails, InboxKey, InboxQuery, Listed, ListedConversation};
use tim_wire::TimMessage;
use tokens::Handles;
use unread::Unread;

pub use unread::{UnreadTotal, UnreadTotals};

/// Maximum conversations in a page.
pub const PAGE_MAX: u32 = 100;
/// A page reads details at most this often, each time for so many conversations more than it still needs. A
/// further read replaces conversations that turned out to be empty, or older than their newest entry.
const SPARE_PER_READ: [usize; 4] = [0, 8, 32, 100];
/// Maximum reads of edits per read of details.
const EDIT_READS_MAX: usize = 4;
/// For each of two caches of long lists, which then holds over 100,000 conversations.
const CACHE_BYTES_MAX: u64 = 16 << 20;
pub(crate) const PREVIEWS: Previews = Previews {
    reduce: view::preview,
    is_mention,
};

/// One of an account's two lists. Each has its own tokens, and its own [`MAX_CONVERSATIONS`] places.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Section {
    /// All conversations but the archived rooms.
    Current,
    /// The rooms that their backend has archived.
    Archived,
}

impl Section {
    /// Returns the section that a request's field `archived` selects.
    #[must_use]
    pub fn requested(archived: Option<bool>) -> Self {
        if archived == Some(true) {
            Self::Archived
        } else {
            Self::Current
        }
    }

    fn has(self, summary: &Summary) -> bool {
        summary.is_archived == (self == Self::Archived)
    }

    /// Keeps the sections' sync points apart, even where their tokens would be equal.
    fn salt(self) -> u32 {
        match self {
            Self::Current => 0,
            Self::Archived => u32::MAX,
        }
    }
}

/// A request for one page of the list.
#[derive(Debug, Clone, Copy)]
pub struct Query<'a> {
    pub token: Option<&'a str>,
    pub limit: u32,
    /// The largest response.
    pub bytes_max: usize,
    /// Which of the lists to read.
    pub section: Section,
    pub with_hidden: bool,
    /// Whether the conversations of a failed database are skipped. Otherwise the request fails.
    pub allows_partial: bool,
    /// Whether the response may have a handle, and a suffix in place of its token.
    pub wants_short_token: bool,
}

type Conversation = (InboxKey, ListedConversation);

/// A conversation that is listed, unless its details show that it is empty.
struct Candidate<'a> {
    listed: &'a ListedConversation,
    summary: Summary,
    /// `None` for a room.
    contact: Option<Contact>,
    /// Set if they were read with the summary.
    details: Option<Box<InboxDetails<TimMessage>>>,
}

impl Candidate<'_> {
    fn item(&self, salt: u32) -> Item {
        let mut item = self.summary.item(self.contact);
        item.fingerprint ^= salt;
        item
    }

    fn query(&self, principal: &Principal) -> InboxQuery {
        let shows_peer = self.contact != Some(Contact::Own) && self.summary.shows_peer_position();
        InboxQuery {
            account: principal.account.clone(),
            conversation: self.listed.conversation,
            summary: self.summary,
            peer: match &self.listed.what {
                Listed::Direct(peer) if shows_peer => Some(peer.clone()),
                Listed::Direct(_) | Listed::Room(_) => None,
            },
            has_open_request: self.contact.is_some_and(Contact::is_request),
            with_markers: principal.local_store.is_some(),
        }
    }
}

/// The friends and rooms that an external user database defines. They override the stored friendships and
/// memberships.
struct External {
    friends: Option<HashSet<AccountId>>,
    rooms: Option<HashSet<RoomId>>,
}

/// Reads and syncs the accounts' conversation lists.
#[derive(Debug)]
pub struct Lists {
    runtime: Arc<Runtime>,
    accounts: Arc<Accounts>,
    access: Arc<AccessControl>,
    sync_points: SyncPoints,
    handles: Handles,
    unread: ConversationCache<Unread>,
    /// Whether the mention index has a row for the account.
    mentions: ConversationCache<bool>,
}

impl Lists {
    pub(crate) fn new(runtime: &Arc<Runtime>, accounts: &Arc<Accounts>, access: &Arc<AccessControl>) -> Self {
        Self {
            runtime: Arc::clone(runtime),
            accounts: Arc::clone(accounts),
            access: Arc::clone(access),
            sync_points: SyncPoints::default(),
            handles: Handles::default(),
            unread: ConversationCache::new(CACHE_BYTES_MAX),
            mentions: ConversationCache::new(CACHE_BYTES_MAX),
        }
    }

    /// Adds the top of the `pending` indexes to a page, and returns whether any remain.
    #[crate::boxed]
    async fn fill(
        &self,
        page: &mut Page,
        principal: &Principal,
        (candidates, items, mut pending): (&mut [Candidate<'_>], &[Item], &[usize]),
        (limit, with_hidden): (u32, bool),
    ) -> Result<bool, Error> {
        let limit = limit.clamp(1, PAGE_MAX) as usize;
        let mut loaded = VecDeque::new();
        for (round, spare) in (1..).zip(SPARE_PER_READ) {
            let needed = limit - page.conversations.len();
            if needed == 0 || pending.is_empty() {
                break;
            }
            let wanted = &pending[..pending.len().min(needed + spare)];
            let mut details = Vec::from_iter(
                wanted
                    .iter()
                    .map_while(|index| Some(*candidates[*index].details.take()?)),
            );
            if details.is_empty() {
                let queries = Vec::from_iter(wanted.iter().map(|index| candidates[*index].query(principal)));
                details = self.inbox_details(&principal.account, &queries).await?;
            }
            let is_last = round == SPARE_PER_READ.len() || details.len() < wanted.len();
            pending = &pending[details.len()..];
            for (index, mut details) in wanted.iter().zip(details) {
                details.is_hidden &= !with_hidden;
                let mut item = items[*index];
                let store = principal.local_store;
                let revision = store.and_then(|store| store.revision(item.key, &details));
                let conversation = view::conversation(&candidates[*index], details, revision);
                item.timestamp_ns = conversation
                    .as_ref()
                    .map_or(item.timestamp_ns, |listed| listed.timestamp);
                loaded.push_back((item, conversation));
            }
            let next = pending.first().filter(|_| !is_last).map(|index| &items[*index]);
            if !page.add_in_order(&mut loaded, next, limit) || is_last {
                break;
            }
        }
        Ok(!(pending.is_empty() && loaded.is_empty()))
    }

    /// Returns the most recent conversations that the account can read, each with its key and its newest
    /// timestamp.
    #[crate::boxed]
    pub(crate) async fn searchable(
        &self,
        account: &AccountId,
        with_encrypted: bool,
    ) -> Result<Vec<(Chat, (Key, i64))>, Error> {
        let (list, changes) = self.runtime.current_list(account).await?;
        let all = list.conversations();
        let mut candidates = self.candidates(changes, account, &all, Urgency::Now).await?;
        candidates.retain(|Candidate { summary, .. }| {
            let is_invited =
                matches!(summary.relationship, Relationship::Room(standing) if standing.is_invited());
            (with_encrypted || !summary.is_encrypted) && !is_invited
        });
        candidates.sort_unstable_by_key(|candidate| std::cmp::Reverse(candidate.summary.timestamp_ns));
        let searchable = |Candidate { listed, summary, .. }: Candidate<'_>| {
            let chat = match &listed.what {
                Listed::Direct(peer) => Chat::Peer(peer.clone()),
                Listed::Room(room) => Chat::Room(room.clone()),
            };
            (chat, (summary.key, summary.timestamp_ns))
        };
        Ok(candidates
            .into_iter()
            .take(MAX_CONVERSATIONS)
            .map(searchable)
            .collect())
    }

    /// Returns whether each of some conversations in the account's list has ever mentioned it.
    #[crate::boxed]
    pub(crate) async fn have_mentions(
        &self,
        account: &AccountId,
        conversations: &[ConversationId],
    ) -> Result<Vec<bool>, Report> {
        let databases = &self.runtime.databases;
        if conversations.len() < LONG_LIST_MIN {
            return databases.have_mentions(conversations, account).await;
        }
        let changes = self.runtime.list_changes(account).await;
        let known = self.mentions.open(changes, account, (), conversations.len());
        let mut found = vec![false; conversations.len()];
        let mut indexes = Vec::new();
        for (index, conversation) in conversations.iter().enumerate() {
            match known.get(conversation) {
                Some(has_mention) => found[index] = has_mention,
                None => indexes.push(index),
            }
        }
        let unknown = Vec::from_iter(indexes.iter().map(|index| conversations[*index]));
        let read = databases.have_mentions(&unknown, account).await?;
        for (index, has_mention) in indexes.into_iter().zip(read) {
            known.insert(conversations[index], has_mention);
            found[index] = has_mention;
        }
        Ok(found)
    }

    #[crate::boxed]
    async fn external(&self, account: &AccountId) -> Result<External, Error> {
        let friends = self.accounts.external_roster(account).await.transpose()?;
        let rooms = self.accounts.external_rooms(account).await.transpose()?;
        Ok(External {
            friends: friends.map(HashSet::from_iter),
            rooms: rooms.map(HashSet::from_iter),
        })
    }

    /// Returns the conversations that are not suspended. For a partial list, it also returns the keys of
    /// those whose tenant cannot be read.
    async fn active<'a>(
        &self,
        account: &AccountId,
        conversations: &'a [Conversation],
        allows_partial: bool,
    ) -> Result<(Vec<&'a Conversation>, Vec<Key>), Report> {
        if !self.access.has_tenants() {
            return Ok((conversations.iter().collect(), Vec::new()));
        }
        let entries = Vec::from_iter(conversations.iter().map(|(_, listed)| (account, listed)));
        let found = self.runtime.databases.are_active(&entries).await;
        let mut active = Vec::new();
        let mut unknown = Vec::new();
        for (conversation, is_active) in conversations.iter().zip(found) {
            match is_active {
                Err(_) if allows_partial => unknown.push(conversation.0.key()),
                is_active => active.extend(is_active?.then_some(conversation)),
            }
        }
        Ok((active, unknown))
    }

    /// Returns the candidates among all of an account's conversations.
    async fn candidates<'a>(
        &self,
        changes: Changes<'_>,
        account: &AccountId,
        all: &'a [Conversation],
        urgency: Urgency,
    ) -> Result<Vec<Candidate<'a>>, Error> {
        let databases = &self.runtime.databases;
        let external = self.external(account).await?;
        let (active, _) = self.active(account, all, false).await?;
        let keys: Vec<InboxKey> = active.iter().map(|(key, _)| *key).collect();
        let known = databases.known_summaries(changes, account, all.len());
        let summaries = databases
            .current_summaries(&known, account, &keys, urgency)
            .await?;
        Ok(self.with_summaries(account, &active, summaries, &external))
    }

    fn with_summaries<'a>(
        &self,
        account: &AccountId,
        conversations: &[&'a Conversation],
        summaries: Vec<Option<Summary>>,
        External { friends, rooms }: &External,
    ) -> Vec<Candidate<'a>> {
        let candidate = |(listed, summary): (&'a ListedConversation, Option<Summary>)| {
            let summary = summary?;
            let contact = match (&listed.what, summary.relationship) {
                (Listed::Direct(peer), Relationship::Direct(relations)) => {
                    Some(match Contact::of(relations, account, peer) {
                        _ if self.runtime.databases.is_lost(peer) => Contact::Unrelated,
                        Contact::Unrelated
                            if friends.as_ref().is_some_and(|friends| friends.contains(peer)) =>
                        {
                            Contact::Friend
                        }
                        contact => contact,
                    })
                }
                (Listed::Room(room), Relationship::Room(standing))
                    if (standing.is_member() || standing.is_invited())
                        && rooms.as_ref().is_none_or(|rooms| rooms.contains(room)) =>
                {
                    None
                }
                _ => return None,
            };
            Some(Candidate {
                listed,
                summary,
                contact,
                details: None,
            })
        };
        let listed = conversations.iter().copied().map(|(_, listed)| listed);
        listed.zip(summaries).filter_map(candidate).collect()
    }

    /// Returns the details of a non-empty prefix of the queries, with the latest edits in their previews.
    #[crate::boxed]
    async fn inbox_details(
        &self,
        account: &AccountId,
        queries: &[InboxQuery],
    ) -> Result<Vec<InboxDetails<TimMessage>>, Report> {
        let databases = &self.runtime.databases;
        let mut details = databases.inbox_details(queries, PREVIEWS).await?;
        drop_blocked(databases, account, &mut details).await;
        let mut indexes = Vec::new();
        let mut messages = Vec::new();
        for (index, (query, details)) in queries.iter().zip(&details).enumerate() {
            if let Some(preview) = &details.preview
                && preview.may_be_edited
            {
                indexes.push(index);
                messages.push((query.conversation, preview.seq));
            }
        }
        let mut done = 0;
        for _ in 0..EDIT_READS_MAX {
            if done == messages.len() {
                break;
            }
            for annotated in databases.inbox_edits(&messages[done..]).await? {
                let edit = annotated.edit.as_ref().and_then(view::preview);
                if let (Some(preview), Some(edit)) = (&mut details[indexes[done]].preview, edit) {
                    preview.content = merge_edit(std::mem::take(&mut preview.content), edit);
                }
                done += 1;
            }
        }
        details.truncate(indexes.get(done).copied().unwrap_or(usize::MAX));
        Ok(details)
    }
}
