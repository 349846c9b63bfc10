//! Reports the new defaults of the profile `app` in a cluster that may have users from an older release.

use std::time::Duration;
use tim_catalogue::Report;
use tim_catalogue::node::APP_PROFILE_UNDECIDED;
use tim_node_runtime::Runtime;
use tim_node_runtime::periodic::Periodic;

/// The pause while no database responds.
const RETRY_PAUSE: Duration = Duration::from_secs(10);
/// Only a database that was unreachable can change the result.
const PAUSE: Duration = Duration::from_secs(3_600);

#[crate::boxed]
pub(crate) async fn follow(runtime: &Runtime) {
    Periodic::new(&runtime.health, "undecided settings", RETRY_PAUSE)
        .run_with((), |(), task| check(runtime, task))
        .await;
}

#[crate::boxed]
async fn check(runtime: &Runtime, task: &mut Periodic<'_>) -> Result<(), Report> {
    let Some(is_new) = runtime.databases.has_founding_record().await else {
        return Ok(());
    };
    task.set_interval(PAUSE);
    let decisions = &runtime.health.decisions;
    if is_new {
        decisions.clear(&APP_PROFILE_UNDECIDED);
    } else {
        let keys = runtime.config.undecided_app_keys().join(", ");
        let observed = format!("the profile app now refuses what these unset keys allow: {keys}");
        decisions.raise(Report::new(&APP_PROFILE_UNDECIDED, observed));
    }
    Ok(())
}
