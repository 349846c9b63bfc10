//! Reads many short conversations with the same few statements.
//!
//! The export announces the conversations that it will visit. When it reaches one that has not been read, the
//! next batch is. The methods here answer from that batch, and read any other conversation on demand.

use super::output::{Output, PAGE_BYTES};
use super::readers::MEMBERS_MAX;
use crate::chat::Visibility;
use crate::error::Error;
use std::collections::{BTreeSet, HashMap, VecDeque};
use tim_core::conversation::{ConversationState, Entry, RoomMember};
use tim_core::id::{AccountId, ConversationId};
use tim_core::inbox::HistoryRange;
use tim_node_runtime::databases::Databases;
use tim_store::history::OwnRows;
use tim_store::import::{Gap, is_outside_history};
use tim_store::{Annotated, PageShape, Position};

/// The longest log that is read whole.
const SHORT_ENTRIES_MAX: u64 = 128;
/// The limits of a batch. Its entries have up to 8 KiB each.
const CONVERSATIONS_MAX: usize = 256;
const ENTRIES_MAX: u64 = 1_024;
const MEMBER_ROWS_MAX: usize = 4_096;
/// A batch counts as this many of a page's reads.
const BATCH_READS: usize = 10;

/// A conversation that the export will visit.
pub(super) struct Upcoming {
    pub(super) conversation: ConversationId,
    /// The accounts whose rows it needs, apart from a room's members.
    pub(super) readers: Vec<AccountId>,
}

/// An account's rows and cursors in a conversation.
#[derive(Clone)]
pub(super) struct ReaderRows {
    pub(super) own: OwnRows,
    pub(super) position: Position,
}

struct Short {
    state: ConversationState,
    /// Every entry up to the head. Only messages have annotations.
    log: Vec<(Entry, Annotated)>,
    /// All rows of a small room.
    members: Option<Vec<RoomMember>>,
}

#[derive(Default)]
pub(super) struct Preloaded {
    /// In the order of their visits.
    pub(super) upcoming: VecDeque<Upcoming>,
    short: HashMap<ConversationId, Short>,
    readers: HashMap<(ConversationId, AccountId), ReaderRows>,
}

impl Short {
    fn history(&self, visibility: &Visibility, range: HistoryRange, limit: u32) -> Vec<(Entry, Annotated)> {
        let mut messages = Vec::from_iter(&self.log);
        messages.retain(|(entry, _)| entry.kind.is_message() && visibility.shows(entry));
        match range {
            HistoryRange::After(after) => messages.retain(|(entry, _)| entry.mid() > after),
            HistoryRange::Back { up_to, not_after_ns } => {
                messages.retain(|(entry, _)| {
                    up_to.is_none_or(|last| entry.mid() <= last)
                        && not_after_ns.is_none_or(|last| entry.timestamp_ns <= last)
                });
                messages.reverse();
            }
        }
        messages.into_iter().take(limit as usize).cloned().collect()
    }
}

/// Returns those conversations whose whole logs it could read.
async fn read_logs(
    databases: &Databases,
    states: Vec<(ConversationId, ConversationState)>,
) -> Result<HashMap<ConversationId, Short>, Error> {
    let lengths = Vec::from_iter(states.iter().map(|(id, state)| (*id, state.head.0)));
    let logs = databases.log_beginnings(&lengths).await?;
    let mut whole = Vec::new();
    let mut messages = Vec::new();
    for ((id, state), log) in states.into_iter().zip(logs) {
        // History orders replicated events by other rows than their entries.
        if log.len() as u64 == state.head.0 && log.iter().all(|entry| entry.mid.is_none()) {
            let own = log.iter().filter(|entry| entry.kind.is_message());
            messages.extend(own.map(|entry| (id, entry.seq)));
            whole.push((id, state, log));
        }
    }
    let mut annotations = databases.annotations(&messages, PAGE_BYTES).await?.into_iter();
    let mut short = HashMap::new();
    for (id, state, entries) in whole {
        let mut log = Vec::with_capacity(entries.len());
        for entry in entries {
            let annotated = if entry.kind.is_message() {
                annotations.next()
            } else {
                Some(Annotated::default())
            };
            // Large annotations end the result early.
            let Some(annotated) = annotated else {
                return Ok(short);
            };
            log.push((entry, annotated));
        }
        // Only a page of history lists all reactions to a message that has many.
        if log.iter().all(|(_, known)| known.annotations.unlisted.is_empty()) {
            let members = None;
            short.insert(id, Short { state, log, members });
        }
    }
    Ok(short)
}

async fn read_members(
    databases: &Databases,
    short: &mut HashMap<ConversationId, Short>,
) -> Result<(), Error> {
    let mut rooms = Vec::new();
    let mut expected = 0;
    for (id, Short { state, .. }) in short.iter() {
        let Some(room) = &state.room else { continue };
        let members = room.members as usize;
        // Half of the rows are left for former members.
        if members <= MEMBERS_MAX && expected + members <= MEMBER_ROWS_MAX / 2 {
            expected += members;
            rooms.push(*id);
        }
    }
    let found = databases.room_members_within(&rooms, MEMBER_ROWS_MAX).await?;
    for (id, rows) in rooms.iter().zip(found) {
        if let Some(room) = short.get_mut(id) {
            room.members = rows.filter(|rows| rows.len() <= MEMBERS_MAX);
        }
    }
    Ok(())
}

