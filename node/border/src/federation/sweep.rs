//! Compares heads with other holders. It repairs what owed rows do not cover: a restored backup, dropped
//! rows, and a ring neighbour that does not relay. It also fetches the cursors from each user's other host.

use super::Federation;
use super::receiving::storage::charge_participants;
use futures::StreamExt as _;
use parking_lot::Mutex;
use rand::seq::IndexedRandom as _;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tim_catalogue::Report;
use tim_core::conversation::EventRef;
use tim_core::duty::Duty;
use tim_core::id::{ConversationId, DatabaseName};
use tim_core::placement;
use tim_federation::{Address, ClusterId, Conversation, Holders, RoomName};
use tim_node_network::{Error, MESSAGE_BYTES_MAX};
use tim_node_runtime::jobs::{self, Job, Kind, Pass, Run, Schedule, Stopped};
use tim_node_runtime::periodic::Periodic;
use tim_peer::shipments::{RECORDS_MAX, decode_heads, encode_address, encode_heads, encode_name};
use tim_proto::federation::v1::comparison_result::Status as Outcome;
use tim_proto::federation::v1::events_client::EventsClient;
use tim_proto::federation::v1::hosting_client::HostingClient;
use tim_proto::federation::v1::{CompareRequest, Comparison, ComparisonResult, RequestStatesRequest};
use tim_store::Listed;
use tim_store::job::KeyCursor;
use tonic::{Code, Status};

/// The most conversations in one call. It stays within a message's limits even if each has the maximum number
/// of heads.
pub(super) const PAGE: usize = 100;
/// Comparisons count against this cluster's quota at the peer, so each peer gets at most 100 a second.
const PEER_PACE: Duration = Duration::from_millis(10);
const PEERS_AT_ONCE: usize = 8;
const STATES_AT_ONCE: usize = 8;
const CALL_TIMEOUT: Duration = Duration::from_secs(20);
const SWEEP_INTERVAL: Duration = Duration::from_hours(1);
const ROOM_INTERVAL: Duration = Duration::from_secs(30);
/// The most addresses of one conversation that are looked up because their host has failed.
const LOOKUPS_MAX: usize = 4;

/// The result of comparing one conversation with a peer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Compared {
    /// The peer does not know itself or this cluster as a holder.
    Refused,
    /// The peer cannot read the conversation at the moment.
    Unavailable,
    Done {
        /// The peer's heads; none if it has no copy.
        heads: Vec<EventRef>,
        /// The peer has this cluster's heads.
        is_shared: bool,
    },
}

/// Compares all conversations hourly, after a rewind, and while a peer does not answer. Never returns.
#[crate::boxed]
pub(super) async fn run(federation: Federation) {
    jobs::repeat(
        &federation.runtime,
        &Sweep(&federation),
        Schedule::per_database(SWEEP_INTERVAL),
    )
    .await;
}

struct Sweep<'a>(&'a Federation);

impl Job for Sweep<'_> {
    fn kind(&self) -> Kind {
        Kind::FederationSweep
    }

    fn may_run(&self, database: &DatabaseName) -> bool {
        self.0.runtime.owns(Duty::FederationGateway(database))
    }

    fn pass<'a>(&'a self, run: &'a mut Run<'_>) -> Pass<'a> {
        sweep(self.0, run)
    }

    fn trigger(&self) -> u64 {
        self.0.runtime.databases.rewind_epoch()
    }
}

/// Compares the rooms of the addresses that are online on this node, every 30 s.
#[crate::boxed]
pub(super) async fn compare_rooms(federation: &Federation) {
    let runtime = &federation.runtime;
    Periodic::new(&runtime.health, "federation rooms", ROOM_INTERVAL)
        .delayed()
        .run(|| compare_online_rooms(federation))
        .await;
}

#[crate::boxed]
async fn compare_online_rooms(federation: &Federation) -> Result<(), Report> {
    let runtime = &federation.runtime;
    let mut result = Ok(());
    let mut rooms = BTreeSet::new();
    for account in runtime
        .local_accounts
        .matching(|account| Address::of(account).is_some())
    {
        let list = runtime.databases.listed(&account).await;
        for listed in list.map_err(|report| result = Err(report)).unwrap_or_default() {
            if let Listed::Room(room) = listed.what {
                rooms.extend(RoomName::of(&room));
            }
        }
    }
    let rooms: Vec<Conversation> = rooms.into_iter().map(Conversation::Room).collect();
    for page in rooms.chunks(PAGE) {
        match runtime.databases.holders(page).await {
            Ok(holders) => _ = compare_with_holders(federation, &holders).await,
            Err(report) => result = Err(report),
        }
    }
    result
}

