//! The limits on rates and on stored bytes that several features share.

pub mod address_rate;
pub(crate) mod budget;
pub(crate) mod ceiling;
mod daily;
mod keyed;
pub(crate) mod relationships;
pub mod shares;
pub(crate) mod throttle;

pub(crate) use keyed::KeyedLimiter;
