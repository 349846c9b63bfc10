//! Reads pages of many mailboxes in one transaction.
//!
//! A reader that keeps up needs two statements, which it shares with all others. One with a backlog needs a statement of its own.

use std::collections::BTreeMap;

use sea_orm::{DbErr, QueryResult};
use tim_core::id::Epoch;
use tim_core::mailbox::{MailboxId, PAGE_ENTRIES, Page, Position, Refusal, Span, Stamp, page_length};

use super::{Location, report_damage};
use crate::admit::Admitted;
use crate::error::StoreError;
use crate::fence::Access;
use crate::queries::Query;
use crate::read;
use crate::replication::rows::{place, signed};
use crate::schema::{MAILBOX, MAILBOX_ENTRY};
use crate::statement::{Cell, KeyColumn, KeyRows, Row, join, key_rows};
use crate::store::Database;
use crate::transaction::{Transaction, summary};

/// A span of at most this many numbers is read by the shared statement.
const SHORT_SPAN: u64 = 16;
/// That statement also returns the entries up to this size.
const SMALL_BYTES: u32 = 4 << 10;
/// The index of `sealed` in the columns of `MAILBOX_ENTRY`.
const ENTRY_SEALED: usize = 5;

const BY_SPAN: [KeyColumn; 6] = [
    KeyColumn::Number("place"),
    KeyColumn::Number("slot"),
    KeyColumn::Bytes("mailbox"),
    KeyColumn::Number("origin"),
    KeyColumn::Number("after_seq"),
    KeyColumn::Number("last_seq"),
];

/// A mailbox, and the position after which to read it.
pub type MailboxRead = (MailboxId, Position);

/// An entry that may be part of a page.
struct Listed {
    stamp: Stamp,
    size: u64,
    sealed: Option<Vec<u8>>,
}

impl Listed {
    /// Reads `origin`, `seq` and `size` from `column` on.
    fn decode(row: &QueryResult, column: usize) -> Result<Self, DbErr> {
        let stamp = Stamp {
            origin: row.try_get_by_index::<i16>(column)? as u8,
            seq: read::number(row, column + 1)?,
        };
        Ok(Self {
            stamp,
            size: row.try_get_by_index::<i32>(column + 2)?.unsigned_abs().into(),
            sealed: None,
        })
    }
}

/// A page that is being read.
struct Reading {
    index: usize,
    at: Location,
    page: Page,
    listed: Vec<Listed>,
}

impl Database {
    /// Returns the page after each position. A deleted mailbox has a page, too.
    pub async fn read_mailboxes(
        &self,
        reads: &[(MailboxRead, Epoch)],
    ) -> Result<Vec<Admitted<Result<Page, Refusal>>>, StoreError> {
        self.transact(Access::Read, async |transaction| {
            transaction.read_mailboxes(reads).await
        })
        .await
    }
}

impl Transaction {
    async fn read_mailboxes(
        &mut self,
        reads: &[(MailboxRead, Epoch)],
    ) -> Result<Vec<Admitted<Result<Page, Refusal>>>, StoreError> {
        let (mut locations, mut uses) = (Vec::new(), Vec::new());
        for ((id, _), epoch) in reads {
            let at = self.database.locate_mailbox(id);
            locations.push(at);
            uses.push((at.0, *epoch));
        }
        let admitted = self.admit(&uses, Access::Read).await?;
        let keys: Vec<Row> = locations.iter().map(Location::key).collect();
        let rows = self.rows_by_key(&MAILBOX, &keys).await?;
        let rows: BTreeMap<&[Cell], &Row> = rows.iter().map(|row| (MAILBOX.key_of(row), row)).collect();
        let mut pages: Vec<_> = (admitted.into_iter())
            .map(|one| one.map(|()| Err(Refusal::NotFound)))
            .collect();
        let mut readings = Vec::new();
        for (index, at) in locations.into_iter().enumerate() {
            let row = rows.get(&keys[index][..]).filter(|_| pages[index].is_ok());
            match row.map(|row| self.database.mailbox(row)) {
                Some(Some((_, mailbox))) => readings.push(Reading {
                    index,
                    at,
                    page: Page::begin(mailbox, &reads[index].0.1),
                    listed: Vec::new(),
                }),
                Some(None) => pages[index] = Ok(Err(Refusal::Damaged)),
                None => {}
            }
        }
        self.list_mailbox_entries(&mut readings).await?;
        self.load_mailbox_entries(&mut readings).await?;
        for reading in readings {
            pages[reading.index] = Ok(Ok(reading.page));
        }
        Ok(pages)
    }

