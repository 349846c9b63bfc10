//! The decision: ids first, then rights, then numbers.

mod keys;
mod merge;
mod signed;
mod target;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

use crate::conversation::room::{self, Step};
use crate::conversation::{
    Annotations, ConversationBatch, ConversationState, Entry, EntryKind, EventRecord, KnownEntry, Operation,
    PinChange, Refusal, Relation, Relations, Replication, RoomBody, RoomMember, RoomOperation, Side,
    Submission, Verdict,
};
use crate::id::{AccountId, Mid, Seq};
pub use signed::Proposal;
use target::Target;

/// What a transaction has to do for one conversation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Decision {
    /// The version is the expected one.
    Apply {
        /// One per submission, in order.
        verdicts: Vec<Verdict>,
        /// The row after it.
        state: ConversationState,
        /// The rows of accounts in a room that are different now.
        members: Vec<RoomMember>,
        /// The events among the new entries, in order; none without replication.
        events: Vec<EventRecord>,
        /// The annotations that have changed, by the place of their message. `None` deletes the row.
        annotations: Vec<(Seq, Option<Annotations>)>,
        /// Whether anything is to be written. The version was raised exactly then.
        changed: bool,
    },
    /// The version is another one: nothing is written. What is there all the same is told, so that an unknown
    /// outcome can be settled.
    Conflict {
        /// Per submission the stored entry, if there is one.
        known: Vec<Option<KnownEntry>>,
    },
}

/// What was read under the lock of a conversation.
#[derive(Debug, Clone, Copy, Default)]
pub struct Found<'a> {
    /// The stored entries that any of the submissions might be.
    pub known: &'a [KnownEntry],
    /// The entries that submissions erase, edit or react to.
    pub targets: &'a [KnownEntry],
    /// The annotations of the targets; those without a row are left out.
    pub annotations: &'a [(Seq, Annotations)],
    /// The rows of the accounts that submissions to a room concern; those without a row are left out.
    pub members: &'a [RoomMember],
    /// Set if the cluster replicates to other data centres.
    pub replication: Option<Replication<'a>>,
    /// Whether every node understands [`Refusal::Unchanged`].
    pub reports_unchanged: bool,
}

/// Decides a batch against the locked state of its conversation and what else was found under the lock; `now_ns` is the
/// wall clock in Unix nanoseconds.
///
/// In this order, per submission: is it stored already (by key, then by the client's own id and content)? Is it
/// allowed? Only then it gets a number. A refusal of something that was sent before (`attempt` > 1) raises the
/// version: the attempt before may still be on its way to the database and must not commit after "no" was said.
#[must_use]
pub fn decide(
    state: &ConversationState,
    found: Found<'_>,
    batch: &ConversationBatch,
    now_ns: i64,
) -> Decision {
    decide_with(state, found, batch, now_ns, |judge, submission| {
        judge.one(found.known, submission)
    })
}

