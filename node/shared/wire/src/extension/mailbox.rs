//! The part of command 98 that serves mailboxes: one-way logs that belong to keys instead of accounts.

use std::fmt;

use bytes::Bytes;

use crate::wire_struct::wire_struct;

/// A mailbox's ID is the SHA-256 hash of this label and the public read key.
pub const ID_LABEL: &[u8] = b"tim mailbox id v1\0";
/// The first part of [`proof_message`].
pub const PROOF_LABEL: &[u8] = b"tim mailbox proof v1\0";
/// The maximum size of an entry.
pub const ENTRY_BYTES_MAX: usize = 16 << 10;
/// The maximum number of tokens in one request.
pub const TOKENS_MAX: usize = 32;
/// The maximum lifetime of an invitation.
pub const INVITATION_SECONDS_MAX: i64 = 30 * 86_400;

/// Returns the message that a key signs to use the mailbox `id` on the connection that was given `nonce`.
#[must_use]
pub fn proof_message(nonce: &[u8], id: &[u8]) -> Vec<u8> {
    [PROOF_LABEL, nonce, id].concat()
}

wire_struct! {
    /// The arguments of a mailbox operation.
    pub struct TimMailboxRequest {
        /// The mailbox's ID, 32 bytes.
        optional 1 "id" id: Bytes,
        /// The caller's Ed25519 public key: the read key, or for `put` also a write key.
        optional 2 "key" key: Bytes,
        /// That key's signature over the connection's nonce and the ID.
        optional 3 "signature" signature: Bytes,
        /// `createMailbox`: the public write key. `put`: the key that replaces an invitation's.
        optional 4 "writeKey" write_key: Bytes,
        /// `createMailbox`: the unblinded token for this ID.
        optional 5 "token" token: Bytes,
        /// `createMailbox`: the token's period.
        optional 6 "period" period: i32,
        /// `createMailbox`: makes `writeKey` an invitation, which allows one `put` within this time.
        optional 7 "invitationSeconds" invitation_seconds: i64,
        /// `put`: the entry.
        optional 8 "data" data: Bytes,
        /// `fetch`: only later entries are returned. `trim`: the last entry to delete.
        optional 9 "position" position: Bytes,
        /// `fetch`: whether later entries are sent as events.
        optional 10 "subscribe" subscribe: bool,
        /// `mailboxTokens`: at most 32 blinded IDs.
        optional 11 "blinded" blinded: Vec<Bytes>,
    }
}

wire_struct! {
    /// A page of a mailbox.
    pub struct TimMailbox {
        /// The mailbox's ID.
        required 1 "id" id: Bytes,
        /// The entries, oldest first.
        required 2 "entries" entries: Vec<TimMailboxEntry>,
        /// Whether another page follows.
        required 3 "more" more: bool,
        /// Whether entries after the requested position have been deleted.
        required 4 "truncated" truncated: bool,
        /// The total size of the mailbox's entries.
        required 5 "usedBytes" used_bytes: i64,
        /// The number of its entries.
        required 6 "usedEntries" used_entries: i32,
        /// Set in the last event of a mailbox that was deleted or has expired.
        optional 7 "deleted" deleted: bool,
    }
}

wire_struct! {
    /// One entry of a mailbox.
    pub struct TimMailboxEntry {
        /// An opaque value that covers this entry and all earlier ones.
        required 1 "position" position: Bytes,
        /// The data from `put`.
        required 2 "data" data: Bytes,
    }
}

wire_struct! {
    /// The nonce, token key and limits that a connection needs to use mailboxes.
    #[derive(Debug)]
    pub struct TimMailboxInfo {
        /// The 32 bytes that signatures on this connection cover.
        required 1 "nonce" nonce: Bytes,
        /// The current token period.
        required 2 "period" period: i32,
        /// The public key of that period.
        required 3 "tokenKey" token_key: Bytes,
        /// The maximum size of an entry.
        required 4 "entryBytesMax" entry_bytes_max: i32,
        /// The maximum total size of a mailbox's entries.
        required 5 "bytesMax" bytes_max: i64,
        /// The maximum number of a mailbox's entries.
        required 6 "entriesMax" entries_max: i32,
        /// How long an entry is kept.
        required 7 "entrySeconds" entry_seconds: i64,
        /// How long a mailbox is kept after its last `fetch`.
        required 8 "idleSeconds" idle_seconds: i64,
        /// The maximum number of this connection's subscriptions.
        required 9 "subscriptionsMax" subscriptions_max: i32,
    }
}

wire_struct! {
    /// Blind tokens, each of which allows the creation of one mailbox (RFC 9497, verifiable mode,
    /// ristretto255-SHA512).
    #[derive(Debug)]
    pub struct TimMailboxTokens {
        /// The tokens are valid in this period and the next.
        required 1 "period" period: i32,
        /// The period's public key.
        required 2 "key" key: Bytes,
        /// One evaluated element per blinded element.
        required 3 "evaluated" evaluated: Vec<Bytes>,
        /// The proof that `key` evaluated them all.
        required 4 "proof" proof: Bytes,
        /// How many more tokens the account can get today.
        required 5 "remaining" remaining: i32,
    }
}

/// Omits the ID, the keys and the data.
impl fmt::Debug for TimMailboxRequest {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("TimMailboxRequest")
            .finish_non_exhaustive()
    }
}

/// Omits the ID.
impl fmt::Debug for TimMailbox {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("TimMailbox")
            .field("entries", &self.entries)
            .field("more", &self.more)
            .field("truncated", &self.truncated)
            .field("deleted", &self.deleted)
            .finish_non_exhaustive()
    }
}

/// Shows only the size.
impl fmt::Debug for TimMailboxEntry {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "TimMailboxEntry({} bytes)", self.data.len())
    }
}
