//! A logged-in connection: drives the delivery state machine (`tim_core::session`) and tracks the session's
//! own pending messages.

mod batch;
mod deliveries;
pub(crate) mod frames;
mod live;
pub(crate) mod moderation;
mod pending;
mod reads;
mod truncate;

pub(crate) use batch::Batch;
pub(crate) use live::Live;
pub(crate) use pending::{Pending, PendingQueue};
