//! What runs during every maintenance: two nodes, checked chat, and a split from d0 to d1 that waits for its
//! cutover.

use crate::operation::maintenance_matrix::{Case, Nodes, Successor};
use crate::operation::wrong_databases::ALL_IN_D0;
use crate::support::database::Server;
use crate::support::person::{DIRECT_HISTORY, texts};
use crate::support::repartition::{await_control_group, split_request, start, until, until_phase};
use crate::support::rewind::{acknowledge, await_scanned};
use crate::support::{TestCluster, load, operator, replace_file};
use std::time::Duration;
use tim_chat_checker::{Chat, Plan};
use tim_core::placement::SLOT_COUNT;
use tim_proto::control::v1::{
    Repartition, RepartitionPhase, StartRepartitionRequest, UpdateRepartitionRequest,
};
use tim_wire::structs::business;
use tokio::time::Instant;

pub(super) const DATABASES: [&str; 2] = ["d0", "d1"];
pub(super) const NODES: usize = 2;
const SPLIT: &str = "split";

pub(super) fn create_databases(server: &Server) {
    for name in DATABASES {
        server.sql(&format!("CREATE DATABASE {name}")).unwrap();
    }
}

pub(super) fn set_dsn(cluster: &TestCluster, name: &str, dsn: &str) {
    replace_file(&cluster.directory.path().join("dsn").join(name), dsn);
}

