//! The accounts and rooms that a batch refers to. Each is resolved and read once.

use super::Importer;
use crate::accounts::{LoginName, bulk, records};
use crate::error::Error;
use crate::names;
use std::collections::{BTreeMap, BTreeSet};
use tim_core::id::{AccountId, ConversationId, RoomId};
use tim_core::placement;
use tim_core::tenant::Tenant;
use tim_import_format::{Id, Member, MemberRole, Mode, Record, Reference};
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
pub(super) struct Resolver {
    mode: Mode,
    names: BTreeMap<Id, Result<LoginName, String>>,
    room_ids: BTreeMap<Id, Result<RoomId, String>>,
    deleted: BTreeSet<AccountId>,
    /// The accounts that were imported as deleted, with their tenants.
    pub(super) departed: BTreeMap<AccountId, Option<Tenant>>,
    /// The end of the block of each account that has a record, in Unix milliseconds.
    pub(super) blocks: BTreeMap<AccountId, i64>,
    /// Whether a deleted account's ID can get a new owner.
    reuses_ids: bool,
    members: Vec<Member>,
    /// The founders of the rooms that exist.
    founders: BTreeMap<RoomId, AccountId>,
    pub(super) accounts: BTreeMap<AccountId, Known>,
    /// The rooms that exist or that an earlier record creates, with their tenants.
    pub(super) rooms: BTreeMap<RoomId, Option<Tenant>>,
}

/// Why an account cannot be imported by its number.
pub const NUMBER_IN_KEYED_CLUSTER: &str = "upstream tim's number is a derived ID, which no login name has in this cluster; \
    give the name instead, or set accounts.ids to derived in a cluster without accounts";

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

pub(super) fn resolve_account(ids: &IdScheme, id: &Id) -> Result<LoginName, String> {
    let text = match id {
        Id::Name { name, domain } => return bulk::login_name(ids, name, domain),
        Id::Text(text) => given_id(ids, text)?,
        Id::Number(number) => given_id(ids, &number.to_string())?,
    };
    let is_number = !matches!(id, Id::Text(given) if *given == text);
    if is_number && ids.without_key().is_some() {
        return Err(NUMBER_IN_KEYED_CLUSTER.to_owned());
    }
    let id = AccountId::new(text).map_err(|error| error.to_string())?;
    Ok(LoginName::from(id))
}

pub(super) fn resolve_room(importer: &Importer, id: &Id) -> Result<RoomId, String> {
    let ids = &importer.runtime.ids;
    let text = match id {
        Id::Name { name, .. } if name.is_empty() => return Err("the name is empty".to_owned()),
        Id::Name { name, domain } => {
            return names::room_id(&importer.runtime, name, domain).map_err(|error| error.to_string());
        }
        Id::Text(text) => given_id(ids, text)?,
        Id::Number(number) => given_id(ids, &number.to_string())?,
    };
    RoomId::new(text).map_err(|error| error.to_string())
}

/// Fails if a user has registered the account, and so may not be the source's user of that name.
pub(super) fn refuse_self_registered(field: &str, account: &Account) -> Result<(), String> {
    records::refuse_self_registered(account, field)
        .map_err(|error| format!("{error}; adopt it with PUT /api/v1/accounts/name:NAME?adopt=true"))
}

fn resolved<'a, T>(all: &'a BTreeMap<Id, Result<T, String>>, field: &str, id: &Id) -> Result<&'a T, Stop> {
    match all.get(id) {
        Some(Ok(found)) => Ok(found),
        Some(Err(reason)) => Err(format!("{field}: {reason}").into()),
        None => Err(format!("{field}: not part of the batch").into()),
    }
}

