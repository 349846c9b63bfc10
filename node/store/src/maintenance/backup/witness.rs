//! Proves that a PostgreSQL database continues the history that an earlier backup has read.
//!
//! After a failover or a restore, a server may give the same address and transaction ID to another row. So a
//! backup commits a row with a random name after its snapshot has begun. A database that still has this row
//! has every commit of that snapshot. The row repeats its own transaction ID, which no longer matches once a
//! dump has been loaded.

use super::view::View;
use crate::sql::dsn::Engine;
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::param::params;
use crate::sql::transaction::summary;

const TABLE: &str = "tim_copy";
/// No repartition can have such a name.
const IS_WITNESS: &str = "operation LIKE '/backup/%'";
const IS_ORIGINAL: &str = "xmin::text::bigint = rows_copied % 4294967296";
const SERVER: &str = "extract(epoch FROM pg_postmaster_start_time())::text";
const WITNESSES_MAX: usize = 1_024;

/// The name of a row, and the salt of the stamps that are comparable while it exists.
pub type Witness = (u64, u64);

fn operation(name: u64) -> String {
    format!("/backup/{name:016x}")
}

impl View {
    /// Makes this view's stamps comparable with those of `previous`, if the database continues its history.
    /// Returns the witness for the next view, or `None` if the engine needs none or the database takes no
    /// writes.
    #[tim_macros::boxed]
    pub async fn continue_history(
        &mut self,
        previous: Option<Witness>,
    ) -> Result<Option<Witness>, StoreError> {
        if self.transaction.engine() != Engine::Postgres {
            return Ok(None);
        }
        let (name, salt) = previous.unwrap_or((0, self.salt));
        let text =
            format!("SELECT {SERVER}, EXISTS (SELECT 1 FROM tim_copy WHERE operation = ? AND {IS_ORIGINAL})");
        let values = params![operation(name)];
        let found: Option<(String, bool)> = self
            .transaction
            .first(summary("SELECT", TABLE), &text, values)
            .await?;
        let (server, is_continued) = found.unwrap_or_default();
        if is_continued {
            self.salt = salt;
        }
        let name = rand::random();
        let written = self.write_witness(name, &server).await;
        if let Err(error) = &written {
            tracing::warn!(
                code = error.cause().code,
                "the next backup will copy all rows again: {error}"
            );
        }
        Ok(written.ok().map(|()| (name, self.salt)))
    }

    /// Writes nothing to a server other than the snapshot's.
    async fn write_witness(&self, name: u64, server: &str) -> Result<(), StoreError> {
        let text = &format!(
            "WITH old AS (DELETE FROM tim_copy WHERE operation IN (SELECT operation FROM tim_copy WHERE {IS_WITNESS} \
             ORDER BY {IS_ORIGINAL} DESC, rows_copied DESC OFFSET {WITNESSES_MAX})) \
             INSERT INTO tim_copy (operation, table_code, slot, row_key, rows_copied, done) \
             SELECT ?, 0, 0, ''::bytea, txid_current(), 0 WHERE {SERVER} = ?"
        );
        let written = self.database().transact(Access::Write, async |transaction| {
            let values = params![operation(name), server];
            transaction.run(summary("INSERT", TABLE), text, values).await
        });
        written.await.map(drop)
    }
}
