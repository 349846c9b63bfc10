//! The read position that clients see: the newest message up to which an account has read every message.

use sea_orm::Value;
use tim_core::conversation::{EntryKind, MemberState, Replica};
use tim_core::id::Mid;

use crate::sql::entity::EVENT;
use crate::sql::error::StoreError;
use crate::sql::keys::RowKey;
use crate::sql::param::params;
use crate::sql::schema::LANE;
use crate::sql::statement::signed;
use crate::sql::transaction::Transaction;

/// Returns where to look for a message that sorts before the read position and had not reached the reader, if
/// there can be one.
pub(super) fn gap(state: &MemberState, replica: &Replica) -> Option<Mid> {
    state.seen.first_gap(&replica.arrived.limited_to(state.read))
}

/// Returns [`MemberState::read`], or an earlier position if a message before it arrived later. Queries only
/// if there is a [`gap`].
pub(crate) async fn read_position(
    transaction: &Transaction,
    conversation: &RowKey,
    state: &MemberState,
    replica: Option<&Replica>,
) -> Result<Mid, StoreError> {
    let Some((replica, after)) = replica.and_then(|replica| Some((replica, gap(state, replica)?))) else {
        return Ok(state.read);
    };
    let mut text = "AND e.mid > ? AND e.mid <= ?".to_owned();
    let mut values = vec![after, state.read];
    for limit in state.seen.origins() {
        text.push_str(" AND ((e.mid & 255) <> ? OR e.mid > ?)");
        values.extend([Mid(limit.origin().0.into()), limit]);
    }
    text.push_str(" ORDER BY e.mid");
    let Some(unread) = first_message(transaction, conversation, &text, values).await? else {
        return Ok(state.read);
    };
    let before = first_message(
        transaction,
        conversation,
        "AND e.mid < ? ORDER BY e.mid DESC",
        vec![unread],
    );
    Ok(before.await?.unwrap_or(replica.base.into()))
}

/// Skips erased messages. Only the data centres that received one before its erasure have it as `listed`.
async fn first_message(
    transaction: &Transaction,
    conversation: &RowKey,
    clauses: &str,
    numbers: Vec<Mid>,
) -> Result<Option<Mid>, StoreError> {
    let [direct, in_room] = [EntryKind::Message, EntryKind::RoomMessage].map(EntryKind::to_code);
    let text = format!(
        "SELECT e.mid FROM tim_event e WHERE e.conversation = ? AND e.listed = 1 \
         AND (SELECT m.kind FROM tim_message m WHERE m.slot = e.slot AND m.conversation = e.conversation \
         AND m.lane = {LANE} AND m.seq = e.content) IN ({direct}, {in_room}) {clauses} LIMIT 1"
    );
    let mut values = params![conversation];
    values.extend(numbers.into_iter().map(|number| Value::from(signed(number.0))));
    transaction.first(EVENT.select(), &text, values).await
}
