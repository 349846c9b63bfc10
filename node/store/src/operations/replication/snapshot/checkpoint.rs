//! The copy's owner and checkpoint: one row of `tim_copy` in every database of the joining data centre.
//!
//! `rows_copied` holds the owner's token, `done` the stage, and `row_key` the partly copied conversation, if
//! any.

use sea_orm::{DbErr, QueryResult};
use tim_core::id::Slot;

use super::{Position, Stage, Within};
use crate::sql::dsn::Engine;
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::keys::RowKey;
use crate::sql::param::params;
use crate::sql::store::Database;
use crate::sql::transaction::{Transaction, summary};

const TABLE: &str = "tim_copy";
/// No repartition has this name, because repartitions are named after Kubernetes objects.
const OPERATION: &str = "/join";

/// Identifies one attempt to copy. A later attempt fences off all earlier ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CopyToken(i64);

impl CopyToken {
    /// Returns a new token.
    #[must_use]
    pub fn random() -> Self {
        Self(rand::random())
    }
}

/// How far a copy has come. It resumes from the highest checkpoint of all databases.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Checkpoint {
    stage: Stage,
    pub(super) slot: Slot,
    pub(super) partial: Option<RowKey>,
}

impl Checkpoint {
    /// Nothing has been copied.
    pub const START: Self = Self {
        stage: Stage::Accounts,
        slot: Slot(0),
        partial: None,
    };

    /// Returns where the copy resumes, after [`crate::replication::snapshot::discard_partial_copy`].
    #[must_use]
    pub fn position(&self) -> Position {
        Position::at(self.stage, self.slot)
    }

    fn read(row: &QueryResult) -> Result<(CopyToken, Self), DbErr> {
        let stage = usize::try_from(row.try_get_by_index::<i16>(1)?).ok();
        let stage = stage.and_then(|stage| Stage::ALL.get(stage));
        let checkpoint = Self {
            stage: *stage.ok_or_else(|| DbErr::Type("tim_copy: unknown stage".to_owned()))?,
            slot: Slot(row.try_get_by_index::<i32>(2)? as u32),
            partial: row.try_get_by_index::<Vec<u8>>(3)?.try_into().ok(),
        };
        Ok((CopyToken(row.try_get_by_index(0)?), checkpoint))
    }
}

/// Makes `token` the only one that may write copies to this database, and returns the database's checkpoint.
/// Safe to repeat.
pub async fn claim_copy(database: &Database, token: CopyToken) -> Result<Checkpoint, StoreError> {
    let conflict = match database.engine() {
        Engine::MySql => "ON DUPLICATE KEY UPDATE rows_copied = VALUES(rows_copied)",
        Engine::Sqlite | Engine::Postgres => {
            "ON CONFLICT (operation, table_code) DO UPDATE SET rows_copied = excluded.rows_copied"
        }
    };
    let text = &format!(
        "INSERT INTO tim_copy (operation, table_code, slot, row_key, rows_copied, done) \
         VALUES (?, 0, 0, ?, ?, 0) {conflict}"
    );
    database
        .transact(Access::Write, async |transaction| {
            let values = params![OPERATION, Vec::<u8>::new(), token.0];
            transaction.run(summary("INSERT", TABLE), text, values).await?;
            hold_copy(transaction, token).await
        })
        .await?
        .ok_or_else(|| StoreError::Contention {
            database: database.name().clone(),
            attempts: 1,
        })
}

/// Locks the checkpoint until the transaction ends. Returns `None` unless `token` owns it.
pub(super) async fn hold_copy(
    transaction: &Transaction,
    token: CopyToken,
) -> Result<Option<Checkpoint>, StoreError> {
    let text = format!(
        "SELECT rows_copied, done, slot, row_key FROM tim_copy WHERE operation = ? AND table_code = 0{}",
        transaction.row_lock()
    );
    let rows = transaction
        .rows(summary("SELECT", TABLE), &text, params![OPERATION])
        .await?;
    let found = rows.first().map(Checkpoint::read).transpose();
    let found = found.map_err(|error| transaction.database.error(error))?;
    Ok(found.and_then(|(owner, checkpoint)| (owner == token).then_some(checkpoint)))
}

pub(super) async fn save_position(transaction: &Transaction, position: &Position) -> Result<(), StoreError> {
    let partial = match &position.within {
        Within::Conversation(key, _) => key.to_vec(),
        Within::Start | Within::After(_) => Vec::new(),
    };
    let values = params![position.stage as i16, position.slot, partial, OPERATION];
    let text = "UPDATE tim_copy SET done = ?, slot = ?, row_key = ? WHERE operation = ? AND table_code = 0";
    transaction
        .run(summary("UPDATE", TABLE), text, values)
        .await
        .map(drop)
}
