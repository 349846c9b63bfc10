//! Translates delivery cursors to and from their wire form between data centres.

use std::collections::HashMap;

use tim_core::conversation::{CursorPosition, CursorWalk, EventRecord, EventRef};
use tim_core::id::{DataCenterNumber, Epoch, Seq};

use super::log::{Log, load_logs};
use crate::sql::admit::{Admitted, BY_SEQ};
use crate::sql::column::Sealed;
use crate::sql::entity::{EVENT, MEMBER};
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::keys::RowKey;
use crate::sql::param::params;
use crate::sql::queries::Query;
use crate::sql::statement::{KeyColumn, KeyRows, join, key_rows, signed};
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;
use crate::tables::cursor::{self, CursorAdvance};
use crate::tables::ids::CursorId;
use crate::tables::replica::{self, RECORD_COLUMNS};

/// The sizes of the pages of one scan. A longer scan is abandoned and the cursor stays, so its device may see
/// messages again. That happens only behind a long run of concurrent events, and ends when the device has
/// confirmed both runs.
const WALK_PAGES: [usize; 6] = [16, 256, 1_024, 1_024, 1_024, 1_024];

/// A cursor from another data centre.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ForeignCursor {
    pub id: CursorId,
    pub position: CursorPosition,
}

/// A conversation's log, and a cursor in it if its row exists.
type Located = Admitted<(Log, Option<Seq>)>;

/// The result of translating a foreign cursor.
#[derive(Debug, Clone, Copy)]
enum Translated {
    /// It names an event that has yet to arrive.
    Missing,
    /// The local cursor is at least as far.
    Behind,
    /// The local cursor advances to here, or is created here.
    At(Seq),
}

/// Returns cursors in their wire form; `None` for one without a row.
pub async fn cursor_positions(
    database: &Database,
    cursors: &[(CursorId, Epoch)],
) -> Result<Vec<Admitted<Option<CursorPosition>>>, StoreError> {
    database
        .transact(Access::Read, async |transaction| {
            cursor_positions_in(transaction, cursors).await
        })
        .await
}

/// Advances cursors over the entries that the peer `from` has confirmed. Returns `false` for one that names
/// an event that has yet to arrive. Only a cursor that moves becomes owed to the other peers, so relaying
/// ends. Safe to repeat.
#[tim_macros::boxed]
pub async fn merge_cursors(
    database: &Database,
    from: DataCenterNumber,
    cursors: &[(ForeignCursor, Epoch)],
) -> Result<Vec<Admitted<bool>>, StoreError> {
    // The scans take no locks. Their results stay valid, because logs only grow and cursors only advance.
    let translated = database
        .transact(Access::Read, async |transaction| {
            translate_cursors(transaction, cursors).await
        })
        .await?;
    let mut indexes = Vec::new();
    let mut advances = Vec::new();
    for (index, ((ForeignCursor { id, .. }, epoch), translated)) in
        cursors.iter().zip(&translated).enumerate()
    {
        if let Ok(Translated::At(to)) = *translated {
            indexes.push(index);
            advances.push(CursorAdvance {
                conversation: id.conversation,
                epoch: *epoch,
                account: id.account.clone(),
                class: id.class,
                from: to,
                to,
            });
        }
    }
    let is_merged = |one: Admitted<Translated>| one.map(|one| !matches!(one, Translated::Missing));
    let mut merged: Vec<_> = translated.into_iter().map(is_merged).collect();
    if !advances.is_empty() {
        let advanced = cursor::merge(database, &advances, from).await?;
        for (index, advanced) in indexes.into_iter().zip(advanced) {
            merged[index] = advanced.map(|_| true);
        }
    }
    Ok(merged)
}

