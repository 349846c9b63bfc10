//! Scenarios that disturb the whole Kubernetes cluster, and so run one at a time.

mod autoscaling;
mod backup;
mod balance;
mod drain;
mod drills;
mod flux;
mod guides;
pub(crate) mod layout;
mod operator;
mod production;
mod reinstallation;
mod replacement;
mod restore_drill;
mod second_installation;
mod storage_classes;
mod unattended;
