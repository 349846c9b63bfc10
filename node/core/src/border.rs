//! The protocols between data centres. [`crate::conversation::replica`] has the events that they carry.

pub mod account;
pub mod clock;
pub mod coordinates;
pub mod registration;
pub mod shipping;
pub mod sweep;
