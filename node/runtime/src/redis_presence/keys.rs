//! The names and values that a cluster stores in Redis. Neither reveals an account.

use crate::random;
use aws_lc_rs::aead::{AES_256_GCM_SIV, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use aws_lc_rs::hmac;
use std::sync::Arc;
use tim_core::id::{AccountId, DataCenterNumber, DeviceClass, Generation, NodeName, SessionId};
use tim_core::presence::{ForeignSession, Registration, SessionEntry};

/// The plaintext of a record, in postcard: account, session, node, device class, generation and login time.
/// Nodes of two releases share a server, so an incompatible change needs a new version in the prefix.
type Record<'a> = (&'a str, u64, &'a str, i8, u64, u64);

/// Follows the record of a session in another data centre: that data centre's number, and the node and
/// session ID there.
type Origin<'a> = (u8, &'a str, u64);

/// Bytes of an account's keyed hash that appear in its key.
const TAG_BYTES: usize = 16;

/// Derives key names, and encrypts records.
#[derive(Debug)]
pub struct Keys {
    prefix: String,
    names: hmac::Key,
    records: Arc<LessSafeKey>,
}

impl Keys {
    /// `secret` is [`tim_store::StorageKeys::presence`].
    pub fn new(cluster_id: &str, secret: &hmac::Key) -> anyhow::Result<Self> {
        // Nonces are random and records are many, so the cipher must survive a collision.
        let records = UnboundKey::new(&AES_256_GCM_SIV, hmac::sign(secret, b"records").as_ref())
            .map_err(|_| anyhow::anyhow!("derive the key for presence records"))?;
        Ok(Self {
            prefix: format!("tim:{cluster_id}:v1:"),
            names: hmac::Key::new(hmac::HMAC_SHA256, hmac::sign(secret, b"names").as_ref()),
            records: Arc::new(LessSafeKey::new(records)),
        })
    }

    /// Returns the keys of one node's registry in a Redis Cluster. The braces put them all in one slot.
    pub(super) fn of_owner(&self, node: &str) -> Self {
        Self {
            prefix: format!("{}{{{node}}}:", self.prefix),
            names: self.names.clone(),
            records: Arc::clone(&self.records),
        }
    }

    /// The set of all nodes that have had a registry in a Redis Cluster.
    pub(super) fn owners(&self) -> String {
        format!("{}owners", self.prefix)
    }

    /// A hash from session ID to record, for one account.
    pub(super) fn account(&self, account: &AccountId) -> String {
        let mut tag = [0; TAG_BYTES];
        tag.copy_from_slice(&hmac::sign(&self.names, account.as_bytes()).as_ref()[..TAG_BYTES]);
        format!("{}account:{:032x}", self.prefix, u128::from_be_bytes(tag))
    }

    /// A hash from session ID to record, for one node.
    pub(super) fn sessions(&self, node: &str) -> String {
        format!("{}sessions:{node}", self.prefix)
    }

    /// A sorted set of a node's session IDs, scored by their expiry in Unix milliseconds on the server's
    /// clock.
    pub(super) fn expiry(&self, node: &str) -> String {
        format!("{}expiry:{node}", self.prefix)
    }

    /// The set of all node names that have had sessions.
    pub(super) fn nodes(&self) -> String {
        format!("{}nodes", self.prefix)
    }

    /// The lease of the node that removes expired sessions.
    pub(super) fn sweeper(&self) -> String {
        format!("{}sweeper", self.prefix)
    }

    /// The number of transactions on a node's current connection.
    pub(super) fn counter(&self, node: &str) -> String {
        format!("{}transactions:{node}", self.prefix)
    }

    /// A new key for trying commands.
    pub(super) fn scratch(&self) -> String {
        format!("{}connection:{:016x}", self.prefix, random::number())
    }

