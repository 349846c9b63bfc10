//! The pure planner: turns an observation of a TimCluster into actions and a status.
//!
//! ```text
//!   driver                        this crate                        driver
//!   Kubernetes, or    Observed ──▶ plan() ──▶ Plan { actions, ──▶   executes the actions in
//!   processes                                  status, requeue }    order; see `steps` for failures
//! ```
//!
//! Nothing here reads a clock, a socket or a random number, except that [`trust`] generates keys. Every plan
//! is computed from one observation and all state lives in the objects, so an operator that is killed at any
//! point can resume. If the observation matches the spec, the plan has no actions and an unchanged status.

#![allow(missing_docs, reason = "internal crate")]

pub mod access;
pub mod action;
pub mod adoption;
mod attachments;
pub mod backup;
pub mod balance;
pub mod cluster;
pub mod common_metadata;
pub mod condition;
pub mod control_api;
pub mod data_centers;
pub mod databases;
pub mod events;
mod exposure;
pub mod federation;
mod fields;
pub mod held_data;
pub mod intent;
pub mod last_working;
pub mod layout;
pub mod managed;
pub mod move_warnings;
pub mod names;
pub mod node_config;
pub mod objects;
pub mod observed;
pub mod ownership;
pub mod platform;
pub mod provided_key;
pub mod quantity;
pub mod repartition;
pub mod replace_request;
pub mod restore;
pub mod restrictions;
pub mod secret_files;
pub mod short_forms;
pub mod snapshot;
pub mod steps;
pub mod trust;

pub use action::{Action, SecretKind};
pub use cluster::{Plan, plan};
pub use observed::Observed;
pub use tim_proto::rewind;
