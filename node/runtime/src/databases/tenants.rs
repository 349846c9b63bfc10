//! The tenants of accounts and rooms, and the filters that hide suspended relations from every reader of
//! lists.
//!
//! An account's tenant is the domain in its row, and a room's is that of its founder or its declaration. Only
//! what exists is cached, so a new account is found at once, and made-up IDs evict nothing.

use super::Databases;
use super::forward::forward;
use crate::expiring::ExpiringCache;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::Report;
use tim_core::conversation::Room;
use tim_core::id::{AccountId, ConversationId, DatabaseName, Slot};
use tim_core::placement::SLOT_COUNT;
use tim_core::tenant::Tenant;
use tim_store::{AccountPosition, Listed, ListedConversation, ScannedAccount, account};
use tokio::time::Instant;

const ACCOUNTS_MAX: u64 = 200_000;
const ROOMS_MAX: u64 = 50_000;
/// After this time one caller reads an account's tenant again, in case this node has missed its change. The
/// others go on with the cached value, and so does that caller if the database fails.
const RECHECK_AFTER: Duration = Duration::from_mins(5);
const ACCOUNT_TTL: Duration = Duration::from_hours(1);
const ROOM_TTL: Duration = Duration::from_mins(10);
/// The rooms whose founder is being read for a delivery, and the longest time for which their sessions share
/// that read.
const LOADING_MAX: u64 = 4_096;
const LOADING_TTL: Duration = Duration::from_secs(10);

/// A tenant, or `None` for an ID that never existed.
type Found = Result<Option<Tenant>, Report>;

/// What the tenant of a conversation's other side follows from.
#[derive(Debug, Clone)]
enum Owner {
    /// A room's founder, or the peer of a direct conversation.
    Account(AccountId),
    /// The room is declared.
    Tenant(Tenant),
}

impl Owner {
    fn of(room: &Room) -> Option<Self> {
        match room.declaration() {
            Some(declaration) => Some(Self::Tenant(declaration.tenant)),
            None => room.founder().cloned().map(Self::Account),
        }
    }
}

#[derive(Debug)]
pub(super) struct Tenants {
    is_enabled: bool,
    /// With the time of the next check.
    accounts: ExpiringCache<AccountId, (Tenant, Instant)>,
    /// A founder hands a room over only within its tenant, so a former one will do.
    owners: ExpiringCache<ConversationId, Owner>,
    loading: ExpiringCache<ConversationId, Arc<tokio::sync::Mutex<()>>>,
}

impl Tenants {
    pub(super) fn new(is_enabled: bool) -> Self {
        Self {
            is_enabled,
            accounts: ExpiringCache::new(ACCOUNTS_MAX, ACCOUNT_TTL),
            owners: ExpiringCache::new(ROOMS_MAX, ROOM_TTL),
            loading: ExpiringCache::new(LOADING_MAX, LOADING_TTL),
        }
    }

    fn insert(&self, account: &AccountId, tenant: &Tenant) {
        if self.is_enabled {
            let value = (tenant.clone(), Instant::now() + RECHECK_AFTER);
            self.accounts.insert(account.clone(), value);
        }
    }

    /// Returns a cached tenant, and whether this caller must check it.
    fn take_turn(&self, account: &AccountId) -> Option<(Tenant, bool)> {
        let (tenant, due) = self.accounts.get(account)?;
        let is_due = due <= Instant::now();
        if is_due {
            self.insert(account, &tenant);
        }
        Some((tenant, is_due))
    }
}

/// Returns whether a relation is in force. An account that has not arrived from another data centre yet is no
/// foreigner. A room without a founder may have foreign members.
fn is_active(own: Option<&Tenant>, what: &Listed, other: Option<&Tenant>) -> bool {
    match (own, other) {
        (Some(own), Some(other)) => own == other,
        _ => matches!(what, Listed::Direct(_)),
    }
}

forward! {
    pub fn account_tenants(accounts: &[AccountId]) -> Vec<Option<Tenant>>
        => account::tenants, each(AccountId::as_bytes);
}

impl Databases {
    /// Applies `tenants.enabled`.
    #[must_use]
    pub fn with_tenants(mut self, is_enabled: bool) -> Self {
        self.tenants = Tenants::new(is_enabled);
        self
    }

    pub(super) fn has_tenants(&self) -> bool {
        self.tenants.is_enabled
    }

    /// Returns an account's tenant if that needs no read.
    pub(crate) fn cached_tenant(&self, account: &AccountId) -> Option<Tenant> {
        let (tenant, due) = self.tenants.accounts.get(account)?;
        (Instant::now() < due).then_some(tenant)
    }