async fn read_readers(
    databases: &Databases,
    keys: &[(ConversationId, AccountId)],
) -> Result<Vec<ReaderRows>, Error> {
    let own = databases.own_rows(keys).await?;
    let positions = databases.member_positions(keys).await?;
    let rows = own.into_iter().zip(positions);
    Ok(rows.map(|(own, position)| ReaderRows { own, position }).collect())
}

impl Output<'_> {
    /// Begins the visit of a conversation.
    pub(super) async fn reach(&mut self, conversation: &ConversationId) -> Result<(), Error> {
        let next = self.preloaded.upcoming.front();
        if next.is_some_and(|next| next.conversation == *conversation) {
            self.read_batch().await?;
        }
        Ok(())
    }

    #[crate::boxed]
    async fn read_batch(&mut self) -> Result<(), Error> {
        let databases = &self.service.runtime.databases;
        self.reads += BATCH_READS;
        self.preloaded.short.clear();
        self.preloaded.readers.clear();
        let ids = Vec::from_iter(
            self.preloaded
                .upcoming
                .iter()
                .take(CONVERSATIONS_MAX)
                .map(|one| one.conversation),
        );
        let mut states = Vec::new();
        let mut count = 0;
        let mut entries = 0;
        for (id, state) in ids.iter().zip(databases.conversation_states(&ids).await?) {
            if state.head.0 <= SHORT_ENTRIES_MAX && state.key_epoch == 0 {
                entries += state.head.0;
                if entries > ENTRIES_MAX {
                    break;
                }
                states.push((*id, state));
            }
            count += 1;
        }
        let batch = Vec::from_iter(self.preloaded.upcoming.drain(..count));
        let mut short = read_logs(databases, states).await?;
        read_members(databases, &mut short).await?;

        let mut keys = BTreeSet::new();
        let mut named = BTreeSet::new();
        for Upcoming {
            conversation,
            readers,
        } in batch
        {
            let Some(found) = short.get(&conversation) else {
                continue;
            };
            let members = found.members.iter().flatten().map(|row| row.account.clone());
            for account in members.chain(readers) {
                named.insert(account.clone());
                keys.insert((conversation, account));
            }
            named.extend(found.log.iter().map(|(entry, _)| entry.sender.clone()));
        }
        named.retain(|account| !account.is_reserved());
        self.meet(named).await?;
        // Read after the logs, so that no cursor is older than the messages that it refers to.
        let keys = Vec::from_iter(keys);
        let rows = read_readers(databases, &keys).await?;
        self.preloaded.readers.extend(keys.into_iter().zip(rows));
        self.preloaded.short = short;
        Ok(())
    }

    pub(super) async fn state_of(
        &mut self,
        conversation: &ConversationId,
    ) -> Result<ConversationState, Error> {
        if let Some(short) = self.preloaded.short.get(conversation) {
            return Ok(short.state.clone());
        }
        Ok(self
            .service
            .runtime
            .databases
            .conversation_state(conversation)
            .await?)
    }

    /// Returns all rows of a room's members, if they are few.
    pub(super) fn preloaded_members(&self, conversation: &ConversationId) -> Option<Vec<RoomMember>> {
        self.preloaded.short.get(conversation)?.members.clone()
    }

    /// Returns the rows of each account, in order.
    #[crate::boxed]
    pub(super) async fn readers_of(
        &mut self,
        conversation: ConversationId,
        accounts: Vec<AccountId>,
    ) -> Result<Vec<ReaderRows>, Error> {
        let keys = Vec::from_iter(accounts.into_iter().map(|account| (conversation, account)));
        let known = &self.preloaded.readers;
        let rows: Option<Vec<ReaderRows>> = keys.iter().map(|key| known.get(key).cloned()).collect();
        if let Some(rows) = rows {
            return Ok(rows);
        }
        self.reads += 1;
        read_readers(&self.service.runtime.databases, &keys).await
    }

    /// Returns a page of the visible messages.
    #[crate::boxed]
    pub(super) async fn history(
        &mut self,
        conversation: &ConversationId,
        visibility: &Visibility,
        range: HistoryRange,
        limit: u32,
    ) -> Result<Vec<(Entry, Annotated)>, Error> {
        if let Some(short) = self.preloaded.short.get(conversation) {
            return Ok(short.history(visibility, range, limit));
        }
        self.reads += 1;
        let databases = &self.service.runtime.databases;
        let shape = PageShape::MESSENGER;
        let page = databases.annotated_history(conversation, visibility, range, limit, PAGE_BYTES, shape);
        Ok(page.await?.messages)
    }

    pub(super) async fn count_outside_history(&mut self, gap: &Gap) -> Result<u64, Error> {
        if let Some(short) = self.preloaded.short.get(&gap.conversation) {
            let is_counted = |entry: &Entry| {
                gap.after < entry.seq && entry.seq <= gap.until && is_outside_history(entry.kind)
            };
            return Ok(short.log.iter().filter(|(entry, _)| is_counted(entry)).count() as u64);
        }
        Ok(self.service.runtime.databases.count_outside_history(gap).await?)
    }
}
