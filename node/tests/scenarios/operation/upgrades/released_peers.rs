//! The last release as a federated peer and as a second data centre, before and after its upgrade.

use super::{Build, NEWEST, RELEASE_LEVEL, replace, spawn, until_level, until_logged, until_status};
use crate::support::administered::make_token;
use crate::support::datacenters::{Deployment, EAST, NAMES, NORTH, WEST};
use crate::support::federation::users::{
    Master, Owner, User, befriend, ciphertext, eventually, in_chat, join, join_with_standby,
};
use crate::support::federation::{ALPHA, BETA, Federation, GAMMA};
use crate::support::messenger::{request, with_peer};
use crate::support::people::{OPEN, to_room};
use crate::support::person::{
    DIRECT_HISTORY, Person, business_request, direct, nodes_query, room_change, texts,
};
use crate::support::provider::with_credential;
use crate::support::raw::{Raw, auth, post};
use crate::support::{TestCluster, http, loud_lines, replace_file};
use std::time::Duration;
use tim_core::feature::upgrade::SETTLE_MS;
use tim_federation::{Ed25519Key, KeyFile};
use tim_proto::federation::v1::HelloRequest;
use tim_proto::federation::v1::records_client::RecordsClient;
use tim_wire::extension::message::ATTACHMENT;
use tim_wire::extension::{TimRequest, event, hosting, op, standby};
use tim_wire::structs::operation::{NORMAL, REVOKE};
use tim_wire::structs::{business, node_kind};
use tim_wire::{Command, Encoding, TimMessage, TimReq, TimRoomBean};
use tokio::time::Instant;

const ALICE: Master = Master(1);
const CAROL: Master = Master(3);

fn cluster() -> TestCluster {
    TestCluster::prepare(1, &["d0"]).steady().with_attachments("")
}

async fn level(cluster: &TestCluster) -> serde_json::Value {
    cluster.status(0).await["featureLevel"]["active"].take()
}

/// Waits until the status has no causes, and checks that no warning names the peer. Ignores "unreachable",
/// which a busy machine causes.
async fn assert_quiet(cluster: &TestCluster, peer: &str) {
    until_status(cluster, 0, "without causes", |status| {
        status["causes"] == serde_json::json!([])
    })
    .await;
    let log = cluster.log(0);
    let mut lines = loud_lines(&log);
    lines.retain(|line| line.contains(peer) && !line.contains("unreachable"));
    assert!(lines.is_empty(), "{lines:#?}");
}

/// Uploads a file, and adds it to a message.
async fn attach(cluster: &TestCluster, client: &mut Raw, message: &mut TimMessage, content: &str) {
    let reservation = TimRequest {
        name: Some("file".to_owned()),
        size: Some(content.len() as i64),
        ..with_peer(op::UPLOAD, &message.to_tid.as_ref().unwrap().node)
    };
    let upload = client.call(reservation).await.attachment.unwrap();
    let port = cluster.nodes[0].client_port;
    let put = http::request(port, "PUT", &upload.path, content.as_bytes()).await;
    assert_eq!(put.unwrap().0, 201);
    let extend = message.extend.get_or_insert_default();
    extend.insert(ATTACHMENT.to_owned(), upload.id);
}

async fn download(cluster: &TestCluster, client: &mut Raw, peer: &str, mid: i64) -> String {
    let wanted = TimRequest {
        mid: Some(mid),
        ..with_peer(op::DOWNLOAD, peer)
    };
    let path = client.call(wanted).await.attachment.unwrap().path;
    let (status, content) = http::get(cluster.nodes[0].client_port, &path).await.unwrap();
    assert_eq!(status, 200);
    content
}

async fn until_files(cluster: &TestCluster, count: usize) {
    let what = format!("{count} complete files and no parts");
    eventually(&what, async || cluster.attachment_counts() == (count, 0)).await;
}

/// Registers an account unless it exists, and logs in. Returns its ID too.
async fn enter(cluster: &TestCluster, name: &str) -> (String, Raw) {
    let port = cluster.nodes[0].client_port;
    post(port, Command::Register, Encoding::Thrift, &auth(name, "secret")).await;
    let mut client = Raw::connect(port).await;
    (client.login(name, "secret").await.n.unwrap(), client)
}

async fn owner(net: &Federation, site: usize, name: &str) -> Owner {
    let (id, client) = enter(&net[site], name).await;
    client.close().await;
    Owner::log_in(net, site, (name, &id)).await
}

