//! Member lists: checking them as a member, and signing them as the founder.

use serde::{Deserialize, Serialize};

use super::contacts::find_record;
use super::send::Audience;
use super::{ATTEMPTS_MAX, Device, Own, unless_permanent};
use crate::address::{founder_of, is_address};
use crate::crypto::{self, Document as _, Signer};
use crate::encoding::{Bytes, Key};
use crate::host::Response;
use crate::member_list::{Entry, ListedReader, MemberList};
use crate::record::Record;
use crate::vault::{RoomPin, Standing};
use crate::{Chat, Error, Host};

/// An account that the server lists as a member of an encrypted room.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[expect(clippy::exhaustive_structs, reason = "released")]
pub struct Member {
    /// Its ID.
    pub account: String,
    /// Whether it receives keys.
    pub access: Access,
    /// Whether it is the pinned founder, who decides who can read the room.
    pub founder: bool,
}

/// Whether a member receives the keys of new messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[expect(clippy::exhaustive_enums, reason = "released")]
pub enum Access {
    /// It does.
    Granted,
    /// It is not on the founder's signed list.
    NotAdmitted,
    /// Its identity is not the listed one, until the founder admits it again, or not the pinned one, until
    /// the user accepts it.
    IdentityChanged,
    /// It has no valid record. If the record is only unavailable, the sending device grants it the messages
    /// once it is back.
    NoKeys,
}

/// A room as `conversationKeys` describes it.
pub(super) struct RoomKeys {
    pub epoch: String,
    pub members: Vec<String>,
    founder: String,
    /// The member list and its bytes, if its signatures are valid.
    pub list: Option<(MemberList, Bytes)>,
}

impl<H: Host> Device<H> {
    /// Signs `accounts` into the member list of a room that this account has founded. Add them to the room
    /// next.
    ///
    /// Other accounts that are not in the room leave the list, so also call this after removing a member.
    pub async fn admit(&mut self, room: &str, accounts: &[String]) -> Result<(), Error> {
        let signer = self.refresh().await?.signer;
        let records = self.fetch_records(accounts).await?;
        let mut admitted = Vec::new();
        for account in accounts {
            let record = find_record(&records, account)?;
            self.state.vault.observe(&record)?;
            admitted.push(Entry {
                account: record.account,
                master: record.master,
            });
        }
        self.sign_list(signer, room, Some(admitted.as_slice())).await?;
        self.save().await
    }

    /// Returns the members of an encrypted room, and whether each can read new messages.
    pub async fn members(&mut self, room: &str) -> Result<Vec<Member>, Error> {
        let (_, audience) = self.audience(&Chat::Room(room.to_owned())).await?;
        self.save().await?;
        Ok(audience.members)
    }

    /// Requests a room's keys, and pins its founder on first use.
    pub(super) async fn room_keys(&mut self, room: &str) -> Result<RoomKeys, Error> {
        let chat = Chat::Room(room.to_owned());
        let (
            epoch,
            Response {
                members,
                founder,
                member_list,
                ..
            },
        ) = self.conversation_keys(&chat).await?;
        let list = member_list.and_then(|signed| Some((MemberList::open(&signed.0)?, signed)));
        let list = list.filter(|(list, _)| list.room == room);
        // The server names a successor when the founder's account is deleted, but only the list's signer
        // counts.
        let signer = list.as_ref().and_then(|(list, _)| list.signer_account());
        let founder = signer.or(founder.as_deref()).ok_or(Error::InvalidResponse)?;
        let founder = self.pin_room(room, founder).founder.clone();
        Ok(RoomKeys {
            epoch,
            members: members.unwrap_or_default(),
            founder,
            list,
        })
    }

    pub(super) fn pin_room(&mut self, room: &str, founder: &str) -> &mut RoomPin {
        let first = || RoomPin {
            founder: founder_of(room).unwrap_or(founder).to_owned(),
            ..RoomPin::default()
        };
        self.state
            .vault
            .rooms
            .entry(room.to_owned())
            .or_insert_with(first)
    }