async fn locate_cursors(
    transaction: &mut Transaction,
    cursors: Vec<(&CursorId, Epoch)>,
) -> Result<Vec<Located>, StoreError> {
    let conversations = cursors.iter().map(|(id, epoch)| (id.conversation, *epoch));
    let logs = load_logs(transaction, conversations.collect()).await?;
    let mut keys = KeyRows::new();
    for (index, ((id, _), log)) in cursors.iter().zip(&logs).enumerate() {
        let Ok(log) = log else { continue };
        let row = keys.row().number(index as i64).number(i64::from(log.slot.0));
        let account = transaction.database.keys().account(&id.account);
        row.bytes(&log.key).bytes(&account).number(id.class.0.into());
    }
    let query = Query::over(keys, MEMBER.select(), || {
        let columns = [
            &BY_SEQ[..3],
            &[KeyColumn::Bytes("account"), KeyColumn::Number("class")],
        ]
        .concat();
        format!(
            "SELECT k.place, m.position FROM {keys} {join} tim_member m ON m.slot = k.slot \
             AND m.conversation = k.conversation AND m.account = k.account AND m.class = k.class",
            keys = key_rows(transaction.engine(), &columns),
            join = join(transaction.engine()),
        )
    });
    let mut located: Vec<Located> = logs.into_iter().map(|log| log.map(|log| (log, None))).collect();
    for (index, position) in transaction.fetch::<(usize, Seq)>(query).await? {
        if let Ok((_, cursor)) = &mut located[index] {
            *cursor = Some(position);
        }
    }
    Ok(located)
}

async fn cursor_positions_in(
    transaction: &mut Transaction,
    cursors: &[(CursorId, Epoch)],
) -> Result<Vec<Admitted<Option<CursorPosition>>>, StoreError> {
    let ids = cursors.iter().map(|(id, epoch)| (id, *epoch));
    let located = locate_cursors(transaction, ids.collect()).await?;
    let mut keys = KeyRows::new();
    for (index, one) in located.iter().enumerate() {
        if let Ok((log, Some(cursor))) = one
            && *cursor > log.base()
        {
            log.add_key(&mut keys, index, cursor.0);
        }
    }
    let query = Query::over(keys, EVENT.select(), || {
        format!(
            "SELECT k.place, {RECORD_COLUMNS} FROM {keys} {join} tim_event e \
             ON e.slot = k.slot AND e.conversation = k.conversation AND e.seq = k.seq",
            keys = key_rows(transaction.engine(), &BY_SEQ),
            join = join(transaction.engine()),
        )
    });
    let mut rows: HashMap<usize, (RowKey, Sealed)> = HashMap::from_iter(transaction.fetch(query).await?);
    let mut positions = Vec::with_capacity(located.len());
    for (index, one) in located.into_iter().enumerate() {
        let (log, cursor) = match one {
            Ok((log, Some(cursor))) => (log, cursor),
            other => {
                positions.push(other.map(|_| None));
                continue;
            }
        };
        // Without its record, the position falls back to one that is certainly confirmed.
        let record = match rows.remove(&index) {
            Some(columns) => replica::event_record(&transaction.database, &log.key, columns).ok(),
            None if cursor > log.base() => records_before(transaction, &log, (log.base(), cursor), 1)
                .await?
                .pop()
                .flatten(),
            None => None,
        };
        let older = CursorPosition::Seq(cursor.min(log.base()));
        positions.push(Ok(Some(
            record.map_or(older, |record| CursorPosition::Heads(record.heads)),
        )));
    }
    Ok(positions)
}

