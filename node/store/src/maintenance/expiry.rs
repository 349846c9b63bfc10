//! Stores a database's [`RecordedTime`] as row 0 of `tim_account_rule`, which released nodes ignore.

use tim_core::expiry::RecordedTime;
use tim_core::push;

use crate::sql::entity::{ACCOUNT_BLOCK, OUTBOX, PUSH, REPORT, TOKEN};
use crate::sql::error::StoreError;
use crate::sql::fence::{Access, FenceState};
use crate::sql::param::params;
use crate::sql::store::Database;
use crate::system::migration;
use crate::tables::outbox::{self, PUSH_NOTICE};
use crate::tables::push::{IDLE_QUEUE, WAKE_QUEUES};

const ROW: i16 = 0;

fn decode(row: &[u8]) -> Option<RecordedTime> {
    let (now, rest) = row.split_first_chunk()?;
    Some(RecordedTime {
        now_ms: i64::from_be_bytes(*now),
        confirmed_ms: i64::from_be_bytes(*rest.first_chunk()?),
    })
}

/// Returns `None` until a node has recorded the time.
pub async fn recorded_time(database: &Database) -> Result<Option<RecordedTime>, StoreError> {
    let row = database.transact(Access::Read, async |transaction| {
        migration::rule_row(transaction, ROW).await
    });
    Ok(row.await?.as_deref().and_then(decode))
}

/// Replaces the record. Safe to repeat.
pub async fn record_time(database: &Database, time: RecordedTime) -> Result<(), StoreError> {
    let row = &[time.now_ms.to_be_bytes(), time.confirmed_ms.to_be_bytes()].concat();
    database
        .transact(Access::Write, async |transaction| {
            migration::write_rule_row(transaction, ROW, row).await
        })
        .await
}

/// Deletes expired tokens, blocks, reports and push registrations, and delivered events. Returns their number.
///
/// Expired rows have no effect, so any node may sweep at any time. A range that is being copied keeps its rows,
/// because both sides are compared.
pub async fn sweep_expired(database: &Database, now_ms: i64) -> Result<u64, StoreError> {
    database
        .transact(Access::Write, async |transaction| {
            let starts: Vec<_> = transaction
                .all_fences()
                .await?
                .iter()
                .map(|fence| fence.from)
                .collect();
            transaction.take(&starts).await?;
            // Only the fences that were read under their locks are authoritative.
            let quiet: Vec<_> = transaction
                .fences
                .iter()
                .filter(|fence| !fence.copying && fence.state == FenceState::Open)
                .map(|fence| (fence.from, fence.to))
                .collect();
            let lapsed_ms = now_ms.saturating_sub(push::LIFETIME_MS);
            let abandoned_ns = now_ms.saturating_sub(push::GIVE_UP_MS).saturating_mul(1_000_000);
            let sent_events = outbox::sent_events_condition(transaction).await?;
            let queues = WAKE_QUEUES.map(|queue| queue.to_string()).join(", ");
            let idle = format!("queue = {IDLE_QUEUE} AND due_ms <= ?");
            let wakes = format!("queue IN ({queues}) AND due_ms <= ?");
            let notices = format!("target = {PUSH_NOTICE} AND sent = 0 AND made_ns <= ?");
            let mut swept = 0;
            for (from, to) in quiet {
                let over = [
                    (&TOKEN, "expires_ms <= ?", now_ms),
                    (&ACCOUNT_BLOCK, "until_ms <= ?", now_ms),
                    (&REPORT, "expires_ms <= ?", now_ms),
                    (&OUTBOX, sent_events.as_str(), 1),
                    (&PUSH, idle.as_str(), now_ms),
                    // Left over after push, or one of its providers, was turned off.
                    (&PUSH, wakes.as_str(), lapsed_ms),
                    (&OUTBOX, notices.as_str(), abandoned_ns),
                ];
                for (table, condition, value) in over {
                    // `+ 0` makes the planner use the index of the reports' expiry.
                    let slot = if table.code == REPORT.code {
                        "slot + 0"
                    } else {
                        "slot"
                    };
                    let name = table.name;
                    let text = format!("DELETE FROM {name} WHERE {slot} >= ? AND {slot} < ? AND {condition}");
                    let values = params![from, to, value];
                    swept += transaction.run(table.delete(), &text, values).await?;
                }
            }
            Ok(swept)
        })
        .await
}
