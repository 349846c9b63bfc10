//! Read positions and preferences. Changes that arrive while a transaction runs share the next one.

use super::Databases;
use super::forward::forward;
use crate::health::requests;
use std::sync::Arc;
use tim_catalogue::{Report, storage};
use tim_core::conversation::{MemberState, MemberStateChange};
use tim_core::id::{AccountId, ConversationId, DataCenterNumber};
use tim_store::{MemberStateId, MemberStateOutcome, Priority, ReceiptPage, member_state};
use tokio::sync::oneshot;

/// The most changes in one transaction.
const CHANGES_PER_TRANSACTION: usize = super::SESSIONS_PER_QUERY_MAX;

/// A change that waits for its database.
#[derive(Debug)]
pub(super) struct MemberStateJob {
    change: (MemberStateId, MemberStateChange),
    reply: oneshot::Sender<Result<MemberStateOutcome, Report>>,
}

forward! {
pub fn member_states(ids: &[MemberStateId]) -> Vec<Option<MemberState>>
    => member_state::find_many, each(|id| &id.conversation.0[..]);
}

impl Databases {
    /// See [`tim_store::member_state::receipts`].
    #[crate::boxed]
    pub async fn receipts(
        &self,
        conversation: &ConversationId,
        after: Option<&AccountId>,
        limit: u32,
    ) -> Result<ReceiptPage, Report> {
        self.at(&conversation.0, false, |database, epoch| async move {
            Priority::Interactive
                .at_most(member_state::receipts(
                    &database,
                    epoch,
                    conversation,
                    after,
                    limit,
                ))
                .await
        })
        .await
    }

    /// Changes a member state and waits for the commit. The caller has authorised the change.
    pub async fn change_member_state(
        self: &Arc<Self>,
        id: MemberStateId,
        change: MemberStateChange,
    ) -> Result<MemberStateOutcome, Report> {
        if let Some(report) = self.write_error_of(&id.conversation) {
            return Err(report);
        }
        let (name, _) = self.place(&id.conversation.0);
        let (reply, outcome) = oneshot::channel();
        let job = MemberStateJob {
            change: (id, change),
            reply,
        };
        let databases = Arc::clone(self);
        let queue = Arc::clone(&self.queues(&name).member_states);
        queue.add(job, self.first_gather(), CHANGES_PER_TRANSACTION, move |jobs| {
            let databases = Arc::clone(&databases);
            async move { Priority::Cursor.scope(databases.commit_member_states(jobs)).await }
        });
        let stopped = || {
            Report::new(
                &storage::COMMIT_IN_DOUBT,
                "the node stopped during the transaction",
            )
        };
        let call = self.begin_call(&name);
        let result = outcome.await.unwrap_or_else(|_| Err(stopped()));
        call.end(result.is_ok());
        match &result {
            Ok(_) => requests::note_result(&name, None),
            Err(report) => requests::note_error(&name, report),
        }
        result
    }

    #[crate::boxed]
    async fn commit_member_states(&self, jobs: Vec<MemberStateJob>) {
        // Skipping abandoned requests bounds the queue by the number of callers that still wait.
        let awaited = jobs.into_iter().filter(|job| !job.reply.is_closed());
        let (changes, replies): (Vec<_>, Vec<_>) = awaited.map(|job| (job.change, job.reply)).unzip();
        let now_ms = crate::clock::wall_ms();
        let result = self
            .of_each(
                &changes,
                |(id, _)| &id.conversation.0[..],
                |database, changes| async move { member_state::change(&database, &changes, now_ms).await },
            )
            .await;
        for (index, reply) in replies.into_iter().enumerate() {
            let outcome = result.as_ref().map(|outcomes| outcomes[index]);
            drop(reply.send(outcome.map_err(Report::clone)));
        }
    }

    /// Merges member states from another data centre.
    #[crate::boxed]
    pub async fn merge_member_states(
        &self,
        from: DataCenterNumber,
        states: &[(MemberStateId, MemberState)],
    ) -> Result<Vec<MemberStateOutcome>, Report> {
        self.of_each(
            states,
            |(id, _)| &id.conversation.0[..],
            |database, states| async move { member_state::merge(&database, from, &states).await },
        )
        .await
    }
}
