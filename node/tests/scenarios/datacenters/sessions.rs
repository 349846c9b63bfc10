//! Presence, transient messages and routing across data centres.

use crate::support::administered::make_token;
use crate::support::datacenters::{Deployment, EAST, NAMES, NORTH, WEST};
use crate::support::person::Person;
use crate::support::raw::Raw;
use crate::support::receiver::Receiver;
use crate::support::{TestCluster, WAIT_TIMEOUT, Wait, http};
use serde_json::{Value, json};
use std::time::Duration;
use tim_wire::structs::operation;
use tim_wire::{Command, TimMessage, TimPresence};

const POLL: Duration = Duration::from_millis(20);
/// Longer than an account may be absent before it is reported offline.
const ABSENCE: Duration = Duration::from_secs(6);
/// How long a duplicate is awaited.
const DUPLICATE_WAIT: Duration = Duration::from_secs(1);

/// A deployment with an admin token, and a webhook endpoint per data centre.
struct Sites {
    deployment: Deployment,
    token: String,
    webhooks: Vec<Receiver>,
}

impl Sites {
    async fn start(mut deployment: Deployment, count: usize) -> Self {
        let (token, lines) = make_token("admin", "admin");
        let mut webhooks = Vec::new();
        for site in 0..count {
            let receiver = Receiver::start().await;
            let directory = deployment[site].directory.path();
            let [tokens, secret] = ["tokens.toml", "webhook.secret"].map(|name| directory.join(name));
            std::fs::write(&tokens, &lines).unwrap();
            std::fs::write(&secret, "only the two of us know").unwrap();
            deployment[site].extra = format!(
                "[admin]\ntokens_file = {tokens:?}\n\
                 [webhooks]\nurl = \"http://127.0.0.1:{}/hook\"\nsecret_file = {secret:?}\n",
                receiver.port
            );
            webhooks.push(receiver);
        }
        deployment.run_all().await;
        Self {
            deployment,
            token,
            webhooks,
        }
    }

    async fn sessions(&self, (site, node): (usize, usize), method: &str, account: &str) -> Value {
        let path = format!("/accounts/{account}/sessions");
        let call = self.deployment[site].admin_call(node, &self.token, (method, &path), Value::Null);
        call.await.1
    }

    /// Waits until a node lists sessions of the account in exactly these data centres.
    async fn await_sessions(&self, at: (usize, usize), account: &str, sites: &[usize]) {
        let mut wanted: Vec<&str> = sites.iter().map(|site| NAMES[*site]).collect();
        wanted.sort_unstable();
        let mut wait = Wait::start();
        loop {
            let body = self.sessions(at, "GET", account).await;
            let sessions = body["sessions"].as_array().into_iter().flatten();
            let mut found: Vec<&str> = sessions
                .map(|session| session["dataCenter"].as_str().unwrap_or(NAMES[at.0]))
                .collect();
            found.sort_unstable();
            if found == wanted {
                return;
            }
            assert!(wait.progresses(|| &found), "{at:?}: {body}, not {wanted:?}");
            tokio::time::sleep(POLL).await;
        }
    }

    /// Registers and logs in, and waits until every data centre knows the session.
    async fn online(&self, (site, node): (usize, usize), name: &str) -> Person {
        let mut person = self.deployment[site].person(node, name).await;
        person.offline().await;
        for other in 0..self.webhooks.len() {
            self.await_sessions((other, 0), &person.id, &[site]).await;
        }
        person
    }

    fn presence_events(&self, site: usize, account: &str) -> Vec<Value> {
        let mut events = self.webhooks[site].events();
        events.retain(|event| event["account"] == account);
        let types = events.into_iter().map(|mut event| event["type"].take());
        types
            .filter(|it| *it == "account.online" || *it == "account.offline")
            .collect()
    }

    /// Waits until one node of a data centre reports one imported session, and returns it.
    async fn gateway(&self, site: usize) -> usize {
        let is_one = |line: &str| line.starts_with("tim_border_session_count{") && line.ends_with(" 1");
        let found = async {
            loop {
                for (index, node) in self.deployment[site].nodes.iter().enumerate() {
                    if http::get(node.admin_port, "/metrics")
                        .await
                        .unwrap()
                        .1
                        .lines()
                        .any(is_one)
                    {
                        return index;
                    }
                }
                tokio::time::sleep(POLL).await;
            }
        };
        tokio::time::timeout(WAIT_TIMEOUT, found).await.unwrap()
    }
}

