//! The background tasks of the runtime.

use crate::{Runtime, databases};
use std::sync::Arc;

type Task = crate::task::Task<Runtime>;

pub fn list() -> Vec<Task> {
    vec![
        Task::periodic("delivery repair", "Repairs lost deliveries")
            .runs(|runtime| runtime.sessions.repair(&runtime.health)),
        Task::periodic("partition map", "Rereads the databases' fences")
            .runs(|runtime| databases::follow(&runtime.databases, &runtime.engine)),
        Task::periodic("cluster identity", "Reads whether the cluster is a copy")
            .runs(|runtime| databases::follow_identity(&runtime.databases)),
        Task::driver("journals", "Reads each database's journal")
            .runs(|runtime| Arc::clone(&runtime.journal).run()),
        // The node starts these.
        Task::driver("engine", "Runs the homes and the presence shards"),
        Task::driver("streams", "Relays streamed messages between nodes"),
        Task::driver("presence store", "Keeps the sessions in Redis"),
        Task::periodic("listener certificate", "Reloads a listener's certificate"),
        // Each configured database has these.
        Task::driver("database connection", "Opens, probes and reopens a database"),
        Task::periodic("database statistics", "Reads a database's size and settings"),
        Task::periodic("planner statistics", "Analyses tables that have grown"),
        Task::periodic("high-water mark", "Advances the mark that reveals a rewind"),
        Task::periodic("writers", "Checks the commit receipts of the nodes"),
    ]
}
