//! Decides a batch: detects duplicates, checks permissions, and then assigns sequence numbers.

mod keys;
mod mandates;
mod merge;
mod signed;
mod slow_mode;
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
use crate::id::{AccountId, ContentHash, Mid, Seq};
pub use signed::Proposal;
pub use slow_mode::RecentWrites;
use target::Target;

/// The writes that a transaction must make for one conversation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Decision {
    /// The version is the expected one.
    Apply {
        /// One per submission, in order.
        verdicts: Vec<Verdict>,
        /// The conversation's new row.
        state: ConversationState,
        /// The room member rows that have changed.
        members: Vec<RoomMember>,
        /// The events among the new entries, in order; none without replication.
        events: Vec<EventRecord>,
        /// The annotations that have changed, by the `seq` of their message. `None` deletes the row.
        annotations: Vec<(Seq, Option<Annotations>)>,
        /// Whether there is anything to write. The version was raised if and only if this is set.
        changed: bool,
    },
    /// The version is not the expected one, so nothing is written. Entries that are already stored are
    /// reported, so that an unknown outcome can be resolved.
    Conflict {
        /// For each submission, the stored entry if there is one.
        known: Vec<Option<KnownEntry>>,
    },
}

/// The rows that were read under a conversation's lock.
#[derive(Debug, Clone, Copy, Default)]
pub struct Found<'a> {
    /// The stored entries that the submissions may duplicate.
    pub known: &'a [KnownEntry],
    /// The entries that submissions erase, edit or react to.
    pub targets: &'a [KnownEntry],
    /// The annotations of the targets; those without a row are left out.
    pub annotations: &'a [(Seq, Annotations)],
    /// Whether the store can count reactions instead of listing them, which allows more.
    pub counts_reactions: bool,
    /// The rows of the accounts that submissions to a room concern; those without a row are left out.
    pub members: &'a [RoomMember],
    /// Set if the cluster replicates to other data centres.
    pub replication: Option<Replication<'a>>,
}

/// Decides a batch against the locked state of its conversation. `now_ns` is the wall clock in Unix
/// nanoseconds.
///
/// Each submission is first checked for a duplicate (by key, then by client ID and content), then authorised,
/// and only then numbered. Refusing a retry (`attempt` > 1) raises the version: the earlier attempt may still
/// be in flight, and must not commit after the refusal has been reported.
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
    mut step: impl FnMut(&mut Decider<'_>, &Arc<Submission>) -> Verdict,
) -> Decision {
    let known = found.known;
    if state.version != batch.expected_version && !batch.is_claim() {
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
    let mut judge = Decider {
        state: state.clone(),
        // A claim creates no row.
        changed: batch.is_claim() && state.version.0 > 0,
        known,
        fresh: Vec::new(),
        targets: found.targets,
        erased: Vec::new(),
        replaced: Vec::new(),
        annotations: found.annotations,
        counts_reactions: found.counts_reactions,
        changed_annotations: BTreeMap::new(),
        members: rows_by_account(found.members),
        changed_members: BTreeMap::new(),
        members_max: batch.room_members_max,
        encrypted_members_max: batch.encrypted_members_max,
        last_sent_ns: &batch.last_sent_ns,
        now_ns,
        replication: found.replication,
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

/// A revocation can share a batch with an edit of its message or, from another data centre, with the message
/// itself.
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

/// Checks that `sender` may send to `peer` in their direct conversation.
///
/// # Errors
/// [`Refusal::NotFriends`].
pub fn may_send(relations: Relations, sender: &AccountId, peer: &AccountId) -> Result<(), Refusal> {
    if sender != peer && relations.are_friends() {
        Ok(())
    } else {
        Err(Refusal::NotFriends)
    }
}

/// Applies [`may_send`] to a conversation's state, for messages that are relayed without being stored (tim
/// odType 5).
///
/// # Errors
/// [`Refusal::NotFriends`].
pub fn may_send_between(
    state: &ConversationState,
    sender: &AccountId,
    peer: &AccountId,
) -> Result<(), Refusal> {
    may_send(state.relations, sender, peer)
}

/// Checks a message that is pre-authorised by a shared room or a messaging policy. It needs no friendship,
/// but a block still applies.
///
/// # Errors
/// [`Refusal::Blocked`].
pub fn may_send_preauthorised(
    state: &ConversationState,
    sender: &AccountId,
    peer: &AccountId,
) -> Result<(), Refusal> {
    match state.relations.get(Side::of(peer, sender)) {
        Relation::Blocked => Err(Refusal::Blocked),
        Relation::None | Relation::Added => Ok(()),
    }
}

/// Returns the stored entry that a submission duplicates: by key, or else by client ID and content.
fn find<'a>(known: &'a [KnownEntry], submission: &Submission) -> Option<&'a KnownEntry> {
    known
        .iter()
        .find(|entry| entry.key == submission.key)
        .or_else(|| known.iter().find(|entry| entry.is_resent_by(submission)))
}

/// A batch that is being decided.
#[derive(Debug)]
pub struct Decider<'a> {
    state: ConversationState,
    changed: bool,
    known: &'a [KnownEntry],
    /// Entries stored by this batch, which may contain two attempts of one message.
    fresh: Vec<KnownEntry>,
    targets: &'a [KnownEntry],
    /// Entries erased by this batch.
    erased: Vec<Seq>,
    /// The edit or reaction that the entry about to be stored replaces.
    replaced: Vec<Seq>,
    annotations: &'a [(Seq, Annotations)],
    counts_reactions: bool,
    changed_annotations: BTreeMap<Seq, Option<Annotations>>,
    /// Room member rows, including the changes of this batch.
    members: BTreeMap<AccountId, RoomMember>,
    changed_members: BTreeMap<AccountId, RoomMember>,
    members_max: u32,
    encrypted_members_max: u32,
    last_sent_ns: &'a BTreeMap<AccountId, RecentWrites>,
    now_ns: i64,
    replication: Option<Replication<'a>>,
    /// The events that this batch has stored.
    events: Vec<EventRecord>,
}

