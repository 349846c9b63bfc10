//! Reads stored messages: history, and what has not been delivered yet.

pub(crate) mod item;

use crate::access::AccessControl;
use crate::accounts::Accounts;
use crate::chat::{Chat, PAGE_MESSAGES_MAX, Visibility};
use crate::error::Error;
use crate::principal::Principal;
use item::items;
use std::collections::HashSet;
use std::sync::Arc;
use tim_core::conversation::{Entry, Refusal};
use tim_core::id::{AccountId, ConversationId, Mid, RoomId};
use tim_core::inbox::HistoryRange;
use tim_core::placement;
use tim_node_runtime::Runtime;
use tim_node_runtime::databases::Waiting;
use tim_store::PageShape;
use tim_wire::extension::TimHistoryItem;

/// Maximum undelivered messages read from one conversation.
const WAITING_MAX: u32 = 1_000;
/// No further conversation is read once the undelivered messages have this size.
const WAITING_BYTES_MAX: usize = 4 << 20;

/// The conversation whose history is read.
#[derive(Debug)]
pub enum HistoryScope {
    /// The direct conversation with an account.
    Peer(AccountId),
    /// A room, as a member sees it.
    Room(RoomId),
    /// A room, without restrictions, for administrators.
    AnyRoom(RoomId),
}

/// The requested page of a history.
#[derive(Debug, Clone, Copy)]
pub struct PageRange {
    range: HistoryRange,
    limit: u32,
}

impl PageRange {
    /// Values below 1 leave a bound unset. The message number `newest` takes precedence over `not_after_ns`,
    /// in Unix nanoseconds.
    pub fn new(newest: i64, not_after_ns: Option<i64>, limit: i64) -> Self {
        let newest = u64::try_from(newest).ok().filter(|newest| *newest > 0).map(Mid);
        Self {
            range: HistoryRange::Back {
                up_to: newest,
                not_after_ns: not_after_ns.filter(|time| *time > 0 && newest.is_none()),
            },
            limit: u32::try_from(limit.max(0))
                .unwrap_or(PAGE_MESSAGES_MAX)
                .min(PAGE_MESSAGES_MAX),
        }
    }

    /// Selects the messages after `mid` instead, oldest first.
    #[must_use]
    pub fn after(self, mid: Mid) -> Self {
        let range = HistoryRange::After(mid);
        Self { range, ..self }
    }
}

/// Whether an undelivered entry is listed by tim's admin APIs, which cannot opt in to the extensions.
fn is_listed(entry: &Entry, account: &AccountId) -> bool {
    entry.shown_to(account) && !entry.kind.is_extension()
}

/// Reads the messages that an account may see.
#[derive(Debug)]
pub struct History {
    runtime: Arc<Runtime>,
    accounts: Arc<Accounts>,
    access: Arc<AccessControl>,
}

impl History {
    pub(crate) fn new(runtime: &Arc<Runtime>, accounts: &Arc<Accounts>, access: &Arc<AccessControl>) -> Self {
        Self {
            runtime: Arc::clone(runtime),
            accounts: Arc::clone(accounts),
            access: Arc::clone(access),
        }
    }

    /// [`Self::page`] for a user, for whom another tenant's accounts and rooms do not exist.
    #[crate::boxed]
    pub async fn own_page(
        &self,
        viewer: &Principal,
        scope: &HistoryScope,
        wanted: PageRange,
    ) -> Result<Vec<TimHistoryItem>, Error> {
        let named = match scope {
            HistoryScope::Peer(peer) => Chat::Peer(peer.clone()),
            HistoryScope::Room(room) | HistoryScope::AnyRoom(room) => Chat::Room(room.clone()),
        };
        let exists = self.access.is_within(viewer.tenant(), &named).await?;
        match named {
            _ if exists => self.page(&viewer.account, scope, wanted, false).await,
            Chat::Peer(_) => Ok(Vec::new()),
            Chat::Room(_) => Err(Refusal::NotAMember.into()),
        }
    }

