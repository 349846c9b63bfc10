//! Finds and deletes expired tokens, records, blocks, reports and push registrations, and delivered events.
//!
//! Such rows have no effect, so any node may delete them at any time.

use sea_orm::{QueryResult, Value};
use serde::{Deserialize, Serialize};
use tim_core::id::Slot;
use tim_core::push;

use crate::sql::entity::{ACCOUNT_BLOCK, EXPIRING_RECORD, OUTBOX, PUSH, REPORT, TOKEN};
use crate::sql::error::StoreError;
use crate::sql::fence::{Access, FenceState};
use crate::sql::param::{param, params};
use crate::sql::rows::{MAX_PIECE_ROWS, after};
use crate::sql::schema::{Column, Table};
use crate::sql::statement::{Row, read_cell};
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;
use crate::tables::outbox::{PUSH_NOTICE, REMINDER};
use crate::tables::push::{IDLE_QUEUE, WAKE_QUEUES};

/// Well above the longest `webhooks.unread_after_seconds`, which is one day.
const REMINDER_LIFETIME_MS: i64 = 7 * 86_400_000;

/// One kind of expired rows.
struct Rule {
    table: &'static Table,
    /// The column that divides the table into queues, with the first and last queue that the rule covers.
    queues: Option<(&'static str, i16, i16)>,
    /// Fixes the index's remaining columns before `order`.
    condition: Option<&'static str>,
    /// The unique order of an index. Unless it begins with `time`, the scan also reads unexpired rows.
    order: &'static [&'static str],
    time: &'static str,
    /// Returns the latest expired value of `time`, for the present in Unix milliseconds.
    cutoff: fn(i64) -> i64,
}

impl Rule {
    const fn new(table: &'static Table, time: &'static str, order: &'static [&'static str]) -> Self {
        Self {
            table,
            queues: None,
            condition: None,
            order,
            time,
            cutoff: |now_ms| now_ms,
        }
    }

    fn columns(&self, names: &[&str]) -> Vec<Column> {
        let column = |name: &&str| self.table.columns.iter().find(|column| column.name == *name);
        names.iter().filter_map(column).copied().collect()
    }

    /// Returns the columns that identify a row as it was found. The version alone would also match a row that
    /// has been deleted and created again.
    fn identity(&self) -> Vec<Column> {
        [self.table.key(), &self.columns(&["version", self.time])].concat()
    }
}

/// A stored [`Position`] has an index into this list, so rules are only appended.
static RULES: [Rule; 9] = [
    Rule::new(&TOKEN, "expires_ms", &["slot", "token"]),
    Rule::new(&ACCOUNT_BLOCK, "until_ms", &["slot", "account"]),
    Rule::new(&REPORT, "expires_ms", &["expires_ms", "slot", "report"]),
    Rule {
        queues: Some(("queue", IDLE_QUEUE, IDLE_QUEUE)),
        ..Rule::new(&PUSH, "due_ms", &["due_ms", "device"])
    },
    // This rule and the next cover what is left after push, or one of its providers, was turned off.
    Rule {
        queues: Some(("queue", WAKE_QUEUES[0], WAKE_QUEUES[WAKE_QUEUES.len() - 1])),
        cutoff: |now_ms| now_ms.saturating_sub(push::LIFETIME_MS),
        ..Rule::new(&PUSH, "due_ms", &["due_ms", "device"])
    },
    Rule {
        queues: Some(("target", PUSH_NOTICE, PUSH_NOTICE)),
        condition: Some("sent = 0"),
        cutoff: |now_ms| now_ms.saturating_sub(push::GIVE_UP_MS).saturating_mul(1_000_000),
        ..Rule::new(&OUTBOX, "made_ns", &["made_ns", "event"])
    },
    // Events that were delivered during a repartition.
    Rule {
        queues: Some(("target", 1, i16::MAX)),
        condition: Some("sent = 1"),
        cutoff: |_| i64::MAX,
        ..Rule::new(&OUTBOX, "made_ns", &["made_ns", "event"])
    },
    Rule::new(&EXPIRING_RECORD, "expires_ms", &["slot", "record", "kind"]),
    // What is left after `message.unread` was turned off.
    Rule {
        queues: Some(("target", REMINDER, REMINDER)),
        condition: Some("sent = 0"),
        cutoff: |now_ms| {
            now_ms
                .saturating_sub(REMINDER_LIFETIME_MS)
                .saturating_mul(1_000_000)
        },
        ..Rule::new(&OUTBOX, "made_ns", &["made_ns", "event"])
    },
];

/// Where a scan continues. The default is its start.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Position {
    rule: usize,
    queue: i16,
    /// The last row's values in the rule's order; empty at the start of a queue.
    after: Row,
}

impl Position {
    /// Returns the table of the page that begins here.
    #[must_use]
    pub fn table(&self) -> &'static str {
        RULES.get(self.rule).map_or("", |rule| rule.table.name)
    }

    fn next_rule(&self) -> Option<Self> {
        let rule = self.rule + 1;
        (rule < RULES.len()).then(|| Self {
            rule,
            ..Self::default()
        })
    }
}

/// A row that had expired when it was read.
#[derive(Debug, PartialEq, Eq)]
pub struct ExpiredRow {
    rule: usize,
    identity: Row,
}

impl ExpiredRow {
    #[must_use]
    pub fn slot(&self) -> Slot {
        Slot(self.identity[0].as_number() as u32)
    }
}

