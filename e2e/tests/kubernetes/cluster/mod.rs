//! TimClusters, each in a namespace of its own; several at once.

mod autoscaling;
mod certificates;
mod chatting;
mod coexistence;
mod data_centers;
mod databases;
mod deletion;
mod federation;
mod life;
mod network;
mod platform;
mod quiet;
mod recovery;
mod refusals;
mod revisions;
mod tracing;