#[crate::boxed]
async fn sweep(federation: &Federation, run: &mut Run<'_>) -> Result<(), Stopped> {
    let databases = &federation.runtime.databases;
    loop {
        let after = KeyCursor::decode(&run.position().await?);
        let page = databases
            .replicated_conversations(&run.database(), after, PAGE as u32)
            .await?;
        let Some(next) = page.last().map(|row| row.cursor) else {
            return Ok(());
        };
        let mut ids = Vec::new();
        for row in page {
            ids.extend(run.item("a conversation", row.cursor.slot(), row.item)?);
        }
        let holders = Mutex::default();
        run.batch("a conversation", &ids, |id| placement::slot(&id.0), &|ids| {
            add_holders(federation, ids, &holders)
        })
        .await?;
        let holders = holders.into_inner();
        let has_compared = compare_with_holders(federation, &holders).await;
        let has_fetched = fetch_states(federation, &holders).await;
        if !has_compared || !has_fetched {
            run.repeat_soon();
        }
        let pause = PEER_PACE * most_with_one_peer(federation.network.id(), &holders);
        run.next_page(next.slot(), next.encode(), pause).await?;
    }
}

#[crate::boxed]
async fn add_holders(
    federation: &Federation,
    ids: &[ConversationId],
    all: &Mutex<Vec<Holders>>,
) -> Result<(), Report> {
    let databases = &federation.runtime.databases;
    let logs = databases.signed_logs(ids).await?;
    let names: Vec<Conversation> = logs.into_iter().flatten().map(|log| log.name).collect();
    let holders = databases.holders(&names).await?;
    all.lock().extend(holders);
    Ok(())
}

/// Returns the largest number of the conversations that one other cluster holds.
fn most_with_one_peer(local: ClusterId, all: &[Holders]) -> u32 {
    let mut counts = BTreeMap::new();
    for peer in all
        .iter()
        .flat_map(Holders::clusters)
        .filter(|peer| *peer != local)
    {
        *counts.entry(peer).or_insert(0) += 1;
    }
    counts.into_values().max().unwrap_or(0)
}

/// Compares a direct conversation with each other holder, and a room with a random one. Returns whether all
/// of them answered.
#[crate::boxed]
async fn compare_with_holders(federation: &Federation, all: &[Holders]) -> bool {
    let local = federation.network.id();
    let mut by_peer: BTreeMap<ClusterId, Vec<&Holders>> = BTreeMap::new();
    for holders in all.iter().filter(|holders| holders.includes(local)) {
        let mut peers = holders.clusters();
        peers.retain(|peer| *peer != local);
        if let Conversation::Room(_) = holders.conversation {
            peers = Vec::from_iter(peers.choose(&mut rand::rng()).copied());
        }
        for peer in peers {
            by_peer.entry(peer).or_default().push(holders);
        }
    }
    let mut calls = Vec::new();
    for (peer, shared) in by_peer {
        calls.push(compare_with(federation, peer, shared));
    }
    let answered: Vec<bool> = futures::stream::iter(calls)
        .buffer_unordered(PEERS_AT_ONCE)
        .collect()
        .await;
    !answered.contains(&false)
}

/// Makes each local user's other host send the user's cursors and member states. Returns whether all of them
/// have arrived.
#[crate::boxed]
async fn fetch_states(federation: &Federation, all: &[Holders]) -> bool {
    let local = federation.network.id();
    let mut by_peer: BTreeMap<ClusterId, Vec<RequestStatesRequest>> = BTreeMap::new();
    for holders in all {
        for user in holders.hosted_by(local) {
            for peer in user.hosts().iter().filter(|host| **host != local) {
                by_peer.entry(*peer).or_default().push(RequestStatesRequest {
                    address: encode_address(&user.address),
                    conversation: Some(encode_name(holders.conversation)),
                });
            }
        }
    }
    let mut calls = Vec::new();
    for (peer, requests) in by_peer {
        calls.push(fetch_states_from(federation, peer, requests));
    }
    let calls = futures::stream::iter(calls).buffer_unordered(PEERS_AT_ONCE);
    !calls.collect::<Vec<bool>>().await.contains(&false)
}

/// The first failure ends the calls, so that a silent peer costs one timeout per page.
#[crate::boxed]
async fn fetch_states_from(
    federation: &Federation,
    peer: ClusterId,
    requests: Vec<RequestStatesRequest>,
) -> bool {
    let Ok(channel) = federation.network.channel(peer).await else {
        return false;
    };
    let call = move |request: RequestStatesRequest| {
        let mut client = HostingClient::new(channel.clone());
        Box::pin(async move { tokio::time::timeout(CALL_TIMEOUT, client.request_states(request)).await })
    };
    let mut responses = futures::stream::iter(requests)
        .map(call)
        .buffer_unordered(STATES_AT_ONCE);
    let mut is_complete = true;
    while let Some(response) = responses.next().await {
        match response {
            Ok(Ok(response)) => is_complete &= response.into_inner().is_complete,
            // The peer no longer hosts the address.
            Ok(Err(status)) if status.code() == Code::PermissionDenied => {}
            Ok(Err(_)) | Err(_) => return false,
        }
    }
    is_complete
}

