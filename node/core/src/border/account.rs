//! The replicated form of an account.
//!
//! An account travels whole. [`AccountRecord::merge`] is commutative, associative and idempotent, so data
//! centres that have seen the same changes hold the same record, in whatever order and however often the
//! records arrived. Only the stamp of a combined [`profile`] depends on the order, until the data centres
//! have exchanged their results.

mod name;
pub mod profile;
mod provenance;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::registration::Claim;
use crate::account_keys::{AccountKeys, KeyHistory};
use crate::conversation::SentMessages;
use crate::device::DeviceList;
use crate::device::credential::{AccessVersion, Credentials};
use crate::device::origin::Origins;
use crate::device::sign_on::SignOns;
use crate::id::{AccountId, DataCenterNumber, DeviceClass};
use crate::placement;

pub use name::{NameBinding, NameDigest, record_domain};
pub use provenance::Provenance;

/// The end of the block on a name that was created twice: the last millisecond of the year 9999.
/// Administrators' blocks end at whole seconds, so the value is unambiguous.
pub const DUPLICATE_BLOCKED_UNTIL_MS: i64 = 253_402_300_799_999;

/// The end of the block on an ID that was created for two names without passwords. An administrator can lift
/// this one.
pub const COLLISION_BLOCKED_UNTIL_MS: i64 = DUPLICATE_BLOCKED_UNTIL_MS - 2;

/// The most creations of one name that a record lists.
const MAX_CREATIONS: usize = 64;
const FORMAT: u8 = 1;
/// The bits of a credential's stamp that hold the time. Those above hold its rank, so that 0.2.0 orders
/// credentials alike.
const TIME_BITS: u32 = 42;
const RANK_MAX: u64 = u64::MAX >> 8 >> TIME_BITS;

/// The time of a write in Unix milliseconds, with its data centre in the lowest byte. 0 is the value at
/// creation.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Stamp(u64);

/// When and where a change is made.
#[derive(Debug, Clone, Copy)]
pub struct Writer {
    /// This data centre.
    pub data_center: DataCenterNumber,
    /// The wall clock in Unix milliseconds.
    pub now_ms: u64,
}

impl Stamp {
    /// Advances the stamp. It increases even if the writer's clock is behind.
    fn advance(&mut self, writer: Writer) {
        let ms = writer.now_ms.max((self.0 >> 8) + 1).min(u64::MAX >> 8);
        self.0 = ms << 8 | u64::from(writer.data_center.0);
    }

    /// Advances a credential's stamp. The result outranks every stamp of a lower rank, whatever its time.
    fn advance_ranked(&mut self, rank: impl FnOnce(u64) -> u64, writer: Writer) {
        let rank = rank(self.0 >> 8 >> TIME_BITS).min(RANK_MAX);
        let now_ms = rank << TIME_BITS | writer.now_ms.min((1 << TIME_BITS) - 1);
        self.advance(Writer { now_ms, ..writer });
    }
}

/// Why a password hash changes. Of concurrent changes, the one listed first wins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CredentialChange {
    /// An administrator sets a password, perhaps because the old one was stolen.
    Reset,
    /// A JWT login locks a password that someone else may have chosen.
    Lock,
    /// A new password, set with the old one.
    Password,
    /// A JWT login unlocks the password.
    Unlock,
    /// The same password gets a stronger hash. It loses to every concurrent change.
    Rehash,
}

/// The order of the fields is their precedence.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct CredentialVersion {
    /// How many creations of the name were known when the password was set.
    creations: usize,
    stamp: Stamp,
    locks: u32,
    rehashes: u32,
}

/// The replication state that is stored with an account. It is stored with postcard, so its fields are fixed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stamps {
    /// The creation times in Unix nanoseconds; more than one if the name was created twice.
    creations: BTreeSet<i64>,
    credential: CredentialVersion,
    /// The latest revocation of sessions and tokens.
    revoked: Stamp,
    profile: Stamp,
    block: Stamp,
    /// Kept here because the rows of expired blocks are deleted.
    blocked_until_ms: i64,
}

impl Stamps {
    /// Returns the stamps of an account that has not changed since its creation, or since replication began.
    #[must_use]
    pub fn initial(created_ns: i64, blocked_until_ms: i64) -> Self {
        Self {
            creations: BTreeSet::from([created_ns]),
            credential: CredentialVersion {
                creations: 1,
                stamp: Stamp::default(),
                locks: 0,
                rehashes: 0,
            },
            revoked: Stamp::default(),
            profile: Stamp::default(),
            block: Stamp::default(),
            blocked_until_ms,
        }
    }