    /// Returns the nonce followed by the ciphertext, or `None` if the libraries fail.
    pub(super) fn encrypt(&self, Registration { account, entry }: &Registration) -> Option<Vec<u8>> {
        let record: Record<'_> = (
            account.as_str(),
            entry.session.0,
            entry.node.as_str(),
            entry.class.0,
            entry.generation.0,
            entry.logged_in_ms,
        );
        let nonce = random::bytes::<NONCE_LEN>();
        let mut body = postcard::to_stdvec(&record).ok()?;
        if let Some(foreign) = &entry.foreign {
            let origin: Origin<'_> = (foreign.data_center.0, foreign.node.as_str(), foreign.session.0);
            body.extend(postcard::to_stdvec(&origin).ok()?);
        } else if entry.sessions_max > 0 {
            // An origin is longer, and the limit does not count a foreign session.
            body.push(entry.sessions_max);
        }
        self.records
            .seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::empty(), &mut body)
            .ok()?;
        Some([&nonce[..], &body].concat())
    }

    /// Returns `None` for a value that this cluster did not write.
    pub(super) fn decrypt(&self, mut value: Vec<u8>) -> Option<Registration> {
        let (nonce, body) = value.split_first_chunk_mut::<NONCE_LEN>()?;
        let nonce = Nonce::assume_unique_for_key(*nonce);
        let plain = self.records.open_in_place(nonce, Aad::empty(), body).ok()?;
        let (record, rest): (Record<'_>, _) = postcard::take_from_bytes(plain).ok()?;
        let (sessions_max, rest) = match rest {
            [sessions_max] => (*sessions_max, &[][..]),
            rest => (0, rest),
        };
        let foreign = if rest.is_empty() {
            None
        } else {
            let (data_center, node, session): Origin<'_> = postcard::from_bytes(rest).ok()?;
            Some(Box::new(ForeignSession {
                data_center: DataCenterNumber(data_center),
                node: NodeName::new(node).ok()?,
                session: SessionId(session),
            }))
        };
        let (account, session, node, class, generation, logged_in_ms) = record;
        Some(Registration {
            account: AccountId::new(account).ok()?,
            entry: SessionEntry {
                session: SessionId(session),
                node: NodeName::new(node).ok()?,
                class: DeviceClass(class),
                generation: Generation(generation),
                logged_in_ms,
                sessions_max,
                foreign,
            },
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keys(secret: u8) -> Keys {
        Keys::new("chat", &hmac::Key::new(hmac::HMAC_SHA256, &[secret; 32])).unwrap()
    }

    fn alice() -> Registration {
        Registration {
            account: AccountId::new("alice").unwrap(),
            entry: SessionEntry {
                session: SessionId(7),
                node: NodeName::new("chat-0").unwrap(),
                class: DeviceClass(-2),
                generation: Generation(9),
                logged_in_ms: 1_000,
                sessions_max: 0,
                foreign: None,
            },
        }
    }

    #[test]
    fn format_v1_is_stable() {
        const RECORD: &str =
            "000102030405060708090a0bd1807e2abd61779035b5db4ae681ed5c3ed94d7b665db9d4966721520b724ee366a0";
        let byte = |at| u8::from_str_radix(&RECORD[at..at + 2], 16).unwrap();
        let record = (0..RECORD.len()).step_by(2).map(byte).collect();
        assert_eq!(keys(1).decrypt(record), Some(alice()));
        assert_eq!(
            keys(1).account(&alice().account),
            "tim:chat:v1:account:82e0f48ee662cc65c3eb4483d9d47508"
        );
        assert_eq!(
            keys(1).of_owner("chat-0").account(&alice().account),
            "tim:chat:v1:{chat-0}:account:82e0f48ee662cc65c3eb4483d9d47508"
        );
    }

    #[test]
    fn session_limit_of_a_guest_follows_the_record() {
        let mut guest = alice();
        guest.entry.sessions_max = 10;
        assert_eq!(keys(1).decrypt(keys(1).encrypt(&guest).unwrap()), Some(guest));
    }

    #[test]
    fn origin_in_another_data_center_follows_the_record() {
        let mut imported = alice();
        imported.entry.foreign = Some(Box::new(ForeignSession {
            data_center: DataCenterNumber(2),
            node: NodeName::new("w").unwrap(),
            session: SessionId(5),
        }));
        let mut record = keys(1).encrypt(&imported).unwrap();
        assert_eq!(keys(1).decrypt(record.clone()), Some(imported));
        let (nonce, body) = record.split_first_chunk_mut::<NONCE_LEN>().unwrap();
        let nonce = Nonce::assume_unique_for_key(*nonce);
        let plain = keys(1).records.open_in_place(nonce, Aad::empty(), body).unwrap();
        assert_eq!(plain, b"\x05alice\x07\x06chat-0\xfe\x09\xe8\x07\x02\x01w\x05");
    }

    #[test]
    fn foreign_and_truncated_records_are_rejected() {
        let record = keys(1).encrypt(&alice()).unwrap();
        assert_eq!(keys(1).decrypt(record.clone()), Some(alice()));
        assert_eq!(keys(2).decrypt(record.clone()), None);
        for length in 0..record.len() {
            assert_eq!(keys(1).decrypt(record[..length].to_vec()), None);
        }
    }
}
