//! Scales a cluster from 1 to 16 nodes and back under load, and prints how long sessions take to be found
//! again.
//!
//! The default load suits sixteen unoptimised nodes on two cores. `docs/how-to/scale.md` shows how to run it
//! as a benchmark.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::print_stdout,
    reason = "tests"
)]

use crate::support::administered::{Administered, make_token};
use crate::support::databases::Databases;
use crate::support::load::{self, Pair};
use crate::support::raw::DOMAIN;
use crate::support::{TestCluster, WAIT_TIMEOUT, Wait, http, operator};
use futures::{StreamExt as _, stream};
use serde_json::Value;
use std::time::Duration;
use tim_client::{Client, Credentials, Options};
use tim_proto::control::v1::DrainRequest;
use tokio::time::{Instant, sleep, timeout};

const NODES: usize = 16;
const CONCURRENT_LOOKUPS: usize = 8;
const POLL_INTERVAL: Duration = Duration::from_millis(5);

fn setting(variable: &str, default: usize) -> usize {
    std::env::var(variable).map_or(default, |value| value.parse().expect(variable))
}

/// An idle session.
struct Session {
    client: Client,
    /// The node and login time from the last lookup. They change only if the client reconnects.
    entry: Value,
}

struct Scaling {
    admin: Administered,
    /// Nodes `0..serving` are in the view.
    serving: usize,
    sessions: Vec<Session>,
    pairs: Vec<Pair>,
    /// For each view change, the time until every connected session had been found.
    found_after: Vec<Duration>,
}

impl Scaling {
    async fn start() -> Self {
        let mut cluster = TestCluster::prepare(NODES, &["d0", "d1"]);
        let (token, lines) = make_token("test", "admin");
        let tokens = lines.replace("[[tokens]]", "[[admin.tokens]]");
        cluster.extra = format!("[limits]\nregistrations_per_address_per_minute = 0\n{tokens}");
        cluster.run(0).await;
        let mut scaling = Self {
            admin: Administered {
                cluster,
                read: token.clone(),
                operate: token.clone(),
                admin: token,
            },
            serving: 1,
            sessions: Vec::new(),
            pairs: Vec::new(),
            found_after: Vec::new(),
        };
        scaling.connect_clients(0).await;
        scaling
    }

    /// Connects idle sessions and, on every third node, a chatting pair. All fall back to node 0.
    async fn connect_clients(&mut self, node: usize) {
        let cluster = &self.admin.cluster;
        let count = setting("TIM_TEST_SESSIONS_PER_NODE", 10);
        let first = self.sessions.len();
        for number in first..first + count {
            let name = format!("idle{number}");
            cluster.register(node, &name).await;
            let credentials = Credentials::password(&name, "secret", DOMAIN);
            let options = Options::new(load::at(cluster, [node, 0]), credentials);
            let (client, mut events) = Client::connect(options).await.unwrap();
            tokio::spawn(async move { while events.next().await.is_some() {} });
            let entry = Value::Null;
            self.sessions.push(Session { client, entry });
        }
        if node.is_multiple_of(3) {
            let servers = [node, node / 2].map(|node| load::at(cluster, [node, 0]));
            let pause = Duration::from_millis(setting("TIM_TEST_PAUSE_MILLIS", 200) as u64);
            let pair = Pair::between(cluster, servers, node, pause);
            self.pairs.push(pair.await);
        }
        self.locate((first..first + count).collect()).await;
    }

