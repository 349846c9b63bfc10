//! Reads and counts the rows of a list within one range.

use sea_orm::{QueryResult, Value};
use tim_core::id::{Epoch, Slot};
use tim_core::placement::SLOT_COUNT;
use tim_core::tenant::Tenant;

use super::{Filter, Indexed, Subject};
use crate::sql::column::Flag;
use crate::sql::contents::unless_damaged;
use crate::sql::dsn::Engine;
use crate::sql::entity::ACCOUNT_INDEX;
use crate::sql::error::StoreError;
use crate::sql::index_row::{IndexRow, Kind};
use crate::sql::param::param;
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;
use crate::tables::account_row::{self, AccountPosition};
use crate::tables::deletion::IS_BEGUN;
use crate::tables::room;

const SUBJECTS: &str = "(SELECT a.credential FROM tim_account a WHERE a.slot = d.slot AND a.account = d.subject), \
     (SELECT r.sealed FROM tim_room r WHERE r.slot = d.slot AND r.conversation = d.subject)";

/// Returns up to `limit` rows that follow `after` in its range, and the end of that range.
pub async fn list_in_range(
    database: &Database,
    epoch: Epoch,
    filter: Filter<'_>,
    after: AccountPosition,
    limit: usize,
) -> Result<(Vec<Indexed>, Slot), StoreError> {
    let columns = format!("{}, {SUBJECTS}", ACCOUNT_INDEX.column_list());
    let (text, values) = &page_query(database, &columns, filter, after, limit);
    database
        .read(async |transaction| {
            let range = transaction
                .admit_range(after.slot, Slot(SLOT_COUNT), epoch)
                .await?;
            let rows = transaction.rows(ACCOUNT_INDEX.select(), text, values.clone());
            Ok((
                decode_indexed(database, &rows.await?, filter, range.until)?,
                range.until,
            ))
        })
        .await
}

/// Counts a tenant's rows from a slot to the end of its range, which it also returns.
pub async fn count_in_range(
    database: &Database,
    epoch: Epoch,
    kind: Kind,
    tenant: &Tenant,
    from: Slot,
) -> Result<(u64, Slot), StoreError> {
    database
        .read(async |transaction| count_in_range_in(transaction, epoch, kind, tenant, from).await)
        .await
}

/// The primary key has the same order as the indexes, and a planner would choose it if it takes the tenant
/// for a large one.
pub(super) fn page_query(
    database: &Database,
    columns: &str,
    filter: Filter<'_>,
    after: AccountPosition,
    limit: usize,
) -> (String, Vec<Value>) {
    let (column, value, partial): (_, Value, _) = match filter {
        Filter::All(kind) => ("kind", (kind as i16).into(), ""),
        Filter::Within(kind, tenant) => (
            "tenant",
            database
                .keys()
                .tenant_list(kind as u8, tenant.as_str())
                .to_vec()
                .into(),
            "",
        ),
        Filter::Pending => ("pending", 1_i16.into(), " AND pending > 0"),
    };
    let slot = param(after.slot);
    let key = param(after.key);
    let following = format!("WHERE {column} = ? AND slot >= ? AND (slot > ? OR subject > ?)");
    let values = vec![value.clone(), slot.clone(), slot.clone(), key.clone()];
    let (rows, values) = match database.engine() {
        Engine::Sqlite => (format!("INDEXED BY tim_directory_{column} {following}"), values),
        Engine::MySql => (
            format!("FORCE INDEX (tim_directory_{column}) {following}"),
            values,
        ),
        // Without an equality, only one index has the order.
        Engine::Postgres => (
            format!("WHERE ({column}, slot, subject) > (?, ?, ?) AND {column} <= ?"),
            vec![value.clone(), slot, key, value],
        ),
    };
    let text = format!(
        "SELECT {columns} FROM tim_directory d {rows}{partial} ORDER BY {column}, slot, subject LIMIT {limit}"
    );
    (text, values)
}

fn decode_indexed(
    database: &Database,
    results: &[QueryResult],
    filter: Filter<'_>,
    until: Slot,
) -> Result<Vec<Indexed>, StoreError> {
    let shows_cancelled = matches!(filter, Filter::All(Kind::DeletedRooms));
    let mut page = Vec::with_capacity(results.len());
    for result in results {
        let (slot, subject, kind, tenant, Flag(is_pending), version, credential, room) =
            database.decode(result)?;
        let row = IndexRow {
            slot,
            subject,
            kind,
            tenant,
            is_pending,
            version,
        };
        if row.slot >= until {
            break;
        }
        let subject = match (credential, room) {
            (Some(credential), _) => {
                let account = account_row::decode_without_profile(database, &row.subject, credential)?;
                account.map(|account| Subject::Account(account.id))
            }
            (None, Some(room)) => {
                let room = unless_damaged(room::decode(database, &row.subject, room))?;
                room.filter(|room| !room.cancelled || shows_cancelled)
                    .map(|room| Subject::Room(Box::new(room)))
            }
            (None, None) => None,
        };
        let position = AccountPosition {
            slot: row.slot,
            key: row.subject,
        };
        page.push(Indexed {
            position,
            subject,
            row,
        });
    }
    Ok(page)
}

async fn count_in_range_in(
    transaction: &mut Transaction,
    epoch: Epoch,
    kind: Kind,
    tenant: &Tenant,
    from: Slot,
) -> Result<(u64, Slot), StoreError> {
    let range = transaction.admit_range(from, Slot(SLOT_COUNT), epoch).await?;
    let mut text =
        "SELECT COUNT(*) FROM tim_directory d WHERE slot >= ? AND slot < ? AND tenant = ?".to_owned();
    if kind == Kind::Deletions {
        // An older node leaves the row behind when it finishes a deletion.
        text = format!(
            "{text} AND (SELECT {IS_BEGUN} FROM tim_account_deletion t WHERE t.slot = d.slot AND t.account = d.subject)"
        );
    }
    let mut values = range.values();
    values.push(param(
        transaction
            .database
            .keys()
            .tenant_list(kind as u8, tenant.as_str()),
    ));
    Ok((
        transaction.number(&ACCOUNT_INDEX, &text, values).await?,
        range.until,
    ))
}
