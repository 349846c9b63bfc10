//! With default sampling and one cause at a time, a request's longest wait names the cause, and its waits
//! cover 90 % of its time, also if its sender disconnects. While every message is slow, the spans stay within
//! the rate limit.

#![allow(clippy::unwrap_used, clippy::panic, reason = "tests")]

use crate::support::collector::{Collector, Span};
use crate::support::database::{Kind, Server};
use crate::support::messenger::request;
use crate::support::raw::{Raw, auth};
use crate::support::receiver::Receiver;
use crate::support::repartition::{await_control_group, split_request, start};
use crate::support::{TestCluster, eventually, operator, replace_file};
use sqlx::{Connection as _, PgConnection};
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::{Duration, UNIX_EPOCH};
use tim_test_support::Proxy;
use tim_wire::Encoding;
use tokio::time::{Instant, sleep, timeout};

const STALL: Duration = Duration::from_millis(1_500);
/// When a sender that does not wait disconnects.
const SENDER_TIMEOUT: Duration = Duration::from_millis(1_200);
/// A busy machine can delay a node at a point where no wait is noted.
const ATTEMPTS: usize = 3;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Sender {
    Waits,
    Disconnects,
}

impl Sender {
    /// Awaits the echo of a message, or gives up.
    async fn follow(self, client: &mut Raw, id: i64) {
        if self == Self::Waits {
            client.skip_to(|echo| echo.id == Some(id)).await;
        } else {
            sleep(SENDER_TIMEOUT).await;
            client.disconnect().await;
        }
    }
}

/// Sends a message, and returns its ID once the node has read it. A stall that is timed from any earlier
/// moment could be over by then.
async fn submit(client: &mut Raw, to: &str) -> i64 {
    static NEXT_ID: AtomicI64 = AtomicI64::new(1);
    let id = NEXT_ID.fetch_add(1, Ordering::Relaxed);
    client.say_with_id(to, "slow", Some(id)).await;
    client.ping().await;
    id
}

/// Alice is logged in at the first node, and has written to Bob.
struct Chat {
    cluster: TestCluster,
    collector: Collector,
    alice: Raw,
    alice_id: String,
    bob_id: String,
}

impl Chat {
    async fn start(mut cluster: TestCluster) -> Self {
        let (collector, endpoint) = Collector::start().await;
        cluster.telemetry = format!("otlp_endpoint = \"{endpoint}\"\n");
        let directory = cluster.directory.path().display();
        let script = format!("export OTEL_BSP_SCHEDULE_DELAY=20 TIM_TEST_FAIL_POINTS={directory}");
        let count = cluster.nodes.len();
        (0..count).for_each(|node| cluster.spawn_after(node, &script));
        for node in 0..count {
            cluster.ready(node).await;
        }
        cluster.see_each_other(count).await;
        let (alice_id, bob_id) = cluster.friends("alice", "bob").await;
        let mut alice = cluster.login(0, "alice").await;
        alice.send_text(&bob_id, "first").await;
        Self {
            cluster,
            collector,
            alice,
            alice_id,
            bob_id,
        }
    }

    /// Sends a message, and ends its stall with `release`.
    async fn stalled(&mut self, sender: Sender, release: impl Future<Output = ()>) -> Trace {
        let id = submit(&mut self.alice, &self.bob_id).await;
        let release = async {
            sleep(STALL).await;
            release.await;
        };
        tokio::join!(sender.follow(&mut self.alice, id), release);
        let trace = Trace::of(&self.collector, id).await;
        if sender == Sender::Disconnects {
            Box::pin(self.cluster.ready(0)).await;
            self.alice = Box::pin(self.cluster.login(0, "alice")).await;
        }
        trace
    }
}

#[derive(Debug)]
struct Trace {
    root: Span,
    waits: Vec<Span>,
}

impl Trace {
    async fn of(collector: &Collector, id: i64) -> Self {
        let is_its = |span: &Span| span.has("messaging.message.id", &id.to_string());
        Self::below(collector, collector.span("tim.frame message", is_its).await)
    }

    fn below(collector: &Collector, root: Span) -> Self {
        // Children end first, and so have arrived.
        let mut waits = collector.spans();
        waits.retain(|span| span.parent == root.id && span.name.starts_with("tim.wait "));
        Self { root, waits }
    }

    fn is_explained_by(&self, cause: &str, place: Option<&str>) -> bool {
        let length = |span: &Span| span.end_ns - span.begin_ns;
        let longest = self.waits.iter().max_by_key(|span| length(span));
        let names_cause = longest.is_some_and(|span| {
            span.name == format!("tim.wait {cause}") && place.is_none_or(|at| span.has("tim.wait.place", at))
        });
        names_cause && 10 * self.waits.iter().map(length).sum::<u64>() >= 9 * length(&self.root)
    }
}

