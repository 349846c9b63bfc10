//! The in-process cluster itself: virtual time, cut links and crashes.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::support::load::Pair;
use crate::support::repartition::await_control_group;
use crate::support::{TestCluster, loud_lines, virtual_time};
use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::time::{TimeVal, TimeValLike as _};
use std::time::Duration;
use tokio::time::Instant;

/// Tokio's own paused clock fails this: it jumps to the timeout while the other thread works.
#[tim_macros::scenario]
async fn time_waits_for_a_working_thread() {
    assert!(virtual_time::enter());
    let (sender, result) = tokio::sync::oneshot::channel();
    // Work advances the clock by a fifth of its CPU time. A clock that ignored the thread would advance 100 times faster.
    std::thread::spawn(move || {
        let cpu_time = || {
            let usage = getrusage(UsageWho::RUSAGE_THREAD).unwrap();
            usage.user_time() + usage.system_time()
        };
        while cpu_time() < TimeVal::milliseconds(500) {}
        sender.send(())
    });
    let finished = tokio::time::timeout(Duration::from_millis(500), result).await;
    assert!(finished.is_ok());
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn nodes_follow_the_clock_and_no_timeout_fires_early() {
    let cluster = TestCluster::start(3, &["d0", "d1"]).await;
    let uptime = async || cluster.status(2).await["uptimeSeconds"].as_u64().unwrap();
    let (before, started) = (uptime().await, Instant::now());
    let wall = tim_environment::clock::unix_time();
    cluster.friends("alice", "bob").await;
    cluster.advance(Duration::from_mins(1)).await;
    let elapsed = started.elapsed().as_secs();
    assert!((uptime().await - before).abs_diff(elapsed) <= 1);
    assert!(
        (tim_environment::clock::unix_time() - wall)
            .as_secs()
            .abs_diff(elapsed)
            <= 1
    );
    for node in 0..3 {
        assert_eq!(loud_lines(&cluster.log(node)), [""; 0]);
    }
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn cut_and_crash_lose_no_message() {
    let mut cluster = TestCluster::start(3, &["d0", "d1"]).await;
    await_control_group(&cluster).await;
    let pair = Pair::bound(&cluster, [0, 1], 0, Duration::from_millis(200)).await;
    pair.more(5).await;
    cluster.cut(0, 1);
    cluster.cut(0, 2);
    for (node, view_size) in [(0, 1), (1, 2), (2, 2)] {
        cluster.see_each_other_at(node, view_size).await;
    }
    cluster.heal(0, 1);
    cluster.heal(0, 2);
    cluster.see_each_other(3).await;
    pair.more(5).await;
    cluster.kill(2);
    cluster.see_each_other(2).await;
    cluster.spawn(2);
    cluster.see_each_other(3).await;
    pair.more(5).await;
    pair.check().await;
}
