//! The planner against a model of Kubernetes.

mod adoption;
mod advice;
mod argo_cd;
mod backups;
mod classes;
mod data_centers;
mod databases;
mod deletion;
mod events;
mod failures;
mod federation;
mod layouts;
mod lost_machines;
mod mistakes;
mod model;
mod pacing;
mod pages;
mod rollouts;
mod scenarios;
mod short_forms;
mod storage_key;
mod volumes;
mod walks;
