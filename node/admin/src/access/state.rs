//! The state that the routes share.

use super::Access;
use std::sync::{Arc, OnceLock};
use tim_node_service::Service;

/// The state of the admin routes.
#[derive(Debug, Clone)]
pub struct AdminState {
    /// Empty while the node starts.
    pub service: Arc<OnceLock<Arc<Service>>>,
    /// Who may call.
    pub access: Arc<Access>,
}
