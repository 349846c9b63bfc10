//! The password cache: a password that one node has verified is not hashed again on the others, even after
//! that node has crashed.

#![allow(clippy::unwrap_used, clippy::panic, reason = "tests")]

use crate::support::administered::Administered;
use crate::support::raw::{self, Raw, auth};
use crate::support::{TestCluster, eventually};
use serde_json::json;
use std::time::Duration;
use tim_core::id::{AccountId, Generation, NodeName};
use tim_core::placement::shard_owners_of;
use tim_core::view::{NodeInfo, View};
use tim_wire::{Command, Encoding};
use tokio::time::Instant;

/// Enough accounts that each pair of nodes owns some.
const ACCOUNTS: usize = 24;
/// How long a login waits for the account's owners. On a busy machine a response can come later, which costs
/// a hash. A faster login had all responses.
const ASK_LIMIT: Duration = Duration::from_millis(150);

/// Returns a node's password metric for one value of the label `tim_password_source`.
async fn metric(cluster: &TestCluster, node: usize, name: &str, source: &str) -> u64 {
    let metrics = cluster.metrics(node).await;
    read(&metrics, name, source)
}

fn read(metrics: &str, name: &str, source: &str) -> u64 {
    let source = format!("tim_password_source=\"{source}\"");
    let line = metrics
        .lines()
        .find(|line| line.starts_with(name) && line.contains(&source));
    line.map_or(0, |line| {
        let value: f64 = line.split_whitespace().next_back().unwrap().parse().unwrap();
        value as u64
    })
}

async fn checked(cluster: &TestCluster, node: usize, source: &str) -> u64 {
    metric(cluster, node, "tim_password_checked", source).await
}

/// Returns the total number of password tags that these nodes cache as owners.
async fn kept(cluster: &TestCluster, nodes: &[usize]) -> u64 {
    let mut kept = 0;
    for node in nodes {
        kept += metric(cluster, *node, "tim_password_remembered_count", "owners").await;
    }
    kept
}

/// Waits until these nodes cache `count` tags as owners.
async fn kept_by_owners(cluster: &TestCluster, nodes: &[usize], count: u64) {
    let what = format!("the owners cache {count} tags");
    eventually(&what, async || kept(cluster, nodes).await == count).await;
}

/// Logs in, and returns the error code if that fails.
async fn refusal(cluster: &TestCluster, node: usize, name: &str, password: &str) -> Option<i32> {
    let (_, ack) = Raw::attempt(cluster.port(node), &auth(name, password)).await;
    assert_eq!(ack.ok, ack.error.is_none(), "{ack:?}");
    ack.error.and_then(|error| error.code)
}

fn names() -> Vec<String> {
    (0..ACCOUNTS).map(|number| format!("anna{number}")).collect()
}

/// Returns the view of a cluster with `nodes` serving nodes.
fn view(nodes: usize) -> View {
    let node = |index| NodeInfo {
        name: NodeName::new(format!("chat-{index}")).unwrap(),
        zone: String::new(),
        boot_generation: Generation(1),
    };
    View::new((0..nodes).map(node).collect())
}

/// Returns the indexes of an account's primary and follower.
fn owners(account: &str, nodes: usize) -> Vec<usize> {
    let account = AccountId::new(account).unwrap();
    let view = view(nodes);
    let owners = shard_owners_of(&account, &view);
    let both = [owners.primary, owners.follower].into_iter().flatten();
    both.map(|owner| view.nodes().iter().position(|node| node.name == *owner).unwrap())
        .collect()
}

/// Logs in on a node that has not cached the password. Returns whether an owner had, and the duration of the
/// login.
async fn known_by_owners(cluster: &TestCluster, node: usize, name: &str) -> (bool, Duration) {
    let counts = async || {
        let mut counts = [0; 3];
        for (metric, source) in counts.iter_mut().zip(["node", "owners", "hash"]) {
            *metric = checked(cluster, node, source).await;
        }
        counts
    };
    let [own, owners, hash] = counts().await;
    let began = Instant::now();
    assert_eq!(refusal(cluster, node, name, "secret").await, None);
    let took = began.elapsed();
    let now = counts().await;
    let known = now == [own, owners + 1, hash];
    assert!(known || now == [own, owners, hash + 1], "{now:?}");
    (known, took)
}

#[tim_macros::scenario]
async fn reconnect_after_a_node_crash_costs_no_hash() {
    let mut cluster = TestCluster::start_for_many_devices(3, &["d0"]).await;
    let mut accounts = Vec::new();
    let mut sessions = Vec::new();
    for name in names() {
        let account = cluster.register(0, &name).await;
        sessions.push(cluster.login(0, &name).await);
        accounts.push((name, owners(&account, 3)));
    }
    assert_eq!(
        checked(&cluster, 0, "node").await,
        ACCOUNTS as u64,
        "a registration caches the password"
    );
    kept_by_owners(&cluster, &[0, 1, 2], 2 * ACCOUNTS as u64).await;
    cluster.kill(0);
    // The other nodes have not detected the crash yet.
    let mut asked = 0;
    let mut late = 0;
    for (name, owners) in &accounts {
        let is_owner = |node: &usize| owners.contains(node);
        let Some(asking) = [1, 2].into_iter().find(|node| !is_owner(node)) else {
            let (known, _) = known_by_owners(&cluster, 1, name).await;
            assert!(known, "an owner has the tag locally");
            continue;
        };
        let (known, took) = known_by_owners(&cluster, asking, name).await;
        assert!(known || took >= ASK_LIMIT, "a hash after {took:?}");
        asked += 1;
        late += usize::from(!known);
        // The node caches the password after the first login.
        let known_here = checked(&cluster, asking, "node").await;
        assert_eq!(refusal(&cluster, asking, name, "secret").await, None);
        assert_eq!(checked(&cluster, asking, "node").await, known_here + 1);
    }
    assert!(late < asked / 2, "{late} of {asked} responses came too late");
}

