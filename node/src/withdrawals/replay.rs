//! Replays the withdrawal log into the databases that went back in time, and then opens them.
//!
//! Every node that sees a closed database replays. No record undoes a later change, so they need no
//! coordination, and the first to finish opens the database.

use super::order::{self, Logged};
use super::peers::{self, Pulled};
use super::{bucket, end_streams, note_possible_rollback, review};
use crate::layers::Layers;
use futures::future::try_join_all;
use std::time::Duration;
use tim_catalogue::{Report, storage};
use tim_core::id::{AccountId, DatabaseName};
use tim_core::rewind::{Ledger, Record};
use tim_core::withdrawal::{ConversationWithdrawal, Gap};
use tim_node_runtime::health::{Component, Effect};
use tim_node_service::accounts::deletion::repeat_erasure;
use tim_store::withdrawals::{self, Item, Withdrawal};
use tim_store::{Database, Fence, FenceState, Listed, ListedConversation};
use tim_telemetry::{Kind, Span};
use tokio::time::{Instant, timeout};

/// Allows for differences between the nodes' clocks.
pub(super) const CLOCK_MARGIN_MS: i64 = 600_000;
/// The slots that are replayed concurrently.
const LANES: usize = 4;
/// How long the other nodes get to start, or to be marked as failed, before an absent one is reported.
const ABSENCE_GRACE: Duration = Duration::from_secs(5);
/// The pause between attempts during that time, and afterwards.
const FAST_RETRY: Duration = Duration::from_millis(100);
const SLOW_RETRY: Duration = Duration::from_secs(1);
/// How often an incomplete log is looked for beside the backups, and for how long.
const BUCKET_INTERVAL: Duration = Duration::from_secs(30);
const BUCKET_LIMIT: Duration = Duration::from_secs(10);
/// How long a starting node waits for a replay before it serves the other databases.
const START_LIMIT: Duration = Duration::from_secs(10);

/// A period in which databases await a replay.
struct Closed {
    began: Instant,
    span: Span,
    has_failed: bool,
}

/// Lets the replay begin, and waits until it has ended or needs an administrator.
#[tim_macros::boxed]
pub(crate) async fn at_start(node: &Layers) {
    withdrawals::close_rewound(node.databases.store());
    node.withdrawals.may_replay.send_replace(true);
    let ledger = node.databases.store().rewind_ledger();
    let is_reported = || {
        let reports = node.health.reports();
        reports
            .iter()
            .any(|(.., report)| *report.cause() == storage::WITHDRAWALS_INCOMPLETE)
    };
    let began = Instant::now();
    while !pending(&ledger).is_empty() && !is_reported() && began.elapsed() < START_LIMIT {
        tokio::time::sleep(FAST_RETRY / 4).await;
    }
}

fn pending(ledger: &tokio::sync::watch::Receiver<Ledger>) -> Vec<Record> {
    ledger.borrow().awaiting_replay().cloned().collect()
}

/// Never returns.
#[tim_macros::boxed]
pub(crate) async fn follow(node: &Layers) {
    let mut may_replay = node.withdrawals.may_replay.subscribe();
    _ = may_replay.wait_for(|may| *may).await.is_ok();
    // If the node has started without a database, the gap must still precede the first replay.
    let mut opened = node.databases.opened();
    _ = opened.wait_for(|names| !names.is_empty()).await.is_ok();
    note_possible_rollback(node).await;
    tokio::join!(open_databases(node), review::follow(node));
}

/// Never returns.
#[tim_macros::boxed]
async fn open_databases(node: &Layers) {
    let mut ledger = node.databases.store().rewind_ledger();
    let mut closed = None;
    let mut bucket_due = Instant::now();
    loop {
        ledger.mark_unchanged();
        let records = pending(&ledger);
        if records.is_empty() {
            node.health.clear(&Component::Replay);
            closed = None;
            bucket_due = Instant::now();
            if ledger.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
            continue;
        }
        let period = closed.get_or_insert_with(|| Closed {
            began: Instant::now(),
            span: Span::root_always(&tim_telemetry::names::WITHDRAWAL_REPLAY, Kind::Internal),
            has_failed: false,
        });
        let is_early = period.began.elapsed() < ABSENCE_GRACE;
        let pulled = peers::pull_all(node).await;
        let mut problem = None;
        for record in &records {
            let result = attempt(node, record, &pulled, (is_early, &mut bucket_due)).await;
            problem = problem.or(result.err());
        }
        if let Some(report) = problem {
            let is_held = *report.cause() == storage::WITHDRAWALS_INCOMPLETE;
            if is_held || !is_early {
                if !std::mem::replace(&mut period.has_failed, true) {
                    period.span.fail(report.cause().name);
                }
                node.health.raise(Component::Replay, Effect::Told, report);
            }
            _ = timeout(if is_early { FAST_RETRY } else { SLOW_RETRY }, ledger.changed()).await;
        }
    }
}

