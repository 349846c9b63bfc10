//! Finds the withdrawals and erasures in a decision, for the withdrawal log.

use tim_core::conversation::{
    Annotations, ConversationBatch, ConversationState, Decision, RoomMember, Verdict,
};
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
    (!record.is_empty()).then(|| Withdrawal::Conversation(Box::new(record)))
}