/// [`decide`], where `step` returns the verdict for each submission in turn.
#[must_use]
pub fn decide_with(
    state: &ConversationState,
    found: Found<'_>,
    batch: &ConversationBatch,
    now_ns: i64,
    mut step: impl FnMut(&mut Judge<'_>, &Arc<Submission>) -> Verdict,
) -> Decision {
    let known = found.known;
    if state.version != batch.expected_version {
        let known = batch
            .submissions
            .iter()
            // A matching entry does not show that an event is stored: it may be its twin.
            .map(|submission| {
                find(known, submission)
                    .filter(|_| submission.replicated.is_none())
                    .cloned()
            })
            .collect();
        return Decision::Conflict { known };
    }
    let mut judge = Judge {
        state: state.clone(),
        changed: false,
        known,
        fresh: Vec::new(),
        targets: found.targets,
        erased: Vec::new(),
        replaced: Vec::new(),
        annotations: found.annotations,
        changed_annotations: BTreeMap::new(),
        members: rows_by_account(found.members),
        changed_members: BTreeMap::new(),
        members_max: batch.room_members_max,
        encrypted_members_max: batch.encrypted_members_max,
        now_ns,
        replication: found.replication,
        reports_unchanged: found.reports_unchanged,
        events: Vec::new(),
    };
    let mut verdicts: Vec<Verdict> = batch
        .submissions
        .iter()
        .map(|submission| step(&mut judge, submission))
        .collect();
    erase_within_batch(&mut verdicts, &judge.erased);
    if judge.changed {
        judge.state.version = state.version.next();
    }
    Decision::Apply {
        verdicts,
        state: judge.state,
        members: judge.changed_members.into_values().collect(),
        events: judge.events,
        annotations: judge.changed_annotations.into_iter().collect(),
        changed: judge.changed,
    }
}

/// A revocation can share a batch with an edit of its message or, from another data centre, with the message itself.
fn erase_within_batch(verdicts: &mut [Verdict], erased: &[Seq]) {
    for verdict in verdicts {
        if let Verdict::Store { entry, .. } = verdict
            && erased.contains(&entry.seq)
        {
            *entry = Arc::new(entry.erased());
        }
    }
}

fn rows_by_account(members: &[RoomMember]) -> BTreeMap<AccountId, RoomMember> {
    let by_account = members
        .iter()
        .map(|member| (member.account.clone(), member.clone()));
    by_account.collect()
}

/// Whether `sender` may write to `peer` in their conversation.
///
/// # Errors
/// The reason why not.
pub fn may_send(relations: Relations, sender: &AccountId, peer: &AccountId) -> Result<(), Refusal> {
    if sender != peer && relations.are_friends() {
        Ok(())
    } else {
        Err(Refusal::NotFriends)
    }
}

/// [`may_send`] over a conversation's state, for what is relayed and not stored (tim odType 5).
///
/// # Errors
/// The reason why not.
pub fn may_send_between(
    state: &ConversationState,
    sender: &AccountId,
    peer: &AccountId,
) -> Result<(), Refusal> {
    may_send(state.relations, sender, peer)
}

/// Whether `sender` may write to `peer` although they need not be friends, because of a room that both are in or because
/// somebody else says who may: not to an account that has blocked it.
///
/// # Errors
/// [`Refusal::Blocked`].
pub fn may_send_as_vouched(
    state: &ConversationState,
    sender: &AccountId,
    peer: &AccountId,
) -> Result<(), Refusal> {
    match state.relations.get(Side::of(peer, sender)) {
        Relation::Blocked => Err(Refusal::Blocked),
        Relation::None | Relation::Added => Ok(()),
    }
}

/// The stored entry that a submission is: by key, else by the client's id and content.
fn find<'a>(known: &'a [KnownEntry], submission: &Submission) -> Option<&'a KnownEntry> {
    known
        .iter()
        .find(|entry| entry.key == submission.key)
        .or_else(|| known.iter().find(|entry| entry.is_resent_by(submission)))
}

/// A batch that is being decided.
#[derive(Debug)]
pub struct Judge<'a> {
    state: ConversationState,
    changed: bool,
    known: &'a [KnownEntry],
    /// Stored by this very batch; two attempts of one message may stand in it.
    fresh: Vec<KnownEntry>,
    targets: &'a [KnownEntry],
    /// Erased by this very batch.
    erased: Vec<Seq>,
    /// The edit or reaction that the entry about to be stored replaces.
    replaced: Vec<Seq>,
    annotations: &'a [(Seq, Annotations)],
    changed_annotations: BTreeMap<Seq, Option<Annotations>>,
    /// Rows of accounts of a room, as this batch has left them.
    members: BTreeMap<AccountId, RoomMember>,
    changed_members: BTreeMap<AccountId, RoomMember>,
    members_max: u32,
    encrypted_members_max: u32,
    now_ns: i64,
    replication: Option<Replication<'a>>,
    reports_unchanged: bool,
    /// The events that this batch has stored.
    events: Vec<EventRecord>,
}

