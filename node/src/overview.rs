//! Collects the cluster overview for the admin API, and serves this node's part of it to peers.

use crate::layers::Layers;
use crate::{data_centers, reachability, repartition, status, traffic};
use futures::future::{BoxFuture, join_all};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::Report;
use tim_catalogue::storage::REWOUND;
use tim_cluster::membership::MemberState;
use tim_config::NodeConfig;
use tim_core::id::NodeName;
use tim_core::placement::SLOT_COUNT;
use tim_node_admin::overview::{
    ClusterOverview, DatabaseOverview, Diagnosis, Health, NodeOverview, NodeSummary, OverviewSource,
    PartitionOverview, RebalanceOverview, RepartitionOverview, RewindOverview, SlowRequestOverview,
    SlowWaitOverview, Traffic,
};
use tim_node_admin::refill::{RefillProgress, RefillRequest};
use tim_node_runtime::clock;
use tim_node_runtime::peers::caller;
use tim_proto::control::v1::{
    Advice, Cause, RebalanceRequest, RebalanceStatus, RewindStatus, SlowRequest, StatusReply,
};
use tim_proto::peer::v1::overview_server::{Overview, OverviewServer};
use tim_proto::peer::v1::{
    DatabaseUseReply, DatabaseUseRequest, Dependency, NodeProblem, NodeSummaryReply, NodeSummaryRequest,
    ProbeReply, SessionLoadReply, SessionLoadRequest, ShedReply, ShedRequest, TrafficReply, TrafficRequest,
    WatchCutoffsRequest,
};
use tim_proto::rewind;
use tim_status::snapshot::Snapshot;
use tim_status::verdict;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};
use tonic::{Request, Response};

/// A peer that takes longer is shown as unreachable.
const PEER_TIMEOUT: Duration = Duration::from_secs(2);
/// Limits the peer calls to one round per second, however many consoles are open.
const CACHE_TTL: Duration = Duration::from_secs(1);

/// The service that peers query.
pub(crate) struct PeerService(Arc<Layers>);

pub(crate) fn service(node: Arc<Layers>) -> OverviewServer<PeerService> {
    OverviewServer::new(PeerService(node))
}

#[tim_macros::boxed_impl]
impl Overview for PeerService {
    async fn node_summary(
        &self,
        request: Request<NodeSummaryRequest>,
    ) -> Result<Response<NodeSummaryReply>, tonic::Status> {
        caller(&request)?;
        Ok(Response::new(own_summary(&self.0)))
    }

    async fn traffic(
        &self,
        request: Request<TrafficRequest>,
    ) -> Result<Response<TrafficReply>, tonic::Status> {
        caller(&request)?;
        Ok(Response::new(traffic::own(&self.0)))
    }

    async fn session_load(
        &self,
        request: Request<SessionLoadRequest>,
    ) -> Result<Response<SessionLoadReply>, tonic::Status> {
        caller(&request)?;
        Ok(Response::new(self.0.rebalancing.shedder.load()))
    }

    async fn database_use(
        &self,
        request: Request<DatabaseUseRequest>,
    ) -> Result<Response<DatabaseUseReply>, tonic::Status> {
        caller(&request)?;
        Ok(Response::new(
            self.0.databases.database_use(request.into_inner()).await,
        ))
    }

    async fn probe(&self, request: Request<Dependency>) -> Result<Response<ProbeReply>, tonic::Status> {
        caller(&request)?;
        let reached = reachability::witness(&self.0, request.into_inner()).await;
        Ok(Response::new(ProbeReply { reached }))
    }

    type WatchCutoffsStream = reachability::ReportStream;

    async fn watch_cutoffs(
        &self,
        request: Request<WatchCutoffsRequest>,
    ) -> Result<Response<Self::WatchCutoffsStream>, tonic::Status> {
        caller(&request)?;
        Ok(Response::new(reachability::stream_reports(&self.0)))
    }

    async fn shed(&self, request: Request<ShedRequest>) -> Result<Response<ShedReply>, tonic::Status> {
        caller(&request)?;
        let n_closed = self
            .0
            .rebalancing
            .shedder
            .shed(request.into_inner().n_sessions)
            .await;
        Ok(Response::new(ShedReply { n_closed }))
    }

