//! The owed rows of a cluster in a network: from the router's rows to one row per recipient cluster.

use sea_orm::QueryResult;
use tim_core::id::{ConversationId, Epoch, Seq};
use tim_federation::ClusterId;

use super::clear::{change_owed_in, clear_row};
use super::list::{Backlog, COUNTED_MAX};
use super::mark::{OwedWrites, write_rows};
use super::{CLEARED, Owed, OwedKey, OwedPeer, ROUTER, Subject, subject_key, wall_ns};
use crate::sql::column::Sealed;
use crate::sql::entity::{self, OWED, REPLICA};
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::keys::RowKey;
use crate::sql::param::params;
use crate::sql::seal::place;
use crate::sql::statement::signed;
use crate::sql::store::Database;
use crate::system::job::{KeyCursor, Scanned};
use crate::tables::replica;

/// A listed row of [`OwedPeer::Router`], and the clusters that it is owed to.
#[derive(Debug, Clone)]
pub struct Routed {
    pub row: Owed,
    /// Each cluster with its first and last owed entry. Without any, the row is only cleared.
    pub to: Vec<(ClusterId, Seq, Seq)>,
}

/// Replaces rows of the router with rows of clusters, in one transaction. What was marked after the listing
/// stays owed to the router, and so do rows in a range that accepts no writes. Safe to repeat.
pub async fn route(database: &Database, routed: &[Routed]) -> Result<(), StoreError> {
    let keys: &[OwedKey] = &routed.iter().map(|one| one.row.key).collect::<Vec<_>>();
    let now_ns = wall_ns();
    let advance =
        &move |row: &mut entity::Owed, index: usize| advance_routed(row, &routed[index].row, now_ns);
    database
        .transact(Access::Write, async |transaction| {
            change_owed_in(transaction, keys, advance).await?;
            let mut owed_writes = OwedWrites::default();
            for Routed { row, to } in routed {
                let subject = match &row.subject {
                    Subject::Offer(conversation, _) => Subject::Conversation(*conversation),
                    other => other.clone(),
                };
                if transaction.writable_fence(row.key.slot).is_some() {
                    for (cluster, first, last) in to {
                        owed_writes.add(
                            database,
                            &subject,
                            [(OwedPeer::Cluster(*cluster), *first, *last)],
                        )?;
                    }
                }
            }
            write_rows(transaction, owed_writes).await?;
            Ok(())
        })
        .await
}

/// Returns the clusters that have rows here, cleared or not. It takes one index lookup per cluster.
pub async fn clusters(database: &Database) -> Result<Vec<ClusterId>, StoreError> {
    let text = "SELECT subject, peer, sealed FROM tim_owed WHERE peer > ? \
                ORDER BY peer, kind, since_ns, subject LIMIT 1";
    let mut clusters = Vec::new();
    let mut after = ROUTER;
    loop {
        let rows = database
            .transact(Access::Read, async |transaction| {
                transaction.order_by_index().await?;
                let values = params![after];
                transaction.rows(OWED.select(), text, values).await
            })
            .await?;
        let Some(row) = rows.first() else {
            return Ok(clusters);
        };
        (_, after) = database.decode::<(Vec<u8>, RowKey)>(row)?;
        match recipient(database, row) {
            Ok(OwedPeer::Cluster(cluster)) => clusters.push(cluster),
            Ok(_) => {}
            Err(error) => tracing::warn!(
                code = error.cause().code,
                "skipping an owed row: {}",
                error.report()
            ),
        }
    }
}

/// Returns the recipients that a signed conversation's events are owed to.
pub async fn peers(
    database: &Database,
    conversation: &ConversationId,
    epoch: Epoch,
) -> Result<Vec<OwedPeer>, StoreError> {
    let rows = recipients(database, &Subject::Conversation(*conversation), epoch).await?;
    Ok(rows.into_iter().map(|(peer, _)| peer).collect())
}

