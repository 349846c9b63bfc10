//! The rows of one conversation in one data centre, and the store's transactions on them.

use std::collections::BTreeMap;
use std::sync::Arc;

use tim_core::conversation::{
    Annotations, Baseline, ConversationBatch, ConversationState, CursorPosition, CursorWalk, Decision, Entry,
    EventRecord, EventRef, Found, KnownEntry, KnownEvent, Rank, Relation, Relations, Replica, Replication,
    RoomMember, SentMessages, Side, Standing, Submission, Verdict, Write, concerned, decide, next_key_epoch,
};
use tim_core::id::{AccountId, ContentHash, ConversationId, DataCenterNumber, Epoch, Mid, Seq};

use super::checker::Witness;
use crate::options::Mutation;

/// Small, so that concurrent joins exceed it.
const ROOM_MEMBERS_MAX: u32 = 4;

/// The environment of a transaction.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Context {
    /// `None` before replication is switched on.
    pub(crate) data_center: Option<DataCenterNumber>,
    pub(crate) now_ns: i64,
    pub(crate) mutation: Option<Mutation>,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Log {
    pub(crate) state: ConversationState,
    pub(crate) entries: BTreeMap<Seq, (Entry, ContentHash)>,
    pub(crate) records: BTreeMap<Seq, EventRecord>,
    pub(crate) members: BTreeMap<AccountId, RoomMember>,
    pub(super) annotations: BTreeMap<Seq, Annotations>,
    pub(super) cursors: BTreeMap<AccountId, Seq>,
    /// Belongs to the checker. It is here so that backups and copies include it.
    pub(super) witness: Witness,
    /// The stamp of [`Mutation::FriendshipAsOneRegister`].
    friendship_stamp: EventRef,
}

