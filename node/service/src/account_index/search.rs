//! Searches accounts and rooms by their shown names, for users and administrators.
//!
//! An index only proposes candidates. A subject's own rows decide its name, its tenant and whether it is
//! shown.

use super::{AccountIndex, ListedAccount, ListedRoom, Page, Selection};
use crate::accounts::shown_profile::attested;
use crate::error::{Error, Limit};
use crate::principal::Principal;
use futures::future::try_join;
use tim_catalogue::Report;
use tim_catalogue::protocol::REFUSED_BY_A_RULE;
use tim_core::border::account::profile;
use tim_core::conversation::{Relation, Side};
use tim_core::id::{AccountId, Slot};
use tim_core::name_search::{self, Bearer, NameQuery};
use tim_core::placement::{self, SLOT_COUNT};
use tim_core::tenant::Tenant;
use tim_node_runtime::clock;
use tim_store::account_index::names::{self, Named, Source};
use tim_store::account_index::{Filter, Kind};
use tim_store::{ADDRESS_CREDENTIAL, AccountPosition, BOT_CREDENTIAL};
use tim_wire::ErrorCode;

/// The candidates of one statement. Each can have a profile of 64 KiB.
const BATCH: usize = 64;
/// A request returns a short page once it has read this many candidates.
const CANDIDATES_MAX: usize = 1_000;

/// An account or room that an index has proposed.
pub(crate) struct Candidate {
    pub(crate) row: Named,
    pub(crate) name: Option<String>,
    /// `None` for a room whose founder has no account here, or was not looked up.
    pub(super) tenant: Option<Tenant>,
}

impl Candidate {
    pub(super) fn handle(&self) -> Option<String> {
        attested(self.row.account.as_ref()?).handle
    }

    /// Returns the part of the directory that it belongs to, if any.
    pub(super) fn bearer(&self) -> Option<Bearer> {
        if let Some(account) = &self.row.account {
            let is_person = ![BOT_CREDENTIAL, ADDRESS_CREDENTIAL].contains(&account.password_hash.as_str());
            return is_person.then_some(Bearer::Person);
        }
        let room = self.row.room.as_ref()?;
        // Only addresses can join a room of the network.
        let is_local = tim_federation::RoomName::of(&room.id).is_none();
        let is_open = room.is_open_declared() || (!room.private && room.founder().is_some());
        (is_open && is_local).then_some(Bearer::Room)
    }
}

struct Search<'a> {
    source: Source<'a>,
    query: &'a NameQuery,
    selection: Selection<'a>,
    /// `None` for an administrator.
    viewer: Option<(&'a AccountId, Bearer)>,
}

impl Search<'_> {
    fn matches(&self, candidate: &Candidate) -> bool {
        let tenant = self.selection.tenant;
        (tenant.is_none() || tenant == candidate.tenant.as_ref())
            && self
                .viewer
                .is_none_or(|(_, bearer)| candidate.bearer() == Some(bearer))
            && candidate.name.as_ref().is_some_and(|name| {
                self.query.matches(name)
                    || candidate
                        .handle()
                        .is_some_and(|handle| self.query.matches_handle(&handle))
            })
    }
}

pub(super) fn start_of(slot: Slot) -> AccountPosition {
    AccountPosition {
        slot,
        ..AccountPosition::default()
    }
}

fn account_ids(candidates: &[Candidate]) -> Vec<AccountId> {
    let accounts = candidates
        .iter()
        .filter_map(|candidate| candidate.row.account.as_ref());
    accounts.map(|account| account.id.clone()).collect()
}

fn list_of(kind: Kind, tenant: Option<&Tenant>) -> Source<'_> {
    Source::List(tenant.map_or(Filter::All(kind), |tenant| Filter::Within(kind, tenant)))
}

impl AccountIndex {
    /// Fails unless a user can search.
    pub(crate) fn require_enabled(&self, caller: &Principal) -> Result<(), Error> {
        self.accounts
            .refuse_address(&caller.account, "searching the directory")?;
        let tenant = self.name_space(Some(caller.tenant())).unwrap_or_default();
        if !self.has_directory(&tenant) {
            let detail = "the directory is disabled (directory.enabled): ask an administrator to enable it";
            return Err(Error::refused(ErrorCode::Interface, &REFUSED_BY_A_RULE, detail));
        }
        Ok(())
    }

