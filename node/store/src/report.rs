//! Users' reports of abuse. A report is stored in its reporter's slot, so one transaction checks the rate limit, detects a
//! repeat and queues the webhook event.

mod model;

use sea_orm::Value;
use tim_core::id::{AccountId, Epoch, Slot};
use tim_core::placement;

use crate::erase::Removal;
use crate::error::StoreError;
use crate::fence::Access;
use crate::keys::RowKey;
use crate::outbox::EventBody;
use crate::replication::rows::place;
use crate::schema::{ACCOUNT, REPORT};
use crate::statement::{Cell, Row, read_row};
use crate::store::Database;
use crate::transaction::{Transaction, summary};

pub use model::{AbuseReport, Evidence, Filed, Filing, Position, Query, ReportId, Resolution, Terms};

const DAY_MS: i64 = 86_400_000;
/// Limits a query to a range, but keeps the planner from preferring the primary key to the query's own index.
const IN_RANGE: &str = "slot + 0 >= ? AND slot + 0 < ?";

// Indexes into the columns of `REPORT`.
const RESOLVED: usize = 6;
const CREATED: usize = 7;
const EXPIRES: usize = 8;
const SEALED: usize = 9;
const VERSION: usize = 10;

/// A row of a list. A damaged one has only its position.
pub type Listed = (Position, Option<Filed>);

fn key_of(id: ReportId) -> Row {
    vec![Cell::Number(i64::from(id.slot)), Cell::bytes(&id.key)]
}

/// Returns all key columns, to which the encrypted content is bound.
fn row_keys(row: &[Cell]) -> [RowKey; 5] {
    std::array::from_fn(|index| row[index + 1].as_bytes().try_into().unwrap_or_default())
}

fn position(row: &[Cell]) -> Position {
    Position {
        created_ms: row[CREATED].as_number(),
        key: row_keys(row)[0],
    }
}

impl Database {
    /// Stores a report, unless an equal one is open or its reporter has reached the limit. Safe to repeat.
    pub async fn file_report(
        &self,
        epoch: Epoch,
        report: &AbuseReport,
        terms: Terms,
    ) -> Result<Filing, StoreError> {
        self.transact(Access::Write, async |transaction| {
            transaction
                .admit_one(report.reporter.as_bytes(), epoch, Access::Write)
                .await?;
            transaction.file_report(report, terms).await
        })
        .await
    }

    /// Returns a report that has not expired.
    pub async fn find_report(
        &self,
        epoch: Epoch,
        id: ReportId,
        now_ms: i64,
    ) -> Result<Option<Filed>, StoreError> {
        self.transact(Access::Read, async |transaction| {
            transaction.admit_slot(id.slot(), epoch, Access::Read).await?;
            let row = transaction.rows_by_key(&REPORT, &[key_of(id)]).await?.pop();
            let row = row.filter(|row| row[EXPIRES].as_number() > now_ms);
            row.map(|row| self.filed(&row)).transpose()
        })
        .await
    }

    /// Sets or replaces a report's resolution, and returns the report. Safe to repeat.
    pub async fn resolve_report(
        &self,
        epoch: Epoch,
        id: ReportId,
        resolution: &Resolution,
    ) -> Result<Option<Filed>, StoreError> {
        self.transact(Access::Write, async |transaction| {
            transaction.admit_slot(id.slot(), epoch, Access::Write).await?;
            let mut stored = transaction.lock_in_order(&REPORT, vec![key_of(id)]).await?;
            let Some((_, mut row)) = stored.pop_first() else {
                return Ok(None);
            };
            let mut filed = self.filed(&row)?;
            filed.resolution = Some(resolution.clone());
            row[RESOLVED] = Cell::Number(1);
            row[SEALED] = self.seal_report(&row, &filed.report, Some(resolution))?;
            row[VERSION] = Cell::Number(row[VERSION].as_number() + 1);
            transaction.upsert(&REPORT, vec![row]).await?;
            Ok(Some(filed))
        })
        .await
    }

