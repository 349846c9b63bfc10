//! Creating, resetting and moving an identity, and adding and removing its devices.

use serde::{Deserialize, Serialize};

use super::{ATTEMPTS_MAX, Device, Stored, unless_permanent};
use crate::address::master_of;
use crate::crypto::{self, Olm};
use crate::encoding::{Bytes, Key, from_json, to_json_text};
use crate::host::Request;
use crate::record::{DEVICES_MAX, PREVIOUS_MAX, Record, append_missing};
use crate::state::Published;
use crate::vault::{DeviceName, Pin, Vault};
use crate::{Error, Host, RecoveryKey, State, Status};

const NAME_CHARS_MAX: usize = 64;
/// How far ahead of the clock a reset follows the generation of the replaced identity, which anyone with the
/// login can choose.
const GENERATION_LEAD_SECONDS_MAX: u64 = 7 * 24 * 60 * 60;

/// A device that can read the account's encrypted conversations.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[expect(clippy::exhaustive_structs, reason = "released")]
pub struct DeviceInfo {
    /// Its `tim.device` ID.
    pub id: String,
    /// The name that it was added with, cut to 64 characters.
    pub name: String,
    /// When it was added, in Unix milliseconds.
    pub added_ms: u64,
    /// Whether it is this device.
    pub current: bool,
}

#[derive(Serialize, Deserialize)]
struct Export {
    account: String,
    record: Bytes,
    vault: Bytes,
}

fn open_export(key: &RecoveryKey, exported: &str) -> Result<(Record, Vault), Error> {
    let export: Export = from_json(exported.as_bytes()).ok_or(Error::DamagedExport)?;
    let record = Record::parse(&export.account, &export.record.0).map_err(|_| Error::DamagedExport)?;
    if record.master != key.master() {
        return Err(Error::WrongRecoveryKey);
    }
    let vault = Vault::decrypt(&key.vault_key(record.salt), &export.vault.0).ok_or(Error::DamagedExport)?;
    Ok((record, vault))
}

impl State {
    /// Merges the readers, contacts and rooms of an address's [exported identity](Device::export_identity).
    ///
    /// The state can then be the source of a [forced move](crate::network::JoinMode::Only).
    pub fn restore(&mut self, key: &RecoveryKey, exported: &str) -> Result<(), Error> {
        let (record, vault) = open_export(key, exported)?;
        if record.account != key.address() {
            return Err(Error::LocalExport);
        }
        if *self.account.get_or_insert_with(|| key.address()) != record.account {
            return Err(Error::ForeignState);
        }
        self.vault.merge(&vault);
        Ok(())
    }

    /// Returns whether the state holds a key that reads messages.
    #[must_use]
    pub fn has_readers(&self) -> bool {
        !self.vault.readers.pickles.is_empty()
    }
}

/// A record and a vault that this device is about to upload.
struct Draft<'a> {
    record: Record,
    /// Whether the record gets a new reader.
    rotate: bool,
    /// The token of the keys that it replaces.
    token: Option<&'a str>,
}

impl<H: Host> Device<H> {
    /// Returns the fingerprint of the identity that this device was last added to.
    pub fn fingerprint(&self) -> Option<String> {
        self.own_master().map(crypto::fingerprint)
    }

    /// Creates the account's identity with this device, or adds the device if `key` has already created it.
    pub async fn create(&mut self, key: &RecoveryKey, name: &str) -> Result<(), Error> {
        self.create_after(key, name, None).await
    }

    /// Adds this device to the address that is logged in. If the host has no keys, they start from this
    /// device's copy of the vault.
    pub async fn set_up_address(&mut self, key: &RecoveryKey, name: &str) -> Result<(), Error> {
        match self.create(key, name).await {
            Err(Error::AlreadySetUp) => Err(Error::WrongRecoveryKey),
            result => result,
        }
    }

