//! The model behind `tim status`, for both local and Kubernetes clusters.
//!
//! A target gathers an [`Observation`]. [`tim_status::verdict::judge`] derives the verdict from that alone,
//! never from an earlier phase. [`document`] is the machine-readable output, and [`screen`] the text.

pub mod advice;
pub mod capacity;
pub mod data_centers;
pub mod document;
pub mod federation;
pub mod history;
pub mod jobs;
pub mod managed;
pub mod observation;
pub mod rewind;
pub mod screen;
pub mod slow_requests;
pub mod tasks;
#[cfg(test)]
pub(crate) mod tests;

pub use document::StatusDocument;
pub use observation::{Observation, RepartitionObservation};
pub use tim_status::verdict::Verdict;
