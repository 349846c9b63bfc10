//! Conversations and cursors across data centres, with links that work and links that are cut.

use crate::support::collector::{Collector, Span};
use crate::support::database::Kind;
use crate::support::databases::Databases;
use crate::support::datacenters::{Deployment, EAST, NORTH, WEST};
use crate::support::load::{self, Pair};
use crate::support::people::{OPEN, to_room};
use crate::support::person::{DIRECT_HISTORY, Person, ROOM_HISTORY, direct};
use crate::support::raw::Raw;
use crate::support::repartition::{self, await_control_group, split_request, until_phase};
use crate::support::{TestCluster, eventually, operator};
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};
use tim_core::conversation::{ConversationBatch, ConversationOutcome, Operation, Submission};
use tim_core::id::{AccountId, ConversationId, DataCenterNumber, DeviceClass, MessageKey, Version};
use tim_core::placement;
use tim_peer::envelope::Envelope;
use tim_proto::control::v1::RepartitionPhase;
use tim_store::append;
use tim_store::replication::Topology;
use tim_wire::structs::{business, operation};
use tim_wire::{Command, Tid, TimMessage};

async fn new_user(deployment: &Deployment, site: usize, name: &str) -> Person {
    // Both the registrar, east, and the requesting data centre store the account before the response.
    let id = deployment[site.max(WEST)].register(0, name).await;
    deployment[site].person_with_id(0, name, &id).await
}

/// Revokes or burns a message.
async fn erase(client: &mut Raw, to: &str, kind: i8, mid: Option<i64>) {
    client
        .send_struct(Command::Message, &direct(to, kind, mid, ""))
        .await;
    let command = if kind == operation::BURN {
        Command::BurnMessage
    } else {
        Command::RevokeMessage
    };
    let ack = client.ack(command).await;
    assert!(ack.ok, "{ack:?}");
}

/// Creates a room, and waits until `other` is notified of its membership.
async fn room_with(founder: &mut Raw, other: &mut Person) -> String {
    let room = founder.new_room(OPEN, &[&other.id]).await;
    other.notice(business::PULL_ROOM).await;
    room
}

/// Returns the newest messages, oldest first.
async fn oldest_first(client: &mut Raw, rtype: i32, of: &str) -> Vec<TimMessage> {
    client.newest(rtype, of, 50).await.into_iter().rev().collect()
}

fn texts(messages: &[TimMessage]) -> Vec<&str> {
    messages
        .iter()
        .filter_map(|message| message.data_string.as_deref())
        .collect()
}

/// Returns the fields that must be equal in all data centres.
fn identities(messages: &[TimMessage]) -> Vec<[Option<i64>; 3]> {
    messages
        .iter()
        .map(|message| [message.mid, message.id, message.timestamp])
        .collect()
}

/// Returns the sum of a metric's series on the first node.
async fn metric(cluster: &TestCluster, name: &str) -> f64 {
    let metrics = cluster.metrics(0).await;
    let series = metrics
        .lines()
        .filter(|line| line.split(['{', ' ']).next() == Some(name));
    series
        .map(|line| line.rsplit(' ').next().unwrap().parse::<f64>().unwrap())
        .sum()
}

async fn start_on(engine: Option<Kind>, mut deployment: Deployment) -> Deployment {
    if let Some(kind) = engine {
        deployment.on_engine(EAST, kind);
        deployment.on_engine(WEST, kind);
    }
    deployment.run_all().await;
    deployment
}

