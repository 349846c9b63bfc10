//! Finishes a replay after the peers and devices have had time to return the lost events, and reports the
//! withdrawals that no replay can repeat. The database stays open meanwhile.

use super::replay::{CLOCK_MARGIN_MS, logged_in};
use crate::layers::Layers;
use std::collections::BTreeMap;
use std::time::Duration;
use tim_catalogue::{Report, storage};
use tim_core::id::DatabaseName;
use tim_core::rewind::{Record, State};
use tim_node_runtime::clock;
use tim_store::withdrawals;
use tokio::time::{Instant, timeout};

/// How long the lost events get to return, and the pause between searches for those that have not.
const RETURN_TIME: Duration = Duration::from_mins(5);
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// Each start of a node reviews the rewinds of this last period again: 7 days.
const AGE_MAX_MS: i64 = 7 * 86_400_000;

struct Review {
    /// When to look for the lost events next. `None` once all have returned.
    due: Option<Instant>,
    /// The commits whose events are missing.
    unreturned: usize,
    /// The accounts whose records are missing.
    exceeded: usize,
}

/// Never returns.
#[tim_macros::boxed]
pub(super) async fn follow(node: &Layers) {
    let mut ledger = node.databases.store().rewind_ledger();
    let mut reviews: BTreeMap<(DatabaseName, u64), Review> = BTreeMap::new();
    loop {
        let oldest_ms = clock::wall_ms() - AGE_MAX_MS;
        let mut records = ledger.borrow_and_update().records().to_vec();
        records.retain(|record| {
            let is_replayed = record.replayed.is_some() && !record.awaits_replay();
            is_replayed && record.state != State::Undone && declared_ms(record) >= oldest_ms
        });
        let mut earlier = std::mem::take(&mut reviews);
        let mut advice = None;
        for record in &records {
            let key = (record.database.clone(), record.rewind.epoch);
            let mut review = match earlier.remove(&key) {
                Some(review) => review,
                None => begin(node, record).await,
            };
            if review.due.is_some_and(|due| due <= Instant::now()) {
                look(node, record, &mut review).await;
            }
            if !record.is_acknowledged && review.unreturned + review.exceeded > 0 {
                advice = Some(report(record, &review));
            }
            reviews.insert(key, review);
        }
        match advice {
            Some(report) => node.health.decisions.raise(report),
            None => node.health.decisions.clear(&storage::WITHDRAWALS_INCOMPLETE),
        }
        let has_work = !reviews.is_empty();
        let pause = if has_work {
            CHECK_INTERVAL
        } else {
            Duration::from_mins(60)
        };
        if matches!(timeout(pause, ledger.changed()).await, Ok(Err(_))) {
            std::future::pending::<()>().await;
        }
    }
}

/// Returns when a rewind was declared, in Unix milliseconds.
pub(super) fn declared_ms(record: &Record) -> i64 {
    record.rewind.epoch.cast_signed().saturating_mul(1_000)
}

/// Names the accounts that had exceeded their share of the log.
#[tim_macros::boxed]
async fn begin(node: &Layers, record: &Record) -> Review {
    let from_ms = record.replay_from_ms;
    let until_ms = declared_ms(record) + CLOCK_MARGIN_MS;
    let log = &node.withdrawals;
    let exceeded = log.look(move |segments| segments.shares.exceeded(from_ms, until_ms));
    let exceeded = exceeded.await.unwrap_or_default();
    for payer in exceeded.keys() {
        let code = storage::WITHDRAWALS_INCOMPLETE.code;
        tracing::warn!(
            code,
            ?payer,
            "an account has exceeded its share of the withdrawal log"
        );
    }
    Review {
        due: Some(Instant::now() + RETURN_TIME),
        unreturned: 0,
        exceeded: exceeded.len(),
    }
}

#[tim_macros::boxed]
async fn look(node: &Layers, record: &Record, review: &mut Review) {
    review.due = Some(Instant::now() + RETURN_TIME);
    // The database's own probes report an outage.
    let Ok(unreturned) = withdrawals::replaying(settle(node, record)).await else {
        return;
    };
    if unreturned > review.unreturned {
        let code = storage::WITHDRAWALS_INCOMPLETE.code;
        tracing::warn!(code, database = %record.database, unreturned, "no peer has returned some lost withdrawals");
    }
    review.unreturned = unreturned;
    if unreturned == 0 || record.is_acknowledged {
        review.due = None;
    }
}

/// Returns the number of commits in replicated conversations that the peers may never learn of.
#[tim_macros::boxed]
async fn settle(node: &Layers, record: &Record) -> Result<usize, Report> {
    let until_ms = declared_ms(record) + CLOCK_MARGIN_MS;
    let mut names = vec![record.database.clone()];
    names.extend(record.stand_ins.keys().cloned());
    let mut count = 0;
    for name in &names {
        let Some((database, mut logged)) = logged_in(node, name, record).await? else {
            continue;
        };
        logged.retain(|one| one.at_ms <= until_ms);
        for one in &logged {
            let Some(commit) = one.in_conversation() else {
                continue;
            };
            let settled = withdrawals::settle_conversation(&database, one.epoch, commit).await;
            match settled.map_err(|error| error.report()) {
                Ok(is_known) => count += usize::from(!is_known && one.at_ms > record.replay_from_ms),
                Err(report) if *report.cause() == storage::DAMAGED_ROW => count += 1,
                Err(report) => return Err(report),
            }
        }
    }
    Ok(count)
}

fn report(record: &Record, review: &Review) -> Report {
    let mut reasons = Vec::new();
    if review.exceeded > 0 {
        reasons.push(format!(
            "the withdrawal log lacks records of {} accounts that exceeded their share, which the nodes' logs name",
            review.exceeded
        ));
    }
    if review.unreturned > 0 {
        reasons.push(format!(
            "no other data centre or cluster has returned {} lost withdrawals or edits, so they may not apply there",
            review.unreturned
        ));
    }
    let observed = format!(
        "database {} went back in time and admits clients, but {}",
        record.database,
        reasons.join(", and ")
    );
    Report::new(&storage::WITHDRAWALS_INCOMPLETE, observed)
}
