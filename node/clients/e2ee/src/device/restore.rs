//! Repairing a server that has gone back in time.
//!
//! A device trusts no claim of a rewind. It keeps its pins and replay marks, and only uploads what it could
//! have uploaded before.

use super::{Device, Own, Stored, unless_permanent};
use crate::address::is_address;
use crate::crypto::{Secret, Signer};
use crate::encoding::Bytes;
use crate::host::Request;
use crate::record::Record;
use crate::vault::{Standing, Vault};
use crate::{Chat, Error, Host, Status};

/// After this long, a failure ends the check of the conversations, because each further one can take the
/// host's timeout.
const CHECK_MS_MAX: u64 = 5_000;

impl<H: Host> Device<H> {
    /// Ends all outbound sessions, [syncs](Self::sync), and restores the encryption of every conversation
    /// that has lost it.
    ///
    /// Call it when the server's rewind epoch changes, and retry after a transient error.
    pub async fn rewound(&mut self) -> Result<Status, Error> {
        self.outbound.clear();
        self.resume_private_contacts();
        self.mark_all_unchecked();
        let (status, checked) = self.sync_and_check().await?;
        checked.map(|()| status)
    }

    /// Restores the account's keys if this device has newer ones. Only an outage is an error.
    pub(super) async fn restore_record(&mut self) -> Result<(), Error> {
        if self.state.published.is_some() {
            unless_permanent(self.read_record().await)?;
        }
        Ok(())
    }

    /// Uploads the saved record if it supersedes the stored one, and returns whether it did.
    pub(super) async fn restore_keys(&mut self, found: Option<&(Stored, Record)>) -> Result<bool, Error> {
        let Some((signed, saved, vault_key)) = self.saved_keys() else {
            return Ok(false);
        };
        if let Some((stored, record)) = found {
            if record.master != saved.master && !saved.has_replaced(record) {
                // A later rewind must not make this device publish a replaced identity.
                self.state.published = None;
                return Ok(false);
            }
            let is_same_master = record.master == saved.master;
            if is_same_master && record.order() >= saved.order() && !self.state.vault.is_superseded(record) {
                return Ok(false);
            }
            let key = Vault::unbox_key(&mut self.olm, record, &stored.vault);
            let key = key.as_ref().unwrap_or(&vault_key);
            match Vault::decrypt(key, &stored.vault) {
                Some(vault) if *key == vault_key => self.state.vault.merge(&vault),
                Some(vault) => self.state.vault.merge_superseded(record, &vault),
                // The address was set up again on another host while this one was down. Only the recovery
                // key can merge the two vaults.
                None if is_address(&self.account) && !self.has_reader_of(record) => return Ok(false),
                None => {}
            }
            // The stored vault may have reported a removal.
            if self.state.vault.is_superseded(&saved) {
                return Ok(false);
            }
        }

        let mut vault = self.state.vault.clone();
        vault.shrink(&self.account);
        self.mark_all_unchecked();
        let request = Request::PutKeys {
            record: signed,
            vault: Bytes(vault.encrypt(&vault_key, &saved, &self.olm)?),
            token: found.map(|(stored, _)| stored.token.as_str()),
            rekey: found.is_some_and(|(_, record)| record.reader != saved.reader),
            merged: &[],
        };
        self.call(&request).await?;
        if let Some((_, record)) = found {
            self.log_out_removed(record, &saved).await;
        }
        Ok(true)
    }

    pub(super) fn has_reader_of(&self, record: &Record) -> bool {
        self.state
            .vault
            .readers
            .pickles
            .contains_key(&record.reader.fallback)
    }

    /// Returns the saved record and its vault key, unless this device knows of a later removal or reset.
    fn saved_keys(&self) -> Option<(Bytes, Record, Secret)> {
        let published = self.state.published.as_ref()?;
        let record = Record::parse(&self.account, &published.record.0).ok()?;
        let is_current = self.own_master() == Some(record.master)
            && record.signer(self.olm.signing_key()).is_some()
            && !self.state.vault.is_superseded(&record);
        is_current.then(|| {
            (
                published.record.clone(),
                record,
                Secret::new(published.vault_key.0),
            )
        })
    }

    /// A rewind also brings back the credentials of removed devices. Their keys are useless even if this
    /// fails.
    async fn log_out_removed(&self, old: &Record, current: &Record) {
        let id_of = |key| self.state.vault.devices.get(key).map(|name| name.id.as_str());
        for device in old.devices.iter().filter(|it| current.removed.contains(&it.key)) {
            if let Some(id) = id_of(&device.key)
                && current.devices.iter().all(|it| id_of(&it.key) != Some(id))
            {
                self.call(&Request::RemoveDevice { device: id }).await.ok();
            }
        }
    }

    fn mark_all_unchecked(&mut self) {
        self.mark_unchecked(&Vault::default());
    }

    /// Marks the conversations that this account can restore, and that `stored` does not have as this device
    /// has them.
    pub(super) fn mark_unchecked(&mut self, stored: &Vault) {
        let vault = &self.state.vault;
        for (room, pin) in stored.rooms.iter().chain(&vault.rooms) {
            if pin.founder == self.account && vault.rooms.get(room) != stored.rooms.get(room) {
                self.unchecked.insert(Chat::Room(room.clone()));
            }
        }
        // The conversations of an address are always encrypted.
        for peer in vault.peers.keys().filter(|_| !is_address(&self.account)) {
            if !stored.peers.contains_key(peer) {
                self.unchecked.insert(Chat::Peer(peer.clone()));
            }
        }
    }

    /// Compares the marked conversations with the server, and restores them. Those with an outage stay
    /// marked, and the last such error is returned.
    pub(super) async fn check_conversations(&mut self, own: &Own) -> Result<(), Error> {
        let mut chats: Vec<Chat> = self.unchecked.iter().cloned().collect();
        let first = chats.partition_point(|chat| Some(chat) <= self.last_failed_check.as_ref());
        chats.rotate_left(first);
        let started_ms = self.host.now_ms();
        let mut checked = Ok(());
        for chat in chats {
            let result = match &chat {
                Chat::Peer(_) => self.conversation_keys(&chat).await.map(drop),
                Chat::Room(room) => Box::pin(self.check_room(own.signer, room)).await,
            };
            match result {
                // Only another device or the user can replace it.
                Err(Error::OutdatedMemberList(_)) => {}
                Err(error) if error.is_transient() => {
                    checked = Err(error);
                    self.last_failed_check = Some(chat);
                    if self.host.now_ms().abs_diff(started_ms) >= CHECK_MS_MAX {
                        break;
                    }
                    continue;
                }
                _ => {}
            }
            self.unchecked.remove(&chat);
        }
        checked
    }

    async fn check_room(&mut self, signer: Signer, room: &str) -> Result<(), Error> {
        let keys = self.restored_room_keys(signer, room).await?;
        if self.check_list(room, &keys)? == Standing::Retired {
            self.sign_list(signer, room, None).await?;
        }
        Ok(())
    }
}
