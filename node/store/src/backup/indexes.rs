//! Lets a restore into PostgreSQL build a table's indexes after its rows, which replaces random writes with a sort.
//!
//! An index is dropped in the transaction that saves its definition in `tim_copy`, and built in the one that deletes it there.
//! So it survives any interruption. A constraint is added to its finished index, so that the table can be read during the build.

use super::capacity::Capacity;
use super::pages::IS_HEAP;
use crate::dsn::Engine;
use crate::error::StoreError;
use crate::fence::Access;
use crate::schema::Table;
use crate::store::Database;
use crate::transaction::{Transaction, summary};

const TABLE: &str = "tim_copy";

impl Transaction {
    pub(super) async fn defer_indexes(&self, table: &Table) -> Result<(), StoreError> {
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
        let indexes: Vec<(String, String, String)> =
            self.query(summary("SELECT", ""), &text, Vec::new()).await?;
        for (name, removal, definition) in indexes {
            let text = "INSERT INTO tim_copy (operation, table_code, slot, row_key, rows_copied, done) VALUES (?, 0, 0, ?, 0, 0)";
            let values = vec![name.into(), definition.into_bytes().into()];
            self.run(summary("INSERT", TABLE), text, values).await?;
            self.run_plain(summary("DROP", ""), &removal).await?;
        }
        Ok(())
    }

    /// Lets the transaction wait for the locks of a build, for as long as the statement timeout allows.
    pub(super) async fn await_index_builds(&self) -> Result<(), StoreError> {
        if self.engine() != Engine::Postgres {
            return Ok(());
        }
        self.run_later(
            summary("SELECT", ""),
            "SELECT set_config('lock_timeout', '0', true)",
            Vec::new(),
        )
        .await
    }

    /// The commit is sent with the definition, so the server completes the index even if this process dies.
    async fn build_deferred_index(&self, name: &str, sort_kib: usize) -> Result<(), StoreError> {
        self.await_index_builds().await?;
        let text = "DELETE FROM tim_copy WHERE operation = ? RETURNING convert_from(row_key, 'UTF8')";
        let definition: Option<String> = self
            .first(summary("DELETE", TABLE), text, vec![name.into()])
            .await?;
        let Some(definition) = definition else {
            return Ok(());
        };
        let text = format!("SET LOCAL maintenance_work_mem = {sort_kib}; {definition}; COMMIT AND CHAIN");
        self.run_plain(summary("CREATE", ""), &text).await
    }
}

impl Database {
    /// Stops after the current index if the lease has been lost.
    #[tim_macros::boxed]
    pub(super) async fn build_deferred_indexes(
        &self,
        token: i64,
        capacity: &Capacity,
    ) -> Result<(), StoreError> {
        if self.engine() != Engine::Postgres {
            return Ok(());
        }
        let names = self.transact(Access::Write, async |transaction| {
            transaction.hold_lease(token).await?;
            let text = "SELECT operation FROM tim_copy WHERE operation LIKE '/index/%' ORDER BY operation";
            transaction
                .query::<String>(summary("SELECT", TABLE), text, Vec::new())
                .await
        });
        for name in names.await? {
            let built = self.transact(Access::Write, async |transaction| {
                transaction.build_deferred_index(&name, capacity.sort_kib).await?;
                transaction.hold_lease(token).await
            });
            built.await?;
        }
        Ok(())
    }
}