async fn check(cause: &str, place: Option<&str>, mut incident: impl AsyncFnMut(Sender) -> Trace) {
    for sender in [Sender::Waits, Sender::Disconnects] {
        let mut unexplained = Vec::new();
        loop {
            let trace = Box::pin(incident(sender)).await;
            if trace.is_explained_by(cause, place) {
                break;
            }
            unexplained.push(trace);
            assert!(unexplained.len() < ATTEMPTS, "{sender:?}: {unexplained:#?}");
        }
    }
}

/// The node reaches the server at `port`. Also returns an administrator's connection.
async fn on_postgres(server: &Server, port: u16, storage: &'static str) -> (Chat, PgConnection) {
    let mut cluster = TestCluster::prepare(1, &["d0"]).steady();
    cluster.storage = storage;
    let name = server.create_database().unwrap();
    let dsn = format!("postgres://postgres@127.0.0.1:{port}/{name}");
    replace_file(&cluster.directory.path().join("dsn/d0"), &dsn);
    let chat = Box::pin(Chat::start(cluster)).await;
    (chat, PgConnection::connect(&dsn).await.unwrap())
}

async fn run(connection: &mut PgConnection, statements: &'static str) {
    sqlx::raw_sql(statements).execute(connection).await.unwrap();
}

#[tokio::test]
#[ignore = "starts processes"]
async fn locked_table() {
    let server = Server::start(Kind::Postgres).unwrap();
    let (mut chat, mut administrator) = Box::pin(on_postgres(&server, server.port(), "")).await;
    check("database", Some("d0"), async |sender: Sender| {
        run(&mut administrator, "BEGIN; LOCK TABLE tim_message").await;
        chat.stalled(sender, run(&mut administrator, "ROLLBACK")).await
    })
    .await;
}

#[tokio::test]
#[ignore = "starts processes"]
async fn stopped_database() {
    let mut server = Server::start(Kind::Postgres).unwrap();
    // A node whose own probe is refused first would reject the message at once. The proxy closes connections
    // instead, after which messages wait.
    let proxy = Proxy::start(server.port()).unwrap();
    let (mut chat, _) = Box::pin(on_postgres(&server, proxy.port(), "")).await;
    check("unreachable", Some("d0"), async |sender: Sender| {
        server.crash().unwrap();
        chat.stalled(sender, async { server.restart().unwrap() }).await
    })
    .await;
}

/// One of two connections is reserved for commits. A login holds the other while its table is locked.
#[tokio::test]
#[ignore = "starts processes"]
async fn exhausted_pool() {
    let server = Server::start(Kind::Postgres).unwrap();
    let (chat, mut administrator) =
        Box::pin(on_postgres(&server, server.port(), "connections_max = 2\n")).await;
    let port = chat.cluster.port(0);
    chat.cluster.register(0, "carol").await;
    let mut bob = Raw::online(port, "bob", None, Encoding::Json).await;
    check("pool", Some("d0"), async |sender: Sender| {
        run(&mut administrator, "BEGIN; LOCK TABLE tim_account").await;
        let login = tokio::spawn(async move { Raw::attempt(port, &auth("carol", "secret")).await });
        eventually("a blocked connection", async || {
            let blocked = sqlx::query_scalar::<_, i64>("SELECT count(*) FROM pg_locks WHERE NOT granted");
            blocked.fetch_one(&mut administrator).await.unwrap() > 0
        })
        .await;
        let since_ns = UNIX_EPOCH.elapsed().unwrap().as_nanos();
        let id = bob.send_request(request("conversations")).await;
        bob.ping().await;
        let release = async {
            sleep(STALL).await;
            run(&mut administrator, "ROLLBACK").await;
        };
        let call = async {
            let response = bob.response_where(|response| response.id == Some(id));
            if sender == Sender::Waits {
                assert_eq!(response.await.error, None);
            } else {
                drop(timeout(SENDER_TIMEOUT, response).await);
                bob.disconnect().await;
            }
        };
        tokio::join!(call, release);
        drop(login.await.unwrap());
        let is_its = |span: &Span| u128::from(span.end_ns) >= since_ns;
        let root = chat.collector.span("tim.frame request", is_its).await;
        if sender == Sender::Disconnects {
            bob = Raw::online(port, "bob", None, Encoding::Json).await;
        }
        Trace::below(&chat.collector, root)
    })
    .await;
}

