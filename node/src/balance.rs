//! The node's part in a balanced layout: the leader samples the databases, and every node keeps the plan for
//! its console.

mod growth;
mod rate;

use growth::{Sizes, Trend};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tim_cluster::control::ControlGroup;
use tim_node_runtime::{Runtime, clock};
use tim_node_service::Capacities;
use tim_proto::control::v1::{BalanceReply, BalanceRequest, Cause, SlotUsage};
use tim_store::sample::{self, Bucket, Periods, Sample};
use tim_store::{Priority, StoreError};
use tim_telemetry::{Kind, Span, names};
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

const DAY_NS: i64 = 86_400_000_000_000;
/// Writes and expiry are averaged over a week, which evens out weekends.
const PERIOD_DAYS: i64 = 7;
/// The pause after sampling is this multiple of its duration, within the limits below.
const PAUSE_FACTOR: u32 = 200;
const PAUSE_MIN: Duration = Duration::from_secs(10);
const PAUSE_MAX: Duration = Duration::from_secs(3_600);
/// The time between two reads of the databases' sizes during the pause, which their growth ends.
const SIZE_INTERVAL: Duration = Duration::from_secs(3);
/// How long a result outlasts that pause, so that it is valid until the next one is ready.
const SAMPLE_GRACE: Duration = Duration::from_secs(600);
/// The console drops a status that the operator has not repeated for this long.
const STATUS_TTL: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(crate) struct Balancing {
    /// The last result of sampling, and its expiry.
    reply: Mutex<Option<(BalanceReply, Instant)>>,
    /// The operator's last status as JSON, and its expiry.
    status: Mutex<Option<(String, Instant)>>,
    wanted: Notify,
    /// The operator changes it to get a new sample at once.
    sample_key: watch::Sender<String>,
}

fn unexpired<T: Clone>(kept: &Mutex<Option<(T, Instant)>>) -> Option<T> {
    let kept = kept.lock();
    let (value, expiry) = kept.as_ref()?;
    (Instant::now() < *expiry).then(|| value.clone())
}

impl Balancing {
    /// Returns the TimCluster's `status.balance`.
    pub(crate) fn status(&self) -> Option<serde_json::Value> {
        serde_json::from_str(&unexpired(&self.status)?).ok()
    }
}

/// Handles the operator's call without waiting for a database.
pub(crate) fn exchange(
    balancing: &Balancing,
    control: &ControlGroup,
    request: BalanceRequest,
) -> BalanceReply {
    *balancing.status.lock() = Some((request.status_json, Instant::now() + STATUS_TTL));
    if !control.status().borrow().is_leader {
        return BalanceReply::default();
    }
    balancing
        .sample_key
        .send_if_modified(|key| std::mem::replace(key, request.sample_key) != *key);
    balancing.wanted.notify_waiters();
    let mut reply = unexpired(&balancing.reply).unwrap_or_default();
    if let Some(usage) = &mut reply.usage {
        usage.moved_rows_per_second =
            rate::rows_per_second(control.view().borrow().state.repartitions.values());
    }
    reply
}

/// Returns the room for imports that follows from the operator's call.
pub(crate) fn capacities(control: &ControlGroup, request: &BalanceRequest) -> Capacities {
    let mut capacities = Capacities::default();
    for capacity in &request.capacities {
        capacities.bytes.insert(capacity.database.clone(), capacity.bytes);
    }
    for held in control.view().borrow().state.repartitions.values() {
        if !held.progress.phase.is_final() {
            capacities.sources.insert(held.progress.plan.source.clone());
        }
    }
    capacities
}

