//! Ends the plans that PostgreSQL has made for a table that was empty when it was last analysed.
//!
//! All indexes of such a table cost the same, so a plan may use the wrong one. It would last until
//! autovacuum's next visit.

use crate::sql::dsn::Engine;
use crate::sql::entity::MOVING;
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::param::params;
use crate::sql::store::Database;
use crate::sql::transaction::summary;

/// Selects the tables that had under 8 pages and have 16 now. One that was never analysed is planned as if it
/// had 10.
const OUTGROWN: &str = "SELECT relname::text FROM pg_catalog.pg_class WHERE oid = ANY (?::text::regclass[]) \
    AND CASE WHEN reltuples >= 0 AND relpages < 8 AND pg_has_role(relowner, 'USAGE') \
    THEN pg_relation_size(oid) >= 16 * 8192 END";

/// Analyses the tables that have outgrown their statistics, and returns their names. All connections then
/// plan again.
pub async fn analyze_outgrown(database: &Database) -> Result<Vec<String>, StoreError> {
    if database.engine() != Engine::Postgres {
        return Ok(Vec::new());
    }
    let all = &format!("{{{}}}", MOVING.map(|table| table.name).join(","));
    let rows = database.read(async |transaction| {
        transaction
            .rows_unexplained(summary("SELECT", ""), OUTGROWN, params![all.as_str()])
            .await
    });
    let tables: Vec<String> = database.decode_all(&rows.await?)?;
    for table in &tables {
        let text = &format!("ANALYZE (SKIP_LOCKED) {table}");
        database
            .transact(Access::Write, async |transaction| {
                transaction.run_plain(summary("ANALYZE", ""), text).await
            })
            .await?;
    }
    Ok(tables)
}
