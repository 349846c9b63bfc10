//! The keys that derive from the storage key, and the keyed hashes that replace IDs in the databases.
//!
//! The storage key comes from a Secret. IDs are always hashed with its first generation, so rows are still
//! found after a rotation. Each key is derived with HKDF-SHA-256 and its own label.

use aws_lc_rs::{hkdf, hmac};
use tim_core::id::{AccountId, ContentHash, ConversationId, DeviceClass};
use zeroize::Zeroizing;

use crate::sql::schema::KEY_BYTES;
use crate::sql::seal::SealKeys;

/// Bytes of a storage key.
pub const STORAGE_KEY_BYTES: usize = 32;

/// Most keys in a ring. A rotation adds one, and none is removed.
pub const MAX_STORAGE_KEYS: usize = 256;

/// One key of the ring.
pub type StorageKey = Zeroizing<[u8; STORAGE_KEY_BYTES]>;

/// Identifies a key without revealing it: its generation in the upper 32 bits, and a hash of it in the lower.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KeyTag(pub u64);

impl KeyTag {
    /// Returns the key's position in the ring, from 1.
    #[must_use]
    pub fn generation(self) -> u32 {
        (self.0 >> 32) as u32
    }
}

/// The keyed hash of an ID, as stored in a database.
pub(crate) type RowKey = [u8; KEY_BYTES];

const LABEL_IDS: &[u8] = b"tim store ids v1";
const LABEL_CHECK: &[u8] = b"tim store check v1";
const LABEL_PASSWORD_TAGS: &[u8] = b"tim password tags v1";
const LABEL_PRESENCE: &[u8] = b"tim presence v1";

/// Why a ring of storage keys is unusable. Nothing changed; retrying does not help.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum BadStorageKeys {
    /// None was given, or more than [`MAX_STORAGE_KEYS`].
    #[error("expected 1 to {MAX_STORAGE_KEYS} storage keys, found {count}")]
    Count { count: usize },
    /// The ring contains a key twice.
    #[error("duplicate storage key")]
    Twice,
    /// The ring lacks a key that is loaded.
    #[error("key {generation} was changed or removed")]
    Replaced {
        /// Its position, from 1.
        generation: u32,
    },
    /// No key would be left.
    #[error("trust.retired_storage_keys retires every key in the file; rotate first, or lower it")]
    AllRetired,
    /// The key derivation failed.
    #[error("keys could not be derived from the storage key")]
    Derivation,
}

/// The keys that derive from the storage key.
#[derive(Debug)]
pub struct StorageKeys {
    ids: hmac::Key,
    check: RowKey,
    password_tags: hmac::Key,
    presence: hmac::Key,
    pub(crate) seal: SealKeys,
}

impl StorageKeys {
    /// Derives from the generations of the storage key, oldest first. Each database decides which one
    /// encrypts.
    ///
    /// # Errors
    /// [`BadStorageKeys`] for none, too many, or one twice.
    pub fn new(generations: &[StorageKey]) -> Result<Self, BadStorageKeys> {
        let count = generations.len();
        let first = generations.first().ok_or(BadStorageKeys::Count { count })?;
        let ids = derive(first.as_slice(), LABEL_IDS)?;
        let check = derive(first.as_slice(), LABEL_CHECK)?;
        let password_tags = derive(first.as_slice(), LABEL_PASSWORD_TAGS)?;
        let presence = derive(first.as_slice(), LABEL_PRESENCE)?;
        let mut check_half = [0; KEY_BYTES];
        check_half.copy_from_slice(&check[..KEY_BYTES]);
        Ok(Self {
            ids: hmac::Key::new(hmac::HMAC_SHA256, ids.as_slice()),
            check: check_half,
            password_tags: hmac::Key::new(hmac::HMAC_SHA256, password_tags.as_slice()),
            presence: hmac::Key::new(hmac::HMAC_SHA256, presence.as_slice()),
            seal: SealKeys::new(generations)?,
        })
    }

    /// Stops the oldest `count` keys from encrypting and decrypting. IDs still derive from the first.
    ///
    /// # Errors
    /// [`BadStorageKeys::AllRetired`].
    pub fn retire(mut self, count: u32) -> Result<Self, BadStorageKeys> {
        if count >= self.seal.count() {
            return Err(BadStorageKeys::AllRetired);
        }
        self.seal.retired = count;
        Ok(self)
    }

    /// Derives from a single generation, as in a new cluster.
    pub fn single(key: Zeroizing<[u8; STORAGE_KEY_BYTES]>) -> Result<Self, BadStorageKeys> {
        Self::new(&[key])
    }

    /// Returns the key with which nodes tag verified passwords. It is the same on every node, and is used for
    /// nothing that is stored.
    pub fn password_tags(&self) -> &hmac::Key {
        &self.password_tags
    }