    /// Returns the oldest matching reports between `from` and the end of its range, and that end.
    pub async fn reports_in_range(
        &self,
        epoch: Epoch,
        from: Slot,
        query: &Query,
    ) -> Result<(Vec<Listed>, Slot), StoreError> {
        self.transact(Access::Read, async |transaction| {
            let until = transaction.admit_rest_of_range(from, epoch, Access::Read).await?;
            let Position { created_ms, key } = query.after;
            let mut values: Vec<Value> = vec![
                i16::from(query.is_resolved).into(),
                created_ms.into(),
                created_ms.into(),
                key.to_vec().into(),
                query.now_ms.into(),
                (from.0 as i32).into(),
                (until.0 as i32).into(),
            ];
            let mut of_tenant = "";
            if let Some(domain) = &query.domain {
                of_tenant = " AND tenant = ?";
                values.push(self.keys().report_tenant(domain).to_vec().into());
            }
            let text = format!(
                "SELECT {} FROM tim_report WHERE resolved = ? AND created_ms >= ? AND (created_ms > ? OR report > ?) \
                 AND expires_ms > ? AND {IN_RANGE}{of_tenant} ORDER BY created_ms, report LIMIT {}",
                REPORT.column_list(),
                query.limit
            );
            transaction.order_by_index().await?;
            let mut listed = Vec::new();
            for row in transaction.rows(summary("SELECT", REPORT.name), &text, values).await? {
                let row = read_row(&REPORT, &row).map_err(|error| self.error(error))?;
                listed.push((position(&row), self.filed(&row).ok()));
            }
            Ok((listed, until))
        })
        .await
    }

    /// Deletes the reports about an account between `from` and the end of its range, and returns that end. Safe to repeat.
    pub async fn remove_reports_in_range(
        &self,
        epoch: Epoch,
        from: Slot,
        accused: &AccountId,
    ) -> Result<(Removal, Slot), StoreError> {
        let rows = &format!("FROM tim_report WHERE accused = ? AND {IN_RANGE}");
        let values = &|until: Slot| -> Vec<Value> {
            let key = self.keys().account(accused).to_vec();
            vec![key.into(), (from.0 as i32).into(), (until.0 as i32).into()]
        };
        // Most accounts have none, and need neither a write nor a quiet range.
        let (has_none, until) = self
            .transact(Access::Read, async |transaction| {
                let until = transaction.admit_rest_of_range(from, epoch, Access::Read).await?;
                let text = format!("SELECT report {rows} LIMIT 1");
                let found = transaction
                    .rows(summary("SELECT", REPORT.name), &text, values(until))
                    .await?;
                Ok((found.is_empty(), until))
            })
            .await?;
        if has_none {
            return Ok((Removal::Done, until));
        }
        self.transact(Access::Write, async |transaction| {
            let until = transaction
                .admit_rest_of_range(from, epoch, Access::Write)
                .await?;
            if !transaction.is_quiet(from) {
                return Ok((Removal::Copying, until));
            }
            let text = format!("DELETE {rows}");
            transaction
                .run(summary("DELETE", REPORT.name), &text, values(until))
                .await?;
            Ok((Removal::Done, until))
        })
        .await
    }

    fn seal_report(
        &self,
        row: &[Cell],
        report: &AbuseReport,
        resolution: Option<&Resolution>,
    ) -> Result<Cell, StoreError> {
        self.encrypt(place(&REPORT, &row_keys(row).each_ref()), &(report, resolution))
            .map(Cell::Bytes)
    }

    fn filed(&self, row: &[Cell]) -> Result<Filed, StoreError> {
        let Position { created_ms, key } = position(row);
        let (report, resolution) = self.decrypt(
            place(&REPORT, &row_keys(row).each_ref()),
            row[SEALED].as_bytes().to_vec(),
        )?;
        let slot = u32::try_from(row[0].as_number()).unwrap_or_default();
        Ok(Filed {
            id: ReportId { slot, key },
            created_ms,
            expires_ms: row[EXPIRES].as_number(),
            report,
            resolution,
        })
    }
}

