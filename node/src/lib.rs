//! The instant-messaging node: starts, drains and reconfigures the layers, and reports on them.
//!
//! ```text
//! tim-node → tim-node-edge, tim-node-admin → tim-node-service → tim-node-runtime
//!          → tim-core, tim-store, tim-cluster
//! ```

#![allow(missing_docs, reason = "internal crate")]
#![warn(clippy::disallowed_methods)]

mod admin_port;
mod backup;
mod backup_commands;
mod balance;
mod capacity;
mod clone_command;
mod command_line;
mod data_centers;
mod derived;
mod drain;
mod drain_request;
mod feature_level;
mod federation;
mod founder;
mod gauges;
mod journal_trim;
mod layers;
mod migrations;
mod node_control;
mod overview;
mod peer_services;
mod process;
mod reachability;
mod reason;
mod rebalance;
mod recorded_settings;
mod refill;
mod reload;
mod repair_commands;
mod repartition;
mod rewind;
mod row_expiry;
mod saturation;
mod start;
mod status;
mod storage_key;
mod tasks;
mod traffic;
mod watchers;
mod withdrawal_log;
mod withdrawals;

pub use capacity::SystemLimits;
pub use command_line::main;
pub use derived::telemetry_settings;
pub use reload::ConfigSource;
pub use start::{Environment, Node};
pub use tasks::declared as declared_tasks;

/// Returns the OpenAPI description of the admin API, which every node serves at `/api/v1/openapi.json`.
pub fn administrators_api() -> String {
    tim_node_admin::api_document()
}
