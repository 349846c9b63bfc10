//! Queues what a commit changed for the tasks that react to it. An ordinary message queues nothing.

use super::Databases;
use std::sync::atomic::Ordering;
use tim_core::change::{Change, Outcome};
use tim_core::conversation::{
    ConversationBatch, ConversationOutcome, KnownEntry, Operation, RoomBody as _, RoomMute, RoomOperation,
    Submission, Verdict,
};
use tim_core::id::ConversationId;
use tim_wire::extension::message::ATTACHMENT;

/// The most affected accounts that are queued per conversation.
const AFFECTED_MAX: usize = 2_000;

fn retried(known: &KnownEntry) -> Outcome<'_> {
    Outcome {
        kind: known.kind,
        audience: &known.audience,
        moves: None,
        is_retry: true,
    }
}

/// Searches an encoded message for the key, which is cheaper than decoding it.
fn may_have_attachment(body: &[u8]) -> bool {
    let key = ATTACHMENT.as_bytes();
    body.windows(key.len()).any(|window| window == key)
}

impl Databases {
    /// Queues a `changed` event.
    pub fn queue_change(&self, conversation: ConversationId, change: Change) {
        let absorb = |queued: &mut Change| queued.absorb(change, AFFECTED_MAX);
        if self.changes.push(conversation, absorb) != Some(true) {
            self.changes_dropped.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Returns how many changes did not fit in the queue since the last call.
    pub fn take_dropped_changes(&self) -> u64 {
        self.changes_dropped.swap(0, Ordering::Relaxed)
    }

    pub(super) fn queue_committed(&self, batches: &[ConversationBatch], outcomes: &[ConversationOutcome]) {
        for (batch, outcome) in batches.iter().zip(outcomes) {
            let submissions = batch.submissions.iter();
            match outcome {
                ConversationOutcome::Done { verdicts, .. } => {
                    for (submission, verdict) in submissions.zip(verdicts) {
                        self.queue_verdict(submission, verdict);
                    }
                }
                // The attempt that stored these may have lost its response.
                ConversationOutcome::Conflict { known } => {
                    for (submission, known) in submissions.zip(known) {
                        if let Some(known) = known {
                            self.queue_stored(submission, retried(known));
                        }
                    }
                }
                ConversationOutcome::Fenced(_) => {}
            }
        }
    }

    fn queue_verdict(&self, submission: &Submission, verdict: &Verdict) {
        match verdict {
            Verdict::Store {
                entry, erases, moves, ..
            } => {
                if let Some(seq) = erases {
                    self.erasures.push((submission.conversation, *seq), |()| ());
                }
                if submission.operation == Operation::Room(RoomOperation::Cancel) {
                    self.cancellations.push(submission.conversation, |()| ());
                }
                if (submission.replicated.is_some() || submission.federated.is_some())
                    && entry.kind.is_message()
                    && may_have_attachment(&entry.body)
                {
                    self.attachment_arrivals
                        .push((submission.conversation, entry.seq), |()| ());
                }
                let outcome = Outcome {
                    kind: entry.kind,
                    audience: &entry.audience,
                    moves: moves.as_ref(),
                    is_retry: false,
                };
                self.queue_stored(submission, outcome);
                self.queue_loss(submission, entry.timestamp_ns, moves.is_some());
            }
            Verdict::Known(known) => self.queue_stored(submission, retried(known)),
            Verdict::Refuse(_) => {}
        }
    }

    /// Only a change's own data centre withdraws invitations, because a second withdrawal could undo a later
    /// invitation.
    fn queue_loss(&self, submission: &Submission, timestamp_ns: i64, has_moved: bool) {
        use RoomOperation::{Ban, Block, Kick, Leave, Modify, Mute};
        let is_barred = match submission.operation {
            _ if submission.replicated.is_some() || submission.federated.is_some() => return,
            Operation::Room(Ban) => true,
            Operation::Room(Mute) => {
                RoomMute::from_body(&submission.body).is_some_and(|mute| mute.until_ms > 0)
            }
            Operation::Room(Modify) => false,
            Operation::Room(Kick | Leave | Block) if has_moved => false,
            _ => return,
        };
        self.permission_losses.push(submission.conversation, |barred| {
            if is_barred && barred.len() < AFFECTED_MAX {
                barred.insert(submission.peer.clone(), timestamp_ns);
            }
        });
    }

    fn queue_stored(&self, submission: &Submission, outcome: Outcome<'_>) {
        if let Some(change) = Change::of(submission, outcome) {
            self.queue_change(submission.conversation, change);
        }
        if let Some(change) = Change::of_pins(submission) {
            let absorb = |queued: &mut Change| queued.absorb(change, AFFECTED_MAX);
            if self.pin_changes.push(submission.conversation, absorb) != Some(true) {
                self.changes_dropped.fetch_add(1, Ordering::Relaxed);
            }
        }
    }
}