    /// The key from which an external presence store's key names and encryption key derive. The same on every
    /// node.
    pub fn presence(&self) -> &hmac::Key {
        &self.presence
    }

    /// Returns the key for `accounts.ids = "keyed"`. It is the same in every data centre, after a rotation
    /// and after a restore.
    pub fn login_names(&self) -> [u8; 16] {
        self.keyed(b"login names", &[])
    }

    /// Returns the value in the binding row that detects a wrong key before anything is written.
    pub(crate) fn check_value(&self) -> &RowKey {
        &self.check
    }

    /// Hashes the rule that derives account IDs, which may contain a secret.
    pub(crate) fn account_rule(&self, rule: &[u8]) -> RowKey {
        self.keyed(b"account rule", &[rule])
    }

    /// The key of an account.
    pub(crate) fn account(&self, account: &AccountId) -> RowKey {
        self.keyed(b"account", &[account.as_bytes()])
    }

    /// The key of a conversation.
    pub(crate) fn conversation(&self, conversation: &ConversationId) -> RowKey {
        self.keyed(b"conversation", &[&conversation.0])
    }

    /// The key of a conversation's erasure marker.
    pub(crate) fn erasure_marker(&self, conversation: &ConversationId) -> RowKey {
        self.keyed(b"erasure marker", &[&conversation.0])
    }

    /// The key of a device class in its account's list.
    pub(crate) fn device_class(&self, account: &AccountId, class: DeviceClass) -> RowKey {
        self.keyed(b"device class", &[account.as_bytes(), &class.0.to_be_bytes()])
    }

    /// The key of the named devices in an account's list.
    pub(crate) fn devices(&self, account: &AccountId) -> RowKey {
        self.keyed(b"devices", &[account.as_bytes()])
    }

    /// The key of a cursor in `tim_owed`.
    pub(crate) fn cursor(
        &self,
        conversation: &ConversationId,
        account: &AccountId,
        class: DeviceClass,
    ) -> RowKey {
        self.keyed(
            b"cursor",
            &[&conversation.0, account.as_bytes(), &class.0.to_be_bytes()],
        )
    }

    /// The key of a cluster in `tim_owed`.
    pub(crate) fn owed_peer(&self, cluster: &tim_federation::ClusterId) -> RowKey {
        self.keyed(b"owed peer", &[&cluster.0])
    }

    /// The key of an offer in `tim_owed`.
    pub(crate) fn offer(
        &self,
        conversation: &ConversationId,
        to: Option<&tim_federation::ClusterId>,
    ) -> RowKey {
        self.keyed(
            b"offer",
            &[&conversation.0, &to.map_or([0; 32], |cluster| cluster.0)],
        )
    }

    /// The key of a member state in `tim_owed`.
    pub(crate) fn member_state(&self, conversation: &ConversationId, account: &AccountId) -> RowKey {
        self.keyed(b"member state", &[&conversation.0, account.as_bytes()])
    }

    /// The lowest and the highest [`Self::session`] of a sender.
    pub(crate) fn sessions_of(&self, conversation: &ConversationId, sender: &AccountId) -> [RowKey; 2] {
        let key = self.keyed(b"session sender", &[&conversation.0, sender.as_bytes()]);
        [0, u8::MAX]
            .map(|fill| std::array::from_fn(|index| if index < KEY_BYTES / 2 { key[index] } else { fill }))
    }

    /// The key of an encryption session. Its first half depends only on the sender, so that a deletion finds
    /// one range.
    pub(crate) fn session(&self, conversation: &ConversationId, sender: &AccountId, session: &str) -> RowKey {
        let mut key = self.keyed(
            b"session",
            &[&conversation.0, sender.as_bytes(), session.as_bytes()],
        );
        let [lowest, _] = self.sessions_of(conversation, sender);
        key[..KEY_BYTES / 2].copy_from_slice(&lowest[..KEY_BYTES / 2]);
        key
    }

    /// The key of one of a tenant's lists in `tim_directory`.
    pub(crate) fn tenant_list(&self, kind: u8, domain: &str) -> RowKey {
        self.keyed(b"tenant list", &[&[kind], domain.as_bytes()])
    }

    /// The hash of a term in `tim_name_term`.
    pub(crate) fn name_term(&self, bearer: u8, domain: &str, term: &str) -> RowKey {
        self.keyed(b"name term", &[&[bearer], domain.as_bytes(), term.as_bytes()])
    }

    /// The hash from which the ID of a default room derives.
    pub(crate) fn default_room(&self, domain: &str, name: &str, generation: u8) -> RowKey {
        self.keyed(
            b"default room",
            &[domain.as_bytes(), name.as_bytes(), &[generation]],
        )
    }

