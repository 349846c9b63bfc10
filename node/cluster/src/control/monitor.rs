//! Checks that this node's group is still the cluster's, and diagnoses a missing leader.
//!
//! It runs separately from [`super::maintainer`], whose calls wait indefinitely while there is no quorum.

use super::founder::Founder;
use super::group::Shared;
use super::recovery::survey;
use super::schedule::Schedule;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Steps between checks while there is no leader.
const STEPS_WITHOUT_LEADER: u32 = 4;
/// Steps between checks while there is a leader. A group that was replaced while it was cut off has a leader
/// too.
const STEPS_WITH_LEADER: u32 = 20;
/// Longest wait for the bootstrap row.
const ROW_TIMEOUT: Duration = Duration::from_secs(5);

/// Runs until the group is stopped on this node.
pub(super) async fn run(shared: Arc<Shared>, founder: Arc<dyn Founder>) {
    let step = shared.settings.step;
    let mut checked: Option<Instant> = None;
    let mut surveys = Schedule::new(step * STEPS_WITHOUT_LEADER);
    loop {
        let has_leader = shared.status().leader.is_some();
        if !has_leader || checked.is_none_or(|at| at.elapsed() >= step * STEPS_WITH_LEADER) {
            checked = Some(Instant::now());
            let named = check_group(&shared, founder.as_ref()).await;
            let group = named.unwrap_or_else(|| shared.group());
            let status = shared.status();
            if status.quorum.is_none() {
                // There has been a leader since the last survey.
                surveys.reset();
            }
            let members = shared.members.borrow().clone();
            if status.leader.is_none() && group != 0 && surveys.begin((members, group), Instant::now()) {
                shared.set_diagnosis(survey(&shared).await.quorum(group));
            }
        }
        tokio::time::sleep(step * STEPS_WITHOUT_LEADER).await;
    }
}

/// Discards this node's Raft state if the bootstrap row names another group. Returns the row's group, if it
/// can be read.
async fn check_group(shared: &Shared, founder: &dyn Founder) -> Option<u64> {
    let before = shared.identity();
    let row = tokio::time::timeout(ROW_TIMEOUT, founder.group()).await;
    let named = row.ok()?.ok()??;
    let (_, group) = before;
    if group != 0 && group != named {
        let _identity = shared.identity_changes.lock().await;
        // A recovery on this node may have finished since the row was read.
        if shared.identity() == before {
            tracing::warn!("this node's control group was replaced; joining the cluster's group");
            if let Err(error) = shared.reset_raft_state().await {
                let code = error.cause().code;
                tracing::error!(code, %error, "{code}: cannot discard the old control group state");
            }
        }
    }
    Some(named)
}
