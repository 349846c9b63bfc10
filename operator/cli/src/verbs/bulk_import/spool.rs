//! Sorts the source in a temporary SQLite file, which has no name and disappears with the process.

use super::line::{Key, Kind, Line, Place};
use super::names::Names;
use crate::failure::{Failure, Outcome};
use parking_lot::Mutex;
use rusqlite::{Connection, Row};
use std::sync::Arc;
use tim_catalogue::command_line;
use tim_import_format::Record;

const SCHEMA: &str = "
    PRAGMA cache_size = -8192;
    PRAGMA journal_mode = OFF;
    BEGIN;
    CREATE TABLE record (number INTEGER PRIMARY KEY, input, place, stage, kind, subject, part, rank, has_file, bytes);
    CREATE TABLE claim (subject, field, value, number INTEGER);
    CREATE TABLE sorted (position INTEGER PRIMARY KEY, number INTEGER);
    CREATE TABLE conflict (number INTEGER PRIMARY KEY, other INTEGER);
    CREATE TABLE storage (account TEXT PRIMARY KEY, name, stored, new, budget) WITHOUT ROWID;
    CREATE TABLE located (subject TEXT, mid INTEGER, PRIMARY KEY (subject, mid)) WITHOUT ROWID;";

/// Pairs each record with the first that gives one of its fields another value.
const CONFLICTS: &str = "
    CREATE TABLE disputed AS SELECT * FROM claim WHERE (subject, field) IN
        (SELECT subject, field FROM claim GROUP BY field, subject HAVING MIN(value) != MAX(value));
    CREATE INDEX by_field ON disputed (subject, field, number);
    INSERT OR IGNORE INTO conflict SELECT number, (
        SELECT o.number FROM disputed o WHERE o.subject = d.subject AND o.field = d.field AND o.value != d.value
        ORDER BY o.number LIMIT 1
    ) FROM disputed d;
    DROP TABLE claim;";

const LINES: &str = "
    SELECT r.number, r.input, r.place, o.number, o.input, o.place, position, r.kind, r.subject, r.part, r.bytes, r.has_file, r.stage
    FROM sorted CROSS JOIN record r ON r.number = sorted.number
    LEFT JOIN conflict ON conflict.number = r.number LEFT JOIN record o ON o.number = conflict.other
    WHERE position > ?1 ORDER BY position";

/// A record as it was read, and its encoding.
pub(super) struct Read {
    pub(super) place: Place,
    pub(super) record: Record,
    pub(super) bytes: Vec<u8>,
}

pub(super) struct Spool(Arc<Mutex<Connection>>);

fn unwritable(error: rusqlite::Error) -> Failure {
    let failure = Failure::new(
        &command_line::BULK_IMPORT_STOPPED,
        format!("cannot write a temporary file: {error}"),
    );
    failure.remedy("set TMPDIR to a directory with space for three times the source")
}

impl Spool {
    pub(super) fn new() -> Outcome<Self> {
        let connection = Connection::open("").map_err(unwritable)?;
        connection.execute_batch(SCHEMA).map_err(unwritable)?;
        Ok(Self(Arc::new(Mutex::new(connection))))
    }

    /// Runs statements on a blocking thread.
    pub(super) async fn with<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Connection) -> rusqlite::Result<T> + Send + 'static,
    ) -> Outcome<T> {
        let connection = Arc::clone(&self.0);
        let done = tokio::task::spawn_blocking(move || work(&connection.lock())).await;
        done.map_err(|error| Failure::unexpected(&error))?
            .map_err(unwritable)
    }

    pub(super) async fn add(&self, records: Vec<Read>, names: &Names) -> Outcome<()> {
        let keys = Vec::from_iter(records.iter().map(|read| Key::of(&read.record, names)));
        self.with(move |file| {
            let mut add_record = file.prepare("INSERT INTO record VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?)")?;
            let mut add_claim = file.prepare("INSERT INTO claim VALUES (?, ?, ?, ?)")?;
            for (Read { place, record, bytes }, key) in records.into_iter().zip(keys) {
                for (field, value) in key.claims {
                    add_claim.execute((&key.subject, field, value, place.number))?;
                }
                let kind = Kind::of(&record);
                let has_file = matches!(&record, Record::Message(message) if message.file.is_some());
                add_record.execute((
                    place.number,
                    place.input as i64,
                    place.text,
                    Kind::stage(&record) as i64,
                    kind as i64,
                    key.subject,
                    key.part,
                    key.rank,
                    has_file,
                    bytes,
                ))?;
            }
            Ok(())
        })
        .await
    }

    /// Ends the adding, and returns the number of records.
    pub(super) async fn sort(&self) -> Outcome<u64> {
        self.with(|file| {
            file.execute_batch(CONFLICTS)?;
            let sql = "INSERT INTO sorted (number) SELECT number FROM record
                ORDER BY stage, subject, part, rank, number";
            Ok(file.execute(sql, ())? as u64)
        })
        .await
    }
}

/// Visits the sorted records after a position while `visit` returns true.
pub(super) fn each_line(
    file: &Connection,
    after: i64,
    mut visit: impl FnMut(Line) -> bool,
) -> rusqlite::Result<()> {
    let mut statement = file.prepare(LINES)?;
    let mut rows = statement.query((after,))?;
    while let Some(row) = rows.next()? {
        let own = place(row, 0)?;
        let kind = Kind::ALL[usize::from(row.get::<_, u8>(7)?)];
        // The first of two messages is a message in any case. Of two accounts, either may be the wrong
        // person.
        let other = row.get::<_, Option<i64>>(3)?;
        let other = other.filter(|other| kind != Kind::Message || *other < own.number);
        let line = Line {
            position: row.get(6)?,
            place: own,
            kind,
            stage: Kind::ALL[usize::from(row.get::<_, u8>(12)?)],
            subject: row.get(8)?,
            part: row.get(9)?,
            bytes: row.get(10)?,
            has_file: row.get(11)?,
            conflict: other.map(|_| place(row, 3).map(Box::new)).transpose()?,
        };
        if !visit(line) {
            break;
        }
    }
    Ok(())
}

fn place(row: &Row<'_>, column: usize) -> rusqlite::Result<Place> {
    Ok(Place {
        number: row.get(column)?,
        input: row.get::<_, u32>(column + 1)? as usize,
        text: row.get(column + 2)?,
    })
}
