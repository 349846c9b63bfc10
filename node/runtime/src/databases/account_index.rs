//! Reads and completes the [account index](tim_store::account_index) across all ranges.
//!
//! Every query passes a fence and follows the order of slots, so a repartition neither hides nor repeats a
//! row.

use super::Databases;
use super::forward::forward;
use std::collections::BTreeSet;
use tim_catalogue::Report;
use tim_core::id::{AccountId, ConversationId, Slot};
use tim_core::placement::SLOT_COUNT;
use tim_core::tenant::Tenant;
use tim_store::account_index::names::{self, NameScan, Named, Source, Term};
use tim_store::account_index::{self, Filter, Indexed, Kind};
use tim_store::{AccountPosition, Listed, block};

const END: Slot = Slot(SLOT_COUNT);
/// The pending rows of one range that a step completes.
const PENDING_MAX: usize = 200;

forward! {
    fn indexed_in_range(filter: Filter<'_>, after: AccountPosition, limit: usize) -> (Vec<Indexed>, Slot)
        => account_index::list_in_range, read_slot(after.slot);
    fn count_in_range(kind: Kind, tenant: &Tenant, from: Slot) -> (u64, Slot)
        => account_index::count_in_range, read_slot(from);
    fn indexed_until(rewind_epoch: u64) -> Slot => account_index::indexed_until, read_slot(Slot(0));
    fn record_indexed(rewind_epoch: u64, until: Slot) -> ()
        => account_index::record_indexed, write_slot(Slot(0));
    fn index_slots(from: Slot) -> Slot => account_index::index_slots, write_slot(from);
    fn settle_indexed(settled: &[(Indexed, Option<Tenant>)]) -> ()
        => account_index::settle, write_slot(settled[0].0.position.slot);
    fn unsettle_rooms(rooms: &[ConversationId]) -> Vec<()>
        => account_index::unsettle_rooms, each(|room| &room.0[..]);
    pub fn named_in_range(source: Source<'_>, after: AccountPosition, limit: usize) -> (Vec<Named>, Slot)
        => names::list_in_range, read_slot(after.slot);
    pub fn replace_terms(subjects: &[(Named, BTreeSet<Term>)]) -> ()
        => names::replace_terms, write_slot(subjects[0].0.position.slot);
    pub fn name_scan() -> Option<NameScan> => names::scan, read_slot(Slot(0));
    pub fn replace_name_scan(expected: Option<NameScan>, scan: NameScan) -> bool
        => names::replace_scan, write_slot(Slot(0));
    pub fn block_ends(accounts: &[AccountId]) -> Vec<i64> => block::end_times, each(AccountId::as_bytes);
}

fn start_of(slot: Slot) -> AccountPosition {
    AccountPosition {
        slot,
        ..AccountPosition::default()
    }
}

impl Databases {
    /// Returns up to `limit` rows that follow `after`. Fewer mean that there are no more.
    #[crate::boxed]
    pub async fn indexed(
        &self,
        kind: Kind,
        tenant: Option<&Tenant>,
        after: AccountPosition,
        limit: usize,
    ) -> Result<Vec<Indexed>, Report> {
        let filter = tenant.map_or(Filter::All(kind), |tenant| Filter::Within(kind, tenant));
        let mut rows = Vec::new();
        let mut after = after;
        while rows.len() < limit && after.slot < END {
            let (page, until) = self.indexed_in_range(filter, after, limit - rows.len()).await?;
            rows.extend(page);
            after = start_of(until);
        }
        Ok(rows)
    }

    #[crate::boxed]
    pub async fn count_indexed(&self, kind: Kind, tenant: &Tenant) -> Result<u64, Report> {
        let mut total = 0;
        let mut from = Slot(0);
        while from < END {
            let (count, until) = self.count_in_range(kind, tenant, from).await?;
            total += count;
            from = until;
        }
        Ok(total)
    }

    /// Runs one step of the scan for older rows, unless that is complete. Returns its progress in percent.
    #[crate::boxed]
    pub async fn advance_index(&self) -> Result<u32, Report> {
        let rewind_epoch = self.rewind_epoch();
        let mut until = self.indexed_until(rewind_epoch).await?;
        if until < END {
            until = self.index_slots(until).await?;
            self.record_indexed(rewind_epoch, until).await?;
        }
        Ok(until.0 * 100 / SLOT_COUNT)
    }

    /// Completes some pending rows of each range. Returns whether that covers all that were pending at the
    /// start.
    #[crate::boxed]
    pub async fn settle_index(&self) -> Result<bool, Report> {
        let mut from = Slot(0);
        let mut is_complete = true;
        while from < END {
            let (pending, until) = self
                .indexed_in_range(Filter::Pending, start_of(from), PENDING_MAX)
                .await?;
            if !pending.is_empty() {
                let has_more = self.unsettle_rooms_of(&pending).await?;
                is_complete &= !has_more && pending.len() < PENDING_MAX;
                let tenants = self.tenants_of_rooms(&pending).await?;
                let mut settled = Vec::with_capacity(pending.len());
                for (row, tenant) in pending.into_iter().zip(tenants) {
                    // A founder that arrives from another data centre makes its rooms pending again.
                    let tenant = row.room().map(|_| tenant.unwrap_or_default());
                    settled.push((row, tenant));
                }
                self.settle_indexed(&settled).await?;
            }
            from = until;
        }
        Ok(is_complete)
    }

    /// Returns the present tenant of each row that is a declared room, or one with a founder.
    #[crate::boxed]
    pub async fn tenants_of_rooms(&self, rows: &[Indexed]) -> Result<Vec<Option<Tenant>>, Report> {
        let founder = |row: &Indexed| row.room()?.founder().cloned();
        let founders: Vec<AccountId> = rows.iter().filter_map(founder).collect();
        let mut tenants = self.account_tenants(&founders).await?.into_iter();
        Ok(rows
            .iter()
            .map(|row| match founder(row) {
                Some(_) => tenants.next()?,
                None => Some(row.room()?.declaration()?.tenant),
            })
            .collect())
    }

    /// Makes the rooms of the accounts among `rows` pending, and returns whether there are any.
    async fn unsettle_rooms_of(&self, rows: &[Indexed]) -> Result<bool, Report> {
        let mut has_rooms = false;
        for row in rows {
            let Some(account) = row.account() else { continue };
            let mut listed = self.listed(account).await?;
            listed.retain(|listed| matches!(listed.what, Listed::Room(_)));
            let rooms = Vec::from_iter(listed.iter().map(|listed| listed.conversation));
            self.unsettle_rooms(&rooms).await?;
            has_rooms |= !rooms.is_empty();
        }
        Ok(has_rooms)
    }
}