    /// Returns a page of a user's search, and whether the index has every name.
    #[crate::boxed]
    pub(crate) async fn search_as(
        &self,
        caller: &Principal,
        bearer: Bearer,
        query: &NameQuery,
        after: AccountPosition,
        limit: usize,
    ) -> Result<(Page<Candidate>, bool), Error> {
        self.require_enabled(caller)?;
        let tenant = caller.tenant();
        let rate = Limit {
            key: "directory.searches_per_minute",
            value: self
                .runtime
                .config
                .directory_of(tenant.as_str())
                .searches_per_minute,
        };
        self.search_rates
            .take_per_minute(caller.account.clone(), rate, &self.runtime.metrics)?;
        let is_complete = self.refresh_names().await;
        let search = Search {
            source: self.term_source(bearer, tenant, query),
            query,
            selection: Selection {
                tenant: self.access.has_tenants().then_some(tenant),
                after,
                limit,
            },
            viewer: Some((&caller.account, bearer)),
        };
        Ok((self.search(&search).await?, is_complete))
    }

    /// Searches people or bots for an administrator. It reads through their list unless the name index has
    /// them all.
    #[crate::boxed]
    pub async fn search_accounts(
        &self,
        kind: Kind,
        query: &NameQuery,
        selection: Selection<'_>,
    ) -> Result<Page<ListedAccount>, Error> {
        let source = if kind == Kind::People
            && let Some(tenant) = self.indexed_tenant(Bearer::Person, selection.tenant)
            && self.refresh_names().await
        {
            self.term_source(Bearer::Person, &tenant, query)
        } else {
            self.require_index(false).await?;
            list_of(kind, selection.tenant)
        };
        let mut page = self
            .search(&Search {
                source,
                query,
                selection,
                viewer: None,
            })
            .await?;
        page.items.retain(|candidate| candidate.row.account.is_some());
        let ends = self
            .runtime
            .databases
            .block_ends(&account_ids(&page.items))
            .await?;
        let listed = |(candidate, until_ms): (Candidate, i64)| {
            Some(ListedAccount {
                position: candidate.row.position,
                account: candidate.row.account?,
                blocked_until_ms: (until_ms > clock::wall_ms()).then_some(until_ms),
            })
        };
        Ok(Page {
            items: page.items.into_iter().zip(ends).filter_map(listed).collect(),
            next: page.next,
        })
    }

    /// Searches rooms for an administrator. It reads through their list, because private rooms have no terms.
    #[crate::boxed]
    pub async fn search_rooms(
        &self,
        query: &NameQuery,
        selection: Selection<'_>,
    ) -> Result<Page<ListedRoom>, Error> {
        self.require_index(selection.tenant.is_some()).await?;
        let source = list_of(Kind::Rooms, selection.tenant);
        let page = self
            .search(&Search {
                source,
                query,
                selection,
                viewer: None,
            })
            .await?;
        let listed = |candidate: Candidate| {
            Some(ListedRoom {
                position: candidate.row.position,
                room: candidate.row.room?,
                tenant: candidate.tenant,
            })
        };
        Ok(Page {
            items: page.items.into_iter().filter_map(listed).collect(),
            next: page.next,
        })
    }

    /// Returns the tenant under which the index has a domain's people or rooms, if it has them.
    pub(super) fn indexed_tenant(&self, bearer: Bearer, domain: Option<&Tenant>) -> Option<Tenant> {
        let is_for_administrators = bearer == Bearer::Person && self.runtime.config.admin.index_names;
        self.name_space(domain)
            .filter(|tenant| is_for_administrators || self.has_directory(tenant))
    }

    /// Without tenants, all domains share one directory.
    fn name_space(&self, domain: Option<&Tenant>) -> Option<Tenant> {
        if self.access.has_tenants() {
            domain.cloned()
        } else {
            Some(Tenant::default())
        }
    }

    fn has_directory(&self, tenant: &Tenant) -> bool {
        self.runtime.config.directory_of(tenant.as_str()).enabled
    }

