//! The accounts and rooms that a batch refers to. Each is resolved and read once.

use super::Importer;
use crate::accounts::{LoginName, bulk};
use crate::error::Error;
use std::collections::{BTreeMap, BTreeSet};
use tim_core::id::{AccountId, RoomId};
use tim_core::placement;
use tim_core::tenant::Tenant;
use tim_import_format::{Id, Mode, Record, Reference};
use tim_store::{Account, AccountRow};
use tim_wire::IdScheme;

/// Why a record has no effect.
#[derive(Debug)]
pub(super) enum Stop {
    /// With the cause and the remedy.
    Refused(String),
    /// It refers to something that was deleted in this cluster.
    Skipped(String),
    /// The whole batch fails.
    Failed(Error),
}

impl From<String> for Stop {
    fn from(reason: String) -> Self {
        Self::Refused(reason)
    }
}

/// What a record's references have shown so far.
#[derive(Debug, Default)]
pub(super) struct References {
    pub(super) tenant: Option<Tenant>,
    /// Those that do not exist, in a validation.
    pub(super) assumed: Vec<Reference>,
    /// The latest creation time among its accounts.
    pub(super) created_ns: i64,
}

impl References {
    /// Fails unless all of a record's accounts and rooms are in one tenant.
    pub(super) fn within(&mut self, field: &str, tenant: Option<&Tenant>) -> Result<(), Stop> {
        match (&self.tenant, tenant) {
            (Some(one), Some(other)) if one != other => return Err(Reference::crossing(field).into()),
            (None, Some(tenant)) => self.tenant = Some(tenant.clone()),
            _ => {}
        }
        Ok(())
    }
}

/// An account that exists, or that an earlier record of the batch creates.
#[derive(Debug)]
pub(super) struct Known {
    /// `None` for a user of an external system who has never logged in.
    pub(super) account: Option<Account>,
    pub(super) tenant: Option<Tenant>,
}

#[derive(Debug)]
pub(super) struct Directory {
    mode: Mode,
    names: BTreeMap<Id, Result<LoginName, String>>,
    room_ids: BTreeMap<Id, Result<RoomId, String>>,
    deleted: BTreeSet<AccountId>,
    pub(super) accounts: BTreeMap<AccountId, Known>,
    /// The rooms that exist or that an earlier record creates, with their tenants.
    pub(super) rooms: BTreeMap<RoomId, Option<Tenant>>,
}

/// Returns a record's accounts and its room.
fn subjects(record: &Record) -> ([Option<&Id>; 2], Option<&Id>) {
    match record {
        Record::Account(account) => ([Some(&account.account), None], None),
        Record::Friendship(friendship) => ([Some(&friendship.account), Some(&friendship.peer)], None),
        Record::Block(block) => ([Some(&block.account), Some(&block.peer)], None),
        Record::Room(room) => ([Some(&room.founder), None], Some(&room.room)),
        Record::Member(member) => ([Some(&member.account), None], Some(&member.room)),
        Record::Message(message) => ([Some(&message.from), message.to.as_ref()], message.room.as_ref()),
        Record::Read(read) => ([Some(&read.account), read.peer.as_ref()], read.room.as_ref()),
    }
}

/// Returns the ID that a text or upstream tim's number stands for.
fn given_id(ids: &IdScheme, text: &str) -> Result<String, String> {
    if ids.is_address(text) || ids.is_network_room(text) {
        return Err("addresses and their rooms cannot be imported; leave the record out".to_owned());
    }
    if ids.is_valid(text) {
        return Ok(text.to_owned());
    }
    let number = text
        .parse::<i64>()
        .or_else(|_| text.parse::<u64>().map(u64::cast_signed));
    number.ok().and_then(|number| ids.id_of_number(number)).ok_or_else(|| {
        "not an ID of this cluster; give a name as {\"name\": NAME}, and for tim's IDs check accounts.mask_seed and accounts.seed"
            .to_owned()
    })
}

fn resolve_account(ids: &IdScheme, id: &Id) -> Result<LoginName, String> {
    let text = match id {
        Id::Name { name, domain } => return bulk::login_name(ids, name, domain),
        Id::Text(text) => given_id(ids, text)?,
        Id::Number(number) => given_id(ids, &number.to_string())?,
    };
    let id = AccountId::new(text).map_err(|error| error.to_string())?;
    Ok(LoginName::from(id))
}

fn resolve_room(importer: &Importer, id: &Id) -> Result<RoomId, String> {
    let (ids, store) = (&importer.runtime.ids, importer.runtime.databases.store());
    let text = match id {
        Id::Name { name, .. } if name.is_empty() => return Err("the name is empty".to_owned()),
        Id::Name { name, domain } => ids.room_id(store.imported_room_seed(name, domain), domain),
        Id::Text(text) => given_id(ids, text)?,
        Id::Number(number) => given_id(ids, &number.to_string())?,
    };
    RoomId::new(text).map_err(|error| error.to_string())
}

