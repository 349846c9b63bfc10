//! Finds the session that keeps PostgreSQL from removing old row versions. Every read of a frequently updated
//! row pays for those.

use std::time::Duration;

use tokio::time::Instant;

use crate::sql::dsn::Engine;
use crate::sql::error::StoreError;
use crate::sql::store::Database;
use crate::sql::transaction::summary;

/// A standby's feedback belongs to no database. Later snapshots inherit the horizon of an open writer, which
/// therefore sorts first.
const OLDEST: &str = "SELECT pid, COALESCE(application_name, ''), COALESCE(backend_xmin, backend_xid)::text, \
    GREATEST(extract(epoch FROM clock_timestamp() - xact_start), 0)::bigint FROM pg_catalog.pg_stat_activity \
    WHERE (datname = current_database() OR datname IS NULL) AND COALESCE(backend_xmin, backend_xid) IS NOT NULL \
    AND pid <> pg_backend_pid() AND pid NOT IN (SELECT pid FROM pg_catalog.pg_stat_progress_vacuum) \
    AND (datname IS NOT NULL OR age(backend_xmin) > 0) \
    ORDER BY GREATEST(age(backend_xmin), age(backend_xid)) DESC, age(backend_xid) DESC NULLS LAST, xact_start NULLS FIRST LIMIT 1";

/// The oldest open snapshot of a database.
#[derive(Debug, Clone)]
pub struct OpenSnapshot {
    /// The server process that holds it.
    pub pid: i32,
    /// Its `application_name`.
    pub application: String,
    /// The least time for which it had been open when it was found.
    pub age: Duration,
    horizon: String,
    found: Instant,
}

/// Returns the oldest snapshot on PostgreSQL. The server hides when another role's transaction began, so its
/// age adds up from the `previous` result.
#[tim_macros::boxed]
pub async fn find(
    database: &Database,
    previous: Option<&OpenSnapshot>,
) -> Result<Option<OpenSnapshot>, StoreError> {
    if database.engine() != Engine::Postgres {
        return Ok(None);
    }
    let rows = database.read_once(async |transaction| {
        transaction
            .rows_unexplained(summary("SELECT", ""), OLDEST, Vec::new())
            .await
    });
    let mut rows: Vec<(i32, String, String, u64)> = database.decode_all(&rows.await?)?;
    Ok(rows.pop().map(|(pid, application, horizon, seconds)| {
        let same = previous.filter(|previous| previous.pid == pid && previous.horizon == horizon);
        let observed = same.map_or(Duration::ZERO, |same| same.age + same.found.elapsed());
        OpenSnapshot {
            pid,
            application,
            age: observed.max(Duration::from_secs(seconds)),
            horizon,
            found: Instant::now(),
        }
    }))
}