/// Starts the nodes with the default retry interval, on which the pauses depend.
pub(super) async fn run_nodes(cluster: &mut TestCluster) {
    for index in 0..NODES {
        cluster.spawn_after(index, r#"sed -i /^retry_interval_millis/d "$1""#);
    }
    for index in 0..NODES {
        cluster.ready(index).await;
    }
    cluster.see_each_other(NODES).await;
}

async fn start_chat(cluster: &TestCluster, name: &str) -> Chat {
    let plan = Plan {
        interval: Duration::from_millis(200),
        ..Plan::named(name)
    };
    let server = |person: usize| load::at(cluster, [person % NODES]);
    let mut chat = Box::pin(Chat::start(&plan, server)).await.unwrap();
    chat.until_all_chat(3).await.unwrap();
    chat
}

/// MariaDB does not show its replicas' progress, so there the source keeps its rows for five minutes after
/// the cutover.
fn is_complete(split: &Repartition) -> bool {
    let detail = split.cause.as_ref().map_or("", |cause| cause.detail.as_str());
    split.phase() == RepartitionPhase::Succeeded
        || (split.phase() == RepartitionPhase::Cleaning
            && detail.contains("does not show how far its standbys are"))
}

pub(super) struct Workload {
    pub(super) cluster: TestCluster,
    pub(super) chat: Chat,
    /// The ID of alice's friend. Their conversation is not part of the chat.
    pub(super) bob: String,
}

impl Workload {
    pub(super) async fn start(dsn: impl Fn(&str) -> String) -> Self {
        let mut cluster = TestCluster::prepare(NODES, &DATABASES).steady();
        ALL_IN_D0.clone_into(&mut cluster.extra);
        for name in DATABASES {
            set_dsn(&cluster, name, &dsn(name));
        }
        Box::pin(Self::start_on(cluster)).await
    }

    async fn start_on(mut cluster: TestCluster) -> Self {
        run_nodes(&mut cluster).await;
        await_control_group(&cluster).await;
        let (_, bob) = cluster.friends("alice", "bob").await;
        let mut alice = cluster.login(0, "alice").await;
        alice.send_text(&bob, "before").await;
        alice.close().await;
        let mut chat = start_chat(&cluster, "during").await;
        let mut control = operator::connect(&cluster, 0).await;
        let request = StartRepartitionRequest {
            manual_cutover: true,
            ..split_request(SPLIT, SLOT_COUNT / 2, 2_000)
        };
        assert_eq!(start(&mut control, request).await, None);
        until_phase(&mut control, SPLIT, RepartitionPhase::ReadyToCutOver).await;
        chat.until_all_chat(3).await.unwrap();
        Self { cluster, chat, bob }
    }

    /// Checks that a login, the friend list and history work on every node.
    pub(super) async fn check_reads(&self) {
        for index in 0..NODES {
            self.cluster.ready(index).await;
            let mut alice = self.cluster.login(index, "alice").await;
            assert_eq!(alice.list(business::ROSTER, "").await, [self.bob.as_str()]);
            assert_eq!(
                texts(alice.newest(DIRECT_HISTORY, &self.bob, 10).await),
                ["before"]
            );
            alice.close().await;
        }
    }

    /// Waits until every user has had further messages acknowledged.
    pub(super) async fn chat_on(&mut self) {
        self.chat.until_all_chat(3).await.unwrap();
    }

    /// Call it while the server takes no writes.
    pub(super) async fn pause(&mut self, case: Case) {
        Box::pin(case.during_the_pause(&mut self.cluster)).await;
    }

    /// Prints how long it takes until every user chats again, and checks the verdict. Call it as soon as the
    /// server takes writes.
    pub(super) async fn check(mut self, case: Case, successor: Successor) {
        let available = Instant::now();
        if case.nodes != Nodes::Run {
            Box::pin(case.after_the_pause(&mut self.cluster)).await;
        }
        if matches!(case.nodes, Nodes::OneStops | Nodes::OneCrashes) {
            self.cluster.run(1).await;
        }
        self.chat.until_all_chat(2).await.unwrap();
        println!("chat is back after {:.1?}", available.elapsed());
        if case.is_rewind(successor) {
            Box::pin(self.check_rewind(case)).await;
        } else {
            Box::pin(self.check_lossless()).await;
        }
    }

    /// Checks that a rewind is reported and repaired, and ends the split.
    async fn check_rewind(self, case: Case) {
        await_scanned(&self.cluster, 0).await;
        self.check_reads().await;
        // This chat may have lost messages, so only a new one can be checked.
        let Self { cluster, chat, .. } = self;
        drop(chat);
        await_control_group(&cluster).await;
        let mut control = operator::connect(&cluster, 0).await;
        let split = until_phase(&mut control, SPLIT, RepartitionPhase::Failed).await;
        assert_eq!(split.cause.unwrap().code, "TIM-R129");
        let epoch = await_scanned(&cluster, 0).await;
        let rewind = cluster.status(0).await["rewind"].take();
        assert_eq!(rewind["state"], "unconfirmed", "{rewind}");
        // A copy whose tables have other OIDs counts as restored.
        let causes = ["restore", if case.is_lost { "lostCommits" } else { "failover" }];
        assert!(
            causes.contains(&rewind["databases"][0]["cause"].as_str().unwrap()),
            "{rewind}"
        );
        acknowledge(&cluster, epoch.max(rewind["epoch"].as_u64().unwrap())).await;
        start_chat(&cluster, "after").await.end().await.unwrap();
    }

    /// Checks that the split completes, no message is lost, and no node raises an alarm.
    async fn check_lossless(mut self) {
        for index in 0..NODES {
            let is_healthy = |code, body: &str| code == 200 && !body.contains("TIM-S");
            self.cluster.until(index, "/readyz", "no error", is_healthy).await;
        }
        self.assert_no_rewind().await;
        self.cluster.register(1, "carol").await;
        let mut control = operator::connect(&self.cluster, 0).await;
        await_control_group(&self.cluster).await;
        let approval = UpdateRepartitionRequest {
            operation_id: SPLIT.to_owned(),
            approved: true,
            ..Default::default()
        };
        let reply = control.update_repartition(approval).await.unwrap();
        assert_eq!(reply.into_inner().cause, None);
        let split = until(&mut control, SPLIT, |split| {
            is_complete(split) || split.phase() == RepartitionPhase::Failed
        })
        .await;
        assert!(is_complete(&split), "{split:?}");
        self.chat.until_all_chat(3).await.unwrap();
        self.check_reads().await;
        self.assert_no_rewind().await;
        let tally = self.chat.end().await.unwrap();
        println!(
            "pause {:.1?}, {} acknowledged, {} refused, {} unknown, {} disconnections",
            tally.longest_pause,
            tally.acknowledged,
            tally.refused.len(),
            tally.unknown.len(),
            tally.breaks
        );
    }

    async fn assert_no_rewind(&self) {
        for index in 0..NODES {
            let status = self.cluster.status(index).await;
            assert!(status["rewind"].is_null(), "{}", status["rewind"]);
            assert!(!self.cluster.log(index).contains("TIM-S170"));
        }
    }
}
