//! The credentials of named devices.
//!
//! Each class has a register of its own beside the device's. A login rewrites only the device's register, so
//! it cannot undo a concurrent revocation in another data centre.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{DeviceList, State};
use crate::id::DeviceClass;

/// The SHA-256 hash of a credential's token.
pub type TokenDigest = [u8; 32];

/// The use for which a credential is valid.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Purpose {
    /// A client's login. The user requests it.
    Login,
    /// A bot's requests to the admin API, and the login of a bot account. An administrator issues it.
    Bot,
    /// A client's login, for as long as an OpenID Connect provider confirms the user.
    SignOn,
}

/// The revocations of an account so far. Unlike its security stamp, this is the same in every data centre.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct AccessVersion {
    /// A hash of the versions of its password and its latest revocation.
    pub revocations: u64,
    /// The hash of the login name that it is bound to.
    pub name: Option<[u8; 32]>,
}

impl AccessVersion {
    /// Returns whether the sessions and credentials that were granted under `before` must end.
    #[must_use]
    pub fn revokes(&self, before: &Self) -> bool {
        let is_renamed = self
            .name
            .zip(before.name)
            .is_some_and(|(name, before)| name != before);
        self.revocations != before.revocations || is_renamed
    }
}

/// The stored part of a credential. It is stored with postcard, so its fields are fixed.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Credential {
    /// Identifies the token.
    pub digest: TokenDigest,
    /// The device's ID.
    pub device: String,
    pub purpose: Purpose,
    /// When it was issued, in Unix milliseconds.
    pub issued_ms: i64,
    /// When it expires, in Unix milliseconds.
    pub expires_ms: i64,
    /// The account's version when it was issued.
    pub version: AccessVersion,
}

/// The latest credential of one class. The order of the fields is their precedence in a merge.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Register {
    /// The device's `changed_ms` when the credential was issued or the device removed.
    changed_ms: i64,
    is_revoked: bool,
    /// Kept after a revocation, so that its token is refused without asking other data centres.
    credential: Option<Credential>,
}

/// An account's credentials. They are stored and replicated beside its [`DeviceList`], whose encoding is
/// fixed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Credentials(BTreeMap<DeviceClass, Register>);

impl Credentials {
    /// Returns whether there is nothing to store.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns whether a token's credential has been neither revoked nor replaced.
    pub(super) fn holds(&self, digest: &TokenDigest) -> bool {
        let mut valid = self.0.values().filter(|register| !register.is_revoked);
        valid.any(|register| register.credential.iter().any(|one| one.digest == *digest))
    }

    /// Returns the digests of the credentials that have been neither revoked nor replaced.
    pub(super) fn held(&self) -> impl Iterator<Item = TokenDigest> {
        let valid = self.0.values().filter(|register| !register.is_revoked);
        valid.filter_map(|register| Some(register.credential.as_ref()?.digest))
    }

    /// Revokes the credentials of these tokens.
    pub(super) fn revoke_tokens(&mut self, digests: &[TokenDigest]) {
        for register in self.0.values_mut() {
            register.is_revoked |= register
                .credential
                .iter()
                .any(|one| digests.contains(&one.digest));
        }
    }

    /// Revokes every credential.
    pub fn revoke_all(&mut self) {
        for register in self.0.values_mut() {
            register.is_revoked = true;
        }
    }

    /// Revokes a class's credential, even one that has not arrived from another data centre yet.
    pub(super) fn revoke(&mut self, class: DeviceClass, changed_ms: i64) {
        let register = self.0.entry(class).or_default();
        register.changed_ms = changed_ms.max(register.changed_ms);
        register.is_revoked = true;
    }

    pub(super) fn merge(&mut self, other: &Self) {
        for (class, theirs) in &other.0 {
            if self.0.get(class).is_none_or(|ours| ours < theirs) {
                self.0.insert(*class, theirs.clone());
            }
        }
    }

    pub(super) fn is_valid(&self) -> bool {
        let fits = |credential: &Credential| credential.device.len() <= super::ID_BYTES_MAX;
        let mut registers = self.0.iter();
        registers.all(|(class, register)| super::may_be_named(*class) && register.credential.iter().all(fits))
    }
}

/// The result of looking for a token.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Lookup<'a> {
    /// It was never issued, has been replaced, or has not arrived from another data centre.
    Unknown,
    /// Its device was removed, or its account's access revoked.
    Revoked,
    /// Like [`Self::Revoked`], and its device [must erase its data](DeviceList::was_removed_by_other).
    RemovedByOther,
    /// The caller still has to check its purpose and expiry.
    Found(DeviceClass, &'a Credential),
}

impl DeviceList {
    /// Replaces a device's credential. Returns false, with nothing changed, unless the device is registered.
    pub fn issue(&mut self, credential: &Credential) -> bool {
        let found = self
            .live()
            .filter(|(_, device)| device.identity.id == credential.device);
        let found: Vec<_> = found
            .map(|(class, device)| (class, device.identity.clone()))
            .collect();
        let is_registered = !found.is_empty();
        // After a merge a device may have two classes. Rewriting it also changes the account's digest for the
        // sweep.
        for (class, identity) in found {
            let register = Register {
                changed_ms: self.write(class, identity, State::Live, credential.issued_ms),
                is_revoked: false,
                credential: Some(credential.clone()),
            };
            self.credentials.0.insert(class, register);
        }
        self.prune_sign_ons();
        is_registered
    }

    /// Returns a class's credential, unless it was revoked or the class has passed to another device.
    #[must_use]
    pub fn credential_of(&self, class: DeviceClass) -> Option<&Credential> {
        let register = self
            .credentials
            .0
            .get(&class)
            .filter(|register| !register.is_revoked)?;
        let device = self.devices.get(&class).filter(|device| !device.is_removed())?;
        (register.credential.as_ref()).filter(|credential| credential.device == device.identity.id)
    }

    /// Returns a value that changes whenever a class's device is removed, after which its cursors may skip
    /// entries. Logins keep the value, but a new credential changes it too.
    #[must_use]
    pub fn cursor_stamp(&self, class: DeviceClass) -> i64 {
        let register = self.credentials.0.get(&class);
        register.map_or(0, |register| register.changed_ms)
    }

    /// Looks for a token's credential in an account whose version is `current`.
    #[must_use]
    pub fn find_credential(&self, digest: &TokenDigest, current: &AccessVersion) -> Lookup<'_> {
        let has_digest = |register: &Register| register.credential.iter().any(|one| one.digest == *digest);
        let Some((class, register)) = self
            .credentials
            .0
            .iter()
            .find(|(_, register)| has_digest(register))
        else {
            return Lookup::Unknown;
        };
        let mut issued = register.credential.iter();
        if issued.any(|credential| self.was_removed_by_other(&credential.device)) {
            return Lookup::RemovedByOther;
        }
        match self.credential_of(*class) {
            Some(credential) if !current.revokes(&credential.version) => Lookup::Found(*class, credential),
            _ => Lookup::Revoked,
        }
    }
}