/// Samples the databases while the operator asks for it. Never returns.
#[tim_macros::boxed]
pub(crate) async fn run(balancing: Arc<Balancing>, node: Arc<Runtime>) {
    let mut keys = balancing.sample_key.subscribe();
    let mut is_requested = false;
    let mut trend = Trend::default();
    loop {
        if !std::mem::take(&mut is_requested) {
            balancing.wanted.notified().await;
        }
        let key = keys.borrow_and_update().clone();
        // Read first, so that growth during the sample counts.
        let mut sizes = Sizes::default();
        sizes.poll(&node).await;
        let began = Instant::now();
        let mut reply = BalanceReply::default();
        let mut pause = PAUSE_MIN;
        match Priority::Repair.scope(measure(&node)).await {
            Ok(None) => continue,
            Ok(Some(usage)) => {
                reply.usage = Some(SlotUsage {
                    sample_key: Some(key),
                    grown_bytes_per_hour: trend.record(Instant::now(), usage.bytes.iter().sum()),
                    ..usage
                });
                pause = (began.elapsed() * PAUSE_FACTOR).clamp(PAUSE_MIN, PAUSE_MAX);
                tracing::debug!(elapsed = ?began.elapsed(), "sampled the databases");
            }
            Err(error) => {
                let report = error.report();
                reply.cause = Some(Cause {
                    code: report.cause().code.to_owned(),
                    detail: report.observed().to_owned(),
                });
                pause = pause.max(began.elapsed());
            }
        }
        *balancing.reply.lock() = Some((reply, Instant::now() + pause + SAMPLE_GRACE));
        // Edits and growth cannot keep the databases busy with samples for more than half of the time.
        let worked = began.elapsed();
        tokio::time::sleep(worked).await;
        is_requested = tokio::select! {
            _ = keys.changed() => true,
            // The next sample then waits for the operator's call, so that a former leader stops.
            () = until_grown(&mut sizes, &node) => false,
            () = tokio::time::sleep(pause.saturating_sub(worked)) => false,
        };
    }
}

async fn until_grown(sizes: &mut Sizes, node: &Runtime) {
    loop {
        tokio::time::sleep(SIZE_INTERVAL).await;
        if sizes.poll(node).await {
            return;
        }
    }
}

/// Returns `None` if the map is unknown, or has changed so that a cleanup may have deleted rows before they
/// were counted.
async fn measure(node: &Runtime) -> Result<Option<SlotUsage>, StoreError> {
    let map = node.databases.map();
    if map.version() == 0 {
        return Ok(None);
    }
    let now_ns = clock::wall_ms().saturating_mul(1_000_000);
    let direct = node.config.storage.retention.direct_seconds;
    let room = node.config.storage.retention.room_seconds;
    // Only the longer period applies to every message. Counting too few deletions makes the forecast early.
    let kept_seconds = if direct == 0 || room == 0 {
        u64::MAX
    } else {
        direct.max(room)
    };
    let kept_ns = i64::try_from(kept_seconds)
        .unwrap_or(i64::MAX)
        .saturating_mul(1_000_000_000);
    let periods = Periods {
        recent_from_ns: now_ns - PERIOD_DAYS * DAY_NS,
        expiring_until_ns: (now_ns + PERIOD_DAYS * DAY_NS).saturating_sub(kept_ns),
    };
    let mut span = Span::root_always(&names::BALANCE_SAMPLE, Kind::Internal);
    let sampled = sample::take(node.databases.store(), &map, periods).await;
    let sample = sampled.inspect_err(|error| span.fail(error.report().cause().name))?;
    Ok((node.databases.map().ranges() == map.ranges()).then(|| usage(&sample, now_ns)))
}

fn usage(sample: &Sample, now_ns: i64) -> SlotUsage {
    // The messages of a young cluster span less than the period.
    let age_days = now_ns.saturating_sub(sample.oldest_ns) as f64 / DAY_NS as f64;
    let days = age_days.clamp(1.0, PERIOD_DAYS as f64);
    let column = |value: &dyn Fn(&Bucket) -> f64| -> Vec<u64> {
        sample
            .buckets
            .iter()
            .map(|bucket| value(bucket).round() as u64)
            .collect()
    };
    SlotUsage {
        bytes: column(&|bucket| bucket.bytes),
        rows: column(&|bucket| bucket.rows),
        written_bytes_per_day: column(&|bucket| bucket.recent_bytes / days),
        expiring_bytes_per_day: column(&|bucket| bucket.expiring_bytes / days).iter().sum(),
        largest_room: sample
            .largest_room
            .as_ref()
            .map(|room| room.as_str().to_owned())
            .unwrap_or_default(),
        sampled_unix_ms: now_ns / 1_000_000,
        ..SlotUsage::default()
    }
}