/// The expired rows among at most 1,024 of one table.
#[derive(Debug, Default)]
pub struct Page {
    pub rows: Vec<ExpiredRow>,
    /// `None` after the last page.
    pub next: Option<Position>,
}

/// Reads the page at a position, without locks.
#[tim_macros::boxed]
pub async fn find(database: &Database, position: &Position, now_ms: i64) -> Result<Page, StoreError> {
    database
        .transact(Access::Read, async |transaction| {
            let mut fences = transaction.all_fences().await?;
            fences.retain(|fence| fence.state == FenceState::Open);
            let Some(rule) = RULES.get(position.rule).filter(|_| !fences.is_empty()) else {
                return Ok(Page::default());
            };
            transaction.order_by_index().await?;
            let Some(position) = skip_empty_queues(transaction, rule, position).await? else {
                return Ok(Page {
                    rows: Vec::new(),
                    next: position.next_rule(),
                });
            };
            let mut page = read_page(transaction, rule, position, (rule.cutoff)(now_ms)).await?;
            page.rows
                .retain(|row| fences.iter().any(|fence| fence.covers(row.slot())));
            Ok(page)
        })
        .await
}

/// Deletes rows of one page, except those that have changed since, or whose range allows no deletion by now.
#[tim_macros::boxed]
pub async fn delete(database: &Database, rows: &[ExpiredRow]) -> Result<(), StoreError> {
    let Some(rule) = rows.first().map(|row| &RULES[row.rule]) else {
        return Ok(());
    };
    let slots = &Vec::from_iter(rows.iter().map(ExpiredRow::slot));
    database
        .transact(Access::Write, async |transaction| {
            transaction.take(slots).await?;
            let mut keys = Vec::new();
            for row in rows {
                if transaction.may_delete(row.slot()) {
                    keys.push(row.identity.clone());
                }
            }
            // All writers lock rows in key order.
            keys.sort_unstable();
            transaction
                .delete_matching(rule.table, &rule.identity(), keys)
                .await?;
            Ok(())
        })
        .await
}

/// Returns `None` if none of the rule's remaining queues has a row.
async fn skip_empty_queues(
    transaction: &Transaction,
    rule: &Rule,
    position: &Position,
) -> Result<Option<Position>, StoreError> {
    let Some((column, first, last)) = rule.queues.filter(|_| position.after.is_empty()) else {
        return Ok(Some(position.clone()));
    };
    let table = rule.table.name;
    let text =
        format!("SELECT {column} FROM {table} WHERE {column} BETWEEN ? AND ? ORDER BY {column} LIMIT 1");
    let values = params![first.max(position.queue), last];
    let queue = transaction.first(rule.table.select(), &text, values).await?;
    Ok(queue.map(|queue| Position {
        queue,
        ..position.clone()
    }))
}

async fn read_page(
    transaction: &Transaction,
    rule: &Rule,
    position: Position,
    cutoff: i64,
) -> Result<Page, StoreError> {
    let identity = rule.identity();
    let columns = [identity.clone(), rule.columns(rule.order)].concat();
    let (condition, values) = condition(transaction, rule, &position, cutoff);
    let text = format!(
        "SELECT {} FROM {} WHERE {condition} ORDER BY {} LIMIT {MAX_PIECE_ROWS}",
        Vec::from_iter(columns.iter().map(|column| column.name)).join(", "),
        rule.table.name,
        rule.order.join(", "),
    );
    let found = transaction.rows(rule.table.select(), &text, values).await?;
    let mut rows = Vec::new();
    let mut after = Row::new();
    for row in &found {
        let mut cells = cells(&transaction.database, &columns, row)?;
        after = cells.split_off(identity.len());
        if cells.last().is_some_and(|time| time.as_number() <= cutoff) {
            rows.push(ExpiredRow {
                rule: position.rule,
                identity: cells,
            });
        }
    }
    let next = if found.len() == MAX_PIECE_ROWS {
        Some(Position { after, ..position })
    } else if rule.queues.is_some_and(|(_, _, last)| position.queue < last) {
        Some(Position {
            queue: position.queue + 1,
            after: Row::new(),
            ..position
        })
    } else {
        position.next_rule()
    };
    Ok(Page { rows, next })
}

/// Returns a condition that selects one range of the rule's index, so that the query discards no row.
fn condition(
    transaction: &Transaction,
    rule: &Rule,
    position: &Position,
    cutoff: i64,
) -> (String, Vec<Value>) {
    let mut terms = vec![rule.condition.unwrap_or("1 = 1").to_owned()];
    let mut values = Vec::new();
    if let Some((column, ..)) = rule.queues {
        terms.push(format!("{column} = ?"));
        values.push(param(position.queue));
    }
    if rule.order[0] == rule.time {
        terms.push(format!("{} <= ?", rule.time));
        values.push(param(cutoff));
    }
    if !position.after.is_empty() {
        terms.push(after(
            transaction.engine(),
            &rule.columns(rule.order),
            &position.after,
            &mut values,
        ));
    }
    (terms.join(" AND "), values)
}

fn cells(database: &Database, columns: &[Column], row: &QueryResult) -> Result<Row, StoreError> {
    let cells = columns
        .iter()
        .enumerate()
        .map(|(index, column)| read_cell(column.kind, row, index));
    cells
        .collect::<Result<_, _>>()
        .map_err(|error| database.error(error))
}
