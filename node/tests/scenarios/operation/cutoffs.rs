//! One node loses a database, a service or a peer that the other nodes still reach.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::support::database::{Kind, Server};
use crate::support::datacenters::{Deployment, EAST, WEST};
use crate::support::federation::users::{Master, befriend, ciphertext, join};
use crate::support::federation::{ALPHA, BETA, Federation};
use crate::support::load::{Pair, TRICKLE, more_of_each};
use crate::support::messenger::request;
use crate::support::raw::Raw;
use crate::support::receiver::Receiver;
use crate::support::repartition::{self, await_control_group, split_request, until_phase};
use crate::support::{TestCluster, Wait, eventually, operator, replace_file};
use serde_json::{Value, json};
use std::time::Duration;
use tim_core::duty::Duty;
use tim_core::id::{DataCenterNumber, DatabaseName, Generation, NodeName};
use tim_core::placement;
use tim_core::view::{NodeInfo, View};
use tim_proto::control::v1::RepartitionPhase;
use tim_test_support::push::PushReceiver;
use tim_test_support::{Proxy, free_port};
use tim_wire::Encoding;
use tim_wire::extension::{TimRequest, op};
use tokio::time::timeout;

/// The limit for a duty's move, on virtual time.
const FAILOVER: Duration = Duration::from_secs(10);
/// A pair counts each outcome eight messages late, so only more than that show progress.
const NEW_MESSAGES: usize = 10;
const CUT_OFF: &str = "TIM-N220";

fn d0() -> DatabaseName {
    DatabaseName::new("d0").unwrap()
}

fn two_nodes() -> View {
    let node = |name| NodeInfo {
        name: NodeName::new(name).unwrap(),
        zone: String::new(),
        boot_generation: Generation(1),
    };
    View::new(vec![node("chat-0"), node("chat-1")])
}

fn index_of(name: &str) -> usize {
    name.trim_start_matches("chat-").parse().unwrap()
}

/// Returns which of two healthy nodes has a duty.
fn owner_of(duty: Duty<'_>) -> usize {
    index_of(duty.owner(&two_nodes()).unwrap().as_str())
}

fn set_own_dsn(cluster: &TestCluster, node: usize, database: &str, dsn: &str) {
    let directory = cluster.nodes[node].directory.join("dsn");
    std::fs::create_dir_all(&directory).unwrap();
    replace_file(&directory.join(database), dsn);
}

fn webhooks(cluster: &TestCluster, port: u16) -> String {
    let secret = cluster.directory.path().join("storage.key");
    format!("[webhooks]\nurl = \"http://127.0.0.1:{port}/hook\"\nsecret_file = {secret:?}\n")
}

async fn until_healthy(cluster: &TestCluster, node: usize) {
    cluster
        .until_status(node, "no problem", |status| status["causes"] == json!([]))
        .await;
}

/// Moves a prepared cluster to a server. Returns each node's route to it.
fn routes_to(server: &Server, cluster: &TestCluster) -> Vec<Proxy> {
    let routes = Vec::from_iter(cluster.nodes.iter().map(|_| Proxy::start(server.port()).unwrap()));
    for database in &cluster.databases {
        let name = server.create_database().unwrap();
        for (node, route) in routes.iter().enumerate() {
            set_own_dsn(
                cluster,
                node,
                database,
                &format!("postgres://postgres@127.0.0.1:{}/{name}", route.port()),
            );
        }
    }
    routes
}

fn drop_packets(route: &Proxy) {
    route.block(Some(""));
    route.silence();
}

fn restore(route: &Proxy) {
    route.block(None);
    route.cut();
}

#[tim_macros::scenario]
async fn homes_and_the_only_vote_leave_a_node_without_its_database() {
    let lost = index_of(placement::best(b"d0", &two_nodes()).unwrap().name.as_str());
    let other = 1 - lost;
    let mut cluster = TestCluster::prepare(2, &["d0"]);
    cluster.run(lost).await;
    cluster
        .until_status(lost, "it leads", |status| status["control"]["leader"].is_string())
        .await;
    cluster.run(other).await;
    await_control_group(&cluster).await;
    let pair = Pair::bound(&cluster, [other; 2], 0, TRICKLE).await;
    cluster.kill(lost);
    set_own_dsn(
        &cluster,
        lost,
        "d0",
        &format!("postgres://tim@127.0.0.1:{}/tim", free_port().unwrap()),
    );
    cluster.spawn(lost);
    cluster
        .until_status(lost, "it serves", |status| status["state"] == "serving")
        .await;

    let name = &cluster.nodes[other].name;
    let leads =
        |status: &Value| status["control"]["leader"] == *name && status["control"]["voters"] == json!([name]);
    let moved = async {
        cluster
            .until_text(lost, "/status", "cut off from database d0")
            .await;
        tokio::join!(
            pair.more(NEW_MESSAGES),
            cluster.until_status(other, "the other node leads", leads)
        )
    };
    timeout(FAILOVER, moved).await.unwrap();
    let metrics = cluster.metrics(lost).await;
    let gauge = metrics
        .lines()
        .find(|line| line.starts_with("tim_unreachable_count") && line.contains("\"database\""));
    assert!(gauge.unwrap().ends_with(" 1"), "{gauge:?}");

    let dsn = std::fs::read_to_string(cluster.directory.path().join("dsn/d0")).unwrap();
    set_own_dsn(&cluster, lost, "d0", &dsn);
    until_healthy(&cluster, lost).await;
    pair.more(NEW_MESSAGES).await;
    assert_eq!(cluster.status(lost).await["homes"], 0, "the hold-down");
    pair.pace(Duration::from_secs(2));
    cluster.advance(Duration::from_secs(28)).await;
    cluster
        .until_status(lost, "the home returns", |status| status["homes"] != 0)
        .await;
    pair.check_stored(&cluster, 0).await;
}

