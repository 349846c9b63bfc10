//! Looks up the nodes' receipts in a database; see [`tim_core::rewind::continuity`].

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

use tim_core::id::DatabaseName;
use tim_core::rewind::continuity::{Claim, Claims, Continuity, Receipt, WriterState};
use tim_core::rewind::{HighWaterMark, INCOMPLETE};

use super::writers::writers_in;
use crate::sql::dsn::Engine;
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::param::params;
use crate::sql::schema::JOURNAL;
use crate::sql::store::{Database, Store};
use crate::sql::tag_search::TagSearch;
use crate::sql::timeline::TABLE;
use crate::sql::transaction::{Transaction, summary};

/// A high-water mark replaces a receipt of this age, so that its row stays near the journal's end.
const RECEIPT_AGE_MAX_MS: u64 = 4_000;

/// Returns what this process requires of a database, unless a commit is in flight. Read the high-water mark
/// afterwards, because it replaces receipts.
#[must_use]
pub fn claim(store: &Store, name: &DatabaseName) -> Option<Claim> {
    let (_, process) = store.shared.timelines.writer.get()?;
    let floor = store.rewind_summary().ledger.floor(name);
    let seen = store.shared.timelines.of(name);
    let receipts = seen.receipts();
    (!receipts.is_committing()).then(|| Claim::new(*process, &receipts.all(), floor, store.shared.now()))
}

/// Returns whether the database has the commits of all its writers. It declares nothing.
#[tim_macros::boxed]
pub async fn continuity(database: &Database, claims: &Claims) -> Result<Continuity, StoreError> {
    if database.engine() == Engine::MySql {
        // A member of a Galera cluster applies the previous writer's commits before it completes one of its
        // own.
        database
            .transact(Access::Write, async |transaction| {
                transaction.written.resets_readers = true;
                Ok(())
            })
            .await?;
    }
    database
        .transact(Access::Read, async |transaction| {
            let (row, _) = transaction.timeline("").await?;
            if row.mark < transaction.mark {
                return Ok(Continuity::Broken);
            }
            continuity_in(transaction, claims).await
        })
        .await
}

/// Returns whether [`crate::rewind::raise_high_water_mark`] is due, even if other nodes raise the mark.
#[must_use]
pub fn has_old_receipts(database: &Database) -> bool {
    let oldest = database.inner.timeline.receipts().oldest();
    oldest.is_some_and(|at| database.inner.shared.now().since_ms(at) >= RECEIPT_AGE_MAX_MS)
}

/// Records that a reader has found a committed row missing. [`check_earlier_receipts`] then reports the loss.
pub fn note_loss(database: &Database) {
    database
        .inner
        .timeline
        .loss_mark
        .store(database.high_water_mark().0, Ordering::SeqCst);
}

/// Looks up this process's receipts from a previous server, and those that a read of the journal has missed.
///
/// # Errors
/// [`StoreError::ServerChanged`] if one is missing. Settling the database then declares the rewind.
pub async fn check_earlier_receipts(database: &Database) -> Result<(), StoreError> {
    let seen = &database.inner.timeline;
    let mark = database.high_water_mark();
    let receipts = seen.receipts().unconfirmed(mark);
    if !require(database, &receipts).await? {
        return Err(database.server_changed());
    }
    seen.receipts()
        .confirm(&receipts.iter().map(|receipt| receipt.tag).collect(), mark);
    Ok(())
}

/// Returns whether an intact database has all receipts that this process holds. If not, it is no longer
/// intact.
#[tim_macros::boxed]
pub async fn check_all_receipts(database: &Database) -> Result<bool, StoreError> {
    let connections = &database.inner.connections;
    // Each connection that is opened meanwhile needs another search.
    for _ in 0..=database.inner.limits.connections {
        let check = connections.commit_check().map(|check| (check, check.failures()));
        let receipts = database.inner.timeline.receipts().held();
        if !require(database, &receipts).await? {
            return Ok(false);
        }
        if let Some((check, failures)) = check {
            check.resolve(failures);
        }
        if !connections.may_lack_commits() {
            return Ok(true);
        }
    }
    Err(database.server_changed())
}

/// Returns whether nothing shows a loss in an intact database. Otherwise it marks the database as incomplete.
#[tim_macros::boxed]
pub(super) async fn require(database: &Database, receipts: &[Receipt]) -> Result<bool, StoreError> {
    let seen = &database.inner.timeline;
    let loss_mark = seen.loss_mark.load(Ordering::SeqCst);
    if receipts.is_empty() && loss_mark == 0 {
        return Ok(true);
    }
    let searched = database.transact(Access::Read, async |transaction| {
        let floor = branch_floor(transaction).await?;
        let mut absent = look_up(transaction, receipts, floor).await?;
        if loss_mark >= floor.0.max(1) {
            absent.lost_since_ms.get_or_insert_with(|| seen.marked_ms());
        }
        // A new database may have the name of a removed one.
        if absent.lost_since_ms.is_some() && transaction.all_fences().await?.is_empty() {
            absent.lost_since_ms = None;
        }
        let declared = receipts.iter().filter(|receipt| receipt.mark < floor);
        absent.tags.extend(declared.map(|receipt| receipt.tag));
        Ok((floor, absent))
    });
    let (floor, absent) = searched.await?;
    if let Some(since_ms) = absent.lost_since_ms {
        database
            .transact(Access::Write, async |transaction| {
                if branch_floor(transaction).await? == floor {
                    declare_incomplete(transaction, since_ms).await?;
                }
                Ok(())
            })
            .await?;
    } else {
        seen.receipts().remove(&absent.tags);
        let _ = seen
            .loss_mark
            .compare_exchange(loss_mark, 0, Ordering::SeqCst, Ordering::SeqCst);
    }
    Ok(absent.lost_since_ms.is_none())
}