/// What an allowed operation amounts to.
struct Allowed {
    kind: EntryKind,
    relations: Relations,
    refusal: Option<Refusal>,
    /// What it changes in a room.
    step: Option<Step>,
    /// The message that it erases, edits or reacts to.
    target: Option<Target>,
}

impl Allowed {
    fn of(kind: EntryKind, relations: Relations) -> Self {
        Self {
            kind,
            relations,
            refusal: None,
            step: None,
            target: None,
        }
    }
}

impl Judge<'_> {
    fn one(&mut self, known: &[KnownEntry], submission: &Arc<Submission>) -> Verdict {
        if let Some(replicated) = &submission.replicated {
            return self.merge(known, submission, replicated);
        }
        if let Some(entry) = find(known, submission).or_else(|| find(&self.fresh, submission)) {
            return Verdict::Known(entry.clone());
        }
        let allowed = self.rights(submission);
        let mut allowed = match allowed.and_then(|allowed| self.check_keys(submission).map(|()| allowed)) {
            Ok(allowed) => allowed,
            Err(refusal) => return self.refuse(submission, refusal),
        };
        if self.changes_nothing(submission.operation, &allowed) {
            // An event must still be written, because it may override a concurrent change in another data centre.
            if self.replication.is_none() && self.reports_unchanged {
                return self.refuse(submission, Refusal::Unchanged);
            }
            allowed.kind = EntryKind::Unannounced;
        }
        if let Some(replication) = self.replication {
            return self.originate(replication.data_center, submission, allowed);
        }
        let entry = self.entry(submission, &allowed, None);
        self.annotate(allowed.target, &entry);
        self.store(submission, allowed, entry)
    }

    /// Whether an allowed operation sets a state that already holds.
    fn changes_nothing(&self, operation: Operation, allowed: &Allowed) -> bool {
        use RoomOperation::{Ban, Block, Configure, Modify, Mute};
        match (operation, &allowed.step) {
            (Operation::AddFriend | Operation::RemoveFriend | Operation::BlockAccount, _) => {
                allowed.relations == self.state.relations && allowed.refusal.is_none()
            }
            (Operation::Room(Ban | Block | Configure | Modify | Mute), Some(step)) => {
                let is_stored = |row: &RoomMember| self.members.get(&row.account) == Some(row);
                step.room
                    .as_ref()
                    .is_none_or(|room| self.state.room.as_deref() == Some(room))
                    && step.member.as_ref().is_none_or(is_stored)
            }
            _ => false,
        }
    }

    fn rights(&self, submission: &Submission) -> Result<Allowed, Refusal> {
        let (sender, peer) = (&submission.sender, &submission.peer);
        let relations = self.state.relations;
        let on_target = |kind| {
            Ok(Allowed {
                target: self.target(submission)?,
                ..Allowed::of(kind, relations)
            })
        };
        let as_sender = |kind| self.may_send(submission).and_then(|()| on_target(kind));
        match submission.operation {
            Operation::Message | Operation::Application => {
                self.may_send(submission)?;
                let kind = match submission.operation {
                    Operation::Application => EntryKind::Application,
                    _ => EntryKind::Message,
                };
                Ok(Allowed::of(kind, relations))
            }
            // Who may speak for the system was decided before.
            Operation::System => Ok(Allowed::of(EntryKind::System, relations)),
            Operation::AddFriend => add_friend(relations, sender, peer),
            Operation::RemoveFriend => remove_friend(relations, (sender, peer), submission.vouched),
            Operation::BlockAccount => block_account(relations, (sender, peer), submission.vouched),
            // An author can always revoke its message. Others learn only that they may not write here.
            Operation::Revoke(_) => on_target(EntryKind::Revoke).or_else(|_| as_sender(EntryKind::Revoke)),
            Operation::Burn(_) => as_sender(EntryKind::Burn),
            Operation::Edit(_) => as_sender(EntryKind::Edit),
            Operation::React(_) => as_sender(EntryKind::Reaction),
            Operation::Delete(_) => on_target(EntryKind::Revoke),
            Operation::Encrypt | Operation::Grants => as_sender(EntryKind::Unannounced),
            Operation::Rekey => Ok(Allowed::of(EntryKind::Unannounced, relations)),
            Operation::Pin => self.may_send(submission).and_then(|()| self.pin(submission)),
            Operation::Room(operation @ RoomOperation::Pin) => self
                .in_room(operation, submission)
                .and_then(|_| self.pin(submission)),
            Operation::Room(operation) => self.in_room(operation, submission),
        }
    }

    fn pin(&self, submission: &Submission) -> Result<Allowed, Refusal> {
        let change = PinChange::from_body(&submission.body).ok_or(Refusal::Malformed)?;
        let mut row = self.row(&AccountId::system());
        row.pins.change(change, self.now_ns)?;
        Ok(self.with_pins(row, EntryKind::Unannounced))
    }

    fn with_pins(&self, row: RoomMember, kind: EntryKind) -> Allowed {
        let step = Step {
            member: Some(row),
            ..Step::of(kind)
        };
        Allowed {
            step: Some(step),
            ..Allowed::of(kind, self.state.relations)
        }
    }

    fn may_send(&self, submission: &Submission) -> Result<(), Refusal> {
        let (sender, peer) = (&submission.sender, &submission.peer);
        if submission.vouched {
            return may_send_as_vouched(&self.state, sender, peer);
        }
        may_send(self.state.relations, sender, peer)
    }

    fn in_room(&self, operation: RoomOperation, submission: &Submission) -> Result<Allowed, Refusal> {
        let is_encrypted = self.state.key_epoch != 0;
        let found = room::Found {
            room: self.state.room.as_ref(),
            members: &self.members,
            seq: self.state.head.next(),
            now_ns: self.now_ns,
            members_max: match is_encrypted {
                true => self.members_max.min(self.encrypted_members_max),
                false => self.members_max,
            },
            is_encrypted,
        };
        let step = room::judge(&found, operation, submission)?;
        Ok(Allowed {
            step: Some(step),
            target: self.target(submission)?,
            ..Allowed::of(EntryKind::Unannounced, self.state.relations)
        })
    }

    /// Returns the next entry.
    fn entry(&self, submission: &Submission, allowed: &Allowed, mid: Option<Mid>) -> Entry {
        let step = allowed.step.as_ref();
        let kind = step.map_or(allowed.kind, |step| step.kind);
        let local_ns = self.now_ns.max(self.state.last_timestamp_ns.saturating_add(1));
        Entry {
            seq: self.state.head.next(),
            mid,
            kind,
            key: submission.key,
            sender: submission.sender.clone(),
            sender_class: submission.sender_class,
            client_id: submission.client_id,
            timestamp_ns: mid.map_or(local_ns, Mid::timestamp_ns),
            audience: step.map(|step| step.audience.clone()).unwrap_or_default(),
            body: match (submission.operation, kind) {
                // How a room was changed is in the room; of the entry the place is enough.
                (Operation::Room(_) | Operation::AddFriend | Operation::Pin, EntryKind::Unannounced) => {
                    Bytes::new()
                }
                (operation, _) if operation.on_keys().is_some() => Bytes::new(),
                _ => submission.body.clone(),
            },
        }
    }

    fn store(&mut self, submission: &Submission, allowed: Allowed, entry: Entry) -> Verdict {
        let becomes_friends = allowed.relations.are_friends() && !self.state.relations.are_friends();
        self.update_key_epoch(submission, &allowed);
        let mut moves = None;
        if let Some(step) = allowed.step {
            moves = step.moves;
            if let Some(room) = step.room {
                self.state.room = Some(Arc::new(room));
            }
            if let Some(member) = step.member {
                let account = member.account.clone();
                self.members.insert(account.clone(), member.clone());
                self.changed_members.insert(account, member);
            }
            if let Some(room) = self.state.room.as_mut().filter(|_| entry.kind.is_quiet_in_room()) {
                Arc::make_mut(room).quiet.add(entry.seq);
            }
        }
        self.state.head = entry.seq;
        self.state.last_timestamp_ns = self.state.last_timestamp_ns.max(entry.timestamp_ns);
        self.state.relations = allowed.relations;
        self.changed = true;
        let erases = submission.operation.erases().and(allowed.target);
        let erases = erases.map(|target| target.seq);
        let replaced = std::mem::take(&mut self.replaced);
        self.erased.extend(&replaced);
        let erases_edits = erases.map_or(replaced, |seq| self.erase(seq));
        self.fresh.push(KnownEntry::of(&entry, submission.content_hash));
        Verdict::Store {
            entry: Arc::new(entry),
            refusal: allowed.refusal,
            becomes_friends,
            erases,
            erases_edits,
            moves,
        }
    }
}

