//! Decides the changes of one conversation: its room, its messages by time, then relations, members and read
//! positions.
//!
//! The changes are a set. Their order matters only among messages of the same time, and among duplicates.

use std::collections::{BTreeMap, BTreeSet};

use super::log::Log;
use super::{Change, Decision, Found, Late, Obstacle, Rules, Runs, Unread, Verdict};
use crate::conversation::{Applied, Prefix, RoomMember, Side, VersionVector};
use crate::id::{AccountId, ContentHash, MessageKey, Mid, Seq};

/// Decides `changes` against the locked rows of their conversation.
#[must_use]
pub fn decide(found: Found, changes: &[Change], rules: Rules) -> Decision {
    let is_cancelled = found.state.room.as_ref().is_some_and(|room| room.cancelled);
    let mut decider = Decider::new(found, rules);
    let mut verdicts = vec![Verdict::Unchanged; changes.len()];
    let mut messages = Vec::new();
    let mut relations = Vec::new();
    let mut reads = Vec::new();
    let mut members = BTreeMap::<&AccountId, Vec<_>>::new();
    let mut first_room = None;
    for (index, change) in changes.iter().enumerate() {
        match change {
            Change::Locate(key) => {
                verdicts[index] = Verdict::At(decider.found.known.get(key).map(|known| known.0))
            }
            _ if is_cancelled => verdicts[index] = Verdict::Cancelled,
            Change::Room {
                room,
                founder,
                created_ns,
                settings,
            } => {
                verdicts[index] =
                    if *first_room.get_or_insert((room, founder, settings)) == (room, founder, settings) {
                        decider.room(room, founder, *created_ns, *settings)
                    } else {
                        Verdict::Refused(Obstacle::Duplicate)
                    }
            }
            Change::Message { entry, .. } => messages.push((entry.timestamp_ns, index)),
            Change::Hold { sent_ns } => messages.push((*sent_ns, index)),
            Change::Relation {
                account,
                peer,
                wanted,
                since_ns,
            } => relations.push((index, (Side::of(account, peer), *wanted, *since_ns))),
            Change::Member {
                account,
                role,
                restrictions,
            } => members
                .entry(account)
                .or_default()
                .push((index, (*role, restrictions))),
            Change::Read {
                account,
                first_unread,
                last_cleared,
            } => reads.push((index, account, *first_unread, *last_cleared)),
        }
    }
    messages.sort_unstable();
    for (_, index) in messages {
        let verdict = decider.message(changes, index);
        verdicts[index] = decider.reactions(&changes[index], verdict);
    }
    let (mut indexes, relations): (Vec<usize>, Vec<_>) = relations.into_iter().unzip();
    let mut decided = decider.relations(&relations);
    for (account, roles) in members {
        let (of_member, roles): (Vec<usize>, Vec<_>) = roles.into_iter().unzip();
        indexes.extend(of_member);
        decided.extend(decider.member(account, &roles));
    }
    for (index, verdict) in indexes.into_iter().zip(decided) {
        verdicts[index] = verdict;
    }
    for (index, account, first_unread, last_cleared) in reads {
        verdicts[index] = decider.read(account, first_unread, last_cleared);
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
    pub(super) log: Log,
    pub(super) is_changed: bool,
    pub(super) changed_members: BTreeSet<AccountId>,
    changed_readers: BTreeSet<AccountId>,
    pub(super) changed_annotations: BTreeSet<Seq>,
}

impl Decider {
    fn new(found: Found, rules: Rules) -> Self {
        let row = found.members.get(&AccountId::system());
        let runs = Runs::of(row);
        let applied = row.and_then(|row| row.applied);
        Self {
            rules,
            mark: applied.map(|applied| applied.words).unwrap_or_default(),
            log: Log::new(&found, &runs, rules, applied.map_or(0, |applied| applied.at_ns)),
            runs,
            found,
            is_changed: false,
            changed_members: BTreeSet::new(),
            changed_readers: BTreeSet::new(),
            changed_annotations: BTreeSet::new(),
        }
    }

    fn read(
        &mut self,
        account: &AccountId,
        first_unread: Option<MessageKey>,
        last_cleared: Option<MessageKey>,
    ) -> Verdict {
        let until = self.runs.newest();
        let wanted = match first_unread.map(|key| self.found.known.get(&key)) {
            None => Unread::default(),
            Some(Some((seq, _))) => Unread {
                until,
                after: Seq(seq.0 - 1),
            },
            Some(None) if self.runs.begin_by(self.found.trimmed) => Unread { until, after: Seq(0) },
            Some(None) if self.rules.late == Late::Skip => return Verdict::LeftOut,
            Some(None) => return Verdict::Refused(Obstacle::NoMessage),
        };
        let cleared: Mid = match last_cleared.map(|key| self.found.known.get(&key)) {
            Some(Some((seq, _))) => (*seq).into(),
            Some(None) if !self.runs.begin_by(self.found.trimmed) => {
                return Verdict::Refused(Obstacle::NoBound);
            }
            _ => Mid(0),
        };
        let state = self.found.readers.entry(account.clone()).or_default();
        let present = self.runs.unread(state.unread_import);
        if cleared > state.cleared.end() {
            state.cleared = Prefix::new(cleared, VersionVector::default());
        } else if present == wanted {
            return Verdict::Unchanged;
        }
        state.unread_import = wanted;
        self.changed_readers.insert(account.clone());
        if present == Unread::default() {
            Verdict::Created
        } else {
            Verdict::Updated
        }
    }

    fn finish(mut self, verdicts: Vec<Verdict>) -> Decision {
        let Found {
            mut state,
            mut members,
            mut readers,
            mut annotations,
            ..
        } = self.found;
        if self.is_changed {
            let system = AccountId::system();
            let row = members
                .entry(system.clone())
                .or_insert_with(|| RoomMember::non_member(system.clone()));
            row.windows = self.runs.to_windows();
            row.applied = Some(Applied {
                words: self.mark,
                at_ns: self.log.newest_ns,
            });
            self.changed_members.insert(system);
            state.version = state.version.next();
        }
        members.retain(|account, _| self.changed_members.contains(account));
        readers.retain(|account, _| self.changed_readers.contains(account));
        annotations.retain(|seq, _| self.changed_annotations.contains(seq));
        Decision {
            verdicts,
            annotations,
            state: self.is_changed.then_some(state),
            members: members.into_values().collect(),
            readers: readers.into_iter().collect(),
            messages: self.log.added,
        }
    }
}