impl Transaction {
    /// Takes the fence over a slot, and returns the end of its range.
    async fn admit_rest_of_range(
        &mut self,
        from: Slot,
        epoch: Epoch,
        access: Access,
    ) -> Result<Slot, StoreError> {
        self.admit_slot(from, epoch, access).await?;
        let fence = self.fences.iter().find(|fence| fence.covers(from));
        fence
            .map(|fence| fence.to)
            .ok_or_else(|| self.database.damaged("tim_fence"))
    }

    async fn file_report(&mut self, report: &AbuseReport, terms: Terms) -> Result<Filing, StoreError> {
        let id = ReportId {
            slot: placement::slot(report.reporter.as_bytes()).0,
            key: rand::random(),
        };
        let keys = self.database.keys();
        let encoded = postcard::to_stdvec(report).map_err(|_| self.database.undecodable(&REPORT))?;
        let (reporter, digest) = (keys.account(&report.reporter), keys.report_digest(&encoded));
        // A report about a room gets a key that matches no account.
        let accused = report
            .account
            .as_ref()
            .map_or(id.key, |account| keys.account(account));
        let mut row = key_of(id);
        row.extend(
            [reporter, accused, keys.report_tenant(&report.domain), digest].map(|key| Cell::bytes(&key)),
        );
        row.extend([0, terms.now_ms, terms.expires_ms].map(Cell::Number));
        let sealed = self.database.seal_report(&row, report, None)?;
        row.extend([sealed, Cell::Number(1)]);

        // The reporter's row serialises its reports.
        self.lock_in_order(&ACCOUNT, vec![vec![row[0].clone(), Cell::bytes(&reporter)]])
            .await?;
        if let Some(refusal) = self
            .check_earlier_reports(id.slot(), [reporter, digest], terms)
            .await?
        {
            return Ok(refusal);
        }
        self.insert_new(&REPORT, vec![row]).await?;
        let event = EventBody::Reported {
            id: id.to_string(),
            kind: report.kind().to_owned(),
            reporter: report.reporter.clone(),
            account: report.account.clone(),
            room: report.room.clone(),
            mid: report.message.as_ref().map(|message| message.mid),
            reason: report.reason.clone(),
        };
        self.announce_report((id.slot(), id.key), terms.now_ms, &event)
            .await?;
        Ok(Filing::Stored)
    }

    async fn check_earlier_reports(
        &self,
        slot: Slot,
        [reporter, digest]: [RowKey; 2],
        terms: Terms,
    ) -> Result<Option<Filing>, StoreError> {
        let what = || summary("SELECT", REPORT.name);
        let own: Vec<Value> = vec![(slot.0 as i32).into(), reporter.to_vec().into()];
        let text = "SELECT report FROM tim_report WHERE slot = ? AND account = ? AND digest = ? AND resolved + 0 = 0 AND expires_ms > ?";
        let values = [own.clone(), vec![digest.to_vec().into(), terms.now_ms.into()]].concat();
        if !self.rows(what(), text, values).await?.is_empty() {
            return Ok(Some(Filing::Repeated));
        }
        let text = "SELECT created_ms FROM tim_report WHERE slot = ? AND account = ? AND created_ms > ?";
        let values = [own, vec![(terms.now_ms - DAY_MS).into()]].concat();
        let recent = self.rows(what(), text, values).await?;
        let times: Result<Vec<i64>, _> = recent.iter().map(|row| row.try_get_by_index::<i64>(0)).collect();
        let mut times = times.map_err(|error| self.database.error(error))?;
        times.sort_unstable();
        let blocking = times.iter().nth_back(terms.per_day.saturating_sub(1) as usize);
        Ok(blocking.map(|created_ms| Filing::TooMany {
            wait_ms: (created_ms + DAY_MS - terms.now_ms).unsigned_abs(),
        }))
    }
}
