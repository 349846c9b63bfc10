//! Users' reports of abuse. A report is stored in its reporter's slot, so one transaction checks the rate
//! limit, detects a repeat and queues the webhook event.

mod model;

use sea_orm::sea_query::Expr;
use sea_orm::{ColumnTrait as _, EntityTrait as _, QueryFilter as _, QuerySelect as _, Value};
use tim_core::id::{AccountId, Epoch, Slot};
use tim_core::placement;

use crate::sql::column::{Flag, KeyedId, RowSlot, Sealed};
use crate::sql::contents::Fields;
use crate::sql::entity::report::{Column, Entity};
use crate::sql::entity::{self, REPORT};
use crate::sql::error::StoreError;
use crate::sql::fence::{Access, Removal};
use crate::sql::keys::RowKey;
use crate::sql::param::{param, params};
use crate::sql::seal::place;
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;
use crate::tables::outbox::{self, EventBody};

pub use model::{
    AbuseReport, Details, Evidence, Filed, Filing, IfResolved, Position, Query, ReportId, Resolution, Terms,
};

const DAY_MS: i64 = 86_400_000;
/// Limits a query to a range, but keeps the planner from preferring the primary key to the query's own index.
const IN_RANGE: &str = "slot + 0 >= ? AND slot + 0 < ?";
/// The most reports that one transaction of an account's deletion rewrites.
const DETACHED_AT_ONCE: usize = 50;

/// A row of a list. A damaged one has only its position.
pub type Listed = (Position, Option<Filed>);

/// Returns the columns to which the encrypted content is bound.
fn row_keys(row: &entity::Report) -> [&RowKey; 5] {
    [&row.report, &row.account, &row.accused, &row.tenant, &row.digest].map(|key| &key.0)
}

fn position(row: &entity::Report) -> Position {
    Position {
        created_ms: row.created_ms,
        key: row.report.0,
    }
}

/// Stores a report, unless an equal one is open or its reporter has reached the limit. Safe to repeat.
pub async fn file(
    database: &Database,
    epoch: Epoch,
    report: &AbuseReport,
    terms: Terms,
) -> Result<Filing, StoreError> {
    database
        .transact(Access::Write, async |transaction| {
            transaction
                .admit_one(report.reporter.as_bytes(), epoch, Access::Write)
                .await?;
            file_in(transaction, report, terms).await
        })
        .await
}

/// Returns a report that has not expired.
pub async fn find(
    database: &Database,
    epoch: Epoch,
    id: ReportId,
    now_ms: i64,
) -> Result<Option<Filed>, StoreError> {
    database
        .read(async |transaction| {
            transaction.admit_slot(id.slot(), epoch, Access::Read).await?;
            let row = transaction.find::<entity::Report>((id.slot(), id.key)).await?;
            let row = row.filter(|row| row.expires_ms > now_ms);
            row.map(|row| decode(database, &row)).transpose()
        })
        .await
}

/// Sets a report's resolution, and returns the report with the one that it has afterwards. A report about a
/// deleted account expires at once. Safe to repeat.
pub async fn resolve(
    database: &Database,
    epoch: Epoch,
    id: ReportId,
    resolution: &Resolution,
    if_resolved: IfResolved,
) -> Result<Option<Filed>, StoreError> {
    database
        .transact(Access::Write, async |transaction| {
            transaction.admit_slot(id.slot(), epoch, Access::Write).await?;
            let Some(mut row) = transaction.lock::<entity::Report>((id.slot(), id.key)).await? else {
                return Ok(None);
            };
            let mut filed = decode(database, &row)?;
            if filed.resolution.is_some() && if_resolved == IfResolved::Keep {
                return Ok(Some(filed));
            }
            filed.resolution = Some(resolution.clone());
            row.resolved = Flag(true);
            if filed.is_account_deleted {
                // Zero also hides it from a node whose clock is behind.
                row.expires_ms = 0;
                filed.expires_ms = resolution.at_ms;
            }
            row.sealed = encrypt(database, &row, &filed.report, Some(resolution))?;
            transaction.update(vec![row]).await?;
            Ok(Some(filed))
        })
        .await
}

/// Returns the oldest matching reports between `from` and the end of its range, and that end.
pub async fn list_in_range(
    database: &Database,
    epoch: Epoch,
    from: Slot,
    query: &Query,
) -> Result<(Vec<Listed>, Slot), StoreError> {
    database
        .transact(Access::Read, async |transaction| {
            let until = transaction.admit_rest_of_range(from, epoch, Access::Read).await?;
            let Position { created_ms, key } = query.after;
            let mut values = params![query.is_resolved, created_ms, created_ms, key, query.now_ms, from, until];
            let mut of_tenant = "";
            if let Some(domain) = &query.domain {
                of_tenant = " AND tenant = ?";
                values.push(param(database.keys().report_tenant(domain)));
            }
            // `+ 0` keeps the planner from searching the whole queue for one account.
            let (resolved, of_account) = if let Some(account) = &query.account {
                values.push(param(database.keys().account(account)));
                ("resolved + 0", " AND accused = ?")
            } else {
                transaction.order_by_index().await?;
                ("resolved", "")
            };
            let clauses = format!(
                "{resolved} = ? AND created_ms >= ? AND (created_ms > ? OR report > ?) \
                 AND expires_ms > ? AND {IN_RANGE}{of_tenant}{of_account} ORDER BY created_ms, report LIMIT {}",
                query.limit
            );
            let rows: Vec<entity::Report> = transaction.find_where(&clauses, values).await?;
            let listed = rows.iter().map(|row| (position(row), decode(database, row).ok()));
            Ok((listed.collect(), until))
        })
        .await
}

