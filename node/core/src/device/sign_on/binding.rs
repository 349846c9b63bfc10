//! Binds an identity to the `sub` of its first user, because a provider can give a claim such as `email` to
//! another person.
//!
//! A *binding* is a [`Link`] of that `sub`, whose claim `sub:IDENTITY:CLIENT` no token has. Nodes of 0.6.0
//! therefore store, merge and export it, and never find an account through it.

use std::collections::BTreeSet;

use super::{Identity, Key, LINKS_MAX, Link, Origin, SignOns, key};

const PREFIX: &str = "sub:";

/// The user behind a token.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Person {
    /// `None` for a JWT that lacks it, or in which it repeats the identity's value.
    pub sub: Option<String>,
    /// The provider's client ID, or the audience of a JWT.
    pub client: String,
    /// The tenant of the provider or the JWT section.
    pub tenant: String,
}

/// Which other `sub` proves another person. Some providers give a person a different one for each client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    /// Any.
    Issuer,
    /// One of the same client, or one that 0.6.0 has stored without its client.
    PossibleClient,
    /// One of the same client.
    Client,
}

/// Whose an identity is, according to an account.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Owner {
    /// The person has used it before.
    Same,
    /// No other person is known to have used it.
    Unknown,
    /// Another person has used it.
    Other,
}

fn short_hash(parts: &[&str]) -> String {
    hex::encode(&key(parts)[..16])
}

impl Identity {
    /// Returns whether it is a binding, and so opens no account.
    #[must_use]
    pub fn is_binding(&self) -> bool {
        self.claim.starts_with(PREFIX)
    }

    /// Returns whether the provider could give it to another `sub`.
    #[must_use]
    pub fn needs_binding(&self) -> bool {
        self.claim != "sub" && !self.is_binding()
    }

    /// Returns the key under which the index lists the accounts of one of its issuer's users.
    #[must_use]
    pub fn subject_key(&self, sub: &str, tenant: &str) -> Key {
        key(&[&self.issuer, "sub", sub, tenant])
    }

    fn binding_prefix(&self) -> String {
        format!("{PREFIX}{}:", short_hash(&[&self.claim, &self.subject]))
    }

    fn binding(&self, client: &str, sub: &str) -> Self {
        Self {
            claim: self.binding_prefix() + &short_hash(&[client]),
            subject: sub.to_owned(),
            ..self.clone()
        }
    }

    /// A removed binding of nobody, which says that the account's earlier subjects are not those of this
    /// link.
    fn reset_marker(&self) -> Self {
        self.binding("", "")
    }

    fn binds(&self, identity: &Self) -> bool {
        self.issuer == identity.issuer && self.claim.starts_with(&identity.binding_prefix())
    }

    fn is_of_client(&self, client: &str) -> bool {
        self.claim.ends_with(&short_hash(&[client]))
    }
}

/// Says that a withdrawal has revoked the JWTs without a time.
const UNDATED: &str = "undated";
/// Has the latest time of a JWT that was still in the future at its login.
const AHEAD: &str = "ahead";
/// Has the time of [`AHEAD`] at the last withdrawal.
const REVOKED_AHEAD: &str = "revoked-ahead";
/// The names of the markers about JWTs.
pub(super) const JWT_MARKERS: [&str; 3] = [UNDATED, AHEAD, REVOKED_AHEAD];

/// A removed binding of nobody, which holds a fact about the account's JWTs. A merge keeps its later time.
pub(super) fn jwt_marker(name: &str) -> Identity {
    Identity {
        issuer: String::new(),
        claim: format!("{PREFIX}{name}"),
        subject: String::new(),
        domain: String::new(),
    }
}

impl SignOns {
    /// Records that the account accepts no more JWTs without a time. It needs feature level 8.
    pub fn revoke_undated(&mut self) {
        self.mark(jwt_marker(UNDATED), 0);
    }

    /// Returns whether [`Self::revoke_undated`] was called.
    #[must_use]
    pub fn has_revoked_undated(&self) -> bool {
        self.was_unlinked(&jwt_marker(UNDATED).key())
    }

    /// Records the time of a JWT that logs in before that time. It needs feature level 8.
    pub fn record_ahead(&mut self, token_ms: i64) {
        self.raise_marker(AHEAD, token_ms);
    }

    /// Raises [`Self::jwt_cut_off_ms`] to the latest time that [`Self::record_ahead`] has recorded.
    pub fn revoke_ahead(&mut self) {
        self.raise_marker(REVOKED_AHEAD, self.marker_ms(AHEAD));
    }

    /// Returns the time up to which the account's JWTs are revoked, in Unix milliseconds, or 0.
    #[must_use]
    pub fn jwt_cut_off_ms(&self) -> i64 {
        self.not_before_ms.max(self.marker_ms(REVOKED_AHEAD))
    }

    fn marker_ms(&self, name: &str) -> i64 {
        let marker = self.links.get(&jwt_marker(name).key());
        marker.map_or(0, |marker| marker.changed_ms)
    }

    fn raise_marker(&mut self, name: &str, time_ms: i64) {
        if time_ms > self.marker_ms(name) {
            self.mark(jwt_marker(name), time_ms);
        }
    }

