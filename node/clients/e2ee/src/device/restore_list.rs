//! Replacing a member list that is outdated, forked or signed by a removed device with the last one that the
//! founder has pinned.

use super::rooms::RoomKeys;
use super::{ATTEMPTS_MAX, Device};
use crate::crypto::{self, Document as _, Signer};
use crate::encoding::Bytes;
use crate::host::Request;
use crate::member_list::{Entry, MemberList, Membership};
use crate::vault::Standing;
use crate::{Error, Host};

impl<H: Host> Device<H> {
    /// Requests a room's keys, after restoring its list if necessary.
    pub(super) async fn restored_room_keys(&mut self, signer: Signer, room: &str) -> Result<RoomKeys, Error> {
        let keys = self.room_keys(room).await?;
        if self.restore_list(signer, room, &keys).await? {
            return self.room_keys(room).await;
        }
        Ok(keys)
    }

    /// Returns whether it has tried to replace the list, which makes `keys` stale.
    pub(super) async fn restore_list(
        &mut self,
        signer: Signer,
        room: &str,
        keys: &RoomKeys,
    ) -> Result<bool, Error> {
        let mut refetched = None;
        for _ in 0..ATTEMPTS_MAX {
            let keys = refetched.as_ref().unwrap_or(keys);
            let Some((list, signed)) = self.replacement(signer, room, keys) else {
                return Ok(refetched.is_some());
            };
            match self.put_list(&keys.epoch, &list, signed).await {
                Err(error) if error.is_conflict() => refetched = Some(self.room_keys(room).await?),
                result => return result.map(|()| true),
            }
        }
        Err(Error::Contended)
    }

    /// Uploads, pins and caches a list of this account's room.
    pub(super) async fn put_list(
        &mut self,
        epoch: &str,
        list: &MemberList,
        signed: Bytes,
    ) -> Result<(), Error> {
        let request = Request::PutMemberList {
            room: &list.room,
            epoch,
            version: list.version,
            member_list: signed.clone(),
        };
        self.call(&request).await?;
        let founder = self.account.clone();
        self.pin_list(&founder, list, &signed);
        self.cache_list(&founder, list, false);
        Ok(())
    }

    /// Returns the list that is pinned for a room, if this device has saved it.
    pub(super) fn saved_list(&self, room: &str) -> Option<&Bytes> {
        let digest = self.state.vault.rooms.get(room)?.digest;
        let saved = self.state.member_lists.get(room);
        saved.filter(|signed| digest == Some(crypto::sha256(&signed.0)))
    }

    fn replacement(&self, signer: Signer, room: &str, keys: &RoomKeys) -> Option<(MemberList, Bytes)> {
        let signed = self.saved_list(room)?;
        if keys.list.as_ref().is_some_and(|(_, stored)| stored.0 == signed.0) {
            return None;
        }
        let mut list = MemberList::open(&signed.0)?;
        let Some((stored, _)) = &keys.list else {
            return Some((list, signed.clone()));
        };
        let pin = self.state.vault.contacts.get(&self.account)?;
        let standing = pin.standing(&stored.signer);
        let is_kept = match standing {
            Standing::Current => stored.version > list.version,
            Standing::Retired => false,
            // It may be that of a newer identity, whose record is lost.
            Standing::Unknown => stored.version >= list.version,
        };
        if is_kept {
            return None;
        }
        let trusted = stored
            .lineage()
            .filter(|it| pin.standing(&it.signer) != Standing::Unknown);
        let unknown = list.missing_from(trusted);
        // If a current device has signed the stored list, its admissions and removals count.
        let membership = |entry: &Entry| {
            let membership = stored.membership(&entry.account, entry.master);
            membership.filter(|_| standing == Standing::Current)
        };
        let is_removed = |entry: &Entry| membership(entry) == Some(Membership::Former);
        if unknown.is_empty() && stored.version < list.version && !list.members.iter().any(is_removed) {
            return Some((list, signed.clone()));
        }

        // The stored list may be a fork.
        let mut present = keys.members.clone();
        for removed in list.members.iter().filter(|it| is_removed(it)) {
            present.retain(|account| *account != removed.account);
        }
        // An account that an incomplete list lacks may have been removed.
        let (mut admitted, former): (Vec<Entry>, Vec<Entry>) = unknown.into_iter().partition(|entry| {
            list.is_complete()
                && membership(entry) == Some(Membership::Current)
                && keys.members.contains(&entry.account)
        });
        admitted.retain(|entry| entry.account != self.account);
        admitted.push(Entry {
            account: self.account.clone(),
            master: signer.master,
        });
        // These are the first to go if there are too many.
        list.former.splice(..0, former);
        list.update(&present, &admitted);
        if pin.standing(&list.signer) != Standing::Current {
            list.readers.clear();
        }
        if list.signer.master != signer.master {
            list.previous = Some(signed.clone());
        }
        list.signer = signer;
        list.version = list.version.max(stored.version).saturating_add(1);
        let signed = Bytes(list.sign_to_fit(&self.olm));
        Some((list, signed))
    }
}
