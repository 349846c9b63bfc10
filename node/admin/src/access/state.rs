//! The state that the routes share.

use super::Access;
use crate::overview::OverviewSource;
use std::sync::{Arc, OnceLock};
use tim_node_service::Service;

/// The state of the admin routes.
#[derive(Debug, Clone)]
pub struct AdminState {
    /// Empty while the node starts.
    pub service: Arc<OnceLock<Arc<Service>>>,
    /// Empty while the node starts.
    pub overview: Arc<OnceLock<Box<dyn OverviewSource>>>,
    pub access: Arc<Access>,
}
