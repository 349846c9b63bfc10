//! Lists and counts a peer's owed rows.

use std::fmt::Write as _;

use sea_orm::QueryResult;
use tim_core::id::{DataCenterNumber, Slot};

use super::{CLEARED, Owed, OwedKey, OwedKind, OwedPeer, OwedPosition, peer_key};
use crate::sql::column::KeyedId;
use crate::sql::entity::OWED;
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::keys::RowKey;
use crate::sql::param::params;
use crate::sql::seal::place;
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;

/// The most rows in one listing.
pub const MAX_OWED_LISTED: u32 = 1_024;

/// The most rows of each kind that [`backlog`] counts.
pub(super) const COUNTED_MAX: u32 = 100_000;

/// The order of a listing, by the time since which a row is owed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OwedOrder {
    Newest,
    /// Oldest first, after an [`Owed::position`].
    Oldest(Option<OwedPosition>),
}

/// A page of owed rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OwedQuery<P = DataCenterNumber> {
    pub peer: P,
    pub kind: OwedKind,
    /// The order and the start.
    pub order: OwedOrder,
    /// The most rows, up to [`MAX_OWED_LISTED`].
    pub limit: u32,
}

impl<P: Into<OwedPeer>> OwedQuery<P> {
    /// Returns the same query with its peer as an [`OwedPeer`].
    pub fn generalise(self) -> OwedQuery<OwedPeer> {
        OwedQuery {
            peer: self.peer.into(),
            kind: self.kind,
            order: self.order,
            limit: self.limit,
        }
    }
}

/// Everything that one database owes to one peer.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Backlog {
    /// The number of rows. At most 100,000 of each kind are counted.
    pub rows: u64,
    /// Since when the oldest row is owed, in Unix nanoseconds.
    pub oldest_ns: Option<i64>,
}

/// Lists owed rows in the ranges that this database serves. A damaged row is logged and left out.
pub async fn list(
    database: &Database,
    query: OwedQuery<impl Into<OwedPeer>>,
) -> Result<Vec<Owed>, StoreError> {
    let query = query.generalise();
    database
        .transact(Access::Read, async |transaction| {
            list_in(transaction, query).await
        })
        .await
}

/// Counts the rows that are owed to a peer.
pub async fn backlog(database: &Database, peer: impl Into<OwedPeer>) -> Result<Backlog, StoreError> {
    let peer = peer_key(database, peer);
    database
        .transact(Access::Read, async |transaction| {
            backlog_in(transaction, peer).await
        })
        .await
}

fn listed_row(database: &Database, peer: RowKey, row: &QueryResult) -> Result<Owed, StoreError> {
    let (slot, KeyedId(subject), first, last, since_ns, sealed, version) = database.decode(row)?;
    Ok(Owed {
        subject: database.decrypt(place(&OWED, &[&subject, &peer]), sealed)?,
        first,
        last,
        since_ns,
        key: OwedKey { slot, subject, peer },
        version,
    })
}

async fn list_in(transaction: &Transaction, query: OwedQuery<OwedPeer>) -> Result<Vec<Owed>, StoreError> {
    let peer = peer_key(&transaction.database, query.peer);
    let mut values = params![peer, query.kind as i16];
    let mut text = String::from(
        "SELECT slot, subject, first_seq, last_seq, since_ns, sealed, version FROM tim_owed \
         WHERE peer = ? AND kind = ?",
    );
    if let OwedOrder::Oldest(Some(after)) = query.order {
        text.push_str(" AND since_ns >= ? AND (since_ns > ? OR subject > ?)");
        values.extend(params![after.since_ns, after.since_ns, after.subject]);
    }
    text.push_str(&transaction.and_served(&mut values).await?);
    let order = match query.order {
        OwedOrder::Newest => "since_ns DESC, subject DESC",
        OwedOrder::Oldest(_) => "since_ns, subject",
    };
    let _ = write!(
        text,
        " ORDER BY {order} LIMIT {}",
        query.limit.min(MAX_OWED_LISTED)
    );
    transaction.order_by_index().await?;
    let rows = transaction.rows(OWED.select(), &text, values).await?;
    let report = |error: &StoreError| {
        tracing::warn!(
            code = error.cause().code,
            "skipping an owed row: {}",
            error.report()
        );
    };
    let decode = |row| {
        listed_row(&transaction.database, peer, row)
            .inspect_err(report)
            .ok()
    };
    Ok(rows.iter().filter_map(decode).collect())
}

async fn backlog_in(transaction: &Transaction, peer: RowKey) -> Result<Backlog, StoreError> {
    let mut ranges = Vec::new();
    let text = format!(
        "SELECT COUNT(*), MIN(since_ns) FROM (SELECT since_ns FROM tim_owed WHERE peer = ? AND kind = ?{} \
         ORDER BY since_ns, subject LIMIT {COUNTED_MAX}) AS counted",
        transaction.and_served(&mut ranges).await?
    );
    transaction.order_by_index().await?;
    let mut backlog = Backlog::default();
    for kind in OwedKind::ALL {
        let mut values = params![peer, kind as i16];
        values.extend(ranges.iter().cloned());
        let counted: Option<(u64, Option<i64>)> = transaction.first(OWED.select(), &text, values).await?;
        if let Some((rows, oldest_ns)) = counted {
            backlog.rows += rows;
            backlog.oldest_ns = backlog.oldest_ns.into_iter().chain(oldest_ns).min();
        }
    }
    Ok(backlog)
}

/// Returns the first entry of a conversation that is owed to any peer.
pub(crate) async fn first_seq(
    transaction: &Transaction,
    slot: Slot,
    conversation: &RowKey,
) -> Result<Option<i64>, StoreError> {
    let text =
        format!("SELECT MIN(first_seq) FROM tim_owed WHERE slot = ? AND subject = ? AND kind <> {CLEARED}");
    let values = params![slot, conversation];
    Ok(transaction
        .first(OWED.select(), &text, values)
        .await?
        .unwrap_or(None))
}
