//! The background tasks of a node's access to the open network.

use crate::Network;
use std::sync::Arc;
use tim_node_runtime::jobs::Kind;

type Task = tim_node_runtime::task::Task<Network>;

pub fn list() -> Vec<Task> {
    vec![
        Task::job(Kind::AddressPublication, "Publishes all hosted addresses")
            .runs(|network| Arc::clone(network).publish_hosted()),
        Task::driver("federation directory", "Runs the directory on the elected node")
            .after(|network| network.until_active())
            .runs(|network| Arc::clone(network).stand_for_directory()),
        Task::driver("federation publications", "Hands records to the directory")
            .after(|network| network.until_active())
            .runs(|network| Box::pin(Arc::clone(network).forward_publications())),
        Task::driver("federation refreshes", "Looks up outdated records")
            .after(|network| network.until_active())
            .runs(|network| Arc::clone(network).run_refreshes()),
        Task::periodic("federation keys", "Closes links whose key was replaced")
            .after(|network| network.until_active())
            .runs(|network| network.follow_keys()),
        Task::periodic("federation links", "Closes idle links")
            .after(|network| network.until_active())
            .runs(|network| network.close_idle_links()),
        Task::periodic("federation partners", "Checks what each partner offers")
            .after(|network| network.until_active())
            .runs(|network| network.follow_partners()),
        // The directory's task starts these.
        Task::driver(
            "federation relays",
            "Forwards connections for or through partners",
        ),
        Task::periodic("federation reachability", "Lets peers dial this cluster"),
        Task::periodic("hosted addresses", "Counts the hosted addresses"),
        Task::periodic("federation record", "Reads this cluster's published record"),
    ]
}
