//! What is specific to the Redis presence store. `on_redis!` runs the other presence scenarios on it.

#![allow(clippy::unwrap_used, reason = "tests")]

mod topologies;

use crate::support::administered::Administered;
use crate::support::database::Redis;
use crate::support::load::Pair;
use crate::support::person::befriend;
use crate::support::raw::Raw;
use crate::support::receiver::Receiver;
use crate::support::{TestCluster, Wait, eventually, free_port, http, replace_file};
use serde_json::Value;
use std::time::Duration;
use tim_wire::structs::operation;
use tim_wire::{Command, TimMessage};

const POLL: Duration = Duration::from_millis(50);

fn account_keys(redis: &Redis) -> usize {
    let keys = redis.command(&["KEYS", "tim:chat:v1:account:*"]).unwrap();
    keys.lines().count()
}

async fn await_account_keys(redis: &Redis, count: usize) {
    eventually(&format!("{count} accounts"), async || {
        account_keys(redis) == count
    })
    .await;
}

async fn await_metric(cluster: &TestCluster, line: &str) {
    for node in 0..cluster.nodes.len() {
        let has_line = |_, body: &str| body.lines().any(|other| other == line);
        cluster.until(node, "/metrics", line, has_line).await;
    }
}

async fn await_status(cluster: &TestCluster, code: &str, text: &str) {
    let fits = |_, body: &str| {
        assert!(!body.contains(Redis::PASSWORD), "{body}");
        body.contains(code) && body.contains(text)
    };
    cluster.until(0, "/status", text, fits).await;
}

/// Alice on the first node and Bob on the second are online friends. The other accounts are offline.
struct Chat {
    admin: Administered,
    webhooks: Receiver,
    alice: Raw,
    bob: Raw,
    online: [String; 2],
    offline: Vec<String>,
}

impl Chat {
    async fn start(cluster: TestCluster) -> Self {
        let webhooks = Receiver::start().await;
        let secret = cluster.directory.path().join("webhook.secret");
        std::fs::write(&secret, "only the two of us know").unwrap();
        let port = webhooks.port;
        let secret = secret.display();
        let section =
            format!("[webhooks]\nurl = \"http://127.0.0.1:{port}/hook\"\nsecret_file = \"{secret}\"");
        let admin = Administered::start_on(cluster, &section).await;
        let online = [admin.register("alice").await, admin.register("bob").await];
        let mut alice = admin.cluster.login(0, "alice").await;
        let mut bob = admin.cluster.login(1, "bob").await;
        befriend((&mut alice, &online[0]), (&mut bob, &online[1])).await;
        alice.offline().await;
        bob.offline().await;
        let mut offline = Vec::new();
        for number in 0..6 {
            offline.push(admin.register(&format!("absent{number}")).await);
        }
        Self {
            admin,
            webhooks,
            alice,
            bob,
            online,
            offline,
        }
    }

    /// `None` while the account's primary is unsure.
    async fn is_online(admin: &Administered, account: &str) -> Option<bool> {
        let path = format!("/accounts/{account}/sessions");
        let (_, body) = admin.get(0, &path).await;
        body["online"].as_bool()
    }

    /// Sends a stored message at once, waits for a complete registry, and then sends a transient message.
    async fn recovers(&mut self, text: &str) {
        self.alice.say(&self.online[1], text).await;
        let complete = async {
            let mut wait = Wait::start();
            loop {
                let mut is_complete = true;
                for account in self.online.iter().chain(&self.offline) {
                    let answer = Self::is_online(&self.admin, account).await;
                    assert_ne!(answer, Some(!self.online.contains(account)), "{text}");
                    is_complete &= answer.is_some();
                }
                if is_complete {
                    break;
                }
                assert!(wait.continues(), "{text}: the registry stays incomplete");
                tokio::time::sleep(POLL).await;
            }
        };
        // Bob confirms the message meanwhile, or a long recovery would resend it.
        let ((), received) = tokio::join!(complete, self.bob.text());
        assert_eq!(received, text);
        let mut transient = TimMessage::direct(self.online[1].as_str(), operation::STREAM);
        transient.data_string = Some("transient".to_owned());
        self.alice.send_struct(Command::Message, &transient).await;
        let (message, _) = self.bob.unconfirmed_message().await;
        assert_eq!(message.data_string.as_deref(), Some("transient"));
        self.alice.ping().await;
        self.bob.ping().await;
    }