#[tim_macros::scenario]
async fn new_owners_get_the_tags_of_open_sessions() {
    let mut cluster = TestCluster::start(3, &["d0"]).await;
    let mut sessions = Vec::new();
    for name in names() {
        cluster.register(1, &name).await;
        sessions.push(cluster.login(1, &name).await);
    }
    kept_by_owners(&cluster, &[0, 1, 2], 2 * ACCOUNTS as u64).await;
    cluster.kill(0);
    // With two nodes, both own every account.
    kept_by_owners(&cluster, &[1], ACCOUNTS as u64).await;
    kept_by_owners(&cluster, &[2], ACCOUNTS as u64).await;
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn tag_of_an_open_session_does_not_expire() {
    let mut cluster = TestCluster::prepare(3, &["d0"]);
    cluster.passwords = "cache_ttl_seconds = 15\n".to_owned();
    let cluster = cluster.run_for_many_devices().await;
    let mut registered = 0;
    let mut kept_elsewhere = None;
    while kept_elsewhere.is_none() {
        let name = format!("anna{registered}");
        let account = cluster.register(0, &name).await;
        registered += 1;
        kept_elsewhere = (!owners(&account, 3).contains(&0)).then_some(name);
    }
    let anna = kept_elsewhere.unwrap();
    let _session = cluster.login(0, &anna).await;
    // Tags without a session expire, including one that is newer than Anna's.
    if registered > 1 {
        cluster.advance(Duration::from_secs(15)).await;
    }
    kept_by_owners(&cluster, &[0, 1, 2], 2).await;
    cluster.register(0, "gone").await;
    kept_by_owners(&cluster, &[0, 1, 2], 4).await;
    cluster.advance(Duration::from_secs(15)).await;
    kept_by_owners(&cluster, &[0, 1, 2], 2).await;
    for owner in [1, 2] {
        let (known, _) = known_by_owners(&cluster, owner, &anna).await;
        assert!(known, "the remaining tag is Anna's");
    }
}

#[tim_macros::scenario]
async fn old_or_wrong_password_is_refused_on_every_node() {
    let it = Administered::start_steady(3, "").await;
    let cluster = &it.cluster;
    let anna = cluster.register(0, "anna").await;
    kept_by_owners(cluster, &[0, 1, 2], 2).await;
    for node in 0..3 {
        assert_eq!(refusal(cluster, node, "anna", "wrong").await, Some(4105));
        assert_eq!(checked(cluster, node, "hash").await, 1, "a wrong one is hashed");
        assert_eq!(refusal(cluster, node, "nobody", "secret").await, Some(4105));
        assert_eq!(
            checked(cluster, node, "hash").await,
            2,
            "an unknown account costs a hash too"
        );
    }
    let path = format!("/accounts/{anna}/password");
    let (code, _) = it
        .call(1, &it.admin, ("PUT", &path), json!({"password": "another"}))
        .await;
    assert_eq!(code, 204);
    for node in 0..3 {
        assert_eq!(refusal(cluster, node, "anna", "secret").await, Some(4105));
        assert_eq!(
            checked(cluster, node, "hash").await,
            3,
            "the cached password is invalid"
        );
    }
    assert_eq!(refusal(cluster, 2, "anna", "another").await, None);
    assert_eq!(checked(cluster, 2, "hash").await, 4, "the new password is hashed");
}

#[tim_macros::scenario]
async fn rate_limited_address_causes_no_query_to_owners() {
    let cluster =
        TestCluster::start_with(3, &["d0"], "[limits]\nfailed_logins_per_address_per_minute = 1\n").await;
    cluster.register(0, "anna").await;
    kept_by_owners(&cluster, &[0, 1, 2], 2).await;
    for node in [1, 2] {
        assert_eq!(refusal(&cluster, node, "anna", "wrong").await, Some(4105));
        assert_eq!(refusal(&cluster, node, "anna", "secret").await, Some(5104));
        assert_eq!(checked(&cluster, node, "owners").await, 0);
    }
    // The node that verified the password still accepts it.
    assert_eq!(refusal(&cluster, 0, "anna", "secret").await, None);
    let ask = async |password: &str| {
        let port = cluster.port(0);
        let ack = raw::post(port, Command::Token, Encoding::Thrift, &auth("anna", password)).await;
        ack.error.and_then(|error| error.code)
    };
    assert_eq!(ask("wrong").await, Some(4102));
    assert_eq!(ask("secret").await, None);
    // Its cache does not help with guessing: each account allows a few attempts per minute.
    let refused = async {
        while ask("secret").await.is_none() {
            assert_eq!(ask("wrong").await, Some(5104));
        }
    };
    let in_time = tokio::time::timeout(Duration::from_secs(20), refused).await;
    assert!(in_time.is_ok(), "guessing is not limited");
}
