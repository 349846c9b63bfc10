//! The virtual time of the in-process cluster.

#![allow(clippy::unwrap_used, reason = "tests")]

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
    // Work advances the clock by a fifth of its CPU time. A clock that ignored the thread would advance 100
    // times faster.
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
    let before = uptime().await;
    let started = Instant::now();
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
