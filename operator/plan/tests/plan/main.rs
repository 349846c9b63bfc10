//! The planner against a model of Kubernetes.

mod failures;
mod model;
mod pages;
mod scenarios;
mod volumes;
mod walks;