    async fn rebalance(
        &self,
        request: Request<RebalanceRequest>,
    ) -> Result<Response<RebalanceStatus>, tonic::Status> {
        caller(&request)?;
        let status = self.0.rebalancing.handle(request.into_inner());
        status
            .map(Response::new)
            .ok_or_else(|| tonic::Status::unavailable("another node coordinates rebalancing"))
    }
}

/// Returns the numbers of the protecting settings that are on.
pub(crate) fn protections(config: &NodeConfig) -> Vec<u32> {
    let numbers = config.protections(&BTreeSet::new()).unwrap_or_default();
    numbers.into_iter().map(u32::from).collect()
}

fn own_summary(node: &Layers) -> NodeSummaryReply {
    let status = status::collect(node);
    let whole = status.clone().into();
    let problems = status.causes.into_iter().map(|cause| NodeProblem {
        code: cause.code,
        detail: cause.observed,
    });
    let peers = status.data_center.unwrap_or_default().peers;
    let advice = status.security.unwrap_or_default().advice;
    NodeSummaryReply {
        advice: advice.into_iter().map(Into::into).collect(),
        data_centers: peers.into_iter().map(Into::into).collect(),
        version: status.version,
        ready: status.ready,
        n_sessions: status.sessions,
        messages_per_second: status.messages_per_second,
        problems: problems.collect(),
        protections: protections(&node.config),
        capacity: status.capacity.into_iter().map(Into::into).collect(),
        rewind: status.rewind.map(Into::into),
        slow_requests: status.slow_requests.into_iter().map(Into::into).collect(),
        status: Some(whole),
    }
}

/// Collects and caches the overview.
pub(crate) struct Collector {
    node: Arc<Layers>,
    overview: Cache<ClusterOverview>,
    traffic: Cache<Traffic>,
    refills: Arc<crate::refill::Refills>,
}

/// Locked while collecting, so that concurrent requests share the result.
type Cache<T> = Mutex<Option<(Instant, T)>>;

async fn cached<T: Clone>(cache: &Cache<T>, fresh: BoxFuture<'_, T>) -> T {
    let mut cache = cache.lock().await;
    match &*cache {
        Some((collected, value)) if collected.elapsed() < CACHE_TTL => value.clone(),
        _ => {
            let value = fresh.await;
            *cache = Some((Instant::now(), value.clone()));
            value
        }
    }
}

impl Collector {
    pub(crate) fn new(node: Arc<Layers>) -> Self {
        Self {
            node,
            overview: Mutex::default(),
            traffic: Mutex::default(),
            refills: Arc::default(),
        }
    }
}

impl std::fmt::Debug for Collector {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Collector").finish_non_exhaustive()
    }
}

impl OverviewSource for Collector {
    fn rebalance(&self, start: bool) -> BoxFuture<'_, Result<RebalanceOverview, Report>> {
        Box::pin(async move {
            let status = self.node.rebalancing.forward(RebalanceRequest { start }).await?;
            Ok(RebalanceOverview {
                state: status.state,
                moved: status.n_moved,
                cause: status.cause.map(|cause| Diagnosis::new(cause.code, cause.detail)),
            })
        })
    }

    fn refill(&self, request: RefillRequest) -> BoxFuture<'_, Result<RefillProgress, Report>> {
        Box::pin(self.refills.start(&self.node, request))
    }

    fn refill_progress(&self) -> RefillProgress {
        self.refills.progress()
    }

    fn overview(&self) -> BoxFuture<'_, ClusterOverview> {
        Box::pin(cached(&self.overview, collect(&self.node)))
    }

    fn traffic(&self) -> BoxFuture<'_, Traffic> {
        let fresh = traffic::collect(&self.node, PEER_TIMEOUT);
        Box::pin(cached(&self.traffic, fresh))
    }
}

