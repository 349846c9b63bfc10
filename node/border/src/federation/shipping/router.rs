//! Turns the rows that are owed to [`OwedPeer::Router`] into one row per cluster.

use super::Gateway;
use super::routes::Route;
use super::worker::Job;
use std::collections::BTreeSet;
use std::time::Duration;
use tim_catalogue::Report;
use tim_core::backoff::Backoff;
use tim_core::border::shipping::{LogRange, Page};
use tim_core::conversation::{Operation, RoomOperation};
use tim_core::id::{ConversationId, Seq};
use tim_core::inbox::shares_receipts;
use tim_federation::{Address, ClusterId};
use tim_node_runtime::periodic::Periodic;
use tim_store::owed::{Owed, OwedKind, OwedOrder, OwedPeer, Routed, Subject};

const PAGE_ROWS: usize = 256;
/// The shortest time between two passes, so that a busy database routes in batches.
const BATCH_INTERVAL: Duration = Duration::from_millis(5);
/// How often the router looks for the commits of other nodes. Those of its own node wake it.
const POLL_INTERVAL: Duration = Duration::from_millis(40);
/// The interval for cursors and member states, and for events in a cluster of one node.
const SLOW_INTERVAL: Duration = Duration::from_secs(1);
const BACKOFF: Backoff = Backoff::from_millis(1_000, 2_000);
/// Read positions are not relayed, so they stay on the reader's hosts in a room that spans more clusters.
const RECEIPT_CLUSTERS_MAX: usize = 32;

type Targets = Vec<(ClusterId, Seq, Seq)>;

#[crate::boxed]
pub(super) async fn route_events(gateway: &Gateway) {
    let runtime = &gateway.federation.runtime;
    Periodic::new(&runtime.health, "federation events", POLL_INTERVAL)
        .subject(&gateway.database)
        .fixed_rate()
        .backoff(BACKOFF)
        .woken_by(runtime.databases.owed_to_router.subscribe())
        .pause_min(BATCH_INTERVAL)
        .run_with((), |(), task| {
            let is_alone = runtime.view.load().with_sessions().count() <= 1;
            task.set_interval(if is_alone { SLOW_INTERVAL } else { POLL_INTERVAL });
            pass(gateway, OwedKind::Conversation)
        })
        .await;
}

#[crate::boxed]
pub(super) async fn route_states(gateway: &Gateway) {
    let health = &gateway.federation.runtime.health;
    let step = || async {
        let mut result = Ok(());
        for kind in Job::States.kinds() {
            result = result.and(pass(gateway, *kind).await);
        }
        result
    };
    Periodic::new(health, "federation states", SLOW_INTERVAL)
        .subject(&gateway.database)
        .run(step)
        .await;
}

/// Routes all rows of one kind, oldest first.
#[crate::boxed]
async fn pass(gateway: &Gateway, kind: OwedKind) -> Result<(), Report> {
    let queue = gateway.queue(OwedPeer::Router);
    let mut after = None;
    loop {
        let rows = queue.list(kind, OwedOrder::Oldest(after), PAGE_ROWS).await?;
        if rows.is_empty() {
            return Ok(());
        }
        after = rows.last().map(Owed::position);
        let routed = route_each(gateway, &rows).await?;
        queue.databases.route_owed(&queue.database, &routed).await?;
        let job = if kind == OwedKind::Conversation {
            Job::Events
        } else {
            Job::States
        };
        let clusters = routed
            .iter()
            .flat_map(|one| &one.to)
            .map(|(cluster, ..)| *cluster);
        for cluster in clusters.collect::<BTreeSet<_>>() {
            gateway.wake(cluster, job);
        }
        if rows.len() < PAGE_ROWS {
            return Ok(());
        }
    }
}

/// Leaves out rows that cannot be routed, for example because a participant's database is down. Fails if that
/// is all of them.
#[crate::boxed]
async fn route_each(gateway: &Gateway, rows: &[Owed]) -> Result<Vec<Routed>, Report> {
    let report = match route(gateway, rows).await {
        Ok(routed) => return Ok(routed),
        Err(report) => report,
    };
    let mut routed = Vec::new();
    for row in rows.chunks(1) {
        routed.extend(route(gateway, row).await.unwrap_or_default());
    }
    if routed.is_empty() && rows.len() < PAGE_ROWS {
        Err(report)
    } else {
        Ok(routed)
    }
}

