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
use tonic::Status;

const RECONNECT_INTERVAL: Duration = Duration::from_secs(1);
/// A link counts as broken this long after gossip would have removed a failed peer.
const BROKEN_MARGIN: Duration = Duration::from_secs(2);
/// Links are checked more often than this, unless the process stalls.
const STEP_MAX: Duration = Duration::from_secs(1);
const UPDATES_MAX: usize = 64;

pub(crate) type ReportStream = BoxStream<'static, Result<proto::CutoffReports, Status>>;

/// The news from one peer's stream.
pub(super) enum Update {
    Reports(Vec<Report>),
    Disconnected,
}

type Updates = mpsc::Sender<(NodeName, Update)>;

/// How long a stream has been closed. A stall of this process does not count, because nothing could reconnect
/// then.
#[derive(Default)]
struct Downtime {
    total: Duration,
    checked: Option<Instant>,
}

impl Downtime {
    fn advance(&mut self, now: Instant) -> Duration {
        if let Some(checked) = self.checked.replace(now) {
            self.total += now.duration_since(checked).min(STEP_MAX);
        }
        self.total
    }
}

struct Subscription {
    generation: Generation,
    downtime: Option<Downtime>,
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
                    downtime: None,
                    _task: task,
                }
            });
        }
    }

    /// Waits for the next update. It is cancel-safe.
    pub(super) async fn next(&mut self) -> Option<(NodeName, Update)> {
        let (peer, update) = self.receiver.recv().await?;
        if let Some(known) = self.peers.get_mut(&peer) {
            let downtime = known.downtime.take().unwrap_or_default();
            known.downtime = matches!(update, Update::Disconnected).then_some(downtime);
        }
        Some((peer, update))
    }

    /// Returns the peers to which this node, while it serves, has lost its link.
    pub(super) fn broken(&mut self, view: &View) -> Vec<String> {
        let mut broken = Vec::new();
        for (name, peer) in &mut self.peers {
            if let Some(downtime) = &mut peer.downtime
                && downtime.advance(Instant::now()) >= self.broken_after
                && view.contains(&self.own)
            {
                broken.push(name.to_string());
            }
        }
        broken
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
    let response = link.overview().watch_cutoffs(proto::WatchCutoffsRequest {}).await;
    let mut stream = response.ok()?.into_inner();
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn own_stall_is_not_a_links_downtime() {
        let began = Instant::now();
        let mut downtime = Downtime::default();
        let totals = [0, 500, 60_500, 61_000].map(|ms| downtime.advance(began + Duration::from_millis(ms)));
        assert_eq!(totals.map(|total| total.as_millis()), [0, 500, 1_500, 2_000]);
    }
}
