//! The conversation list. [`tim_core::inbox`] explains its paging.

mod page;
mod view;

use super::operation::{Declaration, Handler, Reply, declare};
use crate::chat::Chat;
use crate::error::Error;
use crate::mentions::is_mention;
use crate::principal::Principal;
use crate::service::Service;
use page::Page;
use std::collections::{HashSet, VecDeque};
use tim_core::id::{AccountId, ConversationId, RoomId};
use tim_core::inbox::{Changes, Contact, Item, Key, MAX_CONVERSATIONS, Relationship, Summary};
use tim_store::{InboxDetails, InboxList, InboxQuery, Listed, ListedConversation};
use tim_wire::TimMessage;
use tim_wire::extension::{TimResponse, op};

/// Maximum conversations in a page.
pub const PAGE_MAX: u32 = 100;
/// A page reads details at most this often, each time for so many conversations more than it still needs. A further read replaces
/// conversations that turned out to be empty, or older than their newest entry.
const SPARE_PER_READ: [usize; 4] = [0, 8, 32, 100];
/// Maximum reads of edits per read of details.
const EDIT_READS_MAX: usize = 4;
/// Bytes per read of edits.
const EDIT_BYTES_MAX: usize = 1 << 20;

/// A conversation that is listed, unless its details show that it is empty.
struct Candidate<'a> {
    listed: &'a ListedConversation,
    summary: Summary,
    /// `None` for a room.
    contact: Option<Contact>,
}

impl Candidate<'_> {
    fn item(&self) -> Item {
        self.summary.item(self.contact)
    }

    fn query(&self) -> InboxQuery {
        let shows_peer = self.contact != Some(Contact::Own) && self.summary.shows_peer_position();
        InboxQuery {
            conversation: self.listed.conversation,
            summary: self.summary,
            peer: match &self.listed.what {
                Listed::Direct(peer) if shows_peer => Some(peer.clone()),
                Listed::Direct(_) | Listed::Room(_) => None,
            },
            has_open_request: self.contact.is_some_and(Contact::is_request),
        }
    }
}

pub(super) struct Request {
    token: Option<String>,
    limit: u32,
    with_hidden: bool,
}

impl Handler for Request {
    const OPERATIONS: &[Declaration<Self>] = &[declare(op::CONVERSATIONS, |fields| {
        Ok(Self {
            token: fields.token.clone(),
            limit: fields.limit()?,
            with_hidden: fields.include_hidden == Some(true),
        })
    })];

    async fn run(self, service: &Service, principal: &Principal, bytes_max: usize) -> Reply {
        let token = self.token.as_deref();
        let page = service.conversations(principal, token, self.limit, bytes_max, self.with_hidden);
        page.await
    }
}