/// The sender and the offline flag of the next presence.
async fn presence(client: &mut Raw) -> (String, bool) {
    let presence = client.presence().await;
    (presence.from_tid.unwrap().node, presence.offline == Some(true))
}

async fn exchange_transient_frames(from: &mut Person, to: &mut Person) {
    let online = TimPresence::default();
    from.raw.send_struct(Command::BroadcastPresence, &online).await;
    assert_eq!(presence(&mut to.raw).await, (from.id.clone(), false));
    for number in 0..20 {
        let mut message = TimMessage::direct(to.id.as_str(), operation::STREAM);
        message.data_string = Some(number.to_string());
        from.raw.send_struct(Command::Message, &message).await;
    }
    for number in 0..20 {
        let (message, sync_id) = to.raw.unconfirmed_message().await;
        assert_eq!((message.data_string, sync_id), (Some(number.to_string()), None));
    }
    // Larger than gRPC's default message limit.
    let data = vec![7; 5 << 20];
    from.raw.send_big(Command::BigBinary, &to.id, &data).await;
    assert!(to.raw.big(Command::BigBinary).await == (from.id.clone(), data));
    // The frames share one queue, so a duplicate would have arrived by now.
    for command in [Command::Presence, Command::Message] {
        assert!(to.raw.silent(command, POLL).await, "{command:?}");
    }
}