    /// Returns a room's tenant if that needs no read.
    pub(crate) fn cached_room_tenant(&self, room: &ConversationId) -> Option<Tenant> {
        match self.tenants.owners.get(room)? {
            Owner::Account(founder) => self.cached_tenant(&founder),
            Owner::Tenant(tenant) => Some(tenant),
        }
    }

    pub(crate) fn evict_tenant(&self, account: &AccountId) {
        self.tenants.accounts.invalidate(account);
    }

    /// Returns the tenant in an account's row, even with tenants off.
    #[crate::boxed]
    pub async fn recorded_tenant(&self, account: &AccountId) -> Result<Option<Tenant>, Report> {
        if let Some(tenant) = self.cached_tenant(account) {
            return Ok(Some(tenant));
        }
        let mut found = self.find_tenants(std::slice::from_ref(account)).await;
        found.remove(account).unwrap_or(Ok(None))
    }

    /// [`Self::recorded_tenant`] without the cache.
    #[crate::boxed]
    pub async fn current_tenant(&self, account: &AccountId) -> Result<Option<Tenant>, Report> {
        Ok(self
            .read_tenants(std::slice::from_ref(account))
            .await?
            .pop()
            .flatten())
    }

    /// Returns a room's tenant, even with tenants off.
    #[crate::boxed]
    pub async fn recorded_room_tenant(&self, room: &ConversationId) -> Result<Option<Tenant>, Report> {
        match self.owner(room).await? {
            Some(Owner::Account(founder)) => self.recorded_tenant(&founder).await,
            Some(Owner::Tenant(tenant)) => Ok(Some(tenant)),
            None => Ok(None),
        }
    }

    /// [`Self::recorded_room_tenant`] for the sessions of a room's members, which all ask at once and share
    /// one read.
    pub(crate) async fn shared_room_tenant(&self, room: &ConversationId) -> Found {
        let loading = self.tenants.loading.get_with(*room, Arc::default);
        let _turn = loading.lock().await;
        self.recorded_room_tenant(room).await
    }

    /// Returns whether an account belongs to a tenant. Only a positive result comes from the cache, so that a
    /// foreign account costs the same read as a missing one.
    #[crate::boxed]
    pub async fn is_account_in(&self, tenant: &Tenant, account: &AccountId) -> Result<bool, Report> {
        let found = match self.tenants.accounts.get(account) {
            Some((cached, due)) if cached == *tenant && Instant::now() < due => return Ok(true),
            Some((cached, _)) if cached == *tenant => self.recorded_tenant(account).await?,
            _ => self.current_tenant(account).await?,
        };
        Ok(found.as_ref() == Some(tenant))
    }

    /// [`Self::is_account_in`] for a room.
    #[crate::boxed]
    pub async fn is_room_in(&self, tenant: &Tenant, room: &ConversationId) -> Result<bool, Report> {
        match self.owner(room).await? {
            Some(Owner::Account(founder)) => self.is_account_in(tenant, &founder).await,
            Some(Owner::Tenant(own)) => Ok(own == *tenant),
            None => Ok(false),
        }
    }

    /// Keeps the accounts that belong to a tenant, in order.
    #[crate::boxed]
    pub async fn accounts_in(
        &self,
        tenant: &Tenant,
        accounts: Vec<AccountId>,
    ) -> Result<Vec<AccountId>, Report> {
        self.retain(accounts, &|found: Option<&Tenant>| found == Some(tenant))
            .await
    }

    /// Returns the first `count` of [`Self::accounts_in`], without looking up all the others.
    #[crate::boxed]
    pub async fn first_accounts_in(
        &self,
        tenant: &Tenant,
        mut accounts: &[AccountId],
        count: usize,
    ) -> Result<Vec<AccountId>, Report> {
        let mut found = Vec::new();
        let mut batch_size = count;
        while found.len() < count && !accounts.is_empty() {
            let (batch, rest) = accounts.split_at(batch_size.min(accounts.len()));
            found.extend(self.accounts_in(tenant, batch.to_vec()).await?);
            accounts = rest;
            // Most of the list may belong to other tenants.
            batch_size = batch_size.saturating_mul(2);
        }
        found.truncate(count);
        Ok(found)
    }

    /// Keeps the accounts that are not suspended in a room, in order.
    #[crate::boxed]
    pub async fn active_in_room(
        &self,
        room: &ConversationId,
        accounts: Vec<AccountId>,
    ) -> Result<Vec<AccountId>, Report> {
        if !self.has_tenants() || accounts.is_empty() {
            return Ok(accounts);
        }
        let Some(tenant) = self.recorded_room_tenant(room).await? else {
            return Ok(Vec::new());
        };
        let is_active = |found: Option<&Tenant>| found.is_none_or(|found| *found == tenant);
        self.retain(accounts, &is_active).await
    }