#[crate::boxed]
async fn compare_with(federation: &Federation, peer: ClusterId, shared: Vec<&Holders>) -> bool {
    let results = exchange(federation, peer, &shared, false).await;
    let results = results.unwrap_or_else(|status| {
        tracing::debug!(cluster = %peer, %status, "cannot compare heads");
        vec![Compared::Unavailable; shared.len()]
    });
    for (holders, result) in shared.iter().zip(&results) {
        if !matches!(result, Compared::Done { .. }) {
            refresh_records(federation, holders, peer);
        }
    }
    !results.contains(&Compared::Unavailable)
}

/// Compares a few conversations with a peer. Each side then ships what the other lacks.
pub(super) async fn compare(
    federation: &Federation,
    peer: ClusterId,
    conversations: &[Conversation],
    wants_records: bool,
) -> Result<Vec<Compared>, Status> {
    let holders = federation.runtime.databases.holders(conversations).await;
    let holders = holders.map_err(|report| crate::status(&report))?;
    exchange(federation, peer, &Vec::from_iter(&holders), wants_records).await
}

#[crate::boxed]
async fn exchange(
    federation: &Federation,
    peer: ClusterId,
    holders: &[&Holders],
    wants_records: bool,
) -> Result<Vec<Compared>, Status> {
    let status = |report: Report| crate::status(&report);
    let channel = federation.network.channel(peer).await?;
    let request = request(federation, holders, wants_records)
        .await
        .map_err(status)?;
    let mut client = EventsClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX);
    let response = tokio::time::timeout(CALL_TIMEOUT, Box::pin(client.compare(request))).await;
    let response = response.map_err(|_| Status::deadline_exceeded("the peer did not answer"))?;
    let results = response?.into_inner().results;
    if results.len() != holders.len() {
        return Err(Status::invalid_argument("expected one result per comparison"));
    }
    let ids: Vec<ConversationId> = holders.iter().map(|holders| holders.conversation.id()).collect();
    for (id, result) in ids.iter().zip(&results).filter(|_| wants_records) {
        let mut records = Vec::new();
        for bytes in result.records.iter().take(RECORDS_MAX) {
            records.push(federation.network.verify(bytes).map_err(Error::Record)?);
            tokio::task::yield_now().await;
        }
        let addresses = records.iter().map(|record| record.address).collect();
        let charged = charge_participants(&federation.runtime.databases, (peer, *id), addresses);
        charged.await.map_err(status)?;
        for record in &records {
            federation.network.learn(record).await?;
        }
    }
    evaluate(federation, peer, &ids, &results).await.map_err(status)
}

#[crate::boxed]
async fn request(
    federation: &Federation,
    all: &[&Holders],
    wants_records: bool,
) -> Result<CompareRequest, Report> {
    let databases = &federation.runtime.databases;
    let local = federation.network.id();
    let ids: Vec<ConversationId> = all.iter().map(|holders| holders.conversation.id()).collect();
    let mut comparisons = Vec::new();
    for (holders, log) in all.iter().zip(databases.signed_logs(&ids).await?) {
        let mut record = holders.hosted_by(local).find_map(|one| one.record.clone());
        if record.is_none() {
            // The copy of a room does not show the local user's admission yet.
            let members = databases.copy_members(&holders.conversation.id()).await?;
            let mut records = databases
                .hosts(&members)
                .await?
                .into_iter()
                .flatten()
                .map(|host| host.record);
            record = records.find(|record| record.hosts.contains(&local));
        }
        comparisons.push(Comparison {
            conversation: Some(encode_name(holders.conversation)),
            heads: log.map(|log| encode_heads(&log.heads)).unwrap_or_default(),
            records: Vec::from_iter(record.map(|record| record.bytes().clone())),
            wants_records,
        });
    }
    Ok(CompareRequest { comparisons })
}

/// Decodes the results, and offers the peer the conversations that it is behind in.
#[crate::boxed]
async fn evaluate(
    federation: &Federation,
    peer: ClusterId,
    ids: &[ConversationId],
    results: &[ComparisonResult],
) -> Result<Vec<Compared>, Report> {
    let databases = &federation.runtime.databases;
    let mut compared = Vec::new();
    let mut behind = Vec::new();
    let mut empty = Vec::new();
    for (id, result) in ids.iter().zip(results) {
        let heads = decode_heads(&result.heads).filter(|heads| heads.len() <= tim_federation::MAX_HEADS);
        compared.push(match (result.status(), heads) {
            (Outcome::Refused, _) => Compared::Refused,
            (Outcome::Compared, Some(heads)) => {
                let is_shared = result.has_heads;
                match (is_shared, heads.is_empty()) {
                    (true, _) => {}
                    (false, true) => empty.push(*id),
                    (false, false) => behind.push(*id),
                }
                Compared::Done { heads, is_shared }
            }
            _ => Compared::Unavailable,
        });
    }
    databases.offer(&behind, Some(peer)).await?;
    databases.offer_log(&empty, peer).await?;
    Ok(compared)
}

/// Looks up the participants of a cluster that fails or refuses, in the background. They may have moved.
pub(super) fn refresh_records(federation: &Federation, holders: &Holders, cluster: ClusterId) {
    for participant in holders.hosted_by(cluster).take(LOOKUPS_MAX) {
        federation.network.refresh(&participant.address);
    }
}
