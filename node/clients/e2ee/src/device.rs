//! One device of one account: its state, and the requests that keep it in step with the server.

mod contacts;
mod displaced;
mod identity;
mod late_grants;
mod lost_removal;
mod names;
mod private;
mod receive;
mod resend;
mod restore;
mod restore_list;
mod rooms;
mod send;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::crypto::{self, Olm, Secret, Signer};
use crate::encoding::{Bytes, Key};
use crate::host::{self, Request, Response};
use crate::member_list::MemberList;
use crate::network::StandbyLogin;
use crate::record::Record;
use crate::session::{Inbound, InboundId, Outbound};
use crate::state::Published;
use crate::vault::Vault;
use crate::{Chat, Error, Host, RecoveryKey, State};

pub use contacts::{Contact, Trust};
pub use identity::DeviceInfo;
pub use rooms::{Access, Member};

/// How often an operation starts again because the keys or the key epoch changed meanwhile.
const ATTEMPTS_MAX: usize = 5;
/// The shortest interval between saves that only record which messages were seen.
const SAVE_INTERVAL_MS: u64 = 1_000;

/// Whether a device can use its account's keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[expect(clippy::exhaustive_enums, reason = "released")]
pub enum Status {
    /// The account has no identity. Call [`Device::create`].
    NotSetUp,
    /// The account's identity does not include this device, or [a removal was lost](Error::RemovalLost). Call
    /// [`Device::add_device`].
    NeedsRecoveryKey,
    /// The device can send and receive.
    Ready,
    /// Another device has removed this one. [`Device::add_device`] adds it again, with new keys.
    Removed,
}

impl Status {
    pub(crate) const fn remedy(self) -> &'static str {
        match self {
            Self::NotSetUp => "this account has not set up encryption; set it up first",
            Self::NeedsRecoveryKey => "this device has no encryption keys; enter the recovery key",
            Self::Ready => "this device is ready; retry",
            Self::Removed => {
                "this device was removed from the account; enter the recovery key to add it again"
            }
        }
    }
}

/// Encrypts and decrypts for one device. Dropping one of its futures is safe, as is repeating any operation.
pub struct Device<H> {
    host: H,
    account: String,
    state: State,
    olm: Olm,
    /// The hash of the saved state.
    saved: Key,
    saved_ms: u64,
    outbound: BTreeMap<Chat, Outbound>,
    inbound: BTreeMap<InboundId, Inbound>,
    /// Verified member lists, by room.
    lists: BTreeMap<String, MemberList>,
    /// The conversations that the next sync compares with the server, which may have lost their encryption or
    /// member list.
    unchecked: BTreeSet<Chat>,
    /// The next check starts after this conversation.
    last_failed_check: Option<Chat>,
    /// The recovery key of the latest removal, and when that was.
    held_key: Option<(RecoveryKey, u64)>,
    private: private::Runtime,
}

/// The account's keys as the server stores them.
struct Stored {
    record: Vec<u8>,
    vault: Vec<u8>,
    token: String,
    /// The tokens of the keys that have lost to a concurrent write.
    displaced: Vec<String>,
}

/// The account's keys, verified and decrypted by a current device.
struct Own {
    stored: Stored,
    record: Record,
    signer: Signer,
    vault_key: Secret,
    vault: Vault,
}

impl<H: Host> Device<H> {
    /// Returns the device of `account`, which is an account ID. Makes no request.
    pub fn new(host: H, account: &str, mut state: State) -> Result<Self, Error> {
        if state.account.get_or_insert_with(|| account.to_owned()).as_str() != account {
            return Err(Error::ForeignState);
        }
        let founded = state.vault.rooms.iter().filter(|(_, pin)| pin.founder == account);
        let unchecked = founded.map(|(room, _)| Chat::Room(room.clone())).collect();
        Ok(Self {
            host,
            account: account.to_owned(),
            olm: Olm::from_pickle(&state.olm).ok_or(Error::DamagedState)?,
            state,
            saved: Key::default(),
            saved_ms: 0,
            outbound: BTreeMap::new(),
            inbound: BTreeMap::new(),
            lists: BTreeMap::new(),
            unchecked,
            last_failed_check: None,
            held_key: None,
            private: private::Runtime::default(),
        })
    }

    /// Returns the host.
    pub const fn host(&self) -> &H {
        &self.host
    }