#[tim_macros::boxed]
async fn collect(node: &Layers) -> ClusterOverview {
    let members = node.members.borrow().clone();
    let control = node.control.status().borrow().clone();
    // Gossip drops a failed node within seconds, but the control group keeps it for ten minutes.
    let known = members
        .nodes()
        .keys()
        .chain(&control.voters)
        .chain(&control.learners);
    let names: BTreeSet<&NodeName> = known.chain([&node.name]).collect();
    let nodes = names.into_iter().map(|name| {
        let state = members.get(name).map(|member| member.state);
        let leader = control.leader.as_ref().is_some_and(|(_, leader)| leader == name);
        node_overview(node, name, state, leader)
    });
    let (nodes, replies): (Vec<NodeOverview>, Vec<NodeSummaryReply>) =
        join_all(nodes).await.into_iter().unzip();
    let snapshot = snapshot(node, &nodes, &replies);
    let peers = Vec::from_iter(replies.iter().flat_map(|reply| reply.data_centers.clone()));
    let latest_rewind = rewind::latest(replies.iter().filter_map(|reply| reply.rewind.as_ref()));
    let data_center = node.data_centers.as_deref();

    let status = status::collect(node);
    let ranges = &status.partitions.ranges;
    let ends = ranges.iter().skip(1).map(|range| range.from).chain([SLOT_COUNT]);
    let partitions = ranges.iter().zip(ends).map(|(range, until)| PartitionOverview {
        from: range.from,
        until,
        database: range.database.clone(),
    });
    let databases = status.databases.into_iter().map(|database| DatabaseOverview {
        name: database.name,
        engine: database.kind,
        reachable: database.reachable,
        size_bytes: database.size_bytes,
    });
    ClusterOverview {
        cluster_id: status.cluster_id,
        served_by: status.node,
        health: health(&snapshot),
        nodes: listed(&snapshot, &nodes),
        partitions: partitions.collect(),
        databases: databases.collect(),
        repartition: latest_repartition(node),
        balance: node.balancing.status(),
        data_center: data_center.map(|handle| data_centers::overview(handle, peers)),
        advice: advice(&replies),
        rewind: latest_rewind.and_then(rewind_overview),
    }
}

/// Combines the operator's or supervisor's last snapshot with the replies of the known `nodes`.
fn snapshot(node: &Layers, nodes: &[NodeOverview], replies: &[NodeSummaryReply]) -> Snapshot {
    let mut known = Vec::new();
    for (overview, reply) in nodes.iter().zip(replies) {
        let status = match &reply.status {
            None if overview.summary.is_some() => Some(status_of_older_node(overview.state, reply)),
            status => status.clone(),
        };
        known.push((overview.name.clone(), status));
    }
    let received = node.snapshot.lock().clone();
    match received {
        Some((snapshot, arrived)) => snapshot.completed(arrived.elapsed(), known),
        None => Snapshot::unmanaged(node.config.node.cluster_id.clone(), known),
    }
}

/// A node of version 0.8 sends only its summary. Without this, it would count as failed during an upgrade.
fn status_of_older_node(state: &str, reply: &NodeSummaryReply) -> StatusReply {
    let state = if state == "notReady" { "serving" } else { state };
    let causes = reply.problems.iter().map(|problem| Cause {
        code: problem.code.clone(),
        detail: problem.detail.clone(),
    });
    StatusReply {
        state: tim_status::node_state(state).into(),
        causes: causes.collect(),
        ..StatusReply::default()
    }
}

fn health(snapshot: &Snapshot) -> Health {
    let assessment = verdict::judge(snapshot);
    Health {
        verdict: assessment.verdict.word(),
        reason: assessment.reason,
        meaning: assessment.meaning,
        code: assessment.code,
        serving: snapshot.serving().count(),
        replicas: snapshot.replicas,
    }
}

/// Returns a row for each node of the verdict, including wanted nodes that this one no longer knows.
fn listed(snapshot: &Snapshot, known: &[NodeOverview]) -> Vec<NodeOverview> {
    let rows = snapshot.nodes.iter().map(|node| {
        let row = known.iter().find(|row| row.name == node.name);
        let mut row = row.cloned().unwrap_or_else(|| NodeOverview {
            name: node.name.clone(),
            state: "unreachable",
            leader: false,
            summary: None,
        });
        // Only the operator or supervisor has heard from it.
        if row.summary.is_none() && node.reply.is_some() {
            row.state = "joining";
        }
        row
    });
    rows.collect()
}

fn rewind_overview(latest: &RewindStatus) -> Option<RewindOverview> {
    let is_unconfirmed = rewind::is_unconfirmed(latest);
    let is_recent = rewind::is_recent(latest.epoch, clock::wall_ms() / 1_000);
    (is_recent || is_unconfirmed || !latest.repaired).then(|| RewindOverview {
        epoch: latest.epoch,
        closed: rewind::is_closed(latest),
        cause: Diagnosis {
            code: REWOUND.code.to_owned(),
            detail: rewind::summary(latest),
            remedy: is_unconfirmed.then(|| rewind::advice(latest.diverged).to_owned()),
        },
    })
}

