//! Accounts: who exists, and who may log in.
//!
//! The modules form three layers, and import only from their own and from those below. A module with state is
//! a struct that receives what it needs, and one without exports functions. Only the top layer knows
//! [`Accounts`]. `e2e/tests/repository/layers.rs` reads the layers from this file, and enforces them.

// Layer 1: records, devices and passwords.
mod addresses;
pub(crate) mod bulk;
mod contested;
pub mod device_lists;
mod devices;
pub(crate) mod endings;
mod existing;
mod features;
pub mod grants;
pub mod guesses;
mod imported;
mod input;
pub mod named_devices;
pub mod online;
pub(crate) mod password_cache;
mod passwords;
mod profiles;
pub(crate) mod records;
pub(crate) mod rekey;
pub mod replication;
mod requester;
pub(crate) mod shown_profile;
pub(crate) mod stamps;
mod traces;
mod users;

// Layer 2: proofs of identity.
mod authenticated;
mod callback;
pub mod credentials;
mod jwt;
mod jwt_logins;
mod jwt_revocation;
mod login_tokens;
mod origins;
pub mod sign_on;
pub(crate) mod standby_credentials;
pub mod token_sessions;
mod verification;

// Layer 3: login, registration, blocks and deletion.
pub(crate) mod access;
mod adoption;
pub mod blocks;
mod bots;
pub mod declaration;
pub mod deletion;
mod derived_access;
mod device_removal;
mod finding;
pub mod guest_login;
mod inference;
mod invitation_codes;
mod key_login;
pub mod login;
mod name_assignment;
mod parts;
pub mod password_change;
mod registration;
mod relationships;
pub mod revocation;
pub mod rewind;
mod self_deletion;
pub mod stale_cursors;
pub(crate) mod unconfirmed;

pub use adoption::Adoption;
pub use devices::limits as device_limits;
pub use inference::Inferred;
pub use jwt::name_in_token;
pub use parts::Accounts;
pub use passwords::hash_once as hash_password;
pub use records::{LoginName, refuse_self_registered};
pub use requester::Requester;
pub use unconfirmed::is_unconfirmed;
pub use verification::Verified;
