//! The catalogue of error codes.
//!
//! Each cause of failure has one code: `TIM-`, a class letter and three digits. The same code appears in the
//! terminal, conditions, Events, logs, HTTP problem bodies, error responses to clients and the documentation.
//! `tim explain` prints these texts, and `docs/reference/errors.md` is generated from them. A [`Report`] adds
//! the values observed at the time of a failure.
//!
//! Class letters: C configuration, S storage, N nodes and trust, R repartition, P client protocol, K
//! Kubernetes, L command line, A administration. The letter distinguishes these codes from the four-digit
//! codes of the wire protocol, which [`wire::explain`] covers.

#![allow(missing_docs, reason = "internal crate")]

pub mod administration;
mod cause;
mod chain;
pub mod command_line;
pub mod configuration;
pub mod kubernetes;
pub mod kubernetes_backup;
pub mod kubernetes_classes;
pub mod kubernetes_databases;
pub mod kubernetes_exposure;
pub mod kubernetes_host;
pub mod kubernetes_keys;
pub mod kubernetes_readiness;
pub mod kubernetes_restore;
pub mod kubernetes_rollout;
pub mod node;
pub mod protocol;
pub mod repartition;
mod report;
pub mod storage;
pub mod wire;

pub use cause::{Cause, Class, Severity};
pub use chain::chain;
pub use report::Report;

/// Returns all causes, ordered by class and number.
pub fn all() -> impl Iterator<Item = &'static Cause> {
    [
        configuration::ALL,
        storage::ALL,
        node::ALL,
        repartition::ALL,
        protocol::ALL,
        kubernetes::ALL,
        kubernetes_backup::ALL,
        kubernetes_rollout::ALL,
        kubernetes_databases::ALL,
        kubernetes_exposure::ALL,
        kubernetes_restore::ALL,
        kubernetes_keys::ALL,
        kubernetes_host::ALL,
        kubernetes_classes::ALL,
        kubernetes_readiness::ALL,
        command_line::ALL,
        administration::ALL,
    ]
    .into_iter()
    .flatten()
    .copied()
}

/// Finds a cause by its code, ignoring case. The `TIM-` prefix is optional.
pub fn find(code: &str) -> Option<&'static Cause> {
    let wanted = code.trim().to_ascii_uppercase();
    let wanted = wanted.strip_prefix("TIM-").unwrap_or(&wanted).to_owned();
    all().find(|cause| cause.code.strip_prefix("TIM-") == Some(wanted.as_str()))
}

#[cfg(test)]
mod tests;
