//! The steps from running to serving: open the databases, load the partition map, and join the cluster.

use super::build::RETRY;
use crate::founder::DatabaseFounder;
use crate::layers::Layers;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::{Report, node as causes};
use tim_cluster::membership::MemberState;
use tim_core::map::PartitionMap;
use tim_node_border::link;
use tim_node_runtime::engine;
use tim_node_runtime::health::{Component, Effect};

/// A node without a partition map starts with the databases that are open after this time.
const PARTIAL_AFTER: Duration = Duration::from_secs(4);

/// Opens the databases, reads or creates the partition map, and joins the cluster. Returns when this node is
/// in its own view.
///
/// # Errors
/// The databases belong to a data centre that this node is not configured as, or hold an account that
/// prevents federation.
pub(super) async fn wait_until_ready(node: &Arc<Layers>) -> Result<(), Report> {
    crate::rewind::expect(&node.databases, &node.control.view().borrow().state);
    node.databases.consult(
        node.name.clone(),
        node.peers.links().clone(),
        node.members.clone(),
    );
    node.databases.listen_for(node.membership.older_nodes());
    node.databases.configure(&node.config);
    node.control.run(Arc::new(DatabaseFounder {
        databases: Arc::clone(&node.databases),
        node: node.name.clone(),
    }));
    say(node, "waiting for databases");
    let map = tokio::select! {
        map = map_of_fences(node) => map,
        map = map_of_peers(node) => map,
    };
    loop {
        let _ = tokio::time::timeout(PARTIAL_AFTER, until_checked(node)).await;
        if !node.databases.is_raising_level() {
            break;
        }
        until_raised(node).await;
    }
    node.databases.check_clock().await;
    node.databases.settle_account_rule().await;
    node.databases.refresh_level().await;
    node.databases.record_held_data().await;
    node.databases.refresh_identity().await;
    node.databases.begin_with(Arc::clone(&map));
    // The control group's map may have arrived since, and a guess must not replace it.
    let published = node.control.view().borrow().state.map.clone();
    let adopted = published.and_then(|published| node.databases.adopt(published));
    node.engine.post(engine::Input::Map(adopted.unwrap_or(map)));
    // The map may be partly a guess if it was read while databases were still opening.
    node.databases.need_map.notify_one();
    match &node.border {
        Some(border) => border.load().await?,
        None => link::check_unconfigured(&node.runtime).await?,
    }
    crate::withdrawals::note_possible_rollback(node).await;
    crate::withdrawals::replay::at_start(node).await;
    crate::federation::activate(node).await?;
    node.journal.catch_up().await;
    crate::recorded_settings::record_at_start(node).await;
    say(node, "joining the cluster");
    let mut members = node.members.clone();
    let _ = node.membership.set_state(MemberState::Serving).await;
    let _ = members
        .wait_for(|members| members.view().contains(&node.name))
        .await;
    Ok(())
}

/// Waits until every database is open or has failed again. Requests are refused while it is being checked,
/// and an earlier failure may be from before its server started.
async fn until_checked(node: &Layers) {
    let databases = &node.databases;
    let mut opened = node.databases.opened();
    let begun = tokio::time::Instant::now();
    let retried_after = Duration::from_millis(node.config.storage.retry_interval_millis).saturating_mul(2);
    let has_failed = |name: &_| begun.elapsed() >= retried_after && databases.error_at(name).is_some();
    while databases
        .declared()
        .iter()
        .any(|name| !databases.is_open(name) && !has_failed(name))
    {
        let _ = tokio::time::timeout(RETRY, opened.changed()).await;
    }
}

/// Waits while old data is raised to the floor. A node that joined meanwhile would get requests that it
/// cannot serve.
async fn until_raised(node: &Layers) {
    say(node, "raising the feature level of old data");
    let mut opened = node.databases.opened();
    while node.databases.is_raising_level() {
        let _ = tokio::time::timeout(RETRY, opened.changed()).await;
    }
    say(node, "waiting for databases");
}

fn say(node: &Layers, what: &str) {
    node.health.raise(
        Component::Start,
        Effect::NotReady,
        Report::new(&causes::STARTING, what),
    );
}

/// Reads the partition map from the fences of all databases or, after [`PARTIAL_AFTER`], of the open ones. A
/// new cluster waits for all of them.
async fn map_of_fences(node: &Layers) -> Arc<PartitionMap> {
    let mut opened = node.databases.opened();
    let mut begun = tokio::time::Instant::now();
    loop {
        if node.databases.is_raising_level() {
            until_raised(node).await;
            begun = tokio::time::Instant::now();
        }
        let all = node.databases.declared().len();
        if opened.borrow_and_update().len() >= all {
            match node.databases.founding_map().await {
                Ok(map) => return Arc::new(map),
                Err(error) => node
                    .health
                    .raise(Component::Start, Effect::NotReady, error.report()),
            }
        } else if begun.elapsed() >= PARTIAL_AFTER
            && let Some(map) = node.databases.partial_map(&node.databases.map()).await
        {
            tracing::warn!(
                "starting with unavailable databases; their slots are not served until they recover"
            );
            return Arc::new(map);
        }
        let _ = tokio::time::timeout(RETRY, opened.changed()).await;
    }
}

/// Waits for the control group's partition map, so that a node can start while a database is down.
async fn map_of_peers(node: &Layers) -> Arc<PartitionMap> {
    let mut view = node.control.view();
    loop {
        if let Some(map) = view.borrow_and_update().state.map.clone() {
            return Arc::new(map);
        }
        if view.changed().await.is_err() {
            std::future::pending::<()>().await;
        }
    }
}
