//! Reports the new defaults that need a decision in a cluster that may have users from an older release.

use std::time::Duration;
use tim_catalogue::Report;
use tim_catalogue::node::{APP_PROFILE_UNDECIDED, EARLIER_ACCESS_UNREVIEWED};
use tim_config::{Admission, NodeConfig};
use tim_node_runtime::Runtime;
use tim_node_runtime::periodic::Periodic;

/// The pause while no database responds.
const RETRY_PAUSE: Duration = Duration::from_secs(10);
/// Only a database that was unreachable can change the result.
const PAUSE: Duration = Duration::from_secs(3_600);

/// Returns the advice that an older cluster gets for this configuration.
pub(crate) fn advice(config: &NodeConfig) -> Option<Report> {
    let keys = config.undecided_app_keys().join(", ");
    if !keys.is_empty() {
        let observed = format!("the profile app now refuses what these unset keys allow: {keys}");
        return Some(Report::new(&APP_PROFILE_UNDECIDED, observed));
    }
    let accounts = match config.admission("") {
        Admission::Issuer | Admission::External => "",
        Admission::ClosedByDefault(_) => {
            "registration was open and is now closed, so earlier accounts may be anyone's; "
        }
        _ => "registration was open and now needs a code, so earlier accounts may be anyone's; ",
    };
    let observed = format!("{accounts}earlier rooms of the admin API are open unless created as private");
    config
        .has_default_registration()
        .then(|| Report::new(&EARLIER_ACCESS_UNREVIEWED, observed))
}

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
    match advice(&runtime.config) {
        Some(report) if is_new => decisions.clear(report.cause()),
        Some(report) => decisions.raise(report),
        None => {}
    }
    Ok(())
}
