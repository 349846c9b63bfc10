//! Lookups in a conversation's log that several features share.

use tim_core::conversation::Entry;
use tim_core::conversation::import::Runs;
use tim_core::id::{AccountId, ConversationId, Epoch, Seq};
use tim_core::placement;

use crate::sql::dsn::Engine;
use crate::sql::entity::TRIMMED;
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::log::{Allowance, Piece, Reading};
use crate::sql::statement::KeyRows;
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;
use crate::tables::room;

/// Returns the join of the entry `m` in `k.conversation` whose `column` is `k.wanted`.
pub(crate) fn entry_by(engine: Engine, column: &str) -> String {
    let within = if column == "m.message" && engine != Engine::MySql {
        "m.conversation = k.conversation AND m.client_key IS NULL"
    } else {
        "m.conversation = k.conversation"
    };
    match engine {
        // PostgreSQL keeps plans that it made for an empty table or index. `LIMIT` rules out a join that
        // reads the whole index. The order rules out the primary key; with `=`, the planner would ignore it.
        Engine::Postgres => format!(
            "LATERAL (SELECT * FROM tim_message m WHERE {within} \
             AND {column} BETWEEN k.wanted AND k.wanted ORDER BY {column} LIMIT 1) m ON true"
        ),
        Engine::Sqlite | Engine::MySql => {
            format!("tim_message m ON {within} AND {column} = k.wanted")
        }
    }
}

pub(crate) async fn entry_at(
    transaction: &Transaction,
    conversation: &ConversationId,
    seq: Seq,
) -> Result<Option<Entry>, StoreError> {
    let piece = Piece {
        reading: Reading::Delivery,
        after: Seq(seq.0.saturating_sub(1)),
        until: seq,
    };
    let allowance = Allowance {
        entries: 1,
        bytes: 0,
        least: 1,
    };
    Ok(transaction
        .page(conversation, piece, allowance)
        .await?
        .entries
        .pop())
}

#[tim_macros::boxed]
pub(crate) async fn imported_runs(
    transaction: &Transaction,
    id: &ConversationId,
) -> Result<Runs, StoreError> {
    let conversation = transaction.database.keys().conversation(id);
    let system = transaction.database.keys().account(&AccountId::system());
    let mut keys = KeyRows::new();
    let row = keys.row().number(0).number(placement::slot(&id.0).0.into());
    row.bytes(&conversation).bytes(&system);
    let found = room::members_by(transaction, keys, |_| conversation).await?;
    Ok(Runs::of(found.first().map(|(_, row)| row)))
}

/// Returns the last position that retention has deleted in a conversation, or 0.
pub async fn trimmed_up_to(
    database: &Database,
    epoch: Epoch,
    conversation: &ConversationId,
) -> Result<Seq, StoreError> {
    database
        .transact(Access::Read, async |transaction| {
            transaction
                .admit_one(&conversation.0, epoch, Access::Read)
                .await?;
            trimmed_up_to_in(transaction, conversation).await
        })
        .await
}

/// Returns the last position that retention has deleted in a conversation, or 0.
pub(crate) async fn trimmed_up_to_in(
    transaction: &Transaction,
    conversation: &ConversationId,
) -> Result<Seq, StoreError> {
    let text = "SELECT up_to FROM tim_trimmed WHERE slot = ? AND conversation = ?";
    let values = transaction.conversation_key(conversation);
    let up_to = transaction.first(TRIMMED.select(), text, values).await?;
    Ok(up_to.unwrap_or(Seq(0)))
}