#[tim_macros::scenario]
async fn webhooks_and_push_leave_a_node_without_egress() {
    let hooks = Receiver::start().await;
    let push = PushReceiver::start().await.unwrap();
    let lost = owner_of(Duty::Push(&d0()));
    let closed = free_port().unwrap();
    let mut cluster = TestCluster::prepare(2, &["d0"]);
    let providers = format!("[push]\ndelay_millis = 100\n{}", push.config());
    cluster.extra = webhooks(&cluster, hooks.port) + &providers;
    cluster.run(1 - lost).await;
    let origin = push.endpoint("").replace("/web/", "");
    cluster.extra =
        webhooks(&cluster, closed) + &providers.replace(&origin, &format!("http://127.0.0.1:{closed}"));
    cluster.run(lost).await;
    cluster.see_each_other(2).await;
    let (_, bob) = cluster.friends("alice", "bob").await;
    let mut phone = Raw::messenger(cluster.port(0), "bob", Some("phone"), Encoding::Json).await;
    phone.offline().await;
    let registration = TimRequest {
        provider: Some("apns".into()),
        address: Some("ab12".into()),
        ..request(op::REGISTER_PUSH)
    };
    phone.call(registration).await;
    phone.close().await;

    cluster.login(lost, "alice").await.send_text(&bob, "hello").await;
    let delivered = async {
        tokio::join!(
            push.next(),
            hooks.until("an event", |hooks| !hooks.events().is_empty())
        )
    };
    assert_eq!(timeout(FAILOVER, delivered).await.unwrap().0.device, "ab12");
    cluster
        .until_text(
            lost,
            "/status",
            "the endpoint in webhooks.url, the push service apns",
        )
        .await;
}

