//! Scenarios on a real Kubernetes. `e2e/kubernetes/run` provides the cluster and the images, and sets the
//! order:
//!
//! | module | runs | covers |
//! |---|---|---|
//! | `api`, `chart` | first | validation by the API server and Helm; needs no running node |
//! | `cluster` | concurrently | TimClusters, each in its own namespace |
//! | `alone` | one at a time | cluster-wide disturbances, such as draining a Kubernetes node or killing the operator |
//! | `afterwards` | last | the audit log and the telemetry of the whole run |
#![allow(
    clippy::print_stderr,
    reason = "measured times and tallies are shown beside the results"
)]

mod afterwards;
mod alone;
mod api;
mod chart;
mod cluster;