    fn mark(&mut self, identity: Identity, changed_ms: i64) {
        let marker = Link {
            changed_ms,
            is_removed: true,
            origin: Origin::Derived,
            identity,
        };
        self.links.insert(marker.identity.key(), marker);
    }

    /// Returns the bindings that are in effect.
    pub fn bindings(&self) -> impl Iterator<Item = &Link> {
        self.links
            .values()
            .filter(|link| !link.is_removed && link.identity.is_binding())
    }

    /// Like [`Self::link`]. An identity that was not linked is open to its next user, and a linked one stays
    /// with its user.
    pub fn link_unbound(&mut self, identity: &Identity, origin: Origin, now_ms: i64) -> bool {
        let was_removed = self.links.get(&identity.key()).map(|link| link.is_removed);
        if !self.link(identity, origin, now_ms) {
            return false;
        }
        if was_removed == Some(true) {
            self.unbind(identity, now_ms);
        }
        if was_removed != Some(false) && identity.needs_binding() {
            self.mark(identity.reset_marker(), 0);
        }
        true
    }

    pub(super) fn unbind(&mut self, identity: &Identity, now_ms: i64) {
        for link in self
            .links
            .values_mut()
            .filter(|link| !link.is_removed && link.identity.binds(identity))
        {
            link.remove(now_ms);
        }
    }

    /// Returns whether an identity is bound to this person at this client.
    #[must_use]
    pub fn is_bound(&self, identity: &Identity, person: &Person) -> bool {
        person.sub.as_ref().is_some_and(|sub| {
            self.link_of(&identity.binding(&person.client, sub).key())
                .is_some()
        })
    }

    /// Binds a linked identity to a person. Returns false if it is another's, or if the account has too many
    /// bindings.
    pub fn bind(&mut self, identity: &Identity, person: &Person, scope: Scope, now_ms: i64) -> bool {
        let is_allowed =
            self.link_of(&identity.key()).is_some() && self.owner(identity, person, scope) != Owner::Other;
        let Some(sub) = person.sub.as_ref().filter(|_| is_allowed) else {
            return is_allowed;
        };
        self.add_subject(identity.subject_key(sub, &person.tenant));
        self.link(&identity.binding(&person.client, sub), Origin::Derived, now_ms)
    }

    /// Records that the index lists the account under a [`Identity::subject_key`].
    pub fn add_subject(&mut self, subject: Key) {
        if self.subjects.len() < LINKS_MAX {
            self.subjects.insert(subject);
        }
    }

    /// Compares a person with those who have used an identity on this account.
    #[must_use]
    pub fn owner(&self, identity: &Identity, person: &Person, scope: Scope) -> Owner {
        let bound = || {
            self.bindings()
                .map(|link| &link.identity)
                .filter(|one| one.binds(identity))
        };
        if bound().any(|one| *person.sub.as_ref().unwrap_or(&identity.subject) == one.subject) {
            Owner::Same
        } else if bound().any(|one| scope == Scope::Issuer || one.is_of_client(&person.client)) {
            Owner::Other
        } else if let Some(sub) = &person.sub {
            self.unbound_owner(identity, person, identity.subject_key(sub, &person.tenant), scope)
        } else {
            Owner::Unknown
        }
    }

    /// Decides from what 0.6.0 stores: the current logins, and the subjects of past ones.
    fn unbound_owner(&self, identity: &Identity, person: &Person, own: Key, scope: Scope) -> Owner {
        let linked = identity.key();
        let client = key(&[&person.tenant, &identity.issuer, &person.client]);
        let logins = || self.logins.values().filter(|login| login.identity == linked);
        let past = self.past_subjects(identity, person, scope);
        // With several links, a past subject may be that of any of them.
        let is_only_link = self
            .links
            .values()
            .filter(|link| !link.identity.is_binding())
            .count()
            == 1;
        let has_rival = logins()
            .any(|login| login.subject != own && (scope == Scope::Issuer || login.provider == client))
            || (scope == Scope::Issuer && is_only_link && past.len() > 1);
        if has_rival {
            Owner::Other
        } else if logins().any(|login| login.subject == own) || (is_only_link && past.contains(&own)) {
            Owner::Same
        } else if past.is_empty() || past.contains(&own) || scope == Scope::Client {
            Owner::Unknown
        } else {
            Owner::Other
        }
    }

    /// Returns the stored subjects that may have used an identity within a scope.
    fn past_subjects(&self, identity: &Identity, person: &Person, scope: Scope) -> BTreeSet<Key> {
        if self.was_unlinked(&identity.reset_marker().key()) {
            return BTreeSet::new();
        }
        let mut past = self.subjects.clone();
        let client = key(&[&person.tenant, &identity.issuer, &person.client]);
        for (linked, Link { identity: other, .. }) in &self.links {
            let is_foreign = |is_same_client: bool| {
                other.issuer != identity.issuer || (scope != Scope::Issuer && !is_same_client)
            };
            if is_foreign(!other.is_binding() || other.is_of_client(&person.client)) {
                past.remove(&other.subject_key(&other.subject, &person.tenant));
            }
            for login in self.logins.values() {
                if login.identity == *linked && is_foreign(login.provider == client) {
                    past.remove(&login.subject);
                }
            }
        }
        past
    }
}

#[cfg(test)]
mod tests;