async fn translate_cursors(
    transaction: &mut Transaction,
    cursors: &[(ForeignCursor, Epoch)],
) -> Result<Vec<Admitted<Translated>>, StoreError> {
    let ids = cursors.iter().map(|(cursor, epoch)| (&cursor.id, *epoch));
    let located = locate_cursors(transaction, ids.collect()).await?;
    let mut keys = KeyRows::new();
    for (index, ((cursor, _), one)) in cursors.iter().zip(&located).enumerate() {
        if let (CursorPosition::Heads(heads), Ok((log, _))) = (&cursor.position, one) {
            for head in heads {
                keys.row()
                    .number(index as i64)
                    .bytes(&log.key)
                    .number(signed(head.mid.0));
            }
        }
    }
    let mut records: HashMap<usize, Vec<EventRecord>> = HashMap::new();
    let query = replica::events_by_mid(transaction, RECORD_COLUMNS, keys);
    for (index, columns) in transaction.fetch::<(usize, _)>(query).await? {
        if let Ok((log, _)) = &located[index] {
            let record = replica::event_record(&transaction.database, &log.key, columns);
            records.entry(index).or_default().extend(record.ok());
        }
    }
    let mut translated = Vec::with_capacity(cursors.len());
    for (index, ((cursor, _), one)) in cursors.iter().zip(located).enumerate() {
        let (log, local) = match one {
            Ok(located) => located,
            Err(refusal) => {
                translated.push(Err(refusal));
                continue;
            }
        };
        let confirmed = match &cursor.position {
            CursorPosition::Seq(seq) => Some(log.base().min(*seq)),
            CursorPosition::Heads(heads) => {
                let found = records.remove(&index).unwrap_or_default();
                confirmed_prefix(transaction, &log, heads, found, local.unwrap_or_default()).await?
            }
        };
        translated.push(Ok(match confirmed {
            None => Translated::Missing,
            Some(seq) if local.is_some_and(|local| local >= seq) => Translated::Behind,
            Some(seq) => Translated::At(seq),
        }));
    }
    Ok(translated)
}

/// Returns how far the local log consists of `heads`, their ancestors and entries up to `local`; `None` if a
/// head has yet to arrive. `found` are the stored events with the `mid`s of the heads.
async fn confirmed_prefix(
    transaction: &Transaction,
    log: &Log,
    heads: &[EventRef],
    mut found: Vec<EventRecord>,
    local: Seq,
) -> Result<Option<Seq>, StoreError> {
    found.retain(|record| heads.contains(&record.event()));
    let is_settled =
        |head: &EventRef| log.may_hide(head) || found.iter().any(|record| record.event() == *head);
    if !heads.iter().all(is_settled) {
        return Ok(None);
    }
    // Every event follows the entries that are older than replication.
    let known = local.max(log.base());
    let Some(newest) = found
        .into_iter()
        .max_by_key(|record| record.seq)
        .filter(|record| record.seq > known)
    else {
        return Ok(Some(if heads.is_empty() { local } else { known }));
    };
    let mut walk = CursorWalk::new(heads, newest.seq);
    let mut oldest = newest.seq;
    if walk.visit(&newest).is_break() {
        return Ok(Some(walk.position()));
    }
    for limit in WALK_PAGES {
        let records = records_before(transaction, log, (known, Seq(oldest.0 - 1)), limit).await?;
        for record in &records {
            let Some(record) = record else {
                return Ok(Some(known));
            };
            if walk.visit(record).is_break() {
                return Ok(Some(walk.position()));
            }
            oldest = record.seq;
        }
        if records.len() < limit {
            return Ok(Some(walk.position()));
        }
    }
    Ok(Some(known))
}

/// Reads the newest events after `after` and up to `until`, newest first; `None` stands for a damaged one.
async fn records_before(
    transaction: &Transaction,
    log: &Log,
    (after, until): (Seq, Seq),
    limit: usize,
) -> Result<Vec<Option<EventRecord>>, StoreError> {
    let text = format!(
        "SELECT {RECORD_COLUMNS} FROM tim_event e WHERE e.slot = ? AND e.conversation = ? \
         AND e.seq > ? AND e.seq <= ? ORDER BY e.seq DESC LIMIT {limit}"
    );
    let mut values = params![log.slot, log.key];
    values.extend(params![after, until]);
    let rows = transaction.rows(EVENT.select(), &text, values).await?;
    Ok(rows
        .iter()
        .map(|row| replica::readable_record(&transaction.database, &log.key, row))
        .collect())
}