async fn gap(node: &Layers, record: &Record, pulled: &Pulled) -> Result<Option<Gap>, Report> {
    let since_ms = record.replay_from_ms;
    let live = pulled.live.clone();
    node.withdrawals
        .with(move |segments| Ok(segments.coverage.gap(since_ms, &live)))
        .await
}

fn incomplete(record: &Record, gap: Option<Gap>) -> Report {
    let after = |at_ms: i64| at_ms.saturating_sub(record.replay_from_ms).max(0) / 1_000;
    let reason = match gap {
        None => "a node of an earlier release is running, which logs no withdrawals".to_owned(),
        Some(Gap::BeginsAt(_)) if record.replay_from_ms <= 0 => "the age of its data is unknown".to_owned(),
        Some(Gap::BeginsAt(at_ms)) => {
            format!("the withdrawal log lacks the {} s after that", after(at_ms) + 1)
        }
        Some(Gap::Damaged(_)) => "a part of the withdrawal log is missing or damaged".to_owned(),
        Some(Gap::Open(at_ms)) => format!(
            "a node that wrote the withdrawal log is absent and did not stop cleanly; its records cover {} s after that",
            after(at_ms)
        ),
    };
    let observed = format!(
        "database {} went back in time and admits no client: {reason}",
        record.database
    );
    Report::new(&storage::WITHDRAWALS_INCOMPLETE, observed)
}

/// Replays the log for one rewind, if it is complete or an administrator has accepted that it is not.
#[tim_macros::boxed]
async fn attempt(
    node: &Layers,
    record: &Record,
    pulled: &Pulled,
    (is_early, bucket_due): (bool, &mut Instant),
) -> Result<(), Report> {
    let mut found = gap(node, record, pulled).await?;
    if found.is_some() && *bucket_due <= Instant::now() {
        _ = timeout(BUCKET_LIMIT, bucket::exchange(node)).await;
        *bucket_due = Instant::now() + BUCKET_INTERVAL;
        found = gap(node, record, pulled).await?;
    }
    let is_complete = found.is_none() && !pulled.has_older_node;
    if !is_complete && !record.is_acknowledged {
        let may_heal = is_early && matches!(found, Some(Gap::Open(_) | Gap::Damaged(_)));
        return Err(if may_heal {
            Report::new(
                &storage::REPLAY_PENDING,
                "waiting for the other nodes' withdrawal logs",
            )
        } else {
            incomplete(record, found)
        });
    }
    let mut count = 0;
    let mut names = vec![record.database.clone()];
    names.extend(record.stand_ins.keys().cloned());
    for name in &names {
        count += replay_into(node, name, record).await?;
    }
    if !is_complete {
        let heads = node
            .withdrawals
            .with(|segments| Ok(segments.coverage.heads()))
            .await?;
        let streams = heads.iter().map(|id| id.stream);
        let absent = Vec::from_iter(streams.filter(|stream| !pulled.live.contains(stream)));
        end_streams(node, absent, false).await;
    }
    // The probes write it to the databases.
    node.databases
        .store()
        .adopt_ledger(&Ledger::from_iter([record.after_replay()]));
    node.databases.probe_now();
    tracing::info!(database = %record.database, withdrawals = count, is_complete, "the withdrawal log has been replayed");
    Ok(())
}

/// Returns the withdrawals that a rewind may have taken from a database, unless it is no longer used.
#[tim_macros::boxed]
pub(super) async fn logged_in(
    node: &Layers,
    name: &DatabaseName,
    record: &Record,
) -> Result<Option<(Database, Vec<Logged>)>, Report> {
    let databases = &node.databases;
    if !databases.declared().contains(name) && databases.map().ranges_of(name).next().is_none() {
        return Ok(None);
    }
    let database = databases
        .store()
        .database(name)
        .ok()
        .filter(|_| databases.is_open(name));
    let database = database.ok_or_else(|| {
        Report::new(
            &storage::REPLAY_PENDING,
            format!("database {name} is not available"),
        )
    })?;
    let mut fences = database.fences().await.map_err(|error| error.report())?;
    fences.retain(|fence| matches!(fence.state, FenceState::Open | FenceState::Closing(_)));
    let logged = read(node, fences, record.replay_from_ms, review::declared_ms(record)).await?;
    Ok(Some((database, logged)))
}