    /// Alice logs out. Hers must be the only offline event so far. Returns the cluster and Bob, who stays
    /// online.
    async fn assert_only_a_logout_is_reported(mut self) -> (Administered, Raw) {
        assert!(self.bob.silent(Command::Presence, POLL).await);
        self.alice.close().await;
        self.bob.frame(Command::Presence).await;
        let offline = |receiver: &Receiver| -> Vec<Value> {
            let events = receiver.events().into_iter();
            let events = events.filter(|event| event["type"] == "account.offline");
            events.map(|event| event["account"].clone()).collect()
        };
        self.webhooks.until("offline", |it| !offline(it).is_empty()).await;
        assert_eq!(offline(&self.webhooks), [self.online[0].as_str()]);
        (self.admin, self.bob)
    }
}

async fn chat_on(redis: &Redis, nodes: usize) -> Chat {
    let mut cluster = TestCluster::prepare(nodes, &["d0"]).steady().sharded();
    cluster.use_redis(&redis.url());
    let chat = Chat::start(cluster).await;
    await_account_keys(redis, 2).await;
    chat
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn heartbeats_refill_a_flushed_redis_and_no_account_is_reported_offline() {
    let redis = Redis::start(&[]).unwrap();
    let mut chat = chat_on(&redis, 2).await;
    let mut stored = redis.command(&["KEYS", "*"]).unwrap();
    for key in stored.clone().lines() {
        assert!(key.starts_with("tim:chat:v1:"), "{key}");
        if key.contains(":account:") || key.contains(":sessions:") {
            stored += &redis.command(&["HGETALL", key]).unwrap();
        }
    }
    assert!(chat.online.iter().all(|account| !stored.contains(account)));
    chat.recovers("before").await;
    redis.command(&["FLUSHALL"]).unwrap();
    chat.recovers("after the flush").await;
    assert_eq!(account_keys(&redis), 2);
    await_metric(&chat.admin.cluster, "tim_presence_redis_resets_total 1").await;
    let _running = chat.assert_only_a_logout_is_reported().await;
    assert_eq!(account_keys(&redis), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn chat_continues_while_redis_is_down_and_heartbeats_refill_it_after_the_restart() {
    let mut redis = Redis::start(&[]).unwrap();
    let mut chat = chat_on(&redis, 2).await;
    redis.kill();
    chat.recovers("during the outage").await;
    await_status(&chat.admin.cluster, "TIM-N139", &redis.port().to_string()).await;
    await_metric(&chat.admin.cluster, "tim_presence_redis_connected_ratio 0").await;
    redis.restart().unwrap();
    await_metric(&chat.admin.cluster, "tim_presence_redis_connected_ratio 1").await;
    chat.recovers("after the restart").await;
    assert_eq!(account_keys(&redis), 2);
    chat.assert_only_a_logout_is_reported().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn redis_errors_have_codes_hide_the_password_and_clear_without_a_restart() {
    let redis = Redis::start(&[]).unwrap();
    let port = redis.port();
    let password = Redis::PASSWORD;
    // The ACL from the remedy of TIM-N140, and one that lacks a command.
    for (user, denied) in [("tim", "-flushall"), ("limited", "-zmscore")] {
        let rule = format!(
            "ACL SETUSER {user} on >{password} ~tim:* +@read +@write +@transaction +@connection +info +time {denied}"
        );
        redis.command(&Vec::from_iter(rule.split(' '))).unwrap();
    }
    let bus_port = free_port().unwrap().to_string();
    let clustered = Redis::start(&["--cluster-enabled", "yes", "--cluster-port", &bus_port]).unwrap();
    let mut cluster = TestCluster::prepare(1, &["d0"]);
    cluster.use_redis(&format!("redis://:{password}@127.0.0.1:{port}/first"));
    cluster.run_all().await;
    await_status(&cluster, "TIM-N138", "database number").await;
    for (url, code, text) in [
        (
            format!("redis://:not-{password}@127.0.0.1:{port}"),
            "TIM-N140",
            "was rejected",
        ),
        (
            format!("redis://limited:{password}@127.0.0.1:{port}"),
            "TIM-N140",
            "zmscore",
        ),
        (clustered.url(), "TIM-N141", "cluster mode"),
    ] {
        replace_file(&cluster.redis_url_file(), &url);
        await_status(&cluster, code, text).await;
    }
    let url = format!("redis://tim:{password}@127.0.0.1:{port}\n");
    replace_file(&cluster.redis_url_file(), &url);
    await_metric(&cluster, "tim_presence_redis_connected_ratio 1").await;
    cluster.register(0, "alice").await;
    let _alice = cluster.login(0, "alice").await;
    await_account_keys(&redis, 1).await;
    let (_, status) = http::get(cluster.nodes[0].admin_port, "/status").await.unwrap();
    assert!(!status.contains("presence store"), "{status}");

    replace_file(
        &cluster.redis_url_file(),
        &format!("redis://limited:{password}@127.0.0.1:{port}"),
    );
    await_status(&cluster, "TIM-C120", "zmscore").await;
    cluster.register(0, "bob").await;
    let _bob = cluster.login(0, "bob").await;
    await_account_keys(&redis, 2).await;
    await_metric(&cluster, "tim_presence_redis_resets_total 0").await;
    assert!(!cluster.log(0).contains(password));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn eviction_resets_nothing_and_repeated_flushes_are_reported() {
    let redis = Redis::start(&["--maxmemory", "4mb", "--maxmemory-policy", "volatile-ttl"]).unwrap();
    let mut cluster = TestCluster::prepare(1, &["d0"]);
    cluster.use_redis(&redis.url());
    cluster.run_all().await;
    await_metric(&cluster, "tim_presence_redis_connected_ratio 1").await;
    // Another application fills the memory with values that outlive any key of the node that has an expiry.
    let value = "x".repeat(100_000);
    for number in 0..60 {
        redis
            .command(&["SET", &format!("other:{number}"), &value, "EX", "3600"])
            .unwrap();
    }
    assert!(redis.command(&["KEYS", "other:*"]).unwrap().lines().count() < 60);
    cluster.register(0, "alice").await;
    let _alice = cluster.login(0, "alice").await;
    await_account_keys(&redis, 1).await;
    for resets in 0..3 {
        await_metric(&cluster, &format!("tim_presence_redis_resets_total {resets}")).await;
        redis.command(&["FLUSHALL"]).unwrap();
    }
    await_status(&cluster, "TIM-N180", "3 times").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn sessions_expire_from_redis_when_their_heartbeats_stop() {
    let redis = Redis::start(&[]).unwrap();
    let mut chat = chat_on(&redis, 2).await;
    // Longer than the expiry, so both sessions depend on their renewals.
    let registered = redis.command(&["HVALS", "tim:chat:v1:sessions:chat-0"]).unwrap();
    assert!(chat.bob.silent(Command::Presence, Duration::from_secs(17)).await);
    assert_eq!(
        redis.command(&["HVALS", "tim:chat:v1:sessions:chat-0"]).unwrap(),
        registered
    );
    // The stopped node stays in the view.
    chat.admin.cluster.pause(0);
    await_account_keys(&redis, 1).await;
    chat.admin.cluster.resume(0);
    await_account_keys(&redis, 2).await;
    chat.recovers("after the stall").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a server"]
async fn an_unresponsive_redis_times_out() {
    let redis = Redis::start(&[]).unwrap();
    let mut cluster = TestCluster::prepare(2, &["d0"]).steady();
    cluster.use_redis(&redis.url());
    cluster.redis_config = cluster.redis_config.replace("60000", "2000");
    let mut chat = Chat::start(cluster).await;
    redis.command(&["CLIENT", "PAUSE", "600000", "WRITE"]).unwrap();
    await_status(&chat.admin.cluster, "TIM-N139", "no response within 2000 ms").await;
    chat.recovers("during the pause").await;
    redis.command(&["CLIENT", "UNPAUSE"]).unwrap();
    await_metric(&chat.admin.cluster, "tim_presence_redis_connected_ratio 1").await;
    chat.recovers("after the pause").await;
    chat.assert_only_a_logout_is_reported().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a server"]
async fn tls_verifies_the_server_and_a_changed_url_is_followed() {
    let mut cluster = TestCluster::prepare(1, &["d0"]);
    let directory = cluster.directory.path().to_owned();
    cluster.authority.write_server(&directory, "127.0.0.1", false);
    let path = |name: &str| directory.join(name).display().to_string();
    let port = free_port().unwrap();
    let certificate = path("tls.crt");
    let key = path("tls.key");
    let options =
        format!("--tls-port {port} --tls-auth-clients no --tls-cert-file {certificate} --tls-key-file {key}");
    let redis = Redis::start(&Vec::from_iter(options.split(' '))).unwrap();
    let url = format!("rediss://:{}@127.0.0.1:{port}", Redis::PASSWORD);
    cluster.use_redis(&url);
    cluster.redis_config += &format!("ca_file = \"{}\"\n", path("redis-ca.crt"));
    let other = crate::support::authority::Authority::new();
    replace_file(&directory.join("redis-ca.crt"), &other.pem());
    cluster.run_all().await;
    await_status(&cluster, "TIM-N139", "invalid peer certificate").await;
    replace_file(&directory.join("redis-ca.crt"), &cluster.authority.pem());
    cluster.register(0, "alice").await;
    let _alice = cluster.login(0, "alice").await;
    await_account_keys(&redis, 1).await;
    replace_file(&cluster.redis_url_file(), &format!("{url}/2"));
    eventually("database 2 has keys", async || {
        !redis
            .command(&["-n", "2", "KEYS", "*:account:*"])
            .unwrap()
            .is_empty()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn full_a_rolling_update_switches_stores_under_load() {
    let redis = Redis::start(&[]).unwrap();
    let mut cluster = TestCluster::start(3, &["d0", "d1"]).await;
    let mut pairs = Vec::new();
    for number in 0..3 {
        pairs.push(Pair::begin(&cluster, number, Duration::from_millis(10)).await);
    }
    cluster.use_redis(&redis.url());
    for to_redis in [true, false] {
        for node in 0..3 {
            cluster.terminate(node).await;
            cluster.run(node).await;
            cluster.see_each_other(3).await;
            for pair in &pairs {
                pair.more(20).await;
            }
        }
        if to_redis {
            await_account_keys(&redis, 2 * pairs.len()).await;
        }
        cluster.redis_config.clear();
    }
    for pair in pairs {
        pair.check().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a server"]
async fn nodes_with_different_stores_find_each_others_sessions() {
    let redis = Redis::start(&[]).unwrap();
    let mut chat = chat_on(&redis, 4).await;
    let cluster = &mut chat.admin.cluster;
    cluster.redis_config.clear();
    for node in [2, 3] {
        cluster.terminate(node).await;
        cluster.run(node).await;
        cluster.see_each_other(4).await;
    }
    for (number, account) in std::mem::take(&mut chat.offline).into_iter().enumerate() {
        let _session = chat
            .admin
            .cluster
            .login(number % 4, &format!("absent{number}"))
            .await;
        let path = format!("/accounts/{account}/sessions");
        for node in 0..4 {
            // A login waits only a second for the account's primary to register the session.
            eventually("the session is found", async || {
                chat.admin.get(node, &path).await.1["online"] == true
            })
            .await;
        }
    }
    chat.recovers("across stores").await;
}
