//! Gauges that are computed when metrics are collected.

use crate::layers::Layers;
use crate::repartition::running_statuses;
use crate::status::{resident_bytes, rewind};
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use tim_core::feature::FeatureLevel;
use tim_core::schedule::{Counts, Priority};
use tim_node_runtime::{clock, jobs};
use tim_node_service::tenants::CrossingCount;
use tim_status::Repartition;
use tim_store::rotation;
use tim_telemetry::{KeyValue, attribute, names, observe_f64, observe_u64, observe_u64_counter};

/// Values with their attributes.
type Readings = Vec<(u64, Vec<KeyValue>)>;

fn plain(value: u64) -> Readings {
    vec![(value, Vec::new())]
}

fn input_problems(node: &Layers) -> Readings {
    let mut counts = BTreeMap::new();
    for problem in node.health.input_problems() {
        let state = if problem.previous_in_use {
            "refused"
        } else {
            "failing"
        };
        *counts.entry((problem.setting, state)).or_insert(0) += 1;
    }
    let readings = counts.into_iter().map(|((setting, state), count)| {
        let setting = attribute(&names::INPUT_SETTING, setting);
        (count, vec![setting, attribute(&names::INPUT_STATE, state)])
    });
    readings.collect()
}

fn failing_requests(node: &Layers) -> Readings {
    let failing = node.health.failing_requests();
    if failing.is_empty() {
        return plain(0);
    }
    let readings = failing.into_iter().map(|failing| {
        let mut attributes = vec![
            attribute(&names::REQUEST_KIND, failing.kind.to_string()),
            attribute(&names::ERROR_TYPE, failing.cause.cause().name),
        ];
        attributes.extend(
            failing
                .database
                .map(|name| attribute(&names::DATABASE_NAME, name.to_string())),
        );
        (1, attributes)
    });
    readings.collect()
}

/// Registers the gauge of suspended relations. It reports for as long as their count is kept.
pub(crate) fn register_crossings(count: &CrossingCount) {
    let count = Arc::downgrade(count);
    observe_u64(&names::TENANT_CROSSINGS, move || {
        let counted = count.upgrade().and_then(|count| *count.lock());
        counted.map_or_else(Vec::new, plain)
    });
}

/// Registers the gauges. They report for as long as the node exists.
pub(crate) fn register(node: &Arc<Layers>) {
    let of = |read: fn(&Layers) -> Readings| {
        let node = Arc::downgrade(node);
        move || Weak::upgrade(&node).map_or_else(Vec::new, |node| read(&node))
    };
    observe_u64(
        &names::SESSION_COUNT,
        of(|node| plain(node.sessions.count() as u64)),
    );
    observe_u64(
        &names::SESSION_LIMIT,
        of(|node| plain(node.edge.admission.limit().0 as u64)),
    );
    observe_u64(
        &names::SESSION_UNREGISTERED_COUNT,
        of(|node| plain(node.engine.figures.unregistered.load(Ordering::Relaxed))),
    );
    observe_u64(&names::PASSWORD_REMEMBERED_COUNT, of(passwords));
    observe_u64(
        &names::HOME_COUNT,
        of(|node| plain(node.engine.figures.homes.load(Ordering::Relaxed))),
    );
    observe_u64(
        &names::PRESENCE_ENTRY_COUNT,
        of(|node| plain(node.engine.figures.presence_entries.load(Ordering::Relaxed))),
    );
    observe_u64(
        &names::STREAM_ROOM_COUNT,
        of(|node| plain(node.streams.figures.rooms.load(Ordering::Relaxed))),
    );
    observe_u64(
        &names::STREAM_SUBSCRIPTION_COUNT,
        of(|node| plain(node.streams.figures.subscriptions.load(Ordering::Relaxed))),
    );
    observe_u64(
        &names::AUDIENCE_SESSION_COUNT,
        of(|node| plain(node.streams.figures.attending.load(Ordering::Relaxed))),
    );
    observe_u64(&names::WEBHOOK_LAG, of(|node| plain(node.webhooks.lag_seconds())));
    observe_u64(&names::RETENTION_ENDED, of(retention_scans));
    observe_u64(&names::JOB_AGE, of(job_ages));
    observe_u64(&names::JOB_SKIPPED, of(skipped_items));
    observe_u64(
        &names::TASK_FAILING,
        of(|node| plain(node.health.tasks.failing().len() as u64)),
    );
    observe_u64(&names::INPUT_PROBLEMS, of(input_problems));
    observe_u64(&names::REQUEST_FAILING, of(failing_requests));
    observe_u64(&names::QUEUE_LENGTH, of(queues));
    observe_u64(&names::QUEUE_LIMIT, of(queue_limits));
    observe_u64(&names::PARTITION_EPOCH_METRIC, of(epochs));
    observe_u64(&names::DATABASE_REACHABLE, of(reachable));
    observe_u64(&names::DATABASE_SNAPSHOT_AGE, of(snapshot_ages));
    observe_u64(&names::JOURNAL_LAG, of(journal_lag));
    observe_u64(
        &names::DRAIN_SESSION_REMAINING,
        of(|node| {
            let progress = node.drain.progress();
            plain(if progress.is_active() {
                progress.sessions_remaining as u64
            } else {
                0
            })
        }),
    );
    rebalance(node);
    repartition(node);
    database_queues(node);
    rewind(node);
    withdrawal_log(node);
    formats(node);
    storage_key(node);
    observe_u64(&names::PROCESS_MEMORY_USAGE, of(|_| plain(resident_bytes())));
    fractional(node, &names::PROCESS_UPTIME, |node| {
        node.started.elapsed().as_secs_f64()
    });
    fractional(node, &names::UNDELIVERED_AGE, |node| {
        node.metrics.unconfirmed.age_seconds(clock::now())
    });
}