    /// Looks sessions up until each has been found as `expected`, through a different node in each round.
    /// Returns their entries and the number of lookups that missed.
    async fn find(
        &self,
        mut pending: Vec<usize>,
        expected: impl Fn(&Session, &Value) -> bool,
    ) -> (Vec<(usize, Value)>, usize) {
        let mut found = Vec::new();
        let mut misses = 0;
        let mut round = 0;
        let mut wait = Wait::start();
        loop {
            let lookups = stream::iter(std::mem::take(&mut pending)).map(|index| async move {
                let path = format!("/accounts/{}/sessions", self.sessions[index].client.node());
                let admin = &self.admin;
                let node = (index + round) % self.serving;
                let (_, mut body) = admin.get(node, &path).await;
                (index, body["sessions"].take())
            });
            let results: Vec<_> = lookups.buffer_unordered(CONCURRENT_LOOKUPS).collect().await;
            for (index, entries) in results {
                match entries.as_array().map(Vec::as_slice) {
                    Some([entry]) if expected(&self.sessions[index], entry) => {
                        found.push((index, entry.clone()));
                    }
                    _ => pending.push(index),
                }
            }
            if pending.is_empty() {
                return (found, misses);
            }
            assert!(
                wait.progresses(|| pending.len()),
                "sessions not found: {pending:?}"
            );
            misses += pending.len();
            round += 1;
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Waits until new or reconnecting sessions are on a serving node, and records where.
    async fn locate(&mut self, sessions: Vec<usize>) {
        let serving = &self.admin.cluster.nodes[..self.serving];
        let is_serving = |_: &Session, entry: &Value| serving.iter().any(|node| entry["node"] == node.name);
        for (index, entry) in self.find(sessions, is_serving).await.0 {
            self.sessions[index].entry = entry;
        }
    }

    /// Waits until all views have changed and `sessions` are found without a new login. Returns the time
    /// since `changed`.
    async fn measure(&self, before: usize, changed: Instant, sessions: Vec<usize>) -> Duration {
        self.admin.cluster.see_each_other(self.serving).await;
        let converged = changed.elapsed();
        let (found, misses) = self
            .find(sessions, |session, entry| session.entry == *entry)
            .await;
        let elapsed = changed.elapsed();
        println!(
            "{before:2} -> {:2} nodes: views equal after {:4} ms, {:4} sessions found after {:4} ms, {misses} missed lookups",
            self.serving,
            converged.as_millis(),
            found.len(),
            elapsed.as_millis(),
        );
        elapsed
    }

    async fn add_node(&mut self) {
        let node = self.serving;
        let port = self.admin.cluster.nodes[node].admin_port;
        // A node becomes ready when it enters its own view, so the change follows the last failed probe.
        let mut changed = Instant::now();
        self.admin.cluster.spawn(node);
        let ready = async {
            loop {
                let probed = Instant::now();
                if matches!(http::get(port, "/readyz").await, Ok((200, _))) {
                    return;
                }
                changed = probed;
                sleep(POLL_INTERVAL).await;
            }
        };
        timeout(WAIT_TIMEOUT, ready).await.expect("the node starts");
        self.serving += 1;
        let all = (0..self.sessions.len()).collect();
        let elapsed = self.measure(node, changed, all).await;
        self.found_after.push(elapsed);
        self.connect_clients(node).await;
    }

    /// Drains and stops the highest node, as the operator does.
    async fn remove_node(&mut self) {
        self.serving -= 1;
        let node = self.serving;
        let name = &self.admin.cluster.nodes[node].name;
        let (closing, staying) =
            (0..self.sessions.len()).partition(|index| self.sessions[*index].entry["node"] == *name);
        let mut control = operator::connect(&self.admin.cluster, node).await;
        let request = DrainRequest {
            drain_id: "scale-in".to_owned(),
            leave_control_group: true,
            ..DrainRequest::default()
        };
        let drain = async {
            loop {
                let reply = control.drain(request.clone()).await.unwrap().into_inner();
                if reply.progress.unwrap().done {
                    return;
                }
                sleep(Duration::from_millis(100)).await;
            }
        };
        let measure = self.measure(node + 1, Instant::now(), staying);
        let (drained, elapsed) = tokio::join!(timeout(WAIT_TIMEOUT, drain), measure);
        drained.expect("the drain completes");
        self.found_after.push(elapsed);
        self.admin.cluster.terminate(node).await;
        self.locate(closing).await;
    }
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn full_scaling_to_16_nodes_and_back_moves_no_data_and_loses_nothing() {
    let mut scaling = Scaling::start().await;
    let map = scaling.admin.cluster.status(0).await["partitions"]["ranges"].take();
    let fences = Databases::of(&scaling.admin.cluster).await.fences();
    assert_eq!((map.as_array().unwrap().len(), fences.len()), (2, 2));
    for size in [4, NODES, 4, 1] {
        while scaling.serving != size {
            if scaling.serving < size {
                scaling.add_node().await;
            } else {
                scaling.remove_node().await;
            }
            futures::future::join_all(scaling.pairs.iter().map(|pair| pair.more(3))).await;
        }
        let cluster = &scaling.admin.cluster;
        for node in 0..size {
            assert_eq!(cluster.status(node).await["partitions"]["ranges"], map);
        }
        assert_eq!(Databases::of(cluster).await.fences(), fences);
    }
    let mut messages = 0;
    for pair in scaling.pairs {
        messages += pair.check().await;
    }
    let mut times = scaling.found_after;
    times.sort();
    println!(
        "{} view changes, up to {} idle sessions, {messages} checked messages: all sessions found after {} ms (median), \
         {} ms (maximum); target 2000 ms",
        times.len(),
        scaling.sessions.len(),
        times[times.len() / 2].as_millis(),
        times[times.len() - 1].as_millis(),
    );
}
