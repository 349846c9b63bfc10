//! The structs of command 98 that carry end-to-end encryption keys. Nodes store their bytes without reading
//! them.

use bytes::Bytes;

use crate::wire_struct::wire_struct;

wire_struct! {
    /// An account's public keys.
    #[derive(Debug)]
    pub struct TimKeyRecord {
        /// The account.
        required 1 "account" account: String,
        /// The record, signed by the account's master key.
        required 2 "record" record: Bytes,
    }
}

wire_struct! {
    /// A session key, encrypted for one account.
    #[derive(Debug)]
    pub struct TimKeyBox {
        /// The account.
        required 1 "account" account: String,
        /// An Olm pre-key message to its reader.
        required 2 "data" data: Bytes,
    }
}

wire_struct! {
    /// The name of a Megolm session in a conversation.
    #[derive(Debug)]
    pub struct TimSessionName {
        /// The account that sends with it.
        required 1 "sender" sender: String,
        /// Its ID.
        required 2 "session" session: String,
    }
}

wire_struct! {
    /// The data that the caller needs to decrypt the messages of one session.
    #[derive(Debug)]
    pub struct TimGrant {
        /// The account that sends with the session.
        required 1 "sender" sender: String,
        /// The session's ID.
        required 2 "session" session: String,
        /// The session's signed header.
        required 3 "header" header: Bytes,
        /// The session key, encrypted for the caller.
        required 4 "data" data: Bytes,
    }
}
