//! Operations on a stored message: finding it, checking who may change it, and updating its annotations.

use super::{Allowed, Decider};
use crate::conversation::room::Step;
use crate::conversation::{
    Annotations, Audience, Entry, EntryKind, EventRef, KnownEntry, KnownEvent, MAX_EDITS,
    MAX_LISTED_REACTIONS, MAX_REACTIONS, Operation, Refusal, RoomOperation, Submission,
};
use crate::id::{AccountId, Mid, Seq};

/// The message that an operation erases, edits or reacts to.
#[derive(Debug, Clone, Copy)]
pub(super) struct Target {
    /// Its identity in every data centre.
    pub(super) event: EventRef,
    /// The `seq` of the entry that holds its content.
    pub(super) seq: Seq,
}

impl Decider<'_> {
    /// Returns the target of a local operation, if it has one. Fails unless the sender may do this to that
    /// message.
    pub(super) fn target(&self, submission: &Submission) -> Result<Option<Target>, Refusal> {
        let operation = submission.operation;
        let sender = &submission.sender;
        let Some(mid) = operation.target() else {
            return Ok(None);
        };
        let is_deletion = matches!(
            operation,
            Operation::Delete(_) | Operation::Room(RoomOperation::Delete(_))
        );
        let is_inherited = |message: &KnownEntry| !is_deletion && self.predates(sender, message.seq);
        // A room's new member may read what preceded it. In a direct conversation, that is another account's
        // history.
        let found = self.find_message(submission, mid);
        let found = found.filter(|(_, message)| self.state.room.is_some() || !is_inherited(message));
        let is_own =
            found.is_some_and(|(_, message)| self.is_own(submission, message, is_inherited(message)));
        let is_member = || {
            self.members
                .get(sender)
                .is_some_and(|row| row.standing.is_member())
        };
        if matches!(operation, Operation::Room(RoomOperation::Revoke(_))) && !is_own && !is_member() {
            return Err(Refusal::NotAMember);
        }
        let (event, message) = found.ok_or(Refusal::NoSuchMessage)?;
        let author = &message.sender;
        let seq = message.seq;
        let require = |holds: bool, refusal| holds.then_some(()).ok_or(refusal);
        // Every member receives edits and reactions, so a message for one of them can only be deleted.
        if !message.audience.is_empty() && !is_deletion {
            let knows_it = is_own || message.audience.contains(sender);
            return Err(if knows_it {
                Refusal::NotAllowed
            } else {
                Refusal::NoSuchMessage
            });
        }
        match operation {
            Operation::React(_) | Operation::Room(RoomOperation::React(_)) => {
                require(self.is_visible(sender, seq), Refusal::NoSuchMessage)?;
                let is_full = self.annotations_of(seq).is_some_and(|known| {
                    known.reaction_count() >= self.reactions_max() && !known.reactions.contains_key(sender)
                });
                require(!is_full, Refusal::TooManyAnnotations)?;
            }
            Operation::Edit(_) | Operation::Room(RoomOperation::Edit(_)) => {
                require(is_own || self.is_visible(sender, seq), Refusal::NoSuchMessage)?;
                require(is_own, Refusal::NotTheirs)?;
                let edits = self.annotations_of(seq).map_or(0, |known| known.edits.len());
                require(edits < MAX_EDITS, Refusal::TooManyAnnotations)?;
            }
            Operation::Room(RoomOperation::Revoke(_)) => {
                let room = self.state.room.as_ref();
                let outranks =
                    !author.is_reserved() && room.is_some_and(|room| room.rank(sender) > room.rank(author));
                require(
                    is_own || outranks || self.is_visible(sender, seq),
                    Refusal::NoSuchMessage,
                )?;
                require(is_own || outranks, Refusal::NotTheirs)?;
            }
            Operation::Room(RoomOperation::Unreact(_)) => {
                let known = self.annotations_of(seq);
                require(
                    known.is_some_and(|known| known.reactions.contains_key(sender)),
                    Refusal::Unchanged,
                )?;
            }
            Operation::Burn(_) => require(*author == submission.peer, Refusal::NotTheirs)?,
            _ => require(is_own, Refusal::NotTheirs)?,
        }
        Ok(Some(Target { event, seq }))
    }

    fn is_own(&self, submission: &Submission, message: &KnownEntry, is_inherited: bool) -> bool {
        let sender = &submission.sender;
        let is_revoke = matches!(submission.operation, Operation::Room(RoomOperation::Revoke(_)));
        let is_excluded = if is_revoke && submission.vouched {
            // A watcher's node has ruled out an earlier owner of the ID. What a former member sent as one
            // stays frozen.
            let row = self.members.get(sender);
            row.is_some_and(|row| !row.standing.is_member() && row.windows.contains(message.seq))
        } else {
            is_inherited
        };
        message.sender == *sender && !is_excluded
    }

    fn reactions_max(&self) -> usize {
        if self.counts_reactions && self.state.key_epoch == 0 {
            MAX_REACTIONS
        } else {
            MAX_LISTED_REACTIONS
        }
    }

    /// Allows a reaction that [removes](crate::id::MessageKey::removing) its sender's present one. It needs
    /// no permission to send and no key epoch.
    pub(super) fn own_removal(&self, submission: &Submission) -> Option<Allowed> {
        let (mid, kind, step) = match (submission.operation, &self.state.room) {
            (Operation::React(mid), None) => (mid, EntryKind::Reaction, None),
            (Operation::Room(RoomOperation::React(mid)), Some(room)) if !room.cancelled => (
                mid,
                EntryKind::RoomReaction,
                Some(Step::of(EntryKind::RoomReaction)),
            ),
            _ => return None,
        };
        let (event, message) = self.find_message(submission, mid)?;
        let sender = &submission.sender;
        let seq = message.seq;
        let present = self.annotations_of(seq)?.reactions.get(sender)?;
        let is_inherited = present.seq.is_some_and(|place| self.predates(sender, place));
        (submission.key.removes(present.mid) && !is_inherited).then(|| Allowed {
            step,
            target: Some(Target { event, seq }),
            ..Allowed::of(kind, self.state.relations)
        })
    }

    fn find_message(&self, submission: &Submission, mid: Mid) -> Option<(EventRef, &KnownEntry)> {
        let operation = submission.operation;
        let kind = match operation {
            Operation::Room(_) => EntryKind::RoomMessage,
            _ => EntryKind::Message,
        };
        let mut events = self.known_events().filter(|known| known.event.mid == mid);
        let event = match submission.federated {
            Some(_) => self.choose_message(submission, events),
            // A data centre that was restored from a backup may have used a `mid` twice.
            None => events.next().filter(|first| events.all(|other| other == *first)),
        };
        let is_target = |entry: &&KnownEntry| match event {
            Some(event) => entry.seq == event.content,
            None => entry.mid.is_none() && Some(entry.seq) == mid.as_seq(),
        };
        // A local message is not erased before its sender has been acknowledged.
        let fresh = self.fresh.iter().filter(|_| operation.erases().is_none());
        let message = self.targets.iter().chain(fresh).find(is_target)?;
        let id = event.map_or(message.key, |known| known.event.id);
        (message.kind == kind && !self.erased.contains(&message.seq))
            .then_some((EventRef { mid, id }, message))
    }

    /// Picks among messages with the same `mid`, which another cluster can reuse. Prefers the author that the
    /// operation implies, and then the first message to arrive.
    fn choose_message(
        &self,
        submission: &Submission,
        events: impl Iterator<Item = KnownEvent>,
    ) -> Option<KnownEvent> {
        let author = match submission.operation {
            Operation::Burn(_) => Some(&submission.peer),
            Operation::React(_) | Operation::Room(RoomOperation::React(_)) => None,
            _ => Some(&submission.sender),
        };
        let messages = events.filter_map(|event| {
            let mut entries = self.targets.iter().chain(&self.fresh);
            let entry = entries.find(|entry| entry.seq == event.content)?;
            let is_live = entry.kind.is_message() && !self.erased.contains(&entry.seq);
            is_live.then_some((Some(&entry.sender) != author, event))
        });
        let best = messages.min_by_key(|(has_other_author, event)| (*has_other_author, event.content));
        best.map(|(_, event)| event)
    }

    /// Returns whether an entry is certainly older than the account's participation in the conversation. If
    /// such an entry names the account's ID, it belongs to a deleted account that had the same ID.
    pub(super) fn predates(&self, account: &AccountId, seq: Seq) -> bool {
        // The backend takes part in no conversation, and its ID has had no other owner.
        if account.is_reserved() {
            return false;
        }
        let windows = self.members.get(account).map(|row| &row.windows);
        match (&self.state.room, &self.state.replica) {
            (None, _) => windows.is_some_and(|windows| seq <= windows.floor()),
            (Some(_), None) => windows.is_none_or(|windows| windows.begin_after(seq)),
            // A concurrent message can lie outside its author's windows. Replicating clusters never free an
            // ID.
            (Some(_), Some(_)) => false,
        }
    }

    fn is_visible(&self, account: &AccountId, seq: Seq) -> bool {
        let Some(room) = &self.state.room else {
            return true;
        };
        match self.members.get(account) {
            Some(row) => room.shows(row, seq),
            None => room.audience() != Audience::None,
        }
    }

    /// Returns a message's annotations, including the changes of this batch.
    fn annotations_of(&self, seq: Seq) -> Option<&Annotations> {
        match self.changed_annotations.get(&seq) {
            Some(changed) => changed.as_ref(),
            None => self.stored_annotations(seq),
        }
    }

    fn stored_annotations(&self, seq: Seq) -> Option<&Annotations> {
        let mut rows = self.annotations.iter();
        rows.find(|(place, _)| *place == seq).map(|(_, row)| row)
    }

    /// Records `entry` in its target's annotations, if it is an edit or a reaction. Storing it then erases
    /// the one that it replaces.
    pub(super) fn annotate(&mut self, target: Option<Target>, entry: &Entry) {
        let Some(Target { seq, .. }) = target.filter(|_| entry.kind.is_extension()) else {
            return;
        };
        let changed = self.changed_annotations.remove(&seq).flatten();
        let known = changed.or_else(|| self.stored_annotations(seq).cloned());
        let mut annotations = known.unwrap_or_default();
        let replaced = match entry.kind {
            EntryKind::Edit | EntryKind::RoomEdit => annotations.edit(entry),
            _ => annotations.react(entry),
        };
        self.replaced.extend(replaced);
        self.changed_annotations.insert(seq, Some(annotations));
    }

    /// Erases a message with its annotations, and returns the `seq`s of its edits and reactions.
    pub(super) fn erase(&mut self, seq: Seq) -> Vec<Seq> {
        let edits = self.annotations_of(seq).map(Annotations::places);
        let edits = edits.unwrap_or_default();
        self.changed_annotations.remove(&seq);
        if self.stored_annotations(seq).is_some() {
            self.changed_annotations.insert(seq, None);
        }
        self.erased.push(seq);
        self.erased.extend(&edits);
        edits
    }
}