/// Logs in as an account's address. Each stage logs in again, because a client that does not read is
/// disconnected.
async fn open(net: &Federation, site: usize, name: &str) -> User {
    owner(net, site, name).await.open("phone").await
}

/// Sends one message each way, in a room or directly. Returns their `mid`s.
async fn exchange(one: &mut User, other: &mut User, room: Option<&String>, text: &str) -> [i64; 2] {
    let question = format!("{text} question");
    let answer = format!("{text} answer");
    let first = one.send(room.unwrap_or(&other.id), &question).await;
    other
        .message_where(|message| ciphertext(message) == question)
        .await;
    let second = other.send(room.unwrap_or(&one.id), &answer).await;
    one.message_where(|message| ciphertext(message) == answer).await;
    [first, second]
}

async fn revoke(sender: &mut User, mid: i64, mut message: TimMessage) {
    message.mid = Some(mid);
    sender.client.send_struct(Command::Message, &message).await;
    let ack = sender.client.ack(Command::RevokeMessage).await;
    assert!(ack.ok, "{ack:?}");
}

/// `one` starts a direct chat, a receipt, a revocation, a room and a file. Returns the room and the file's
/// `mid`.
async fn converse(
    (cluster, one): (&TestCluster, &mut User),
    (other_cluster, other): (&TestCluster, &mut User),
    text: &str,
) -> (String, i64) {
    let [question, answer] = exchange(one, other, None, text).await;
    let read = TimRequest {
        mid: Some(answer),
        ..in_chat(op::READ, &other.id)
    };
    one.client.call(read).await;
    let reader = Some(one.id.clone());
    other
        .client
        .event_where(|seen| seen.kind == event::READ && seen.account == reader && seen.mid == Some(answer))
        .await;
    revoke(one, question, TimMessage::direct(&other.id, REVOKE)).await;
    other
        .message_where(|message| message.od_type == REVOKE && message.mid == Some(question))
        .await;
    let history = other.history(&one.id).await;
    assert!(!history.contains(&format!("{text} question")), "{history:?}");

    let room = one.create_room().await;
    one.pull(&room, other).await;
    exchange(one, other, Some(&room), &format!("{text} room")).await;

    let mut message = one.encrypt(&other.id, "file key").await;
    attach(cluster, &mut one.client, &mut message, text).await;
    let file = one.submit(&message).await.unwrap();
    other.message_where(|message| message.mid == Some(file)).await;
    assert_eq!(
        download(other_cluster, &mut other.client, &one.id, file).await,
        text
    );
    (room, file)
}

/// A former member's revocation must not stay in the backlog.
async fn revoke_after_leaving(member: &mut User, founder: &mut User, room: &str) {
    let mid = member.send(room, "goodbye").await;
    founder.message_where(|message| message.mid == Some(mid)).await;
    let epoch = founder.epoch(room).await;
    assert!(member.business(business::LEAVE_ROOM, room, None).await.ok);
    eventually("the departure arrives", async || {
        founder.epoch(room).await != epoch
    })
    .await;
    revoke(member, mid, to_room(room, REVOKE, "")).await;
}

/// Returns whether beta admits a link with alpha's identity key alone.
async fn admits_identity_key(net: &Federation) -> bool {
    let Ok(link) = net.dial(net.seed(ALPHA), BETA).await else {
        return false;
    };
    RecordsClient::new(link)
        .hello(HelloRequest::default())
        .await
        .is_ok()
}

async fn rotate_alphas_key(net: &Federation) {
    let path = net[ALPHA].directory.path().join("federation.key");
    let file = KeyFile::parse(&std::fs::read_to_string(&path).unwrap()).unwrap();
    let rotated = file.rotate(net.scheme(), &Ed25519Key::from_seed(&[1; 32]), &[2; 32], 1);
    replace_file(&path, &rotated.unwrap());
    net.until(ALPHA, "rotated", |status| status["rootKey"].is_string())
        .await;
}

/// Adds a standby with this record version, and asks the first host to leave. Returns the account on the
/// first host.
async fn begin_move(
    net: &Federation,
    (name, master): (&str, Master),
    [from, to]: [usize; 2],
    version: u64,
) -> Owner {
    let mut new = owner(net, to, name).await;
    let join = new.join_request(master, version, &[net.id(from), net.id(to)]);
    new.client.call(join).await;
    new.until_state(Some(hosting::ACTIVE)).await;
    let mut old = owner(net, from, name).await;
    let leave = TimRequest {
        record: Some(master.record(version + 1, &[net.id(to)])),
        ..request(op::LEAVE_NETWORK)
    };
    old.client.call(leave).await;
    old
}