    /// Replaces the account's identity, and with it all other devices. Contacts must accept it, unless `key`
    /// is the current one.
    ///
    /// History stays readable only if this device, or one that is added again later, could read it before.
    pub async fn reset(&mut self, key: &RecoveryKey, name: &str) -> Result<(), Error> {
        for _ in 0..ATTEMPTS_MAX {
            // The vault that is about to be replaced may hold readers that this device lacks.
            if let Err(error @ (Error::Host(_) | Error::Server { .. })) = self.refresh().await {
                return Err(error);
            }
            let stored = self.fetch_keys().await?;
            let old = stored
                .as_ref()
                .and_then(|stored| Record::parse(&self.account, &stored.record).ok());
            self.pin_lists().await?;
            let record = self.first_record(key, old);
            let token = stored.as_ref().map(|stored| stored.token.as_str());
            match self
                .publish(
                    key,
                    name,
                    Draft {
                        record,
                        rotate: true,
                        token,
                    },
                )
                .await
            {
                Err(error) if error.is_conflict() => {}
                Err(error) => return Err(error),
                Ok(()) => return self.sync().await.map(drop),
            }
        }
        Err(Error::Contended)
    }

    /// Adds this device to the account's identity. It replaces a device with the same ID. If there are 8
    /// others, it replaces the oldest one that is logged out, or else the oldest.
    pub async fn add_device(&mut self, key: &RecoveryKey, name: &str) -> Result<(), Error> {
        // Otherwise the new record could start from one that a rewind has brought back.
        self.restore_record().await?;
        self.publish_devices(key, name, None).await?;
        self.sync().await.map(drop)
    }

    /// Lists the account's devices, oldest first.
    pub async fn devices(&mut self) -> Result<Vec<DeviceInfo>, Error> {
        let own = self.refresh().await?;
        let info = |key: Key| {
            let DeviceName { id, name, added_ms } =
                self.state.vault.devices.get(&key).cloned().unwrap_or_default();
            DeviceInfo {
                id,
                name,
                added_ms,
                current: key == own.signer.device,
            }
        };
        Ok(own.record.devices.iter().map(|device| info(device.key)).collect())
    }

    /// Removes another device, so that it cannot read later messages, and logs it out.
    ///
    /// The device can still log in with the password, so ask the user to change that. `key` stays in memory
    /// for an hour, to repeat the removal if it loses to a concurrent one in another data centre.
    pub async fn remove_device(&mut self, key: &RecoveryKey, id: &str) -> Result<(), Error> {
        if id == self.state.device_id() {
            return Err(Error::CurrentDevice);
        }
        if self.own_master() == Some(key.master()) {
            self.hold_key(key);
        }
        self.refresh().await?;
        if !self.state.vault.devices.values().any(|device| device.id == id) {
            return Err(Error::UnknownDevice);
        }
        self.publish_devices(key, "", Some(id)).await?;
        self.sync().await?;
        // The server refuses the ID of a device that it has already logged out.
        unless_permanent(self.call(&Request::RemoveDevice { device: id }).await).map(drop)
    }

    /// Returns the record and the encrypted vault as a JSON object, or `None` if the account has no identity.
    pub async fn export_identity(&mut self) -> Result<Option<String>, Error> {
        unless_permanent(self.sync().await)?;
        let Some(Stored { record, vault, .. }) = self.fetch_keys().await? else {
            return Ok(None);
        };
        let export = Export {
            account: self.account.clone(),
            record: Bytes(record),
            vault: Bytes(vault),
        };
        Ok(Some(to_json_text(&export)))
    }

    /// Gives this account an exported identity, with its readers, pins and private contacts, and adds this
    /// device.
    pub async fn import_identity(
        &mut self,
        key: &RecoveryKey,
        name: &str,
        exported: &str,
    ) -> Result<(), Error> {
        let (record, old) = open_export(key, exported)?;
        self.create_after(key, name, Some(&record)).await?;
        // Conversations and the order of records belong to the other server.
        let mut vault = Vault {
            readers: old.readers,
            contacts: old.contacts,
            names: old.names,
            ..Vault::default()
        };
        vault.contacts.remove(&record.account);
        vault.contacts.remove(&self.account);
        vault.contacts.values_mut().for_each(|pin| {
            pin.generation = 0;
            pin.version = 0;
        });
        self.state.vault.merge(&vault);
        self.sync().await.map(drop)
    }

