//! Lets a restore into PostgreSQL build a table's indexes after its rows, which replaces random writes with a
//! sort.
//!
//! An index is dropped in the transaction that saves its definition in `tim_copy`, and built in the one that
//! deletes it there. So it survives any interruption. A constraint is added to its finished index, so that
//! the table can be read during the build.

use super::capacity::Capacity;
use super::lease::hold_lease;
use super::pages::IS_HEAP;
use crate::sql::dsn::Engine;
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::param::params;
use crate::sql::schema::Table;
use crate::sql::store::Database;
use crate::sql::transaction::{Transaction, summary};

const TABLE: &str = "tim_copy";

pub(super) async fn defer_indexes(transaction: &Transaction, table: &Table) -> Result<(), StoreError> {
    let text = format!(
        "SELECT '/index/' || i.indexrelid, \
         COALESCE('ALTER TABLE {0} DROP CONSTRAINT ' || quote_ident(c.conname), 'DROP INDEX ' || i.indexrelid::regclass), \
         pg_get_indexdef(i.indexrelid) || COALESCE('; ALTER TABLE {0} ADD ' || \
         CASE c.contype WHEN 'p' THEN 'PRIMARY KEY' WHEN 'u' THEN 'UNIQUE' END || ' USING INDEX ' || quote_ident(c.conname), '') \
         FROM pg_catalog.pg_class t, pg_catalog.pg_index i LEFT JOIN pg_catalog.pg_constraint c ON c.conindid = i.indexrelid \
         WHERE t.oid = '{0}'::regclass AND {IS_HEAP} AND pg_has_role(t.relowner, 'USAGE') AND i.indrelid = t.oid AND i.indisvalid \
         AND i.indimmediate AND NOT i.indisexclusion",
        table.name
    );
    let indexes: Vec<(String, String, String)> = transaction
        .query(summary("SELECT", ""), &text, Vec::new())
        .await?;
    for (name, removal, definition) in indexes {
        let text = "INSERT INTO tim_copy (operation, table_code, slot, row_key, rows_copied, done) VALUES (?, 0, 0, ?, 0, 0)";
        let values = params![name, definition.into_bytes()];
        transaction.run(summary("INSERT", TABLE), text, values).await?;
        transaction.run_plain(summary("DROP", ""), &removal).await?;
    }
    Ok(())
}

/// Lets the transaction wait for the locks of a build, for as long as the statement timeout allows.
pub(super) async fn await_index_builds(transaction: &Transaction) -> Result<(), StoreError> {
    if transaction.engine() != Engine::Postgres {
        return Ok(());
    }
    transaction
        .run_later(
            summary("SELECT", ""),
            "SELECT set_config('lock_timeout', '0', true)",
            Vec::new(),
        )
        .await
}

/// The commit is sent with the definition, so the server completes the index even if this process dies.
async fn build_deferred_index(
    transaction: &Transaction,
    name: &str,
    sort_kib: usize,
) -> Result<(), StoreError> {
    await_index_builds(transaction).await?;
    let text = "DELETE FROM tim_copy WHERE operation = ? RETURNING convert_from(row_key, 'UTF8')";
    let definition: Option<String> = transaction
        .first(summary("DELETE", TABLE), text, params![name])
        .await?;
    let Some(definition) = definition else {
        return Ok(());
    };
    let text = format!("SET LOCAL maintenance_work_mem = {sort_kib}; {definition}; COMMIT AND CHAIN");
    transaction.run_plain(summary("CREATE", ""), &text).await
}

/// Stops after the current index if the lease has been lost.
#[tim_macros::boxed]
pub(super) async fn build_deferred_indexes(
    database: &Database,
    token: i64,
    capacity: &Capacity,
) -> Result<(), StoreError> {
    if database.engine() != Engine::Postgres {
        return Ok(());
    }
    let names = database.transact(Access::Write, async |transaction| {
        hold_lease(transaction, token).await?;
        let text = "SELECT operation FROM tim_copy WHERE operation LIKE '/index/%' ORDER BY operation";
        transaction
            .query::<String>(summary("SELECT", TABLE), text, Vec::new())
            .await
    });
    for name in names.await? {
        let built = database.transact(Access::Write, async |transaction| {
            build_deferred_index(transaction, &name, capacity.sort_kib).await?;
            hold_lease(transaction, token).await
        });
        built.await?;
    }
    Ok(())
}
