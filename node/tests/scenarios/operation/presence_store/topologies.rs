//! Failovers and a resharding under chat, with Redis Sentinel and Redis Cluster.

use super::{Chat, await_metric, await_status};
use crate::support::database::{Redis, RedisCluster, RedisSentinels};
use crate::support::load::Pair;
use crate::support::person::befriend;
use crate::support::{TestCluster, eventually, replace_file};
use std::time::Duration;
use tim_wire::Command;

const CONNECTED: &str = "tim_presence_redis_connected_ratio 1";

async fn await_accounts(servers: &[Redis], count: usize) {
    let of_server = |server: &Redis| server.line("KEYS *:account:*").unwrap().lines().count();
    eventually(&format!("{count} accounts"), async || {
        servers.iter().map(of_server).sum::<usize>() == count
    })
    .await;
}

async fn chat_at(url: &str) -> Chat {
    let mut cluster = TestCluster::prepare(2, &["d0"]).steady();
    cluster.use_redis(url);
    let chat = Chat::start(cluster).await;
    await_metric(&chat.admin.cluster, CONNECTED).await;
    chat
}

/// Starts a chat whose sessions a failover loses, because the replica no longer receives anything.
async fn unreplicated_pair(chat: &Chat, primary: &Redis, replica: &Redis) -> Pair {
    replica.line("CONFIG SET masterauth wrong").unwrap();
    primary.line("CLIENT KILL TYPE replica").unwrap();
    let pair = Pair::begin(&chat.admin.cluster, 1, Duration::from_millis(100)).await;
    pair.more(3).await;
    pair
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a server"]
async fn chat_continues_through_a_lossy_sentinel_failover() {
    let mut redis = RedisSentinels::start().unwrap();
    let mut chat = chat_at(&redis.url()).await;
    let replica = std::slice::from_ref(&redis.replica);
    await_accounts(replica, 2).await;
    let pair = unreplicated_pair(&chat, &redis.primary, &redis.replica).await;
    await_accounts(std::slice::from_ref(&redis.primary), 4).await;
    await_accounts(replica, 2).await;
    redis.sentinels[0].kill();
    redis.primary.kill();
    chat.recovers("during the failover").await;
    await_accounts(replica, 4).await;
    await_metric(&chat.admin.cluster, CONNECTED).await;
    chat.recovers("after the failover").await;
    let _running = chat.assert_only_a_logout_is_reported().await;
    pair.check().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a server"]
async fn chat_continues_through_a_resharding_and_a_lossy_cluster_failover() {
    let mut redis = RedisCluster::start().unwrap();
    let mut chat = chat_at(&redis.url()).await;
    let first = Pair::begin(&chat.admin.cluster, 0, Duration::from_millis(100)).await;
    await_accounts(&redis.servers[..3], 4).await;
    for to in [1, 0] {
        for node in ["chat-0", "chat-1"] {
            redis
                .move_slot(&format!("tim:chat:v1:{{{node}}}:transactions:{node}"), to)
                .unwrap();
        }
        await_accounts(&redis.servers[to..=to], 4).await;
        chat.recovers("after a resharding").await;
    }
    await_metric(&chat.admin.cluster, "tim_presence_redis_resets_total 0").await;

    await_accounts(&redis.servers[3..], 4).await;
    let second = unreplicated_pair(&chat, &redis.servers[0], &redis.servers[3]).await;
    await_accounts(&redis.servers[..1], 6).await;
    await_accounts(&redis.servers[3..], 4).await;
    redis.servers[0].kill();
    chat.recovers("during the failover").await;
    await_accounts(&redis.servers[3..], 6).await;
    await_metric(&chat.admin.cluster, "tim_presence_redis_resets_total 1").await;
    let _running = chat.assert_only_a_logout_is_reported().await;
    first.check().await;
    second.check().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a server"]
async fn registry_of_a_killed_node_is_announced_and_emptied() {
    let redis = RedisCluster::start().unwrap();
    let mut cluster = TestCluster::prepare(3, &["d0"]);
    cluster.use_redis(&redis.url());
    cluster.run_all().await;
    let watcher_id = cluster.register(0, "watcher").await;
    let mut watcher = cluster.login(0, "watcher").await;
    let has = |keys: &str| {
        let line = format!("KEYS tim:chat:v1:{{chat-2}}:{keys}");
        redis
            .servers
            .iter()
            .any(|server| !server.line(&line).unwrap().is_empty())
    };
    // Only the killed node's registry has a session whose account that node also owns.
    let mut friends = Vec::new();
    while !has("sessions:chat-2") {
        assert!(friends.len() < 30, "the node owns none of the accounts");
        let name = format!("friend{}", friends.len());
        let id = cluster.register(2, &name).await;
        let mut friend = cluster.login(2, &name).await;
        befriend((&mut watcher, &watcher_id), (&mut friend, &id)).await;
        friends.push(friend);
    }
    cluster.kill(2);
    for _ in &friends {
        watcher.frame(Command::Presence).await;
    }
    eventually("its registry is empty", async || !has("account:*")).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a server"]
async fn full_wrong_urls_are_explained_and_the_documented_acl_suffices() {
    let watched = RedisSentinels::start().unwrap();
    let sharded = RedisCluster::start().unwrap();
    let mut cluster = TestCluster::prepare(1, &["d0"]);
    cluster.use_redis(&watched.url().replace("/main", "/other"));
    cluster.run_all().await;
    await_status(&cluster, "TIM-N139", "no sentinel knows").await;
    for (url, code, text) in [
        (watched.url() + "x", "TIM-N140", "was rejected"),
        (
            watched.primary.url().replace("redis:", "redis+cluster:"),
            "TIM-N141",
            "standalone mode",
        ),
        (sharded.url().replace('@', "x@"), "TIM-N140", "was rejected"),
    ] {
        replace_file(&cluster.redis_url_file(), &url);
        await_status(&cluster, code, text).await;
    }
    let rule = "~tim:* +@read +@write +@transaction +@connection +info +time +cluster|slots";
    for server in sharded.servers.iter().chain([&watched.primary]) {
        server
            .line(&format!("ACL SETUSER tim on >{} {rule}", Redis::PASSWORD))
            .unwrap();
    }
    cluster.register(0, "alice").await;
    let _alice = cluster.login(0, "alice").await;
    for (url, servers) in [
        (sharded.url(), &sharded.servers[..3]),
        (watched.url(), std::slice::from_ref(&watched.primary)),
    ] {
        replace_file(&cluster.redis_url_file(), &url.replace("//:", "//tim:"));
        await_accounts(servers, 1).await;
    }
}
