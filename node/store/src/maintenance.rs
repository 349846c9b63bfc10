//! Work on a whole range or database, such as backups, repartitions and the recovery from a rewind. No other
//! layer depends on it.

pub mod backup;
pub mod expired_rows;
pub mod expiry;
pub mod import;
pub mod packing;
pub mod probe;
pub mod repair;
pub mod repartition;
pub mod retention;
pub mod rewind;
pub mod rotation;
pub mod sample;
pub mod withdrawals;
