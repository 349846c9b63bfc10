//! Collects a page's lines, and decides which accounts they may name.

use super::cursor::Cursor;
use super::preload::Preloaded;
use super::records;
use crate::Service;
use crate::accounts::deletion;
use crate::error::Error;
use std::collections::{BTreeMap, BTreeSet};
use tim_core::conversation::{Room, SentMessages};
use tim_core::id::{AccountId, RoomId};
use tim_core::tenant::Tenant;
use tim_import_format::{Id, LINE_BYTES_MAX, Record, VERSION};

/// A page ends once it has this size, or has read this many pages of history.
pub(super) const PAGE_BYTES: usize = 1 << 20;
const READS_MAX: usize = 100;

#[derive(Debug, Default)]
pub struct ExportPage {
    /// JSON Lines.
    pub lines: String,
    /// The number of things that an import would not restore as they are, by their description.
    pub warnings: BTreeMap<&'static str, u64>,
    pub next: Option<String>,
}

/// An account that a conversation names.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Party {
    Live,
    Deleted,
    /// Deleted, with messages that are about to be erased.
    Erased,
    /// Not of this tenant.
    Foreign,
}

pub(super) struct Output<'a> {
    pub(super) service: &'a Service,
    pub(super) reads: usize,
    pub(super) preloaded: Preloaded,
    tenant: &'a Tenant,
    /// How the records name each room that has been met.
    rooms: BTreeMap<Id, Id>,
    parties: BTreeMap<AccountId, Party>,
    /// Read when the first deleted account is met.
    being_erased: Option<BTreeSet<AccountId>>,
    /// The deleted accounts that have a record in this page.
    declared: BTreeSet<AccountId>,
    page: ExportPage,
}

impl<'a> Output<'a> {
    pub(super) fn new(service: &'a Service, tenant: &'a Tenant, is_first: bool) -> Self {
        let mut page = ExportPage::default();
        if is_first {
            page.lines = format!("{{\"type\":\"header\",\"version\":{VERSION}}}\n");
        }
        Self {
            service,
            reads: 0,
            preloaded: Preloaded::default(),
            tenant,
            rooms: BTreeMap::new(),
            parties: BTreeMap::new(),
            being_erased: None,
            declared: BTreeSet::new(),
            page,
        }
    }

    pub(super) fn is_full(&self) -> bool {
        self.page.lines.len() >= PAGE_BYTES || self.reads >= READS_MAX
    }

    pub(super) fn add(&mut self, mut record: Record) {
        let room = match &mut record {
            Record::Room(record) => Some(&mut record.room),
            Record::Member(record) => Some(&mut record.room),
            Record::Message(record) => record.room.as_mut(),
            Record::Read(record) => record.room.as_mut(),
            Record::Account(_) | Record::Friendship(_) | Record::Block(_) => None,
        };
        if let Some(room) = room
            && let Some(named) = self.rooms.get(room)
        {
            room.clone_from(named);
        }
        match String::from_utf8(record.to_line()) {
            Ok(line) if line.len() <= LINE_BYTES_MAX => self.page.lines += &line,
            _ => self.warn("messages left out because they exceed the longest line"),
        }
    }

    /// Makes the records refer to a declared room by its name, from which another cluster derives another ID.
    pub(super) fn meet_room(&mut self, room: &Room) {
        let id = records::id(room.id.as_str());
        let named = room.declaration().map_or_else(
            || id.clone(),
            |declaration| Id::Name {
                name: declaration.name,
                domain: declaration.tenant.as_str().to_owned(),
            },
        );
        self.rooms.insert(id, named);
    }

    /// [`Self::meet_room`] for the room that a direct message names.
    pub(super) async fn meet_room_id(&mut self, id: &Id) -> Result<(), Error> {
        if let Id::Text(text) = id
            && !self.rooms.contains_key(id)
            && let Ok(room) = RoomId::new(text)
            && let Some(Some(room)) = self.service.runtime.databases.rooms(&[room]).await?.pop()
            && room
                .declaration()
                .is_none_or(|declaration| declaration.tenant == *self.tenant)
        {
            self.meet_room(&room);
        }
        Ok(())
    }

    pub(super) fn warn(&mut self, description: &'static str) {
        self.warn_of(1, description);
    }

    pub(super) fn warn_of(&mut self, count: u64, description: &'static str) {
        if count > 0 {
            *self.page.warnings.entry(description).or_default() += count;
        }
    }

    /// Reads what [`Self::party`] needs.
    pub(super) async fn meet(&mut self, mut accounts: BTreeSet<AccountId>) -> Result<(), Error> {
        let runtime = &self.service.runtime;
        accounts.retain(|id| !self.parties.contains_key(id) && !runtime.ids.is_address(id.as_str()));
        let accounts = Vec::from_iter(accounts);
        let tenants = runtime.databases.account_tenants(&accounts).await?;
        let deleted = runtime.databases.deleted_accounts(&accounts).await?;
        if self.being_erased.is_none() && deleted.iter().any(Option::is_some) {
            let mut pending = deletion::list(runtime).await?;
            pending.retain(|task| task.sent == SentMessages::Erased);
            self.being_erased = Some(pending.into_iter().map(|task| task.account).collect());
        }
        for ((account, tenant), deleted) in accounts.into_iter().zip(tenants).zip(deleted) {
            let party = match deleted {
                _ if tenant.as_ref() != Some(self.tenant) => Party::Foreign,
                Some(_)
                    if self
                        .being_erased
                        .as_ref()
                        .is_some_and(|all| all.contains(&account)) =>
                {
                    Party::Erased
                }
                Some(_) => Party::Deleted,
                None => Party::Live,
            };
            self.parties.insert(account, party);
        }
        Ok(())
    }

    pub(super) fn party(&self, account: &AccountId) -> Party {
        self.parties.get(account).copied().unwrap_or(Party::Foreign)
    }

    /// Adds the record of a deleted account that a message names. No list has it.
    pub(super) fn declare(&mut self, account: &AccountId) {
        if matches!(self.party(account), Party::Deleted | Party::Erased)
            && self.declared.insert(account.clone())
        {
            self.add(records::deleted(&self.service.runtime.ids, account, self.tenant));
        }
    }

    pub(super) fn finish(self, next: Option<Cursor>) -> ExportPage {
        ExportPage {
            next: next.map(Cursor::encode),
            ..self.page
        }
    }
}
