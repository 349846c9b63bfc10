//! Records that a cluster was founded empty at [`RECORDED_FROM`] or above. Such a cluster has no users who
//! rely on the rules of an older release.
//!
//! A backup carries the row in its manifest. Released nodes do not read it.

use tim_core::feature::FeatureLevel;

use crate::sql::dsn::Engine;
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::schema::FOUNDING;
use crate::sql::store::Database;
use crate::sql::transaction::{Transaction, summary};

const RECORDED_FROM: FeatureLevel = FeatureLevel(8);

/// Writes the record if the cluster is being founded at a `level` that has one. Safe to repeat.
pub async fn record_founding(database: &Database, level: FeatureLevel) -> Result<(), StoreError> {
    if level < RECORDED_FROM {
        return Ok(());
    }
    database
        .transact(Access::Write, async |transaction| insert(transaction).await)
        .await
}

/// Returns whether this database has the record. One that was added later does not.
pub async fn has_founding_record(database: &Database) -> Result<bool, StoreError> {
    database
        .transact(Access::Read, async |transaction| {
            has_founding_record_in(transaction).await
        })
        .await
}

pub(crate) async fn has_founding_record_in(transaction: &Transaction) -> Result<bool, StoreError> {
    let text = "SELECT id FROM tim_founding WHERE id = 1";
    let rows = transaction.rows(FOUNDING.select(), text, Vec::new()).await?;
    Ok(!rows.is_empty())
}

/// Gives a restored database the record if its backup has it, and removes that of an earlier attempt if not.
pub(crate) async fn restore_founding_record(
    transaction: &Transaction,
    is_recorded: bool,
) -> Result<(), StoreError> {
    if is_recorded {
        return insert(transaction).await;
    }
    if has_founding_record_in(transaction).await? {
        let text = "DELETE FROM tim_founding WHERE id = 1";
        transaction
            .run(summary("DELETE", FOUNDING.name), text, Vec::new())
            .await?;
    }
    Ok(())
}

async fn insert(transaction: &Transaction) -> Result<(), StoreError> {
    let text = match transaction.engine() {
        Engine::MySql => "INSERT INTO tim_founding (id) VALUES (1) ON DUPLICATE KEY UPDATE id = id",
        Engine::Sqlite | Engine::Postgres => {
            "INSERT INTO tim_founding (id) VALUES (1) ON CONFLICT DO NOTHING"
        }
    };
    transaction
        .run(summary("INSERT", FOUNDING.name), text, Vec::new())
        .await
        .map(drop)
}
