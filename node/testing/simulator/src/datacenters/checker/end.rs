//! The checks that run once replication has caught up.
//!
//! Exceptions to D4:
//!
//! - History may differ in expired messages, and in a message whose revocation was lost with a database.
//! - History may differ in a message that was sent to two data centres and revoked, if its sender is deleted
//!   before the two copies meet.
//! - An edit or a reaction is not expected if its content was lost with a database: every survivor received
//!   it erased, and none has the one that replaced it.
//! - A conversation may differ if the deletion of one of its accounts was lost with a database.
//! - Key epochs may differ after a baseline, a deletion or lost commits, or if a membership changed while
//!   encryption was being enabled.

use std::collections::{BTreeMap, BTreeSet};

use tim_core::conversation::{
    EntryKind, Operation, Relation, Relations, RoomOperation, RoomProfile, RoomSettings, SentMessages, Side,
    Standing,
};
use tim_core::id::{AccountId, ConversationId, Mid};

use super::{Checker, Fact, FactIndex, Story, Tag, tag};
use crate::datacenters::database::{CursorId, Database, SiteIndex};
use crate::datacenters::log::Log;

/// An invariant and how it was violated.
type Finding = (&'static str, String);

/// The state that clients can query, apart from history.
#[derive(Debug, PartialEq, Eq)]
struct Shared {
    relations: Relations,
    room: Option<(Vec<AccountId>, bool, u32, i64, RoomProfile)>,
    standings: Vec<(AccountId, Standing)>,
    settings: Option<RoomSettings>,
    mutes: Vec<(AccountId, i64)>,
    is_encrypted: bool,
}

impl Shared {
    fn of(log: &Log) -> Self {
        let room = log.state.room.as_deref();
        let rows = log
            .members
            .values()
            .filter(|row| row.standing != Standing::default());
        let muted = log.members.values().filter(|row| row.muted_until_ms != 0);
        Self {
            settings: room.map(|room| room.settings),
            mutes: muted
                .map(|row| (row.account.clone(), row.muted_until_ms))
                .collect(),
            relations: log.state.relations,
            is_encrypted: log.state.key_epoch != 0,
            room: room.map(|room| {
                let leaders = std::iter::once(&room.founder)
                    .chain(&room.managers)
                    .cloned()
                    .collect();
                (
                    leaders,
                    room.cancelled,
                    room.members,
                    room.created_ns,
                    room.profile.clone(),
                )
            }),
            standings: rows.map(|row| (row.account.clone(), row.standing)).collect(),
        }
    }
}

/// One conversation at the end of a run.
struct Ending<'a> {
    checker: &'a Checker,
    story: &'a Story,
    logs: Vec<(SiteIndex, &'a Log)>,
    /// The events that some survivor has stored.
    survived: BTreeSet<FactIndex>,
}

impl Checker {
    pub(in crate::datacenters) fn check_convergence(&mut self, databases: &[(SiteIndex, &Database)]) {
        let is_known = |account| {
            databases
                .iter()
                .all(|(_, database)| database.deleted.contains_key(account))
        };
        let is_deletion_lost = !self.deleted.keys().all(is_known);
        let empty = Log::default();
        let mut findings = Vec::new();
        for (id, story) in &self.stories {
            let logs = databases
                .iter()
                .map(|(site, database)| (*site, database.logs.get(id).unwrap_or(&empty)));
            let logs: Vec<_> = logs.collect();
            let ending = Ending {
                checker: self,
                story,
                survived: logs.iter().flat_map(|(_, log)| &log.witness.0).copied().collect(),
                logs,
            };
            let is_deleted = |fact: &Fact| {
                [&fact.sender, &fact.peer]
                    .iter()
                    .any(|one| self.deleted.contains_key(one))
            };
            let mut result = ending.check_events();
            if !(is_deletion_lost && story.facts.iter().any(is_deleted)) {
                result = result.and_then(|()| ending.check_state());
            }
            findings.extend(result.err().map(|finding| (*id, finding)));
        }
        for (id, (invariant, what)) in findings {
            self.violate(invariant, format!("{id}: {what}"));
        }
    }

    /// After the readers have confirmed everything in the first data centre, no other one may deliver a
    /// message again.
    pub(in crate::datacenters) fn check_cursors(
        &mut self,
        databases: &[(SiteIndex, &Database)],
        readers: &[CursorId],
    ) {
        let has_expired = |id: &ConversationId| {
            let facts = self.stories.get(id).into_iter().flat_map(|story| &story.facts);
            facts.into_iter().any(|fact| fact.is_trimmed)
        };
        let is_checked = |(id, account): &&CursorId| !has_expired(id) && !self.deleted.contains_key(account);
        for (id, account) in readers.iter().filter(is_checked).collect::<Vec<_>>() {
            for (site, database) in databases {
                let log = database.logs.get(id);
                if log.is_some_and(|log| !log.unread(account, log.state.head).is_empty()) {
                    self.violate(
                        "D5",
                        format!("the cursor of {account} in {id} never reached {site}"),
                    );
                }
            }
        }
    }
}

impl Ending<'_> {
    fn has_expired(&self, index: FactIndex) -> bool {
        self.story.has_expired(index)
    }

    fn survivors(&self) -> impl Iterator<Item = (FactIndex, &Fact)> + Clone {
        self.survived
            .iter()
            .map(|index| (*index, &self.story.facts[*index]))
    }

    fn check_events(&self) -> Result<(), Finding> {
        for (index, fact) in self.story.facts.iter().enumerate() {
            let must_survive =
                self.survived.contains(&index) || !self.checker.rolled_back.contains(&fact.origin);
            let lacking = self.logs.iter().find(|(_, log)| !log.witness.0.contains(&index));
            if let Some((site, _)) = lacking.filter(|_| must_survive && !self.has_expired(index)) {
                return Err(("D3", format!("{site} lacks {:?}", fact.event)));
            }
        }
        Ok(())
    }

    fn check_state(&self) -> Result<(), Finding> {
        let (expected, uncertain) = self.expected_history();
        let first = self.logs.first().map(|(_, log)| Shared::of(log));
        for (site, log) in &self.logs {
            let history = log.history().into_iter().map(|(mid, entry)| (mid, tag(entry)));
            let mut history: Vec<_> = history.filter(|(_, tag)| !uncertain.contains(tag)).collect();
            history.sort_unstable();
            if history != expected {
                return Err(("D4", format!("{site} lists {history:?} instead of {expected:?}")));
            }
            self.check_room(log)
                .and_then(|()| self.check_deletion(log))
                .and_then(|()| self.check_annotations(log, &uncertain))
                .map_err(|what| ("D4", format!("{site}: {what}")))?;
            let shared = Shared::of(log);
            if Some(&shared) != first.as_ref() {
                return Err((
                    "D4",
                    format!("{site} has {shared:?}, but the first has {first:?}"),
                ));
            }
            self.check_blocks(log)
                .map_err(|what| ("D4", format!("{site}: {what}")))?;
        }
        self.check_key_epochs()
    }

    fn check_key_epochs(&self) -> Result<(), Finding> {
        let epochs: BTreeSet<u64> = self.logs.iter().map(|(_, log)| log.state.key_epoch).collect();
        let agree = epochs.len() <= 1
            || self.story.has_baseline
            || !self.checker.deleted.is_empty()
            || !self.checker.rolled_back.is_empty()
            || self.story.has_plain_membership_change();
        agree
            .then_some(())
            .ok_or_else(|| ("D4", format!("the key epochs are {epochs:?}")))
    }

    /// Returns the history that follows from the events, and the exempt messages, which it omits.
    fn expected_history(&self) -> (Vec<(Mid, Tag)>, BTreeSet<Tag>) {
        let mut listed = BTreeMap::new();
        let mut uncertain = BTreeSet::new();
        for (index, fact) in self.story.facts.iter().enumerate() {
            let has_expired = self.has_expired(index);
            uncertain.extend(Some(fact.tag).filter(|_| has_expired));
            let is_twin = |tag| self.story.facts.iter().filter(|other| other.tag == tag).count() > 1;
            let is_unrecognised = |tag| {
                let is_deleted =
                    |one: &Fact| one.tag == tag && self.checker.deleted.contains_key(&one.sender);
                is_twin(tag) && self.story.facts.iter().any(is_deleted)
            };
            let is_lost = has_expired || !self.survived.contains(&index);
            uncertain.extend(fact.erases().filter(|tag| is_lost || is_unrecognised(*tag)));
        }
        for (_, fact) in self.survivors().filter(|(_, fact)| fact.is_message()) {
            let is_erased = self.story.is_erased(fact.tag)
                || self.checker.deleted.get(&fact.sender) == Some(&SentMessages::Erased);
            if !is_erased && !uncertain.contains(&fact.tag) {
                let mid = listed.entry(fact.tag).or_insert(fact.event.mid);
                *mid = fact.event.mid.min(*mid);
            }
        }
        let mut history: Vec<_> = listed.into_iter().map(|(tag, mid)| (mid, tag)).collect();
        history.sort_unstable();
        (history, uncertain)
    }

    /// Each message has the latest of its edits and of each account's reactions, and an erased one leaves no
    /// edit behind.
    fn check_annotations(&self, log: &Log, uncertain: &BTreeSet<Tag>) -> Result<(), String> {
        for (_, message) in log.history() {
            if uncertain.contains(&tag(message)) {
                continue;
            }
            let row = log.annotations.get(&message.seq).cloned().unwrap_or_default();
            let edit = row.latest_edit().and_then(|seq| log.entries.get(&seq));
            let reactions = row.reactions.iter().map(|(account, one)| (account, one.mid));
            let found = (
                edit.map(|(entry, _)| tag(entry)),
                reactions.collect::<BTreeMap<_, _>>(),
            );
            let expected = self.expected_annotations(tag(message));
            if found != expected {
                return Err(format!("{message:?} has {found:?} instead of {expected:?}"));
            }
        }
        let live = log.history().into_iter();
        let rows = live.filter_map(|(_, message)| log.annotations.get(&message.seq));
        let edits: BTreeSet<_> = rows.flat_map(|row| row.edits.values()).collect();
        let mut entries = log.entries.values().map(|(entry, _)| entry);
        let orphan = entries.find(|entry| {
            matches!(entry.kind, EntryKind::Edit | EntryKind::RoomEdit) && !edits.contains(&entry.seq)
        });
        // Retention deletes a message before its edits.
        match orphan.filter(|_| !self.story.facts.iter().any(|fact| fact.is_trimmed)) {
            Some(edit) => Err(format!("{edit:?} has outlived its message")),
            None => Ok(()),
        }
    }

    /// Returns the latest edit of a message, and the `mid` of each account's latest reaction.
    fn expected_annotations(&self, message: Tag) -> (Option<Tag>, BTreeMap<&AccountId, Mid>) {
        let is_kept = |fact: &Fact| self.checker.deleted.get(&fact.sender) != Some(&SentMessages::Erased);
        let mut facts: Vec<_> = self.survivors().map(|(_, fact)| fact).collect();
        facts.retain(|fact| fact.target == Some(message) && is_kept(fact) && !self.is_content_lost(fact));
        facts.sort_by_key(|fact| fact.event);
        let mut edit = None;
        let mut reactions = BTreeMap::new();
        for fact in facts {
            if fact.is_edit() {
                edit = Some(fact.tag);
            } else {
                _ = reactions.insert(&fact.sender, fact.event.mid);
            }
        }
        (edit, reactions)
    }

    /// Returns whether an edit or a reaction reached every survivor erased, and the one that replaced it
    /// reached none.
    fn is_content_lost(&self, fact: &Fact) -> bool {
        let arrived_erased = |log: &Log| {
            let mut records = log.records.values();
            records.any(|record| record.event() == fact.event && record.header.kind == EntryKind::Tombstone)
        };
        let replaces = |other: &Fact| {
            (other.target, &other.sender, other.is_edit()) == (fact.target, &fact.sender, fact.is_edit())
                && other.event > fact.event
        };
        let mut others = self.story.facts.iter().enumerate();
        self.logs.iter().all(|(_, log)| arrived_erased(log))
            && others.any(|(index, other)| !self.survived.contains(&index) && replaces(other))
    }

    /// A block or a ban holds unless something that may lift it came later or concurrently.
    fn check_blocks(&self, log: &Log) -> Result<(), String> {
        let is_deleted = |account| self.checker.deleted.contains_key(account);
        for (_, block) in self
            .survivors()
            .filter(|(_, fact)| !is_deleted(&fact.sender) && !is_deleted(&fact.peer))
        {
            let standing = log
                .members
                .get(&block.peer)
                .map(|row| row.standing)
                .unwrap_or_default();
            let side = Side::of(&block.sender, &block.peer);
            let (holds, lifts): (bool, &[Operation]) = match block.operation {
                Operation::BlockAccount => (
                    log.state.relations.get(side) == Relation::Blocked,
                    &[Operation::AddFriend, Operation::RemoveFriend],
                ),
                Operation::Room(RoomOperation::Ban) => {
                    (standing.is_banned(), &[Operation::Room(RoomOperation::Pull)])
                }
                Operation::Room(RoomOperation::Block) => {
                    (standing.has_blocked(), &[Operation::Room(RoomOperation::Join)])
                }
                _ => continue,
            };
            let mut others = self
                .story
                .facts
                .iter()
                .enumerate()
                .filter(|(index, _)| !block.past.contains(index));
            if !holds
                && !others.any(|(_, other)| other.peer == block.peer && lifts.contains(&other.operation))
            {
                return Err(format!(
                    "{:?} of {} about {} is not in effect",
                    block.operation, block.sender, block.peer
                ));
            }
        }
        Ok(())
    }

    /// The member count, the windows and the ranks follow the memberships.
    fn check_room(&self, log: &Log) -> Result<(), String> {
        let Some(room) = &log.state.room else {
            return Ok(());
        };
        let is_member = |account| {
            log.members
                .get(account)
                .is_some_and(|row| row.standing.is_member())
        };
        let count = log.members.keys().filter(|account| is_member(account)).count();
        let next = log.state.head.next();
        let is_open = log
            .members
            .keys()
            .all(|account| log.shows(account, next) == is_member(account));
        let is_led = room.managers.is_empty() || is_member(&room.founder);
        let was_mirror = self.story.facts.iter().any(|fact| {
            fact.operation == Operation::Room(RoomOperation::Create) && fact.sender == AccountId::system()
        });
        let is_sound =
            count == room.members as usize && is_open && is_led && room.managers.iter().all(is_member);
        if is_sound && (was_mirror || !room.is_mirror()) {
            Ok(())
        } else {
            Err(format!("{room:?} does not fit {:?}", log.members))
        }
    }

    /// No row names a deleted account, except the messages that are kept.
    fn check_deletion(&self, log: &Log) -> Result<(), String> {
        for (account, sent) in &self.checker.deleted {
            let mut rows = format!("{:?} {:?} {:?}", log.state, log.members, log.records);
            for (entry, _) in log.entries.values() {
                let sender = (*sent == SentMessages::Erased).then_some(&entry.sender);
                rows.push_str(&format!("{sender:?} {:?}", entry.audience));
            }
            if rows.contains(account.as_str()) {
                return Err(format!("the deleted {account} remains in {rows}"));
            }
        }
        Ok(())
    }
}
