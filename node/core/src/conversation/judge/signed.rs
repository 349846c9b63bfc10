//! The steps of a decision in a conversation whose events are signed.
//!
//! An event's ID is the hash of its header. A local operation is therefore first *proposed*, which changes
//! nothing. The caller signs the proposal and merges it like a received event.

use std::sync::Arc;

use super::{Decider, find};
use crate::conversation::{
    ConversationState, EntryKind, EventHeader, EventRef, KnownEntry, Operation, Refusal, Replica, RoomMember,
    Submission, Unsolicited, Verdict,
};
use crate::id::{AccountId, DataCenterNumber};

/// An allowed local operation that has not been stored.
#[derive(Debug, Clone)]
pub struct Proposal {
    /// The header of its event.
    pub header: EventHeader,
    /// Reported to the sender although the event is stored.
    pub refusal: Option<Refusal>,
}

impl Decider<'_> {
    /// Returns the state after the earlier submissions of the batch.
    #[must_use]
    pub fn state(&self) -> &ConversationState {
        &self.state
    }

    /// Returns an account's row in the room, if it was loaded or has changed in this batch.
    #[must_use]
    pub fn member(&self, account: &AccountId) -> Option<&RoomMember> {
        self.members.get(account)
    }

    /// Returns whether an event is stored. Its `mid` must be among the [`Submission::event_lookups`].
    #[must_use]
    pub fn contains(&self, event: EventRef) -> bool {
        self.has(event)
    }

    /// Returns the entry that an earlier attempt of a local submission has stored.
    #[must_use]
    pub fn earlier_attempt(&self, submission: &Submission) -> Option<KnownEntry> {
        let entry = find(self.known, submission).or_else(|| find(&self.fresh, submission));
        entry.cloned()
    }

    /// Returns a silent event that follows the log and writes nothing.
    #[must_use]
    pub fn propose_silent(&self) -> Proposal {
        let origin = self
            .replication
            .map_or(DataCenterNumber(0), |own| own.data_center);
        let replica = self.state.replica.as_deref();
        Proposal {
            header: EventHeader {
                mid: self.next_mid(origin),
                deps: replica.map(Replica::dependencies).unwrap_or_default(),
                kind: EntryKind::Unannounced,
                audience: Vec::new(),
                target: None,
                writes: Vec::new(),
            },
            refusal: None,
        }
    }

    /// Authorises a local operation and returns its event.
    ///
    /// # Errors
    /// If the operation is not allowed. Pass the reason to [`Self::refuse`].
    pub fn propose(&self, submission: &Submission) -> Result<Proposal, Refusal> {
        let allowed = self.rights(submission)?;
        self.check_keys(submission)?;
        let replica = self.state.replica.clone();
        let replica = replica.unwrap_or_else(|| Arc::new(Replica::begin(&self.state)));
        let step = allowed.step.as_ref();
        Ok(Proposal {
            header: EventHeader {
                kind: step.map_or(allowed.kind, |step| step.kind),
                audience: step.map(|step| step.audience.clone()).unwrap_or_default(),
                target: allowed.target.map(|target| target.event),
                writes: self.writes_of(&replica.registers, submission, &allowed),
                ..self.propose_silent().header
            },
            refusal: allowed.refusal,
        })
    }

    /// Refuses a local submission. After a retry it raises the version, so that an earlier attempt cannot
    /// commit.
    pub fn refuse(&mut self, submission: &Submission, refusal: Refusal) -> Verdict {
        self.changed |= submission.attempt > 1;
        Verdict::Refuse(refusal)
    }

    /// Merges an admitted event, and marks the conversation as signed.
    pub fn merge_signed(&mut self, event: &Submission) -> Verdict {
        let Some(replicated) = &event.replicated else {
            return Verdict::Refuse(Refusal::Malformed);
        };
        let verdict = self.merge(self.known, event, replicated);
        if let (Verdict::Store { .. }, Some(replica)) = (&verdict, &mut self.state.replica) {
            let replica = Arc::make_mut(replica);
            replica.is_signed = true;
            if replica.parties.is_none() && !matches!(event.operation, Operation::Room(_)) {
                replica.parties = Some((event.sender.clone(), event.peer.clone()));
            }
        }
        verdict
    }

    /// Handles a stored erasure that found nothing at its target `message`, by erasing that message's stored
    /// twin instead.
    pub fn erase_twin(&mut self, erasure: &mut Verdict, message: &Submission) {
        let Verdict::Store {
            erases: erases @ None,
            erases_edits,
            ..
        } = erasure
        else {
            return;
        };
        let mut entries = self.known.iter().chain(&self.fresh);
        let twin = entries.find(|entry| entry.kind.is_message() && entry.is_resent_by(message));
        if let Some(seq) = twin.map(|twin| twin.seq).filter(|seq| !self.erased.contains(seq)) {
            *erases = Some(seq);
            *erases_edits = self.erase(seq);
        }
    }

    /// Sets [`Replica::unsolicited`], after an event has been merged.
    pub fn set_unsolicited(&mut self, count: Unsolicited) {
        if let Some(replica) = &mut self.state.replica {
            Arc::make_mut(replica).unsolicited = count;
        }
    }

    /// Merges the admitted event of a local submission. The entry keeps the submission's identity, by which
    /// lanes, echoes and retries find it.
    pub fn merge_own(&mut self, event: &Submission, local: &Submission, refusal: Option<Refusal>) -> Verdict {
        let mut verdict = self.merge_signed(event);
        if let Verdict::Store {
            entry, refusal: told, ..
        } = &mut verdict
        {
            let own = Arc::make_mut(entry);
            own.key = local.key;
            own.client_id = local.client_id;
            *told = refusal;
            self.fresh.pop();
            self.fresh.push(KnownEntry::of(own, local.content_hash));
        }
        verdict
    }
}
