//! The result of a proof of identity, which a login then admits.

use super::Verified;
use super::grants::Basis;
use super::sign_on::SignedOn;
use super::token_sessions::Presented;
use std::collections::BTreeMap;
use tim_core::device::origin::OwnerLogin;
use tim_core::id::AccountId;
use tim_core::proof::Proof;
use tim_store::SecurityStamp;
use tim_wire::TimAuth;
use tim_wire::extension::login;
use tokio::time::Instant;

/// An authenticated account, with the details that other users see.
#[derive(Debug)]
pub(super) struct Authenticated {
    pub(super) account: AccountId,
    pub(super) domain: Option<String>,
    pub(super) extend: Option<BTreeMap<String, String>>,
    /// The stamp under which the credential was checked; `None` for the current one.
    pub(super) stamp: Option<SecurityStamp>,
    /// See [`Verified::reread`].
    pub(super) reread: Option<Instant>,
    /// The login token, which is claimed only after every other check has passed.
    pub(super) token: Option<Presented>,
    pub(super) proof: Proof,
    /// Set for a bot: the device of its credential, which replaces any that the login names.
    pub(super) bot_device: Option<String>,
    /// Set if a provider must keep confirming the user.
    pub(super) signed_on: Option<SignedOn>,
    /// Set for an address's token: the owner's login that has requested it. It is not checked yet.
    pub(super) origin: Option<OwnerLogin>,
    /// Set for a guest.
    pub(super) basis: Option<Basis>,
}

impl Authenticated {
    /// Takes the domain and `extend` from the login request.
    pub(super) fn new(account: AccountId, auth: &TimAuth, proof: Proof) -> Self {
        Self {
            account,
            domain: auth.domain.clone(),
            extend: auth.extend.clone(),
            stamp: None,
            reread: None,
            token: None,
            proof,
            bot_device: None,
            signed_on: None,
            origin: None,
            basis: None,
        }
    }

    pub(super) fn verified(verified: Verified, auth: &TimAuth) -> Self {
        Self {
            stamp: verified.stamp,
            reread: verified.reread,
            ..Self::new(verified.account, auth, Proof::Password)
        }
    }
}

pub(super) fn credential_of(auth: &TimAuth) -> Option<&str> {
    auth.extend.as_ref()?.get(login::CREDENTIAL).map(String::as_str)
}
