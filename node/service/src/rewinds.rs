//! An administrator's statements about rewinds, which the admin API and the control API share.

use std::time::Duration;
use tim_catalogue::Report;
use tim_core::id::DatabaseName;
use tim_core::rewind::SWITCHOVER_MAX;
use tim_node_runtime::Runtime;

/// Why a statement was not recorded.
#[derive(Debug, thiserror::Error)]
pub enum Refused {
    /// A field, and what is wrong with it. Nothing was changed.
    #[error("{0}: {1}")]
    Invalid(&'static str, String),
    /// Safe to retry.
    #[error("{0}")]
    Database(Report),
}

/// Confirms the rewinds up to the latest one. The caller names its epoch, so that it confirms none that it
/// has not seen.
#[crate::boxed]
pub async fn acknowledge(runtime: &Runtime, epoch: u64) -> Result<(), Refused> {
    let observed = match runtime.databases.rewind_epoch() {
        0 => "the cluster has had no rewind".to_owned(),
        latest if latest != epoch => format!("the latest rewind has the epoch {latest}; check tim status"),
        _ => {
            return runtime
                .databases
                .confirm_rewinds(epoch)
                .await
                .map(drop)
                .map_err(Refused::Database);
        }
    };
    Err(Refused::Invalid("epoch", observed))
}

/// Announces a switchover that loses nothing, or withdraws that with 0 seconds. Returns the end in Unix
/// milliseconds.
#[crate::boxed]
pub async fn announce_switchover(runtime: &Runtime, database: &str, seconds: u32) -> Result<i64, Refused> {
    let databases = &runtime.databases;
    let duration = Duration::from_secs(seconds.into());
    if duration > SWITCHOVER_MAX {
        return Err(Refused::Invalid(
            "seconds",
            format!("must be at most {}", SWITCHOVER_MAX.as_secs()),
        ));
    }
    let name = DatabaseName::new(database).ok();
    let Some(name) = name.filter(|name| databases.store().database(name).is_ok()) else {
        return Err(Refused::Invalid(
            "database",
            "no database has this name; tim status lists them".to_owned(),
        ));
    };
    databases
        .announce_switchover(&name, duration)
        .await
        .map_err(Refused::Database)
}
