//! A database's own state, which belongs to no slot: its schema, binding, journal and job positions. Also the
//! tools that inspect or pace a database, and the external user database.
//!
//! These modules depend only on `sql` and on each other.

pub mod figures;
pub mod foreign;
pub mod identity;
pub mod job;
pub mod journal;
pub mod level;
pub mod migration;
pub mod old_snapshot;
pub mod poll;
pub mod reference;
pub mod statistics;
pub mod table_checks;
pub mod throttle;
