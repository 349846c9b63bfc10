//! A Galera member receives every commit before it is acknowledged, but applies it later.

use super::Driver;

/// Waits until a member has applied all commits of its cluster. A new writer would otherwise seem to have
/// lost the last ones.
pub(super) async fn catch_up(driver: &mut Driver) -> Result<(), sqlx::Error> {
    const IS_MEMBER: &str = "SHOW GLOBAL VARIABLES WHERE Variable_name = 'wsrep_on' AND Value = 'ON'";
    const CAUSAL_READ: &str =
        "SET SESSION wsrep_sync_wait = 1; SELECT 1; SET SESSION wsrep_sync_wait = DEFAULT";
    let is_member = !driver.plain(IS_MEMBER).await?.rows.is_empty();
    if is_member {
        driver.plain(CAUSAL_READ).await?;
    }
    Ok(())
}