/// Returns the recipients that a subject in a signed conversation is owed to, each with its first owed entry.
pub async fn recipients(
    database: &Database,
    subject: &Subject,
    epoch: Epoch,
) -> Result<Vec<(OwedPeer, Seq)>, StoreError> {
    let text = &format!(
        "SELECT subject, peer, sealed, first_seq FROM tim_owed \
         WHERE slot = ? AND subject = ? AND kind <> {CLEARED}"
    );
    let slot = subject.slot();
    let key = subject_key(database, subject);
    let rows = database
        .transact(Access::Read, async |transaction| {
            transaction.admit_slot(slot, epoch, Access::Read).await?;
            let values = params![slot, key];
            transaction.rows(OWED.select(), text, values).await
        })
        .await?;
    let decode = |row| {
        let (.., first): (RowKey, RowKey, Sealed, Seq) = database.decode(row)?;
        Ok((recipient(database, row)?, first))
    };
    rows.iter().map(decode).collect()
}

/// Counts the rows of all recipients, up to 100,000.
pub async fn total_backlog(database: &Database) -> Result<Backlog, StoreError> {
    let rows = database
        .transact(Access::Read, async |transaction| {
            let mut values = Vec::new();
            let text = format!(
                "SELECT COUNT(*), MIN(since_ns) FROM (SELECT since_ns FROM tim_owed \
                 WHERE kind <> {CLEARED}{} LIMIT {COUNTED_MAX}) AS counted",
                transaction.and_served(&mut values).await?
            );
            transaction.rows(OWED.select(), &text, values).await
        })
        .await?;
    let (rows, oldest_ns) = database.decode_all(&rows)?.pop().unwrap_or_default();
    Ok(Backlog { rows, oldest_ns })
}

/// Lists the replicated conversations in the served ranges, in key order. The list ends with an empty page.
pub async fn replicated_conversations(
    database: &Database,
    after: Option<KeyCursor>,
    limit: u32,
) -> Result<Vec<Scanned<ConversationId>>, StoreError> {
    database
        .transact(Access::Read, async |transaction| {
            let (slot, key) = KeyCursor::bounds(after);
            let mut values = params![slot, slot, key];
            let served = transaction.and_served(&mut values).await?;
            let text = format!(
                "SELECT slot, conversation, sealed, version FROM tim_replica WHERE slot >= ? \
                 AND (slot > ? OR conversation > ?){served} ORDER BY slot, conversation LIMIT {limit}"
            );
            let mut page = Vec::new();
            for (slot, key, sealed, version) in transaction.query(REPLICA.select(), &text, values).await? {
                let replica = replica::decode(database, &key, sealed, version);
                page.push(Scanned::new(
                    slot,
                    key,
                    replica.map(|replica| replica.conversation),
                ));
            }
            Ok(page)
        })
        .await
}

/// Decodes the columns `subject`, `peer` and `sealed` of a row of the router or a cluster.
fn recipient(database: &Database, row: &QueryResult) -> Result<OwedPeer, StoreError> {
    let (subject, peer, sealed): (RowKey, RowKey, Sealed) = database.decode(row)?;
    if peer == ROUTER {
        return Ok(OwedPeer::Router);
    }
    let (_, cluster): (Subject, ClusterId) = database.decrypt(place(&OWED, &[&subject, &peer]), sealed)?;
    Ok(OwedPeer::Cluster(cluster))
}

/// Removes from a locked row what it held when it was listed.
fn advance_routed(row: &mut entity::Owed, listed: &Owed, now_ns: i64) {
    if row.version == listed.version {
        return clear_row(row);
    }
    row.since_ns = now_ns;
    let first = signed(listed.first.0);
    let last = signed(listed.last.0);
    let has_grown = row.first_seq == first && row.last_seq > last;
    if has_grown && matches!(listed.subject, Subject::Conversation(_)) {
        row.first_seq = last + 1;
    }
}
