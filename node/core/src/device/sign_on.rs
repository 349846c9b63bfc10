//! An account's identities at OpenID Connect providers, and the sign-ons of its devices.
//!
//! They are stored and replicated with the device list. All types are stored with postcard, so their fields
//! are fixed.

mod binding;
mod evidence;
mod grant;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use super::DeviceList;
use super::credential::{Credential, TokenDigest};
use crate::id::DeviceClass;
pub use binding::{Owner, Person, Scope};
pub use evidence::Evidence;
pub use grant::{Grant, LEASE_MS, Turn};

/// The most identities that can be linked to an account, including those that were unlinked.
pub const LINKS_MAX: usize = 64;

/// The most bindings of an account, including removed ones.
pub const BINDINGS_MAX: usize = 4 * LINKS_MAX;

/// The hash that stands for an identity, a provider or a provider's session.
pub type Key = [u8; 32];

/// Hashes a list of texts unambiguously.
#[must_use]
pub fn key(parts: &[&str]) -> Key {
    let mut hash = Sha256::new();
    for part in parts {
        hash.update((part.len() as u64).to_be_bytes());
        hash.update(part.as_bytes());
    }
    hash.finalize().into()
}

/// A provider's user in one domain.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Identity {
    /// The provider's `iss`.
    pub issuer: String,
    /// The claim that identifies its users.
    pub claim: String,
    /// That claim's value.
    pub subject: String,
    /// Empty for the default domain.
    pub domain: String,
}

impl Identity {
    /// Returns the key under which its account is found.
    #[must_use]
    pub fn key(&self) -> Key {
        key(&[&self.issuer, &self.claim, &self.subject, &self.domain])
    }
}

/// How an identity came to an account.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Origin {
    /// The account's ID derives from the identity.
    Derived,
    /// The user has proved both.
    User,
    /// An administrator has linked or imported it.
    Administrator,
}

/// The last-writer-wins register of one identity. The order of the fields is their precedence.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Link {
    /// In Unix milliseconds. If several accounts have the identity, the latest link counts.
    pub changed_ms: i64,
    is_removed: bool,
    /// Who has made it.
    pub origin: Origin,
    /// The provider's user.
    pub identity: Identity,
}

impl Link {
    fn remove(&mut self, now_ms: i64) {
        self.is_removed = true;
        self.changed_ms = now_ms.max(self.changed_ms.saturating_add(1));
    }
}

/// The sign-on behind a credential. It never changes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Login {
    /// Stands for the provider's tenant, issuer and client ID.
    pub provider: Key,
    /// The key of its [`Link`].
    pub identity: Key,
    /// The key of the identity by `sub`, which a logout token names.
    pub subject: Key,
    /// The hash of `sid`.
    pub session: Option<Key>,
    /// The ID token's `iat`, in Unix seconds of the provider's clock.
    pub issued_at: i64,
    /// Whether the user had to authenticate for it.
    pub is_fresh: bool,
    /// Its [`Grant`]. Devices share one if the provider keeps a single refresh token per user.
    pub grant: Key,
}

/// All sign-on data of one account.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SignOns {
    /// An authentication at a provider before this time, in Unix milliseconds, gives no new access.
    pub not_before_ms: i64,
    links: BTreeMap<Key, Link>,
    /// The subjects of past logins too, so that a deletion finds their rows in the index.
    subjects: BTreeSet<Key>,
    logins: BTreeMap<TokenDigest, Login>,
    grants: BTreeMap<Key, Grant>,
}

impl SignOns {
    /// Returns whether there is nothing to store.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Returns the links that were removed since `before`, each with the time of its removal.
    pub(super) fn unlinked_since(&self, before: &Self) -> Vec<(Key, i64)> {
        let was_linked = |key: &Key| before.links.get(key).is_some_and(|link| !link.is_removed);
        let removed = self
            .links
            .iter()
            .filter(|(key, link)| link.is_removed && was_linked(key));
        removed.map(|(key, link)| (*key, link.changed_ms)).collect()
    }

    /// Removes a link that is older than `removed_ms`.
    pub(super) fn unlink_older(&mut self, key: &Key, removed_ms: i64) {
        if let Some(link) = self
            .links
            .get_mut(key)
            .filter(|link| link.changed_ms < removed_ms)
        {
            link.remove(removed_ms);
        }
    }

    /// Makes all authentications so far worthless.
    pub fn require_authentication(&mut self, now_ms: i64) {
        self.not_before_ms = self.not_before_ms.max(now_ms);
    }

    /// Returns the links that are in effect, without the bindings.
    pub fn links(&self) -> impl Iterator<Item = &Link> {
        self.links
            .values()
            .filter(|link| !link.is_removed && !link.identity.is_binding())
    }

    /// Returns an identity's link, if it is in effect.
    #[must_use]
    pub fn link_of(&self, identity: &Key) -> Option<&Link> {
        self.links.get(identity).filter(|link| !link.is_removed)
    }

    /// Returns whether an identity was taken from this account.
    #[must_use]
    pub fn was_unlinked(&self, identity: &Key) -> bool {
        self.links.get(identity).is_some_and(|link| link.is_removed)
    }