#[tim_macros::scenario]
async fn border_gateway_leaves_a_node_that_does_not_reach_the_other_data_centre() {
    let mut sites = Deployment::start(&[2, 1]).await;
    let lost = owner_of(Duty::BorderGateway(&d0(), DataCenterNumber(2)));
    let (_, bob) = sites[EAST].friends("alice", "bob").await;
    let east = &mut sites[EAST];
    let address = east
        .data_center
        .lines()
        .rfind(|line| line.starts_with("address"))
        .unwrap();
    east.data_center = east.data_center.replace(
        address,
        &format!("address = \"127.0.0.1:{}\"", free_port().unwrap()),
    );
    east.restart(lost).await;
    east.see_each_other(2).await;
    east.advance(Duration::from_secs(1)).await;
    east.login(lost, "alice").await.send_text(&bob, "hello").await;
    let arrives = eventually("the message arrives", async || {
        sites[WEST]
            .login(0, "bob")
            .await
            .offline_texts()
            .await
            .contains(&"hello".to_owned())
    });
    timeout(FAILOVER, Box::pin(arrives)).await.unwrap();
    sites[EAST]
        .until_text(lost, "/status", "cut off from data centre number 2")
        .await;
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn federation_gateway_leaves_a_node_that_does_not_reach_a_cluster() {
    let mut net = Federation::start(&[2, 1]).await;
    let (_alice, mut one) = join(&net, ALPHA, "alice", Master(1)).await;
    let (_bob, mut other) = join(&net, BETA, "bob", Master(2)).await;
    befriend(&mut one, &mut other).await;
    net.nothing_owed().await;
    // The node reloads the setting, and may then no longer dial loopback.
    let lost = owner_of(Duty::FederationGateway(&d0()));
    let alpha = &mut net[ALPHA];
    let file = alpha.nodes[lost].directory.join("node.toml");
    replace_file(
        &file,
        &std::fs::read_to_string(&file)
            .unwrap()
            .replace("private_networks", "# private_networks"),
    );
    alpha.advance(Duration::from_secs(5)).await;
    net.cut(ALPHA, BETA);
    net[ALPHA].advance(Duration::from_secs(1)).await;
    net.heal(ALPHA, BETA);
    one.send(&other.id, "hello").await;
    assert_eq!(
        ciphertext(&timeout(FAILOVER, other.receive()).await.unwrap()),
        "hello"
    );
    net[ALPHA]
        .until_text(lost, "/status", "cut off from cluster")
        .await;
}

#[tim_macros::scenario]
async fn status_names_a_broken_link() {
    let cluster = TestCluster::start(3, &["d0"]).await;
    await_control_group(&cluster).await;
    cluster.cut(0, 2);
    cluster
        .until_text(0, "/status", "no link from chat-0 to chat-2")
        .await;
    cluster
        .until_text(2, "/status", "no link from chat-2 to chat-0")
        .await;
    until_healthy(&cluster, 1).await;
    cluster.heal(0, 2);
    until_healthy(&cluster, 0).await;
    until_healthy(&cluster, 2).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn chat_and_a_split_continue_while_the_leader_loses_postgresql() {
    let server = Server::start(Kind::Postgres).unwrap();
    let mut cluster = TestCluster::prepare(3, &["d0", "d1"]).steady();
    let routes = routes_to(&server, &cluster);
    cluster.run_all().await;
    await_control_group(&cluster).await;
    let lost = index_of(
        cluster.status(0).await["control"]["leader"]
            .as_str()
            .unwrap_or("chat-0"),
    );
    let others = [(lost + 1) % 3, (lost + 2) % 3];
    let mut pairs = Vec::new();
    while pairs.len() < 3 || cluster.status(lost).await["homes"] == 0 {
        pairs.push(Pair::bound(&cluster, others, pairs.len(), TRICKLE).await);
    }
    more_of_each(&pairs, 2).await;

    drop_packets(&routes[lost]);
    more_of_each(&pairs, NEW_MESSAGES).await;
    cluster
        .until_text(lost, "/status", "cut off from database d0, database d1")
        .await;
    let has_moved = |status: &Value| {
        status["control"]["leader"]
            .as_str()
            .is_some_and(|leader| index_of(leader) != lost)
    };
    cluster.until_status(others[0], "another leader", has_moved).await;
    let mut control = operator::connect(&cluster, others[0]).await;
    assert_eq!(
        repartition::start(&mut control, split_request("split", 262_144, 2_000)).await,
        None
    );
    until_phase(&mut control, "split", RepartitionPhase::Succeeded).await;

    restore(&routes[lost]);
    cluster
        .until_status(lost, "it is back", |status| {
            status["ready"] == true && !status["causes"].to_string().contains(CUT_OFF)
        })
        .await;
    for pair in pairs {
        pair.check().await;
    }
}

/// The load balancer may have chosen either node, so each loses the database in turn.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn replication_arrives_beside_a_node_that_loses_postgresql() {
    let server = Server::start(Kind::Postgres).unwrap();
    let mut sites = Deployment::prepare(&[1, 2]);
    let routes = routes_to(&server, &sites[WEST]);
    sites.run_all().await;
    let bob = sites[WEST].register(0, "bob").await;
    let mut alice = sites[EAST].person(0, "alice").await;
    let mut first = sites[EAST].person_with_id(0, "bob", &bob).await;
    alice.befriend(&mut first).await;
    first.close().await;
    for (lost, route) in routes.iter().enumerate() {
        let mut receiver = sites[WEST].login(1 - lost, "bob").await;
        receiver.offline().await;
        drop_packets(route);
        let text = format!("without node {lost}");
        alice.send_text(&bob, &text).await;
        receiver.skip_to_text(&text).await;
        receiver.close().await;
        restore(route);
        sites[WEST].ready(lost).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn federated_messages_arrive_beside_a_node_that_loses_postgresql() {
    let server = Server::start(Kind::Postgres).unwrap();
    let mut net = Federation::prepare(&[1, 2]);
    let routes = routes_to(&server, &net[BETA]);
    net.run_all().await;
    let (_alice, mut one) = join(&net, ALPHA, "alice", Master(1)).await;
    let (_bob, mut other) = join(&net, BETA, "bob", Master(2)).await;
    befriend(&mut one, &mut other).await;
    let has_link = async |node| {
        let metrics = net[BETA].metrics(node).await;
        !metrics
            .lines()
            .find(|line| line.starts_with("tim_federation_connection"))
            .unwrap()
            .ends_with(" 0")
    };
    // Bob is on node 0, and the load balancer must choose the other.
    let mut wait = Wait::start();
    while has_link(0).await {
        assert!(wait.continues());
        net.cut(ALPHA, BETA);
        eventually("the link closes", async || !has_link(0).await).await;
        net.heal(ALPHA, BETA);
        one.send(&other.id, "before").await;
        other.receive().await;
    }
    let message = one.encrypt(&other.id, "after").await;
    drop_packets(&routes[1]);
    one.submit(&message).await.unwrap();
    other
        .message_where(|message| ciphertext(message) == "after")
        .await;
}
