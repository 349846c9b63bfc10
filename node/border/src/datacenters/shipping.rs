//! The border gateway: for each database and peer, one node ships the owed events, cursors, member states and
//! mailboxes.

mod outbound;
mod traces;

pub(super) use outbound::send_one;

use super::{mailboxes, states};
use crate::Border;
use crate::shared::driver::{self, age, resume_panic};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::{Report, node as causes};
use tim_core::border::shipping::{Blockage, Config, Shipper};
use tim_core::duty::Duty;
use tim_core::id::{ConversationId, DatabaseName};
use tim_core::mutation::Mutations;
use tim_node_runtime::clock;
use tim_node_runtime::datacenters::{Backlog, Member, PeerState, PeerStatus};
use tim_node_runtime::periodic::Periodic;
use tim_telemetry::{Counter, attribute, counter, names, observe_f64};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::Instant;

/// How often a node checks for which databases it is the gateway.
const OWNERSHIP_INTERVAL: Duration = Duration::from_millis(200);
const BACKLOG_INTERVAL: Duration = Duration::from_millis(500);
/// Counting a large backlog takes at most this fraction of the time.
const COUNTING_SHARE: u32 = 50;
const PURGE_INTERVAL: Duration = Duration::from_mins(1);
/// A blocked conversation is reported for this long after its last attempt, which is repeated sooner.
const BLOCKED_FOR: Duration = Duration::from_secs(30);

/// Runs until the process ends.
#[crate::boxed]
pub(crate) async fn run(border: Border) {
    observe_backlog(&border);
    let peers = border.data_centers.for_each_peer(|peer| serve(&border, peer));
    tokio::join!(traces::forward(&border), Box::pin(peers));
}

fn observe_backlog(border: &Border) {
    type Reading = fn(&Backlog) -> f64;
    let gauges: [(_, Reading); 2] = [
        (&names::BORDER_BACKLOG, |backlog| backlog.owed as f64),
        (&names::BORDER_BACKLOG_AGE, |backlog| backlog.oldest.as_secs_f64()),
    ];
    for (metric, value) in gauges {
        let data_centers = Arc::clone(&border.data_centers);
        observe_f64(metric, move || {
            let peers = data_centers.status().into_iter();
            let point = |peer: PeerStatus| {
                (
                    value(&peer.backlog),
                    vec![attribute(&names::BORDER_PEER, peer.name)],
                )
            };
            peers
                .filter(|peer| peer.state != PeerState::Retired)
                .map(point)
                .collect()
        });
    }
}

/// Starts and stops this node's gateways to one peer.
async fn serve(border: &Border, peer: Member) {
    let runtime = &border.runtime;
    let mut tasks = JoinSet::new();
    let mut running: HashMap<DatabaseName, (Arc<Gateway>, AbortHandle)> = HashMap::new();
    let assign = || {
        let mut owned = runtime.databases.migrated();
        owned.retain(|database| runtime.owns(Duty::BorderGateway(database, peer.number)));
        for (_, (_, task)) in running.extract_if(|database, _| !owned.contains(database)) {
            task.abort();
        }
        for database in owned {
            running.entry(database).or_insert_with_key(|database| {
                let gateway = Arc::new(Gateway::new(border, &peer, database));
                (Arc::clone(&gateway), tasks.spawn(gateway.run()))
            });
        }
        let blocked = running.values().find_map(|(gateway, _)| gateway.blocked());
        border.data_centers.report_error(peer.number, "shipping", blocked);
        while let Some(result) = tasks.try_join_next() {
            resume_panic(result);
        }
    };
    Periodic::new(&runtime.health, "border gateways", OWNERSHIP_INTERVAL)
        .run_sync(assign)
        .await;
}

/// The gateway from one database to one peer.
#[derive(Debug)]
struct Gateway {
    border: Border,
    peer: Member,
    database: DatabaseName,
    /// The last conversation that was blocked, and when.
    blocked: Mutex<Option<(Instant, Report)>>,
    blockages: Counter,
}

impl Gateway {
    fn new(border: &Border, peer: &Member, database: &DatabaseName) -> Self {
        Self {
            border: border.clone(),
            peer: peer.clone(),
            database: database.clone(),
            blocked: Mutex::default(),
            blockages: counter(&names::BORDER_BLOCKED),
        }
    }

    async fn run(self: Arc<Self>) {
        let ship = |kind| states::ship(&self.border, &self.peer, &self.database, kind);
        let runtime = &self.border.runtime;
        let subject = format!("{} to {}", self.database, self.peer.name);
        let backlog = Periodic::new(&runtime.health, "border backlog", BACKLOG_INTERVAL)
            .subject(&subject)
            .pause_factor(COUNTING_SHARE)
            .pause_max(BACKLOG_INTERVAL * 10)
            .run(|| self.report_backlog());
        let purge = Periodic::new(&runtime.health, "border purge", PURGE_INTERVAL)
            .subject(&subject)
            .delayed()
            .run(|| runtime.databases.purge_owed(&self.database, self.peer.number));
        tokio::join!(
            self.ship_events(),
            Box::pin(ship(states::Kind::Cursors)),
            Box::pin(ship(states::Kind::MemberStates)),
            mailboxes::ship(&self.border, &self.peer, &self.database),
            backlog,
            purge,
        );
    }

    /// Ships while the peer is connected, and leaves the database alone while it is not.
    #[crate::boxed]
    async fn ship_events(self: &Arc<Self>) {
        let data_centers = &self.border.data_centers;
        let peer = self.peer.number;
        loop {
            data_centers.connected(peer).await;
            let own = data_centers.number();
            let shipper = Shipper::new(Config::default(), own, peer, Mutations::default(), clock::now());
            let queue = driver::Queue {
                databases: Arc::clone(&self.border.runtime.databases),
                database: self.database.clone(),
                peer: peer.into(),
            };
            driver::run(shipper, queue, outbound::Outbound::new(self)).await;
        }
    }

    #[crate::boxed]
    async fn report_backlog(&self) -> Result<(), Report> {
        let peer = self.peer.number;
        let owed = self
            .border
            .runtime
            .databases
            .backlog(&self.database, peer)
            .await?;
        let backlog = Backlog {
            owed: owed.rows,
            oldest: owed.oldest_ns.map(age).unwrap_or_default(),
        };
        self.border
            .data_centers
            .report_backlog(peer, &self.database, Some(backlog));
        self.blocked.lock().take_if(|_| owed.rows == 0);
        Ok(())
    }

    fn block(&self, conversation: ConversationId, blockage: &Blockage) {
        let name = &self.peer.name;
        let observed = format!("conversation {conversation} cannot be replicated to {name}: {blockage}");
        let report = Report::new(&causes::CONVERSATION_NOT_REPLICATED, observed);
        tracing::debug!(code = report.cause().code, "{report}");
        self.blockages
            .add(1, &[attribute(&names::BORDER_PEER, name.clone())]);
        *self.blocked.lock() = Some((Instant::now(), report));
    }

    fn blocked(&self) -> Option<Report> {
        let blocked = self.blocked.lock();
        let (since, report) = blocked.as_ref()?;
        (since.elapsed() < BLOCKED_FOR).then(|| report.clone())
    }
}

impl Drop for Gateway {
    fn drop(&mut self) {
        self.border
            .data_centers
            .report_backlog(self.peer.number, &self.database, None);
    }
}