    /// Records a new password hash.
    pub fn change_credential(&mut self, change: CredentialChange, writer: Writer) {
        let version = &mut self.credential;
        match change {
            CredentialChange::Reset | CredentialChange::Password => {
                // A lock makes the rank odd, and a reset makes it the next even number.
                let is_reset = change == CredentialChange::Reset;
                version
                    .stamp
                    .advance_ranked(|rank| if is_reset { (rank | 1) + 1 } else { rank }, writer);
                version.creations = self.creations.len();
                version.locks = 0;
                version.rehashes = 0;
            }
            CredentialChange::Lock => version.stamp.advance_ranked(|rank| rank | 1, writer),
            CredentialChange::Unlock => version.locks = version.locks.saturating_add(1),
            CredentialChange::Rehash => version.rehashes = version.rehashes.saturating_add(1),
        }
    }

    /// Records a revocation of the account's sessions and tokens.
    pub fn revoke(&mut self, writer: Writer) {
        self.revoked.advance(writer);
    }

    /// Takes over the later block of `logged`, and with `is_revoked` its credential and revocation too.
    pub fn repeat_withdrawal(&mut self, logged: &Self, is_revoked: bool) {
        (self.block, self.blocked_until_ms) =
            (self.block, self.blocked_until_ms).max((logged.block, logged.blocked_until_ms));
        if is_revoked {
            self.creations.extend(&logged.creations);
            self.credential = logged.credential;
            self.revoked = self.revoked.max(logged.revoked);
        }
    }

    /// Records a write to all fields of the profile. [`profile::update`] writes single ones.
    pub fn change_profile(&mut self, writer: Writer) {
        self.profile.advance(writer);
    }

    /// Records a block, or its end if the time has passed.
    pub fn block(&mut self, until_ms: i64, writer: Writer) {
        self.block.advance(writer);
        self.blocked_until_ms = until_ms;
    }

    /// Returns the earliest creation time in Unix nanoseconds.
    #[must_use]
    pub fn created_ns(&self) -> i64 {
        self.creations.first().copied().unwrap_or_default()
    }

    /// Returns whether the name was created twice and no password has been set since that became known.
    /// Accounts without a password belong to an external user system, which gives a name to one user only.
    #[must_use]
    pub fn is_duplicate(&self, password_hash: &str) -> bool {
        self.creations.len() > self.credential.creations && !password_hash.is_empty()
    }

    /// Returns until when the account may not log in, in Unix milliseconds.
    #[must_use]
    pub fn blocked_until_ms(&self, password_hash: &str) -> i64 {
        if self.is_duplicate(password_hash) {
            DUPLICATE_BLOCKED_UNTIL_MS
        } else {
            self.blocked_until_ms
        }
    }

    /// Returns the version that a revocation changes.
    #[must_use]
    pub fn access_version(&self, name: Option<NameBinding>) -> AccessVersion {
        // The password counts by itself, because a later revocation may hide the one that came with it.
        let password = CredentialVersion {
            rehashes: 0,
            ..self.credential
        };
        let versions = postcard::to_extend(&(self.revoked, password), Vec::new()).unwrap_or_default();
        AccessVersion {
            revocations: placement::hash(&versions),
            name: name.map(|name| name.digest),
        }
    }

    /// Returns numbers for the credential, the profile and the block that never fall in a merge.
    #[must_use]
    pub fn progress(&self) -> [u64; 3] {
        let version = self.credential;
        // A ranked stamp is too long, so it keeps only its rank and time, above all others.
        let stamp = match version.stamp.0 {
            stamp if stamp >> 8 >> TIME_BITS == 0 => stamp << 5 | u64::from(version.locks.min(31)),
            stamp => 1 << 56 | stamp >> 8,
        };
        let credential = (version.creations as u64) << 57 | stamp;
        [credential, self.profile.0, self.block.0]
    }

    /// Returns bytes that differ if two data centres have seen different changes. They leave out the end of
    /// the block, which its stamp stands for, so that a block from before replication can expire.
    #[must_use]
    pub fn fingerprint(&self) -> Vec<u8> {
        let stamps = (self.credential, self.revoked, self.profile, self.block);
        postcard::to_extend(&(&self.creations, stamps), Vec::new()).unwrap_or_default()
    }
}

