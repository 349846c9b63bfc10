//! Asks a server that flushes periodically whether it has on its disk what it held when a wait began.

use tim_catalogue::repartition::AWAITING_FLUSH;
use tim_core::repartition::FlushWait;
use tim_node_runtime::clock;
use tim_store::{Database, StoreError};

pub(super) async fn is_needed(wait: &FlushWait, database: &Database) -> Result<bool, StoreError> {
    Ok(wait.has_begun() || database.flushes_late().await?)
}

/// Returns `None` once the wait is over, and otherwise its reason, which names `subject`.
pub(super) async fn obstacle(
    wait: &mut FlushWait,
    database: &Database,
    subject: &str,
) -> Result<Option<String>, StoreError> {
    let is_over = wait.observe(database.log_flush().await?, clock::now());
    let code = AWAITING_FLUSH.code;
    let name = database.name();
    Ok((!is_over).then(|| format!("{code} database {name} has not flushed {subject} to its disk yet")))
}
