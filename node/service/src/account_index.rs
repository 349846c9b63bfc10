//! Lists accounts, bots and rooms for administrators, from the [store's index](tim_store::account_index), and
//! searches them by name.

mod erasure;
mod indexing;
mod name_index;
mod search;

pub(crate) use search::Candidate;

use crate::access::AccessControl;
use crate::accounts::Accounts;
use crate::error::Error;
use crate::limits::KeyedLimiter;
use futures::future::{join, join_all};
use std::sync::Arc;
use tim_core::conversation::Room;
use tim_core::id::AccountId;
use tim_core::tenant::Tenant;
use tim_node_runtime::{Runtime, clock};
use tim_store::account_index::{Indexed, Kind, Subject, names};
use tim_store::{Account, AccountPosition, AccountRow};
use tokio::sync::Notify;

#[derive(Debug)]
pub struct AccountIndex {
    runtime: Arc<Runtime>,
    accounts: Arc<Accounts>,
    access: Arc<AccessControl>,
    /// Notified when a request has left the index incomplete.
    wanted: Notify,
    search_rates: KeyedLimiter<AccountId>,
}

/// A page of a list.
#[derive(Debug, Clone, Copy)]
pub struct Selection<'a> {
    /// `None` selects all tenants.
    pub tenant: Option<&'a Tenant>,
    pub after: AccountPosition,
    pub limit: usize,
}

/// It may be short although `next` is set.
#[derive(Debug)]
pub struct Page<T> {
    pub items: Vec<T>,
    pub next: Option<AccountPosition>,
}

#[derive(Debug)]
pub struct ListedAccount {
    pub position: AccountPosition,
    pub account: Account,
    pub blocked_until_ms: Option<i64>,
}

#[derive(Debug)]
pub struct ListedRoom {
    pub position: AccountPosition,
    pub room: Room,
    /// `None` if its founder has no account here.
    pub tenant: Option<Tenant>,
}

impl AccountIndex {
    pub(crate) fn new(runtime: &Arc<Runtime>, accounts: &Arc<Accounts>, access: &Arc<AccessControl>) -> Self {
        if runtime.config.has_name_index() {
            names::flag_changes(runtime.databases.store());
        }
        Self {
            runtime: Arc::clone(runtime),
            accounts: Arc::clone(accounts),
            access: Arc::clone(access),
            wanted: Notify::new(),
            search_rates: KeyedLimiter::default(),
        }
    }

    /// Lists people or bots. An account's own row decides its tenant, whatever the index says.
    #[crate::boxed]
    pub async fn accounts(&self, kind: Kind, selection: Selection<'_>) -> Result<Page<ListedAccount>, Error> {
        let Page {
            items: mut rows,
            next,
        } = self.rows(kind, selection).await?;
        let databases = &self.runtime.databases;
        rows.retain(|row| row.account().is_some());
        let ids: Vec<AccountId> = rows.iter().filter_map(Indexed::account).cloned().collect();
        let (found, ends) = join(databases.find_accounts(&ids), databases.block_ends(&ids)).await;
        let mut items = Vec::new();
        for ((row, found), until_ms) in rows.iter().zip(found?).zip(ends?) {
            if let AccountRow::There(account) = found
                && selection
                    .tenant
                    .is_none_or(|tenant| tenant.as_str() == account.domain.as_deref().unwrap_or_default())
            {
                items.push(ListedAccount {
                    position: row.position,
                    account,
                    blocked_until_ms: (until_ms > clock::wall_ms()).then_some(until_ms),
                });
            }
        }
        Ok(Page { items, next })
    }

    /// Lists rooms. The founder's own row decides a room's tenant.
    #[crate::boxed]
    pub async fn rooms(&self, selection: Selection<'_>) -> Result<Page<ListedRoom>, Error> {
        let Page { items: rows, next } = self.rows(Kind::Rooms, selection).await?;
        let tenants = self.runtime.databases.tenants_of_rooms(&rows).await?;
        let mut items = Vec::new();
        for (row, tenant) in rows.into_iter().zip(tenants) {
            if let Some(Subject::Room(room)) = row.subject
                && (selection.tenant.is_none() || selection.tenant == tenant.as_ref())
            {
                items.push(ListedRoom {
                    position: row.position,
                    room: *room,
                    tenant,
                });
            }
        }
        Ok(Page { items, next })
    }

    /// Counts a tenant's rows of each kind. Unlike a page, it costs in proportion to the result.
    #[crate::boxed]
    pub async fn count(&self, kinds: [Kind; 4], tenant: &Tenant) -> Result<[u64; 4], Error> {
        self.require_index(kinds.contains(&Kind::Rooms)).await?;
        let found = join_all(kinds.map(|kind| self.runtime.databases.count_indexed(kind, tenant))).await;
        let mut counts = [0; 4];
        for (count, found) in counts.iter_mut().zip(found) {
            *count = found?;
        }
        Ok(counts)
    }

    async fn rows(&self, kind: Kind, selection: Selection<'_>) -> Result<Page<Indexed>, Error> {
        let Selection { tenant, after, limit } = selection;
        self.require_index(kind == Kind::Rooms && tenant.is_some())
            .await?;
        let mut items = self
            .runtime
            .databases
            .indexed(kind, tenant, after, limit + 1)
            .await?;
        let has_more = items.len() > limit;
        items.truncate(limit);
        let next = items.last().filter(|_| has_more).map(|last| last.position);
        Ok(Page { items, next })
    }
}
