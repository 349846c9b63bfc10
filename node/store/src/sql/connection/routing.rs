//! Keeps reads on the primary behind a PostgreSQL proxy that balances them over standbys.
//!
//! Such a proxy sends a query of several statements to the primary, so a fence can be current while a lone
//! read is outdated.

use super::Driver;
use crate::sql::error::{DriverError, Fault};

/// Pgpool-II neither balances nor caches a statement that begins with a comment, unless `allow_sql_comments`
/// is on.
const PRIMARY_HINT: &str = "/*NO LOAD BALANCE*/ ";

/// A proxy takes this for an ordinary read, unlike `pg_is_in_recovery`, which is volatile.
const PROBE: &str = "SELECT current_setting('transaction_read_only')";

/// Marks a statement for the primary, if a proxy could take it for a read.
pub(super) fn for_primary(mut text: String) -> String {
    let start = text.trim_start();
    if ["SELECT", "WITH", "("].iter().any(|verb| start.starts_with(verb)) {
        text.insert_str(0, PRIMARY_HINT);
    }
    text
}

/// Fails if a lone read reaches a standby despite the hint. The connection's transactions must have been
/// found writable.
pub(super) async fn check_reads_reach_primary(driver: &mut Driver) -> Result<(), DriverError> {
    if !is_on(driver, PROBE.to_owned()).await? {
        return Ok(());
    }
    // The server may have become read-only just now.
    if is_on(driver, format!("BEGIN; {PROBE}; COMMIT")).await? {
        return Err(DriverError::read_only(Fault::ReadOnly));
    }
    let reason = "a proxy sends reads to a standby, which may lack commits; turn its load balancing off \
        (in Pgpool-II, set load_balance_mode or allow_sql_comments to off)";
    Err(DriverError::new(Fault::Unsupported, reason))
}

async fn is_on(driver: &mut Driver, query: String) -> Result<bool, DriverError> {
    let response = driver.plain(query).await.map_err(DriverError::of_handshake)?;
    Ok(response.is_on())
}