/// The rules of adding a friend (specification of the wire, section 12, rtype 4).
fn add_friend(relations: Relations, sender: &AccountId, peer: &AccountId) -> Result<Allowed, Refusal> {
    if sender == peer {
        return Err(Refusal::OwnAccount);
    }
    let side = Side::of(sender, peer);
    let added = relations.with(side, Relation::Added);
    match relations.get(side.other()) {
        Relation::Blocked => Err(Refusal::Blocked),
        Relation::Added if relations.are_friends() => Ok(Allowed {
            refusal: Some(Refusal::AlreadyFriends),
            ..Allowed::of(EntryKind::FriendRepeated, relations)
        }),
        Relation::Added => Ok(Allowed::of(EntryKind::FriendAccepted, added)),
        Relation::None => Ok(Allowed::of(EntryKind::FriendRequest, added)),
    }
}

/// The rules of removing (section 12, rtype 6): both sides' friendship ends and the sender's own block; a block of the
/// other side stays, and nothing is told to somebody who has blocked the sender, or if the removal `is_silent`.
fn remove_friend(
    relations: Relations,
    (sender, peer): (&AccountId, &AccountId),
    is_silent: bool,
) -> Result<Allowed, Refusal> {
    if sender == peer || relations == Relations::default() {
        return Err(Refusal::NotRelated);
    }
    let side = Side::of(sender, peer);
    let removed = relations.with(side, Relation::None);
    Ok(match relations.get(side.other()) {
        Relation::Blocked => Allowed::of(EntryKind::Unannounced, removed),
        Relation::None if is_silent => Allowed::of(EntryKind::Unannounced, removed),
        Relation::None | Relation::Added => Allowed::of(
            EntryKind::FriendRemoved,
            removed.with(side.other(), Relation::None),
        ),
    })
}

/// The rules of blocking (section 12, rtype 7): friendship ends on both sides; only who had nothing to do with the
/// sender before is told, unless the block `is_silent`.
fn block_account(
    relations: Relations,
    (sender, peer): (&AccountId, &AccountId),
    is_silent: bool,
) -> Result<Allowed, Refusal> {
    if sender == peer {
        return Err(Refusal::OwnAccount);
    }
    let side = Side::of(sender, peer);
    let kind = if relations == Relations::default() && !is_silent {
        EntryKind::AccountBlocked
    } else {
        EntryKind::Unannounced
    };
    let other = match relations.get(side.other()) {
        Relation::Blocked => Relation::Blocked,
        Relation::None | Relation::Added => Relation::None,
    };
    let blocked = relations.with(side, Relation::Blocked).with(side.other(), other);
    Ok(Allowed::of(kind, blocked))
}

#[cfg(test)]
mod tests;
