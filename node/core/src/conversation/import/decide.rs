//! Decides the changes of one conversation: rooms and messages in order, then relations, members and read positions.
//!
//! Several records for one relation or member are combined, so that a repeated import passes through no state between them.

use std::collections::{BTreeMap, BTreeSet};

use super::{Change, Decision, Found, Numbered, Obstacle, Rules, Runs, Unread, Verdict, WantedRelation};
use crate::conversation::{Applied, Entry, EntryKind, Relation, Relations, RoomMember, Side};
use crate::id::{AccountId, ContentHash, MessageKey, Seq};

/// A message that is not later than its predecessor moves behind it if that takes less than a millisecond. Clients page by time.
const TIE_NS: i64 = 1_000_000;

/// Decides `changes` against the locked rows of their conversation.
#[must_use]
pub fn decide(found: Found, changes: &[Change], rules: Rules) -> Decision {
    if found.state.room.as_ref().is_some_and(|room| room.cancelled) {
        return Decision {
            verdicts: vec![Verdict::Cancelled; changes.len()],
            ..Decision::default()
        };
    }
    let mut decider = Decider::new(found, rules);
    let mut verdicts = vec![Verdict::Unchanged; changes.len()];
    let (mut relations, mut reads) = (Vec::new(), Vec::new());
    let mut members = BTreeMap::<&AccountId, Vec<_>>::new();
    for (index, change) in changes.iter().enumerate() {
        match change {
            Change::Room {
                room,
                founder,
                created_ns,
            } => verdicts[index] = decider.room(room, founder, *created_ns),
            Change::Message {
                entry,
                reply_to,
                lacks_file,
            } => verdicts[index] = decider.message(index, entry, *reply_to, *lacks_file),
            Change::Relation {
                account,
                peer,
                wanted,
                since_ns,
            } => relations.push((index, (Side::of(account, peer), *wanted, *since_ns))),
            Change::Member { account, role } => members.entry(account).or_default().push((index, *role)),
            Change::Read {
                account,
                first_unread,
            } => reads.push((index, account, *first_unread)),
        }
    }
    let (indexes, relations): (Vec<usize>, Vec<_>) = relations.into_iter().unzip();
    let verdict = decider.relations(&relations);
    indexes.into_iter().for_each(|index| verdicts[index] = verdict);
    for (account, roles) in members {
        let (indexes, roles): (Vec<usize>, Vec<_>) = roles.into_iter().unzip();
        let verdict = decider.member(account, &roles);
        indexes.into_iter().for_each(|index| verdicts[index] = verdict);
    }
    for (index, account, first_unread) in reads {
        verdicts[index] = decider.read(account, first_unread);
    }
    decider.finish(verdicts)
}

/// A conversation whose changes are being decided.
pub(super) struct Decider {
    /// The rows, including the changes so far.
    pub(super) found: Found,
    pub(super) rules: Rules,
    pub(super) runs: Runs,
    /// The relations or the room as last imported.
    pub(super) mark: ContentHash,
    /// The time of the newest imported message.
    newest_ns: i64,
    /// Retention has deleted the imported messages before this time that are not stored.
    expired_before_ns: i64,
    /// The timestamp of the previous entry.
    previous_ns: i64,
    pub(super) is_changed: bool,
    pub(super) changed_members: BTreeSet<AccountId>,
    changed_readers: BTreeSet<AccountId>,
    messages: Vec<Numbered>,
}

impl Decider {
    fn new(found: Found, rules: Rules) -> Self {
        let row = found.members.get(&AccountId::system());
        let (runs, applied) = (Runs::of(row), row.and_then(|row| row.applied));
        let newest_ns = applied.map_or(0, |applied| applied.at_ns);
        Self {
            rules,
            mark: applied.map(|applied| applied.words).unwrap_or_default(),
            newest_ns,
            expired_before_ns: match runs.begin_by(found.trimmed) {
                true => newest_ns + i64::from(found.trimmed >= runs.newest()),
                false => 0,
            },
            previous_ns: match found.state.head {
                Seq(0) => 0,
                _ => found.state.last_timestamp_ns,
            },
            runs,
            found,
            is_changed: false,
            changed_members: BTreeSet::new(),
            changed_readers: BTreeSet::new(),
            messages: Vec::new(),
        }
    }