    /// The key of an attachment.
    pub(crate) fn attachment(&self, id: tim_core::id::MessageKey) -> RowKey {
        self.keyed(b"attachment", &[&id.0])
    }

    /// The hash from which an imported message's key derives.
    pub(crate) fn imported_message(&self, conversation: &ConversationId, source_id: &str) -> RowKey {
        self.keyed(b"imported message", &[&conversation.0, source_id.as_bytes()])
    }

    /// The hash from which the ID of a room derives that an import names.
    pub(crate) fn imported_room(&self, name: &str, domain: &str) -> RowKey {
        self.keyed(b"imported room", &[name.as_bytes(), domain.as_bytes()])
    }

    /// The key of a sender's push notice in a conversation.
    pub(crate) fn push_notice(&self, conversation: &ConversationId, sender: &AccountId) -> RowKey {
        self.keyed(b"push notice", &[&conversation.0, sender.as_bytes()])
    }

    /// The key of a row in `tim_peer` or `tim_routing_table`.
    pub(crate) fn peer_cluster(&self, id: &[u8]) -> RowKey {
        self.keyed(b"peer cluster", &[id])
    }

    /// The key of an item in `tim_remote_usage`.
    pub(crate) fn usage_item(&self, subject: &RowKey, kind: &str, id: &[u8]) -> RowKey {
        self.keyed(b"usage item", &[subject, kind.as_bytes(), id])
    }

    /// The key of a hosting task.
    pub(crate) fn hosting_task(&self, subject: &RowKey, identity: &[u8]) -> RowKey {
        self.keyed(b"hosting task", &[subject, identity])
    }

    /// The key of a mailbox.
    pub(crate) fn mailbox(&self, id: &tim_core::mailbox::MailboxId) -> RowKey {
        self.keyed(b"mailbox", &[&id.0])
    }

    /// The secret from which a period's key for mailbox tokens derives.
    pub(crate) fn mailbox_token_seed(&self, period: u32) -> Zeroizing<Vec<u8>> {
        let half = |index: u8| self.keyed(b"mailbox token seed", &[&period.to_be_bytes(), &[index]]);
        Zeroizing::new([half(0), half(1)].concat())
    }

    /// The key of a tenant in `tim_report`.
    pub(crate) fn report_tenant(&self, domain: &str) -> RowKey {
        self.keyed(b"report tenant", &[domain.as_bytes()])
    }

    /// The hash by which a repeated report is detected.
    pub(crate) fn report_digest(&self, encoded: &[u8]) -> RowKey {
        self.keyed(b"report digest", &[encoded])
    }

    /// An account's name in one conversation's rows of `tim_segment_account` and `tim_reaction`.
    pub(crate) fn pseudonym(&self, conversation: &RowKey, account: &AccountId) -> RowKey {
        self.keyed(b"pseudonym", &[conversation, account.as_bytes()])
    }

    /// The name under which those rows list the mentions of an account ID, or of everyone.
    pub(crate) fn mentioned(&self, conversation: &RowKey, name: &str) -> RowKey {
        self.keyed(b"mentioned", &[conversation, name.as_bytes()])
    }

    /// The key of a background job, or of its item.
    pub(crate) fn job(&self, parts: &[&[u8]]) -> RowKey {
        self.keyed(b"job", parts)
    }

    /// The key of a login token.
    pub(crate) fn token(&self, token: &[u8]) -> RowKey {
        self.keyed(b"token", &[token])
    }

    /// The key of the row that lists the accounts of a provider's user.
    pub(crate) fn sign_on_identity(&self, identity: &[u8; 32]) -> RowKey {
        self.keyed(b"sign-on identity", &[identity.as_slice()])
    }

    /// The key of the outbox marker of an account that was last reported as online.
    pub(crate) fn reported_online(&self, account: &AccountId) -> RowKey {
        self.keyed(b"held for online", &[account.as_bytes()])
    }

    /// The ID of a presence event.
    pub(crate) fn presence_event(&self, account: &AccountId, online: bool, to: i64, at_ns: i64) -> RowKey {
        let parts = [
            account.as_bytes(),
            &[u8::from(online)],
            &to.to_be_bytes(),
            &at_ns.to_be_bytes(),
        ];
        self.keyed(b"presence event", &parts)
    }

    /// The ID of an event's copy in another queue.
    pub(crate) fn event_copy(&self, event: &[u8], to: i64) -> RowKey {
        self.keyed(b"event copy", &[event, &to.to_be_bytes()])
    }

    /// The ID of one of the events about a deleted account's removal from a room.
    pub(crate) fn departure_event(&self, room: &ConversationId, version: i64, place: i64) -> RowKey {
        let parts = [&room.0[..], &version.to_be_bytes(), &place.to_be_bytes()];
        self.keyed(b"departure event", &parts)
    }

