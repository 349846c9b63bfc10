//! Finds the withdrawals and erasures in a decision, for the withdrawal log.

use tim_core::conversation::{
    Annotations, ConversationBatch, ConversationState, Decision, Operation, RoomMember, RoomOperation,
    Verdict,
};
use tim_core::id::{AccountId, Seq};
use tim_core::withdrawal::{ConversationWithdrawal, ReplicatedWithdrawal};

use super::load::Target;
use crate::sql::withdrawal::Withdrawal;

/// `before` has the state and the member rows that the decision has read.
pub(super) fn of(
    batch: &ConversationBatch,
    before: (Option<&ConversationState>, &[RoomMember]),
    targets: &[Target],
    decision: &Decision,
) -> Option<Withdrawal> {
    let Decision::Apply {
        verdicts,
        state,
        members,
        events,
        annotations,
        changed: true,
    } = decision
    else {
        return None;
    };
    let mut parties = batch.submissions.iter().map(|one| [&one.sender, &one.peer]);
    let parties = parties.find(|both| !both.iter().any(|account| account.is_reserved()));
    let id = (batch.conversation, parties);
    let mut record = ConversationWithdrawal::between(id, before, (state, members));
    let target = |seq: Seq| targets.iter().find(|target| target.known.seq == seq);
    for verdict in verdicts {
        if let Verdict::Store {
            erases: Some(seq), ..
        } = verdict
        {
            record
                .erased
                .extend(target(*seq).map(|target| (*seq, target.known.key)));
        }
    }
    for (seq, after) in annotations {
        let (Some(target), Some(after)) = (target(*seq), after) else {
            continue;
        };
        let key = target.known.key;
        let stored = target.annotations.as_ref().map(|(stored, _)| stored);
        if after.latest_edit() != stored.and_then(Annotations::latest_edit) {
            record.edited.push((*seq, key));
        }
        for account in stored.map_or_else(Vec::new, |stored| stored.erased_reactions(after)) {
            record.reactions.push((*seq, key, account));
        }
    }
    if record.is_empty() {
        return None;
    }
    let replica = state.replica.as_deref();
    record.replicated =
        replica.map(|own| ReplicatedWithdrawal::of(own.is_signed, events, &batch.submissions));
    record.actors = actors(batch, verdicts);
    Some(Withdrawal::Conversation(Box::new(record)))
}

/// Returns the senders that have done more than add content, or none if one of them is no user.
fn actors(batch: &ConversationBatch, verdicts: &[Verdict]) -> Vec<AccountId> {
    let mut actors = Vec::new();
    for (submission, verdict) in batch.submissions.iter().zip(verdicts) {
        let is_content = matches!(
            submission.operation,
            Operation::Message
                | Operation::Application
                | Operation::React(_)
                | Operation::Room(
                    RoomOperation::Message | RoomOperation::Application | RoomOperation::React(_)
                )
        );
        let acts =
            matches!(verdict, Verdict::Store { erases_edits, .. } if !is_content || !erases_edits.is_empty());
        if acts && !actors.contains(&submission.sender) {
            actors.push(submission.sender.clone());
        }
    }
    if actors.iter().any(AccountId::is_reserved) {
        actors.clear();
    }
    actors
}