fn rebalance(node: &Layers) {
    let closed = Arc::downgrade(&node.rebalancing.shedder.closed);
    observe_u64_counter(&names::REBALANCE_SESSION_CLOSED, move || {
        closed
            .upgrade()
            .map_or_else(Vec::new, |closed| plain(closed.load(Ordering::Relaxed)))
    });
    let weak = Arc::downgrade(&node.rebalancing);
    observe_u64(&names::REBALANCE_BLOCKED, move || {
        weak.upgrade().map_or_else(Vec::new, |rebalancing| {
            let cause = rebalancing.progress().and_then(|progress| progress.cause);
            plain(cause.is_some().into())
        })
    });
}

fn storage_key(node: &Arc<Layers>) {
    let weak = Arc::downgrade(node);
    observe_u64(&names::STORAGE_KEY_GENERATION, move || {
        Weak::upgrade(&weak).map_or_else(Vec::new, |node| {
            plain(rotation::key_count(node.databases.store()).into())
        })
    });
    let weak = Arc::downgrade(node);
    observe_u64(&names::STORAGE_KEY_COMPLETED, move || {
        let states = Weak::upgrade(&weak).map(|node| crate::storage_key::states(&node.databases));
        let readings = states.into_iter().flatten().filter_map(|(name, state)| {
            let attributes = vec![attribute(&names::DATABASE_NAME, name.as_str().to_owned())];
            Some((state?.completed.into(), attributes))
        });
        readings.collect()
    });
}

fn fractional(node: &Arc<Layers>, metric: &names::Metric, read: fn(&Layers) -> f64) {
    let node = Arc::downgrade(node);
    observe_f64(metric, move || {
        Weak::upgrade(&node).map_or_else(Vec::new, |node| vec![(read(&node), Vec::new())])
    });
}

fn passwords(node: &Layers) -> Readings {
    let (own, others) = node.service.accounts.password_cache.counts();
    let of = |source: &'static str, count: u64| (count, vec![attribute(&names::PASSWORD_SOURCE, source)]);
    vec![of("node", own), of("owners", others)]
}

fn queues(node: &Layers) -> Readings {
    let of = |name: &'static str, length: u64| (length, vec![attribute(&names::QUEUE_NAME, name)]);
    let figures = &node.engine.figures;
    vec![
        of("home", figures.waiting.load(Ordering::Relaxed)),
        of("engine", figures.inputs.load(Ordering::Relaxed)),
        of("login_events", node.presence_notifier.login_queue().0),
    ]
}

fn queue_limits(node: &Layers) -> Readings {
    let of = |name: &'static str, limit: u64| (limit, vec![attribute(&names::QUEUE_NAME, name)]);
    vec![
        of("home", u64::from(node.config.limits.home_queue_max)),
        of("login_events", node.presence_notifier.login_queue().1),
    ]
}