    /// Links an identity. Returns false, with nothing changed, at [`LINKS_MAX`].
    pub fn link(&mut self, identity: &Identity, origin: Origin, now_ms: i64) -> bool {
        let limit = if identity.is_binding() {
            BINDINGS_MAX
        } else {
            LINKS_MAX
        };
        let alike = self
            .links
            .values()
            .filter(|link| link.identity.is_binding() == identity.is_binding())
            .count();
        let changed_ms = match self.links.get(&identity.key()) {
            None if alike >= limit => return false,
            // It loses to every deliberate link, of which this data centre may not have heard yet.
            None if origin == Origin::Derived => 0,
            None => now_ms,
            Some(old) => now_ms.max(old.changed_ms.saturating_add(1)),
        };
        let link = Link {
            changed_ms,
            is_removed: false,
            origin,
            identity: identity.clone(),
        };
        self.links.insert(identity.key(), link);
        true
    }

    /// Returns the keys under which the index must list the account.
    #[must_use]
    pub fn index_keys(&self) -> BTreeSet<Key> {
        let mut keys: BTreeSet<Key> = self.links.keys().chain(&self.subjects).copied().collect();
        // Many accounts have them.
        for name in binding::JWT_MARKERS {
            keys.remove(&binding::jwt_marker(name).key());
        }
        keys
    }

    /// Returns a credential's sign-on, unless that has ended.
    #[must_use]
    pub fn login(&self, credential: &TokenDigest) -> Option<(&Login, &Grant)> {
        let login = self.logins.get(credential)?;
        self.link_of(&login.identity)?;
        Some((login, self.grants.get(&login.grant)?))
    }

    /// Returns the credentials and grants of a provider's sign-ons that have a refresh token.
    pub fn refreshable(&self, provider: &Key) -> impl Iterator<Item = (&TokenDigest, &Grant)> {
        self.logins.keys().filter_map(move |digest| {
            let (login, grant) = self.login(digest)?;
            (login.provider == *provider && grant.refresh_token.is_some()).then_some((digest, grant))
        })
    }

    /// Returns a grant that some login still uses.
    pub fn grant_mut(&mut self, grant: &Key) -> Option<&mut Grant> {
        self.grants.get_mut(grant)
    }

    pub(super) fn merge(&mut self, other: &Self) {
        self.require_authentication(other.not_before_ms);
        for (key, theirs) in &other.links {
            if self.links.get(key).is_none_or(|ours| ours < theirs) {
                self.links.insert(*key, theirs.clone());
            }
        }
        self.subjects.extend(other.subjects.iter().copied());
        self.logins.extend(other.logins.clone());
        for (key, theirs) in &other.grants {
            self.grants
                .entry(*key)
                .or_insert_with(|| theirs.clone())
                .merge(theirs);
        }
    }
}

impl DeviceList {
    /// Like [`Self::issue`], for a sign-on. It also returns false unless the identity is linked.
    pub fn sign_on(&mut self, credential: &Credential, login: &Login, refresh_token: Option<&str>) -> bool {
        if self.sign_ons.link_of(&login.identity).is_none() || !self.issue(credential) {
            return false;
        }
        let all = &mut self.sign_ons;
        all.add_subject(login.subject);
        all.logins.insert(credential.digest, login.clone());
        let grant = all.grants.entry(login.grant).or_default();
        grant.confirm(refresh_token, credential.issued_ms);
        true
    }

    /// Returns whether a device's credential stems from a sign-on.
    #[must_use]
    pub fn has_signed_on(&self, id: &str) -> bool {
        let credential = self.class_of(id).and_then(|class| self.credential_of(class));
        credential.is_some_and(|credential| self.sign_ons.logins.contains_key(&credential.digest))
    }

    /// Returns the credentials that stem from a sign-on, each with that sign-on.
    pub fn signed_on(&self) -> impl Iterator<Item = (&Credential, &Login, &Grant)> {
        self.live().filter_map(|(class, _)| {
            let credential = self.credential_of(class)?;
            let (login, grant) = self.sign_ons.login(&credential.digest)?;
            Some((credential, login, grant))
        })
    }

    /// Removes the devices whose sign-on has ended, and returns their classes.
    pub fn end_sign_ons(&mut self, has_ended: impl Fn(&Login) -> bool, now_ms: i64) -> Vec<DeviceClass> {
        let mut classes: Vec<DeviceClass> = self.live().map(|(class, _)| class).collect();
        classes.retain(|class| {
            let login = self
                .credential_of(*class)
                .and_then(|one| self.sign_ons.logins.get(&one.digest));
            login.is_some_and(&has_ended)
        });
        self.release(&classes, now_ms);
        classes
    }

    /// Unlinks identities, removes the devices that have signed on with them, and returns their classes.
    pub fn unlink(&mut self, is_chosen: impl Fn(&Link) -> bool, now_ms: i64) -> Vec<DeviceClass> {
        let mut unlinked = BTreeMap::new();
        for (key, link) in &mut self.sign_ons.links {
            if !link.is_removed && is_chosen(link) {
                link.remove(now_ms);
                unlinked.insert(*key, link.identity.clone());
            }
        }
        for identity in unlinked.values() {
            self.sign_ons.unbind(identity, now_ms);
        }
        self.end_sign_ons(|login| unlinked.contains_key(&login.identity), now_ms)
    }

    /// Erases the sign-ons and refresh tokens of revoked or replaced credentials.
    pub fn prune_sign_ons(&mut self) {
        let SignOns { logins, grants, .. } = &mut self.sign_ons;
        logins.retain(|digest, _| self.credentials.holds(digest));
        grants.retain(|key, _| logins.values().any(|login| login.grant == *key));
    }
}