/// The receipts that a database lacks.
#[derive(Default)]
struct Absent {
    tags: BTreeSet<u64>,
    /// The earliest [`Receipt::marked_ms`] of those that cannot have been trimmed.
    lost_since_ms: Option<i64>,
}

/// Ignores the receipts below `floor`, whose loss a rewind has already declared.
#[tim_macros::boxed]
async fn look_up(
    transaction: &Transaction,
    receipts: &[Receipt],
    floor: HighWaterMark,
) -> Result<Absent, StoreError> {
    let mut receipts = receipts.to_vec();
    receipts.retain(|receipt| receipt.mark >= floor);
    let found = find_tags(transaction, TagSearch::of_receipts(&receipts)).await?;
    receipts.retain(|receipt| !found.contains(&receipt.tag));
    if receipts.is_empty() {
        return Ok(Absent::default());
    }
    // It follows the search, during which rows may have been trimmed.
    let text = "SELECT (SELECT MIN(id) FROM tim_journal), (SELECT MAX(id) FROM tim_journal)";
    let ends: Option<(Option<u64>, Option<u64>)> =
        transaction.first(JOURNAL.select(), text, Vec::new()).await?;
    let (first, last) = ends.unwrap_or_default();
    let ids = first.unwrap_or(0)..=last.unwrap_or(0);
    let now = transaction.database.inner.shared.now();
    let lost = receipts
        .iter()
        .filter(|receipt| receipt.must_be_within(&ids, now));
    Ok(Absent {
        tags: receipts.iter().map(|receipt| receipt.tag).collect(),
        lost_since_ms: lost.map(|receipt| receipt.marked_ms).min(),
    })
}

async fn find_tags(transaction: &Transaction, searches: Vec<TagSearch>) -> Result<BTreeSet<u64>, StoreError> {
    let mut found = BTreeSet::new();
    for search in searches {
        let (text, values) = search.statement();
        let rows: Vec<u64> = transaction.query(JOURNAL.select(), &text, values).await?;
        found.extend(rows);
    }
    Ok(found)
}

fn claimed_tags(claims: &Claims) -> BTreeSet<u64> {
    let claims = claims.iter().filter_map(|(_, claim)| claim.as_ref());
    claims
        .flat_map(|claim| claim.tags.iter().chain(&claim.old_tags))
        .copied()
        .collect()
}

#[tim_macros::boxed]
pub(super) async fn continuity_in(
    transaction: &Transaction,
    claims: &Claims,
) -> Result<Continuity, StoreError> {
    let database = &transaction.database;
    if claims.is_empty() || !database.keeps_receipts() {
        return Ok(Continuity::default());
    }
    let inner = &database.inner;
    let floor = inner.shared.timelines.summary().ledger.floor(database.name());
    let stopped = inner.timeline.receipts().stopped.clone();
    let mut writers = writers_in(transaction).await?;
    for stopped in stopped.writers() {
        let absent = look_up(transaction, &stopped.receipts, floor).await?;
        if absent.lost_since_ms.is_some() {
            return Ok(Continuity::Broken);
        }
        // The caller compares only the marks that were known when this transaction began.
        if absent.tags.is_empty()
            && stopped.mark <= transaction.mark
            && let Some(writer) = writers
                .iter_mut()
                .find(|writer| writer.process == stopped.process)
        {
            writer.state = WriterState::Closed;
        }
    }
    let found = find_tags(transaction, TagSearch::of_tags(&claimed_tags(claims), None)).await?;
    Ok(Continuity::of(&writers, claims, &found))
}

/// Returns the lowest mark since the last rewind of an intact database.
pub(super) async fn branch_floor(transaction: &Transaction) -> Result<HighWaterMark, StoreError> {
    let (row, server) = transaction.timeline("").await?;
    if !row.is_intact(&server, transaction.mark) {
        return Err(transaction.database.server_changed());
    }
    Ok(row.ledger.floor(transaction.database.name()))
}

/// Makes all nodes refuse the database until one has declared a rewind, unless one just has.
///
/// Peers may have raised the high-water mark after the loss, so its time goes back to `since_ms`, where the
/// repair starts.
pub(super) async fn declare_incomplete(transaction: &Transaction, since_ms: i64) -> Result<(), StoreError> {
    let text = "UPDATE tim_timeline SET server = ?, marked_ms = CASE WHEN marked_ms > ? THEN ? ELSE marked_ms END \
                WHERE id = 1 AND rewind_epoch <= ?";
    let values = params![
        INCOMPLETE,
        since_ms,
        since_ms,
        transaction.rewind_epoch().cast_signed()
    ];
    transaction
        .run(summary("UPDATE", TABLE), text, values)
        .await
        .map(drop)
}