    async fn create_after(
        &mut self,
        key: &RecoveryKey,
        name: &str,
        old: Option<&Record>,
    ) -> Result<(), Error> {
        if self.fetch_keys().await?.is_none() {
            let record = self.first_record(key, old.cloned());
            match self
                .publish(
                    key,
                    name,
                    Draft {
                        record,
                        rotate: true,
                        token: None,
                    },
                )
                .await
            {
                Err(error) if error.is_conflict() => {}
                result => return result,
            }
        }
        match self.add_device(key, name).await {
            Err(Error::WrongRecoveryKey) => Err(Error::AlreadySetUp),
            result => result,
        }
    }

    /// Returns a record without other devices.
    fn first_record(&self, key: &RecoveryKey, old: Option<Record>) -> Record {
        let master = key.master();
        let mut record = match old {
            Some(mut old) if old.master != master => {
                append_missing(&mut old.previous, &[old.master], PREVIOUS_MAX);
                // The new record must outrank the old one, even if that was signed with a clock that is
                // ahead.
                Record {
                    generation: old
                        .generation
                        .min(self.host.now_ms() / 1000 + GENERATION_LEAD_SECONDS_MAX),
                    previous: old.previous,
                    ..Record::default()
                }
            }
            old => old.unwrap_or_default(),
        };
        for device in std::mem::take(&mut record.devices) {
            if device.key != self.olm.signing_key() {
                record.remove_device(device.key);
            }
        }
        Record {
            account: self.account.clone(),
            master,
            ..record
        }
    }

    /// Adds this device if it is not listed, and removes the devices with the ID `remove`.
    pub(super) async fn publish_devices(
        &mut self,
        key: &RecoveryKey,
        name: &str,
        remove: Option<&str>,
    ) -> Result<(), Error> {
        for _ in 0..ATTEMPTS_MAX {
            let stored = self
                .fetch_keys()
                .await?
                .ok_or(Error::NotReady(Status::NotSetUp))?;
            let mut record = self.unlock(key, &stored)?;
            // After a removal, only their readers could be trusted.
            Box::pin(self.merge_displaced(&stored, |other| Some(key.vault_key(other.salt)))).await?;
            let leaving = self.leaving_devices(&record, remove).await?;
            let unlisted = self.unlisted_devices(&record, remove);
            let rotate =
                !leaving.is_empty() || !unlisted.is_empty() || self.state.vault.is_superseded(&record);
            if rotate {
                self.pin_lists().await?;
            }
            for device in leaving {
                record.remove_device(device);
            }
            record.remove_unlisted(&unlisted);
            if rotate || record.signer(self.olm.signing_key()).is_none() {
                match self
                    .publish(
                        key,
                        name,
                        Draft {
                            record,
                            rotate,
                            token: Some(&stored.token),
                        },
                    )
                    .await
                {
                    Err(error) if error.is_conflict() => continue,
                    result => result?,
                }
            }
            return Ok(());
        }
        Err(Error::Contended)
    }

    /// Verifies the stored keys with the recovery key, and merges the vault into this device's copy.
    fn unlock(&mut self, key: &RecoveryKey, stored: &Stored) -> Result<Record, Error> {
        let record = Record::parse(&self.account, &stored.record)?;
        if record.master != key.master() {
            return Err(Error::WrongRecoveryKey);
        }
        let vault = Vault::decrypt(&key.vault_key(record.salt), &stored.vault).ok_or(Error::DamagedVault)?;
        self.trust_own(record.master);
        self.merge_vault(&record, &vault);
        self.state.vault.observe(&record).ok();
        self.replace_removed_keys(&record);
        Ok(record)
    }

    fn replace_removed_keys(&mut self, record: &Record) {
        if self.is_removed() || record.removed.contains(&self.olm.signing_key()) {
            self.olm = Olm::new();
            self.state.olm = self.olm.pickle();
        }
    }

