//! Other accounts' records, and the user's decisions about their identities.

use serde::Serialize;

use super::Device;
use crate::address::is_address;
use crate::crypto;
use crate::encoding::{Bytes, from_hex};
use crate::host::{Request, SignedRecord};
use crate::record::Record;
use crate::{Error, Host};

/// The server's limit per request.
const RECORDS_MAX: usize = 256;

/// An account's identity, as the server publishes it now.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[expect(clippy::exhaustive_structs, reason = "released")]
pub struct Contact {
    /// The text that users compare.
    pub fingerprint: String,
    /// How the identity relates to the pinned one.
    pub trust: Trust,
}

/// The trust in an identity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[expect(clippy::exhaustive_enums, reason = "released")]
pub enum Trust {
    /// It was pinned on first use, or accepted.
    Unverified,
    /// The user has compared its fingerprint, or the account is an address, which contains the key.
    Verified,
    /// Another identity is pinned. Nothing is sent to the account until the user accepts or verifies this
    /// one.
    Changed,
}

impl<H: Host> Device<H> {
    /// Returns the identity of `account`, and pins it on first use. Returns `None` if the account has not set
    /// up encryption.
    pub async fn contact(&mut self, account: &str) -> Result<Option<Contact>, Error> {
        let record = match self.fetch_record(account).await {
            Err(Error::PeerNotSetUp(_)) => return Ok(None),
            result => result?,
        };
        let trust = if account == self.account {
            if self.own_master() == Some(record.master) {
                Trust::Verified
            } else {
                Trust::Changed
            }
        } else {
            match self.state.vault.observe(&record) {
                Ok(()) if is_address(account) => Trust::Verified,
                Ok(()) if self.state.vault.pin(account, record.master).verified => Trust::Verified,
                Ok(()) => Trust::Unverified,
                Err(Error::IdentityChanged(_)) => Trust::Changed,
                Err(error) => return Err(error),
            }
        };
        self.save().await?;
        Ok(Some(Contact {
            fingerprint: crypto::fingerprint(record.master),
            trust,
        }))
    }

    /// Pins the identity of `account` as verified, if it has the `fingerprint` that the user got from its
    /// owner.
    pub async fn verify(&mut self, account: &str, fingerprint: &str) -> Result<(), Error> {
        self.pin_identity(account, fingerprint, true).await
    }

    /// Pins the changed identity of `account`, if it still has the `fingerprint` that the user was shown.
    pub async fn accept(&mut self, account: &str, fingerprint: &str) -> Result<(), Error> {
        self.pin_identity(account, fingerprint, false).await
    }

    async fn pin_identity(&mut self, account: &str, fingerprint: &str, verified: bool) -> Result<(), Error> {
        let record = self.fetch_record(account).await?;
        if from_hex(fingerprint) != from_hex(&crypto::fingerprint(record.master)) {
            return Err(Error::FingerprintMismatch(account.to_owned()));
        }
        if account != self.account {
            // An accepted change must count from the other devices' latest one.
            self.sync().await?;
            let pin = self.state.vault.pin(account, record.master);
            pin.accept(record.master);
            pin.verified |= verified;
            self.lists.clear();
            self.state.vault.observe(&record)?;
        }
        self.sync().await.map(drop)
    }

    pub(super) async fn fetch_record(&self, account: &str) -> Result<Record, Error> {
        find_record(&self.fetch_records(&[account.to_owned()]).await?, account)
    }

    pub(super) async fn fetch_records(&self, accounts: &[String]) -> Result<Vec<SignedRecord>, Error> {
        let mut records = Vec::new();
        for chunk in accounts.chunks(RECORDS_MAX) {
            let mut missing = chunk.to_vec();
            while !missing.is_empty() {
                let response = self.call(&Request::Records { accounts: &missing }).await?;
                let before = missing.len();
                let unavailable = response.unavailable.into_iter().flatten();
                let unavailable = unavailable.map(|account| SignedRecord {
                    account,
                    record: Bytes::default(),
                });
                for signed in response.records.into_iter().flatten().chain(unavailable) {
                    if let Some(index) = missing.iter().position(|account| *account == signed.account) {
                        missing.remove(index);
                        records.push(signed);
                    }
                }
                if response.more != Some(true) {
                    break;
                }
                if missing.len() == before {
                    return Err(Error::InvalidResponse);
                }
            }
        }
        Ok(records)
    }
}

/// Returns the record of `account` with its signature verified, but not yet checked against the pin.
pub(super) fn find_record(records: &[SignedRecord], account: &str) -> Result<Record, Error> {
    match records.iter().find(|signed| signed.account == account) {
        None => Err(Error::PeerNotSetUp(account.to_owned())),
        Some(signed) if signed.record.0.is_empty() => Err(Error::KeysUnavailable(account.to_owned())),
        Some(signed) => Record::parse(account, &signed.record.0),
    }
}