    fn message(
        &mut self,
        index: usize,
        entry: &Entry,
        reply_to: Option<MessageKey>,
        lacks_file: bool,
    ) -> Verdict {
        let (found, sent_ns) = (&mut self.found, entry.timestamp_ns);
        let is_tied = |timestamp_ns: i64| (0..TIE_NS).contains(&timestamp_ns.saturating_sub(sent_ns));
        match found.known.get(&entry.key) {
            Some((_, stored_ns)) if is_tied(*stored_ns) => return Verdict::Unchanged,
            Some(_) => return Verdict::Refused(Obstacle::OtherMessage),
            None if sent_ns < self.expired_before_ns => return Verdict::Expired,
            None => {}
        }
        let lacks_room = entry.kind == EntryKind::RoomMessage && found.state.room.is_none();
        let obstacle = found.obstacle.or(lacks_room.then_some(Obstacle::NoRoom));
        if let Some(obstacle) = obstacle.or(lacks_file.then_some(Obstacle::NoFile)) {
            return Verdict::Refused(obstacle);
        }
        let next_ns = self.previous_ns.saturating_add(1);
        let timestamp_ns = if is_tied(next_ns) { next_ns } else { sent_ns };
        let state = &mut found.state;
        let (after, seq) = (state.head, state.head.next());
        state.last_timestamp_ns = match after {
            Seq(0) => timestamp_ns,
            _ => state.last_timestamp_ns.max(timestamp_ns),
        };
        state.head = seq;
        self.messages.push(Numbered {
            index,
            seq,
            timestamp_ns,
            quotes: reply_to.and_then(|key| Some(found.known.get(&key)?.0)),
        });
        found.known.insert(entry.key, (seq, timestamp_ns));
        self.runs.add(after, seq);
        (self.previous_ns, self.newest_ns) = (timestamp_ns, self.newest_ns.max(sent_ns));
        self.is_changed = true;
        Verdict::Created
    }

    /// Each change has its side, its relation and its time.
    fn relations(&mut self, changes: &[(Side, WantedRelation, i64)]) -> Verdict {
        let state = &mut self.found.state;
        let present = state.relations;
        let steps = changes.iter();
        let wanted = steps.fold(present, |relations, (side, wanted, _)| {
            wanted.applied_to(relations, *side)
        });
        if wanted == present {
            return Verdict::Unchanged;
        }
        if self.mark.0[0] != present.to_byte() {
            return Verdict::Kept;
        }
        let has_block = [Side::Smaller, Side::Larger]
            .iter()
            .any(|side| present.get(*side) == Relation::Blocked);
        let blocks = changes.iter().any(|change| change.1 == WantedRelation::Blocked);
        if self.rules.is_comparison && has_block && !blocks {
            return Verdict::Unchanged;
        }
        if let Some(obstacle) = self.found.obstacle {
            return Verdict::Refused(obstacle);
        }
        if state.head == Seq(0) {
            state.last_timestamp_ns = changes.last().map_or(0, |change| change.2);
        }
        (state.relations, self.mark.0[0], self.is_changed) = (wanted, wanted.to_byte(), true);
        match present == Relations::default() {
            true => Verdict::Created,
            false => Verdict::Updated,
        }
    }

    fn read(&mut self, account: &AccountId, first_unread: Option<MessageKey>) -> Verdict {
        let until = self.runs.newest();
        let wanted = match first_unread.map(|key| self.found.known.get(&key)) {
            None => Unread::default(),
            Some(Some((seq, _))) => Unread {
                until,
                after: Seq(seq.0 - 1),
            },
            Some(None) if self.runs.begin_by(self.found.trimmed) => Unread { until, after: Seq(0) },
            Some(None) => return Verdict::Refused(Obstacle::NoMessage),
        };
        let state = self.found.readers.entry(account.clone()).or_default();
        let present = self.runs.unread(state.unread_import);
        if present == wanted {
            return Verdict::Unchanged;
        }
        state.unread_import = wanted;
        self.changed_readers.insert(account.clone());
        match present == Unread::default() {
            true => Verdict::Created,
            false => Verdict::Updated,
        }
    }

    fn finish(mut self, verdicts: Vec<Verdict>) -> Decision {
        let Found {
            mut state,
            mut members,
            mut readers,
            ..
        } = self.found;
        if self.is_changed {
            let system = AccountId::system();
            let row = members
                .entry(system.clone())
                .or_insert_with(|| RoomMember::stranger(system.clone()));
            row.windows = self.runs.to_windows();
            row.applied = Some(Applied {
                words: self.mark,
                at_ns: self.newest_ns,
            });
            self.changed_members.insert(system);
            state.version = state.version.next();
        }
        members.retain(|account, _| self.changed_members.contains(account));
        readers.retain(|account, _| self.changed_readers.contains(account));
        Decision {
            verdicts,
            state: self.is_changed.then_some(state),
            members: members.into_values().collect(),
            readers: readers.into_iter().collect(),
            messages: self.messages,
        }
    }
}

impl WantedRelation {
    fn applied_to(self, relations: Relations, side: Side) -> Relations {
        let none = Relations::default();
        match self {
            Self::Friends => Relations::FRIENDS,
            Self::Requested => none.with(side, Relation::Added),
            Self::Blocked if relations.get(side.other()) == Relation::Blocked => {
                relations.with(side, Relation::Blocked)
            }
            Self::Blocked => none.with(side, Relation::Blocked),
            Self::None => none,
        }
    }
}
