//! Code shared by replication between data centres and by federation.

pub(crate) mod answers;
pub(crate) mod calls;
pub(crate) mod cursors;
pub(crate) mod driver;
pub(crate) mod member_states;
pub(crate) mod shipments;
