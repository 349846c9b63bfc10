//! Keeps the index in step with accounts and rooms.

use tim_core::border::account::profile::display_name;
use tim_core::id::{AccountId, ConversationId, Epoch};
use tim_core::placement;
use tim_core::tenant::Tenant;

use super::{Indexed, Kind};
use crate::account::{ADDRESS_CREDENTIAL, Account, BOT_CREDENTIAL};
use crate::admit::Admitted;
use crate::entity::{self, ACCOUNT_INDEX};
use crate::error::StoreError;
use crate::fence::Access;
use crate::sql::index_row::{IndexRow, VERSION_STEP};
use crate::store::Database;
use crate::transaction::Transaction;

/// An address is not listed, because the account that owns it is.
fn kind_of(password_hash: &str) -> Option<Kind> {
    match password_hash {
        ADDRESS_CREDENTIAL => None,
        BOT_CREDENTIAL => Some(Kind::Bots),
        _ => Some(Kind::People),
    }
}

impl Database {
    pub(crate) fn index_row(
        &self,
        id: &AccountId,
        kind: Kind,
        domain: Option<&str>,
        version: i64,
    ) -> IndexRow {
        IndexRow {
            slot: placement::slot(id.as_bytes()),
            subject: self.keys().account(id),
            kind: kind as i16,
            tenant: self.keys().tenant_list(kind as u8, domain.unwrap_or_default()),
            is_pending: false,
            version: version.saturating_mul(VERSION_STEP),
        }
    }

    pub(crate) fn index_row_of(&self, account: &Account, version: i64) -> Option<IndexRow> {
        let kind = kind_of(&account.password_hash)?;
        Some(self.index_row(&account.id, kind, account.domain.as_deref(), version))
    }

    /// Completes pending rows of one range, each room with its tenant. A row that has changed since it was read stays pending.
    pub async fn settle_indexed(
        &self,
        epoch: Epoch,
        settled: &[(Indexed, Option<Tenant>)],
    ) -> Result<(), StoreError> {
        let settle = |(indexed, tenant): &(Indexed, Option<Tenant>)| IndexRow {
            tenant: tenant.as_ref().map_or(indexed.row.tenant, |tenant| {
                self.keys().tenant_list(Kind::Rooms as u8, tenant.as_str())
            }),
            is_pending: false,
            version: indexed.row.version + 1,
            ..indexed.row
        };
        let rows = &Vec::from_iter(settled.iter().map(settle));
        let slots = &Vec::from_iter(rows.iter().map(|row| row.slot));
        self.transact(Access::Write, async |transaction| {
            transaction.admit_all(slots, epoch, Access::Write).await?;
            transaction.write_index(rows).await
        })
        .await
    }

    /// Makes rooms pending, because their founder may have another tenant.
    pub async fn unsettle_rooms(
        &self,
        rooms: &[(ConversationId, Epoch)],
    ) -> Result<Vec<Admitted<()>>, StoreError> {
        self.transact(Access::Write, async |transaction| {
            transaction.unsettle_rooms(rooms).await
        })
        .await
    }
}

impl Transaction {
    /// Keeps stored rows with the same or a higher version.
    pub(crate) async fn write_index(&mut self, rows: &[IndexRow]) -> Result<(), StoreError> {
        let encoded = rows.iter().map(IndexRow::encode).collect();
        self.upsert(encoded).await?;
        self.flag_names(rows).await
    }

    /// Writes the rows of accounts and rooms that this transaction has written.
    ///
    /// Each replaces the stored row whatever its version, because an older node leaves that behind when it frees an ID.
    #[tim_macros::boxed]
    pub(crate) async fn index_subjects(&mut self, subjects: Vec<IndexRow>) -> Result<(), StoreError> {
        let mut rows = subjects;
        let keys = Vec::from_iter(rows.iter().map(IndexRow::key));
        let stored = self.lock_all::<entity::AccountIndex>(&keys).await?;
        for row in &mut rows {
            let Some(stored) = stored.get(&row.key()).map(IndexRow::decode) else {
                continue;
            };
            let is_new = row.version <= VERSION_STEP;
            if row.keeps_tenant() && !is_new {
                row.tenant = stored.tenant;
            }
            row.version = row
                .version
                .max((stored.version / VERSION_STEP + 1).saturating_mul(VERSION_STEP));
        }
        self.write_index(&rows).await
    }

    /// Follows a change to an account, or its arrival from another data centre, where it may have founded rooms.
    pub(crate) async fn index_change(
        &mut self,
        before: Option<&Account>,
        after: &Account,
        version: i64,
    ) -> Result<(), StoreError> {
        let row = self.database.index_row_of(after, version);
        let previous = before.and_then(|before| self.database.index_row_of(before, version));
        let Some(mut row) = row.filter(|row| Some(*row) != previous) else {
            return match before {
                Some(before) => self.index_renaming(&before.profile, after).await,
                None => Ok(()),
            };
        };
        row.is_pending = before.is_some() || after.domain.is_some();
        self.index_subjects(vec![row]).await
    }

    /// Flags an account for the name index if its display name differs from that in its `former` profile.
    #[tim_macros::boxed]
    pub(crate) async fn index_renaming(
        &mut self,
        former: &[u8],
        account: &Account,
    ) -> Result<(), StoreError> {
        if !self.database.flags_names() || display_name(former) == display_name(&account.profile) {
            return Ok(());
        }
        let key = (
            placement::slot(account.id.as_bytes()),
            self.database.keys().account(&account.id),
        );
        // Without a row, the scan that adds it also flags it.
        let Some(stored) = self.lock::<entity::AccountIndex>(key).await? else {
            return Ok(());
        };
        let mut row = IndexRow::decode(&stored);
        row.version += 1;
        self.write_index(&[row]).await
    }

    /// Deletes a row, given the values of its key. A repeated deletion must not unlist the ID's next owner.
    pub(crate) async fn delete_indexed(&self, key: Vec<sea_orm::Value>) -> Result<(), StoreError> {
        let text = &format!(
            "DELETE FROM tim_directory WHERE slot = ? AND subject = ? AND kind NOT IN ({}, {})",
            Kind::People as i16,
            Kind::Bots as i16
        );
        self.run(ACCOUNT_INDEX.delete(), text, key.clone()).await?;
        self.delete_terms(key).await
    }

    async fn unsettle_rooms(
        &mut self,
        rooms: &[(ConversationId, Epoch)],
    ) -> Result<Vec<Admitted<()>>, StoreError> {
        let uses = Vec::from_iter(
            rooms
                .iter()
                .map(|(room, epoch)| (placement::slot(&room.0), *epoch)),
        );
        let (admitted, mut keys) = (self.admit(&uses, Access::Write).await?, Vec::new());
        for ((room, _), admitted) in rooms.iter().zip(&admitted) {
            let (slot, key) = (placement::slot(&room.0), self.database.keys().conversation(room));
            keys.extend(admitted.is_ok().then_some((slot, key)));
        }
        let stored = self.lock_all::<entity::AccountIndex>(&keys).await?;
        let mut rows = Vec::from_iter(stored.values().map(IndexRow::decode));
        for row in &mut rows {
            // It outranks a concurrent settlement, which may have read the former tenant.
            row.is_pending = true;
            row.version += 2;
        }
        self.write_index(&rows).await?;
        Ok(admitted)
    }
}