impl Log {
    /// Loads only the rows that the store loads for these submissions, and passes them to `decide`.
    pub(crate) fn load<T>(
        &self,
        submissions: &[Arc<Submission>],
        context: Context,
        decide: impl FnOnce(Found<'_>, &ConversationBatch) -> T,
    ) -> Option<T> {
        let batch = ConversationBatch {
            conversation: submissions.first()?.conversation,
            expected_version: self.state.version,
            epoch: Epoch(1),
            room_members_max: ROOM_MEMBERS_MAX,
            encrypted_members_max: ROOM_MEMBERS_MAX,
            last_sent_ns: BTreeMap::new(),
            submissions: submissions.to_vec(),
        };
        let events = self.known_events(submissions, context.mutation);
        let accounts = submissions.iter().flat_map(|submission| concerned(submission));
        let members: Vec<_> = accounts
            .filter_map(|one| self.members.get(&one).cloned())
            .collect();
        let known = self.known(submissions);
        let targets = self.targets(submissions, &events);
        let annotations: Vec<_> = (targets.iter().chain(&known))
            .filter_map(|entry| Some((entry.seq, self.annotations.get(&entry.seq)?.clone())))
            .collect();
        let found = Found {
            known: &known,
            targets: &targets,
            annotations: &annotations,
            counts_reactions: false,
            members: &members,
            replication: context.data_center.map(|data_center| Replication {
                data_center,
                now_ns: context.now_ns,
                events: &events,
            }),
        };
        Some(decide(found, &batch))
    }

    /// Decides submissions and writes the result.
    pub(crate) fn commit(&mut self, submissions: &[Arc<Submission>], context: Context) -> Vec<Verdict> {
        let decision = self.load(submissions, context, |found, batch| {
            decide(&self.state, found, batch, context.now_ns)
        });
        self.apply(decision, submissions, context)
    }

    /// Writes a decision about these submissions.
    pub(crate) fn apply(
        &mut self,
        decision: Option<Decision>,
        submissions: &[Arc<Submission>],
        context: Context,
    ) -> Vec<Verdict> {
        let Some(Decision::Apply {
            verdicts,
            state,
            members,
            events,
            annotations,
            ..
        }) = decision
        else {
            return Vec::new();
        };
        let before = std::mem::replace(&mut self.state, state).relations;
        for (verdict, submission) in verdicts.iter().zip(submissions) {
            self.write(verdict, submission.content_hash);
        }
        self.members
            .extend(members.into_iter().map(|row| (row.account.clone(), row)));
        for (seq, row) in annotations {
            self.annotations.remove(&seq);
            self.annotations.extend(row.map(|row| (seq, row)));
        }
        let mut events = events;
        if context.mutation == Some(Mutation::FriendshipAsOneRegister) {
            self.replace_friendship(before, &mut events, submissions[0].replicated.is_none());
        }
        self.records
            .extend(events.into_iter().map(|record| (record.seq, record)));
        verdicts
    }

    fn write(&mut self, verdict: &Verdict, hash: ContentHash) {
        if let Verdict::Store {
            entry,
            erases,
            erases_edits,
            ..
        } = verdict
        {
            self.entries.insert(entry.seq, (Entry::clone(entry), hash));
            for seq in erases.iter().chain(erases_edits) {
                if let Some((target, _)) = self.entries.get_mut(seq) {
                    *target = target.erased();
                }
            }
        }
    }

    /// The planted bug: an event carries both sides of a friendship, and the latest replaces them.
    fn replace_friendship(&mut self, mut relations: Relations, events: &mut [EventRecord], is_local: bool) {
        let is_friendship = |write: &Write| matches!(write, Write::Added(..) | Write::Blocked(..));
        for record in events {
            if is_local && record.header.writes.iter().any(is_friendship) {
                let is = |side, relation| self.state.relations.get(side) == relation;
                let added = |side| Write::Added(side, is(side, Relation::Added));
                let blocked = |side| Write::Blocked(side, is(side, Relation::Blocked));
                let sides = [Side::Smaller, Side::Larger];
                record.header.writes = [sides.map(added), sides.map(blocked)].concat();
            }
            if record.header.writes.iter().any(is_friendship) && record.event() > self.friendship_stamp {
                self.friendship_stamp = record.event();
                let writes = record.header.writes.iter();
                relations = writes.fold(Relations::default(), |relations, write| match *write {
                    Write::Added(side, true) => relations.with(side, Relation::Added),
                    Write::Blocked(side, true) => relations.with(side, Relation::Blocked),
                    _ => relations,
                });
            }
        }
        self.state.relations = relations;
    }

    fn known(&self, submissions: &[Arc<Submission>]) -> Vec<KnownEntry> {
        let is_asked = |(entry, hash): &&(Entry, ContentHash)| {
            submissions.iter().any(|one| {
                let is_resent = one.client_id.is_some() && one.client_id == entry.client_id;
                one.key == entry.key || (is_resent && one.sender == entry.sender && one.content_hash == *hash)
            })
        };
        let found = self.entries.values().filter(is_asked);
        found.map(|(entry, hash)| KnownEntry::of(entry, *hash)).collect()
    }

    fn known_events(&self, submissions: &[Arc<Submission>], mutation: Option<Mutation>) -> Vec<KnownEvent> {
        let mids: Vec<Mid> = submissions.iter().flat_map(|one| one.event_lookups()).collect();
        let found = self
            .records
            .values()
            .filter(|record| mids.contains(&record.header.mid));
        let known = |event, content| KnownEvent { event, content };
        let mut events: Vec<_> = found
            .map(|record| known(record.event(), record.content))
            .collect();
        if mutation == Some(Mutation::IgnoreDependencies) {
            let first = submissions.first().and_then(|first| first.event());
            let deps = first.into_iter().flat_map(|(_, header)| &header.deps);
            events.extend(deps.map(|dep| known(*dep, Seq(0))));
        }
        events
    }

    fn targets(&self, submissions: &[Arc<Submission>], events: &[KnownEvent]) -> Vec<KnownEntry> {
        let places = submissions
            .iter()
            .filter_map(|one| one.operation.target())
            .flat_map(|mid| {
                let events = events.iter().filter(move |known| known.event.mid == mid);
                events.map(|known| known.content).chain(mid.as_seq())
            });
        let found = places.filter_map(|seq| self.entries.get(&seq));
        found.map(|(entry, hash)| KnownEntry::of(entry, *hash)).collect()
    }

    pub(super) fn replica(&self) -> Option<&Replica> {
        self.state.replica.as_deref()
    }

    pub(crate) fn heads(&self) -> Vec<EventRef> {
        self.replica()
            .map(|replica| replica.heads.clone())
            .unwrap_or_default()
    }

    fn seq_of(&self, event: EventRef) -> Option<Seq> {
        let mut newest_first = self.records.values().rev();
        newest_first
            .find(|record| record.event() == event)
            .map(|record| record.seq)
    }

    pub(super) fn has(&self, event: EventRef) -> bool {
        self.seq_of(event).is_some()
            || self
                .replica()
                .is_some_and(|replica| replica.floor.covers(event.mid))
    }

    pub(super) fn submission(
        &self,
        conversation: ConversationId,
        record: &EventRecord,
    ) -> Option<Submission> {
        let content = self.entries.get(&record.content);
        let (entry, hash) = content.or_else(|| self.entries.get(&record.seq))?;
        Some(record.to_submission(conversation, entry, *hash))
    }

    /// Returns the parts of a baseline, or none if no event has expired.
    pub(super) fn baseline(&self) -> Vec<Baseline> {
        let Some(replica) = self.replica().filter(|replica| !replica.floor.is_empty()) else {
            return Vec::new();
        };
        let mut parts = replica.baseline(self.state.room.as_deref());
        parts.extend(
            self.members
                .values()
                .filter_map(|row| replica.member_baseline(row)),
        );
        parts.push(replica.floor_baseline());
        parts
    }

    /// Returns all registers, as the sweep compares and repairs them.
    pub(super) fn registers(&self) -> Vec<Baseline> {
        let own = self
            .replica()
            .map(|replica| replica.register_parts(self.state.room.as_deref()));
        let members = self.members.values().filter_map(Baseline::of_member);
        own.into_iter().flatten().chain(members).collect()
    }

    /// Returns the messages in the order of history, each under the lowest `mid` of its twins.
    pub(crate) fn history(&self) -> Vec<(Mid, &Entry)> {
        let entries = self.entries.values().map(|(entry, _)| entry);
        let listed = entries.filter(|entry| entry.kind.is_message()).map(|entry| {
            let twins = self
                .records
                .range(entry.seq..)
                .filter(|(_, twin)| twin.content == entry.seq);
            (
                twins.map(|(_, twin)| twin.header.mid).fold(entry.mid(), Mid::min),
                entry,
            )
        });
        let mut history: Vec<_> = listed.collect();
        history.sort_by_key(|(mid, entry)| (*mid, entry.key));
        history
    }

    /// Returns whether an account's windows include a sequence number. A direct conversation has no windows.
    pub(super) fn shows(&self, account: &AccountId, seq: Seq) -> bool {
        let window = || self.members.get(account)?.windows.next_behind(Seq(seq.0 - 1));
        self.state.room.is_none() || window().is_some_and(|window| window.after < seq)
    }

    /// Returns an account's messages after its cursor, up to `up_to`.
    pub(super) fn unread(&self, account: &AccountId, up_to: Seq) -> Vec<&Entry> {
        let after = self.entries.range(self.cursor(account).next()..);
        let entries = after
            .map(|(_, (entry, _))| entry)
            .take_while(|entry| entry.seq <= up_to);
        let is_shown = |entry: &&Entry| entry.kind.is_message() && self.shows(account, entry.seq);
        entries.filter(is_shown).collect()
    }

    pub(super) fn cursor(&self, account: &AccountId) -> Seq {
        self.cursors.get(account).copied().unwrap_or_default()
    }

    pub(super) fn cursor_position(&self, account: &AccountId) -> CursorPosition {
        let cursor = self.cursor(account);
        match self.records.range(..=cursor).next_back() {
            Some((_, record)) => CursorPosition::Heads(record.heads.clone()),
            None => CursorPosition::Seq(self.replica().map_or(cursor, |replica| replica.base.min(cursor))),
        }
    }

    /// Returns how far a foreign cursor lets the local one advance, or `None` while one of its heads has yet
    /// to arrive.
    pub(super) fn translate(&self, account: &AccountId, position: &CursorPosition) -> Option<Seq> {
        let is_settled = |head: &EventRef| {
            self.has(*head)
                || self
                    .replica()
                    .is_some_and(|replica| replica.floor.may_hide(head.mid))
        };
        let heads = match position {
            CursorPosition::Seq(seq) => return Some(self.state.head.min(*seq)),
            CursorPosition::Heads(heads) if heads.iter().all(is_settled) => heads,
            CursorPosition::Heads(_) => return None,
        };
        let newest = heads
            .iter()
            .filter_map(|head| self.seq_of(*head))
            .max()
            .unwrap_or_default();
        let mut walk = CursorWalk::new(heads, newest);
        let cursor = self.cursor(account);
        let records = self.records.range(..=newest).rev();
        let _ = records
            .take_while(|(seq, _)| **seq > cursor)
            .try_for_each(|(_, record)| walk.visit(record));
        Some(walk.position())
    }

    /// Deletes the entries up to `up_to`, and returns their identities.
    pub(super) fn trim(&mut self, up_to: Seq) -> Vec<EventRef> {
        let mut deleted = Vec::new();
        while let Some(first) = self.entries.first_entry().filter(|first| *first.key() <= up_to) {
            let (entry, _) = first.remove();
            self.annotations.remove(&entry.seq);
            let record = self.records.remove(&entry.seq);
            if let (Some(record), Some(replica)) = (&record, &mut self.state.replica) {
                Arc::make_mut(replica).floor.raise(record.header.mid);
            }
            deleted.push(record.map_or_else(|| identity(&entry), |record| record.event()));
        }
        deleted
    }

    /// Runs the deletion task for this conversation. Returns whether the room's leaders must be restated.
    pub(super) fn remove_account(&mut self, account: &AccountId, sent: SentMessages) -> bool {
        let standing = self.members.remove(account).map(|row| row.standing);
        let was_member = standing.is_some_and(Standing::is_member);
        if self.state.key_epoch != 0 && (standing.is_some() || self.state.relations != Relations::default()) {
            self.state.key_epoch = next_key_epoch(self.state.key_epoch, account.as_bytes());
        }
        self.cursors.remove(account);
        self.state.relations = Relations::default();
        self.state.room = self.state.room.take().map(|room| {
            let members = self.members.values().filter(|row| row.standing.is_member());
            let successor = members.min_by_key(|row| {
                let since = row.windows.as_slice().last().map(|window| window.after);
                (room.rank(&row.account) < Rank::Manager, since)
            });
            let successor = successor.map(|row| &row.account);
            Arc::new(room.without_account(account, was_member, successor, self.state.head))
        });
        let room = self.state.room.as_deref();
        for (entry, _) in self.entries.values_mut() {
            if let Some(left) = entry.without_account(account, sent, room.is_some()) {
                *entry = left;
            }
        }
        self.annotations.retain(|seq, row| {
            if let Some(left) = row.without_account(account, sent) {
                *row = left;
            }
            self.entries
                .get(seq)
                .is_some_and(|(entry, _)| entry.kind.is_message())
        });
        for record in self.records.values_mut() {
            if let Some(left) = record.without_account(account) {
                *record = left;
            }
        }
        let replica = self.state.replica.as_mut();
        replica.is_some_and(|replica| Arc::make_mut(replica).remove_account(account, room))
    }
}

/// Returns the identity of an entry at its origin, even if it is older than replication.
pub(super) fn identity(entry: &Entry) -> EventRef {
    EventRef {
        mid: entry.mid(),
        id: entry.key,
    }
}
