//! The background tasks of replication between federated clusters.

use super::receiving::storage;
use super::{Federation, attachments, hosting, presence, shipping, sweep};
use tim_node_runtime::jobs::Kind;

type Task = tim_node_runtime::task::Task<Federation>;

pub fn list() -> Vec<Task> {
    vec![
        Task::job(Kind::FederationSweep, "Compares logs with other clusters")
            .after(|federation| federation.network.until_active())
            .runs(|federation| sweep::run(Federation::clone(federation))),
        Task::job(Kind::RemoteStorageCount, "Charges older events to quotas")
            .after(|federation| federation.network.until_active())
            .runs(|federation| storage::count_older(Federation::clone(federation))),
        Task::driver("federation shipping", "Sends changes to other clusters")
            .after(|federation| federation.network.until_active())
            .runs(|federation| shipping::run(Federation::clone(federation))),
        Task::driver("federation hosting", "Runs the queued work of hosted addresses")
            .after(|federation| federation.network.until_active())
            .runs(|federation| hosting::run(Federation::clone(federation))),
        Task::periodic("federation resync", "Compares guests after a start or rewind")
            .after(|federation| federation.network.until_active())
            .runs(|federation| hosting::resync::run(federation)),
        Task::driver("federation attachments", "Copies files from other clusters")
            .after(|federation| federation.network.until_active())
            .runs(|federation| attachments::run(Federation::clone(federation))),
        Task::periodic("remote storage", "Measures what other clusters store here")
            .after(|federation| federation.network.until_active())
            .runs(|federation| storage::run(federation)),
        Task::periodic("federation rooms", "Compares the rooms of online addresses")
            .after(|federation| federation.network.until_active())
            .runs(|federation| sweep::compare_rooms(federation)),
        Task::periodic(
            "federation presence",
            "Expires the presence of failed hosts' users",
        )
        .after(|federation| federation.network.until_active())
        .runs(|federation| presence::run(federation)),
        // The node or a task above starts these.
        Task::driver("federation listener", "Serves other clusters"),
        Task::periodic("federation shedding", "Disconnects clusters from a cut-off node"),
        Task::periodic("federation gateways", "Starts and stops this node's gateways"),
        // Each gateway has these.
        Task::periodic("federation events", "Routes new events to their clusters"),
        Task::periodic("federation states", "Routes changed states to their clusters"),
        Task::periodic("federation discovery", "Takes over other gateways' backlog"),
        Task::periodic("federation backlog", "Counts the unsent changes"),
    ]
}
