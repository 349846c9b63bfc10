//! The credentials with which an address's devices log in at its standby.
//!
//! The host with the user's account issues them, and only the standby accepts them. Their key depends on the
//! address's security stamp, so whatever revokes its sessions also revokes them.

use super::addresses::is_overdue;
use super::authenticated::Authenticated;
use super::grants::Basis;
use super::origins::Origins;
use super::requester::{LoginLimits, Secret};
use super::{Requester, stamps};
use crate::error::Error;
use crate::principal::Principal;
use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use tim_catalogue::protocol::GUEST_UNCONFIRMED;
use tim_core::proof::Proof;
use tim_federation::Address;
use tim_node_runtime::databases::token_record::named_device;
use tim_node_runtime::{Runtime, clock};
use tim_store::{Guest, Host, SecurityStamp, Standby};
use tim_wire::TimAuth;
use tim_wire::extension::login::STANDBY_PREFIX;

/// What a credential states about its device.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Claims {
    address: Address,
    /// The device's recorded login. A later record may hide a removal, so it ends the credential.
    login_ms: i64,
}

impl Claims {
    fn signed_bytes(self, device: &str) -> Vec<u8> {
        [
            &self.address.0[..],
            &self.login_ms.to_be_bytes(),
            device.as_bytes(),
        ]
        .concat()
    }

    fn encode(self, key: &[u8; 32], device: &str) -> String {
        let tag = hmac::sign(
            &hmac::Key::new(hmac::HMAC_SHA256, key),
            &self.signed_bytes(device),
        );
        let bytes = [&self.address.0[..], &self.login_ms.to_be_bytes(), tag.as_ref()].concat();
        STANDBY_PREFIX.to_owned() + &URL_SAFE_NO_PAD.encode(bytes)
    }

    /// Returns the claims and their unverified tag.
    fn decode(token: &str) -> Option<(Self, [u8; 32])> {
        let bytes = URL_SAFE_NO_PAD.decode(token.strip_prefix(STANDBY_PREFIX)?).ok()?;
        let (address, rest) = bytes.split_first_chunk()?;
        let (login_ms, tag) = rest.split_first_chunk()?;
        let claims = Self {
            address: Address(*address),
            login_ms: i64::from_be_bytes(*login_ms),
        };
        Some((claims, tag.try_into().ok()?))
    }

    fn verify(self, key: &[u8; 32], device: &str, tag: &[u8]) -> bool {
        hmac::verify(
            &hmac::Key::new(hmac::HMAC_SHA256, key),
            &self.signed_bytes(device),
            tag,
        )
        .is_ok()
    }
}

/// Returns the address that a credential names. It is not verified.
pub(super) fn named_address(token: &str) -> Option<Address> {
    Claims::decode(token).map(|(claims, _)| claims.address)
}

/// Returns the key of the credentials that are issued under a stamp.
pub(crate) fn key(standby: &Standby, stamp: SecurityStamp) -> [u8; 32] {
    let tag = hmac::sign(
        &hmac::Key::new(hmac::HMAC_SHA256, &standby.secret),
        &stamp.to_bytes(),
    );
    let mut key = [0; 32];
    key.copy_from_slice(tag.as_ref());
    key
}

/// Issues a credential for the caller's device. A session that has missed its revocation gets one under
/// the old key.
#[crate::boxed]
pub(crate) async fn issue(
    origins: &Origins,
    principal: &Principal,
    standby: &Standby,
) -> Result<String, Error> {
    let Origins { runtime, grants, .. } = origins;
    let granted = principal.session.and_then(|session| grants.login(session));
    let (Some((stamp, _, true)), Some(address)) = (granted, Address::of(&principal.account)) else {
        let detail = "extend[\"tim.device\"]: a credential needs a named device; set it in the login";
        return Err(Error::Invalid(detail.to_owned()));
    };
    let mut devices = runtime.databases.device_list(&principal.account).await?;
    let device = devices.identity_of(principal.class).ok_or(Error::WrongToken)?;
    let id = device.id.clone();
    // Only a recorded origin can end the credential later.
    if let Some(Basis::Owner { owner, login }) = principal.session.and_then(|session| grants.basis(session))
        && !devices.has_origin(&id, &login, clock::wall_ms())
    {
        origins.confirm(&owner, &login).await?;
        devices = origins.record(&principal.account, &id, &login).await?;
    }
    let login_ms = devices.login_ms(principal.class).ok_or(Error::WrongToken)?;
    Ok(Claims { address, login_ms }.encode(&key(standby, stamp), &id))
}

