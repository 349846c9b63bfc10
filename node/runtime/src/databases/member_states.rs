//! Read positions and preferences.

use super::Databases;
use super::forward::{MAP_ATTEMPTS, forward, wait_for_map};
use crate::health::requests;
use std::sync::Arc;
use tim_catalogue::{Report, storage};
use tim_core::conversation::{MemberState, MemberStateChange};
use tim_core::id::{AccountId, ConversationId, DataCenterNumber, DatabaseName, Epoch};
use tim_core::placement;
use tim_store::{
    Admitted, MemberStateId, MemberStateOutcome, Priority, ReceiptPage, StoreError, member_state,
};
use tokio::sync::oneshot;

/// A change that waits for its database.
#[derive(Debug)]
pub(super) struct MemberStateJob {
    pub(super) change: ((MemberStateId, MemberStateChange), Epoch),
    pub(super) reply: oneshot::Sender<Result<Admitted<MemberStateOutcome>, Report>>,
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
        let mut attempts = 0;
        loop {
            let (database, epoch) = self.place(&id.conversation.0);
            let attempt = self.commit_member_state(&database, ((id.clone(), change), epoch));
            let refused = match attempt.await? {
                Ok(outcome) => return Ok(outcome),
                Err(refused) => refused,
            };
            self.need_map.notify_one();
            attempts += 1;
            if attempts >= MAP_ATTEMPTS {
                let slot = placement::slot(&id.conversation.0);
                let error = StoreError::FenceRefused {
                    database,
                    slot,
                    refused,
                };
                return Err(error.report());
            }
            wait_for_map().await;
        }
    }

    async fn commit_member_state(
        self: &Arc<Self>,
        name: &DatabaseName,
        change: ((MemberStateId, MemberStateChange), Epoch),
    ) -> Result<Admitted<MemberStateOutcome>, Report> {
        let (reply, outcome) = oneshot::channel();
        self.queue_positions(name, |lanes| {
            lanes
                .states
                .push(MemberStateJob { change, reply }, || self.first_gather())
        });
        let stopped = || {
            Report::new(
                &storage::COMMIT_IN_DOUBT,
                "the node stopped during the transaction",
            )
        };
        let call = self.begin_call(name);
        let result = outcome.await.unwrap_or_else(|_| Err(stopped()));
        call.end(result.is_ok());
        match &result {
            Ok(_) => requests::note_result(name, None),
            Err(report) => requests::note_error(name, report),
        }
        result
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
