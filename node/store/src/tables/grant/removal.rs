//! Deletes grants that no retained message can need, and those of a deleted account.

use tim_core::conversation::SentMessages;
use tim_core::id::{ConversationId, Epoch, Slot};

use super::NEVER_EXPIRES;
use crate::sql::admit::ConversationKey;
use crate::sql::entity::GRANT;
use crate::sql::error::StoreError;
use crate::sql::fence::{Access, Removal};
use crate::sql::keys::RowKey;
use crate::sql::param::{param, params};
use crate::sql::queries::Query;
use crate::sql::statement::{KeyColumn, KeyRows, key_rows};
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;
use crate::tables::deletion::Deletion;
use crate::tables::{conversation, room};

/// How long after its grant a message may have been sent. Clients end a session after 7 days.
const SESSION_NS: i64 = 8 * 24 * 3_600 * 1_000_000_000;

/// The oldest entry that an encrypted conversation still has or, if it has none, its next one.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Retained {
    pub(crate) slot: Slot,
    pub(crate) conversation: RowKey,
    pub(crate) seq: i64,
    pub(crate) timestamp_ns: i64,
}

impl Retained {
    fn expired_before_ns(&self) -> i64 {
        self.timestamp_ns.saturating_sub(SESSION_NS)
    }
}

/// Deletes a conversation's expired grants, one page per transaction.
pub(crate) async fn trim(database: &Database, retained: &Retained) -> Result<(), StoreError> {
    loop {
        let removal = database
            .transact(Access::Write, async |transaction| {
                trim_in(transaction, retained).await
            })
            .await?;
        if removal != Removal::Some {
            return Ok(());
        }
    }
}

/// Deletes one page of a deleted account's key material: the boxes for it, its sessions unless its messages
/// are kept, and the member list of a room that has no members left. Safe to repeat.
pub async fn remove(
    database: &Database,
    epoch: Epoch,
    conversation: &ConversationId,
    deletion: &Deletion,
) -> Result<Removal, StoreError> {
    database
        .transact(Access::Write, async |transaction| {
            let removal = if transaction.may_remove(&conversation.0, epoch).await? {
                remove_in(transaction, conversation, deletion).await?
            } else {
                Removal::Copying
            };
            Ok(removal)
        })
        .await
}

/// Returns the conversations whose oldest grant has expired.
pub(crate) async fn with_expired(
    transaction: &Transaction,
    encrypted: &[Retained],
) -> Result<Vec<Retained>, StoreError> {
    let mut keys = KeyRows::new();
    for (index, one) in encrypted.iter().enumerate() {
        keys.row()
            .number(index as i64)
            .bytes(&one.conversation)
            .number(one.expired_before_ns());
    }
    let columns = [
        KeyColumn::Number("place"),
        KeyColumn::Bytes("conversation"),
        KeyColumn::Number("before_ns"),
    ];
    let query = Query::over(keys, GRANT.select(), || {
        format!(
            "SELECT k.place FROM {keys} WHERE k.before_ns > (SELECT g.timestamp_ns FROM tim_grant g \
             WHERE g.conversation = k.conversation AND g.timestamp_ns < {NEVER_EXPIRES} ORDER BY g.seq LIMIT 1)",
            keys = key_rows(transaction.engine(), &columns),
        )
    });
    let rows = transaction.rows_found(query).await?;
    rows.iter()
        .map(|row| Ok(encrypted[transaction.database.index_of(row)?]))
        .collect()
}

async fn trim_in(transaction: &mut Transaction, retained: &Retained) -> Result<Removal, StoreError> {
    transaction.take(&[retained.slot]).await?;
    if !transaction.may_delete(retained.slot) {
        return Ok(Removal::Copying);
    }
    let values = params![retained.seq, retained.expired_before_ns()];
    let of = (retained.slot, retained.conversation);
    delete(transaction, of, "seq < ? AND timestamp_ns < ?", values).await
}

async fn remove_in(
    transaction: &Transaction,
    id: &ConversationId,
    deletion: &Deletion,
) -> Result<Removal, StoreError> {
    // The lock waits for a commit that is still storing a box for the account.
    let state = conversation::lock(transaction, id).await?;
    let Some((_, is_room)) = state.filter(|(state, _)| state.key_epoch != 0) else {
        return Ok(Removal::Done);
    };
    let of = transaction.database.key_of(id);
    if is_room {
        let mut keys = KeyRows::new();
        keys.row().number(0).number(i64::from(of.0.0)).bytes(&of.1);
        let room = room::find_by(transaction, keys, |_| of.1).await?.pop();
        if room.is_some_and(|(_, room)| room.members == 0) {
            return delete(transaction, of, "1 = 1", Vec::new()).await;
        }
    }
    let keys = transaction.database.keys();
    if deletion.sent == SentMessages::Erased {
        let bounds = keys.sessions_of(id, &deletion.account).map(param);
        let removal = delete(transaction, of, "session >= ? AND session <= ?", bounds.to_vec());
        if removal.await? == Removal::Some {
            return Ok(Removal::Some);
        }
    }
    let account = keys.account(&deletion.account).to_vec();
    delete(transaction, of, "account = ?", params![account]).await
}

/// Deletes one page of a conversation's rows that satisfy an SQL condition.
pub(crate) async fn delete(
    transaction: &Transaction,
    (slot, conversation): ConversationKey,
    condition: &str,
    parameters: Vec<sea_orm::Value>,
) -> Result<Removal, StoreError> {
    let mut values = params![slot, conversation];
    values.extend(parameters);
    let condition = format!("slot = ? AND conversation = ? AND {condition}");
    let piece = transaction
        .read_where(&GRANT, &condition, "session, account", values)
        .await?;
    transaction.delete_unchanged(&GRANT, &piece.rows).await?;
    Ok(if piece.last { Removal::Done } else { Removal::Some })
}