    /// Loads a room's list for reading. Without a valid one, each message reports that.
    pub(super) async fn load_list(&mut self, room: &str) -> Result<(), Error> {
        let Some(keys) = unless_permanent(self.room_keys(room).await)? else {
            return Ok(());
        };
        // Only the founder's record names all its identities, so it is pinned before the list's signer.
        let founder = &keys.founder;
        if let Some((list, _)) = &keys.list
            && *founder != self.account
            && !is_address(founder)
            && !self.state.vault.contacts.contains_key(founder)
            && let Ok(record) =
                find_record(&self.fetch_records(std::slice::from_ref(founder)).await?, founder)
            && (record.master == list.signer.master || record.previous.contains(&list.signer.master))
        {
            self.state.vault.observe(&record).ok();
        }
        self.check_list(room, &keys).ok();
        Ok(())
    }

    /// Checks a room's list against the pins, and caches it for reading. Pins it if its signer is current.
    pub(super) fn check_list(&mut self, room: &str, keys: &RoomKeys) -> Result<Standing, Error> {
        let pinned = self.pin_room(room, &keys.founder).version;
        let Some((list, signed)) = &keys.list else {
            return if pinned == 0 {
                Ok(Standing::Unknown)
            } else {
                Err(Error::InvalidMemberList)
            };
        };
        let is_outdated = list.version < pinned;
        let standing = if keys.founder == self.account && self.own_master().is_none() {
            Standing::Unknown
        } else {
            self.cache_list(&keys.founder, list, is_outdated)
        };
        if is_outdated {
            return Err(Error::OutdatedMemberList(keys.founder.clone()));
        }
        // The founder merges a fork into its saved list.
        if standing == Standing::Current && (list.version > pinned || self.saved_list(room).is_none()) {
            self.pin_list(&keys.founder, list, signed);
        }
        Ok(standing)
    }

    pub(super) fn pin_list(&mut self, founder: &str, list: &MemberList, signed: &Bytes) {
        let pin = self.pin_room(&list.room, founder);
        pin.version = list.version;
        pin.digest = Some(crypto::sha256(&signed.0));
        if founder == self.account {
            self.state.keep_member_list(&list.room, signed);
        }
    }

    /// Caches every account that a pinned identity of the founder has admitted, and returns the standing of
    /// the list's signer.
    ///
    /// An outdated list and a list's predecessors only add former members.
    pub(super) fn cache_list(&mut self, founder: &str, list: &MemberList, is_outdated: bool) -> Standing {
        let pin = self.state.vault.pin(founder, list.signer.master);
        let standing = pin.standing(&list.signer);
        let mut trusted = list
            .lineage()
            .filter(|list| pin.standing(&list.signer) != Standing::Unknown);
        if standing != Standing::Unknown && !is_outdated {
            self.lists
                .extend(trusted.next().map(|list| (list.room.clone(), list)));
        }
        for earlier in trusted {
            let empty = || MemberList::new(earlier.signer, &list.room);
            self.lists
                .entry(list.room.clone())
                .or_insert_with(empty)
                .add_former(earlier);
        }
        standing
    }

