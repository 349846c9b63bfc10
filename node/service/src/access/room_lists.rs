//! Pages of a room's members, bans and invitations.
//!
//! Pages follow the order of the stored keys. The cursor is a page's last account in that order, so it never
//! names an account that the caller may not see.

use super::AccessControl;
use super::rooms::BANNED;
use crate::error::Error;
use tim_core::conversation::Standing;
use tim_core::feature::FeatureLevel;
use tim_core::id::{AccountId, RoomId};
use tim_core::placement;
use tim_core::tenant::Tenant;

/// Older nodes page in the order of the IDs, and one caller's pages may come from any node.
const KEY_ORDER_LEVEL: FeatureLevel = FeatureLevel(8);
/// The most rows of a further read, for a page whose first one has found hidden accounts.
const ROWS_MAX: usize = 2_000;

/// Selects a list of a room's accounts.
#[derive(Debug, Clone, Copy)]
pub enum RoomList<'a> {
    /// With the suspended ones, like the next two.
    Members,
    Banned,
    Invited,
    /// The members as this one sees them.
    MembersFor(&'a AccountId),
}

#[derive(Debug)]
pub struct RoomListPage {
    /// Sorted by ID.
    pub accounts: Vec<AccountId>,
    /// The `after` of the next page.
    pub next: Option<AccountId>,
}

impl AccessControl {
    /// Returns up to `limit` accounts that follow `after`. With a `tenant`, it omits those of others.
    #[crate::boxed]
    pub async fn room_list_page(
        &self,
        room: &RoomId,
        list: RoomList<'_>,
        tenant: Option<&Tenant>,
        mut after: Option<AccountId>,
        limit: usize,
    ) -> Result<RoomListPage, Error> {
        if let RoomList::MembersFor(viewer) = list {
            self.room_listed_to(room, viewer).await?;
        } else if self.room(room).await?.is_none() {
            return Err(Error::NoSuchRoom(None));
        }
        let mut accounts = Vec::new();
        // One more than the page shows whether another follows.
        let mut rows = limit + 1;
        loop {
            let mut found = self.stored_page(room, list, after.as_ref(), rows).await?;
            after = found.get(rows - 1).cloned();
            if matches!(list, RoomList::MembersFor(_)) {
                found = self.shown_members(room, found).await?;
            }
            if let Some(tenant) = tenant {
                found = self.runtime.databases.accounts_in(tenant, found).await?;
            }
            accounts.append(&mut found);
            if after.is_none() || accounts.len() > limit {
                break;
            }
            rows = ROWS_MAX.min(2 * rows);
        }
        let mut next = None;
        if accounts.len() > limit {
            accounts.truncate(limit);
            next = accounts.last().cloned();
        }
        accounts.sort_unstable();
        Ok(RoomListPage { accounts, next })
    }

    async fn stored_page(
        &self,
        room: &RoomId,
        list: RoomList<'_>,
        after: Option<&AccountId>,
        rows: usize,
    ) -> Result<Vec<AccountId>, Error> {
        let standings: &[Standing] = match list {
            RoomList::Members | RoomList::MembersFor(_) => &[Standing::MEMBER],
            RoomList::Banned => &BANNED,
            RoomList::Invited => &[Standing::INVITED],
        };
        let databases = &self.runtime.databases;
        if databases.store().features().level() < KEY_ORDER_LEVEL {
            let mut all = databases.stored_room_accounts(room, standings).await?;
            all.retain(|account| Some(account) > after);
            all.truncate(rows);
            return Ok(all);
        }
        let conversation = placement::room_conversation(room);
        Ok(databases
            .room_accounts_after(&conversation, standings, after, rows)
            .await?)
    }
}
