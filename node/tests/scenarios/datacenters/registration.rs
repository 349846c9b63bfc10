//! Registration with a majority of the data centres. The simulator covers the orders of messages and of
//! changes.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::support::datacenters::{Deployment, EAST, NORTH, SOUTH, WEST};
use crate::support::person::code;
use crate::support::rewind::{Snapshot, await_scanned};
use crate::support::{eventually, raw, sqlite};
use std::time::Duration;
use tim_wire::{Command, Encoding};

/// Returns the error code.
async fn register(sites: &Deployment, site: usize, name: &str, password: &str) -> Option<i32> {
    let auth = raw::auth(name, password);
    code(&raw::post(sites[site].port(0), Command::Register, Encoding::Json, &auth).await)
}

/// Returns the error code.
async fn log_in(sites: &Deployment, site: usize, name: &str, password: &str) -> Option<i32> {
    sites[site].try_login(0, &raw::auth(name, password)).await.err()
}

fn count(sites: &Deployment, site: usize, rows: &str) -> usize {
    let data = sites[site].directory.path().join("data");
    sqlite::sum(&data, &format!("SELECT COUNT(*) FROM {rows}"))
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn majority_registers_each_name_once_without_the_registrar() {
    let mut sites = Deployment::start(&[1, 1, 1]).await;
    // By default no handover begins, so the registrar still decides alone.
    sites[EAST].advance(Duration::from_secs(15)).await;
    sites.isolate(EAST);
    sites[EAST].register(0, "early").await;
    sites.reconnect(EAST);
    sites.enable_majority_registration();
    sites.until_voters(3).await;

    sites.isolate(EAST);
    sites.delay(WEST, NORTH, Duration::from_millis(100));
    let codes = tokio::join!(
        register(&sites, EAST, "alice", "east"),
        register(&sites, WEST, "alice", "west"),
        register(&sites, NORTH, "alice", "north"),
    );
    assert!(
        matches!(
            codes,
            (Some(5104), None, Some(4101)) | (Some(5104), Some(4101), None)
        ),
        "{codes:?}"
    );
    assert_eq!(register(&sites, NORTH, "early", "other").await, Some(4101));
    assert_eq!(log_in(&sites, WEST, "unknown", "secret").await, Some(4105));
    assert_eq!(log_in(&sites, EAST, "alice", "west").await, Some(5104));
    sites.reconnect(EAST);
    sites.in_sync().await;
    let password = if codes.1.is_none() { "west" } else { "north" };
    assert_eq!(log_in(&sites, EAST, "alice", password).await, None);

    // East confirms two registrations, and is cut off before it has sent the accounts.
    sites.delay(EAST, WEST, Duration::from_millis(400));
    sites.cut(EAST, NORTH);
    let codes = tokio::join!(
        register(&sites, EAST, "bob", "first"),
        register(&sites, EAST, "carol", "first")
    );
    sites.isolate(EAST);
    assert_eq!(codes, (None, None));
    assert_eq!(count(&sites, WEST, "tim_name_vote"), 2);
    assert_eq!(register(&sites, NORTH, "bob", "second").await, Some(4101));
    assert_eq!(log_in(&sites, NORTH, "carol", "first").await, None);

    sites.reconnect(EAST);
    sites.in_sync().await;
    for site in [EAST, WEST, NORTH] {
        eventually("erased votes", async || count(&sites, site, "tim_name_vote") == 0).await;
        assert_eq!(count(&sites, site, "tim_account_block"), 0);
    }
    assert_eq!(log_in(&sites, WEST, "bob", "first").await, None);
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn full_registration_continues_while_a_lost_data_center_is_replaced() {
    let mut sites = Deployment::start(&[1, 2, 1]).await;
    sites.enable_majority_registration();
    sites.until_voters(3).await;
    sites[EAST].register(0, "alice").await;
    sites.kill(EAST);
    sites.restart(NORTH).await;
    sites.in_sync().await;
    assert_eq!(register(&sites, NORTH, "alice", "other").await, Some(4101));

    sites.retire(EAST);
    sites.until_voters(2).await;
    sites.add(1);
    sites.until_peer(NORTH, SOUTH, "Unreachable").await;
    assert_eq!(register(&sites, NORTH, "bob", "secret").await, None);
    sites.run(SOUTH).await;
    sites.in_sync().await;
    assert_eq!(register(&sites, SOUTH, "carol", "secret").await, None);
    sites.until_voters(3).await;

    sites.kill(WEST);
    for name in ["alice", "bob", "carol"] {
        assert_eq!(register(&sites, SOUTH, name, "other").await, Some(4101));
    }
    assert_eq!(register(&sites, SOUTH, "dave", "secret").await, None);
}

/// Returns three data centres. Only east and north have Alice's account, and west is cut off.
async fn alice_unknown_in_west() -> Deployment {
    let sites = Deployment::start(&[1, 1, 1]).await;
    sites.isolate(WEST);
    assert_eq!(register(&sites, NORTH, "alice", "first").await, None);
    sites
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn successor_of_the_registrar_needs_all_members_before_its_first_handover() {
    let mut sites = Box::pin(alice_unknown_in_west()).await;
    sites.kill(EAST);
    sites.enable_majority_registration();
    sites.retire(EAST);
    sites.until_peer(WEST, EAST, "Retired").await;
    assert_eq!(register(&sites, WEST, "alice", "second").await, Some(5104));
    sites.heal(WEST, NORTH);
    sites.in_sync().await;
    assert_eq!(register(&sites, WEST, "alice", "second").await, Some(4101));
    assert_eq!(register(&sites, WEST, "bob", "secret").await, None);
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn voter_that_has_lost_commits_gives_no_name_away() {
    let mut sites = Deployment::prepare(&[1, 1, 1]);
    sites.enable_majority_registration();
    sites.run_all().await;
    sites.until_voters(3).await;
    sites.isolate(NORTH);
    let before = Snapshot::take(&sites[WEST].directory.path().join("data/d0.db")).await;
    assert_eq!(register(&sites, WEST, "alice", "first").await, None);
    assert_eq!(log_in(&sites, EAST, "alice", "first").await, None);
    sites.isolate(EAST);
    before.fail_over();
    await_scanned(&sites[WEST], 0).await;
    sites.heal(WEST, NORTH);
    sites.until_peer(NORTH, WEST, "InSync").await;
    assert_eq!(register(&sites, NORTH, "alice", "second").await, Some(5104));

    sites.reconnect(EAST);
    sites.in_sync().await;
    assert_eq!(register(&sites, WEST, "alice", "second").await, Some(4101));
    assert_eq!(register(&sites, WEST, "bob", "secret").await, None);
}