/// Carol has no files, so both of her moves complete.
async fn move_there_and_back(net: &Federation) {
    for (version, [from, to]) in [(2, [ALPHA, BETA]), (4, [BETA, ALPHA])] {
        let mut old = begin_move(net, ("carol", CAROL), [from, to], version).await;
        old.until_state(None).await;
        let mut carol = open(net, to, "carol").await;
        let mut bob = open(net, BETA, "bob").await;
        exchange(&mut carol, &mut bob, None, &format!("move {version}")).await;
        let history = carol.history(&bob.id).await;
        assert!(history.contains(&"rotated question".to_owned()), "{history:?}");
        assert_eq!(history, bob.history(&carol.id).await);
    }
}

/// Alpha runs the current build, and beta the release.
async fn mixed_network() -> Federation {
    let mut net = Federation::default();
    for build in [Build::Current, Build::Released] {
        let site = net.adopt(cluster());
        // The proxy would end each TLS connection with the current code.
        net.configure(site, |settings| settings.uses_proxy = false);
        spawn(&mut net[site], 0, build);
    }
    net.run_all().await;
    assert_eq!(level(&net[ALPHA]).await, NEWEST);
    assert_eq!(level(&net[BETA]).await, RELEASE_LEVEL);
    net
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the released node; run `e2e/test-all.sh upgrade`"]
async fn full_released_cluster_reaches_a_host_behind_a_relay() {
    let mut net = Federation::default();
    for build in [Build::Current, Build::Released, Build::Current] {
        let site = net.adopt(cluster());
        net.configure(site, |settings| {
            settings.uses_proxy = false;
            settings.is_behind_nat = site == GAMMA;
        });
        spawn(&mut net[site], 0, build);
    }
    let port = tim_test_support::free_port().unwrap();
    net.list_partner(ALPHA, GAMMA, &format!("relay_port = {port}"));
    net.list_partner(GAMMA, ALPHA, "use_relay = true\naddresses_max = 0");
    for site in [ALPHA, BETA, GAMMA] {
        net.run(site).await;
    }
    net.until(GAMMA, "relayed", |status| {
        status["relay"].is_string() && status["reachable"] == true
    })
    .await;
    let (_, mut bob) = join(&net, BETA, "bob", Master(2)).await;
    let (_, mut carol) = join(&net, GAMMA, "carol", CAROL).await;
    befriend(&mut bob, &mut carol).await;
    Box::pin(converse(
        (&net[BETA], &mut bob),
        (&net[GAMMA], &mut carol),
        "released",
    ))
    .await;
    let content = "x".repeat(20_000_000);
    let mut message = carol.encrypt(&bob.id, "file key").await;
    attach(&net[GAMMA], &mut carol.client, &mut message, &content).await;
    let file = carol.submit(&message).await.unwrap();
    bob.message_where(|message| message.mid == Some(file)).await;
    assert!(download(&net[BETA], &mut bob.client, &carol.id, file).await == content);
}

/// Logs in at a standby, as soon as that knows the device.
async fn open_guest(cluster: &TestCluster, credential: &str) -> User {
    let login = with_credential(credential, "phone");
    eventually("the standby accepts the credential", async || {
        cluster.try_login(0, &login).await.is_ok()
    })
    .await;
    let (client, ack) = Raw::attempt(cluster.port(0), &login).await;
    User {
        id: ack.n.unwrap(),
        invitation: String::new(),
        client,
        inbox: [].into(),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the released node; run `e2e/test-all.sh upgrade`"]
async fn full_released_partner_hosts_guests_before_and_after_its_upgrade() {
    let mut net = mixed_network().await;
    net.pair(ALPHA, BETA);
    let mut users = Vec::new();
    let mut credentials = Vec::new();
    for (site, partner, name, master) in [(ALPHA, BETA, "alice", ALICE), (BETA, ALPHA, "carol", CAROL)] {
        net.until_partner(site, partner, "active").await;
        let (mut owner, mut user) = join_with_standby(&net, (site, partner), name, master).await;
        owner.until_standby(standby::ACTIVE).await;
        let response = user.client.call(request(op::STANDBY_CREDENTIAL)).await;
        credentials.push(response.token.unwrap());
        users.push(user);
    }
    let [mut alice, mut carol] = users.try_into().unwrap();
    befriend(&mut alice, &mut carol).await;
    exchange(&mut alice, &mut carol, None, "at home").await;
    alice.client.close().await;
    carol.client.close().await;

    for stage in ["mixed", "upgraded"] {
        if stage == "upgraded" {
            replace(&mut net[BETA], 0, Build::Current).await;
        }
        let mut alice = open_guest(&net[BETA], &credentials[0]).await;
        let mut carol = open_guest(&net[ALPHA], &credentials[1]).await;
        for guest in [&mut alice, &mut carol] {
            guest.inbox = guest.client.offline().await.into();
        }
        exchange(&mut alice, &mut carol, None, stage).await;
        let history = alice.history(&carol.id).await;
        assert!(history.contains(&"at home answer".to_owned()), "{history:?}");
        alice.client.close().await;
        carol.client.close().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the released node; run `e2e/test-all.sh upgrade`"]
async fn full_released_cluster_federates_before_and_after_its_upgrade() {
    let mut net = mixed_network().await;
    let (_, mut alice) = join(&net, ALPHA, "alice", ALICE).await;
    let (_, mut bob) = join(&net, BETA, "bob", Master(2)).await;
    let (_, mut carol) = join(&net, ALPHA, "carol", CAROL).await;
    befriend(&mut alice, &mut bob).await;
    befriend(&mut bob, &mut carol).await;
    let alpha = &net[ALPHA];
    let beta = &net[BETA];
    let (room, file) = Box::pin(converse((alpha, &mut alice), (beta, &mut bob), "current")).await;
    let (bobs_room, bobs_file) = Box::pin(converse((beta, &mut bob), (alpha, &mut alice), "released")).await;
    revoke_after_leaving(&mut alice, &mut bob, &bobs_room).await;

    rotate_alphas_key(&net).await;
    exchange(&mut carol, &mut bob, None, "rotated").await;
    assert!(!admits_identity_key(&net).await);
    Box::pin(move_there_and_back(&net)).await;

    let mut leaving = begin_move(&net, ("alice", ALICE), [ALPHA, BETA], 2).await;
    leaving.until_state(None).await;
    net.nothing_owed().await;
    assert_quiet(&net[ALPHA], &net.id(BETA).to_string()).await;

    replace(&mut net[BETA], 0, Build::Current).await;
    until_level(&net[BETA], 0, NEWEST).await;
    owner(&net, ALPHA, "alice").await.until_state(None).await;
    until_files(&net[ALPHA], 0).await;
    let mut alice = open(&net, BETA, "alice").await;
    let mut bob = open(&net, BETA, "bob").await;
    let mut carol = open(&net, ALPHA, "carol").await;
    exchange(&mut carol, &mut bob, None, "upgraded").await;
    exchange(&mut alice, &mut bob, Some(&room), "upgraded room").await;
    for (mid, content) in [(file, "current"), (bobs_file, "released")] {
        assert_eq!(
            download(&net[BETA], &mut alice.client, &bob.id, mid).await,
            content
        );
    }
    assert!(!admits_identity_key(&net).await);
    net.nothing_owed().await;
}

async fn open_session(cluster: &TestCluster, name: &str) -> Person {
    let (id, mut raw) = enter(cluster, name).await;
    raw.offline().await;
    Person { id, raw }
}

/// Returns the `mid` once both have received the message.
async fn deliver(from: &mut Person, to: &mut Person, message: &TimMessage) -> i64 {
    let mid = from.echo_of(message).await.mid.unwrap();
    let is_it = |one: &TimMessage| (one.od_type, &one.data_string) == (message.od_type, &message.data_string);
    assert_eq!(to.skip_to(is_it).await.mid, Some(mid));
    mid
}

async fn ask_and_answer(one: &mut Person, other: &mut Person, text: &str) {
    let question = direct(&other.id, NORMAL, None, &format!("{text} question"));
    deliver(one, other, &question).await;
    let answer = direct(&one.id, NORMAL, None, &format!("{text} answer"));
    deliver(other, one, &answer).await;
}

async fn deliver_file(cluster: &TestCluster, from: &mut Person, to: &mut Person, content: &str) -> i64 {
    let mut message = direct(&to.id, NORMAL, None, content);
    attach(cluster, from, &mut message, content).await;
    deliver(from, to, &message).await
}

/// Creates a room with a friend, appoints the friend and changes one field of the profile.
async fn share_room(founder: &mut Person, friend: &mut Person, topic: &str) {
    let creation = TimReq {
        req_int: Some(OPEN),
        ..business_request(business::NEW_ROOM, topic, None)
    };
    founder.send_struct(Command::Business, &creation).await;
    let room = loop {
        let ack = founder.ack(Command::Business).await;
        if ack.t == Some(business::NEW_ROOM.into()) {
            break ack.n.unwrap();
        }
    };
    let addition = business_request(business::PULL_ROOM, &room, Some(&friend.id));
    founder.send_struct(Command::Business, &addition).await;
    friend.notice(business::PULL_ROOM).await;
    let changed = TimRoomBean {
        label: Some("label".to_owned()),
        managers: Some(vec![friend.id.clone()]),
        ..TimRoomBean::default()
    };
    founder
        .accepted(Command::Nodes, &room_change(&room, changed))
        .await;
    deliver(founder, friend, &to_room(&room, NORMAL, topic)).await;
    let query = nodes_query(node_kind::ROOM_INFO, &[&room]);
    eventually("the friend sees the whole room", async || {
        let seen = friend.query(&query).await.roommap.unwrap().remove(&room).unwrap();
        (seen.topic.as_deref(), seen.label.as_deref()) == (Some(topic), Some("label"))
            && seen.managers.unwrap_or_default().contains(&friend.id)
    })
    .await;
}

async fn until_login(cluster: &TestCluster, name: &str, password: &str) {
    eventually(&format!("{name} logs in with {password}"), async || {
        let mut client = Raw::connect(cluster.nodes[0].client_port).await;
        client.send_struct(Command::Auth, &auth(name, password)).await;
        client.login_answer().await.ok
    })
    .await;
}

/// Each data centre creates an account, and the other one resets its password.
async fn share_accounts(sites: &Deployment, token: &str) {
    let bearer = format!("Bearer {token}");
    for (name, here, there) in [("carol", EAST, WEST), ("dave", WEST, EAST)] {
        let path = format!(
            "/api/v1/accounts/{}/password",
            sites[here].register(0, name).await
        );
        until_login(&sites[there], name, "secret").await;
        let port = sites[there].nodes[0].admin_port;
        let headers = [("Authorization", bearer.as_str())];
        let reset = http::request_with(port, ("PUT", &path), &headers, br#"{"password": "reset"}"#).await;
        assert_eq!(reset.unwrap().0 / 100, 2);
        until_login(&sites[here], name, "reset").await;
    }
}

/// Returns two data centres on the release, and their admin token.
async fn released_deployment(build: Build) -> (Deployment, String) {
    let mut sites = Deployment::default();
    let (token, lines) = make_token("admin", "admin");
    for _ in [EAST, WEST] {
        let mut site = cluster();
        let file = site.directory.path().join("administrators.toml");
        std::fs::write(&file, &lines).unwrap();
        site.extra = format!("[admin]\ntokens_file = {file:?}\n");
        sites.adopt(site);
    }
    for site in [EAST, WEST] {
        spawn(&mut sites[site], 0, build);
    }
    sites.run_all().await;
    (sites, token)
}

async fn open_both(sites: &Deployment) -> (Person, Person) {
    (
        open_session(&sites[EAST], "alice").await,
        open_session(&sites[WEST], "bob").await,
    )
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the released node; run `e2e/test-all.sh upgrade`"]
async fn full_released_registrar_decides_until_it_is_upgraded() {
    let (mut sites, _) = released_deployment(Build::Released).await;
    sites.adopt(cluster());
    spawn(&mut sites[NORTH], 0, Build::Released);
    sites.run_all().await;
    for site in [WEST, NORTH] {
        replace(&mut sites[site], 0, Build::Current).await;
    }
    sites.in_sync().await;
    let register = async |cluster: &TestCluster, name: &str| {
        let ack = post(
            cluster.port(0),
            Command::Register,
            Encoding::Json,
            &auth(name, "other"),
        )
        .await;
        ack.error.and_then(|error| error.code)
    };
    assert_eq!(register(&sites[WEST], "alice").await, None);
    sites.isolate(EAST);
    sites[EAST].register(0, "bob").await;
    assert_eq!(register(&sites[WEST], "bob").await, Some(5104));

    replace(&mut sites[EAST], 0, Build::Current).await;
    sites.reconnect(EAST);
    until_level(&sites[EAST], 0, NEWEST).await;
    sites.enable_majority_registration();
    sites.until_voters(3).await;
    sites.kill(EAST);
    assert_eq!(register(&sites[WEST], "bob").await, Some(4101));
    assert_eq!(register(&sites[NORTH], "carol").await, None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the released node; run `e2e/test-all.sh upgrade`"]
async fn full_released_data_center_replicates_before_and_after_its_upgrade() {
    let (mut sites, token) = released_deployment(Build::Released).await;
    let (mut alice, mut bob) = open_both(&sites).await;
    alice.add_friend(&bob.id).await;
    bob.notice(business::ADD_ROSTER).await;
    bob.add_friend(&alice.id).await;
    alice.notice(business::FRIEND).await;
    let early = deliver_file(&sites[EAST], &mut alice, &mut bob, "released").await;

    // With a resync, west becomes ready only after a whole sweep against the release.
    sites[WEST].terminate(0).await;
    sites.raise_resync(WEST);
    spawn(&mut sites[WEST], 0, Build::Current);
    sites.run_all().await;
    until_logged(&sites[WEST], "the sweep is clean").await;
    let raise_would_end = Instant::now() + Duration::from_millis(SETTLE_MS * 3 / 2);
    let (mut alice, mut bob) = open_both(&sites).await;
    let mixed = deliver_file(&sites[WEST], &mut bob, &mut alice, "current").await;
    assert_eq!(
        download(&sites[WEST], &mut bob, &alice.id, early).await,
        "released"
    );
    assert_eq!(
        download(&sites[EAST], &mut alice, &bob.id, mixed).await,
        "current"
    );
    Box::pin(share_room(&mut alice, &mut bob, "east")).await;
    Box::pin(share_room(&mut bob, &mut alice, "west")).await;
    Box::pin(share_accounts(&sites, &token)).await;
    for round in 0.. {
        ask_and_answer(&mut alice, &mut bob, &format!("mixed {round}")).await;
        if Instant::now() > raise_would_end {
            break;
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    sites.in_sync().await;
    assert_quiet(&sites[WEST], NAMES[EAST]).await;
    for site in [EAST, WEST] {
        assert_eq!(level(&sites[site]).await, RELEASE_LEVEL);
        until_files(&sites[site], 2).await;
    }

    replace(&mut sites[EAST], 0, Build::Current).await;
    for site in [EAST, WEST] {
        until_level(&sites[site], 0, NEWEST).await;
        until_files(&sites[site], 2).await;
    }
    let (mut alice, mut bob) = open_both(&sites).await;
    ask_and_answer(&mut alice, &mut bob, "upgraded").await;
    sites.kill(EAST);
    assert_eq!(
        download(&sites[WEST], &mut bob, &alice.id, early).await,
        "released"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the released node; run `e2e/test-all.sh upgrade`"]
async fn full_data_center_below_the_floor_gets_its_backlog_after_its_upgrade() {
    let (mut sites, _) = released_deployment(Build::ReleasedBelowFloor).await;
    let (mut alice, mut bob) = open_both(&sites).await;
    alice.add_friend(&bob.id).await;
    bob.notice(business::ADD_ROSTER).await;
    bob.add_friend(&alice.id).await;
    alice.notice(business::FRIEND).await;
    sites.in_sync().await;

    replace(&mut sites[WEST], 0, Build::Current).await;
    until_status(&sites[WEST], 0, "refusing the link", |status| {
        status.to_string().contains("is below feature level 7")
    })
    .await;
    let mut bob = open_session(&sites[WEST], "bob").await;
    alice.says(&bob.id, "from east").await;
    bob.says(&alice.id, "from west").await;
    tokio::time::sleep(Duration::from_secs(5)).await;
    let history = async |reader: &mut Person, peer: &str| {
        let mut found = texts(reader.newest(DIRECT_HISTORY, peer, 10).await);
        found.retain(|text| text.starts_with("from "));
        found
    };
    assert_eq!(history(&mut alice, &bob.id).await, ["from east"]);
    assert_eq!(history(&mut bob, &alice.id).await, ["from west"]);

    replace(&mut sites[EAST], 0, Build::Current).await;
    sites.in_sync().await;
    let (mut alice, mut bob) = open_both(&sites).await;
    assert_eq!(history(&mut alice, &bob.id).await, ["from west", "from east"]);
    assert_eq!(history(&mut bob, &alice.id).await, ["from west", "from east"]);
}