/// An account that has not been deleted.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LiveAccount {
    /// The versions of its fields.
    pub stamps: Stamps,
    /// Empty if the account has no password.
    pub password_hash: String,
    /// The encoded [`profile`].
    pub profile: Vec<u8>,
    /// The device classes that have logged in anywhere.
    pub classes: BTreeSet<DeviceClass>,
    /// The named devices.
    pub devices: DeviceList,
    /// The end-to-end encryption keys.
    pub keys: Option<Box<AccountKeys>>,
    /// The login name binding. It is sent beside the record, because 0.2.0 rejects a longer record; see
    /// [`AccountRecord::encode_additions`].
    #[serde(skip)]
    pub name: Option<NameBinding>,
    /// The login domain, which is sent with the name binding and merges with it.
    #[serde(skip)]
    pub domain: Option<String>,
    /// Who created it. It is sent after the domain.
    #[serde(skip)]
    pub provenance: Provenance,
}

impl std::fmt::Debug for LiveAccount {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let mut shown = formatter.debug_struct("LiveAccount");
        shown
            .field("stamps", &self.stamps)
            .field("classes", &self.classes);
        shown.finish_non_exhaustive()
    }
}

impl LiveAccount {
    /// Returns until when the account may not log in, in Unix milliseconds.
    #[must_use]
    pub fn blocked_until_ms(&self) -> i64 {
        self.stamps.blocked_until_ms(&self.password_hash)
    }

    /// See [`Stamps::is_duplicate`].
    #[must_use]
    pub fn is_duplicate(&self) -> bool {
        self.stamps.is_duplicate(&self.password_hash)
    }

    /// Returns whether the sessions and tokens that were granted under `before` must end.
    #[must_use]
    pub fn revokes(&self, before: &Self) -> bool {
        let version = |account: &Self| account.stamps.access_version(account.name);
        version(self).revokes(&version(before)) || (self.is_duplicate() && !before.is_duplicate())
    }

    /// Returns the part that an address's two hosts share: profile, devices and keys. Merged into an account
    /// that was created at `created_ns`, it leaves the password, blocks and revocations as they are.
    #[must_use]
    pub fn shared_between_hosts(mut self, created_ns: i64) -> Self {
        self.devices.sign_ons = SignOns::default();
        self.devices.origins = Origins::default();
        // The other host must not be able to make a device erase its data.
        self.devices.unmark_removals();
        Self {
            stamps: Stamps {
                profile: self.stamps.profile,
                ..Stamps::initial(created_ns, 0)
            },
            password_hash: String::new(),
            ..self
        }
    }

    /// Merges two versions. Ties are broken by value, so the result does not depend on the order of the
    /// arguments.
    fn merge(&self, other: &Self) -> Self {
        let ours = &self.stamps;
        let theirs = &other.stamps;
        let (credential, password_hash) =
            (ours.credential, &self.password_hash).max((theirs.credential, &other.password_hash));
        let (profile_stamp, profile) = profile::merge(
            (ours.profile, self.profile.as_slice()),
            (theirs.profile, other.profile.as_slice()),
        );
        let (block, blocked_until_ms) =
            (ours.block, ours.blocked_until_ms).max((theirs.block, theirs.blocked_until_ms));
        let creations = ours.creations.union(&theirs.creations);
        let (name, domain) = (self.name, &self.domain).max((other.name, &other.domain));
        Self {
            stamps: Stamps {
                creations: creations.take(MAX_CREATIONS).copied().collect(),
                credential,
                revoked: ours.revoked.max(theirs.revoked),
                profile: profile_stamp,
                block,
                blocked_until_ms,
            },
            password_hash: password_hash.clone(),
            profile,
            classes: &self.classes | &other.classes,
            devices: self.devices.merge(&other.devices),
            keys: match (&self.keys, &other.keys) {
                (Some(ours), Some(theirs)) => Some(Box::new(ours.merge(theirs))),
                (ours, theirs) => ours.as_ref().or(theirs.as_ref()).cloned(),
            },
            name,
            domain: domain.clone(),
            provenance: self.provenance.max(other.provenance),
        }
    }
}

/// Whether an account exists.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[allow(clippy::large_enum_variant, reason = "nearly all records are live")]
pub enum AccountState {
    Live(LiveAccount),
    /// It was deleted, which is final.
    Deleted(SentMessages),
}