    /// Stores how this device of an address logs in at its standby, for a start while the other host is down.
    pub async fn keep_standby_login(&mut self, login: Option<StandbyLogin>) -> Result<(), Error> {
        if self.state.standby.is_none() && login.is_none() {
            return Ok(());
        }
        self.state.standby = login;
        self.save().await
    }

    /// Stores the `settings` that an address's host has returned, for a [forced move](crate::network::Join).
    pub async fn keep_settings(&mut self, settings: &str) -> Result<(), Error> {
        if self.state.settings.as_deref() == Some(settings) {
            return Ok(());
        }
        self.state.settings = Some(settings.to_owned());
        self.save().await
    }

    /// Exchanges pins with the account's other devices, finishes an interrupted removal, restores the keys
    /// and member lists that the server has lost, retries pending grants, and saves the state.
    ///
    /// Call it after logging in, and before exiting.
    pub async fn sync(&mut self) -> Result<Status, Error> {
        Ok(self.sync_and_check().await?.0)
    }

    /// Also returns the outage, if any, that has left conversations unchecked.
    async fn sync_and_check(&mut self) -> Result<(Status, Result<(), Error>), Error> {
        let status = match Box::pin(self.upload_pins()).await {
            Ok(checked) => {
                self.grant_all_pending().await;
                Ok((Status::Ready, checked))
            }
            Err(Error::NotReady(status)) => Ok((status, Ok(()))),
            Err(Error::RemovalLost(_)) => Ok((Status::NeedsRecoveryKey, Ok(()))),
            Err(error) => Err(error),
        };
        self.save().await?;
        status
    }

    /// Returns the result of checking the conversations, whose failure must not hold up the vault.
    async fn upload_pins(&mut self) -> Result<Result<(), Error>, Error> {
        for _ in 0..ATTEMPTS_MAX {
            let own = self.refresh().await?;
            if self.state.must_sign_lists {
                self.sign_lists_again(own.signer).await?;
            }
            let key_of = |record: &Record| record.commits_to(&own.vault_key).then(|| own.vault_key.clone());
            let merged = Box::pin(self.merge_displaced(&own.stored, key_of)).await?;
            let checked = self.check_conversations(&own).await;
            match self.upload_vault(&own, &merged).await {
                Err(error) if error.is_conflict() => {}
                result => return result.map(|()| checked),
            }
        }
        Err(Error::Contended)
    }

    /// Uploads the vault if this device has `merged` displaced ones, or knows something that it lacks.
    async fn upload_vault(&self, own: &Own, merged: &[String]) -> Result<(), Error> {
        let mut vault = own.vault.clone();
        if self.state.vault.is_superseded(&own.record) {
            // The removed device can open this vault, so it gets nothing but the removal.
            vault.merge(&self.state.vault.only_pin(&self.account));
        } else {
            vault.merge(&self.state.vault);
        }
        vault.shrink(&self.account);
        if vault != own.vault || !merged.is_empty() {
            let request = Request::PutKeys {
                record: Bytes(own.stored.record.clone()),
                vault: Bytes(vault.encrypt(&own.vault_key, &own.record, &self.olm)?),
                token: Some(&own.stored.token),
                rekey: false,
                merged,
            };
            self.call(&request).await?;
        }
        Ok(())
    }

    /// Reads the account's keys, and merges the vault into this device's copy.
    async fn refresh(&mut self) -> Result<Own, Error> {
        let (stored, record) = self.read_record().await?;
        let own = self.open_vault(stored, record.clone());
        if self.is_removed() {
            return Err(Error::NotReady(Status::Removed));
        }
        if self.state.vault.is_superseded(&record) {
            return Box::pin(self.repeat_removal(own.ok())).await;
        }
        own
    }

    /// Reads the account's keys, after restoring them if this device has newer ones. The record has the own
    /// master.
    async fn read_record(&mut self) -> Result<(Stored, Record), Error> {
        self.expire_held_key();
        for _ in 0..ATTEMPTS_MAX {
            let found = self.observe_keys().await?;
            match (Box::pin(self.restore_keys(found.as_ref())).await, found) {
                (Ok(true), _) => {}
                (Err(error), _) if error.is_conflict() => {}
                (Err(error), _) => return Err(error),
                (Ok(false), None) => return Err(Error::NotReady(Status::NotSetUp)),
                (Ok(false), Some(found)) if self.own_master() == Some(found.1.master) => return Ok(found),
                (Ok(false), Some(_)) => return Err(Error::NotReady(Status::NeedsRecoveryKey)),
            }
        }
        Err(Error::OutdatedRecord(self.account.clone()))
    }

