//! The owners of the tables that move with their slots. Each module encodes, reads and writes one kind of
//! row.
//!
//! A module may call another one here, as a report queues its webhook event. If the two would need each
//! other, the function that joins them belongs in `operations`.

pub mod account_index;
pub mod account_row;
pub mod annotation;
pub mod attachment;
pub mod block;
pub mod budget;
pub(crate) mod conversation;
pub mod cursor;
pub mod deletion;
pub mod device;
pub(crate) mod erasure_marker;
pub mod expiring_record;
pub mod grant;
pub(crate) mod head;
pub mod host;
pub mod hosting_task;
pub mod ids;
pub(crate) mod key_epoch;
pub mod live;
pub mod mailbox;
pub mod member_state;
pub mod mention;
pub mod message;
pub mod outbox;
pub mod owed;
pub mod peer;
pub mod push;
pub(crate) mod relocated;
pub mod remote_usage;
pub(crate) mod replica;
pub mod report;
pub mod room;
pub mod roster;
pub mod search_filter;
pub mod segment;
pub(crate) mod signed_event;
pub mod token;
