//! Reads pages of many mailboxes in one transaction.
//!
//! A reader that keeps up needs two statements, which it shares with all others. One with a backlog needs a
//! statement of its own.

use std::collections::BTreeMap;

use tim_core::id::Epoch;
use tim_core::mailbox::{MailboxId, PAGE_ENTRIES, Page, Position, Refusal, Span, Stamp, page_length};

use super::{Location, decode, locate, report_damage};
use crate::sql::admit::Admitted;
use crate::sql::column::Sealed;
use crate::sql::decode::from_columns;
use crate::sql::entity::{self, MAILBOX_ENTRY};
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::param::params;
use crate::sql::queries::Query;
use crate::sql::seal::place;
use crate::sql::statement::{KeyColumn, KeyRows, join, key_rows, signed};
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;

/// A span of at most this many numbers is read by the shared statement.
const SHORT_SPAN: u64 = 16;
/// That statement also returns the entries up to this size.
const SMALL_BYTES: u32 = 4 << 10;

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

from_columns! {
    Listed: |(origin, seq, size)| as (i16, u64, i32) =>
        Listed { stamp: Stamp { origin: origin as u8, seq }, size: size.unsigned_abs().into(), sealed: None };
}

/// A page that is being read.
struct Reading {
    index: usize,
    at: Location,
    page: Page,
    listed: Vec<Listed>,
}

/// Returns the page after each position. A deleted mailbox has a page, too.
pub async fn read(
    database: &Database,
    reads: &[(MailboxRead, Epoch)],
) -> Result<Vec<Admitted<Result<Page, Refusal>>>, StoreError> {
    database
        .read(async |transaction| read_in(transaction, reads).await)
        .await
}

async fn read_in(
    transaction: &mut Transaction,
    reads: &[(MailboxRead, Epoch)],
) -> Result<Vec<Admitted<Result<Page, Refusal>>>, StoreError> {
    let mut locations = Vec::new();
    let mut uses = Vec::new();
    for ((id, _), epoch) in reads {
        let at = locate(&transaction.database, id);
        locations.push(at);
        uses.push((at.0, *epoch));
    }
    let admitted = transaction.admit(&uses, Access::Read).await?;
    let keys: Vec<_> = locations.iter().map(Location::key).collect();
    let rows = transaction.find_all::<entity::Mailbox>(&keys).await?;
    let mut pages: Vec<_> = (admitted.into_iter())
        .map(|one| one.map(|()| Err(Refusal::NotFound)))
        .collect();
    let mut readings = Vec::new();
    for (index, at) in locations.into_iter().enumerate() {
        let row = rows.get(&keys[index]).filter(|_| pages[index].is_ok());
        match row.map(|row| decode(&transaction.database, row)) {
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
    list_mailbox_entries(transaction, &mut readings).await?;
    load_mailbox_entries(transaction, &mut readings).await?;
    for reading in readings {
        pages[reading.index] = Ok(Ok(reading.page));
    }
    Ok(pages)
}

/// Lists more than a page of each log, if it has that much.
async fn list_mailbox_entries(transaction: &Transaction, readings: &mut [Reading]) -> Result<(), StoreError> {
    let mut short = KeyRows::new();
    for (place, reading) in readings.iter_mut().enumerate() {
        let spans: Vec<Span> = reading.page.unread().collect();
        for span in spans {
            if span.through - span.after > SHORT_SPAN {
                reading
                    .listed
                    .extend(list_long_span(transaction, &reading.at, span).await?);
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
    let query = Query::over(short, MAILBOX_ENTRY.select(), || {
        format!(
            "SELECT k.place, e.origin, e.seq, e.size, CASE WHEN e.size <= {SMALL_BYTES} THEN e.sealed END \
             FROM {keys} {join} tim_mailbox_entry e ON e.slot = k.slot AND e.mailbox = k.mailbox \
             AND e.origin = k.origin AND e.seq > k.after_seq AND e.seq <= k.last_seq",
            keys = key_rows(transaction.engine(), &BY_SPAN),
            join = join(transaction.engine()),
        )
    });
    for (index, listed, sealed) in transaction
        .fetch::<(usize, Listed, Option<Sealed>)>(query)
        .await?
    {
        readings[index].listed.push(Listed { sealed, ..listed });
    }
    Ok(())
}

async fn list_long_span(
    transaction: &Transaction,
    at: &Location,
    span: Span,
) -> Result<Vec<Listed>, StoreError> {
    let text = format!(
        "SELECT origin, seq, size FROM tim_mailbox_entry WHERE slot = ? AND mailbox = ? AND origin = ? \
         AND seq > ? AND seq <= ? ORDER BY seq LIMIT {}",
        PAGE_ENTRIES + 1
    );
    let values = params![
        at.0,
        at.1,
        i16::from(span.origin),
        signed(span.after),
        signed(span.through)
    ];
    transaction.query(MAILBOX_ENTRY.select(), &text, values).await
}

/// Cuts each list to a page, and fills the page.
async fn load_mailbox_entries(transaction: &Transaction, readings: &mut [Reading]) -> Result<(), StoreError> {
    let mut missing = Vec::new();
    for Reading { at, page, listed, .. } in readings.iter_mut() {
        listed.sort_unstable_by_key(|entry| entry.stamp);
        let length = page_length(listed.iter().map(|entry| entry.size)).max(1);
        page.more = listed.len() > length;
        listed.truncate(length);
        let unloaded = listed.iter().filter(|entry| entry.sealed.is_none());
        missing.extend(unloaded.map(|entry| at.entry_key(entry.stamp)));
    }
    let mut loaded = BTreeMap::new();
    if !missing.is_empty() {
        loaded = transaction.find_all::<entity::MailboxEntry>(&missing).await?;
    }
    for Reading { at, page, listed, .. } in readings {
        for Listed { stamp, sealed, .. } in listed.drain(..) {
            // A trim may have deleted it since it was listed.
            let sealed = sealed.or_else(|| Some(loaded.get(&at.entry_key(stamp))?.sealed.clone()));
            let data = sealed.and_then(|sealed| {
                let data = transaction
                    .database
                    .open_sealed(place(&MAILBOX_ENTRY, &[&at.1]), sealed);
                data.inspect_err(report_damage).ok()
            });
            page.push(stamp, data.map(Into::into));
        }
    }
    Ok(())
}
