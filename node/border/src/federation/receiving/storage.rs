//! Applies the disk quotas and the rules for expired events to shipments, and keeps the usage measured.

use crate::federation::Federation;
use crate::federation::access::{Access, is_hosted_here, refused, unavailable};
use std::time::Duration;
use tim_catalogue::{Report, node as causes};
use tim_core::border::shipping::Answer;
use tim_core::duty::Duty;
use tim_core::id::{ConversationId, DatabaseName, Slot};
use tim_core::placement::{self, SLOT_COUNT};
use tim_federation::{Address, Body, ClusterId, Event, Full, OWED_FOR_NS, Payer, StorageLimits};
use tim_node_runtime::databases::{Consumer, Databases, RemoteUsage, Reservation};
use tim_node_runtime::jobs::{self, Job, Kind, Pass, Run, Schedule, Stopped};
use tim_node_runtime::periodic::Periodic;
use tim_node_runtime::{Runtime, clock};
use tim_store::remote_usage::RemoteRecord;
use tim_telemetry::{attribute, counter, names, observe_u64};

/// The charge for a [`RemoteRecord::Participant`].
const PARTICIPANT_BYTES: u64 = 4 << 10;
const MEASURE_INTERVAL: Duration = Duration::from_secs(10);
/// Measuring takes at most this fraction of the time.
const MEASURING_SHARE: u32 = 50;
/// Keeps the first pass from competing with the start of the node.
const COUNT_DELAY: Duration = Duration::from_secs(30);
const COUNT_INTERVAL: Duration = Duration::from_hours(1);

/// The events of a shipment that may be stored.
pub(super) struct Accepted<'a> {
    pub(super) events: Vec<&'a Event>,
    /// One per event.
    pub(super) reservations: Vec<Reservation>,
    /// The answer if all of them are stored.
    pub(super) answer: Answer,
}

/// Why an event is not accepted.
enum Obstacle {
    Quota(Full),
    /// The peer claims that it has expired, and is not trusted with that claim.
    Unproven,
}

/// Reserves space for the events before the first that meets an obstacle. A stored event meets none, so
/// resends make progress.
pub(super) async fn accept<'a>(
    federation: &Federation,
    (peer, conversation): (ClusterId, ConversationId),
    access: &Access,
    events: &'a [Event],
) -> Result<Accepted<'a>, Answer> {
    let databases = &federation.runtime.databases;
    let mut events = Vec::from_iter(events);
    let (mut reservations, mut obstacle) = reserve(federation, peer, access, &events).await?;
    if obstacle.is_some() {
        reservations.into_iter().for_each(Reservation::cancel);
        let wanted = Vec::from_iter(events.iter().map(|event| (conversation, vec![event.id()])));
        let stored = databases.has_events(&wanted).await.map_err(unavailable)?;
        let mut stored = stored.into_iter();
        events.retain(|_| stored.next() != Some(true));
        (reservations, obstacle) = reserve(federation, peer, access, &events).await?;
    }
    events.truncate(reservations.len());
    let answer = match obstacle {
        None => Answer::Present,
        Some(Obstacle::Quota(full)) => answer(&databases.remote_storage.refusal(peer, full)),
        Some(Obstacle::Unproven) => {
            refused("an expired event has no proof; a host of the founder must send it")
        }
    };
    Ok(Accepted {
        events,
        reservations,
        answer,
    })
}

/// Returns whether an event is exempt from the quotas, like those that its sender sends here. This cluster
/// must host the sender, and one of the sender's current hosts must have signed it: any other cluster could
/// have made it up. A partner pays for its guests.
///
/// If senders here have a budget, nothing is exempt: the other host may have none.
pub(super) fn is_exempt(federation: &Federation, access: &Access, event: &Event) -> bool {
    let origin = event.header().origin;
    let host = access.host(&event.header().sender);
    federation.runtime.config.limits.stored_bytes_per_account_max == 0
        && is_hosted_here(federation, host)
        && host.is_some_and(|host| host.guest().is_none() && host.record.hosts.contains(&origin))
}

async fn reserve(
    federation: &Federation,
    peer: ClusterId,
    access: &Access,
    events: &[&Event],
) -> Result<(Vec<Reservation>, Option<Obstacle>), Answer> {
    let databases = &federation.runtime.databases;
    let mut reservations = Vec::with_capacity(events.len());
    for event in events {
        let payer = Payer::of_event(peer, event.header());
        let transfer = event.transfer();
        // Any holder could withhold a message in this way, so it must be one that only a copy needs, or too
        // old to be owed.
        let is_old = || event.id().mid.timestamp_ns() < clock::wall_ns() - OWED_FOR_NS;
        if matches!(transfer.body, Body::Expired(_)) && !(access.serves_one_copy || is_old()) {
            return Ok((reservations, Some(Obstacle::Unproven)));
        }
        let is_content = matches!(&transfer.body, Body::Present(body) if !body.is_empty());
        let bytes = if is_exempt(federation, access, event) {
            0
        } else {
            transfer.stored_bytes()
        };
        let reserved = databases.reserve_remote(payer, bytes, is_content);
        match reserved.await.map_err(unavailable)? {
            Ok(reservation) => reservations.push(reservation),
            Err(full) => return Ok((reservations, Some(Obstacle::Quota(full)))),
        }
    }
    Ok((reservations, None))
}

