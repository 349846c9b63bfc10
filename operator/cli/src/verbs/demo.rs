//! `tim up --kubernetes` and `tim down --kubernetes`: the operator and the example cluster from a checkout,
//! without a registry.
//!
//! Everything except the CRDs is in one labelled namespace. Each step can be repeated, so a rerun resumes or
//! updates.

mod images;
mod install;
mod loader;
mod remove;
mod site;
mod tool;

pub use install::up;
pub use remove::down;