impl Service {
    /// Returns the top conversations that `token` does not cover, in a response of at most `bytes_max` bytes.
    #[crate::boxed]
    pub async fn conversations(
        &self,
        principal: &Principal,
        token: Option<&str>,
        limit: u32,
        bytes_max: usize,
        with_hidden: bool,
    ) -> Result<TimResponse, Error> {
        let account = &principal.account;
        let mut page = Page::new(account, token, bytes_max)?;
        self.require_administered(principal).await?;
        let list = self.runtime.databases.inbox_list(account).await?;
        let candidates = Box::pin(self.candidates(account, &list)).await?;
        let items: Vec<Item> = candidates.iter().map(Candidate::item).collect();
        let Changes { removed, pending } = page.token.reconcile(&items);
        page.removed = removed;
        let limit = limit.clamp(1, PAGE_MAX) as usize;
        let (mut pending, mut loaded) = (&pending[..], VecDeque::new());
        for (round, spare) in (1..).zip(SPARE_PER_READ) {
            let needed = limit - page.conversations.len();
            if needed == 0 || pending.is_empty() {
                break;
            }
            let wanted = &pending[..pending.len().min(needed + spare)];
            let queries: Vec<InboxQuery> = wanted.iter().map(|index| candidates[*index].query()).collect();
            let details = Box::pin(self.inbox_details(account, &queries)).await?;
            let is_last = round == SPARE_PER_READ.len() || details.len() < wanted.len();
            pending = &pending[details.len()..];
            for (index, mut details) in wanted.iter().zip(details) {
                details.is_hidden &= !with_hidden;
                let (mut item, conversation) =
                    (items[*index], view::conversation(&candidates[*index], details));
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
        page.finish(account, !(pending.is_empty() && loaded.is_empty()))
    }

    /// Returns the most recent conversations that the server can search, each with its key and its newest timestamp.
    pub(super) async fn searchable(&self, account: &AccountId) -> Result<Vec<(Chat, (Key, i64))>, Error> {
        let list = self.runtime.databases.inbox_list(account).await?;
        let mut candidates = self.candidates(account, &list).await?;
        candidates.retain(|Candidate { summary, .. }| {
            let is_invited =
                matches!(summary.relationship, Relationship::Room(standing) if standing.is_invited());
            !summary.is_encrypted && !is_invited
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

    async fn candidates<'a>(
        &self,
        account: &AccountId,
        list: &'a InboxList,
    ) -> Result<Vec<Candidate<'a>>, Error> {
        let (accounts, databases) = (&self.accounts, &self.runtime.databases);
        // An external user database overrides the stored friendships and memberships.
        let friends = accounts.external_roster(account).await.transpose()?;
        let friends: HashSet<AccountId> = friends.into_iter().flatten().collect();
        let rooms = accounts.external_rooms(account).await.transpose()?;
        let rooms: Option<HashSet<RoomId>> = rooms.map(HashSet::from_iter);
        let summaries = databases.inbox_summaries(account, list).await?;
        let candidate = |(listed, summary): (&'a ListedConversation, Option<Summary>)| {
            let summary = summary?;
            let contact = match (&listed.what, summary.relationship) {
                (Listed::Direct(peer), Relationship::Direct(relations)) => {
                    Some(match Contact::of(relations, account, peer) {
                        Contact::Unrelated if friends.contains(peer) => Contact::Friend,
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
            })
        };
        let listed = list.conversations().iter().map(|(_, listed)| listed);
        Ok(listed.zip(summaries).filter_map(candidate).collect())
    }

    /// Treats the messages to an earlier owner of the account's ID as expired, so that they are no previews and not unread.
    async fn without_hidden(
        &self,
        account: &AccountId,
        queries: &[InboxQuery],
    ) -> Result<Vec<InboxQuery>, Error> {
        let mut queries = queries.to_vec();
        let is_direct =
            |query: &&mut InboxQuery| matches!(query.summary.relationship, Relationship::Direct(_));
        let direct: Vec<&mut InboxQuery> = queries.iter_mut().filter(is_direct).collect();
        let ids: Vec<ConversationId> = direct.iter().map(|query| query.conversation).collect();
        let hidden = self.runtime.databases.hidden_until(account, &ids).await?;
        for (query, hidden) in direct.into_iter().zip(hidden) {
            query.summary.trimmed = query.summary.trimmed.max(hidden);
        }
        Ok(queries)
    }

    /// Returns the details of a non-empty prefix of the queries, with the latest edits in their previews.
    async fn inbox_details(
        &self,
        account: &AccountId,
        queries: &[InboxQuery],
    ) -> Result<Vec<InboxDetails<TimMessage>>, Error> {
        let databases = &self.runtime.databases;
        let queries = &self.without_hidden(account, queries).await?;
        let mut details = databases
            .inbox_details(account, queries, view::preview, is_mention)
            .await?;
        let (mut indexes, mut messages) = (Vec::new(), Vec::new());
        for (index, (query, details)) in queries.iter().zip(&details).enumerate() {
            if let Some(preview) = &details.preview {
                indexes.push(index);
                messages.push((query.conversation, preview.seq));
            }
        }
        let mut done = 0;
        for _ in 0..EDIT_READS_MAX {
            if done == messages.len() {
                break;
            }
            for annotated in databases.annotations(&messages[done..], EDIT_BYTES_MAX).await? {
                let edit = annotated.edit.as_ref().and_then(view::preview);
                if let (Some(preview), Some(edit)) = (&mut details[indexes[done]].preview, edit) {
                    preview.content = super::merge_edit(std::mem::take(&mut preview.content), edit);
                }
                done += 1;
            }
        }
        details.truncate(indexes.get(done).copied().unwrap_or(usize::MAX));
        Ok(details)
    }
}
