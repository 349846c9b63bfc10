//! Exports for the tests in `node/tests/scenarios`. A harness here would compile the crate a second time.

pub use crate::access::console::User;
pub use crate::access::file::known;
pub use crate::access::{AccountRef, Caller, Credentials, Read, Token, is_random};
pub use crate::api::body::{Body, Integer, params, read};
pub use crate::api::idempotency::record::{Attempt, Claim, KEPT_MS, LEASE_MS};
pub use crate::api::identifiers::ids_in_response;
pub use crate::api::import::{ImportedId, id_text};
pub use crate::api::messages::SystemMessage;
pub use crate::api::tenants::{position, token};
pub use crate::problem::{Problem, unknown};
pub use crate::server_api::convert::{listed, message};
pub use crate::server_api::machine::{Machine, Step, UNAUTHENTICATED_BYTES_MAX};