    /// Reads the account's keys, and raises the own pin if they have its master.
    async fn observe_keys(&mut self) -> Result<Option<(Stored, Record)>, Error> {
        let Some(stored) = self.fetch_keys().await? else {
            return Ok(None);
        };
        let record = Record::parse(&self.account, &stored.record)?;
        if self
            .state
            .pending_master
            .take_if(|master| *master == record.master)
            .is_some()
        {
            self.trust_own(record.master);
        }
        if self.own_master() == Some(record.master) {
            self.state.vault.observe(&record).ok();
        }
        Ok(Some((stored, record)))
    }

    fn open_vault(&mut self, stored: Stored, record: Record) -> Result<Own, Error> {
        let signer = record
            .signer(self.olm.signing_key())
            .ok_or(Error::NotReady(Status::NeedsRecoveryKey))?;
        let vault_key = Vault::unbox_key(&mut self.olm, &record, &stored.vault).ok_or(Error::DamagedVault)?;
        let vault = Vault::decrypt(&vault_key, &stored.vault).ok_or(Error::DamagedVault)?;
        self.merge_vault(&record, &vault);
        if !self.state.vault.is_superseded(&record) {
            self.state.published = Some(Published::new(&stored.record, &vault_key));
        }
        Ok(Own {
            stored,
            record,
            signer,
            vault_key,
            vault,
        })
    }

    /// Merges the stored vault of `record`. If a removed device can have written it, takes only the keys.
    fn merge_vault(&mut self, record: &Record, vault: &Vault) {
        if self.state.vault.is_superseded(record) {
            self.state.vault.merge_superseded(record, vault);
        } else {
            self.mark_unchecked(vault);
            self.state.vault.merge(vault);
        }
    }

    async fn fetch_keys(&self) -> Result<Option<Stored>, Error> {
        self.fetch_keys_of(None).await
    }

    /// With a token, it reads displaced keys.
    async fn fetch_keys_of(&self, token: Option<&str>) -> Result<Option<Stored>, Error> {
        let response = self.call(&Request::Keys { token }).await?;
        let Some(signed) = response.records.unwrap_or_default().pop() else {
            return Ok(None);
        };
        let token = response.token.ok_or(Error::InvalidResponse)?;
        Ok(Some(Stored {
            record: signed.record.0,
            vault: response.vault.unwrap_or_default().0,
            token,
            displaced: response.displaced.unwrap_or_default(),
        }))
    }

    /// Only the recovery key sets the own pin. The server's word never does.
    fn trust_own(&mut self, master: Key) {
        self.state.vault.pin(&self.account, master).accept(master);
    }

    fn own_master(&self) -> Option<Key> {
        self.state.vault.contacts.get(&self.account).map(|pin| pin.master)
    }

    fn is_removed(&self) -> bool {
        let pin = self.state.vault.contacts.get(&self.account);
        pin.is_some_and(|pin| pin.removed.contains(&self.olm.signing_key()))
    }

    async fn call(&self, request: &Request<'_>) -> Result<Response, Error> {
        host::call(&self.host, request).await
    }

    /// Saves the state if it has changed.
    async fn save(&mut self) -> Result<(), Error> {
        let bytes = self.state.to_bytes();
        let hash = crypto::sha256(&bytes);
        if hash != self.saved {
            // A save that fails or is cancelled may still have replaced the stored state.
            self.saved = Key::default();
            self.host.save(bytes).await.map_err(Error::Host)?;
            self.saved = hash;
        }
        self.saved_ms = self.host.now_ms();
        Ok(())
    }

    async fn save_if_due(&mut self) -> Result<(), Error> {
        self.expire_held_key();
        if self.host.now_ms().abs_diff(self.saved_ms) >= SAVE_INTERVAL_MS {
            self.save().await?;
        }
        Ok(())
    }
}

/// Returns `None` for an error that a retry would only repeat.
fn unless_permanent<T>(result: Result<T, Error>) -> Result<Option<T>, Error> {
    match result {
        Ok(value) => Ok(Some(value)),
        Err(error) if error.is_transient() => Err(error),
        Err(_) => Ok(None),
    }
}
