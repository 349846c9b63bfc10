//! Read positions and preferences: one row per conversation and account, in the conversation's partition.
//!
//! The rows are independent of the log. Changing one does not lock its conversation, and a message writes
//! none of them.

mod position;
mod receipts;
pub(super) mod write;

use tim_core::conversation::MemberState;
use tim_core::id::Epoch;
use tim_core::placement;

use crate::sql::admit::{Admitted, BY_MEMBER, Wanted};
use crate::sql::column::{Flag, KeyedId, RowSlot, Sealed};
use crate::sql::contents::Fields;
use crate::sql::dsn::Engine;
use crate::sql::entity::{self, MEMBER_STATE};
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::keys::RowKey;
use crate::sql::queries::Query;
use crate::sql::seal::place;
use crate::sql::statement::{KeyRows, join, key_rows};
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;
use crate::tables::ids::MemberStateId;

pub(crate) use position::read_position;
pub use receipts::{MAX_RECEIPTS, ReceiptPage, receipts};
pub use write::{MemberStateOutcome, merge};

/// Returns member states in order; `None` for one without a row, or with a damaged one.
pub async fn find_many(
    database: &Database,
    ids: &[(MemberStateId, Epoch)],
) -> Result<Vec<Admitted<Option<MemberState>>>, StoreError> {
    let wanted = ids.iter().map(|(id, epoch)| wanted_state(database, id, *epoch));
    let wanted = &wanted.collect::<Vec<_>>();
    database
        .read(async |transaction| {
            let query = |transaction: &Transaction, keys| query(transaction, keys, Access::Read);
            let (rows, mut found) = transaction
                .admit_each::<Option<MemberState>, 2>(wanted, query)
                .await?;
            for (index, sealed) in database.decode_all::<(usize, Sealed)>(&rows)? {
                let [conversation, account] = &wanted[index].keys;
                let stored = decode_intact(database, conversation, account, sealed)?;
                found[index] = Ok(stored.map(|(_, state)| state));
            }
            Ok(found)
        })
        .await
}

/// Decodes the `sealed` column of a row.
pub(crate) fn decode(
    database: &Database,
    conversation: &RowKey,
    account: &RowKey,
    sealed: Vec<u8>,
) -> Result<(MemberStateId, MemberState), StoreError> {
    let plain = database.open_sealed(place(&MEMBER_STATE, &[conversation, account]), sealed)?;
    let mut fields = Fields(&plain);
    let id = fields.required().ok();
    id.zip(MemberState::decode(fields.0))
        .ok_or_else(|| database.undecodable(&MEMBER_STATE))
}

/// [`decode`] for a read that serves other accounts, which a damaged row must not fail.
pub(crate) fn decode_intact(
    database: &Database,
    conversation: &RowKey,
    account: &RowKey,
    sealed: Vec<u8>,
) -> Result<Option<(MemberStateId, MemberState)>, StoreError> {
    match decode(database, conversation, account, sealed) {
        Err(error) if error.is_permanent_damage() => {
            tracing::warn!(code = error.cause().code, "{}", error.report());
            Ok(None)
        }
        result => result.map(Some),
    }
}

/// Returns the row of a state, given the keys of its conversation and account.
pub(crate) fn row(
    database: &Database,
    (id, [conversation, account]): (&MemberStateId, &[RowKey; 2]),
    state: MemberState,
    version: i64,
) -> Result<entity::MemberState, StoreError> {
    let encoded = postcard::to_stdvec(id).map_err(|_| database.corrupt(&MEMBER_STATE, "encoding failed"))?;
    let plain = [encoded, state.encode()].concat();
    let sealed = database.seal(place(&MEMBER_STATE, &[conversation, account]), &plain)?;
    Ok(entity::MemberState {
        slot: RowSlot(placement::slot(&id.conversation.0)),
        conversation: KeyedId(*conversation),
        account: KeyedId(*account),
        pinned: Flag(state.pinned.is_set),
        sealed,
        version,
    })
}

fn wanted_state(database: &Database, id: &MemberStateId, epoch: Epoch) -> Wanted<2> {
    Wanted {
        slot: placement::slot(&id.conversation.0),
        epoch,
        keys: [
            database.keys().conversation(&id.conversation),
            database.keys().account(&id.account),
        ],
    }
}

/// Selects `k.place`, `sealed` and `version` by key rows of [`BY_MEMBER`]. For writing, it locks the rows.
pub(crate) fn query(transaction: &Transaction, keys: KeyRows, access: Access) -> Option<Query> {
    let engine = transaction.engine();
    // MySQL locks in the order of the key rows.
    let suffix = match (access, engine) {
        (Access::Read, _) | (_, Engine::Sqlite) => "",
        (_, Engine::Postgres) => " ORDER BY s.slot, s.conversation, s.account FOR UPDATE OF s",
        (_, Engine::MySql) => " FOR UPDATE",
    };
    Query::over(keys, MEMBER_STATE.select(), || {
        format!(
            "SELECT k.place, s.sealed, s.version FROM {keys} {join} tim_member_state s \
             ON s.slot = k.slot AND s.conversation = k.conversation AND s.account = k.account{suffix}",
            keys = key_rows(engine, &BY_MEMBER),
            join = join(engine),
        )
    })
}
