//! The model behind `tim status`, for both local and Kubernetes clusters.
//!
//! A target gathers an [`Observation`]. [`verdict::judge`] derives the verdict from that alone, never from an
//! earlier phase. [`document`] is the machine-readable output, and [`screen`] the text.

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
pub mod room;
pub mod screen;
pub mod slow_requests;
pub mod tasks;
pub mod verdict;

pub use document::{StatusDocument, Verdict};
pub use observation::{Observation, RepartitionObservation};
