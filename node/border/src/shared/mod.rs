//! The code that replication between data centres and federation have in common.

pub(crate) mod answers;
pub(crate) mod calls;
pub(crate) mod cursors;
pub(crate) mod driver;
pub(crate) mod member_states;
pub(crate) mod shipments;
