//! One stream of cutoff reports from each peer. A stream that cannot be reopened shows a broken link.

use crate::layers::Layers;
use futures::StreamExt as _;
use futures::stream::BoxStream;
use std::collections::BTreeMap;
use std::time::Duration;
use tim_cluster::links::Links;
use tim_cluster::membership::Members;
use tim_core::id::{Generation, NodeName};
use tim_core::reachability::{Dependency, Kind, Report, Standing};
use tim_core::view::View;
use tim_proto::peer::v1 as proto;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use tokio_stream::wrappers::WatchStream;
use tonic::{Code, Status};

const RECONNECT_INTERVAL: Duration = Duration::from_secs(1);
/// A link counts as broken this long after gossip would have removed a failed peer.
const BROKEN_MARGIN: Duration = Duration::from_secs(2);
const UPDATES_MAX: usize = 64;

pub(crate) type ReportStream = BoxStream<'static, Result<proto::CutoffReports, Status>>;

/// The news from one peer's stream.
pub(super) enum Update {
    Reports(Vec<Report>),
    /// The peer runs a version without reports.
    Outdated,
    Disconnected,
}

type Updates = mpsc::Sender<(NodeName, Update)>;

struct Subscription {
    generation: Generation,
    disconnected_since: Option<Instant>,
    _task: JoinSet<()>,
}

pub(super) struct Subscriptions {
    own: NodeName,
    links: Links,
    broken_after: Duration,
    peers: BTreeMap<NodeName, Subscription>,
    sender: Updates,
    receiver: mpsc::Receiver<(NodeName, Update)>,
}

impl Subscriptions {
    pub(super) fn new(node: &Layers) -> Self {
        let (sender, receiver) = mpsc::channel(UPDATES_MAX);
        Self {
            own: node.name.clone(),
            links: node.peers.links().clone(),
            broken_after: Duration::from_millis(node.config.membership.suspicion_millis) + BROKEN_MARGIN,
            peers: BTreeMap::new(),
            sender,
            receiver,
        }
    }

    /// Subscribes to exactly the serving peers.
    pub(super) fn follow(&mut self, members: &Members) {
        let view = members.view();
        self.peers.retain(|name, known| {
            view.get(name)
                .is_some_and(|peer| peer.boot_generation == known.generation)
        });
        for peer in view.nodes().iter().filter(|peer| peer.name != self.own) {
            self.peers.entry(peer.name.clone()).or_insert_with(|| {
                let mut task = JoinSet::new();
                task.spawn(subscribe(
                    self.links.clone(),
                    peer.name.clone(),
                    self.sender.clone(),
                ));
                Subscription {
                    generation: peer.boot_generation,
                    disconnected_since: None,
                    _task: task,
                }
            });
        }
    }

    /// Waits for the next update. It is cancel-safe.
    pub(super) async fn next(&mut self) -> Option<(NodeName, Update)> {
        let (peer, update) = self.receiver.recv().await?;
        if let Some(known) = self.peers.get_mut(&peer) {
            let since = known.disconnected_since.unwrap_or_else(Instant::now);
            known.disconnected_since = matches!(update, Update::Disconnected).then_some(since);
        }
        Some((peer, update))
    }

    /// Returns the peers to which this node, while it serves, has lost its link.
    pub(super) fn broken(&self, view: &View) -> Vec<String> {
        let has_lasted = |since: Instant| since.elapsed() >= self.broken_after && view.contains(&self.own);
        self.peers
            .iter()
            .filter(|(_, peer)| peer.disconnected_since.is_some_and(has_lasted))
            .map(|(name, _)| name.to_string())
            .collect()
    }
}

async fn subscribe(links: Links, peer: NodeName, updates: Updates) {
    loop {
        receive(&links, &peer, &updates).await;
        let _ = updates.send((peer.clone(), Update::Disconnected)).await;
        sleep(RECONNECT_INTERVAL).await;
    }
}

/// Returns when the stream ends, or cannot be opened.
#[tim_macros::boxed]
async fn receive(links: &Links, peer: &NodeName, updates: &Updates) -> Option<()> {
    let link = links.link(peer).await.ok()?;
    let mut stream = match link.overview().watch_cutoffs(proto::WatchCutoffsRequest {}).await {
        Err(status) if status.code() == Code::Unimplemented => {
            updates.send((peer.clone(), Update::Outdated)).await.ok()?;
            link.closed().await;
            return None;
        }
        response => response.ok()?.into_inner(),
    };
    loop {
        let message = stream.message().await.ok()??;
        let reports = message.reports.into_iter().filter_map(decode).collect();
        updates
            .send((peer.clone(), Update::Reports(reports)))
            .await
            .ok()?;
    }
}

/// Returns this node's stream to one peer.
pub(crate) fn stream_reports(node: &Layers) -> ReportStream {
    WatchStream::new(node.cutoff_reports.subscribe())
        .map(|reports| proto::CutoffReports {
            reports: reports.iter().map(encode).collect(),
        })
        .map(Ok)
        .boxed()
}

fn encode(report: &Report) -> proto::CutoffReport {
    let with = |wanted| {
        let found = report
            .standings
            .iter()
            .filter(|(_, standing)| **standing == wanted);
        found
            .map(|(dependency, _)| encode_dependency(dependency))
            .collect()
    };
    proto::CutoffReport {
        node: report.node.to_string(),
        boot_generation: report.generation.0,
        revision: report.revision,
        cut_off: with(Standing::CutOff),
        recovering: with(Standing::Recovering),
    }
}

fn decode(report: proto::CutoffReport) -> Option<Report> {
    let with = |all: Vec<_>, standing| {
        all.into_iter()
            .filter_map(decode_dependency)
            .map(move |one| (one, standing))
    };
    Some(Report {
        node: NodeName::new(report.node).ok()?,
        generation: Generation(report.boot_generation),
        revision: report.revision,
        standings: with(report.recovering, Standing::Recovering)
            .chain(with(report.cut_off, Standing::CutOff))
            .collect(),
    })
}

pub(super) fn encode_dependency(dependency: &Dependency) -> proto::Dependency {
    proto::Dependency {
        kind: dependency.kind.name().to_owned(),
        name: dependency.name.clone(),
    }
}

pub(super) fn decode_dependency(dependency: proto::Dependency) -> Option<Dependency> {
    Some(Dependency::new(Kind::named(&dependency.kind)?, dependency.name))
}
