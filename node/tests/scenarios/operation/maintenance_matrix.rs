//! The dimensions of database maintenance, and the verdict for each combination.
//!
//! Here the whole product runs on SQLite and virtual time. `full_maintenance` runs it on real servers.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::support::rewind::{Snapshot, await_settled, await_writers};
use crate::support::{TestCluster, eventually, sqlite, virtual_time};
use std::path::Path;
use std::time::Duration;

/// Defines the test `ROW::COMMITS::NODES` for each combination. `ROW` is an async function that takes the
/// [`Case`].
macro_rules! matrix {
    ($attributes:tt $($row:ident: [$($commits:ident),+],)+) => {
        $(mod $row {
            $(mod $commits {
                $crate::operation::maintenance_matrix::matrix!(@nodes $attributes $row $commits
                    nodes_run Run, one_stops OneStops, one_restarts OneRestarts, all_restart AllRestart,
                    all_start_afterwards AllStartAfterwards, one_crashes OneCrashes);
            })+
        })+
    };
    (@nodes $attributes:tt $row:ident $commits:ident $($name:ident $nodes:ident),+) => {
        $($crate::operation::maintenance_matrix::matrix!(@test $attributes $row $commits $name $nodes);)+
    };
    (@test [$($attribute:meta),+] $row:ident $commits:ident $name:ident $nodes:ident) => {
        $(#[$attribute])+
        async fn $name() {
            use $crate::operation::maintenance_matrix::{Case, Nodes};
            Box::pin(super::super::$row(Case::$commits(Nodes::$nodes))).await;
        }
    };
}
pub(super) use matrix;

/// What happens to two nodes while their database is unavailable. *One* is node 1.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Nodes {
    Run,
    /// It stays away until the verdict, so only its peer has its receipts.
    OneStops,
    OneRestarts,
    AllRestart,
    /// Node 0 stops first and starts first, after the database has returned. Only node 1's volume has its
    /// receipts.
    AllStartAfterwards,
    OneCrashes,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Case {
    pub(super) is_lost: bool,
    pub(super) nodes: Nodes,
}

/// Whether nodes use the returning server without a crashed node's receipts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Successor {
    /// It has the same identity, or the commits waited for a standby.
    Trusted,
    Untrusted,
}

impl Case {
    pub(super) fn kept(nodes: Nodes) -> Self {
        Self {
            is_lost: false,
            nodes,
        }
    }

    pub(super) fn lost(nodes: Nodes) -> Self {
        Self { is_lost: true, nodes }
    }

    pub(super) fn is_rewind(self, successor: Successor) -> bool {
        self.is_lost || (self.nodes == Nodes::OneCrashes && successor == Successor::Untrusted)
    }

    /// Acts on the nodes while the database is unavailable.
    pub(super) async fn during_the_pause(self, cluster: &mut TestCluster) {
        let stopping: &[usize] = match self.nodes {
            Nodes::Run => return,
            Nodes::OneCrashes => return cluster.kill(1),
            Nodes::OneStops | Nodes::OneRestarts => &[1],
            Nodes::AllRestart => &[1, 0],
            Nodes::AllStartAfterwards => &[0, 1],
        };
        for index in stopping {
            cluster.drain(*index);
            assert_eq!(cluster.ended(*index).await, Some(0));
        }
        if matches!(self.nodes, Nodes::OneRestarts | Nodes::AllRestart) {
            for index in stopping {
                cluster.spawn(*index);
                cluster.until(*index, "/status", "a response", |_, _| true).await;
            }
        }
    }

    /// Acts on the nodes once the database has returned, and waits until node 0 uses it.
    pub(super) async fn after_the_pause(self, cluster: &mut TestCluster) {
        if self.nodes == Nodes::AllStartAfterwards {
            cluster.spawn(0);
            // This exceeds the time for which a starting node looks for peers.
            tokio::time::sleep(Duration::from_secs(4)).await;
            cluster.spawn(1);
        }
        let is_healthy = |code, body: &str| code == 200 && !body.contains("TIM-S1");
        cluster.until(0, "/readyz", "no error", is_healthy).await;
    }
}

matrix! {
    [tim_macros::scenario]
    same_server: [kept, lost],
    other_server: [kept, lost],
    other_dsn: [kept, lost],
}

async fn same_server(case: Case) {
    check(case, Successor::Trusted, "d0.db").await;
}

async fn other_server(case: Case) {
    check(case, Successor::Untrusted, "d0.db").await;
}

async fn other_dsn(case: Case) {
    check(case, Successor::Untrusted, "moved.db").await;
}

/// Nodes cannot use a database while its timeline is under another name.
fn rename(file: &Path, from: &str, to: &str) {
    virtual_time::settle();
    sqlite::query(file, &format!("ALTER TABLE {from} RENAME TO {to}"));
}

/// Node 1 makes the last commit, and the database returns in the file `returned`.
async fn check(case: Case, successor: Successor, returned: &str) {
    let mut cluster = Box::pin(TestCluster::start(2, &["d0"])).await;
    let data = cluster.directory.path().join("data");
    let file = data.join("d0.db");
    let returned = data.join(returned);
    await_writers(&file, 2).await;
    let before = Snapshot::take(&file).await;
    cluster.register(1, "last").await;
    if case.nodes == Nodes::OneCrashes {
        // Its receipts die with it, so its peer must have read the commit.
        cluster.advance(Duration::from_millis(1_100)).await;
    }
    let copy = if case.is_lost {
        before
    } else {
        Snapshot::take(&file).await
    };
    rename(&file, "tim_timeline", "away");
    Box::pin(case.during_the_pause(&mut cluster)).await;
    if returned == file {
        rename(&file, "away", "tim_timeline");
        match successor {
            Successor::Trusted => copy.restore_silently().await,
            Successor::Untrusted => copy.fail_over(),
        }
    } else {
        copy.load_into(&returned);
        cluster.point_dsn("d0", &returned);
    }
    Box::pin(case.after_the_pause(&mut cluster)).await;
    Box::pin(assert_verdict(&cluster, &returned, case, successor)).await;
}

async fn assert_verdict(cluster: &TestCluster, file: &Path, case: Case, successor: Successor) {
    if case.is_rewind(successor) {
        let cause = if case.is_lost { "lostCommits" } else { "failover" };
        let is_declared = |status: &serde_json::Value| status["rewind"]["databases"][0]["cause"] == cause;
        cluster.until_status(0, cause, is_declared).await;
        return;
    }
    await_settled(file).await;
    let writers = if case.nodes == Nodes::OneStops { 1 } else { 2 };
    await_writers(file, writers).await;
    for node in &cluster.nodes[..writers] {
        let saved = node.directory.join("state/d0.receipts");
        eventually("the saved receipts are found", async || !saved.exists()).await;
    }
    let rewind = cluster.status(0).await["rewind"].take();
    assert!(rewind.is_null(), "{rewind}\n{}", cluster.log(0));
    cluster.register(0, "next").await;
}