/// Returns up to `limit` of the reports that an account has filed, in the order of their IDs.
pub async fn filed_by(
    database: &Database,
    epoch: Epoch,
    reporter: &AccountId,
    after: Option<ReportId>,
    limit: usize,
    now_ms: i64,
) -> Result<Vec<Filed>, StoreError> {
    let slot = placement::slot(reporter.as_bytes());
    database
        .transact(Access::Read, async |transaction| {
            transaction.admit_slot(slot, epoch, Access::Read).await?;
            let account = database.keys().account(reporter);
            let key = after.map_or([0; 16], |id| id.key);
            let values = params![slot, account, key, now_ms];
            let clauses = format!(
                "slot = ? AND account = ? AND report > ? AND expires_ms > ? ORDER BY report LIMIT {limit}"
            );
            let rows: Vec<entity::Report> = transaction.find_where(&clauses, values).await?;
            rows.iter().map(|row| decode(database, row)).collect()
        })
        .await
}

/// Counts up to `query.limit` open reports of `query.domain` between `from` and the end of its range, and
/// returns that end.
pub async fn count_open_in_range(
    database: &Database,
    epoch: Epoch,
    from: Slot,
    query: &Query,
) -> Result<(usize, Slot), StoreError> {
    database.transact(Access::Read, async |transaction| {
        let until = transaction.admit_rest_of_range(from, epoch, Access::Read).await?;
        let mut values = params![query.now_ms, from, until];
        let mut of_tenant = "";
        if let Some(domain) = &query.domain {
            of_tenant = " AND tenant = ?";
            values.push(param(database.keys().report_tenant(domain)));
        }
        let text = format!(
            "SELECT created_ms FROM tim_report WHERE resolved = 0 AND expires_ms > ? AND {IN_RANGE}{of_tenant} \
             ORDER BY created_ms, report LIMIT {}",
            query.limit
        );
        transaction.order_by_index().await?;
        let rows = transaction.rows(REPORT.select(), &text, values).await?;
        Ok((rows.len(), until))
    })
    .await
}

/// For a deleted account, detaches a page of the open reports about it between `from` and the end of its
/// range, and returns that end. The last page also deletes the resolved ones. Safe to repeat.
pub async fn remove_in_range(
    database: &Database,
    epoch: Epoch,
    from: Slot,
    accused: &AccountId,
) -> Result<(Removal, Slot), StoreError> {
    let about = &format!("accused = ? AND {IN_RANGE}");
    let values = &|until: Slot| -> Vec<Value> {
        let key = database.keys().account(accused);
        params![key, from, until]
    };
    // Most accounts have none, and need no write.
    let (has_none, until) = database
        .transact(Access::Read, async |transaction| {
            let until = transaction.admit_rest_of_range(from, epoch, Access::Read).await?;
            let text = format!("SELECT report FROM tim_report WHERE {about} LIMIT 1");
            let found = transaction.rows(REPORT.select(), &text, values(until)).await?;
            Ok((found.is_empty(), until))
        })
        .await?;
    if has_none {
        return Ok((Removal::Done, until));
    }
    database
        .transact(Access::Write, async |transaction| {
            let until = transaction
                .admit_rest_of_range(from, epoch, Access::Write)
                .await?;
            if !transaction.may_delete(from) {
                return Ok((Removal::Copying, until));
            }
            let open = format!(
                "accused = ? AND {IN_RANGE} AND resolved + 0 = 0 LIMIT {DETACHED_AT_ONCE}{}",
                transaction.row_lock()
            );
            let open: Vec<entity::Report> = transaction.find_where(&open, values(until)).await?;
            if !open.is_empty() {
                let detached: Result<Vec<_>, _> = open.into_iter().map(|row| detach(database, row)).collect();
                transaction.update(detached?).await?;
                return Ok((Removal::Some, until));
            }
            transaction.delete_where(&REPORT, about, values(until)).await?;
            Ok((Removal::Done, until))
        })
        .await
}

