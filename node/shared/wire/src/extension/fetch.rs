//! A read without a session.

use super::request::{TimRequest, op};
use crate::TimAuth;
use crate::wire_struct::wire_struct;

wire_struct! {
    /// The payload of command 98 in a POST to `/tim2`.
    #[derive(Debug)]
    pub struct TimFetch {
        /// A device credential, a name and password, or a JSON Web Token, as in a login.
        required 1 "auth" auth: TimAuth,
        /// A request that only reads.
        required 2 "request" request: TimRequest,
    }
}

impl TimFetch {
    /// The operations that can be fetched.
    pub const OPERATIONS: &[&str] = &[
        op::CONVERSATIONS,
        op::HISTORY,
        op::KEYS,
        op::RECORDS,
        op::CONVERSATION_KEYS,
        op::GRANTS,
    ];
    /// The maximum size of a response in bytes.
    pub const RESPONSE_BYTES_MAX: usize = 256 << 10;
}