fn resolved<'a, T>(all: &'a BTreeMap<Id, Result<T, String>>, field: &str, id: &Id) -> Result<&'a T, Stop> {
    match all.get(id) {
        Some(Ok(found)) => Ok(found),
        Some(Err(reason)) => Err(format!("{field}: {reason}").into()),
        None => Err(format!("{field}: not part of the batch").into()),
    }
}

impl Directory {
    #[crate::boxed]
    pub(super) async fn load(
        importer: &Importer,
        records: &[(usize, Record)],
        mode: Mode,
    ) -> Result<Self, Error> {
        let mut directory = Self::resolve(importer, records, mode);
        let runtime = &importer.runtime;
        let accounts: BTreeSet<AccountId> = directory
            .names
            .values()
            .flatten()
            .map(|name| name.id.clone())
            .collect();
        let accounts = Vec::from_iter(accounts);
        let rows = runtime.databases.find_accounts(&accounts).await?;
        for (id, row) in accounts.into_iter().zip(rows) {
            let account = match row {
                AccountRow::There(account) => Some(account),
                AccountRow::Deleted => {
                    directory.deleted.insert(id);
                    continue;
                }
                AccountRow::Missing if !importer.accounts.users.are_external() => continue,
                AccountRow::Missing => match importer.accounts.exists(&id).await? {
                    true => None,
                    false => continue,
                },
            };
            let tenant = runtime.tenant_of(&id).await?;
            directory.accounts.insert(id, Known { account, tenant });
        }
        let rooms: BTreeSet<RoomId> = directory.room_ids.values().flatten().cloned().collect();
        let conversations: Vec<_> = rooms.iter().map(placement::room_conversation).collect();
        let states = runtime.databases.conversation_states(&conversations).await?;
        for (id, state) in rooms.into_iter().zip(states) {
            if state.room.is_some() {
                let tenant = runtime.tenant_of_room(&id).await?;
                directory.rooms.insert(id, tenant);
            }
        }
        Ok(directory)
    }

    fn resolve(importer: &Importer, records: &[(usize, Record)], mode: Mode) -> Self {
        let (mut names, mut room_ids) = (BTreeMap::new(), BTreeMap::new());
        for (_, record) in records {
            let (accounts, room) = subjects(record);
            for id in accounts.into_iter().flatten() {
                if !names.contains_key(id) {
                    names.insert(id.clone(), resolve_account(&importer.runtime.ids, id));
                }
            }
            if let Some(id) = room.filter(|id| !room_ids.contains_key(*id)) {
                room_ids.insert(id.clone(), resolve_room(importer, id));
            }
        }
        Self {
            mode,
            names,
            room_ids,
            deleted: BTreeSet::new(),
            accounts: BTreeMap::new(),
            rooms: BTreeMap::new(),
        }
    }

    /// Returns the name of an account that need not exist, with what is known of it.
    pub(super) fn name(&self, field: &str, id: &Id) -> Result<(&LoginName, Option<&Known>), Stop> {
        let name = resolved(&self.names, field, id)?;
        let known = self.accounts.get(&name.id);
        match known.map(|known| known.account.as_ref()) {
            None if self.deleted.contains(&name.id) => Err(Stop::Skipped(format!(
                "{field}: the account was deleted in this cluster"
            ))),
            Some(Some(account)) if !name.matches(account) => {
                Err(format!("{field}: another name has the same account ID; choose a different one").into())
            }
            _ => Ok((name, known)),
        }
    }

    /// Returns an account that must exist.
    pub(super) fn account(
        &self,
        references: &mut References,
        field: &str,
        id: &Id,
    ) -> Result<AccountId, Stop> {
        let (name, known) = self.name(field, id)?;
        match known {
            Some(known) => {
                references.within(field, known.tenant.as_ref())?;
                let created_ns = known.account.as_ref().map_or(0, |account| account.created_ns);
                references.created_ns = references.created_ns.max(created_ns);
            }
            None => self.assume(references, field, format!("account:{}", name.id))?,
        }
        Ok(name.id.clone())
    }

    /// Returns a room that need not exist. If it does, it must be in the record's tenant.
    pub(super) fn any_room(&self, references: &mut References, id: &Id) -> Result<RoomId, Stop> {
        let room = resolved(&self.room_ids, "room", id)?;
        references.within("room", self.rooms.get(room).and_then(Option::as_ref))?;
        Ok(room.clone())
    }

    /// Returns a room that must exist.
    pub(super) fn room(&self, references: &mut References, id: &Id) -> Result<RoomId, Stop> {
        let room = self.any_room(references, id)?;
        if !self.rooms.contains_key(&room) {
            self.assume(references, "room", format!("room:{room}"))?;
        }
        Ok(room)
    }

    fn assume(&self, references: &mut References, field: &str, subject: String) -> Result<(), Stop> {
        let field = field.to_owned();
        let reference = Reference { field, subject };
        if self.mode != Mode::Validate {
            return Err(reference.undefined().into());
        }
        references.assumed.push(reference);
        Ok(())
    }
}