/// Replaces the keys that lead from an account ID to a report, so that the ID's next owner inherits nothing.
fn detach(database: &Database, mut row: entity::Report) -> Result<entity::Report, StoreError> {
    let filed = decode(database, &row);
    row.accused = KeyedId(row.report.0);
    row.digest = KeyedId(row.report.0);
    match filed {
        Ok(filed) => row.sealed = encrypt(database, &row, &filed.report, None)?,
        // A damaged report must not hold up the deletion.
        Err(StoreError::DamagedRow { .. }) => row.expires_ms = 0,
        Err(error) => return Err(error),
    }
    Ok(row)
}

fn encrypt(
    database: &Database,
    row: &entity::Report,
    report: &AbuseReport,
    resolution: Option<&Resolution>,
) -> Result<Sealed, StoreError> {
    let keys = row_keys(row);
    if report.details == Details::default() {
        database.encrypt(place(&REPORT, &keys), &(report, resolution))
    } else {
        database.encrypt(place(&REPORT, &keys), &(report, resolution, &report.details))
    }
}

fn decode(database: &Database, row: &entity::Report) -> Result<Filed, StoreError> {
    let plain = database.open_sealed(place(&REPORT, &row_keys(row)), row.sealed.clone())?;
    let mut fields = Fields(&plain);
    let undecodable = |_| database.undecodable(&REPORT);
    let mut report: AbuseReport = fields.required().map_err(undecodable)?;
    let resolution = fields.required().map_err(undecodable)?;
    report.details = fields.added().map_err(undecodable)?;
    let Slot(slot) = row.slot.0;
    let key = row.report.0;
    Ok(Filed {
        id: ReportId { slot, key },
        created_ms: row.created_ms,
        expires_ms: row.expires_ms,
        is_account_deleted: report.account.is_some() && row.accused.0 == key,
        report,
        resolution,
    })
}

async fn file_in(
    transaction: &mut Transaction,
    report: &AbuseReport,
    terms: Terms,
) -> Result<Filing, StoreError> {
    let id = ReportId {
        slot: placement::slot(report.reporter.as_bytes()).0,
        key: rand::random(),
    };
    let keys = transaction.database.keys();
    let mut encoded = postcard::to_stdvec(report).map_err(|_| transaction.database.undecodable(&REPORT))?;
    encoded.extend(report.details.seen_text.as_deref().unwrap_or_default().bytes());
    let reporter = keys.account(&report.reporter);
    let digest = keys.report_digest(&encoded);
    // A report about a room gets a key that matches no account.
    let accused = report
        .account
        .as_ref()
        .map_or(id.key, |account| keys.account(account));
    let mut row = entity::Report {
        slot: RowSlot(id.slot()),
        report: KeyedId(id.key),
        account: KeyedId(reporter),
        accused: KeyedId(accused),
        tenant: KeyedId(keys.report_tenant(&report.domain)),
        digest: KeyedId(digest),
        resolved: Flag(false),
        created_ms: terms.now_ms,
        expires_ms: terms.expires_ms,
        sealed: Sealed::new(),
        version: 1,
    };
    row.sealed = encrypt(&transaction.database, &row, report, None)?;

    // The reporter's row serialises its reports.
    transaction.lock::<entity::Account>((id.slot(), reporter)).await?;
    if let Some(refusal) = check_earlier_reports(transaction, &row, terms).await? {
        return Ok(refusal);
    }
    transaction.insert_new(vec![row]).await?;
    let event = EventBody::Reported {
        id: id.to_string(),
        kind: report.kind().to_owned(),
        reporter: report.reporter.clone(),
        account: report.account.clone(),
        room: report.room.clone(),
        mid: report.message.as_ref().map(|message| message.mid),
        reason: report.reason.clone(),
    };
    outbox::announce_report(transaction, (id.slot(), id.key), terms.now_ms, &event).await?;
    Ok(Filing::Stored(id))
}

async fn check_earlier_reports(
    transaction: &Transaction,
    new: &entity::Report,
    terms: Terms,
) -> Result<Option<Filing>, StoreError> {
    let own = Entity::find()
        .select_only()
        .filter(Column::Slot.eq(new.slot))
        .filter(Column::Account.eq(new.account));
    // `+ 0` keeps the planner from searching the queue of all open reports.
    let equal = own
        .clone()
        .column(Column::Report)
        .filter(Column::Digest.eq(new.digest))
        .filter(Expr::cust("resolved + 0 = 0"))
        .filter(Column::ExpiresMs.gt(terms.now_ms));
    if let Some(key) = transaction.select::<RowKey, _>(equal).await?.pop() {
        let Slot(slot) = new.slot.0;
        return Ok(Some(Filing::Repeated(ReportId { slot, key })));
    }
    let recent = own
        .column(Column::CreatedMs)
        .filter(Column::CreatedMs.gt(terms.now_ms - DAY_MS));
    let mut times: Vec<i64> = transaction.select(recent).await?;
    times.sort_unstable();
    let blocking = times.iter().nth_back(terms.per_day.saturating_sub(1) as usize);
    Ok(blocking.map(|created_ms| Filing::TooMany {
        wait_ms: (created_ms + DAY_MS - terms.now_ms).unsigned_abs(),
    }))
}