impl Resolver {
    #[crate::boxed]
    pub(super) async fn load(
        importer: &Importer,
        records: &[(usize, Record)],
        mode: Mode,
    ) -> Result<Self, Error> {
        let mut resolver = Self::resolve(importer, records, mode);
        let runtime = &importer.runtime;
        let accounts: BTreeSet<AccountId> = resolver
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
                    resolver.deleted.insert(id);
                    continue;
                }
                AccountRow::Missing if !importer.accounts.users.are_external() => continue,
                AccountRow::Missing => {
                    if importer.accounts.records.exists(&id).await? {
                        None
                    } else {
                        continue;
                    }
                }
            };
            let tenant = runtime.tenant_of(&id).await?;
            resolver.accounts.insert(id, Known { account, tenant });
        }
        let rooms: BTreeSet<RoomId> = resolver.room_ids.values().flatten().cloned().collect();
        let conversations: Vec<_> = rooms.iter().map(placement::room_conversation).collect();
        let states = runtime.databases.conversation_states(&conversations).await?;
        for (id, state) in rooms.into_iter().zip(states) {
            if let Some(room) = state.room {
                resolver.founders.insert(id.clone(), room.founder.clone());
                let tenant = runtime.tenant_of_room(&id).await?;
                resolver.rooms.insert(id, tenant);
            }
        }
        resolver.load_states(importer, records).await?;
        Ok(resolver)
    }

    async fn load_states(&mut self, importer: &Importer, records: &[(usize, Record)]) -> Result<(), Error> {
        let runtime = &importer.runtime;
        let deleted = Vec::from_iter(self.deleted.iter().cloned());
        let kept = runtime.databases.kept_senders(&deleted).await?;
        for (id, is_kept) in deleted.into_iter().zip(kept) {
            if is_kept {
                let tenant = runtime.tenant_of(&id).await?;
                self.departed.insert(id, tenant);
            }
        }
        let mut stated = Vec::new();
        for (_, record) in records {
            if let Record::Account(record) = record
                && (record.deleted || record.deactivated.is_some() || record.blocked_until.is_some())
            {
                stated.extend(
                    resolved(&self.names, "account", &record.account)
                        .ok()
                        .map(|name| name.id.clone()),
                );
            }
        }
        let ends = runtime.databases.block_ends(&stated).await?;
        self.blocks = stated.into_iter().zip(ends).collect();
        Ok(())
    }

    fn resolve(importer: &Importer, records: &[(usize, Record)], mode: Mode) -> Self {
        let mut names = BTreeMap::new();
        let mut room_ids = BTreeMap::new();
        let mut members = Vec::new();
        for (_, record) in records {
            let (accounts, room) = record.subjects();
            if let Record::Member(member) = record {
                members.push(member.clone());
            }
            let (reactions, reader) = match record {
                Record::Message(message) => (message.reactions.as_slice(), message.visible_to.as_ref()),
                _ => (&[][..], None),
            };
            for id in accounts
                .into_iter()
                .flatten()
                .chain(reader)
                .chain(reactions.iter().map(|reaction| &reaction.account))
            {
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
            departed: BTreeMap::new(),
            blocks: BTreeMap::new(),
            reuses_ids: importer.accounts.users.are_external(),
            members,
            founders: BTreeMap::new(),
            accounts: BTreeMap::new(),
            rooms: BTreeMap::new(),
        }
    }

    /// Returns the name of an account that need not exist, with what is known of it.
    pub(super) fn name(&self, field: &str, id: &Id) -> Result<(&LoginName, Option<&Known>), Stop> {
        let name = resolved(&self.names, field, id)?;
        let known = self.accounts.get(&name.id);
        match known.map(|known| known.account.as_ref()) {
            None if self.departed.contains_key(&name.id) => Err(Stop::Skipped(format!(
                "{field}: the account was imported as deleted"
            ))),
            None if self.deleted.contains(&name.id) => Err(Stop::Skipped(format!(
                "{field}: the account was deleted in this cluster"
            ))),
            Some(Some(account)) if !name.matches(account) => {
                Err(format!("{field}: another name has the same account ID; choose a different one").into())
            }
            // Upstream tim's numbers are checksums of names.
            Some(Some(account)) if !matches!(id, Id::Text(_)) => {
                refuse_self_registered(field, account)?;
                Ok((name, known))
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
            None => self.assume(references, (field, id), format!("account:{}", name.id))?,
        }
        Ok(name.id.clone())
    }

    /// Returns an account that was imported as deleted, with its tenant.
    pub(super) fn find_departed(&self, id: &Id) -> Option<(&AccountId, &Option<Tenant>)> {
        self.departed
            .get_key_value(&self.names.get(id)?.as_ref().ok()?.id)
    }

    /// Returns the author of a message or reaction, who may have been imported as deleted.
    pub(super) fn author(
        &self,
        references: &mut References,
        field: &str,
        id: &Id,
    ) -> Result<AccountId, Stop> {
        let Some((account, tenant)) = self.find_departed(id) else {
            return self.account(references, field, id);
        };
        references.within(field, tenant.as_ref())?;
        Ok(account.clone())
    }

    pub(super) fn is_deleted(&self, id: &AccountId) -> bool {
        self.deleted.contains(id) || self.departed.contains_key(id)
    }

    /// Returns a message's recipient. Senders keep their messages to a deleted one, unless a new owner of its
    /// ID could read them.
    pub(super) fn recipient(&self, references: &mut References, id: &Id) -> Result<AccountId, Stop> {
        match self.author(references, "to", id) {
            Err(Stop::Skipped(_)) if !self.reuses_ids => Ok(resolved(&self.names, "to", id)?.id.clone()),
            other => other,
        }
    }

    /// Returns a room's founder. A deleted one is succeeded by the present founder, or else by a member in
    /// the batch.
    pub(super) fn founder(
        &self,
        references: &mut References,
        room: &RoomId,
        id: &Id,
    ) -> Result<AccountId, Stop> {
        match (self.account(references, "founder", id), self.founders.get(room)) {
            (Err(Stop::Skipped(_)), Some(present)) => Ok(present.clone()),
            (Err(Stop::Skipped(reason)), None) => match self.successor(room) {
                Some(successor) => self.account(references, "founder", successor),
                None => Err(Stop::Skipped(format!(
                    "{reason}, and the room has no other member; name another founder"
                ))),
            },
            (other, _) => other,
        }
    }

    /// People come before bots, and managers before members.
    fn successor(&self, room: &RoomId) -> Option<&Id> {
        let mut candidates = Vec::new();
        let mut excluded = BTreeSet::new();
        for member in &self.members {
            if resolved(&self.room_ids, "room", &member.room).is_ok_and(|other| other == room)
                && let Ok((name, known)) = self.name("account", &member.account)
            {
                let rank = (
                    known.is_none(),
                    self.is_bot(&name.id),
                    member.role != MemberRole::Manager,
                );
                match member.role {
                    MemberRole::Member | MemberRole::Manager => {
                        candidates.push((rank, &name.id, &member.account))
                    }
                    _ => _ = excluded.insert(&name.id),
                }
            }
        }
        candidates.retain(|(_, account, _)| !excluded.contains(account));
        candidates.into_iter().min().map(|(.., id)| id)
    }

    pub(super) fn is_bot(&self, id: &AccountId) -> bool {
        let account = self.accounts.get(id).and_then(|known| known.account.as_ref());
        account.is_some_and(records::is_bot)
    }

    /// Returns the conversation of a message whose accounts and room need not exist.
    pub(super) fn conversation(&self, message: &tim_import_format::Message) -> Option<ConversationId> {
        let account = |id: &Id| Some(self.names.get(id)?.as_ref().ok()?.id.clone());
        Some(match &message.to {
            Some(to) => placement::direct_conversation(&account(message.from.as_ref()?)?, &account(to)?),
            None => placement::room_conversation(self.room_ids.get(message.room.as_ref()?)?.as_ref().ok()?),
        })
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
            self.assume(references, ("room", id), format!("room:{room}"))?;
        }
        Ok(room)
    }

    fn assume(
        &self,
        references: &mut References,
        (field, id): (&str, &Id),
        subject: String,
    ) -> Result<(), Stop> {
        let field = field.to_owned();
        let reference = Reference {
            field,
            subject,
            name: Some(id.to_string()),
        };
        if self.mode != Mode::Validate {
            return Err(reference.undefined().into());
        }
        references.assumed.push(reference);
        Ok(())
    }
}
