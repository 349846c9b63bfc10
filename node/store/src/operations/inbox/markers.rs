//! Reads what a conversation has lost without a notice, for devices that store its messages.

use std::collections::HashMap;

use tim_core::conversation::Replica;
use tim_core::id::{ConversationId, Mid, Seq};

use super::details::{InboxMarkers, Target};
use crate::sql::entity::EVENT;
use crate::sql::error::StoreError;
use crate::sql::param::param;
use crate::sql::transaction::Transaction;
use crate::tables::erasure_marker;
use crate::tables::replica::{self, RECORD_COLUMNS};

/// Returns the erasure markers of the targets that request them, with their indexes. Without any it runs no
/// statement.
pub(super) async fn inbox_erasures(
    transaction: &Transaction,
    targets: &[Target<'_>],
) -> Result<Vec<(usize, u64)>, StoreError> {
    let mut wanted: Vec<usize> = (0..targets.len()).collect();
    wanted.retain(|index| targets[*index].query.with_markers);
    if wanted.is_empty() {
        return Ok(Vec::new());
    }
    let ids: Vec<ConversationId> = wanted
        .iter()
        .map(|index| targets[*index].query.conversation)
        .collect();
    Ok(wanted
        .into_iter()
        .zip(erasure_marker::read(transaction, &ids).await?)
        .collect())
}

/// Completes the result of [`inbox_erasures`].
#[tim_macros::boxed]
pub(super) async fn inbox_markers(
    transaction: &Transaction,
    targets: &[Target<'_>],
    replicas: &HashMap<usize, Replica>,
    erasures: Vec<(usize, u64)>,
) -> Result<HashMap<usize, InboxMarkers>, StoreError> {
    let mut markers = HashMap::new();
    for (index, erasure) in erasures {
        let expired = highest_expired(transaction, &targets[index], replicas.get(&index)).await?;
        markers.insert(index, InboxMarkers { erasure, expired });
    }
    Ok(markers)
}

async fn highest_expired(
    transaction: &Transaction,
    target: &Target<'_>,
    replica: Option<&Replica>,
) -> Result<Mid, StoreError> {
    let trimmed = target.query.summary.trimmed;
    let Some(replica) = replica else {
        return Ok(Mid::from(trimmed));
    };
    let highest = replica
        .floor
        .mids()
        .fold(Mid::from(trimmed.min(replica.base)), Mid::max);
    // A signed log keeps its expired events, so they do not raise its floor.
    if replica.is_signed && trimmed > replica.base {
        return Ok(highest.max(highest_mid_until(transaction, target, trimmed).await?));
    }
    Ok(highest)
}

/// Returns the highest `mid` among the events up to `seq`, which is that of a head after it.
async fn highest_mid_until(
    transaction: &Transaction,
    target: &Target<'_>,
    seq: Seq,
) -> Result<Mid, StoreError> {
    let text = format!(
        "SELECT {RECORD_COLUMNS} FROM tim_event e WHERE e.slot = ? AND e.conversation = ? AND e.seq = ?"
    );
    let mut values = transaction.conversation_key(&target.query.conversation);
    values.push(param(seq));
    let rows = transaction.rows(EVENT.select(), &text, values).await?;
    // A damaged record must not fail the list.
    let record = rows
        .first()
        .and_then(|row| replica::readable_record(&transaction.database, &target.key, row));
    Ok(record.map_or(Mid(0), |record| {
        let heads = record.heads.iter().map(|head| head.mid);
        heads.fold(record.header.mid, Mid::max)
    }))
}
