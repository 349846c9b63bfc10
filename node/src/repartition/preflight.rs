//! Checks before a repartition is accepted: all nodes run one version, and it can move what the databases
//! hold.

use futures::future::join_all;
use std::time::Duration;
use tim_catalogue::{Report, node as node_causes, repartition as causes};
use tim_cluster::links::Links;
use tim_core::feature::FeatureLevel;
use tim_core::id::NodeName;
use tim_core::repartition::Plan;
use tim_node_runtime::databases::Databases;
use tim_store::{StoreError, repartition};
use tokio::time::timeout;

/// Limit for each check. They run concurrently, and the caller waits 5 s for the response.
const CHECK_TIMEOUT: Duration = Duration::from_secs(3);

/// Fails if the plan must not start now. `peers` are the other members of the cluster.
pub(super) async fn check(
    databases: &Databases,
    links: &Links,
    peers: &[NodeName],
    plan: &Plan,
) -> Result<(), Report> {
    let versions = join_all(peers.iter().map(|peer| check_version(links, peer)));
    let (versions, schema) = tokio::join!(
        versions,
        timeout(CHECK_TIMEOUT, Box::pin(check_databases(databases, plan)))
    );
    versions.into_iter().collect::<Result<(), _>>()?;
    match schema {
        Ok(Err(
            error @ (StoreError::UnknownSchema { .. }
            | StoreError::BackfillPending { .. }
            | StoreError::UnsafeTable { .. }
            | StoreError::Unflushed { .. }
            | StoreError::TargetNotEmpty { .. }),
        )) => Err(error.report()),
        // The coordinator waits out an outage, and repeats the check before it copies anything.
        _ => Ok(()),
    }
}

async fn check_databases(databases: &Databases, plan: &Plan) -> Result<(), StoreError> {
    let store = databases.store();
    if plan.moves_data() && !databases.accepts_commit_loss(&plan.target) {
        store.database(&plan.target)?.require_flush().await?;
    }
    repartition::check_move(store, plan).await
}

/// Versions that support the same feature level store the same data, so only the level is compared.
async fn check_version(links: &Links, peer: &NodeName) -> Result<(), Report> {
    let query = async { links.link(peer).await.ok()?.feature_support().await };
    let Ok(Some(support)) = timeout(CHECK_TIMEOUT, Box::pin(query)).await else {
        let observed = format!("{peer} did not report its version");
        return Err(Report::new(&node_causes::NODE_UNREACHABLE, observed));
    };
    let theirs = support.supported;
    let ours = FeatureLevel::SUPPORTED;
    if theirs == ours {
        return Ok(());
    }
    let observed =
        format!("the nodes run different versions: {peer} supports feature level {theirs}, this node {ours}");
    Err(Report::new(&causes::ROLLOUT_IN_PROGRESS, observed))
}
