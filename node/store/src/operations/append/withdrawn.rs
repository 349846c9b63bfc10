//! Finds the withdrawals and erasures in a decision, for the withdrawal log.

use tim_core::conversation::{ConversationBatch, ConversationState, Decision, RoomMember, Verdict};
use tim_core::id::Seq;
use tim_core::withdrawal::ConversationWithdrawal;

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
        annotations,
        changed: true,
        ..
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
        if let (Some(target), Some(after)) = (target(*seq), after)
            && after.latest_edit()
                != target
                    .annotations
                    .as_ref()
                    .and_then(|(stored, _)| stored.latest_edit())
        {
            record.edited.push((*seq, target.known.key));
        }
    }
    (!record.is_empty()).then(|| Withdrawal::Conversation(Box::new(record)))
}
