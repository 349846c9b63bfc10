//! Reads the [change journal](tim_core::journal). Every transaction writes it when it commits.

mod sequence;
mod trim;

use std::fmt::Write as _;

use sea_orm::{QueryResult, Value};
use tim_core::journal::{PAGE_ROWS, Query, Reader, Record, Row, START_ROWS, Update};

use crate::sql::column::Sealed;
use crate::sql::dsn::Engine;
use crate::sql::error::StoreError;
use crate::sql::queue::Priority;
use crate::sql::schema::JOURNAL;
use crate::sql::statement::{KeyColumn, KeyRows, key_rows};
use crate::sql::store::Database;
use crate::sql::timeline::high_water_mark_column;
use crate::sql::transaction::{Transaction, with_journal_place};

pub use sequence::check_hidden_sequence;
pub(crate) use sequence::continue_sequence;
pub use trim::{JournalTrimmer, trim};

/// Reads the journal to its end, usually with one statement. The first read returns [`Update::Reset`].
///
/// After an error, or if the future is dropped, the next read with the same reader misses nothing.
pub async fn read(database: &Database, reader: &mut Reader) -> Result<Update, StoreError> {
    let now = || database.inner.shared.now();
    let began = database.inner.timeline.receipts().position();
    // The reader starts over after a limited number of pages.
    loop {
        let query = &reader.query(now());
        let page = database.read_once(async |transaction| journal_page(transaction, query).await);
        let (rewind_epoch, rows) = Priority::Commit.scope(page).await?;
        if let Some(update) = reader.accept(now(), query, rewind_epoch, rows) {
            database.inner.timeline.receipts().note_end_of_journal(began);
            return Ok(update);
        }
    }
}

fn journal_row(database: &Database, row: &QueryResult) -> Result<Row, StoreError> {
    let (id, tag, step, sealed): (u64, i64, u64, Option<Sealed>) = database.decode(row)?;
    let tag = tag.cast_unsigned();
    let plain =
        sealed.and_then(|sealed| with_journal_place(tag, |place| database.open_sealed(place, sealed)).ok());
    Ok(Row {
        id,
        tag,
        step,
        record: plain.and_then(|plain| Record::decode(&plain)),
    })
}

/// Returns the rewind epoch and the rows.
async fn journal_page(transaction: &Transaction, query: &Query) -> Result<(u64, Vec<Row>), StoreError> {
    let (text, values) = page_statement(transaction.engine(), query);
    let mut rows = Vec::new();
    for row in transaction.rows(JOURNAL.select(), &text, values).await? {
        match transaction.database.decode::<(u64, Option<i64>)>(&row)? {
            (0, mark) => transaction.check_high_water_mark(mark)?,
            _ => rows.push(journal_row(&transaction.database, &row)?),
        }
    }
    transaction.note_journal_read(query, &rows);
    Ok((transaction.rewind_epoch(), rows))
}

/// Returns the statement for a query. An extra row with the ID 0 has the high-water mark as its tag.
fn page_statement(engine: Engine, query: &Query) -> (String, Vec<Value>) {
    let mut values: Vec<Value> = query
        .from
        .map_or_else(Vec::new, |from| vec![from.cast_signed().into(); 2]);
    // PostgreSQL would plan each execution again if it could see the value.
    let from = if engine == Engine::Postgres {
        "(SELECT ?)"
    } else {
        "?"
    };
    let page = match query.from {
        Some(_) => format!(
            "SELECT id, tag, step, CASE WHEN id > ? THEN sealed END FROM tim_journal WHERE id >= {from} ORDER BY id LIMIT {PAGE_ROWS}"
        ),
        None => format!(
            "SELECT id, tag, step, NULL FROM tim_journal WHERE id > 0 ORDER BY id DESC LIMIT {START_ROWS}"
        ),
    };
    let mut text = match engine {
        Engine::Sqlite => format!("SELECT * FROM ({page}) AS page"),
        Engine::Postgres | Engine::MySql => format!("({page})"),
    };
    if !query.gaps.is_empty() {
        let source = gaps_source(engine, query, &mut values);
        let _ = write!(
            text,
            " UNION ALL SELECT e.id, e.tag, e.step, e.sealed FROM {source}"
        );
    }
    let _ = write!(
        text,
        " UNION ALL SELECT 0, {}, 0, NULL",
        high_water_mark_column(engine)
    );
    (text, values)
}

/// Returns the FROM item `e` with the rows in the gaps, and appends its parameters.
fn gaps_source(engine: Engine, query: &Query, values: &mut Vec<Value>) -> String {
    let gaps = query
        .gaps
        .iter()
        .map(|gap| [gap.start.cast_signed(), gap.end.cast_signed()]);
    if engine == Engine::MySql {
        // It searches an index only for constant ranges. Repeating some keeps the number of texts low.
        let count = gaps.len().next_power_of_two();
        values.extend(gaps.cycle().take(count).flatten().map(Value::from));
        let ranges = vec!["e.id >= ? AND e.id < ?"; count].join(" OR ");
        return format!("tim_journal e FORCE INDEX (PRIMARY) WHERE {ranges}");
    }
    let mut keys = KeyRows::new();
    for [low, high] in gaps {
        keys.row().number(low).number(high);
    }
    values.push(keys.finish());
    let keys = key_rows(engine, &[KeyColumn::Number("low"), KeyColumn::Number("high")]);
    match engine {
        // `OFFSET` keeps it an index search per gap, whatever the statistics.
        Engine::Postgres => {
            format!(
                "{keys}, LATERAL (SELECT * FROM tim_journal WHERE id >= k.low AND id < k.high OFFSET 0) AS e"
            )
        }
        _ => format!("{keys} CROSS JOIN tim_journal e ON e.id >= k.low AND e.id < k.high"),
    }
}
