//! The storage operations of homes: loading conversation versions, and the group commit.

use super::Databases;
use super::health::Evidence;
use tim_catalogue::Cause;
use tim_core::conversation::{
    BatchResult, ConversationBatch, ConversationOutcome, MemberCursor, Operation, Verdict,
};
use tim_core::home::Load;
use tim_core::id::{ConversationId, DatabaseName, Epoch, Seq, Version};
use tim_store::{AppendTime, StoreError, append, batch_result, load};

/// A friend request that creates its conversation finds no cursors, which to a home means that they are
/// unknown. An explicit one saves the recipient's sessions from reading their position and the notice again.
fn add_first_cursor(batch: &ConversationBatch, outcome: &mut ConversationOutcome) {
    if let (ConversationOutcome::Done { cursors, .. }, [first, ..]) = (outcome, &batch.submissions[..])
        && batch.expected_version == Version(0)
        && first.operation == Operation::AddFriend
        && cursors.is_empty()
    {
        cursors.push(MemberCursor {
            account: first.sender.clone(),
            class: first.sender_class,
            cursor: Seq(0),
        });
    }
}

fn has_stored(outcome: &ConversationOutcome) -> bool {
    let is_stored = |verdict: &Verdict| matches!(verdict, Verdict::Store { .. });
    matches!(outcome, ConversationOutcome::Done { verdicts, .. } if verdicts.iter().any(is_stored))
}

impl Databases {
    /// Records the outcome of a group commit in the database's health.
    fn note_append(&self, name: &DatabaseName, result: &Result<Vec<ConversationOutcome>, StoreError>) {
        self.note(name, result, true);
        match result {
            Ok(outcomes) if outcomes.iter().any(has_stored) => self.health.stored_message(name),
            Err(error @ StoreError::DiskFull { .. }) => {
                self.record_failure(name, error.report(), Evidence::NoSpaceForMessages);
            }
            Err(
                StoreError::Engine { .. } | StoreError::CommitInDoubt { .. } | StoreError::Contention { .. },
            ) => self.health.rejected_message(name),
            _ => {}
        }
    }

    /// Loads the versions of conversations. Returns `None` if the database fails.
    #[crate::boxed]
    pub async fn load(
        &self,
        name: &DatabaseName,
        conversations: Vec<(ConversationId, Epoch)>,
    ) -> Option<Vec<Load>> {
        self.registry
            .watch_batch("openConversation", self.read_versions(name, conversations))
            .await
    }

    #[crate::boxed]
    async fn read_versions(
        &self,
        name: &DatabaseName,
        conversations: Vec<(ConversationId, Epoch)>,
    ) -> Option<Vec<Load>> {
        let database = self.store.database(name).ok()?;
        let result = self
            .timed(name, load::open_conversations(&database, &conversations))
            .await;
        self.note(name, &result, false);
        let mut loads = Vec::with_capacity(conversations.len());
        for ((conversation, epoch), state) in conversations.iter().zip(result.ok()?) {
            loads.push(match state {
                Err(refusal) => Load::Fenced(refusal),
                Ok(state) => match state.room {
                    None => Load::Version(state.version),
                    // Read after the version, so a join or leave in between makes the first commit conflict.
                    Some(room) => Load::Room {
                        version: state.version,
                        members: self.members_for_home(&database, conversation, *epoch).await?,
                        members_since: room.members_since,
                    },
                },
            });
        }
        Some(loads)
    }

    /// Commits one batch of a home. Also returns the cause of a failure.
    pub async fn run_batch(
        &self,
        name: &DatabaseName,
        conversations: Vec<ConversationBatch>,
    ) -> (BatchResult, Option<&'static Cause>) {
        let database = match self.store.database(name) {
            Ok(database) => database,
            Err(error) => return (BatchResult::Failed, Some(error.cause())),
        };
        let now = AppendTime {
            wall_ns: crate::clock::wall_ns(),
            event_ns: self.event_clock.now_ns(),
        };
        let commit = async {
            let result = self
                .timed(name, append::commit_at(&database, &conversations, now))
                .await;
            self.note_append(name, &result);
            result
        };
        let mut result = self.registry.watch_batch("commit", commit).await;
        let cause = result.as_ref().err().map(StoreError::cause);
        // A retry would keep the senders waiting until an administrator frees space.
        if matches!(result, Err(StoreError::DiskFull { .. })) {
            let refused = append::refuse_for_full_disk(&database, &conversations).await;
            return (batch_result(refused), cause);
        }
        let fenced = |outcome: &ConversationOutcome| matches!(outcome, ConversationOutcome::Fenced(_));
        if result.as_ref().is_ok_and(|outcomes| outcomes.iter().any(fenced)) {
            // The range has moved or is closing. The refresh loads the new map, or aborts a stalled cutover.
            self.need_map.notify_one();
        }
        if let Ok(outcomes) = &mut result {
            for (batch, outcome) in conversations.iter().zip(&mut *outcomes) {
                add_first_cursor(batch, outcome);
            }
            self.queue_committed(&conversations, outcomes);
            let mut submissions = conversations.iter().flat_map(|batch| &batch.submissions);
            if submissions.any(|submission| submission.federated.is_some()) {
                self.owed_to_router.send_replace(());
            }
        }
        (batch_result(result), cause)
    }
}