/// Returns the number of records that concern the database's ranges.
#[tim_macros::boxed]
async fn replay_into(node: &Layers, name: &DatabaseName, record: &Record) -> Result<usize, Report> {
    let Some((database, logged)) = logged_in(node, name, record).await? else {
        return Ok(0);
    };
    let from_ms = record.replay_from_ms;
    let count = logged.len();
    let mut lanes: [Vec<Logged>; LANES] = Default::default();
    for one in logged {
        lanes[one.withdrawal.slot().0 as usize % LANES].push(one);
    }
    let mut replays = Vec::new();
    for lane in lanes {
        replays.push(replay_lane(node, &database, lane, from_ms));
    }
    withdrawals::replaying(try_join_all(replays)).await?;
    Ok(count)
}

/// Returns the withdrawals in some ranges since a time, in the order of their replay.
async fn read(
    node: &Layers,
    fences: Vec<Fence>,
    from_ms: i64,
    declared_ms: i64,
) -> Result<Vec<Logged>, Report> {
    let since_ms = from_ms.saturating_sub(CLOCK_MARGIN_MS);
    let reading = node.withdrawals.with(move |segments| {
        let mut logged = Vec::new();
        let mut add = |withdrawal: Withdrawal, at_ms: i64| {
            let slot = withdrawal.slot();
            let fence = fences.iter().find(|fence| (fence.from..fence.to).contains(&slot));
            logged.extend(fence.map(|fence| Logged {
                withdrawal,
                at_ms,
                epoch: fence.epoch,
            }));
        };
        for (ban, at_ms) in segments
            .shares
            .bans(from_ms, declared_ms + CLOCK_MARGIN_MS, declared_ms)
        {
            add(ban, at_ms);
        }
        for (id, (_, newest_ms)) in segments.coverage.segments() {
            if *newest_ms < since_ms {
                continue;
            }
            for frame in segments.frames(*id)? {
                if let Item::Withdrawal(withdrawal) = frame.item
                    && frame.at_ms >= since_ms
                {
                    add(withdrawal, frame.at_ms);
                }
            }
        }
        Ok(order::arrange(logged))
    });
    reading.await
}

#[tim_macros::boxed]
async fn replay_lane(
    node: &Layers,
    database: &Database,
    records: Vec<Logged>,
    from_ms: i64,
) -> Result<(), Report> {
    let mut pending = order::groups(&records);
    pending.reverse();
    while let Some(group) = pending.pop() {
        match repeat(node, database, group, from_ms).await {
            Ok(()) => {}
            Err(report) if *report.cause() != storage::DAMAGED_ROW => return Err(report),
            Err(_) if group.len() > 1 => pending.extend(group.chunks(1).rev()),
            // A damaged row gives no access, and must not keep the database closed.
            Err(report) => {
                tracing::warn!(
                    code = report.cause().code,
                    "a withdrawal cannot be replayed: {}",
                    report.observed()
                );
            }
        }
    }
    Ok(())
}

/// Repeats one of the [`order::groups`].
#[tim_macros::boxed]
async fn repeat(node: &Layers, database: &Database, group: &[Logged], from_ms: i64) -> Result<(), Report> {
    let Some(last) = group.last() else {
        return Ok(());
    };
    let is_missing = last.at_ms > from_ms;
    match &last.withdrawal {
        Withdrawal::Traces(deleted, conversation, listed) => {
            // A later entry shows that the database has the erasure, and may be the next owner's.
            let newest_ns = withdrawals::newest_ns(database, last.epoch, conversation).await;
            let newest_ms = newest_ns.map_err(|error| error.report())? / 1_000_000;
            let is_missing = is_missing && newest_ms <= last.at_ms;
            let accounts = &node.service.accounts;
            repeat_erasure(accounts, deleted, (conversation, listed.as_ref()), is_missing).await
        }
        Withdrawal::Conversation(record) => {
            let records = Vec::from_iter(group.iter().filter_map(Logged::in_conversation).cloned());
            let repeated = withdrawals::replay_conversation(database, last.epoch, &records).await;
            repeated.map_err(|error| error.report())?;
            if is_missing && !record.is_signed() {
                list_block(node, record).await;
            }
            Ok(())
        }
        withdrawal => {
            let mailboxes = node.service.mailboxes.context();
            let repeated =
                withdrawals::replay(database, last.epoch, withdrawal, is_missing, &mailboxes).await;
            repeated.map_err(|error| error.report())
        }
    }
}

/// The block of an account that had no conversation with its blocker must be listed, to be lifted.
#[tim_macros::boxed]
async fn list_block(node: &Layers, record: &ConversationWithdrawal) {
    let Some([one, other]) = record.blocked_between() else {
        return;
    };
    let entry = |account: &AccountId, peer: &AccountId| {
        let listed = ListedConversation {
            conversation: record.conversation,
            what: Listed::Direct(peer.clone()),
        };
        (account.clone(), listed)
    };
    // The lists' databases may be down, and the block holds without them.
    _ = node
        .databases
        .list_all(&[entry(one, other), entry(other, one)])
        .await;
}
