//! The verdict on a new server, for every fate of the node that made the last commit, with and without that
//! commit.

use super::repartition::file;
use crate::support::rewind::{Snapshot, await_settled, await_writers};
use crate::support::{TestCluster, sqlite, virtual_time};
use std::time::Duration;

/// What happens to the committing node before the server changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fate {
    Runs,
    Dies,
    /// Its peer closes its row.
    DiesLongBefore,
    Stops,
    /// Both nodes stop, and start on the new server. A copy that lacks the commit is from their previous
    /// stop.
    AllStop,
}

/// Returns the causes that the status may show.
fn model(fate: Fate, is_lost: bool) -> &'static [Option<&'static str>] {
    match (fate, is_lost) {
        (Fate::Dies, false) => &[Some("failover")],
        (_, false) => &[None],
        // The peer knows more if it has read the commit or a later mark.
        (Fate::Dies | Fate::Stops, true) => &[Some("failover"), Some("lostCommits")],
        (_, true) => &[Some("lostCommits")],
    }
}

async fn stop_all(cluster: &mut TestCluster) {
    for index in [1, 0] {
        cluster.terminate(index).await;
    }
}

/// Lets node 1 make one commit and meet its fate, and returns a copy from before the commit.
async fn commit(cluster: &mut TestCluster, fate: Fate) -> Snapshot {
    let file = file(cluster, 0);
    await_writers(&file, 2).await;
    if fate == Fate::AllStop {
        stop_all(cluster).await;
    }
    let before = Snapshot::take(&file).await;
    if fate == Fate::AllStop {
        Box::pin(cluster.run_all()).await;
    }
    cluster.register(1, "last").await;
    match fate {
        Fate::Runs => {}
        Fate::Dies => cluster.kill(1),
        Fate::DiesLongBefore => {
            cluster.kill(1);
            cluster.advance(Duration::from_secs(125)).await;
            await_writers(&file, 1).await;
        }
        Fate::Stops => cluster.terminate(1).await,
        Fate::AllStop => stop_all(cluster).await,
    }
    before
}

async fn check(fate: Fate, is_lost: bool) {
    let mut cluster = Box::pin(TestCluster::start(2, &["d0"])).await;
    let file = file(&cluster, 0);
    let before = Box::pin(commit(&mut cluster, fate)).await;
    if is_lost {
        before.fail_over();
    } else {
        virtual_time::settle();
        sqlite::query(&file, "UPDATE tim_timeline SET server = 'standby'");
    }
    if fate == Fate::AllStop {
        Box::pin(cluster.run_all()).await;
    }
    await_settled(&file).await;
    let rewind = cluster.status(0).await["rewind"].take();
    let cause = rewind["databases"][0]["cause"].as_str();
    let log = cluster.log(0);
    assert!(
        model(fate, is_lost).contains(&cause),
        "{fate:?}, lost: {is_lost}: {rewind}\n{log}"
    );
    assert_eq!(cause.is_none(), rewind.is_null());
    if cause == Some("failover") {
        let names_the_node =
            |line: &str| line.contains("cannot tell") && line.contains(cluster.nodes[1].name.as_str());
        assert!(log.lines().any(names_the_node), "{log}");
    }
    if cause.is_none() {
        cluster.register(0, "next").await;
    }
    if (fate, is_lost) == (Fate::Stops, false) {
        let metrics = cluster.metrics(0).await;
        let is_counted =
            |line: &str| line.starts_with("tim_database_continuity_proven") && line.ends_with(" 1");
        assert!(metrics.lines().any(is_counted), "{metrics}");
    }
}

#[tim_macros::scenario]
async fn one_lost_commit_is_found_whatever_becomes_of_its_node() {
    for fate in [Fate::Runs, Fate::Dies, Fate::Stops, Fate::AllStop] {
        Box::pin(check(fate, true)).await;
    }
}

#[tim_macros::scenario]
async fn complete_database_raises_an_alarm_only_if_a_writer_has_died() {
    for fate in [Fate::Runs, Fate::Dies, Fate::Stops, Fate::AllStop] {
        Box::pin(check(fate, false)).await;
    }
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn proof_needs_no_node_that_died_minutes_ago() {
    for is_lost in [false, true] {
        Box::pin(check(Fate::DiesLongBefore, is_lost)).await;
    }
}

#[tim_macros::scenario]
async fn verdict_that_rests_on_synchronous_standbys_is_reported() {
    let mut cluster = Box::pin(TestCluster::start(2, &["d0"])).await;
    let file = file(&cluster, 0);
    Box::pin(commit(&mut cluster, Fate::Dies)).await;
    virtual_time::settle();
    sqlite::query(
        &file,
        "UPDATE tim_timeline SET server = 'standby', synchronous = 1",
    );
    await_settled(&file).await;
    assert!(cluster.status(0).await["rewind"].is_null());
    let log = cluster.log(0);
    let names_the_node =
        |line: &str| line.contains("TIM-S177") && line.contains(cluster.nodes[1].name.as_str());
    assert!(log.lines().any(names_the_node), "{log}");
    let metrics = cluster.metrics(0).await;
    let is_counted = |line: &str| line.starts_with("tim_database_continuity_assumed") && line.ends_with(" 1");
    assert!(metrics.lines().any(is_counted), "{metrics}");
}