/// The effects of an allowed operation.
struct Allowed {
    kind: EntryKind,
    relations: Relations,
    refusal: Option<Refusal>,
    /// The change to the room.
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

impl Decider<'_> {
    fn one(&mut self, known: &[KnownEntry], submission: &Arc<Submission>) -> Verdict {
        if let Some(replicated) = &submission.replicated {
            return self.merge(known, submission, replicated);
        }
        let earlier = find(known, submission).or_else(|| find(&self.fresh, submission));
        if let Some(entry) = earlier.or_else(|| self.find_by_id(submission)) {
            return Verdict::Known(entry.clone());
        }
        let allowed = self.rights(submission);
        let mut allowed = match allowed.and_then(|allowed| self.check_keys(submission).map(|()| allowed)) {
            Ok(allowed) => allowed,
            Err(refusal) => return self.refuse(submission, refusal),
        };
        if let Err(refusal) = self.check_slow_mode(submission) {
            return self.refuse(submission, refusal);
        }
        if self.changes_nothing(submission.operation, &allowed) {
            // An event must still be written, because it may override a concurrent change in another data
            // centre.
            if self.replication.is_none() {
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

    /// Returns the message that was sent by REST with a submission's client ID. The echo holds its content,
    /// so one by an earlier account with the sender's ID does not count.
    fn find_by_id(&self, submission: &Submission) -> Option<&KnownEntry> {
        self.known.iter().chain(&self.fresh).find(|entry| {
            entry.content_hash == ContentHash::ANY
                && (entry.client_id, &entry.sender) == (submission.client_id, &submission.sender)
                && submission.repeats_any_content()
                && !self.predates(&entry.sender, entry.seq)
        })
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
        if let Some(allowed) = self.own_removal(submission) {
            return Ok(allowed);
        }
        let sender = &submission.sender;
        let peer = &submission.peer;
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
            // The caller has already authorised system messages.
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
            // Either account can always unpin, so that the other cannot keep its messages on display.
            Operation::Pin => match PinChange::from_body(&submission.body) {
                Some(change) if !change.pinned => self.pin(submission),
                _ => self.may_send(submission).and_then(|()| self.pin(submission)),
            },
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
        let sender = &submission.sender;
        let peer = &submission.peer;
        if submission.vouched {
            return may_send_preauthorised(&self.state, sender, peer);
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
            members_max: if is_encrypted {
                self.members_max.min(self.encrypted_members_max)
            } else {
                self.members_max
            },
            is_encrypted,
        };
        let step = room::judge(&found, operation, submission)?;
        // Another data centre may run a version that would show the message to every member.
        if step.kind.is_message() && !step.audience.is_empty() && self.replication.is_some() {
            return Err(Refusal::NotAllowed);
        }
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
                // The room's row holds the change, so the entry needs only its `seq`.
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
        if let Some(mut step) = allowed.step {
            self.update_mandates(&mut step, submission, &entry);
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

/// Decides a friend request (rtype 4 in `docs/protocols/wire.md#direct-messages-and-friends`).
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

/// Decides a friend removal (rtype 6). It ends the friendship on both sides and lifts the sender's block;
/// the peer's block stays. The peer gets no notice if it has blocked the sender, or if `is_silent` is set and
/// the peer had not added the sender.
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

/// Decides a block (rtype 7). It ends the friendship on both sides. The peer gets a notice only if the
/// accounts had no relation before and `is_silent` is not set.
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