    /// The ID of the event about an account's deletion.
    pub(crate) fn deletion_event(&self, account: &AccountId, begun_ms: i64, task_version: i64) -> RowKey {
        let parts: [&[u8]; 3] = [
            account.as_bytes(),
            &begun_ms.to_be_bytes(),
            &task_version.to_be_bytes(),
        ];
        self.keyed(b"deletion event", &parts)
    }

    /// The key that identifies a client's retry, from the conversation, sender, client ID and content hash.
    /// It begins with the client ID: clients count upwards, so inserts into the index stay local.
    pub(crate) fn client(
        &self,
        conversation: &ConversationId,
        sender: &AccountId,
        client_id: i64,
        content: &ContentHash,
    ) -> RowKey {
        let id = client_id.to_be_bytes();
        let parts = [&conversation.0[..], sender.as_bytes(), &id, &content.0];
        let mut key = self.keyed(b"client", &parts);
        key[..id.len()].copy_from_slice(&id);
        key
    }

    /// HMAC-SHA-256 over the label and the length-prefixed parts, truncated to [`KEY_BYTES`].
    fn keyed(&self, label: &[u8], parts: &[&[u8]]) -> RowKey {
        let mut context = hmac::Context::with_key(&self.ids);
        context.update(label);
        for part in parts {
            // IDs have at most 64 bytes. The length distinguishes ("ab", "c") from ("a", "bc").
            context.update(&(part.len() as u64).to_be_bytes());
            context.update(part);
        }
        let mut key = [0; KEY_BYTES];
        key.copy_from_slice(&context.sign().as_ref()[..KEY_BYTES]);
        key
    }
}

/// Derives 32 bytes with HKDF-SHA-256, using a label and no salt.
pub(crate) fn derive(secret: &[u8], label: &[u8]) -> Result<Zeroizing<[u8; 32]>, BadStorageKeys> {
    let key = hkdf::Salt::new(hkdf::HKDF_SHA256, &[]).extract(secret);
    let mut bytes = Zeroizing::new([0; 32]);
    key.expand(&[label], hkdf::HKDF_SHA256)
        .and_then(|material| material.fill(bytes.as_mut_slice()))
        .map_err(|_| BadStorageKeys::Derivation)?;
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keys(byte: u8) -> StorageKeys {
        StorageKeys::single(Zeroizing::new([byte; 32])).unwrap()
    }

    #[test]
    fn row_keys_depend_on_storage_key_and_label() {
        let alice = AccountId::new("alice").unwrap();
        assert_eq!(keys(1).account(&alice), keys(1).account(&alice));
        assert_ne!(keys(1).account(&alice), keys(2).account(&alice));
        assert_ne!(keys(1).account(&alice), keys(1).token(b"alice"));
        let ab = AccountId::new("ab").unwrap();
        let a = AccountId::new("a").unwrap();
        let conversation = ConversationId([1; 16]);
        let hash = ContentHash([2; 16]);
        assert_ne!(
            keys(1).client(&conversation, &ab, 1, &hash),
            keys(1).client(&conversation, &a, 1, &hash)
        );
        let of = |id| keys(1).client(&conversation, &a, id, &hash);
        assert!(
            of(1) < of(2) && of(2) < of(1 << 60),
            "they grow with the client's ids"
        );
    }

    #[test]
    fn ids_stay_the_same_when_a_generation_is_added() {
        let alice = AccountId::new("alice").unwrap();
        let old = Zeroizing::new([1; 32]);
        let new = Zeroizing::new([2; 32]);
        let both = StorageKeys::new(&[old.clone(), new]).unwrap();
        assert_eq!(both.account(&alice), keys(1).account(&alice));
        assert_eq!(both.check_value(), keys(1).check_value());
        assert_eq!(
            StorageKeys::new(&[old.clone(), old]).unwrap_err(),
            BadStorageKeys::Twice
        );
        assert_eq!(
            StorageKeys::new(&[]).unwrap_err(),
            BadStorageKeys::Count { count: 0 }
        );
    }

    #[test]
    fn password_tags_use_a_separate_stable_key() {
        let sign = |keys: &StorageKeys| hmac::sign(keys.password_tags(), b"x").as_ref().to_vec();
        let both = StorageKeys::new(&[Zeroizing::new([1; 32]), Zeroizing::new([2; 32])]).unwrap();
        assert_eq!(sign(&keys(1)), sign(&both));
        assert_ne!(sign(&keys(1)), sign(&keys(2)));
        assert_ne!(sign(&keys(1)), hmac::sign(&keys(1).ids, b"x").as_ref());
    }

    #[test]
    fn debug_output_hides_keys() {
        let shown = format!("{:?}", keys(0xab));
        assert!(
            !shown.contains("171") && !shown.to_lowercase().contains("abab"),
            "{shown}"
        );
    }
}
