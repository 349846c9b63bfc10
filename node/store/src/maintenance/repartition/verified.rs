//! The rows of `tim_copy` that record which tables a verification has seen. They are in the database that
//! holds the copy.

use std::collections::BTreeMap;

use tim_core::id::Epoch;

use super::checkpoint::{CHECKPOINTS, delete_checkpoints};
use crate::sql::entity::MOVING;
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::param::params;
use crate::sql::scan::Position;
use crate::sql::schema::{CHANGE, Table};
use crate::sql::store::Database;
use crate::sql::transaction::{Transaction, summary};
use crate::system::table_checks::Tables;

const PREFIX: &str = "/verified/";

/// Lets the cleanup of a repartition continue although its target lacks rows. Returns `false` if the database
/// is the target of none.
pub async fn accept_target(target: &Database) -> Result<bool, StoreError> {
    let deleted = target.transact(Access::Write, async |transaction| {
        let text = "DELETE FROM tim_copy WHERE operation LIKE ?";
        let values = params![format!("{PREFIX}%").as_str()];
        transaction
            .run(summary("DELETE", CHECKPOINTS), text, values)
            .await
    });
    Ok(deleted.await? > 0)
}

/// How far a table has been verified again.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Stage {
    Rows(Position),
    Keys(Position),
    Done,
}

/// The identity and stage of each table, by its code. The entry of the change table describes the one in the
/// other database.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Verified {
    name: String,
    tables: BTreeMap<i16, (i64, Stage)>,
}

impl Verified {
    /// Records the tables of a copy that will be served at `epoch`.
    pub(super) fn new(epoch: Epoch, copy: &Tables, original: &Tables) -> Self {
        let entry = |side: &Tables, table: &Table| (table.code, (side.identity(table.name), Stage::Done));
        let copies = MOVING.into_iter().map(|table| entry(copy, table));
        Self {
            name: format!("{PREFIX}{}", epoch.0),
            tables: copies.chain([entry(original, &CHANGE)]).collect(),
        }
    }

    /// Returns `None` before the verification, and after one by a release that records nothing.
    #[tim_macros::boxed]
    pub(super) async fn read(transaction: &Transaction, epoch: Epoch) -> Result<Option<Self>, StoreError> {
        let name = format!("{PREFIX}{}", epoch.0);
        let text = "SELECT table_code, slot, row_key, rows_copied, done FROM tim_copy WHERE operation = ?";
        let rows: Vec<(i16, i32, Vec<u8>, i64, i16)> = transaction
            .query(summary("SELECT", CHECKPOINTS), text, params![name.as_str()])
            .await?;
        let mut tables = BTreeMap::new();
        for (code, slot, key, identity, passes) in rows {
            let position = Table::of_code(code).and_then(|table| Position::from_columns(table, slot, &key));
            let stage = match passes {
                0 => Stage::Rows(position.unwrap_or_default()),
                1 => Stage::Keys(position.unwrap_or_default()),
                _ => Stage::Done,
            };
            tables.insert(code, (identity, stage));
        }
        Ok((!tables.is_empty()).then_some(Self { name, tables }))
    }

    #[tim_macros::boxed]
    pub(super) async fn write(&self, transaction: &Transaction) -> Result<(), StoreError> {
        delete_checkpoints(transaction, &self.name).await?;
        let mut values = Vec::new();
        for (&code, (identity, stage)) in &self.tables {
            let (passes, position) = match stage {
                Stage::Rows(position) => (0_i16, position),
                Stage::Keys(position) => (1, position),
                Stage::Done => (2, &Position::Start),
            };
            let (slot, key) = position.to_columns(Table::of_code(code).unwrap_or(&CHANGE));
            values.extend(params![self.name.as_str(), code, slot, key, *identity, passes]);
        }
        let text = format!(
            "INSERT INTO tim_copy (operation, table_code, slot, row_key, rows_copied, done) VALUES {}",
            vec!["(?, ?, ?, ?, ?, ?)"; self.tables.len()].join(", ")
        );
        transaction
            .run_later(summary("INSERT", CHECKPOINTS), &text, values)
            .await
    }

    pub(super) async fn delete(transaction: &Transaction, epoch: Epoch) -> Result<(), StoreError> {
        delete_checkpoints(transaction, &format!("{PREFIX}{}", epoch.0)).await
    }

    /// Records a table's identity, and returns whether it had another.
    fn adopt(&mut self, side: &Tables, table: &Table) -> bool {
        let current = side.identity(table.name);
        let (identity, _) = self.tables.entry(table.code).or_insert((current, Stage::Done));
        std::mem::replace(identity, current) != current
    }

    /// Withdraws the verification of each table that has been replaced. A replaced change table may have lost
    /// changes to any.
    pub(super) fn compare(&mut self, copy: &Tables, original: Option<&Tables>) {
        let may_lack_changes = original.is_some_and(|original| self.adopt(original, &CHANGE));
        for table in MOVING {
            if self.adopt(copy, table) || may_lack_changes {
                self.withdraw(table);
            }
        }
    }

    pub(super) fn withdraw(&mut self, table: &Table) {
        self.advance(table, Stage::Rows(Position::Start));
    }

    pub(super) fn advance(&mut self, table: &Table, stage: Stage) {
        if let Some(entry) = self.tables.get_mut(&table.code) {
            entry.1 = stage;
        }
    }

    /// Returns the first table that must be verified again.
    pub(super) fn pending(&self) -> Option<(&'static Table, Stage)> {
        let mut pending = self.tables.iter().filter(|(_, (_, stage))| *stage != Stage::Done);
        pending.find_map(|(code, (_, stage))| Some((Table::of_code(*code)?, stage.clone())))
    }
}