    /// Keeps the conversations of an account's list that are not suspended, in order.
    #[crate::boxed]
    pub async fn active_in_list(
        &self,
        account: &AccountId,
        listed: Vec<ListedConversation>,
    ) -> Result<Vec<ListedConversation>, Report> {
        if !self.has_tenants() {
            return Ok(listed);
        }
        let entries: Vec<_> = listed.iter().map(|one| (account, one)).collect();
        let active = self.are_active(&entries).await;
        let mut kept = Vec::with_capacity(listed.len());
        for (one, is_active) in listed.into_iter().zip(active) {
            kept.extend(is_active?.then_some(one));
        }
        Ok(kept)
    }

    /// Returns whether each entry of an account's list is in force. A database's outage fails only the
    /// entries that depend on it.
    #[crate::boxed]
    pub async fn are_active(
        &self,
        entries: &[(&AccountId, &ListedConversation)],
    ) -> Vec<Result<bool, Report>> {
        let tenants = self.tenants_of_entries(entries).await;
        let mut active = Vec::with_capacity(entries.len());
        for ((_, listed), found) in entries.iter().zip(tenants) {
            active.push(found.map(|(own, other)| is_active(own.as_ref(), &listed.what, other.as_ref())));
        }
        active
    }

    /// Returns the recorded tenants of the owner and of the peer or room, for each entry of an account's
    /// list.
    #[crate::boxed]
    pub async fn tenants_of_entries(
        &self,
        entries: &[(&AccountId, &ListedConversation)],
    ) -> Vec<Result<(Option<Tenant>, Option<Tenant>), Report>> {
        let mut rooms = Vec::new();
        for (_, listed) in entries {
            rooms.extend(matches!(listed.what, Listed::Room(_)).then_some(listed.conversation));
        }
        let owners = self.find_owners(&rooms).await;
        let mut accounts = Vec::new();
        let mut others = Vec::with_capacity(entries.len());
        for &(owner, listed) in entries {
            let other = match &listed.what {
                Listed::Direct(peer) => Ok(Some(Owner::Account(peer.clone()))),
                Listed::Room(_) => owners.get(&listed.conversation).cloned().unwrap_or(Ok(None)),
            };
            accounts.push(owner.clone());
            if let Ok(Some(Owner::Account(account))) = &other {
                accounts.push(account.clone());
            }
            others.push(other);
        }
        let tenants = self.find_tenants(&accounts).await;
        let tenant_of = |account: &AccountId| tenants.get(account).cloned().unwrap_or(Ok(None));
        let mut found = Vec::with_capacity(entries.len());
        for (&(owner, _), other) in entries.iter().zip(others) {
            let other = other.and_then(|other| match other {
                Some(Owner::Account(account)) => tenant_of(&account),
                Some(Owner::Tenant(tenant)) => Ok(Some(tenant)),
                None => Ok(None),
            });
            found.push(tenant_of(owner).and_then(|own| other.map(|other| (own, other))));
        }
        found
    }

    /// Returns up to `limit` account rows that follow `after`. Fewer mean that there are no more.
    #[crate::boxed]
    pub async fn scan_accounts(
        &self,
        after: AccountPosition,
        limit: usize,
    ) -> Result<Vec<ScannedAccount>, Report> {
        let mut scanned = Vec::new();
        let mut after = after;
        while scanned.len() < limit && after.slot < Slot(SLOT_COUNT) {
            let until = self.map().end_of(after.slot);
            let left = limit - scanned.len();
            let page = self.at_slot(after.slot, false, move |database, epoch| async move {
                account::scan(&database, epoch, after, until, left).await
            });
            scanned.extend(page.await?);
            after = AccountPosition {
                slot: until,
                ..AccountPosition::default()
            };
        }
        Ok(scanned)
    }

    #[crate::boxed]
    async fn retain(
        &self,
        accounts: Vec<AccountId>,
        keep: &(dyn Fn(Option<&Tenant>) -> bool + Send + Sync),
    ) -> Result<Vec<AccountId>, Report> {
        if !self.has_tenants() {
            return Ok(accounts);
        }
        let tenants = self.find_tenants(&accounts).await;
        let mut kept = Vec::new();
        for account in accounts {
            let found = tenants.get(&account).cloned().unwrap_or(Ok(None))?;
            kept.extend(keep(found.as_ref()).then_some(account));
        }
        Ok(kept)
    }

    /// Returns the error of a database that is known to be down, so that no read waits for it.
    fn outage(&self, name: &DatabaseName) -> Option<Report> {
        let is_down = self.health.refuses_reads(name, crate::clock::now());
        is_down.then(|| self.error_at(name)).flatten()
    }

