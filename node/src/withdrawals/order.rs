//! Decides which records a replay repeats, in which order, and which of them share a transaction.

use std::collections::BTreeSet;
use tim_core::id::{ConversationId, Epoch};
use tim_core::withdrawal::ConversationWithdrawal;
use tim_store::withdrawals::Withdrawal;

/// The most records in one transaction.
const GROUP_MAX: usize = 32;

/// A withdrawal to repeat.
pub(super) struct Logged {
    pub(super) withdrawal: Withdrawal,
    pub(super) at_ms: i64,
    /// The epoch of its range.
    pub(super) epoch: Epoch,
}

impl Logged {
    pub(super) fn in_conversation(&self) -> Option<&ConversationWithdrawal> {
        match &self.withdrawal {
            Withdrawal::Conversation(record) => Some(record.as_ref()),
            _ => None,
        }
    }

    fn changes_access_to(&self) -> Option<ConversationId> {
        match &self.withdrawal {
            Withdrawal::Traces(_, conversation, _) => Some(*conversation),
            Withdrawal::Conversation(record) if record.changes_access() => Some(record.conversation),
            _ => None,
        }
    }
}

/// Sorts records by time, except that each conversation's changes of access are adjacent. Omits those of an
/// account that was deleted afterwards, because they would apply to the next owner of its ID.
pub(super) fn arrange(mut records: Vec<Logged>) -> Vec<Logged> {
    // A conversation's timestamps rise even if its next home has a slower clock.
    records.sort_by_key(|one| match one.in_conversation() {
        Some(record) => record.timestamp_ns,
        None => one.at_ms.saturating_mul(1_000_000),
    });
    let mut deleted = BTreeSet::new();
    records.reverse();
    records.retain(|one| match &one.withdrawal {
        Withdrawal::Deletion(deletion) => {
            deleted.insert(deletion.account.clone());
            true
        }
        Withdrawal::Block { account, .. }
        | Withdrawal::Devices(account, _)
        | Withdrawal::Keys(account, _) => !deleted.contains(account),
        _ => true,
    });
    records.reverse();
    records.sort_by_key(Logged::changes_access_to);
    records
}

/// Splits [arranged](arrange) records into transactions. A slower node replays into a database that is open
/// again, where a new entry between the end of one ban and the next ban would make it skip the latter.
pub(super) fn groups(records: &[Logged]) -> Vec<&[Logged]> {
    let key = |one: &Logged| one.in_conversation().and(one.changes_access_to());
    let runs = records.chunk_by(|one, next| key(one).is_some() && key(one) == key(next));
    runs.flat_map(|run| run.chunks(GROUP_MAX)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use tim_core::conversation::{Relations, SentMessages};
    use tim_core::id::AccountId;
    use tim_store::withdrawals::Deleted;

    #[test]
    fn conversation_shares_a_transaction_and_a_deletion_ends_earlier_bans() {
        let account = AccountId::system;
        let ban = || Withdrawal::Block {
            account: account(),
            until_ms: 1,
            version: 1,
        };
        let deletion = Withdrawal::Deletion(Deleted {
            account: account(),
            begun_ms: 3,
            sent: SentMessages::Erased,
            is_lost: false,
        });
        let relations = |at_ms: i64| {
            Withdrawal::Conversation(Box::new(ConversationWithdrawal {
                conversation: ConversationId([1; 16]),
                timestamp_ns: at_ms * 1_000_000,
                relations: Some((Relations::default(), [account(), account()])),
                room: None,
                members: Vec::new(),
                erased: Vec::new(),
                edited: Vec::new(),
                reactions: Vec::new(),
                unpinned: Vec::new(),
                replicated: None,
                actors: Vec::new(),
            }))
        };
        let withdrawals = [ban(), relations(2), deletion, ban(), relations(5)];
        let logged = (1..).zip(withdrawals).map(|(at_ms, withdrawal)| Logged {
            withdrawal,
            at_ms,
            epoch: Epoch(1),
        });
        let arranged = arrange(logged.collect());
        let times = |group: &[Logged]| Vec::from_iter(group.iter().map(|one| one.at_ms));
        let groups = Vec::from_iter(groups(&arranged).into_iter().map(times));
        assert_eq!(groups, [vec![3], vec![4], vec![2, 5]]);
    }
}