/// Returns the advice of all nodes, without duplicates.
fn advice(replies: &[NodeSummaryReply]) -> Vec<Diagnosis> {
    let all = replies.iter().flat_map(|reply| &reply.advice);
    let distinct = BTreeSet::from_iter(all.map(|one| (&one.code, &one.detail, &one.remedy)));
    let diagnoses = distinct.into_iter().map(|(code, detail, remedy)| Diagnosis {
        code: code.clone(),
        detail: detail.clone(),
        remedy: Some(remedy.clone()),
    });
    diagnoses.collect()
}

/// Also returns that node's reply, which is empty if it failed. `state` is `None` for a node that is not a
/// gossip member.
async fn node_overview(
    node: &Layers,
    name: &NodeName,
    state: Option<MemberState>,
    leader: bool,
) -> (NodeOverview, NodeSummaryReply) {
    let reply = match state {
        _ if *name == node.name => Some(own_summary(node)),
        Some(_) => timeout(PEER_TIMEOUT, query(node, name)).await.ok().flatten(),
        None => None,
    };
    let state = match (&reply, state.unwrap_or(MemberState::Joining)) {
        (Some(reply), MemberState::Serving) if !reply.ready => "notReady",
        (Some(_), state) => status::state_word(state),
        (None, _) => "unreachable",
    };
    let diagnose = |problem: NodeProblem| Diagnosis::new(problem.code, problem.detail);
    let advise = |notice: Advice| Diagnosis::new(notice.code, notice.detail);
    let overview = NodeOverview {
        name: name.to_string(),
        state,
        leader,
        summary: reply.clone().map(|reply| NodeSummary {
            version: reply.version,
            sessions: reply.n_sessions,
            messages_per_second: reply.messages_per_second,
            problems: reply.problems.into_iter().map(diagnose).collect(),
            capacity: reply.capacity.into_iter().map(advise).collect(),
            slow_requests: reply.slow_requests.into_iter().map(slow_request).collect(),
        }),
    };
    (overview, reply.unwrap_or_default())
}

fn slow_request(request: SlowRequest) -> SlowRequestOverview {
    let waits = request.waits.into_iter().map(|wait| SlowWaitOverview {
        cause: wait.cause,
        place: wait.place,
        duration_milliseconds: wait.duration_milliseconds,
    });
    SlowRequestOverview {
        name: request.name,
        detail: request.detail,
        age_seconds: request.age_seconds,
        duration_milliseconds: request.duration_milliseconds,
        error: request.error,
        trace_id: request.trace_id,
        message_id: request.message_id,
        waits: waits.collect(),
    }
}

#[tim_macros::boxed]
pub(crate) async fn query(node: &Layers, peer: &NodeName) -> Option<NodeSummaryReply> {
    let link = node.peers.links().link(peer).await;
    let mut client = link.ok()?.overview();
    let reply = client.node_summary(NodeSummaryRequest {}).await;
    reply.ok().map(Response::into_inner)
}

fn latest_repartition(node: &Layers) -> Option<RepartitionOverview> {
    let view = Arc::clone(&node.control.view().borrow());
    let all = view.state.repartitions.values();
    let latest = all.max_by_key(|held| (!held.progress.phase.is_final(), held.started))?;
    let status = repartition::status_of(&node.control, &node.repartitions, latest);
    let seconds_until = |deadline: i64| u64::try_from((deadline - clock::wall_ms()) / 1_000).unwrap_or(0);
    Some(RepartitionOverview {
        cause: repartition::cause_of(&status).map(|report| Diagnosis {
            code: report.cause().code.to_owned(),
            detail: report.observed().to_owned(),
            remedy: Some(report.cause().remedy.to_owned()),
        }),
        copied_percent: repartition::copied_percent(&latest.progress.phase, &status),
        id: status.operation_id,
        operation: status.operation,
        phase: status.phase,
        running: !latest.progress.phase.is_final(),
        paused: status.paused,
        from: status.from,
        until: status.until,
        source: status.source_database,
        target: status.target_database,
        percent: status.percent,
        rows_copied: status.rows_copied,
        rows_estimated: status.rows_estimated,
        rows_per_second: status.rows_per_second,
        rows_per_second_limit: Some(status.rows_per_second_limit).filter(|limit| *limit > 0),
        eta_seconds: status.eta_seconds,
        rollback_seconds: status.rollback_deadline_unix_ms.map(seconds_until),
    })
}
