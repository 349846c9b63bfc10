//! Commits on PostgreSQL in one round trip: the fences' locks, and then one statement with all writes.
//!
//! That statement's *guard* compares the fences, the storage key, the timeline and the numbers of updated
//! rows with the values on which the node has decided. If one differs, the statement fails and nothing is
//! stored. The locks are statements of their own, so that the guard's snapshot is newer than they are.

use std::fmt::Write as _;
use std::sync::LazyLock;

use sea_orm::sea_query::ArrayType;
use sea_orm::{Statement, Value};
use tim_core::rewind::HighWaterMark;

use super::{Inner, Reader, Transaction};
use crate::sql::connection::Response;
use crate::sql::dsn::Engine;
use crate::sql::fence::Fence;
use crate::sql::fence::cached::{decisive_columns, decisive_values};
use crate::sql::timeline::high_water_mark_column;

/// The guard, up to the end of its condition. It takes [`Transaction::guard_values`]. The subquery around an
/// array hides its length from the planner, which would otherwise replan every commit.
static CONDITION: LazyLock<String> = LazyLock::new(|| {
    format!(
        "SELECT CASE WHEN g.mark >= $1 AND g.mark < $2 \
         AND coalesce((SELECT active = $3 AND required = ANY($4) FROM tim_storage_key WHERE id = 1), $3 = 1) \
         AND ARRAY(SELECT unnest(ARRAY[{columns}]) FROM tim_fence \
         WHERE from_slot = ANY((SELECT $5)::int8[]) ORDER BY from_slot) = $6",
        columns = decisive_columns(),
    )
});

/// SQL cannot raise an error, so a cast fails instead. Its text appears in the server's log.
static RESULT: LazyLock<String> = LazyLock::new(|| {
    format!(
        " THEN g.mark::text ELSE 'outdated cache, the node retries' END::int8 \
         FROM (SELECT {} AS mark OFFSET 0) AS g",
        high_water_mark_column(Engine::Postgres)
    )
});

impl Transaction {
    /// Lets the writes that follow become one statement, which is sent as the commit. They must not depend on
    /// each other or write a row twice, and the transaction must end with [`Self::commit`].
    ///
    /// Only the first attempt on PostgreSQL does that. A query, or a write with large parameters, sends the
    /// writes before it separately.
    pub(crate) fn guard_writes(&self) {
        self.pipeline.set_guarded(self.may_assume_fences);
    }

    /// Replaces the queued checks and guarded writes by one statement, if the commit may carry it. Returns
    /// whether it has.
    pub(super) fn merge_guarded_writes(&mut self) -> bool {
        let Inner::Server(lease) = &mut self.inner else {
            return false;
        };
        let is_admitted = self.pipeline.has_checks_to_guard()
            && !self.database.awaits_verdict()
            && lease.get_mut().admit_guarded_commit();
        if !is_admitted {
            return false;
        }
        let mut fences = Vec::new();
        let mut writes = Vec::new();
        let (statements, readers) = self.pipeline.take();
        for (statement, reader) in statements.into_iter().zip(readers) {
            match reader {
                Reader::FenceCheck(assumed) => fences.extend(assumed),
                Reader::Guard(n_rows) => writes.push((statement, n_rows)),
                Reader::Nobody | Reader::Caller(_) => {
                    self.pipeline.push(statement, reader);
                }
            }
        }
        #[cfg(feature = "planted-bugs")]
        if self.database.skips_fence_check(false) {
            fences.clear();
        }
        let mut values = self.guard_values(fences);
        let text = merged_text(writes, &mut values);
        let statement = Statement::from_sql_and_values(self.database.backend(), text, values);
        self.pipeline.push(statement, Reader::Nobody);
        true
    }

    /// Returns the values under which [`Self::confirms`] would accept the rows of a fence query.
    fn guard_values(&self, mut fences: Vec<Fence>) -> Vec<Value> {
        fences.sort_unstable_by_key(|fence| fence.from);
        let keys = &self.database.keys().seal;
        let tags = (1..=keys.count()).filter_map(|generation| keys.tag(generation));
        let next_epoch = HighWaterMark::first(self.rewind_epoch() + 1);
        vec![
            Value::from(self.mark.0.cast_signed()),
            Value::from(next_epoch.0.cast_signed()),
            Value::from(i64::from(self.active_key)),
            array(tags.map(|tag| tag.0.cast_signed())),
            array(fences.iter().map(|fence| i64::from(fence.from.0))),
            array(fences.iter().flat_map(decisive_values)),
        ]
    }
}

/// Returns the high-water mark that the guard has read.
pub(super) fn checked_mark(response: &Response) -> Option<HighWaterMark> {
    let mark: i64 = response.rows.last()?.try_get_by_index(0).ok()?;
    Some(HighWaterMark(mark.unsigned_abs()))
}

fn array(numbers: impl Iterator<Item = i64>) -> Value {
    let elements: Vec<Value> = numbers.map(Value::from).collect();
    Value::Array(ArrayType::BigInt, Some(Box::new(elements)))
}

/// Returns the guarded statement, and appends the parameters of its writes to `values`. Each write comes with
/// the number of rows that it must affect, if any.
///
/// PostgreSQL runs the counted writes first, and then the others from last to first. Listing them in reverse
/// thus keeps the lock order of other transactions.
fn merged_text(writes: Vec<(Statement, Option<u64>)>, values: &mut Vec<Value>) -> String {
    let mut text = String::new();
    let mut counts = String::new();
    for (index, (statement, n_rows)) in writes.into_iter().enumerate().rev() {
        let keyword = if text.is_empty() { "WITH" } else { "," };
        let _ = write!(text, "{keyword} w{index} AS (");
        push_renumbered(&mut text, &statement.sql, values.len());
        values.extend(statement.values.map_or_else(Vec::new, |own| own.0));
        if let Some(n_rows) = n_rows {
            text.push_str(" RETURNING 1");
            values.push(Value::from(n_rows.cast_signed()));
            let number = values.len();
            counts.insert_str(0, &format!(" AND (SELECT count(*) FROM w{index}) = ${number}"));
        }
        text.push_str(") ");
    }
    text.extend([CONDITION.as_str(), counts.as_str(), RESULT.as_str()]);
    text
}

/// Appends a statement whose placeholders are numbered in order, so that they follow `n_before` others.
fn push_renumbered(text: &mut String, sql: &str, n_before: usize) {
    let mut pieces = sql.split('$');
    text.extend(pieces.next());
    for (number, piece) in (n_before + 1..).zip(pieces) {
        let rest = piece.trim_start_matches(|character: char| character.is_ascii_digit());
        let _ = write!(text, "${number}{rest}");
    }
}
