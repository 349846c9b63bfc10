//! Keeps the index in step with accounts and rooms.

use tim_core::border::account::profile::{Attested, display_name};
use tim_core::id::{AccountId, ConversationId, Epoch};
use tim_core::placement;
use tim_core::tenant::Tenant;

use super::{Indexed, names};
use crate::sql::admit::Admitted;
use crate::sql::entity::{self, ACCOUNT_INDEX};
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::index_row::{IndexRow, Kind, VERSION_STEP};
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;
use crate::tables::account_row::{ADDRESS_CREDENTIAL, Account, BOT_CREDENTIAL};

/// An address is not listed, because the account that owns it is.
fn kind_of(password_hash: &str) -> Option<Kind> {
    match password_hash {
        ADDRESS_CREDENTIAL => None,
        BOT_CREDENTIAL => Some(Kind::Bots),
        _ => Some(Kind::People),
    }
}

pub(crate) fn row(
    database: &Database,
    id: &AccountId,
    kind: Kind,
    domain: Option<&str>,
    version: i64,
) -> IndexRow {
    IndexRow {
        slot: placement::slot(id.as_bytes()),
        subject: database.keys().account(id),
        kind: kind as i16,
        tenant: database
            .keys()
            .tenant_list(kind as u8, domain.unwrap_or_default()),
        is_pending: false,
        version: version.saturating_mul(VERSION_STEP),
    }
}

pub(crate) fn row_of(database: &Database, account: &Account, version: i64) -> Option<IndexRow> {
    let kind = kind_of(&account.password_hash)?;
    Some(row(
        database,
        &account.id,
        kind,
        account.domain.as_deref(),
        version,
    ))
}

/// Completes pending rows of one range, each room with its tenant. A row that has changed since it was read
/// stays pending.
pub async fn settle(
    database: &Database,
    epoch: Epoch,
    settled: &[(Indexed, Option<Tenant>)],
) -> Result<(), StoreError> {
    let settle = |(indexed, tenant): &(Indexed, Option<Tenant>)| IndexRow {
        tenant: tenant.as_ref().map_or(indexed.row.tenant, |tenant| {
            database.keys().tenant_list(Kind::Rooms as u8, tenant.as_str())
        }),
        is_pending: false,
        version: indexed.row.version + 1,
        ..indexed.row
    };
    let rows = &Vec::from_iter(settled.iter().map(settle));
    let slots = &Vec::from_iter(rows.iter().map(|row| row.slot));
    database
        .transact(Access::Write, async |transaction| {
            transaction.admit_all(slots, epoch, Access::Write).await?;
            write(transaction, rows).await
        })
        .await
}

/// Makes rooms pending, because their founder may have another tenant.
pub async fn unsettle_rooms(
    database: &Database,
    rooms: &[(ConversationId, Epoch)],
) -> Result<Vec<Admitted<()>>, StoreError> {
    database
        .transact(Access::Write, async |transaction| {
            unsettle_rooms_in(transaction, rooms).await
        })
        .await
}

/// Keeps stored rows with the same or a higher version.
pub(crate) async fn write(transaction: &mut Transaction, rows: &[IndexRow]) -> Result<(), StoreError> {
    let encoded = rows.iter().map(IndexRow::encode).collect();
    transaction.upsert(encoded).await?;
    names::flag(transaction, rows).await
}

/// Writes the rows of accounts and rooms that this transaction has written.
///
/// Each replaces the stored row whatever its version, because an older node leaves that behind when it frees
/// an ID.
#[tim_macros::boxed]
pub(crate) async fn write_subjects(
    transaction: &mut Transaction,
    subjects: Vec<IndexRow>,
) -> Result<(), StoreError> {
    let mut rows = subjects;
    let keys = Vec::from_iter(rows.iter().map(IndexRow::key));
    let stored = transaction.lock_all::<entity::AccountIndex>(&keys).await?;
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
    write(transaction, &rows).await
}

/// Follows a change to an account, or its arrival from another data centre, where it may have founded rooms.
pub(crate) async fn note_change(
    transaction: &mut Transaction,
    before: Option<&Account>,
    after: &Account,
    version: i64,
) -> Result<(), StoreError> {
    let row = row_of(&transaction.database, after, version);
    let previous = before.and_then(|before| row_of(&transaction.database, before, version));
    let Some(mut row) = row.filter(|row| Some(*row) != previous) else {
        return match before {
            Some(before) => note_renaming(transaction, &before.profile, after).await,
            None => Ok(()),
        };
    };
    row.is_pending = before.is_some() || after.domain.is_some();
    write_subjects(transaction, vec![row]).await
}

/// Flags an account for the name index if its display name differs from that in its `former` profile.
#[tim_macros::boxed]
pub(crate) async fn note_renaming(
    transaction: &mut Transaction,
    former: &[u8],
    account: &Account,
) -> Result<(), StoreError> {
    let searched = |profile: &[u8]| (display_name(profile), Attested::of(profile).handle);
    if !names::flags_changes(&transaction.database) || searched(former) == searched(&account.profile) {
        return Ok(());
    }
    let key = (
        placement::slot(account.id.as_bytes()),
        transaction.database.keys().account(&account.id),
    );
    // Without a row, the scan that adds it also flags it.
    let Some(stored) = transaction.lock::<entity::AccountIndex>(key).await? else {
        return Ok(());
    };
    let mut row = IndexRow::decode(&stored);
    row.version += 1;
    write(transaction, &[row]).await
}

/// Deletes a row, given the values of its key. A repeated deletion must not unlist the ID's next owner.
pub(crate) async fn delete(transaction: &Transaction, key: Vec<sea_orm::Value>) -> Result<(), StoreError> {
    let condition = &format!(
        "slot = ? AND subject = ? AND kind NOT IN ({}, {})",
        Kind::People as i16,
        Kind::Bots as i16
    );
    transaction
        .delete_where(&ACCOUNT_INDEX, condition, key.clone())
        .await?;
    names::delete_terms(transaction, key).await
}

async fn unsettle_rooms_in(
    transaction: &mut Transaction,
    rooms: &[(ConversationId, Epoch)],
) -> Result<Vec<Admitted<()>>, StoreError> {
    let uses = Vec::from_iter(
        rooms
            .iter()
            .map(|(room, epoch)| (placement::slot(&room.0), *epoch)),
    );
    let admitted = transaction.admit(&uses, Access::Write).await?;
    let mut keys = Vec::new();
    for ((room, _), admitted) in rooms.iter().zip(&admitted) {
        let slot = placement::slot(&room.0);
        let key = transaction.database.keys().conversation(room);
        keys.extend(admitted.is_ok().then_some((slot, key)));
    }
    let stored = transaction.lock_all::<entity::AccountIndex>(&keys).await?;
    let mut rows = Vec::from_iter(stored.values().map(IndexRow::decode));
    for row in &mut rows {
        // It outranks a concurrent settlement, which may have read the former tenant.
        row.is_pending = true;
        row.version += 2;
    }
    write(transaction, &rows).await?;
    Ok(admitted)
}
