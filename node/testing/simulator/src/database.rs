//! Simulated databases, with locks, failed commits and commits of unknown outcome.

pub(crate) mod disk;
pub(crate) mod fence;
mod statement;
mod transaction;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use tim_core::conversation::{
    ConversationBatch, ConversationState, Entry, KnownEntry, MemberCursor, Relations, RoomMember,
    SettledNotices, Windows, concerned, initial_cursor,
};
use tim_core::id::{
    AccountId, ContentHash, ConversationId, DatabaseName, DeviceClass, MessageKey, Seq, Slot,
};
use tim_core::journal;
use tim_core::map::HomePlacement;

use crate::database::fence::{Fence, Key};
use crate::database::transaction::Transaction;
use crate::event::{
    DatabaseEvent, DatabaseIndex, Event, Member, NodeIndex, Requester, RoomPosition, Statement,
};
use crate::world::World;
use tim_core::home::RequestId;

/// The committed state of a conversation.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Row {
    pub(crate) state: ConversationState,
    entries: Vec<Arc<Entry>>,
    hashes: Vec<ContentHash>,
    by_key: BTreeMap<MessageKey, usize>,
    by_client: BTreeMap<(AccountId, i64), Vec<usize>>,
    members: BTreeMap<Member, Seq>,
    /// The membership rows, if it is a room.
    pub(crate) standings: BTreeMap<AccountId, RoomMember>,
}

impl Row {
    fn insert(&mut self, entry: Arc<Entry>, hash: ContentHash) {
        let place = self.entries.len();
        self.by_key.insert(entry.key, place);
        if let Some(client_id) = entry.client_id {
            self.by_client
                .entry((entry.sender.clone(), client_id))
                .or_default()
                .push(place);
        }
        self.entries.push(entry);
        self.hashes.push(hash);
    }

    /// Returns the stored entries that the batch's submissions may duplicate.
    fn known(&self, batch: &ConversationBatch) -> Vec<KnownEntry> {
        let mut places: BTreeSet<usize> = BTreeSet::new();
        for submission in &batch.submissions {
            places.extend(self.by_key.get(&submission.key));
            if let Some(client_id) = submission.client_id {
                let same = self.by_client.get(&(submission.sender.clone(), client_id));
                places.extend(same.into_iter().flatten());
            }
        }
        places.into_iter().map(|place| self.known_at(place)).collect()
    }

    /// Returns the stored entries that the batch's submissions erase.
    fn targets(&self, batch: &ConversationBatch) -> Vec<KnownEntry> {
        let targets = batch
            .submissions
            .iter()
            .filter_map(|submission| submission.operation.target());
        targets
            .filter_map(|seq| usize::try_from(seq.0).ok()?.checked_sub(1))
            .filter(|place| *place < self.entries.len())
            .map(|place| self.known_at(place))
            .collect()
    }

    fn known_at(&self, place: usize) -> KnownEntry {
        KnownEntry::of(&self.entries[place], self.hashes[place])
    }

    /// Returns the membership rows of the accounts that the batch affects.
    fn concerned(&self, batch: &ConversationBatch) -> Vec<RoomMember> {
        let accounts: BTreeSet<AccountId> = batch
            .submissions
            .iter()
            .flat_map(|submission| concerned(submission))
            .collect();
        accounts
            .iter()
            .filter_map(|account| self.standings.get(account).cloned())
            .collect()
    }

    /// Returns the ranges of entries visible to an account, if this is a room.
    fn windows(&self, account: &AccountId) -> Option<Windows> {
        self.state.room.as_ref()?;
        let row = self.standings.get(account);
        Some(row.map_or_else(Windows::default, |row| row.windows.clone()))
    }

    fn room_position(&self, account: &AccountId) -> RoomPosition {
        Some((self.windows(account)?, self.state.head))
    }

    fn floor(&self, account: &AccountId) -> Seq {
        self.windows(account).map_or(Seq(0), |windows| windows.floor())
    }

    /// Returns the last entry that is visible to an account.
    fn head_for(&self, account: &AccountId) -> Seq {
        match self.windows(account) {
            Some(windows) => windows.last_shown(self.state.head),
            None => self.state.head,
        }
    }

    /// Erases an entry's body, but keeps the fields that identify a retry.
    fn erase(&mut self, seq: Seq) {
        let place = usize::try_from(seq.0)
            .ok()
            .and_then(|number| number.checked_sub(1));
        if let Some(entry) = place.and_then(|place| self.entries.get_mut(place)) {
            *entry = Arc::new(entry.erased());
        }
    }

    fn cursors(&self, accounts: &[AccountId]) -> Vec<MemberCursor> {
        self.members
            .iter()
            .filter_map(|(member, cursor)| {
                Some(MemberCursor {
                    account: accounts.get(member.account)?.clone(),
                    class: DeviceClass(member.class),
                    cursor: *cursor,
                })
            })
            .collect()
    }

    /// Returns the notices that need not be delivered to a member.
    fn settled(&self, member: Member, accounts: &[AccountId]) -> SettledNotices {
        let account = &accounts[member.account];
        let class = DeviceClass(member.class);
        SettledNotices::of(&self.cursors(accounts), account, class, self.state.relations)
    }

