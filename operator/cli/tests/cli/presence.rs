//! The example manifest with Redis as the presence store.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::common::{Place, await_that, ensure_node_program};
use tim_test_support::database::{RedisCluster, RedisSentinels};

#[test]
#[ignore = "starts processes"]
fn full_manifest_leads_to_sentinels_and_then_to_a_redis_cluster() {
    ensure_node_program();
    let watched = RedisSentinels::start().unwrap();
    let sharded = RedisCluster::start().unwrap();
    let place = Place::empty();
    std::fs::write(place.file(), include_str!("../../../../examples/redis.yaml")).unwrap();
    place.edit("redis://:PASSWORD@redis.example:6379", &watched.url());
    place.edit("\nspec:\n", "\nspec:\n  replicas: 1\n");
    let up = place.run(&["up", "chat.yaml", "--detach"]);
    assert_eq!(up.status.code(), Some(0), "{up:?}");
    watched
        .primary
        .await_response("KEYS *", "transactions:chat-0")
        .unwrap();

    place.edit(&watched.url(), &sharded.url());
    await_that("the node uses the Redis Cluster", || {
        let mut servers = sharded.servers.iter();
        servers.any(|server| server.line("KEYS *").unwrap().contains("{chat-0}:sweeper"))
    });
    place.await_healthy(1);
    assert_eq!(place.exit_code(&["down"]), 0);
}