    /// Decides which members receive keys.
    pub(super) async fn room_audience(
        &mut self,
        room: &str,
        keys: RoomKeys,
        own: &Own,
    ) -> Result<Audience, Error> {
        let listed = |account: &str| keys.list.as_ref().and_then(|(list, _)| list.master_of(account));
        let mut wanted = vec![keys.founder.clone()];
        for account in &keys.members {
            if listed(account).is_some() && !wanted.contains(account) {
                wanted.push(account.clone());
            }
        }
        let records = self.fetch_records(&wanted).await?;

        let mut audience = Audience::new(keys.epoch.clone());
        // The founder's record tells whether the list's signer was removed. A deleted founder has none.
        if let Ok(founder) = find_record(&records, &keys.founder) {
            audience.obstacle = self.check_founder(&founder).err();
        }
        let standing = self.check_list(room, &keys)?;
        if standing != Standing::Current {
            audience.obstacle.get_or_insert(Error::InvalidMemberList);
        }
        audience.list = keys.list.as_ref().map_or(0, |(list, _)| list.version);
        for account in &keys.members {
            let mut may_return = false;
            let access = match listed(account).filter(|_| standing == Standing::Current) {
                None => Some(Access::NotAdmitted),
                Some(master) => match find_record(&records, account) {
                    // The founder has seen a record, so a missing one is an outage.
                    Err(Error::PeerNotSetUp(_) | Error::KeysUnavailable(_)) => {
                        self.add_listed_reader(&mut audience, &keys, account, master)
                    }
                    Err(_) => Some(Access::NoKeys),
                    Ok(record) if record.master != master => {
                        // Unless it has replaced the listed identity, a rewind may have brought it back.
                        may_return = !record.previous.contains(&master);
                        Some(Access::IdentityChanged)
                    }
                    Ok(record) if self.named_generation(&record) > record.generation => None,
                    Ok(record) => audience.add(&mut self.state.vault, record),
                },
            };
            if let Some(master) = listed(account).filter(|_| access.is_none() || may_return) {
                audience.pending.push(Entry {
                    account: account.clone(),
                    master,
                });
            }
            audience.members.push(Member {
                account: account.clone(),
                access: access.unwrap_or(Access::NoKeys),
                founder: *account == keys.founder,
            });
        }
        let is_own = |account: &str, master: Key| account == self.account && master == own.signer.master;
        if !audience
            .records
            .iter()
            .any(|record| is_own(&record.account, record.master))
        {
            audience.obstacle.get_or_insert(Error::NotAdmitted);
        }
        Ok(audience)
    }

    /// An outdated record of the founder stops no one if the pin knows every removal that this device has
    /// heard of.
    fn check_founder(&mut self, record: &Record) -> Result<(), Error> {
        if let Err(error @ Error::IdentityChanged(_)) = self.state.vault.observe(record) {
            return Err(error);
        }
        if self.named_generation(record) > self.state.vault.pin(&record.account, record.master).generation {
            return Err(Error::OutdatedRecord(record.account.clone()));
        }
        Ok(())
    }

    /// Adds a member with its reader from the list, unless this device knows of a newer one. `None` means a
    /// pending grant.
    fn add_listed_reader(
        &mut self,
        audience: &mut Audience,
        keys: &RoomKeys,
        account: &str,
        master: Key,
    ) -> Option<Access> {
        let mut readers = keys.list.iter().flat_map(|(list, _)| &list.readers);
        let listed = readers.find(|listed| listed.account == account)?;
        let pin = self.state.vault.pin(account, master);
        let mut named = self.inbound.iter().filter(|(id, _)| id.sender == account);
        if pin.master != master
            || pin.generation > listed.generation
            || named.any(|(_, session)| session.versions.generation > listed.generation)
        {
            return None;
        }
        audience.has_listed_reader = true;
        audience.records.push(Record {
            account: account.to_owned(),
            master,
            generation: listed.generation,
            reader: listed.reader,
            ..Record::default()
        });
        Some(Access::Granted)
    }

    /// Lists the current reader of each member that is an address. One whose record is unavailable keeps its
    /// entry.
    async fn list_readers(&mut self, list: &mut MemberList) -> Result<(), Error> {
        let mut addresses: Vec<String> = list.members.iter().map(|entry| entry.account.clone()).collect();
        addresses.retain(|account| is_address(account));
        list.readers.retain(|listed| addresses.contains(&listed.account));
        let records = self.fetch_records(&addresses).await?;
        for account in addresses {
            if let Ok(record) = find_record(&records, &account)
                && self.state.vault.observe(&record).is_ok()
            {
                list.readers.retain(|listed| listed.account != account);
                list.readers.push(ListedReader {
                    account,
                    generation: record.generation,
                    reader: record.reader,
                });
            }
        }
        Ok(())
    }

