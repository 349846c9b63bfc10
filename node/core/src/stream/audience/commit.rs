//! What the nodes with watchers learn of a commit.

use std::sync::Arc;

use crate::conversation::{
    Audience, ConversationBatch, ConversationOutcome, Entry, EntryKind, Operation, Redeclaration, RoomBody,
    RoomMove, RoomOperation, Submission, Verdict,
};
use crate::id::{AccountId, ConversationId, Version};
use crate::stream::FRAME_OVERHEAD_BYTES;

/// A larger commit is not sent, so the watchers read its messages from history.
const BYTES_MAX: usize = 4 << 20;

/// One transaction of a room.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Commit {
    pub conversation: ConversationId,
    /// The conversation's version after it.
    pub version: Version,
    /// The entries that every member receives.
    pub entries: Vec<Arc<Entry>>,
    /// The accounts that have joined, left or been banned.
    pub concerned: Vec<AccountId>,
    pub changes_room: bool,
    pub changes_pins: bool,
    pub ends_audience: bool,
}

impl Commit {
    /// Returns a commit that only raises the version.
    #[must_use]
    pub fn empty(conversation: ConversationId, version: Version) -> Self {
        Self {
            conversation,
            version,
            entries: Vec::new(),
            concerned: Vec::new(),
            changes_room: false,
            changes_pins: false,
            ends_audience: false,
        }
    }

    /// Returns `None` if the batch has written nothing, or is too large to send.
    #[must_use]
    pub fn of(batch: &ConversationBatch, outcome: &ConversationOutcome) -> Option<Self> {
        let ConversationOutcome::Done {
            verdicts, version, ..
        } = outcome
        else {
            return None;
        };
        if *version == batch.expected_version {
            return None;
        }
        let mut commit = Self::empty(batch.conversation, *version);
        for (submission, verdict) in batch.submissions.iter().zip(verdicts) {
            if let Verdict::Store { entry, moves, .. } = verdict {
                commit.add(submission, entry, moves.as_ref());
            }
        }
        if commit.content_bytes() > BYTES_MAX {
            return None;
        }
        Some(commit)
    }

    fn add(&mut self, submission: &Submission, entry: &Arc<Entry>, moves: Option<&RoomMove>) {
        use EntryKind::{RoomApplication, RoomEdit, RoomMessage, RoomReaction, RoomRevoke};
        let is_content = matches!(
            entry.kind,
            RoomMessage | RoomApplication | RoomEdit | RoomReaction | RoomRevoke
        );
        if is_content && entry.is_for_all() {
            self.entries.push(Arc::clone(entry));
        }
        if let Some(RoomMove::Joined(account) | RoomMove::Left(account)) = moves {
            self.concerned.push(account.clone());
        }
        match submission.operation {
            Operation::Room(RoomOperation::Ban) => self.concerned.push(submission.peer.clone()),
            Operation::Room(RoomOperation::Pin) => self.changes_pins = true,
            Operation::Room(RoomOperation::Cancel) => self.ends_audience = true,
            Operation::Room(RoomOperation::Configure) => self.changes_room = true,
            Operation::Room(RoomOperation::Modify) => {
                self.changes_room = true;
                // A read of the room would come too late for the next message, which is private.
                let declared = Redeclaration::from_body(&submission.body);
                self.ends_audience |= declared.is_some_and(|given| given.audience == Some(Audience::None));
            }
            _ => {}
        }
    }

    /// Returns the size that counts against queue limits.
    #[must_use]
    pub fn content_bytes(&self) -> usize {
        let bodies: usize = self.entries.iter().map(|entry| entry.body.len()).sum();
        bodies + (1 + self.entries.len() + self.concerned.len()) * FRAME_OVERHEAD_BYTES
    }
}
