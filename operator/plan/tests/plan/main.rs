//! The planner against a model of Kubernetes.

mod failures;
mod model;
mod pages;
mod rollouts;
mod scenarios;
mod volumes;
mod walks;