    /// Uploads the next version of a room's list, if anything changes.
    ///
    /// A list that cannot be trusted is replaced only on the user's request, which `admitted` stands for. For
    /// one that is outdated, the request must name every member, because another device may still restore the
    /// newer list.
    pub(super) async fn sign_list(
        &mut self,
        signer: Signer,
        room: &str,
        admitted: Option<&[Entry]>,
    ) -> Result<(), Error> {
        let mut entries = vec![Entry {
            account: self.account.clone(),
            master: signer.master,
        }];
        entries.extend_from_slice(admitted.unwrap_or_default());
        for _ in 0..ATTEMPTS_MAX {
            let keys = Box::pin(self.restored_room_keys(signer, room)).await?;
            if keys.founder != self.account {
                return Err(Error::NotFounder);
            }
            let is_named = |account: &String| entries.iter().any(|entry| entry.account == *account);
            let standing = match self.check_list(room, &keys) {
                Err(_) if admitted.is_some() && keys.members.iter().all(is_named) => Standing::Unknown,
                result => result?,
            };
            let RoomPin { version, digest, .. } = *self.pin_room(room, &keys.founder);
            let mut list = MemberList::new(signer, room);
            list.version = version.saturating_add(1);
            if let Some((old, signed)) = keys.list {
                list.version = list.version.max(old.version.saturating_add(1));
                let is_trusted = digest == Some(crypto::sha256(&signed.0));
                let continues = is_trusted && old.signer.master == signer.master;
                list.previous = if continues { old.previous } else { Some(signed) };
                if is_trusted {
                    list.members = old.members;
                    list.former = old.former;
                    // The user cannot review readers, so those that a removed device has listed go.
                    list.readers = if standing == Standing::Current {
                        old.readers
                    } else {
                        Vec::new()
                    };
                } else if admitted.is_none() {
                    return Err(Error::InvalidMemberList);
                }
            } else if version > 0 {
                list.previous = Some(Bytes::default());
            }
            if !list.update(&keys.members, &entries) && standing == Standing::Current {
                return Ok(());
            }
            self.list_readers(&mut list).await?;
            let signed = Bytes(list.sign_to_fit(&self.olm));
            match self.put_list(&keys.epoch, &list, signed).await {
                Err(error) if error.is_conflict() => {}
                result => return result,
            }
        }
        Err(Error::Contended)
    }

    /// Pins the lists of the own rooms while their signers are still current, so that they can be signed
    /// again.
    pub(super) async fn pin_lists(&mut self) -> Result<(), Error> {
        for room in self.founded_rooms() {
            if let Some(keys) = unless_permanent(self.room_keys(&room).await)? {
                // An outdated list must not delay the removal of a stolen device.
                self.check_list(&room, &keys).ok();
            }
        }
        Ok(())
    }

    /// Replaces the signatures of removed devices. Skips rooms that are gone, or whose list cannot be
    /// trusted.
    pub(super) async fn sign_lists_again(&mut self, signer: Signer) -> Result<(), Error> {
        let mut is_unfinished = false;
        for room in self.founded_rooms() {
            match self.sign_list(signer, &room, None).await {
                Err(Error::OutdatedMemberList(_)) => is_unfinished = true,
                result => drop(unless_permanent(result)?),
            }
        }
        self.state.must_sign_lists = is_unfinished;
        Ok(())
    }

    fn founded_rooms(&self) -> Vec<String> {
        let rooms = self.state.vault.rooms.iter();
        rooms
            .filter(|(_, pin)| pin.founder == self.account)
            .map(|(room, _)| room.clone())
            .collect()
    }
}