#[tim_macros::scenario]
async fn clients_in_different_data_centres_chat_and_move() {
    let deployment = Deployment::start(&[1, 1]).await;
    let mut alice = new_user(&deployment, EAST, "alice").await;
    let mut bob = new_user(&deployment, WEST, "bob").await;
    let alice_id = alice.id.clone();
    let bob_id = bob.id.clone();
    alice.befriend(&mut bob).await;
    assert_eq!(bob.list(business::ROSTER, "").await, [alice_id.as_str()]);
    let echo = alice.send_text(&bob_id, "revoked").await;
    assert_eq!(
        identities(&[bob.skip_to_text("revoked").await]),
        identities(std::slice::from_ref(&echo))
    );
    erase(&mut alice, &bob_id, operation::REVOKE, echo.mid).await;
    assert_eq!(
        bob.skip_to(|message| message.od_type == operation::REVOKE)
            .await
            .mid,
        echo.mid
    );
    alice.send_text(&bob_id, "burnt").await;
    let burnt = bob.skip_to_text("burnt").await.mid;
    erase(&mut bob, &alice_id, operation::BURN, burnt).await;
    assert_eq!(
        alice
            .skip_to(|message| message.od_type == operation::BURN)
            .await
            .mid,
        burnt
    );
    assert_eq!(oldest_first(&mut alice, DIRECT_HISTORY, &bob_id).await, []);
    assert_eq!(oldest_first(&mut bob, DIRECT_HISTORY, &alice_id).await, []);

    let room = room_with(&mut alice, &mut bob).await;
    assert_eq!(bob.list(business::USER_ROOMS, "").await, [room.as_str()]);
    bob.send_text_in(&room, "in the room").await;
    alice.skip_to_text("in the room").await;
    bob.offline().await;
    bob.raw.close().await;

    // Bob confirms only in the west.
    alice.send_text(&bob_id, "offline").await;
    let mut bob = deployment[WEST].person_with_id(0, "bob", &bob_id).await;
    eventually("the message arrives", async || {
        texts(&oldest_first(&mut bob, DIRECT_HISTORY, &alice_id).await) == ["offline"]
    })
    .await;
    bob.raw.close().await;
    let mut bob = deployment[WEST].person_with_id(0, "bob", &bob_id).await;
    assert!(texts(&bob.offline().await).contains(&"offline"));
    bob.raw.close().await;
    eventually("the cursors arrive", async || {
        let mut bob = deployment[EAST].login(0, "bob").await;
        let has_missed = bob.has_missed_something().await;
        bob.close().await;
        !has_missed
    })
    .await;
    alice.send_text(&bob_id, "after the move").await;
    let mut bob = deployment[EAST].person_with_id(0, "bob", &bob_id).await;
    assert_eq!(texts(&bob.offline().await), ["after the move"]);
    bob.raw.close().await;

    // The message is still in flight when Bob logs in and requests his offline messages.
    deployment.delay(EAST, WEST, Duration::from_millis(200));
    alice.send_text(&bob_id, "in transit").await;
    let mut bob = deployment[WEST].person_with_id(0, "bob", &bob_id).await;
    if !texts(&bob.offline().await).contains(&"in transit") {
        bob.skip_to_text("in transit").await;
    }
    assert!(metric(&deployment[EAST], "tim_border_events_sent_total").await >= 9.0);
    assert!(metric(&deployment[WEST], "tim_border_event_delay_seconds_count").await >= 8.0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn one_trace_follows_a_message_across_data_centres() {
    const STAGES: [&str; 5] = [
        "tim.home commit",
        "tim.home append",
        "tim.border receive",
        "tim.border ship",
        "tim.frame message",
    ];
    let (collector, endpoint) = Collector::start().await;
    let mut deployment = Deployment::prepare(&[2, 1]);
    for site in [EAST, WEST] {
        deployment[site].telemetry = format!("otlp_endpoint = \"{endpoint}\"\ntrace_ratio = 1.0\n");
    }
    deployment.run_all().await;
    let mut alice = new_user(&deployment, EAST, "alice").await;
    let mut bob = new_user(&deployment, WEST, "bob").await;
    alice.befriend(&mut bob).await;
    // Only one of the two nodes is the gateway.
    for node in [0, 1] {
        alice.raw.close().await;
        alice.raw = deployment[EAST].login(node, "alice").await;
        let is_complete = |spans: &[Span], commit: &Span| {
            let parent = |span: &&Span| spans.iter().find(|parent| parent.id == span.parent);
            let path: Vec<&Span> = std::iter::successors(Some(commit), parent).collect();
            let is_delivery = |span: &Span| span.name == "tim.deliver" && span.parent == commit.parent;
            path.iter().map(|span| span.name.as_str()).eq(STAGES)
                && path[4].node.contains(&deployment[EAST].nodes[node].name)
                && path[3].attributes["tim.border.peer"] == "west"
                && spans.iter().any(is_delivery)
        };
        eventually("a complete trace", async || {
            alice.send_text(&bob.id, "traced").await;
            bob.skip_to_text("traced").await;
            let spans = collector.spans();
            spans.iter().any(|span| is_complete(&spans, span))
        })
        .await;
    }
}

#[tim_macros::scenario]
async fn wrong_clock_dates_no_message_in_the_future() {
    let mut deployment = Deployment::prepare(&[1, 1]);
    deployment[WEST].nodes[0].clock_offset = Duration::from_hours(24);
    deployment.run_all().await;
    let mut alice = new_user(&deployment, EAST, "alice").await;
    let mut bob = new_user(&deployment, WEST, "bob").await;
    alice.befriend(&mut bob).await;
    for step in [0, -86_400, 86_400] {
        deployment[WEST].nodes[0]
            .clock_step
            .store(step, std::sync::atomic::Ordering::Relaxed);
        let echo = bob.send_text(&alice.id, "text").await;
        let error_ns = echo
            .timestamp
            .unwrap()
            .abs_diff(tim_node_runtime::clock::wall_ns());
        assert!(
            Duration::from_nanos(error_ns) < Duration::from_mins(1),
            "{step}: {error_ns}"
        );
    }
}

#[tim_macros::scenario]
async fn question_is_relayed_before_its_answer_around_a_cut_link() {
    let deployment = Deployment::start(&[1, 1, 1]).await;
    let mut alice = new_user(&deployment, EAST, "alice").await;
    let mut bob = new_user(&deployment, WEST, "bob").await;
    let mut carol = new_user(&deployment, NORTH, "carol").await;
    let room = room_with(&mut alice, &mut bob).await;
    alice.performs(business::PULL_ROOM, &room, Some(&carol.id)).await;
    carol.notice(business::PULL_ROOM).await;
    deployment.cut(EAST, NORTH);
    alice.send_text_in(&room, "question").await;
    bob.skip_to_text("question").await;
    bob.send_text_in(&room, "answer").await;
    let shown = [carol.message().await, carol.message().await];
    assert_eq!(texts(&shown), ["question", "answer"]);
    // Nothing from the west depends on this one.
    carol.send_text_in(&room, "thanks").await;
    alice.skip_to_text("thanks").await;
}

async fn both_sides_of_a_cut_merge(engine: Option<Kind>) {
    let deployment = start_on(engine, Deployment::prepare(&[1, 1])).await;
    let mut alice = new_user(&deployment, EAST, "alice").await;
    let mut bob = new_user(&deployment, WEST, "bob").await;
    let mut carol = new_user(&deployment, WEST, "carol").await;
    let mut dave = new_user(&deployment, WEST, "dave").await;
    let alice_id = alice.id.clone();
    let bob_id = bob.id.clone();
    alice.befriend(&mut bob).await;
    alice.befriend(&mut dave).await;
    let room = room_with(&mut alice, &mut dave).await;

    deployment.cut(EAST, WEST);
    let from_east = alice.send_text(&bob_id, "east").await.mid;
    bob.send_text(&alice_id, "west").await;
    let secret = alice.send_text(&bob_id, "secret").await.mid;
    erase(&mut alice, &bob_id, operation::REVOKE, secret).await;
    // Alice misses an echo and sends the message again in the west.
    let mut moved = deployment[WEST].person_with_id(0, "alice", &alice_id).await;
    let mut twins = Vec::new();
    for client in [&mut alice, &mut moved] {
        client.say_with_id(&bob_id, "twice", Some(7)).await;
        twins.push(client.skip_to_text("twice").await.mid);
    }
    moved.raw.close().await;
    alice.raw.add_friend(&carol.id).await;
    carol.add_friend(&alice_id).await;
    alice.performs(business::BLOCK_ROSTER, &dave.id, None).await;
    alice.performs(business::KICK_ROOM, &room, Some(&dave.id)).await;
    dave.send_text(&alice_id, "before the block").await;
    dave.send_text_in(&room, "before the kick").await;
    alice.send_text(&bob_id, "last").await;
    let is_owed = |shown: &serde_json::Value| shown["owed"].as_u64() >= Some(4);
    deployment.until_peer_where(EAST, WEST, "owed", is_owed).await;
    assert!(metric(&deployment[EAST], "tim_border_backlog").await >= 4.0);
    assert!(metric(&deployment[EAST], "tim_border_backlog_age_seconds").await > 0.0);

    deployment.heal(EAST, WEST);
    let mut delivered = Vec::new();
    while texts(&delivered).last() != Some(&"last") {
        delivered.push(bob.message().await);
    }
    assert_eq!(texts(&delivered), ["twice", "east", "last"]);
    carol.notice(business::FRIEND).await;
    dave.notice(business::KICK_ROOM).await;
    let mut awaited = vec!["west", "before the block", "before the kick"];
    while !awaited.is_empty() {
        let text = alice.message().await.data_string;
        awaited.retain(|awaited| text.as_deref() != Some(*awaited));
    }
    deployment.in_sync().await;
    let history = oldest_first(&mut alice, DIRECT_HISTORY, &bob_id).await;
    assert_eq!(texts(&history), ["east", "west", "twice", "last"]);
    assert_eq!(history[2].mid, twins[0].min(twins[1]));
    assert_eq!(
        identities(&oldest_first(&mut bob, DIRECT_HISTORY, &alice_id).await),
        identities(&history)
    );
    alice.send_text(&carol.id, "friends").await;
    carol.skip_to_text("friends").await;
    for message in [
        TimMessage::direct(&alice_id, operation::NORMAL),
        to_room(&room, operation::NORMAL, "out"),
    ] {
        assert_eq!(dave.is_refused(Command::Message, &message).await, 4105);
    }

    let mut moved = deployment[WEST].person_with_id(0, "alice", &alice_id).await;
    revoke_across([(&mut alice, twins[1]), (&mut moved, from_east)], &bob_id).await;
}

/// Each client revokes a message by the `mid` that the other data centre has assigned.
async fn revoke_across(mut clients: [(&mut Person, Option<i64>); 2], peer: &str) {
    for (client, mid) in &mut clients {
        erase(client, peer, operation::REVOKE, *mid).await;
    }
    for (client, _) in clients {
        let is_revoked =
            async || texts(&oldest_first(client, DIRECT_HISTORY, peer).await) == ["west", "last"];
        eventually("both revokes", is_revoked).await;
    }
}

#[tim_macros::scenario]
async fn both_sides_of_a_cut_merge_on_sqlite() {
    Box::pin(both_sides_of_a_cut_merge(None)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn full_both_sides_of_a_cut_merge_on_postgresql_and_mariadb() {
    for kind in [Kind::Postgres, Kind::MariaDb] {
        Box::pin(both_sides_of_a_cut_merge(Some(kind))).await;
    }
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn retention_keeps_owed_entries_and_a_baseline_replaces_deleted_ones() {
    let mut deployment = Deployment::prepare(&[1, 1]);
    deployment[EAST].extra =
        "[storage.retention]\nentries_per_conversation_max = 2\ninterval_seconds = 1\n".to_owned();
    deployment.run_all().await;
    let mut alice = new_user(&deployment, EAST, "alice").await;
    let mut bob = new_user(&deployment, WEST, "bob").await;
    let alice_id = alice.id.clone();
    let bob_id = bob.id.clone();
    let backup = deployment.backup(WEST);
    alice.befriend(&mut bob).await;
    let room = room_with(&mut alice, &mut bob).await;
    deployment.cut(EAST, WEST);
    let all = ["1", "2", "3", "4", "5"];
    for text in all {
        alice.send_text(&bob_id, text).await;
        alice.send_text_in(&room, text).await;
    }
    for _ in 0..2 {
        let ended = async || metric(&deployment[EAST], "tim_retention_ended_seconds").await;
        let before = ended().await;
        eventually("a retention pass", async || ended().await > before).await;
    }
    deployment.heal(EAST, WEST);
    for (rtype, at_east, at_west) in [(DIRECT_HISTORY, &bob_id, &alice_id), (ROOM_HISTORY, &room, &room)] {
        eventually("all arrive", async || {
            texts(&oldest_first(&mut bob, rtype, at_west).await) == all
        })
        .await;
        eventually("retention", async || {
            texts(&oldest_first(&mut alice, rtype, at_east).await) == ["4", "5"]
        })
        .await;
    }

    // The events that made the friendship and the room no longer exist anywhere.
    deployment.restore(WEST, &backup);
    deployment.run(WEST).await;
    let mut bob = deployment[WEST].person_with_id(0, "bob", &bob_id).await;
    alice.send_text(&bob_id, "direct").await;
    bob.skip_to_text("direct").await;
    alice.send_text_in(&room, "room").await;
    bob.skip_to_text("room").await;
    assert_eq!(bob.list(business::ROSTER, "").await, [alice_id.as_str()]);
    assert_eq!(bob.list(business::USER_ROOMS, "").await, [room.as_str()]);
    bob.send_text(&alice_id, "reply").await;
    alice.skip_to_text("reply").await;
}

#[tim_macros::scenario]
async fn ban_in_a_damaged_event_arrives_through_the_sweep() {
    let deployment = Deployment::start(&[1, 1]).await;
    let mut alice = new_user(&deployment, EAST, "alice").await;
    let mut bob = new_user(&deployment, WEST, "bob").await;
    let mut carol = new_user(&deployment, WEST, "carol").await;
    let room = room_with(&mut alice, &mut bob).await;
    alice.performs(business::PULL_ROOM, &room, Some(&carol.id)).await;
    carol.notice(business::PULL_ROOM).await;
    deployment.cut(EAST, WEST);
    alice
        .performs(business::BLOCK_ROOM_MEMBER, &room, Some(&bob.id))
        .await;
    alice.send_text_in(&room, "after the ban").await;
    let file = deployment[EAST].directory.path().join("data/d0.db");
    crate::support::sqlite::query(&file, "UPDATE tim_event SET sealed = event WHERE seq = 4");
    deployment.heal(EAST, WEST);
    carol.skip_to_text("after the ban").await;
    eventually("the ban", async || {
        carol.asks(business::ROOM_USERS, &room).await;
        !carol.nodes().await.nodelist.unwrap().contains(&bob.id)
    })
    .await;
}

/// Stores `count` messages in each new conversation of the east, bypassing its nodes.
async fn store(deployment: &Deployment, conversations: &[(ConversationId, [AccountId; 2])], count: u128) {
    let topology = Topology {
        own: DataCenterNumber(1),
        peers: vec![DataCenterNumber(2)],
        is_active: true,
    };
    let databases = Databases::with_topology(&deployment[EAST], Some(topology)).await;
    for (conversation, [from, to]) in conversations {
        let (database, epoch) = databases.at(&conversation.0);
        let mut message = TimMessage::direct(to.as_str(), operation::NORMAL);
        message.data_string = Some("stored".to_owned());
        let (body, content_hash) = Envelope::seal(message, &Tid::of(from.as_str()), None, None);
        let submission = |number: u128| Submission {
            key: MessageKey(number.to_be_bytes()),
            conversation: *conversation,
            sender: from.clone(),
            peer: to.clone(),
            sender_class: DeviceClass(1),
            operation: Operation::Message,
            client_id: None,
            content_hash,
            attempt: 1,
            vouched: true,
            key_epoch: None,
            body: body.clone(),
            replicated: None,
            federated: None,
            claim: None,
        };
        let batch = ConversationBatch {
            conversation: *conversation,
            expected_version: Version(0),
            epoch,
            room_members_max: 1,
            encrypted_members_max: 1,
            last_sent_ns: std::collections::BTreeMap::new(),
            submissions: (1..=count).map(submission).map(Arc::new).collect(),
        };
        let now_ns = i64::try_from(UNIX_EPOCH.elapsed().unwrap().as_nanos()).unwrap();
        let outcome = append::commit(&database, &[batch], now_ns)
            .await
            .unwrap()
            .remove(0);
        assert!(matches!(outcome, ConversationOutcome::Done { .. }), "{outcome:?}");
    }
}

fn accounts(number: usize) -> [AccountId; 2] {
    ["from", "to"].map(|name| AccountId::new(format!("{name}{number}")).unwrap())
}

#[tim_macros::scenario]
async fn malformed_event_blocks_only_its_conversation() {
    let deployment = Deployment::start(&[1, 1]).await;
    let conversation = ConversationId([7; 16]);
    store(&deployment, &[(conversation, accounts(0))], 1).await;
    let is_reported = |shown: &serde_json::Value| {
        let text = shown.to_string();
        let names_cause = text.contains("TIM-N160") && text.contains("belongs to another conversation");
        names_cause && text.contains(&conversation.to_string()) && shown["owed"] == 1
    };
    deployment
        .until_peer_where(EAST, WEST, "blocked", is_reported)
        .await;
    let mut alice = new_user(&deployment, EAST, "alice").await;
    let mut bob = new_user(&deployment, WEST, "bob").await;
    alice.befriend(&mut bob).await;
    alice.send_text(&bob.id, "unaffected").await;
    bob.skip_to_text("unaffected").await;
    deployment
        .until_peer_where(EAST, WEST, "still blocked", is_reported)
        .await;
    assert!(metric(&deployment[EAST], "tim_border_blocked_total").await >= 1.0);
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn full_backlog_of_many_conversations_is_shipped_over_a_slow_link() {
    const CONVERSATIONS: usize = 5_000;
    const MESSAGES: u128 = 20;
    let deployment = Deployment::start(&[1, 1]).await;
    deployment.cut(EAST, WEST);
    let with_id = |pair: [AccountId; 2]| (placement::direct_conversation(&pair[0], &pair[1]), pair);
    let conversations: Vec<_> = (0..CONVERSATIONS).map(accounts).map(with_id).collect();
    store(&deployment, &conversations, MESSAGES).await;
    let is_owed = |shown: &serde_json::Value| shown["owed"] == CONVERSATIONS;
    deployment.until_peer_where(EAST, WEST, "owed", is_owed).await;
    deployment.delay(EAST, WEST, Duration::from_millis(200));
    // Each step has its own timeout.
    for left in (0..CONVERSATIONS as u64 / 500).rev().map(|step| step * 500) {
        let has_shrunk = |shown: &serde_json::Value| shown["owed"].as_u64().unwrap() <= left;
        deployment
            .until_peer_where(EAST, WEST, "catching up", has_shrunk)
            .await;
    }
    let databases = Databases::of(&deployment[WEST]).await;
    for (conversation, _) in conversations {
        let (database, epoch) = databases.at(&conversation.0);
        let states = tim_store::load::open_conversations(&database, &[(conversation, epoch)]).await;
        assert_eq!(u128::from(states.unwrap().remove(0).unwrap().head.0), MESSAGES);
    }
}

/// Moves every slot but the first to `d1`.
async fn split(cluster: &TestCluster) {
    await_control_group(cluster).await;
    let mut control = operator::connect(cluster, 0).await;
    let request = split_request("split", 1, 60_000);
    assert_eq!(repartition::start(&mut control, request).await, None);
    until_phase(&mut control, "split", RepartitionPhase::Succeeded).await;
}

async fn split_while_replicating(engine: Option<Kind>) {
    let mut deployment = Deployment::default();
    for _ in [EAST, WEST] {
        let mut cluster = TestCluster::prepare(1, &["d0", "d1"]).steady();
        cluster.extra = "[partitioning]\nlayout = [{ from = 0, database = \"d0\" }]\n".to_owned();
        deployment.adopt(cluster);
    }
    let deployment = start_on(engine, deployment).await;
    let servers = [EAST, WEST].map(|site| load::at(&deployment[site], [0]));
    let pair = Pair::between(&deployment[WEST], servers, 0, Duration::from_millis(20)).await;
    pair.more(10).await;
    tokio::join!(split(&deployment[EAST]), split(&deployment[WEST]));
    pair.more(10).await;
    pair.check_stored(&deployment[WEST], 0).await;
    deployment.in_sync().await;
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn split_while_replicating_on_sqlite() {
    Box::pin(split_while_replicating(None)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn full_split_while_replicating_on_postgresql_and_mariadb() {
    for kind in [Kind::Postgres, Kind::MariaDb] {
        Box::pin(split_while_replicating(Some(kind))).await;
    }
}