/// Charges the rows that addresses get for a conversation. They are written before its events, and stay if
/// those fail.
pub(in crate::federation) async fn charge_participants(
    databases: &Databases,
    (peer, conversation): (ClusterId, ConversationId),
    mut addresses: Vec<Address>,
) -> Result<(), Report> {
    addresses.sort_unstable();
    addresses.dedup();
    let participant = |address| RemoteRecord::Participant(conversation, address);
    let records: Vec<RemoteRecord> = addresses.into_iter().map(participant).collect();
    let payer = Payer::conversation(peer, conversation);
    databases.charge_remote(&records, payer, PARTICIPANT_BYTES).await
}

/// A full quota is a refusal, because every version retries those and logs their reason.
pub(super) fn answer(report: &Report) -> Answer {
    match report.cause().code {
        code if code == causes::REMOTE_STORAGE_FULL.code => refused(format!("{code} {}", report.observed())),
        _ => unavailable(report),
    }
}

/// Runs until the process ends.
#[crate::boxed]
pub(in crate::federation) async fn run(federation: &Federation) {
    register_metrics(&federation.runtime.databases);
    measure(federation).await;
}

fn register_metrics(databases: &Databases) {
    counter(&names::FEDERATION_STORAGE_REFUSED_BY_PEER).add(0, &[]);
    let reading = |read: fn(&RemoteUsage) -> [u64; 3]| {
        let usage = databases.remote_storage.usage();
        move || {
            let values = usage.borrow().as_ref().map(read);
            let labelled = values.into_iter().flatten().zip(["account", "peer", "total"]);
            Vec::from_iter(
                labelled.map(|(bytes, quota)| (bytes, vec![attribute(&names::FEDERATION_QUOTA, quota)])),
            )
        }
    };
    let used = reading(|usage| {
        let largest = |all: &[Consumer]| all.first().map_or(0, |one| one.bytes);
        [largest(&usage.accounts), largest(&usage.peers), usage.total]
    });
    observe_u64(&names::FEDERATION_STORAGE_USAGE, used);
    let limits = reading(|usage| [usage.limits.account, usage.limits.peer, usage.limits.total]);
    observe_u64(&names::FEDERATION_STORAGE_LIMIT, limits);
}

#[crate::boxed]
async fn measure(federation: &Federation) {
    let runtime = &federation.runtime;
    let configured = runtime.config.federation.limits;
    let limits = StorageLimits {
        account: configured.stored_bytes_per_account,
        peer: configured.stored_bytes_per_peer,
        total: configured.stored_bytes_total,
    };
    let nodes = || runtime.view.load().nodes().len();
    Periodic::new(&runtime.health, "remote storage", MEASURE_INTERVAL)
        .pause_factor(MEASURING_SHARE)
        .pause_max(30 * MEASURE_INTERVAL)
        .run(|| runtime.databases.measure_remote_storage(limits, nodes()))
        .await;
}

/// One node charges the events whose stored format names no payer. Never returns.
#[crate::boxed]
pub(in crate::federation) async fn count_older(federation: Federation) {
    let runtime = &federation.runtime;
    let schedule = Schedule::per_cluster(COUNT_INTERVAL).after(COUNT_DELAY);
    jobs::repeat(runtime, &Counting(runtime), schedule).await;
}

struct Counting<'a>(&'a Runtime);

impl Job for Counting<'_> {
    fn kind(&self) -> Kind {
        Kind::RemoteStorageCount
    }

    fn may_run(&self, _: &DatabaseName) -> bool {
        self.0.owns(Duty::RemoteStorageCount)
    }

    fn pass<'a>(&'a self, run: &'a mut Run<'_>) -> Pass<'a> {
        count_all(&self.0.databases, run)
    }
}

#[crate::boxed]
async fn count_all(databases: &Databases, run: &mut Run<'_>) -> Result<(), Stopped> {
    loop {
        let from: Slot = run.resume().await?.unwrap_or_default();
        let (conversations, until) = databases.uncounted_conversations(from).await?;
        for conversation in &conversations {
            count_one(databases, run, conversation).await?;
        }
        if until.0 >= SLOT_COUNT {
            return Ok(());
        }
        run.advance(&until);
        run.reached(until, Duration::ZERO).await?;
    }
}

async fn count_one(
    databases: &Databases,
    run: &mut Run<'_>,
    conversation: &ConversationId,
) -> Result<(), Stopped> {
    let slot = placement::slot(&conversation.0);
    let mut after = None;
    loop {
        let counted = databases.count_older_events(conversation, after).await;
        after = run.item("a conversation", slot, counted)?.flatten();
        run.pace_at(slot).await?;
        if after.is_none() {
            return Ok(());
        }
    }
}