/// The replicated state of one account.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccountRecord {
    pub id: AccountId,
    pub state: AccountState,
}

/// A record that cannot be merged.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("malformed account record: {0}")]
pub struct MalformedRecord(pub &'static str);

impl AccountRecord {
    /// Returns the record of a new account.
    #[must_use]
    pub fn new(id: AccountId, created_ns: i64, password_hash: String, profile: Vec<u8>) -> Self {
        let state = AccountState::Live(LiveAccount {
            stamps: Stamps::initial(created_ns, 0),
            password_hash,
            profile,
            classes: BTreeSet::new(),
            devices: DeviceList::default(),
            keys: None,
            name: None,
            domain: None,
            provenance: Provenance::Unknown,
        });
        Self { id, state }
    }

    /// Returns the record with this name binding.
    #[must_use]
    pub fn with_name(mut self, name: Option<NameBinding>) -> Self {
        if let AccountState::Live(account) = &mut self.state {
            account.name = name;
        }
        self
    }

    /// Returns the record with this login domain.
    #[must_use]
    pub fn with_domain(mut self, domain: Option<String>) -> Self {
        if let AccountState::Live(account) = &mut self.state {
            account.domain = domain;
        }
        self
    }

    /// Returns the record with this provenance.
    #[must_use]
    pub fn with_provenance(mut self, provenance: Provenance) -> Self {
        if let AccountState::Live(account) = &mut self.state {
            account.provenance = provenance;
        }
        self
    }

    /// Returns the record with this history, if it has keys.
    #[must_use]
    pub fn with_key_history(mut self, history: KeyHistory) -> Self {
        if let AccountState::Live(LiveAccount { keys: Some(keys), .. }) = &mut self.state {
            keys.history = history;
        }
        self
    }

    /// Returns the account unless it is deleted.
    #[must_use]
    pub fn live(&self) -> Option<&LiveAccount> {
        match &self.state {
            AccountState::Live(account) => Some(account),
            AccountState::Deleted(_) => None,
        }
    }

    /// Returns the account's end-to-end encryption keys.
    #[must_use]
    pub fn keys(&self) -> Option<&AccountKeys> {
        self.live()?.keys.as_deref()
    }

    /// Combines two records of the same account.
    #[must_use]
    pub fn merge(&self, other: &Self) -> Self {
        use AccountState::{Deleted, Live};
        let state = match (&self.state, &other.state) {
            (Live(ours), Live(theirs)) => Live(ours.merge(theirs)),
            (Deleted(ours), Deleted(theirs)) => Deleted(*ours.max(theirs)),
            (Deleted(sent), Live(_)) | (Live(_), Deleted(sent)) => Deleted(*sent),
        };
        Self {
            id: self.id.clone(),
            state,
        }
    }

    /// Like [`Self::merge`], but blocks the account if the records were created separately for different
    /// names. Otherwise the name that wins would inherit the other one's conversations.
    #[must_use]
    pub fn merge_as(&self, other: &Self, writer: Writer) -> Self {
        let mut merged = self.merge(other);
        if let (Some(ours), Some(theirs), AccountState::Live(account)) =
            (self.live(), other.live(), &mut merged.state)
            && ours
                .name
                .zip(theirs.name)
                .is_some_and(|(one, other)| one.digest != other.digest)
            && ours.stamps.creations.is_disjoint(&theirs.stamps.creations)
            && !account.is_duplicate()
        {
            account.stamps.block(COLLISION_BLOCKED_UNTIL_MS, writer);
        }
        merged
    }

    /// Encodes the record for a vote.
    #[must_use]
    pub fn to_claim(&self) -> Claim {
        Claim {
            record: self.encode(),
            additions: self.encode_additions(),
        }
    }

    /// Encodes the record for another data centre.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        // Writing to a vector cannot fail.
        postcard::to_extend(self, vec![FORMAT]).unwrap_or_default()
    }

    /// Encodes the history of the keys, which [`Self::encode`] leaves out.
    #[must_use]
    pub fn encode_key_history(&self) -> Vec<u8> {
        self.keys().map(|keys| keys.history.encode()).unwrap_or_default()
    }

    /// Decodes the results of [`Self::encode`] and [`Self::encode_key_history`].
    ///
    /// # Errors
    /// As for [`Self::decode`].
    pub fn decode_with_key_history(bytes: &[u8], history: &[u8]) -> Result<Self, MalformedRecord> {
        let history = KeyHistory::decode(history).ok_or(MalformedRecord("invalid key history"))?;
        Ok(Self::decode(bytes)?.with_key_history(history))
    }

    /// Encodes the fields that 0.2.0 lacks: the name binding, the devices' credentials and the domain, which
    /// 0.3.0 ignores. Sign-ons, the provenance and the history of the keys come last. The result is empty if
    /// there are none.
    #[must_use]
    pub fn encode_additions(&self) -> Vec<u8> {
        let Some(account) = self.live() else {
            return Vec::new();
        };
        let older = (account.name, &account.devices.credentials);
        let sign_ons = &account.devices.sign_ons;
        let history = self.encode_key_history();
        let has_provenance = account.provenance != Provenance::Unknown || !history.is_empty();
        if has_provenance || !sign_ons.is_empty() {
            let domain = account.domain.as_deref();
            let fields = (older, domain.unwrap_or_default(), domain.is_some(), sign_ons);
            let encoded = if has_provenance {
                postcard::to_extend(&(fields, account.provenance), Vec::new())
            } else {
                postcard::to_extend(&fields, Vec::new())
            };
            return [encoded.unwrap_or_default(), history].concat();
        }
        match &account.domain {
            Some(domain) => postcard::to_extend(&(older, domain), Vec::new()).unwrap_or_default(),
            None if older.0.is_none() && older.1.is_empty() => Vec::new(),
            None => postcard::to_extend(&older, Vec::new()).unwrap_or_default(),
        }
    }

    /// Decodes the results of [`Self::encode`] and [`Self::encode_additions`].
    ///
    /// # Errors
    /// As for [`Self::decode`].
    pub fn decode_with_additions(bytes: &[u8], additions: &[u8]) -> Result<Self, MalformedRecord> {
        let mut record = Self::decode(bytes)?;
        let invalid = MalformedRecord("invalid name binding, credentials or domain");
        if let AccountState::Live(account) = &mut record.state
            && !additions.is_empty()
        {
            let decoded = postcard::take_from_bytes::<(Option<NameBinding>, Credentials)>(additions);
            let (older, rest) = decoded.map_err(|_| invalid)?;
            (account.name, account.devices.credentials) = older;
            if !rest.is_empty() {
                let (domain, rest) = postcard::take_from_bytes::<String>(rest).map_err(|_| invalid)?;
                let ((has_domain, sign_ons), rest) = match rest {
                    [] => ((true, SignOns::default()), rest),
                    rest => postcard::take_from_bytes::<(bool, SignOns)>(rest).map_err(|_| invalid)?,
                };
                if !rest.is_empty() {
                    let (provenance, rest) = postcard::take_from_bytes(rest).map_err(|_| invalid)?;
                    account.provenance = provenance;
                    if let Some(keys) = &mut account.keys {
                        keys.history = KeyHistory::decode(rest).ok_or(invalid)?;
                    }
                }
                account.domain = has_domain.then_some(domain);
                account.devices.sign_ons = sign_ons;
            }
            if !account.devices.is_valid() {
                return Err(invalid);
            }
        }
        Ok(record)
    }

    /// Decodes and validates the result of [`Self::encode`].
    ///
    /// # Errors
    /// If the bytes are damaged, have a newer format, or describe a record that no data centre creates.
    pub fn decode(bytes: &[u8]) -> Result<Self, MalformedRecord> {
        let [FORMAT, bytes @ ..] = bytes else {
            return Err(MalformedRecord("unknown format"));
        };
        let Ok((record, [])) = postcard::take_from_bytes::<Self>(bytes) else {
            return Err(MalformedRecord("cannot be decoded"));
        };
        if record.id.is_reserved() {
            return Err(MalformedRecord("reserved account ID"));
        }
        if let Some(LiveAccount { stamps, .. }) = record.live()
            && !(stamps.creations.len() <= MAX_CREATIONS
                && (1..=stamps.creations.len()).contains(&stamps.credential.creations))
        {
            return Err(MalformedRecord("invalid creations"));
        }
        if record.live().is_some_and(|account| !account.devices.is_valid()) {
            return Err(MalformedRecord("invalid devices"));
        }
        if record.keys().is_some_and(|keys| !keys.is_valid()) {
            return Err(MalformedRecord("oversized keys"));
        }
        Ok(record)
    }
}
