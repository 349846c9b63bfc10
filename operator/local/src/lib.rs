//! The local driver: runs a cluster's nodes as processes on this machine.
//!
//! `.tim/` takes the place of the API server and holds the same objects that Kubernetes would ([`objects`]).
//! One process per cluster, the supervisor, observes the nodes, calls the planner and executes its actions.

#![allow(missing_docs, reason = "internal crate")]

mod access;
mod assignment;
pub mod certificates;
pub mod changes;
pub mod control;
pub mod data_centers;
pub mod databases;
pub mod directory;
pub mod documents;
pub mod event;
pub mod exposure;
mod federation;
pub mod file;
mod inline;
mod kubernetes_fields;
pub mod launch;
pub mod load;
pub mod lock;
pub mod maintenance;
pub mod managed;
pub mod node_record;
pub mod objects;
pub mod poller;
pub mod port;
pub mod process;
mod provided_key;
pub mod reservations;
pub mod runner;
mod secret_files;
pub mod supervisor;
pub mod trust;
pub mod view;
pub mod workload;