fn database_queues(node: &Arc<Layers>) {
    let of = |read: fn(Counts) -> u64| {
        let node = Arc::downgrade(node);
        move || Weak::upgrade(&node).map_or_else(Vec::new, |node| by_priority(&node, read))
    };
    observe_u64(&names::DATABASE_QUEUE_LENGTH, of(|counts| counts.waiting));
    observe_u64_counter(&names::DATABASE_QUEUE_STARTED, of(|counts| counts.started));
}

fn by_priority(node: &Layers, read: fn(Counts) -> u64) -> Readings {
    let store = node.databases.store();
    let mut readings = Vec::new();
    for database in store
        .databases()
        .iter()
        .filter_map(|name| store.database(name).ok())
    {
        for priority in Priority::ALL {
            let attributes = vec![
                attribute(&names::DATABASE_NAME, database.name().as_str().to_owned()),
                attribute(&names::DATABASE_PRIORITY, priority.name()),
            ];
            readings.push((read(database.queue_counts(priority)), attributes));
        }
    }
    readings
}

fn epochs(node: &Layers) -> Readings {
    let map = node.databases.map();
    map.ranges()
        .iter()
        .map(|range| {
            let attributes = vec![
                attribute(&names::PARTITION_FROM, i64::from(range.from.0)),
                attribute(&names::DATABASE_NAME, range.database.as_str().to_owned()),
            ];
            (range.epoch.0, attributes)
        })
        .collect()
}

fn job_ages(node: &Layers) -> Readings {
    per_job(node, |oldest, job| oldest.max(job.age_seconds))
}

fn skipped_items(node: &Layers) -> Readings {
    per_job(node, |sum, job| sum + job.skipped)
}

fn per_job(node: &Layers, combine: fn(u64, &jobs::Status) -> u64) -> Readings {
    let unfinished = node.jobs.status();
    let reading = |kind: jobs::Kind| {
        let value = unfinished
            .iter()
            .filter(|job| job.name == kind.name())
            .fold(0, combine);
        (value, vec![attribute(&names::JOB_NAME, kind.name())])
    };
    jobs::Kind::ALL.map(reading).into()
}

fn retention_scans(node: &Layers) -> Readings {
    let ended = node.retention_scans.ended().into_iter();
    let ended = ended.filter(|(name, _)| node.databases.is_open(name));
    let reading = ended.map(|(name, at)| {
        let database = attribute(&names::DATABASE_NAME, name.as_str().to_owned());
        (at, vec![database])
    });
    reading.collect()
}

fn journal_lag(node: &Layers) -> Readings {
    let lags = node.journal.lag_seconds().into_iter();
    lags.map(|(name, lag)| (lag, vec![attribute(&names::DATABASE_NAME, name.to_string())]))
        .collect()
}

fn snapshot_ages(node: &Layers) -> Readings {
    let mut readings = Vec::new();
    for name in node.databases.store().databases() {
        let seconds = node.databases.figures(&name).snapshot_age.as_secs();
        readings.push((seconds, vec![attribute(&names::DATABASE_NAME, name.to_string())]));
    }
    readings
}

/// Includes the databases that this node has never opened, such as a spare that was down at its start.
fn reachable(node: &Layers) -> Readings {
    let open = node.databases.store().databases();
    let mut databases = node.databases.declared();
    databases.retain(|name| !open.contains(name) && node.databases.error_at(name).is_some());
    databases.extend(open);
    databases
        .into_iter()
        .map(|name| {
            let well = u64::from(node.databases.error_at(&name).is_none());
            (
                well,
                vec![attribute(&names::DATABASE_NAME, name.as_str().to_owned())],
            )
        })
        .collect()
}

fn one(
    node: &Arc<Layers>,
    read: impl Fn(&Layers) -> u64 + Send + Sync + 'static,
) -> impl Fn() -> Readings + Send + Sync + 'static {
    let node = Arc::downgrade(node);
    move || Weak::upgrade(&node).map_or_else(Vec::new, |node| plain(read(&node)))
}

fn formats(node: &Arc<Layers>) {
    observe_u64(
        &names::FEATURE_LEVEL,
        one(node, |node| node.databases.reported_level().0.into()),
    );
    observe_u64(&names::FEATURE_LEVEL_SUPPORTED, || {
        plain(FeatureLevel::SUPPORTED.0.into())
    });
    observe_u64_counter(
        &names::STORAGE_ENTRY_SKIPPED,
        one(node, |node| node.databases.store().skipped_entries()),
    );
    observe_u64_counter(
        &names::STORAGE_COMMIT_CACHED,
        one(node, |node| node.databases.store().cached_batches()),
    );
}