    /// Returns a member's cursor, and whether its row was just created. Only a class at its first login gets
    /// a row before it has confirmed anything, and only in a conversation with entries.
    fn cursor(&mut self, member: Member, is_new: bool, accounts: &[AccountId]) -> (Seq, bool) {
        if let Some(cursor) = self.members.get(&member) {
            return (*cursor, false);
        }
        let account = &accounts[member.account];
        let floor = self.floor(account);
        if !is_new || self.state.head == Seq(0) {
            return (floor, false);
        }
        let cursors = self.cursors(accounts);
        let cursor = initial_cursor(&cursors, account, DeviceClass(member.class)).max(floor);
        self.members.insert(member, cursor);
        (cursor, true)
    }
}

/// A transaction that waits for locks.
pub(crate) struct Waiting {
    asker: Requester,
    request: RequestId,
    batches: Vec<ConversationBatch>,
}

pub(crate) struct Database {
    pub(crate) name: DatabaseName,
    /// With one home per database there is a single writer, as in SQLite. Otherwise locks are per
    /// conversation.
    pub(crate) homes: HomePlacement,
    pub(crate) fences: BTreeMap<Slot, Fence>,
    /// The change table: keys with the version that was written.
    pub(crate) changes: BTreeMap<Key, u64>,
    /// The number of writes that each key's rows reflect.
    versions: BTreeMap<Key, u64>,
    /// The checkpoint of the incoming copy: the number of keys copied.
    pub(crate) copied: usize,
    rows: BTreeMap<ConversationId, Row>,
    lists: BTreeMap<usize, BTreeSet<ConversationId>>,
    /// The device classes that have logged in, for the accounts whose lists are stored here.
    classes: BTreeSet<Member>,
    transactions: BTreeMap<u64, Transaction>,
    waiting: VecDeque<Waiting>,
    locked: BTreeSet<ConversationId>,
    last_transaction: u64,
    /// The committed rows. A row's ID is its transaction's number, so they commit out of order and leave
    /// gaps.
    journal: BTreeMap<u64, journal::Row>,
    pub(crate) down: bool,
    pub(crate) slowness: u64,
}

impl Database {
    pub(crate) fn new(name: DatabaseName, homes: HomePlacement) -> Self {
        Self {
            name,
            homes,
            fences: BTreeMap::new(),
            changes: BTreeMap::new(),
            versions: BTreeMap::new(),
            copied: 0,
            rows: BTreeMap::new(),
            lists: BTreeMap::new(),
            classes: BTreeSet::new(),
            transactions: BTreeMap::new(),
            waiting: VecDeque::new(),
            locked: BTreeSet::new(),
            last_transaction: 0,
            journal: BTreeMap::new(),
            down: false,
            slowness: 1,
        }
    }

    pub(crate) fn set_relations(&mut self, conversation: ConversationId, relations: Relations) {
        self.rows.entry(conversation).or_default().state.relations = relations;
    }

    pub(crate) fn relations(&self, conversation: &ConversationId) -> Relations {
        self.rows
            .get(conversation)
            .map(|row| row.state.relations)
            .unwrap_or_default()
    }

    pub(crate) fn row(&mut self, conversation: ConversationId) -> &mut Row {
        self.rows.entry(conversation).or_default()
    }

    pub(crate) fn enlist(&mut self, account: usize, conversation: ConversationId) {
        self.lists.entry(account).or_default().insert(conversation);
    }

    fn may_lock(&self, batches: &[ConversationBatch]) -> bool {
        if self.homes == HomePlacement::PerDatabase {
            self.transactions.is_empty()
        } else {
            batches
                .iter()
                .all(|batch| !self.locked.contains(&batch.conversation))
        }
    }
}

impl World {
    pub(crate) fn database_latency(&mut self, database: DatabaseIndex) -> u64 {
        let slowness = self.databases[database].slowness;
        self.between(100, 1_500) * slowness
    }

    pub(crate) fn ask_database(&mut self, node: NodeIndex, database: DatabaseIndex, statement: Statement) {
        let asker = Requester {
            node,
            boot: self.nodes[node].boot,
        };
        let after = self.database_latency(database);
        let event = DatabaseEvent::Statement { asker, statement };
        self.later(after, Event::Database { database, event });
    }

    pub(crate) fn database_event(&mut self, database: DatabaseIndex, event: DatabaseEvent) {
        self.trace.note(&[7, self.now, database as u64]);
        self.trace.line(self.now, || format!("d{database} {event:?}"));
        match event {
            DatabaseEvent::Begin {
                asker,
                request,
                batches,
            } => self.begin(database, asker, request, batches),
            DatabaseEvent::Commit { transaction, tries } => self.commit(database, transaction, tries),
            DatabaseEvent::Abort { transaction } => self.abort(database, transaction),
            DatabaseEvent::LateCommit { transaction } => self.late_commit(database, transaction),
            DatabaseEvent::Statement { asker, statement } => self.execute(database, asker, statement),
        }
    }
}
