//! The background tasks of the client listener.

use crate::Edge;

type Task = tim_node_runtime::task::Task<Edge>;

pub fn list() -> Vec<Task> {
    vec![
        Task::periodic("connection timers", "Fires the connections' timers")
            .runs(|edge| edge.wheel.turn(&edge.runtime.health)),
        // The node starts this.
        Task::driver("client listener", "Accepts clients"),
    ]
}