async fn route(cluster: &TestCluster, query: &str) -> Vec<Value> {
    let path = format!("/route{query}");
    let origin = [("Origin", "https://page.example")];
    let response = http::exchange(cluster.port(0), "GET", &path, &origin)
        .await
        .unwrap();
    assert_eq!(response.code, 200);
    assert_eq!(response.headers["access-control-allow-origin"], "*");
    let body: Value = serde_json::from_slice(&response.body).unwrap();
    body["dataCenters"].as_array().unwrap().clone()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn transient_frames_cross_and_an_account_is_offline_only_without_any_session() {
    let mut deployment = Deployment::prepare(&[2]);
    deployment.adopt(TestCluster::prepare(2, &["d0"]).steady().on_redis());
    let sites = Sites::start(deployment, 2).await;
    let mut alice = sites.online((EAST, 0), "alice").await;
    let mut bob = sites.online((WEST, 1), "bob").await;
    alice.befriend(&mut bob).await;
    exchange_transient_frames(&mut alice, &mut bob).await;
    exchange_transient_frames(&mut bob, &mut alice).await;

    // The limit of one session applies in each data centre.
    let mut second = sites.deployment[WEST].login(0, "alice").await;
    for site in [EAST, WEST] {
        sites.await_sessions((site, 1), &alice.id, &[EAST, WEST]).await;
    }
    bob.raw
        .send_struct(Command::BroadcastPresence, &TimPresence::default())
        .await;
    for device in [&mut alice.raw, &mut second] {
        assert_eq!(presence(device).await, (bob.id.clone(), false));
    }
    second.close().await;
    assert!(
        bob.raw.silent(Command::Presence, ABSENCE).await,
        "she is online in east"
    );

    sites.sessions((WEST, 0), "DELETE", &alice.id).await;
    assert_eq!(alice.raw.closed().await, Some(1008));
    assert_eq!(presence(&mut bob.raw).await, (alice.id.clone(), true));
    assert!(bob.raw.silent(Command::Presence, DUPLICATE_WAIT).await);
    for site in [EAST, WEST] {
        let is_reported = |_: &Receiver| sites.presence_events(site, &alice.id).len() >= 2;
        sites.webhooks[site].until("the logout", is_reported).await;
        assert_eq!(
            sites.presence_events(site, &alice.id),
            ["account.online", "account.offline"]
        );
    }
    assert_eq!(sites.presence_events(WEST, &bob.id), ["account.online"]);
    assert_eq!(sites.presence_events(EAST, &bob.id), [""; 0]);
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn killed_data_center_is_routed_last_and_its_users_go_offline_once() {
    let mut sites = Sites::start(Deployment::prepare(&[1, 1, 1]), 3).await;
    let mut alice = sites.online((EAST, 0), "alice").await;
    let mut bob = sites.online((WEST, 0), "bob").await;
    let mut carol = sites.online((NORTH, 0), "carol").await;
    alice.befriend(&mut bob).await;
    alice.befriend(&mut carol).await;
    let query = format!("?account={}", alice.id);
    let mut expected = route(&sites.deployment[EAST], &query).await;
    assert_eq!(route(&sites.deployment[WEST], &query).await, expected);
    for query in ["?account=unknown", ""] {
        let listed = route(&sites.deployment[NORTH], query).await;
        assert!(listed.len() == 3 && listed.iter().all(|entry| expected.contains(entry)));
    }

    sites.deployment.kill(EAST);
    sites.deployment.until_peer(WEST, EAST, "Unreachable").await;
    expected.retain(|entry| entry["name"] != "east");
    expected.push(json!({"name": "east", "url": sites.deployment[EAST].client_url(0), "reachable": false}));
    assert_eq!(route(&sites.deployment[WEST], &query).await, expected);
    for friend in [&mut bob, &mut carol] {
        assert_eq!(presence(&mut friend.raw).await, (alice.id.clone(), true));
    }
    for (site, friend) in [(WEST, &mut bob), (NORTH, &mut carol)] {
        assert!(friend.raw.silent(Command::Presence, DUPLICATE_WAIT).await);
        assert_eq!(sites.presence_events(site, &alice.id), [""; 0]);
    }
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn offline_notice_is_withdrawn_after_a_cut_unless_the_friend_has_left() {
    let sites = Sites::start(Deployment::prepare(&[1, 1]), 2).await;
    let mut alice = sites.online((EAST, 0), "alice").await;
    let mut bob = sites.online((WEST, 0), "bob").await;
    alice.befriend(&mut bob).await;
    for during in ["stays", "reconnects", "leaves"] {
        sites.deployment.cut(EAST, WEST);
        let (of_bob, _) = tokio::join!(presence(&mut alice.raw), presence(&mut bob.raw));
        assert_eq!(of_bob, (bob.id.clone(), true));
        if during != "stays" {
            bob.raw.close().await;
            if during == "leaves" {
                sites.deployment.heal(EAST, WEST);
                return assert!(alice.raw.silent(Command::Presence, 3 * ABSENCE).await);
            }
            bob.raw = sites.deployment[WEST].login(0, "bob").await;
        }
        sites.deployment.heal(EAST, WEST);
        let online = tokio::join!(presence(&mut alice.raw), presence(&mut bob.raw));
        assert_eq!(
            online,
            ((bob.id.clone(), false), (alice.id.clone(), false)),
            "{during}"
        );
        let silent = tokio::join!(
            alice.raw.silent(Command::Presence, ABSENCE),
            bob.raw.silent(Command::Presence, ABSENCE),
        );
        assert_eq!(silent, (true, true), "{during}");
    }
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn foreign_sessions_stay_online_when_the_gateway_stops() {
    let mut sites = Sites::start(Deployment::prepare(&[1, 2]), 2).await;
    let mut alice = sites.online((EAST, 0), "alice").await;
    let gateway = sites.gateway(WEST).await;
    let survivor = (WEST, 1 - gateway);
    let mut bob = sites.online(survivor, "bob").await;
    alice.befriend(&mut bob).await;
    sites.deployment[WEST].terminate(gateway).await;
    let (bob_heard_nothing, alice_heard_nothing) = tokio::join!(
        bob.raw.silent(Command::Presence, ABSENCE),
        alice.raw.silent(Command::Presence, ABSENCE),
    );
    assert!(bob_heard_nothing && alice_heard_nothing);
    sites.await_sessions(survivor, &alice.id, &[EAST]).await;
    sites.deployment.until_peer(EAST, WEST, "InSync").await;
    exchange_transient_frames(&mut alice, &mut bob).await;
    exchange_transient_frames(&mut bob, &mut alice).await;
}

#[tim_macros::scenario]
async fn route_is_empty_without_data_centers() {
    let cluster = TestCluster::start(1, &["d0"]).await;
    assert_eq!(route(&cluster, "?account=alice").await, [""; 0]);
}
