//! Scenarios that each use their own namespace, and so run concurrently.

mod autoscaling;
pub(crate) mod certificates;
pub(crate) mod chatting;
mod coexistence;
mod data_centers;
mod databases;
mod deletion;
mod fallback;
mod federation;
mod life;
pub(crate) mod managed;
mod mistakes;
mod network;
mod platform;
mod quiet;
mod recovery;
mod refusals;
mod restored;
mod revisions;
mod tracing;
