//! The background tasks of the node itself, and the declarations of all crates.

use crate::layers::Layers;
use crate::{
    balance, gauges, journal_trim, migrations, reachability, recorded_settings, repartition, rewind,
    row_expiry, storage_key, watchers, withdrawals,
};
use futures::future::BoxFuture;
use std::sync::Arc;
use tim_node_border::link;
use tim_node_runtime::jobs::Kind;
use tim_node_runtime::task::Declaration;
use tim_node_service::tasks::may_change_data;
use tim_node_service::{outbox, packing, retention, tenants, webhooks};

type Task = tim_node_runtime::task::Task<Layers>;

pub(crate) fn list() -> Vec<Task> {
    general().into_iter().chain(withdrawal_log()).collect()
}

fn withdrawal_log() -> [Task; 4] {
    [
        Task::driver("withdrawal log", "Logs withdrawals and erasures on the volume")
            .runs(|node| withdrawals::write(node)),
        Task::driver("withdrawal peers", "Copies the other nodes' withdrawal logs")
            .runs(|node| withdrawals::peers::follow(node)),
        Task::driver("withdrawal copy", "Copies the withdrawal log to the backups")
            .runs(|node| withdrawals::bucket::follow(node)),
        Task::driver("withdrawal replay", "Repeats withdrawals after a rewind")
            .runs(|node| withdrawals::replay::follow(node)),
    ]
}

fn general() -> Vec<Task> {
    vec![
        Task::job(Kind::JournalTrimming, "Deletes old journal records")
            .runs(|node| Box::pin(journal_trim::run(Arc::clone(node)))),
        Task::job(Kind::OnlineMigration, "Builds indexes and fills new columns")
            .runs(|node| Box::pin(migrations::run(Arc::clone(&node.runtime)))),
        Task::job(Kind::Retention, "Deletes expired messages")
            .after(|node| may_change_data(&node.service))
            .runs(|node| retention::run(Arc::clone(&node.runtime), Arc::clone(&node.retention_scans))),
        Task::job(Kind::Packing, "Packs old messages into compressed blocks")
            .only_if(|node| node.config.storage.pack_after_days != Some(0))
            .after(|node| may_change_data(&node.service))
            .runs(|node| packing::run(Arc::clone(&node.runtime), Arc::clone(&node.packing))),
        Task::job(Kind::RowExpiry, "Deletes expired rows and delivered events")
            .runs(|node| row_expiry::run(Arc::clone(&node.runtime))),
        Task::periodic("recorded time", "Confirms each database's recorded time")
            .runs(|node| watchers::confirm_time(node)),
        Task::driver("tenant changes", "Evicts changed tenants from the caches")
            .only_if(|node| node.config.tenants.enabled)
            .runs(|node| node.runtime.follow_tenant_changes()),
        Task::job(Kind::TenantCrossings, "Counts relations between tenants")
            .only_if(|node| node.config.tenants.enabled)
            .runs(count_crossings),
        Task::periodic("health checks", "Checks the clock, latency and control group")
            .runs(|node| watchers::environment(node)),
        Task::periodic("leader handover", "Moves leadership off a cut-off node")
            .runs(|node| reachability::hand_over_leadership(node)),
        Task::periodic("rewind grace", "Confirms rewinds after their grace period")
            .only_if(|node| node.config.storage.rewind_grace_days > 0)
            .runs(|node| rewind::confirm_after_grace(node)),
        Task::periodic("abandoned copies", "Deletes copies that ended moves have left")
            .runs(|node| repartition::abandoned::run(&node.runtime, &node.control)),
        Task::periodic("vacuum after cleanup", "Vacuums PostgreSQL after a move")
            .runs(|node| repartition::vacuum::run(&node.runtime, &node.control)),
        Task::periodic("recorded settings", "Records new protecting settings")
            .runs(|node| recorded_settings::run(node)),
        Task::periodic("storage key file", "Loads new storage keys")
            .runs(|node| storage_key::follow(&node.runtime, &node.rotation)),
        Task::periodic("data centre check", "Stops a node that should replicate")
            .only_if(|node| node.border.is_none())
            .runs(|node| link::watch_unconfigured(&node.runtime)),
        Task::driver("members", "Applies changes of the membership")
            .runs(|node| watchers::members(Arc::clone(node))),
        Task::driver("control", "Applies the control group's partition map")
            .runs(|node| watchers::control(Arc::clone(node))),
        Task::driver("reachability", "Finds what each node is cut off from")
            .runs(|node| reachability::run(Arc::clone(node))),
        Task::driver("marks", "Shares high-water marks through the control group")
            .runs(|node| rewind::exchange_high_water_marks(Arc::clone(node))),
        Task::driver("rewinds", "Discards the history that a rewind has lost")
            .runs(|node| rewind::follow(Arc::clone(node))),
        Task::driver("rebalance", "Moves sessions between nodes")
            .runs(|node| Arc::clone(&node.rebalancing).run()),
        Task::driver("sampling", "Samples the databases when the operator asks")
            .runs(|node| balance::run(Arc::clone(&node.balancing), Arc::clone(&node.runtime))),
        Task::driver("outbox", "Delivers webhook events").runs(|node| {
            let consumers = webhooks::consumers(&node.runtime, &node.webhooks);
            outbox::run(Arc::clone(&node.runtime), consumers)
        }),
        // These take their resources from the node's start.
        Task::job(Kind::KeyRotation, "Re-encrypts rows with the newest storage key"),
        Task::periodic("storage key choice", "Chooses the key that every node has"),
        Task::periodic("slow start", "Repeats the warning about an unfinished start"),
        Task::periodic("trust files", "Reloads the node's certificate and key ring"),
        Task::periodic("configuration", "Reloads the configuration and credentials"),
        Task::periodic("memory", "Limits connections while memory is short"),
        Task::periodic("feature level", "Raises the cluster's feature level"),
        Task::periodic(
            "repartition progress",
            "Replicates the coordinator's measurements",
        ),
        Task::periodic("held cleanup", "Resumes a cleanup that an erasure waits for"),
        Task::driver("peer listener", "Serves other nodes and the operator"),
        Task::driver("gossip", "Detects joining and failed nodes"),
        Task::driver("control group", "Runs Raft, and maintains its voters"),
        Task::driver("rejoin", "Rejoins after peers have marked this node as failed"),
        Task::driver("drain", "Hands this node's work over"),
        Task::driver("repartition", "Coordinates a repartition on the leader"),
        Task::driver("scheduler probe", "Measures how late timers fire"),
    ]
}

fn count_crossings(node: &Arc<Layers>) -> BoxFuture<'_, ()> {
    let crossings = tenants::CrossingCount::default();
    gauges::register_crossings(&crossings);
    tenants::count_crossings(Arc::clone(&node.service.tenants), crossings)
}

/// Returns the background tasks of every part of the node, with the part's title.
pub fn declared() -> Vec<(&'static str, Vec<Declaration>)> {
    fn of<C>(list: Vec<tim_node_runtime::task::Task<C>>) -> Vec<Declaration> {
        list.iter().map(|task| task.declaration).collect()
    }
    vec![
        ("Node", of(list())),
        ("Runtime", of(tim_node_runtime::tasks::list())),
        ("Service", of(tim_node_service::tasks::list())),
        ("Clients", of(tim_node_edge::tasks::list())),
        ("Admin APIs", of(tim_node_admin::tasks::list())),
        ("Data centres", of(tim_node_border::tasks::list())),
        ("Federation", of(tim_node_border::federation::tasks::list())),
        ("Open network", of(tim_node_network::tasks::list())),
    ]
}