#[crate::boxed]
async fn route(gateway: &Gateway, rows: &[Owed]) -> Result<Vec<Routed>, Report> {
    for row in rows {
        if let Subject::Offer(conversation, _) = &row.subject {
            gateway.routes.invalidate(conversation);
        }
    }
    let conversations = rows.iter().filter_map(|row| conversation_of(&row.subject));
    let routes = gateway.routes.current(conversations.collect()).await?;
    let local = gateway.federation.network.id();
    let mut routed = Vec::new();
    for row in rows {
        let mut to = match conversation_of(&row.subject).and_then(|id| routes.get(&id)) {
            Some(route) => targets(gateway, row, route).await?,
            None => Targets::new(),
        };
        to.retain(|(cluster, ..)| *cluster != local);
        routed.push(Routed { row: row.clone(), to });
    }
    Ok(routed)
}

fn conversation_of(subject: &Subject) -> Option<ConversationId> {
    match subject {
        Subject::Conversation(conversation) | Subject::Offer(conversation, _) => Some(*conversation),
        Subject::Cursor(id) => Some(id.conversation),
        Subject::MemberState(id) => Some(id.conversation),
        Subject::Account { .. } | Subject::Mailbox(_) => None,
    }
}

async fn targets(gateway: &Gateway, row: &Owed, route: &Route) -> Result<Targets, Report> {
    let network = &gateway.federation.network;
    let holders = &route.holders;
    let local = network.id();
    let neighbours = || holders.neighbours(local, |cluster| gateway.is_reachable(*cluster));
    let own_hosts = |account| {
        let record = Address::of(account).and_then(|address| holders.record_of(&address));
        record
            .map(|record| record.hosts.clone())
            .filter(|hosts| hosts.contains(&local))
    };
    let clusters = match &row.subject {
        Subject::Conversation(_) | Subject::Offer(_, None) => neighbours(),
        // A comparison can involve the host of a removed member, which must not get what followed the
        // removal.
        Subject::Offer(_, Some(cluster)) => Vec::from_iter(holders.includes(*cluster).then_some(*cluster)),
        Subject::Cursor(id) => own_hosts(&id.account).unwrap_or_default(),
        Subject::MemberState(id) => {
            let mut others = holders.clusters();
            if others.len() > RECEIPT_CLUSTERS_MAX || !shares_receipts(route.state.relations) {
                others.clear();
            }
            own_hosts(&id.account).map_or_else(Vec::new, |hosts| [hosts, others].concat())
        }
        Subject::Account { .. } | Subject::Mailbox(_) => Vec::new(),
    };
    let mut targets: Targets = clusters
        .iter()
        .map(|cluster| (*cluster, row.first, row.last))
        .collect();
    if let Subject::Conversation(_) = row.subject {
        if route.state.room.is_some() || route.state.relations.are_friends() {
            clusters.iter().for_each(|cluster| network.mark_known(*cluster));
        }
        if holders.is_founded_at(local) {
            targets.extend(changed_holders(gateway, row, route).await?);
        }
    }
    Ok(targets)
}

/// Returns what the founder's host owes to the hosts of new and removed members. The rings do not include the
/// latter, and the former accept a room only from a host of the founder.
#[crate::boxed]
async fn changed_holders(gateway: &Gateway, row: &Owed, route: &Route) -> Result<Targets, Report> {
    let admitted = route.holders.admitted(row.first, row.last).into_iter();
    let mut targets: Targets = admitted.map(|cluster| (cluster, Seq(0), row.last)).collect();
    let conversation = route.holders.conversation.id();
    for (cluster, left, member) in route.holders.removed(row.first) {
        let range = LogRange {
            conversation,
            from: left,
            to: left,
        };
        let databases = &gateway.federation.runtime.databases;
        let pages = databases.read_logs(&gateway.database, &[range], 1).await?;
        // A member sees the entry that kicks it, but not the one that bans it or records its departure.
        let sees_removal = matches!(&pages[..], [Page::Events(events)] if events.iter().any(|event| {
            event.submission.operation == Operation::Room(RoomOperation::Kick) && event.submission.peer == member.account()
        }));
        let removal = if sees_removal { left } else { left.next() };
        if removal >= row.first {
            targets.push((cluster, row.first, removal));
        }
    }
    Ok(targets)
}