fn rewind(node: &Arc<Layers>) {
    observe_u64_counter(
        &names::DATABASE_CONTINUITY_ASSUMED,
        one(node, |node| node.databases.assumed_changes()),
    );
    observe_u64_counter(
        &names::DATABASE_CONTINUITY_PROVEN,
        one(node, |node| node.databases.proven_changes()),
    );
    let epoch = |node: &Layers| rewind::latest(&node.runtime).map_or(0, |rewind| rewind.epoch);
    observe_u64(&names::REWIND_EPOCH, one(node, epoch));
    fractional(node, &names::REWIND_REPAIR_PROGRESS, |node| {
        rewind::latest(&node.runtime).map_or(1.0, |rewind| rewind.repair_progress)
    });
    let open = |node: &Layers| {
        let now_seconds = tim_environment::clock::unix_time().as_secs();
        u64::from(rewind::latest(&node.runtime).is_some_and(|latest| rewind::is_open(&latest, now_seconds)))
    };
    observe_u64(&names::REWIND_OPEN, one(node, open));
    let lost = |node: &Layers| node.databases.lost_count().unwrap_or(0);
    observe_u64(&names::REWIND_LOST_ACCOUNTS, one(node, lost));
    let missing = |node: &Layers| node.databases.missing_ranges().len() as u64;
    observe_u64(&names::PARTITION_MISSING, one(node, missing));
}

fn withdrawal_log(node: &Arc<Layers>) {
    let bytes = |node: &Layers| node.withdrawals.bytes.load(Ordering::Relaxed);
    observe_u64(&names::WITHDRAWAL_LOG_SIZE, one(node, bytes));
    let records = |node: &Layers| node.withdrawals.records.load(Ordering::Relaxed);
    observe_u64_counter(&names::WITHDRAWAL_LOG_RECORDS, one(node, records));
    let pending = |node: &Layers| {
        let ledger = node.databases.store().rewind_ledger();
        ledger.borrow().awaiting_replay().count() as u64
    };
    observe_u64(&names::WITHDRAWAL_REPLAY_PENDING, one(node, pending));
}

/// Preparing and copying, as values of `tim.repartition.phase`.
const COPY_PHASES: [u64; 2] = [1, 2];

/// Concurrent repartitions have different sources.
fn copied_rows(node: &Layers) -> Readings {
    let running = running_statuses(&node.control, &node.repartitions);
    let copying = running
        .into_iter()
        .filter(|status| COPY_PHASES.contains(&status.phase_number));
    let reading = |status: Repartition| {
        let source = attribute(&names::DATABASE_SOURCE, status.source_database);
        (status.rows_copied, vec![source])
    };
    copying.map(reading).collect()
}

fn repartition(node: &Arc<Layers>) {
    let weak = Arc::downgrade(node);
    observe_u64(&names::REPARTITION_COPY_ROWS, move || {
        weak.upgrade().map_or_else(Vec::new, |node| copied_rows(&node))
    });
    let running = |metric, read: fn(Repartition) -> u64, combine: fn(u64, u64) -> u64| {
        let value = move |node: &Layers| {
            let running = running_statuses(&node.control, &node.repartitions);
            running.into_iter().map(read).reduce(combine).unwrap_or(0)
        };
        observe_u64(metric, one(node, value));
    };
    let sum = u64::saturating_add;
    running(
        &names::REPARTITION_PHASE_METRIC,
        |status| status.phase_number,
        u64::min,
    );
    running(&names::REPARTITION_ROWS_COPIED, |status| status.rows_copied, sum);
    running(
        &names::REPARTITION_ROWS_ESTIMATED,
        |status| status.rows_estimated,
        sum,
    );
    running(
        &names::REPARTITION_ETA,
        |status| status.eta_seconds.unwrap_or(0),
        u64::max,
    );
    running(&names::REPARTITION_LAG, |status| status.changes_pending, sum);
    running(
        &names::REPARTITION_VERIFY_MISMATCHES,
        |status| status.mismatches.into(),
        sum,
    );
    fractional(node, &names::REPARTITION_WRITE_PAUSE, |node| {
        node.repartitions.write_pause_ms() as f64 / 1_000.0
    });
}
