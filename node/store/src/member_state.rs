//! Read positions and preferences: one row per conversation and account, in the conversation's partition.
//!
//! The rows are independent of the log. Changing one does not lock its conversation, and a message writes none of them.

mod position;
mod receipts;
mod write;

use serde::{Deserialize, Serialize};
use tim_core::conversation::MemberState;
use tim_core::id::{AccountId, ConversationId, Epoch};
use tim_core::placement;

use crate::admit::{Admitted, BY_MEMBER, Wanted};
use crate::column::{Flag, KeyedId, RowSlot, Sealed};
use crate::contents::Fields;
use crate::dsn::Engine;
use crate::entity::{self, MEMBER_STATE};
use crate::error::StoreError;
use crate::fence::Access;
use crate::keys::RowKey;
use crate::queries::Query;
use crate::replication::rows::place;
use crate::statement::{KeyRows, join, key_rows};
use crate::store::Database;
use crate::transaction::Transaction;

pub use receipts::{MAX_RECEIPTS, ReceiptPage};
pub use write::MemberStateOutcome;

/// Names an account's state in a conversation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberStateId {
    pub conversation: ConversationId,
    pub account: AccountId,
}

impl Database {
    /// Returns member states in order; `None` for one without a row, or with a damaged one.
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
            for (index, sealed) in self.decode_all::<(usize, Sealed)>(&rows)? {
                let [conversation, account] = &wanted[index].keys;
                let stored = self.intact_member_state(conversation, account, sealed)?;
                found[index] = Ok(stored.map(|(_, state)| state));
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

    /// [`Self::member_state`] for a read that serves other accounts, which a damaged row must not fail.
    pub(crate) fn intact_member_state(
        &self,
        conversation: &RowKey,
        account: &RowKey,
        sealed: Vec<u8>,
    ) -> Result<Option<(MemberStateId, MemberState)>, StoreError> {
        match self.member_state(conversation, account, sealed) {
            Err(error) if error.is_permanent_damage() => {
                tracing::warn!(code = error.cause().code, "{}", error.report());
                Ok(None)
            }
            result => result.map(Some),
        }
    }

    /// Returns the row of a state, given the keys of its conversation and account.
    pub(crate) fn member_state_row(
        &self,
        (id, [conversation, account]): (&MemberStateId, &[RowKey; 2]),
        state: MemberState,
        version: i64,
    ) -> Result<entity::MemberState, StoreError> {
        let encoded = postcard::to_stdvec(id).map_err(|_| self.corrupt(&MEMBER_STATE, "encoding failed"))?;
        let plain = [encoded, state.encode()].concat();
        let sealed = self.seal(place(&MEMBER_STATE, &[conversation, account]), &plain)?;
        Ok(entity::MemberState {
            slot: RowSlot(placement::slot(&id.conversation.0)),
            conversation: KeyedId(*conversation),
            account: KeyedId(*account),
            pinned: Flag(state.pinned.is_set),
            sealed,
            version,
        })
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
        Query::over(keys, MEMBER_STATE.select(), || {
            format!(
                "SELECT k.place, s.sealed, s.version FROM {keys} {join} tim_member_state s \
                 ON s.slot = k.slot AND s.conversation = k.conversation AND s.account = k.account{suffix}",
                keys = key_rows(engine, &BY_MEMBER),
                join = join(engine),
            )
        })
    }
}