    #[crate::boxed]
    async fn read_tenants(&self, accounts: &[AccountId]) -> Result<Vec<Option<Tenant>>, Report> {
        let found = self.account_tenants(accounts).await?;
        for (account, tenant) in accounts.iter().zip(&found) {
            match tenant {
                Some(tenant) => self.tenants.insert(account, tenant),
                None => self.evict_tenant(account),
            }
        }
        Ok(found)
    }

    #[crate::boxed]
    async fn find_tenants(&self, accounts: &[AccountId]) -> HashMap<AccountId, Found> {
        let mut found: HashMap<AccountId, Found> = HashMap::new();
        let mut unread: BTreeMap<DatabaseName, Vec<AccountId>> = BTreeMap::new();
        for account in accounts {
            if found.contains_key(account) {
                continue;
            }
            let (tenant, is_due) = self.tenants.take_turn(account).unzip();
            if is_due != Some(false) {
                let (name, _) = self.place(account.as_bytes());
                unread.entry(name).or_default().push(account.clone());
            }
            found.insert(account.clone(), Ok(tenant));
        }
        for (name, accounts) in unread {
            let read = match self.outage(&name) {
                Some(report) => Err(report),
                None => self.read_tenants(&accounts).await,
            };
            match read {
                Ok(tenants) => found.extend(accounts.into_iter().zip(tenants.into_iter().map(Ok))),
                Err(report) => {
                    for account in accounts {
                        if !matches!(found.get(&account), Some(Ok(Some(_)))) {
                            found.insert(account, Err(report.clone()));
                        }
                    }
                }
            }
        }
        found
    }

    async fn owner(&self, room: &ConversationId) -> Result<Option<Owner>, Report> {
        if let Some(owner) = self.tenants.owners.get(room) {
            return Ok(Some(owner));
        }
        let mut found = self.find_owners(std::slice::from_ref(room)).await;
        found.remove(room).unwrap_or(Ok(None))
    }

    /// A room whose founder was deleted without a successor has none.
    #[crate::boxed]
    async fn find_owners(
        &self,
        rooms: &[ConversationId],
    ) -> HashMap<ConversationId, Result<Option<Owner>, Report>> {
        let mut found: HashMap<ConversationId, Result<Option<Owner>, Report>> = HashMap::new();
        let mut unread: BTreeMap<DatabaseName, Vec<ConversationId>> = BTreeMap::new();
        for room in rooms {
            let owner = self.tenants.owners.get(room);
            let is_cached = owner.is_some();
            if found.insert(*room, Ok(owner)).is_none() && !is_cached {
                unread.entry(self.place(&room.0).0).or_default().push(*room);
            }
        }
        for (name, rooms) in unread {
            let read = match self.outage(&name) {
                Some(report) => Err(report),
                None => self.conversation_states(&rooms).await,
            };
            for (index, room) in rooms.into_iter().enumerate() {
                let owner = match &read {
                    Ok(states) => Ok(states[index].room.as_deref().and_then(Owner::of)),
                    Err(report) => Err(report.clone()),
                };
                if let (Ok(Some(owner)), true) = (&owner, self.has_tenants()) {
                    self.tenants.owners.insert(room, owner.clone());
                }
                found.insert(room, owner);
            }
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tim_core::id::RoomId;

    #[test]
    fn unknown_peer_is_active_and_room_without_founder_is_not() {
        let shop = Tenant::new("shop");
        let bank = Tenant::new("bank");
        let peer = Listed::Direct(AccountId::new("peer").unwrap());
        let room = Listed::Room(RoomId::new("room").unwrap());
        for what in [&peer, &room] {
            assert!(is_active(Some(&shop), what, Some(&shop)));
            assert!(!is_active(Some(&shop), what, Some(&bank)));
            assert!(!is_active(Some(&shop), what, Some(&Tenant::default())));
        }
        assert!(is_active(Some(&shop), &peer, None));
        assert!(!is_active(Some(&shop), &room, None));
    }

    #[tokio::test(start_paused = true)]
    async fn one_caller_rechecks_a_cached_tenant() {
        let tenants = Tenants::new(true);
        let shop = Tenant::new("shop");
        let account = AccountId::new("alice").unwrap();
        assert_eq!(tenants.take_turn(&account), None);
        tenants.insert(&account, &shop);
        assert_eq!(tenants.take_turn(&account), Some((shop.clone(), false)));
        tokio::time::advance(RECHECK_AFTER).await;
        assert_eq!(tenants.take_turn(&account), Some((shop.clone(), true)));
        assert_eq!(tenants.take_turn(&account), Some((shop, false)));
    }
}
