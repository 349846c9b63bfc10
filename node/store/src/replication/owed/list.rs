//! Lists and counts a peer's owed rows.

use std::fmt::Write as _;

use sea_orm::{QueryResult, Value};
use tim_core::id::{DataCenterNumber, Slot};

use super::{CLEARED, Owed, OwedKey, OwedKind, OwedPeer, OwedPosition};
use crate::column::KeyedId;
use crate::entity::OWED;
use crate::error::StoreError;
use crate::fence::Access;
use crate::keys::RowKey;
use crate::replication::rows::place;
use crate::store::Database;
use crate::transaction::Transaction;

/// The most rows in one listing.
pub const MAX_OWED_LISTED: u32 = 1_024;

/// The most rows of each kind that [`Database::backlog`] counts.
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

impl Database {
    /// Lists owed rows in the ranges that this database serves. A damaged row is logged and left out.
    pub async fn owed(&self, query: OwedQuery<impl Into<OwedPeer>>) -> Result<Vec<Owed>, StoreError> {
        let query = query.generalise();
        self.transact(Access::Read, async |transaction| {
            transaction.list_owed(query).await
        })
        .await
    }

    /// Counts the rows that are owed to a peer.
    pub async fn backlog(&self, peer: impl Into<OwedPeer>) -> Result<Backlog, StoreError> {
        let peer = self.peer_key(peer);
        self.transact(Access::Read, async |transaction| transaction.backlog(peer).await)
            .await
    }

    fn listed_row(&self, peer: RowKey, row: &QueryResult) -> Result<Owed, StoreError> {
        let (slot, KeyedId(subject), first, last, since_ns, sealed, version) = self.decode(row)?;
        Ok(Owed {
            subject: self.decrypt(place(&OWED, &[&subject, &peer]), sealed)?,
            first,
            last,
            since_ns,
            key: OwedKey { slot, subject, peer },
            version,
        })
    }
}

impl Transaction {
    async fn list_owed(&self, query: OwedQuery<OwedPeer>) -> Result<Vec<Owed>, StoreError> {
        let peer = self.database.peer_key(query.peer);
        let mut values: Vec<Value> = vec![peer.to_vec().into(), (query.kind as i16).into()];
        let mut text = String::from(
            "SELECT slot, subject, first_seq, last_seq, since_ns, sealed, version FROM tim_owed \
             WHERE peer = ? AND kind = ?",
        );
        if let OwedOrder::Oldest(Some(after)) = query.order {
            text.push_str(" AND since_ns >= ? AND (since_ns > ? OR subject > ?)");
            values.extend([
                after.since_ns.into(),
                after.since_ns.into(),
                after.subject.to_vec().into(),
            ]);
        }
        text.push_str(&self.and_served(&mut values).await?);
        let order = match query.order {
            OwedOrder::Newest => "since_ns DESC, subject DESC",
            OwedOrder::Oldest(_) => "since_ns, subject",
        };
        let _ = write!(
            text,
            " ORDER BY {order} LIMIT {}",
            query.limit.min(MAX_OWED_LISTED)
        );
        self.order_by_index().await?;
        let rows = self.rows(OWED.select(), &text, values).await?;
        let report = |error: &StoreError| {
            tracing::warn!(
                code = error.cause().code,
                "skipping an owed row: {}",
                error.report()
            );
        };
        let decode = |row| self.database.listed_row(peer, row).inspect_err(report).ok();
        Ok(rows.iter().filter_map(decode).collect())
    }

    async fn backlog(&self, peer: RowKey) -> Result<Backlog, StoreError> {
        let mut ranges = Vec::new();
        let text = format!(
            "SELECT COUNT(*), MIN(since_ns) FROM (SELECT since_ns FROM tim_owed WHERE peer = ? AND kind = ?{} \
             ORDER BY since_ns, subject LIMIT {COUNTED_MAX}) AS counted",
            self.and_served(&mut ranges).await?
        );
        self.order_by_index().await?;
        let mut backlog = Backlog::default();
        for kind in OwedKind::ALL {
            let mut values: Vec<Value> = vec![peer.to_vec().into(), (kind as i16).into()];
            values.extend(ranges.iter().cloned());
            let counted: Option<(u64, Option<i64>)> = self.first(OWED.select(), &text, values).await?;
            if let Some((rows, oldest_ns)) = counted {
                backlog.rows += rows;
                backlog.oldest_ns = backlog.oldest_ns.into_iter().chain(oldest_ns).min();
            }
        }
        Ok(backlog)
    }

    /// Returns the first entry of a conversation that is owed to any peer.
    pub(crate) async fn first_owed(
        &self,
        slot: Slot,
        conversation: &RowKey,
    ) -> Result<Option<i64>, StoreError> {
        let text = format!(
            "SELECT MIN(first_seq) FROM tim_owed WHERE slot = ? AND subject = ? AND kind <> {CLEARED}"
        );
        let values = vec![(slot.0 as i32).into(), conversation.to_vec().into()];
        Ok(self.first(OWED.select(), &text, values).await?.unwrap_or(None))
    }
}