    /// Returns the devices with the ID `remove` that only the vault names. One whose addition was lost can
    /// know the current reader.
    fn unlisted_devices(&self, record: &Record, remove: Option<&str>) -> Vec<Key> {
        let vault = &self.state.vault;
        let pin = vault.contacts.get(&self.account);
        let named = vault
            .devices
            .iter()
            .filter(|(_, name)| Some(name.id.as_str()) == remove);
        named
            .map(|(key, _)| *key)
            .filter(|key| record.signer(*key).is_none() && pin.is_none_or(|pin| !pin.removed.contains(key)))
            .collect()
    }

    async fn leaving_devices(&self, record: &Record, remove: Option<&str>) -> Result<Vec<Key>, Error> {
        let vault = &self.state.vault;
        let pin = vault.contacts.get(&self.account);
        let was_removed = |key: &Key| pin.is_some_and(|pin| pin.removed.contains(key));
        let mut leaving = Vec::new();
        let mut staying = Vec::new();
        for device in record
            .devices
            .iter()
            .filter(|device| device.key != self.olm.signing_key())
        {
            let id = vault.devices.get(&device.key).map(|name| name.id.as_str());
            // A merge between data centres or a rewind can bring a removed device back.
            if was_removed(&device.key)
                || id.is_some_and(|id| id == self.state.device_id() || Some(id) == remove)
            {
                leaving.push(device.key);
            } else {
                staying.push((device.key, id));
            }
        }
        while staying.len() >= DEVICES_MAX {
            let response = unless_permanent(self.call(&Request::Devices).await)?;
            let logins = response.and_then(|response| response.devices).unwrap_or_default();
            let logged_out = staying
                .iter()
                .position(|(_, id)| !logins.iter().any(|login| Some(login.id.as_str()) == *id));
            leaving.push(staying.remove(logged_out.unwrap_or(0)).0);
        }
        Ok(leaving)
    }

    /// Adds this device to the draft, signs and uploads it.
    async fn publish(&mut self, key: &RecoveryKey, name: &str, draft: Draft<'_>) -> Result<(), Error> {
        let Draft {
            mut record,
            rotate,
            token,
        } = draft;
        if master_of(&self.account).is_some_and(|master| master != record.master) {
            return Err(Error::WrongRecoveryKey);
        }
        self.replace_removed_keys(&record);
        let mut vault = self.state.vault.clone();
        let pin = vault
            .contacts
            .get(&self.account)
            .filter(|pin| pin.master == record.master);
        let (generation, version) = pin.map_or((0, 0), Pin::order);
        if rotate {
            // The time outranks the generations of an earlier identity, and those that a rewind has lost.
            // `rotate` adds 1.
            let time = (self.host.now_ms() / 1000).saturating_sub(1);
            record.generation = record.generation.max(generation).max(time);
            let reader = record.rotate(key);
            vault
                .readers
                .pickles
                .insert(record.reader.fallback, reader.pickle());
        }
        record.version = record.version.max(version).saturating_add(1);
        record.add_device(key, &self.olm);
        vault
            .devices
            .entry(self.olm.signing_key())
            .or_insert_with(|| DeviceName {
                id: self.state.device_id().to_owned(),
                name: name.chars().take(NAME_CHARS_MAX).collect(),
                added_ms: self.host.now_ms(),
            });
        vault.pin(&self.account, record.master).accept(record.master);
        vault.observe(&record)?;
        vault.shrink(&self.account);
        let rekey = rotate && token.is_some();
        let signed = key.sign(&record);
        let vault_key = key.vault_key(record.salt);
        let published = Published::new(&signed, &vault_key);
        let request = Request::PutKeys {
            record: Bytes(signed),
            vault: Bytes(vault.encrypt(&vault_key, &record, &self.olm)?),
            token,
            rekey,
            merged: &[],
        };

        // If the response is lost, `sync` finishes from the saved state.
        self.state.pending_master = Some(record.master);
        self.state.must_sign_lists |= rekey;
        self.outbound.clear();
        self.save().await?;
        self.call(&request).await?;
        self.state.pending_master = None;
        self.state.published = Some(published);
        self.trust_own(record.master);
        self.state.vault.merge(&vault);
        self.save().await
    }
}