    fn term_source(&self, bearer: Bearer, tenant: &Tenant, query: &NameQuery) -> Source<'static> {
        Source::Term(names::term(
            self.runtime.databases.store(),
            bearer,
            tenant,
            &query.term(bearer),
        ))
    }

    /// Adds names and tenants. That of a room takes a read, which only `with_founders` allows.
    #[crate::boxed]
    pub(super) async fn candidates(
        &self,
        rows: Vec<Named>,
        with_founders: bool,
    ) -> Result<Vec<Candidate>, Report> {
        let founder = |row: &Named| row.room.as_ref()?.founder().filter(|_| with_founders).cloned();
        let founders: Vec<AccountId> = rows.iter().filter_map(founder).collect();
        let mut tenants = self
            .runtime
            .databases
            .account_tenants(&founders)
            .await?
            .into_iter();
        let mut candidates = Vec::with_capacity(rows.len());
        for row in rows {
            let (name, tenant) = match &row.account {
                Some(account) => (
                    profile::display_name(&account.profile),
                    Some(Tenant::new(account.domain.as_deref().unwrap_or_default())),
                ),
                None => (
                    row.room.as_ref().and_then(|room| room.profile.topic.clone()),
                    match founder(&row) {
                        Some(_) => tenants.next().flatten(),
                        None => row
                            .room
                            .as_ref()
                            .and_then(|room| Some(room.declaration()?.tenant)),
                    },
                ),
            };
            let name = name.filter(|name| !name.trim().is_empty());
            candidates.push(Candidate { row, name, tenant });
        }
        Ok(candidates)
    }

    /// Reads candidates in the order of their slots until the page is full, and sorts it by name.
    #[crate::boxed]
    async fn search(&self, search: &Search<'_>) -> Result<Page<Candidate>, Report> {
        let Selection {
            tenant,
            mut after,
            limit,
        } = search.selection;
        let with_founders = tenant.is_some() || search.viewer.is_none();
        let mut items: Vec<Candidate> = Vec::new();
        let mut read = 0;
        while items.len() <= limit && read < CANDIDATES_MAX && after.slot.0 < SLOT_COUNT {
            // While every candidate has matched, one more than the page shows whether another follows.
            let batch = if read == items.len() {
                BATCH.min(limit + 1 - read)
            } else {
                BATCH
            };
            let (rows, until) = self
                .runtime
                .databases
                .named_in_range(search.source, after, batch)
                .await?;
            read += rows.len();
            after = rows.get(batch - 1).map_or(start_of(until), |last| last.position);
            let mut found = self.candidates(rows, with_founders).await?;
            found.retain(|candidate| search.matches(candidate));
            items.extend(match search.viewer {
                Some((viewer, Bearer::Person)) => self.people_for(viewer, found).await?,
                Some((viewer, Bearer::Room)) => self.rooms_for(viewer, found).await?,
                None => found,
            });
        }
        let mut next = (after.slot.0 < SLOT_COUNT).then_some(after);
        if items.len() > limit {
            items.truncate(limit);
            next = items.last().map(|last| last.row.position);
        }
        items.sort_by_cached_key(|item| item.name.as_deref().map(name_search::folded));
        Ok(Page { items, next })
    }

    /// Omits the viewer, unlisted, deactivated and banned people, and those with a block in either direction.
    async fn people_for(
        &self,
        viewer: &AccountId,
        mut people: Vec<Candidate>,
    ) -> Result<Vec<Candidate>, Report> {
        people.retain(|person| {
            let account = person.row.account.as_ref();
            account.is_some_and(|account| {
                account.id != *viewer
                    && !profile::is_unlisted(&account.profile)
                    && !attested(account).is_deactivated
            })
        });
        let databases = &self.runtime.databases;
        let ids = account_ids(&people);
        let (relations, ban_ends) =
            try_join(databases.relations_with(viewer, &ids), databases.block_ends(&ids)).await?;
        let mut shown = Vec::new();
        for (index, person) in people.into_iter().enumerate() {
            let side = Side::of(viewer, &ids[index]);
            let both = [side, side.other()].map(|side| relations[index].get(side));
            if !both.contains(&Relation::Blocked) && ban_ends[index] <= clock::wall_ms() {
                shown.push(person);
            }
        }
        Ok(shown)
    }

    /// Omits closed rooms, and those that have banned the viewer.
    async fn rooms_for(&self, viewer: &AccountId, rooms: Vec<Candidate>) -> Result<Vec<Candidate>, Report> {
        let mut open = Vec::new();
        let mut asked = Vec::new();
        for candidate in rooms {
            if let Some(room) = &candidate.row.room
                && !room.settings.closed
            {
                asked.push((placement::room_conversation(&room.id), viewer.clone()));
                open.push(candidate);
            }
        }
        let standings = self.runtime.databases.standings_of(asked).await?;
        let shown = open
            .into_iter()
            .zip(standings)
            .filter(|(_, standing)| !standing.is_banned());
        Ok(shown.map(|(room, _)| room).collect())
    }
}