    /// Lists more than a page of each log, if it has that much.
    async fn list_mailbox_entries(&self, readings: &mut [Reading]) -> Result<(), StoreError> {
        let mut short = KeyRows::new();
        for (place, reading) in readings.iter_mut().enumerate() {
            let spans: Vec<Span> = reading.page.unread().collect();
            for span in spans {
                if span.through - span.after > SHORT_SPAN {
                    reading
                        .listed
                        .extend(self.list_long_span(&reading.at, span).await?);
                } else {
                    (short.row().number(place as i64))
                        .number(reading.at.0.0.into())
                        .bytes(&reading.at.1)
                        .number(span.origin.into())
                        .number(signed(span.after))
                        .number(signed(span.through));
                }
            }
        }
        let query = Query::over(short, summary("SELECT", MAILBOX_ENTRY.name), || {
            format!(
                "SELECT k.place, e.origin, e.seq, e.size, CASE WHEN e.size <= {SMALL_BYTES} THEN e.sealed END \
                 FROM {keys} {join} tim_mailbox_entry e ON e.slot = k.slot AND e.mailbox = k.mailbox \
                 AND e.origin = k.origin AND e.seq > k.after_seq AND e.seq <= k.last_seq",
                keys = key_rows(self.engine(), &BY_SPAN),
                join = join(self.engine()),
            )
        });
        for row in self.rows_found(query).await? {
            let error = |error| self.database.error(error);
            readings[self.database.index_of(&row)?].listed.push(Listed {
                sealed: row.try_get_by_index(4).map_err(error)?,
                ..Listed::decode(&row, 1).map_err(error)?
            });
        }
        Ok(())
    }

    async fn list_long_span(&self, at: &Location, span: Span) -> Result<Vec<Listed>, StoreError> {
        let text = format!(
            "SELECT origin, seq, size FROM tim_mailbox_entry WHERE slot = ? AND mailbox = ? AND origin = ? \
             AND seq > ? AND seq <= ? ORDER BY seq LIMIT {}",
            PAGE_ENTRIES + 1
        );
        let values = vec![
            (at.0.0 as i32).into(),
            at.1.to_vec().into(),
            i16::from(span.origin).into(),
            signed(span.after).into(),
            signed(span.through).into(),
        ];
        let rows = self
            .rows(summary("SELECT", MAILBOX_ENTRY.name), &text, values)
            .await?;
        let listed: Result<_, _> = rows.iter().map(|row| Listed::decode(row, 0)).collect();
        listed.map_err(|error| self.database.error(error))
    }

    /// Cuts each list to a page, and fills the page.
    async fn load_mailbox_entries(&self, readings: &mut [Reading]) -> Result<(), StoreError> {
        let mut missing = Vec::new();
        for Reading { at, page, listed, .. } in readings.iter_mut() {
            listed.sort_unstable_by_key(|entry| entry.stamp);
            let length = page_length(listed.iter().map(|entry| entry.size)).max(1);
            page.more = listed.len() > length;
            listed.truncate(length);
            let unloaded = listed.iter().filter(|entry| entry.sealed.is_none());
            missing.extend(unloaded.map(|entry| at.entry_key(entry.stamp)));
        }
        let rows = match missing.is_empty() {
            true => Vec::new(),
            false => self.rows_by_key(&MAILBOX_ENTRY, &missing).await?,
        };
        let loaded: BTreeMap<&[Cell], &[u8]> = (rows.iter())
            .map(|row| (MAILBOX_ENTRY.key_of(row), row[ENTRY_SEALED].as_bytes()))
            .collect();
        for Reading { at, page, listed, .. } in readings {
            for Listed { stamp, sealed, .. } in listed.drain(..) {
                // A trim may have deleted it since it was listed.
                let sealed = sealed.or_else(|| Some(loaded.get(&at.entry_key(stamp)[..])?.to_vec()));
                let data = sealed.and_then(|sealed| {
                    let data = self.database.open_sealed(place(&MAILBOX_ENTRY, &[&at.1]), sealed);
                    data.inspect_err(report_damage).ok()
                });
                page.push(stamp, data.map(Into::into));
            }
        }
        Ok(())
    }
}
