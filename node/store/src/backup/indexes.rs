//! Lets a restore into PostgreSQL build a table's indexes after its rows, which replaces random writes with a sort.
//!
//! An index is dropped in the transaction that saves its definition in `tim_copy`, and built in the one that deletes it there.
//! So it survives any interruption.

use super::pages::IS_HEAP;
use crate::error::StoreError;
use crate::schema::Table;
use crate::transaction::{Transaction, summary};

const TABLE: &str = "tim_copy";

impl Transaction {
    pub(super) async fn defer_indexes(&self, table: &Table) -> Result<(), StoreError> {
        let text = format!(
            "SELECT '/index/' || i.indexrelid, \
             COALESCE('ALTER TABLE {0} DROP CONSTRAINT ' || quote_ident(c.conname), 'DROP INDEX ' || i.indexrelid::regclass), \
             COALESCE('ALTER TABLE {0} ADD CONSTRAINT ' || quote_ident(c.conname) || ' ' || pg_get_constraintdef(c.oid), \
             pg_get_indexdef(i.indexrelid)) \
             FROM pg_catalog.pg_class t, pg_catalog.pg_index i LEFT JOIN pg_catalog.pg_constraint c ON c.conindid = i.indexrelid \
             WHERE t.oid = '{0}'::regclass AND {IS_HEAP} AND pg_has_role(t.relowner, 'USAGE') AND i.indrelid = t.oid AND i.indisvalid",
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

    /// Builds one deferred index. Returns `false` if none is left.
    pub(super) async fn build_deferred_index(&self) -> Result<bool, StoreError> {
        let text = "DELETE FROM tim_copy WHERE operation = (SELECT min(operation) FROM tim_copy WHERE operation LIKE '/index/%') \
                    RETURNING convert_from(row_key, 'UTF8')";
        let definition: Option<String> = self.first(summary("DELETE", TABLE), text, Vec::new()).await?;
        if let Some(definition) = &definition {
            self.run_plain(summary("CREATE", ""), definition).await?;
        }
        Ok(definition.is_some())
    }
}
