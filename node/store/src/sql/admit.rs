//! Checks each item of a call against its fence. A refusal affects only that item.

use sea_orm::QueryResult;
use tim_core::conversation::FenceRefusal;
use tim_core::id::ConversationId;
use tim_core::id::{AccountId, Epoch, Slot};
use tim_core::placement;

use crate::sql::decode::FromColumns;
use crate::sql::dsn::Engine;
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::keys::RowKey;
use crate::sql::queries::Query;
use crate::sql::schema::Table;
use crate::sql::statement::{KeyColumn, KeyRows, join, key_rows};
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;

/// The result for one item of a call, or the fence's refusal.
pub type Admitted<T> = Result<T, FenceRefusal>;

/// The columns of key rows that select conversations.
pub(crate) const BY_CONVERSATION: [KeyColumn; 3] = [
    KeyColumn::Number("place"),
    KeyColumn::Number("slot"),
    KeyColumn::Bytes("conversation"),
];

/// The columns of key rows that select an account's rows in a conversation.
pub(crate) const BY_MEMBER: [KeyColumn; 4] = [
    KeyColumn::Number("place"),
    KeyColumn::Number("slot"),
    KeyColumn::Bytes("conversation"),
    KeyColumn::Bytes("account"),
];

/// One of the rows that a call looks up.
pub(crate) struct Wanted<const N: usize> {
    pub(crate) slot: Slot,
    /// The expected epoch of its range.
    pub(crate) epoch: Epoch,
    pub(crate) keys: [RowKey; N],
}

impl Database {
    pub(crate) fn wanted_accounts(&self, accounts: &[(AccountId, Epoch)]) -> Vec<Wanted<1>> {
        let wanted = |(id, epoch): &(AccountId, Epoch)| Wanted {
            slot: placement::slot(id.as_bytes()),
            epoch: *epoch,
            keys: [self.keys().account(id)],
        };
        accounts.iter().map(wanted).collect()
    }

    /// Returns the beginning of the primary key of a conversation's rows.
    pub(crate) fn key_of(&self, conversation: &ConversationId) -> ConversationKey {
        (
            placement::slot(&conversation.0),
            self.keys().conversation(conversation),
        )
    }
}

impl Transaction {
    /// Takes the fence of one ID. A refusal is an error.
    pub(crate) async fn admit_one(
        &mut self,
        id: &[u8],
        epoch: Epoch,
        access: Access,
    ) -> Result<(), StoreError> {
        let slot = placement::slot(id);
        let admitted = self.admit(&[(slot, epoch)], access).await?;
        self.written.narrow([id].into_iter());
        match admitted.into_iter().next() {
            Some(Err(refused)) => Err(StoreError::FenceRefused {
                database: self.database.name().clone(),
                slot,
                refused,
            }),
            Some(Ok(())) | None => Ok(()),
        }
    }

    /// [`Self::admit_one`] for a slot.
    pub(crate) async fn admit_slot(
        &mut self,
        slot: Slot,
        epoch: Epoch,
        access: Access,
    ) -> Result<(), StoreError> {
        match self.admit(&[(slot, epoch)], access).await?.pop() {
            Some(Err(refused)) => Err(StoreError::FenceRefused {
                database: self.database.name().clone(),
                slot,
                refused,
            }),
            Some(Ok(())) | None => Ok(()),
        }
    }

    /// Takes the fences of many rows for reading, and runs a query over key rows of `place`, `slot` and the
    /// keys. Returns the rows found for the admitted items, and one default result per item for the caller to
    /// fill in.
    pub(crate) async fn admit_each<T: Default, const N: usize>(
        &mut self,
        wanted: &[Wanted<N>],
        query: impl FnOnce(&Self, KeyRows) -> Option<Query>,
    ) -> Result<(Vec<QueryResult>, Vec<Admitted<T>>), StoreError> {
        let uses: Vec<_> = wanted.iter().map(|one| (one.slot, one.epoch)).collect();
        let (admitted, [mut rows]) = self
            .admit_and_read(&uses, Access::Read, |transaction, is_read| {
                let mut keys = KeyRows::new();
                for (place, one) in wanted.iter().enumerate().filter(|(place, _)| is_read(*place)) {
                    keys.row().number(place as i64).number(i64::from(one.slot.0));
                    for key in &one.keys {
                        keys.bytes(key);
                    }
                }
                [query(transaction, keys)]
            })
            .await?;
        rows.retain(|row| {
            let place = self.database.decode::<usize>(row);
            place.is_ok_and(|place| admitted.get(place).is_some_and(Result::is_ok))
        });
        let answers = admitted
            .into_iter()
            .map(|admitted| admitted.map(|()| T::default()));
        Ok((rows, answers.collect()))
    }

    /// [`Self::admit_each`] for the rows of a table `t` whose primary keys begin with the wanted slots and
    /// keys. Returns their `columns`, each with its index in `wanted`. `more` is appended to the condition.
    pub(crate) async fn admit_rows<T: Default, C: FromColumns, const N: usize>(
        &mut self,
        wanted: &[Wanted<N>],
        table: &'static Table,
        columns: &str,
        more: &str,
    ) -> Result<(Vec<(usize, C)>, Vec<Admitted<T>>), StoreError> {
        let text = admit_rows_text(self.engine(), table, N, columns) + more;
        let query = |_: &Self, keys| Query::over(keys, table.select(), || text);
        let (rows, answers) = self.admit_each(wanted, query).await?;
        Ok((self.database.decode_all(&rows)?, answers))
    }

    /// Takes the fences of slots. Any refusal is an error.
    pub(crate) async fn admit_all(
        &mut self,
        slots: &[Slot],
        epoch: Epoch,
        access: Access,
    ) -> Result<(), StoreError> {
        let uses: Vec<_> = slots.iter().map(|slot| (*slot, epoch)).collect();
        let answers = self.admit(&uses, access).await?;
        slots.iter().zip(answers).try_for_each(|(slot, answer)| {
            answer.map_err(|refused| StoreError::FenceRefused {
                database: self.database.name().clone(),
                slot: *slot,
                refused,
            })
        })
    }
}

pub(crate) fn admit_rows_text(engine: Engine, table: &Table, n_keys: usize, columns: &str) -> String {
    let mut keys = vec![KeyColumn::Number("place")];
    let mut equal = Vec::new();
    for column in &table.key()[..=n_keys] {
        keys.push(column.as_key_column());
        equal.push(format!("t.{0} = k.{0}", column.name));
    }
    let keys = key_rows(engine, &keys);
    let join = join(engine);
    let equal = equal.join(" AND ");
    format!(
        "SELECT k.place, {columns} FROM {keys} {join} {} t ON {equal}",
        table.name
    )
}

/// Key rows that name one entry of a conversation.
pub(crate) const BY_SEQ: [KeyColumn; 4] = [
    KeyColumn::Number("place"),
    KeyColumn::Number("slot"),
    KeyColumn::Bytes("conversation"),
    KeyColumn::Number("seq"),
];

/// A conversation's slot and key.
pub(crate) type ConversationKey = (Slot, RowKey);
