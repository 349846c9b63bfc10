//! Read positions and preferences: one row per conversation and account, in the conversation's partition.
//!
//! The rows are independent of the log. Changing one does not lock its conversation, and a message writes none of them.

mod position;
mod receipts;
mod write;

use sea_orm::QueryResult;
use serde::{Deserialize, Serialize};
use tim_core::conversation::MemberState;
use tim_core::id::{AccountId, ConversationId, Epoch};
use tim_core::placement;

use crate::admit::{Admitted, BY_MEMBER, Wanted};
use crate::contents::Fields;
use crate::dsn::Engine;
use crate::error::StoreError;
use crate::fence::Access;
use crate::keys::RowKey;
use crate::queries::Query;
use crate::replication::rows::place;
use crate::schema::MEMBER_STATE;
use crate::statement::{Cell, KeyRows, Row, join, key_rows};
use crate::store::Database;
use crate::transaction::{Transaction, summary};

pub use receipts::{MAX_RECEIPTS, ReceiptPage};
pub use write::MemberStateOutcome;

/// Names an account's state in a conversation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberStateId {
    pub conversation: ConversationId,
    pub account: AccountId,
}

impl Database {
    /// Returns member states in order; `None` for one without a row.
    pub async fn member_states(
        &self,
        ids: &[(MemberStateId, Epoch)],
    ) -> Result<Vec<Admitted<Option<MemberState>>>, StoreError> {
        let wanted = ids.iter().map(|(id, epoch)| self.wanted_state(id, *epoch));
        let wanted = &wanted.collect::<Vec<_>>();
        self.read(async |transaction| {
            let query = |transaction: &Transaction, keys| transaction.member_state_query(keys, Access::Read);
            let (rows, mut found) = transaction
                .admit_each::<Option<MemberState>, 2>(wanted, query)
                .await?;
            for row in &rows {
                let index = self.index_of(row)?;
                found[index] = Ok(Some(self.member_state_at(&wanted[index].keys, row, 1)?.1));
            }
            Ok(found)
        })
        .await
    }

    /// Decodes the `sealed` column of a row.
    pub(crate) fn member_state(
        &self,
        conversation: &RowKey,
        account: &RowKey,
        sealed: Vec<u8>,
    ) -> Result<(MemberStateId, MemberState), StoreError> {
        let plain = self.open_sealed(place(&MEMBER_STATE, &[conversation, account]), sealed)?;
        let mut fields = Fields(&plain);
        let id = fields.required().ok();
        id.zip(MemberState::decode(fields.0))
            .ok_or_else(|| self.undecodable(&MEMBER_STATE))
    }

    /// Decodes the `sealed` column at `column`, given the keys of its conversation and account.
    pub(crate) fn member_state_at(
        &self,
        [conversation, account]: &[RowKey; 2],
        row: &QueryResult,
        column: usize,
    ) -> Result<(MemberStateId, MemberState), StoreError> {
        let sealed = row.try_get_by_index(column).map_err(|error| self.error(error))?;
        self.member_state(conversation, account, sealed)
    }

    /// Returns the row of a state, given the keys of its conversation and account.
    pub(crate) fn member_state_row(
        &self,
        (id, [conversation, account]): (&MemberStateId, &[RowKey; 2]),
        state: MemberState,
        version: i64,
    ) -> Result<Row, StoreError> {
        let encoded = postcard::to_stdvec(id).map_err(|_| self.corrupt(&MEMBER_STATE, "encoding failed"))?;
        let plain = [encoded, state.encode()].concat();
        let sealed = self.seal(place(&MEMBER_STATE, &[conversation, account]), &plain)?;
        Ok(vec![
            Cell::Number(i64::from(placement::slot(&id.conversation.0).0)),
            Cell::bytes(conversation),
            Cell::bytes(account),
            Cell::Number(i64::from(state.pinned.is_set)),
            Cell::Bytes(sealed),
            Cell::Number(version),
        ])
    }

    fn wanted_state(&self, id: &MemberStateId, epoch: Epoch) -> Wanted<2> {
        Wanted {
            slot: placement::slot(&id.conversation.0),
            epoch,
            keys: [
                self.keys().conversation(&id.conversation),
                self.keys().account(&id.account),
            ],
        }
    }
}

impl Transaction {
    /// Selects `k.place`, `sealed` and `version` by key rows of [`BY_MEMBER`]. For writing, it locks the rows.
    pub(crate) fn member_state_query(&self, keys: KeyRows, access: Access) -> Option<Query> {
        let engine = self.engine();
        // MySQL locks in the order of the key rows.
        let suffix = match (access, engine) {
            (Access::Read, _) | (_, Engine::Sqlite) => "",
            (_, Engine::Postgres) => " ORDER BY s.slot, s.conversation, s.account FOR UPDATE OF s",
            (_, Engine::MySql) => " FOR UPDATE",
        };
        Query::over(keys, summary("SELECT", MEMBER_STATE.name), || {
            format!(
                "SELECT k.place, s.sealed, s.version FROM {keys} {join} tim_member_state s \
                 ON s.slot = k.slot AND s.conversation = k.conversation AND s.account = k.account{suffix}",
                keys = key_rows(engine, &BY_MEMBER),
                join = join(engine),
            )
        })
    }
}
