//! The background tasks of the admin APIs. The node starts them, some before it has its other parts.

type Task = tim_node_runtime::task::Task<()>;

pub fn list() -> Vec<Task> {
    vec![
        Task::driver(
            "admin listener",
            "Serves the admin API, the status and the metrics",
        ),
        Task::driver("server API", "Serves upstream tim's server API"),
        Task::periodic("admin credentials", "Reloads the admin tokens and users"),
    ]
}