/// Fails if what this cluster knows of a guest may be outdated. The device then keeps its credential.
pub(super) fn require_confirmation(runtime: &Runtime, guest: &Guest) -> Result<(), Error> {
    let detail = if guest.confirmation.epoch != runtime.databases.rewind_epoch() {
        "this standby was restored; retry in a few seconds"
    } else if is_overdue(guest) {
        "the home is down for longer than it allows; retry when it is back"
    } else {
        return Ok(());
    };
    Err(Error::Unavailable(&GUEST_UNCONFIRMED, detail.to_owned()))
}

/// Authenticates the login of a guest.
#[crate::boxed]
pub(super) async fn authenticate(
    runtime: &Runtime,
    limits: &LoginLimits,
    (auth, token): (&TimAuth, &str),
    requester: Requester,
) -> Result<Authenticated, Error> {
    limits.check_login_limit(requester, Secret::Token)?;
    let wrong = || {
        limits.count_failed_login(requester, Secret::Token);
        Error::WrongToken
    };
    let named = Claims::decode(token).zip(named_device(auth));
    let ((claims, tag), device) = named.filter(|_| runtime.ids.has_addresses()).ok_or_else(wrong)?;
    let account = claims.address.account();
    let databases = &runtime.databases;
    // Before the key, so that a concurrent change of the key revokes this session.
    let read = clock::ordered_now();
    let stamp = stamps::current_stamp(runtime, &account).await?;
    let host = databases.host(&claims.address).await?;
    let Some(guest) = host.as_ref().and_then(Host::guest).filter(|_| stamp.is_some()) else {
        return Err(wrong());
    };
    // Before the credential, which may be newer than a restored key.
    require_confirmation(runtime, guest)?;
    if !claims.verify(&guest.credential_key, device, &tag) {
        return Err(wrong());
    }
    let devices = databases.device_list(&account).await?;
    let login_ms = claims.login_ms;
    let class = devices.class_of(device);
    let Some(class) = class.filter(|class| !devices.has_changed_since(*class, login_ms)) else {
        return Err(Error::WrongToken);
    };
    Ok(Authenticated {
        stamp,
        reread: Some(read),
        basis: Some(Basis::Standby { class, login_ms }),
        ..Authenticated::new(account, auth, Proof::Standby)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credential_is_valid_for_one_key_and_device_and_cannot_be_changed() {
        let claims = Claims {
            address: Address([1; 32]),
            login_ms: 7,
        };
        let token = claims.encode(&[2; 32], "phone");
        let accepts = |token: &str, key, device| {
            Claims::decode(token).is_some_and(|(claims, tag)| claims.verify(&[key; 32], device, &tag))
        };
        assert_eq!(Claims::decode(&token).unwrap().0, claims);
        assert!(accepts(&token, 2, "phone"));
        assert!(!accepts(&token, 3, "phone") && !accepts(&token, 2, "laptop"));
        for index in 0..token.len() {
            let mut changed = token.clone();
            changed.replace_range(
                index..=index,
                if &token[index..=index] == "A" { "B" } else { "A" },
            );
            assert!(
                !accepts(&changed, 2, "phone") && !accepts(&token[..index], 2, "phone"),
                "{index}"
            );
        }
    }
}
