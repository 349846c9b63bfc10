//! The planner against a model of Kubernetes.

mod model;
mod pages;
mod scenarios;
mod walks;