#[tokio::test]
#[ignore = "starts processes"]
async fn frozen_node() {
    let mut chat = Box::pin(Chat::start(TestCluster::prepare(2, &["d0"]).steady())).await;
    let mut bob = chat.cluster.login(1, "bob").await;
    let mut home = 0_usize;
    check("peer", None, async |sender: Sender| {
        // One of the two nodes is the home, and the other one waits for it. The sender that waits finds it.
        let mut longest = (Duration::ZERO, 0, 0);
        for (frozen, client, to) in [(1, &mut chat.alice, &chat.bob_id), (0, &mut bob, &chat.alice_id)] {
            if sender == Sender::Disconnects && frozen != home {
                continue;
            }
            chat.cluster.pause(frozen);
            let id = submit(client, to).await;
            let since = Instant::now();
            let follow = async {
                sender.follow(client, id).await;
                (since.elapsed(), id, frozen)
            };
            let resume = async {
                sleep(STALL).await;
                chat.cluster.resume(frozen);
            };
            longest = longest.max(tokio::join!(follow, resume).0);
            if sender == Sender::Disconnects {
                *client = chat.cluster.login(1 - frozen, ["bob", "alice"][frozen]).await;
            }
        }
        let (_, id, frozen) = longest;
        home = frozen;
        let mut trace = Trace::of(&chat.collector, id).await;
        let is_other_peer = |span: &Span| {
            span.name == "tim.wait peer" && !span.has("tim.wait.place", &format!("chat-{frozen}"))
        };
        trace.waits.retain(|span| !is_other_peer(span));
        trace
    })
    .await;
}

async fn with_hook() -> (Chat, Receiver) {
    let mut cluster = TestCluster::prepare(1, &["d0"]).steady();
    let (hook, section) = Receiver::send_hook(cluster.directory.path()).await;
    cluster.extra = section;
    (Box::pin(Chat::start(cluster)).await, hook)
}

#[tokio::test]
#[ignore = "starts processes"]
async fn slow_hook() {
    let (mut chat, hook) = Box::pin(with_hook()).await;
    hook.takes(STALL);
    check("send_hook", None, async |sender: Sender| {
        chat.stalled(sender, async {}).await
    })
    .await;
}

#[tokio::test]
#[ignore = "starts processes"]
async fn cutover() {
    check("cutover", None, async |sender: Sender| {
        let mut cluster = TestCluster::prepare(1, &["d0", "d1"]).steady();
        cluster.extra += "[partitioning]\nlayout = [{ from = 0, database = \"d0\" }]\n";
        let paused = cluster.directory.path().join("paused");
        std::fs::write(cluster.directory.path().join("pause CuttingOver"), "").unwrap();
        let mut chat = Box::pin(Chat::start(cluster)).await;
        await_control_group(&chat.cluster).await;
        let mut control = operator::connect(&chat.cluster, 0).await;
        assert_eq!(start(&mut control, split_request("split", 1, 60_000)).await, None);
        eventually("the write pause", async || paused.exists()).await;
        let log = chat.cluster.log(0);
        assert!(log.contains("from database d0 to d1 is pausing writes"), "{log}");
        chat.stalled(sender, async { std::fs::remove_file(&paused).unwrap() })
            .await
    })
    .await;
}

/// Each round takes at least 600 ms.
async fn flood(rounds: u64) {
    const MESSAGES_PER_ROUND: u64 = 50;
    let (mut chat, hook) = Box::pin(with_hook()).await;
    hook.takes(Duration::from_millis(600));
    let since = Instant::now();
    for _ in 0..rounds {
        for _ in 0..MESSAGES_PER_ROUND {
            chat.alice.say(&chat.bob_id, "slow").await;
        }
        for _ in 0..MESSAGES_PER_ROUND {
            chat.alice.message().await;
        }
    }
    let allowed = 10 * (since.elapsed().as_secs() + 1);
    let metrics = chat.cluster.metrics(0).await;
    let [recorded, dropped] = ["recorded", "dropped"].map(|outcome| {
        let series = format!("tim_slow_requests_total{{tim_slow_outcome=\"{outcome}\"}} ");
        let count = metrics.lines().find_map(|line| line.strip_prefix(&series));
        count.unwrap().parse::<u64>().unwrap()
    });
    let log = chat.cluster.log(0);
    let lines = |text: &str| log.matches(text).count() as u64;
    let of_hook = lines("waited_for=\"send_hook\"");
    assert!((1..=allowed).contains(&of_hook), "{of_hook} of {allowed}");
    // On a busy machine, a message can wait even longer for something else.
    let of_messages = lines("request=\"tim.frame message\"");
    assert!(of_messages <= recorded && of_messages + dropped >= rounds * MESSAGES_PER_ROUND);
    assert!(dropped > 0);

    let exported = || {
        let spans = chat.collector.spans().into_iter();
        spans.filter(|span| span.name == "tim.wait send_hook").count() as u64
    };
    eventually("the spans", async || exported() >= of_hook).await;
    assert!(exported() <= recorded);
    let listed = chat.cluster.status(0).await["slowRequests"].take();
    assert_eq!(listed.as_array().unwrap().len() as u64, recorded.min(20));
}

#[tokio::test]
#[ignore = "starts processes"]
async fn excess_of_slow_messages_is_counted_and_gets_no_spans() {
    Box::pin(flood(5)).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn full_minute_of_slow_messages() {
    Box::pin(flood(100)).await;
}