    /// Returns a page of messages with their latest content.
    #[crate::boxed]
    pub async fn page(
        &self,
        viewer: &AccountId,
        scope: &HistoryScope,
        wanted: PageRange,
        with_reactions: bool,
    ) -> Result<Vec<TimHistoryItem>, Error> {
        let conversation = match scope {
            HistoryScope::Peer(peer) => placement::direct_conversation(viewer, peer),
            HistoryScope::Room(room) | HistoryScope::AnyRoom(room) => placement::room_conversation(room),
        };
        let (visibility, head) = match scope {
            HistoryScope::Room(room) => {
                self.access
                    .readable_with_head(viewer, &Chat::Room(room.clone()))
                    .await?
            }
            HistoryScope::Peer(peer) => {
                self.access
                    .readable_with_head(viewer, &Chat::Peer(peer.clone()))
                    .await?
            }
            HistoryScope::AnyRoom(_) => {
                let reader = self.runtime.databases.history_reader(&conversation, viewer);
                (Visibility::all(), reader.await?.head)
            }
        };
        let databases = &self.runtime.databases;
        let shape = PageShape::overlapping(with_reactions).up_to(head);
        let PageRange { range, limit } = wanted;
        let page = databases.annotated_history(&conversation, &visibility, range, limit, usize::MAX, shape);
        Ok(items(page.await?.messages, viewer))
    }

    /// Returns the stored messages of a page without their edits, and whether a limit has ended it.
    pub(crate) async fn entries(
        &self,
        conversation: &ConversationId,
        visibility: &Visibility,
        range: HistoryRange,
        limit: u32,
    ) -> Result<(Vec<Entry>, bool), Error> {
        let databases = &self.runtime.databases;
        let page = databases.visible_history(conversation, visibility, range, limit, usize::MAX);
        Ok(page.await?)
    }

    /// Returns the entries that the principal's device class has not confirmed, oldest first. Edits and
    /// reactions are skipped. If they are large, the other conversations follow once these are confirmed.
    #[crate::boxed]
    pub async fn undelivered(&self, principal: &Principal) -> Result<Vec<Arc<Entry>>, Error> {
        let Principal { account, class, .. } = principal;
        let databases = &self.runtime.databases;
        let mut entries = Vec::new();
        let mut bytes = 0;
        for waiting in self.waiting(principal).await? {
            if bytes >= WAITING_BYTES_MAX {
                break;
            }
            for entry in databases
                .waiting_entries(account, *class, &waiting, WAITING_MAX)
                .await?
            {
                if is_listed(&entry, account) {
                    bytes += entry.body.len();
                    entries.push(Arc::new(entry));
                }
            }
        }
        // Timestamps follow the order of history, and the sort is stable.
        entries.sort_by_key(|entry| entry.timestamp_ns);
        Ok(entries)
    }

    /// Confirms undelivered messages by ID. A cursor stops at the first message of its conversation that is
    /// not among them.
    #[crate::boxed]
    pub async fn confirm(&self, principal: &Principal, ids: &HashSet<i64>) -> Result<(), Error> {
        let Principal { account, class, .. } = principal;
        let databases = &self.runtime.databases;
        let mut unseen = ids.clone();
        let mut bytes = 0;
        for waiting in self.waiting(principal).await? {
            if bytes >= WAITING_BYTES_MAX && unseen.is_empty() {
                break;
            }
            let mut last = None;
            let mut is_gapless = true;
            for entry in databases
                .waiting_entries(account, *class, &waiting, WAITING_MAX)
                .await?
            {
                if is_listed(&entry, account) {
                    bytes += entry.body.len();
                    unseen.remove(&entry.wire_id());
                    is_gapless &= ids.contains(&entry.wire_id());
                }
                if is_gapless {
                    last = Some(entry.seq);
                }
            }
            if let Some(last) = last {
                let moved = (waiting.cursor, last);
                databases
                    .confirm(account, *class, &waiting.conversation, moved)
                    .await?;
            }
        }
        Ok(())
    }

    async fn waiting(&self, principal: &Principal) -> Result<Vec<Waiting>, Error> {
        self.accounts.require(&principal.account).await?;
        Ok(self
            .runtime
            .databases
            .waiting(&principal.account, principal.class)
            .await?)
    }
}
