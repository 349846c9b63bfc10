//! The settings and limits of tenants, and the relations that cross them. `AccessControl` enforces their
//! boundary.

mod crossings;
pub(crate) mod limits;
pub(crate) mod settings;
mod watch;

pub use crossings::{Crossing, CrossingKind};
pub use watch::{CrossingCount, count_crossings};

use limits::TenantLimits;
use std::sync::Arc;
use tim_node_runtime::Runtime;

/// A node's tenants.
#[derive(Debug)]
pub struct Tenants {
    runtime: Arc<Runtime>,
    pub limits: TenantLimits,
}

impl Tenants {
    pub(crate) fn new(runtime: &Arc<Runtime>) -> Self {
        Self {
            runtime: Arc::clone(runtime),
            limits: TenantLimits::new(Arc::clone(runtime)),
        }
    }
}
