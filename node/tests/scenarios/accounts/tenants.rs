//! Tenants: the boundary for tim's clients, turning it on over existing relations, and the domain across data
//! centres. The reference model covers every operation and route.

#![allow(
    clippy::unwrap_used,
    clippy::panic,
    clippy::too_many_lines,
    reason = "tests stop at the first failure, and a scenario reads best in one piece"
)]

use crate::support::administered::Administered;
use crate::support::datacenters::{Deployment, EAST, WEST};
use crate::support::person::{befriend, business_request, by_token, direct, history, nodes_query};
use crate::support::raw::{self, Raw};
use crate::support::{TestCluster, eventually, http};
use serde_json::{Value, json};
use std::time::Duration;
use tim_config::Role;
use tim_wire::structs::{business, node_kind, operation, virtual_room};
use tim_wire::{Command, Encoding, IdScheme, TimAuth, TimReq, Token};

const TENANTS: &str = "[tenants]\nenabled = true\n";
const TURNED_OFF: &str = "[tenants]\nenabled = false\n";
/// An Argon2 hash of `secret`.
const HASH: &str = "$argon2id$v=19$m=64,t=2,p=1$c2FsdHNhbHRzYWx0c2FsdA$eUWKzbZCIi4VmYKY1KZwqw";
const OPEN: i64 = 2;

fn auth(name: &str, domain: &str) -> TimAuth {
    TimAuth {
        domain: Some(domain.to_owned()),
        ..raw::auth(name, "secret")
    }
}

async fn register(cluster: &TestCluster, name: &str, domain: &str) -> String {
    let ack = raw::post(
        cluster.port(0),
        Command::Register,
        Encoding::Thrift,
        &auth(name, domain),
    )
    .await;
    ack.n.unwrap()
}

async fn log_in(cluster: &TestCluster, name: &str, domain: &str) -> Raw {
    Raw::logged_in(cluster.port(0), &auth(name, domain)).await
}

/// Logs in with a login token that has no domain, and claims one.
async fn claiming(it: &Administered, account: &str, domain: &str) -> Raw {
    let (_, made) = it
        .api("POST", &format!("/accounts/{account}/tokens"), Value::Null)
        .await;
    let auth = TimAuth {
        domain: Some(domain.to_owned()),
        ..by_token(Token::Text(made["token"].as_str().unwrap().to_owned()))
    };
    Raw::logged_in(it.cluster.port(0), &auth).await
}

fn with_text(rtype: i32, node: &str) -> TimReq {
    TimReq {
        req_str: Some(String::new()),
        ..business_request(rtype, node, None)
    }
}

async fn message_error(client: &mut Raw, to: &str) -> i32 {
    client
        .is_refused(Command::Message, &direct(to, operation::NORMAL, None, "hello"))
        .await
}

/// Returns the kind and both tenants of each crossing, sorted. The cluster has one page of accounts.
async fn crossings(it: &Administered) -> Vec<String> {
    let (status, page) = it.get(0, "/tenants/crossings").await;
    assert_eq!((status, &page["next"]), (200, &Value::Null), "{page}");
    let mut found = Vec::new();
    for one in page["crossings"].as_array().unwrap() {
        let mut tenants = ["tenant", "otherTenant"].map(|key| one[key].as_str().unwrap());
        tenants.sort_unstable();
        found.push(format!("{} {}", one["kind"].as_str().unwrap(), tenants.join("/")));
    }
    found.sort_unstable();
    found
}

async fn restart_with(it: &mut Administered, extra: String) {
    it.cluster.extra = extra;
    it.cluster.write_configs();
    it.cluster.restart(0).await;
}

fn sorted<const N: usize>(ids: [&str; N]) -> Vec<String> {
    let mut ids = ids.map(str::to_owned).to_vec();
    ids.sort_unstable();
    ids
}

#[tim_macros::scenario]
async fn domains_separate_users_and_a_token_stays_in_its_tenant() {
    let backend = tim_node_admin::new_token("backend", Role::Admin).of_tenant(Some("shop"));
    let entry = backend.lines.replace("[[tokens]]", "[[admin.tokens]]");
    let it = Administered::start(1, &format!("tim_2_0_api = true\n{entry}{TENANTS}")).await;
    let y = register(&it.cluster, "y", "bank").await;
    let create = async |body: Value| it.call(0, &backend.token, ("POST", "/accounts"), body).await;
    let (_, created) = create(json!({"name": "x", "password": "secret"})).await;
    let x = created["account"].as_str().unwrap();
    assert_eq!(x, IdScheme::default().account_id("x", "shop"));
    let (status, _) = create(json!({"name": "x", "password": "secret", "domain": "bank"})).await;
    assert_eq!(status, 403);
    let headers = [("username", "backend"), ("password", backend.token.as_str())];
    let port = it.cluster.nodes[0].admin_port;
    let asked = http::request_with(port, ("POST", "/timOnline"), &headers, b"").await;
    assert_eq!(asked.unwrap().0, 401);

    let mut bank = log_in(&it.cluster, "y", "bank").await;
    let room = bank.new_room(OPEN, &[]).await;
    bank.send_text_in(&room, "rates").await;
    let new_stream = business_request(virtual_room::CREATE, "", None);
    let stream = bank.accepted(Command::VirtualRoom, &new_stream).await.n.unwrap();
    let subscribe = business_request(virtual_room::SUBSCRIBE, &stream, None);
    bank.accepted(Command::VirtualRoom, &subscribe).await;

    let mut shop = claiming(&it, x, "bank").await;
    assert_eq!(message_error(&mut shop, &y).await, 4105);
    let request = with_text(business::ADD_ROSTER, &y);
    assert_eq!(shop.is_refused(Command::Business, &request).await, 4106);
    let profiles = shop.query(&nodes_query(node_kind::USER_INFO, &[x, &y])).await;
    assert_eq!(Vec::from_iter(profiles.usermap.unwrap().into_keys()), [x]);
    shop.is_refused(Command::VirtualRoom, &subscribe).await;
    shop.is_refused(Command::Business, &with_text(business::ADD_ROOM, &room))
        .await;
    shop.is_refused(Command::PullMessages, &history(2, &room, 0, 10))
        .await;
    assert_eq!(bank.list(business::ROOM_USERS, &room).await, [y.as_str()]);
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn existing_crossings_are_reported_suspended_and_restored() {
    let mut it = Administered::start(1, "").await;
    let off = it.cluster.extra.clone();
    let x = register(&it.cluster, "x", "shop").await;
    let y = register(&it.cluster, "y", "bank").await;
    let w = register(&it.cluster, "w", "bank").await;
    let z = register(&it.cluster, "z", "bank").await;
    let forger = register(&it.cluster, "forger", "").await;
    // Like an account of an older version, it has no recorded domain.
    let dormant = IdScheme::default().account_id("dormant", "shop");
    let line = json!({"account": dormant, "passwordHash": HASH});
    assert_eq!(it.api("POST", "/accounts/import", line).await.0, 200);

    let mut shop = log_in(&it.cluster, "x", "shop").await;
    let mut bank = log_in(&it.cluster, "y", "bank").await;
    let mut friend = claiming(&it, &dormant, "shop").await;
    befriend((&mut shop, &x), (&mut friend, &dormant)).await;
    befriend((&mut shop, &x), (&mut bank, &y)).await;
    let room = bank.new_room(OPEN, &[&x, &w]).await;
    let inherited = log_in(&it.cluster, "z", "bank")
        .await
        .new_room(OPEN, &[&x, &w])
        .await;
    let mut colleague = log_in(&it.cluster, "w", "bank").await;
    let mut forging = claiming(&it, &forger, "bank").await;
    forging.add_friend(&w).await;
    colleague
        .skip_to(|notice| notice.bn_type == Some(business::ADD_ROSTER))
        .await;
    let real = ["friendship bank/shop", "member bank/shop", "member bank/shop"];
    let all = [&["friendship /shop"][..], &real[..], &["request /bank"][..]].concat();
    assert_eq!(crossings(&it).await, all);

    let (_, dry_run) = it
        .api("POST", "/tenants/inferences?dryRun=true", Value::Null)
        .await;
    let inferred = dry_run["accounts"].as_array().unwrap();
    assert!(inferred.contains(&json!({"account": dormant, "domains": ["shop"], "recorded": false})));
    assert_eq!(crossings(&it).await, all);
    it.api("POST", "/tenants/inferences", Value::Null).await;
    assert_eq!(crossings(&it).await, real);
    // A proven domain replaces the inferred one for good.
    log_in(&it.cluster, "forger", "").await.close().await;
    let (_, again) = it.api("POST", "/tenants/inferences", Value::Null).await;
    assert_eq!(again["accounts"], json!([]));
    assert_eq!(crossings(&it).await, all[1..]);
    drop((shop, bank, friend, colleague, forging));

    restart_with(&mut it, format!("{off}{TENANTS}")).await;
    it.cluster.advance(Duration::from_secs(30)).await;
    eventually("the node reports the crossings", async || {
        it.cluster
            .log(0)
            .contains("TIM-N202 relations between tenants: 4")
    })
    .await;
    it.cluster
        .until_text(0, "/metrics", "tim_tenant_crossings 4")
        .await;
    let mut shop = log_in(&it.cluster, "x", "shop").await;
    let mut bank = log_in(&it.cluster, "y", "bank").await;
    let mut colleague = log_in(&it.cluster, "w", "bank").await;
    shop.offline().await;
    bank.offline().await;
    colleague.offline().await;
    assert_eq!(shop.list(business::ROSTER, "").await, [dormant.as_str()]);
    assert!(shop.list(business::USER_ROOMS, "").await.is_empty());
    assert_eq!(bank.list(business::ROOM_USERS, &room).await, sorted([&y, &w]));
    assert_eq!(message_error(&mut shop, &y).await, 4105);
    bank.send_text_in(&room, "rates").await;
    colleague.skip_to_text("rates").await;
    shop.close().await;
    let mut shop = log_in(&it.cluster, "x", "shop").await;
    assert!(!shop.offline_texts().await.contains(&"rates".to_owned()));
    bank.send_text_in(&room, "more rates").await;
    colleague.skip_to_text("more rates").await;
    let (_, roster) = it.get(0, &format!("/accounts/{x}/roster")).await;
    assert_eq!(roster["accounts"], json!(sorted([&y, &dormant])));
    let (status, problem) = it
        .api("PUT", &format!("/accounts/{x}/roster/{w}"), Value::Null)
        .await;
    assert_eq!((status, problem["code"].as_str()), (409, Some("TIM-P182")));

    // The foreign member joined first, and is no successor. An administrator removes it without its notice.
    it.api("DELETE", &format!("/accounts/{z}"), Value::Null).await;
    let path = format!("/rooms/{inherited}");
    eventually("the room stays in its tenant", async || {
        it.get(0, &path).await.1["founder"] == w.as_str()
    })
    .await;
    assert_eq!(
        it.api("DELETE", &format!("{path}/members/{x}"), Value::Null)
            .await
            .0,
        204
    );
    assert!(shop.silent(Command::Message, Duration::from_secs(1)).await);
    drop((shop, bank, colleague));

    restart_with(&mut it, format!("{off}{TURNED_OFF}")).await;
    let mut shop = log_in(&it.cluster, "x", "shop").await;
    assert!(shop.offline_texts().await.contains(&"rates".to_owned()));
    assert_eq!(shop.list(business::ROSTER, "").await, sorted([&y, &dormant]));
    assert_eq!(shop.list(business::USER_ROOMS, "").await, [room.as_str()]);
}

#[tim_macros::scenario]
async fn domain_reaches_the_other_data_center() {
    let mut all = Deployment::prepare(&[1, 1]);
    for site in [EAST, WEST] {
        TENANTS.clone_into(&mut all[site].extra);
    }
    all.run_all().await;
    // One is created through the registrar, and the others at it.
    let x = register(&all[WEST], "x", "shop").await;
    let friend = register(&all[EAST], "friend", "shop").await;
    let y = register(&all[EAST], "y", "bank").await;
    let mut west = log_in(&all[WEST], "x", "shop").await;
    let mut east = log_in(&all[EAST], "friend", "shop").await;
    befriend((&mut west, &x), (&mut east, &friend)).await;
    let request = with_text(business::ADD_ROSTER, &y);
    assert_eq!(west.is_refused(Command::Business, &request).await, 4106);
}

#[tim_macros::scenario]
async fn connected_member_gets_the_messages_of_a_room_that_resumes() {
    let mut it = Administered::start(1, "").await;
    let x = register(&it.cluster, "x", "shop").await;
    let dormant = IdScheme::default().account_id("dormant", "shop");
    let line = json!({"account": dormant, "passwordHash": HASH});
    assert_eq!(it.api("POST", "/accounts/import", line).await.0, 200);
    let mut founder = claiming(&it, &dormant, "shop").await;
    let room = founder.new_room(OPEN, &[&x]).await;
    founder.send_text_in(&room, "held").await;
    drop(founder);

    let on = format!("{}{TENANTS}", it.cluster.extra);
    restart_with(&mut it, on).await;
    let mut member = log_in(&it.cluster, "x", "shop").await;
    assert!(!member.offline_texts().await.contains(&"held".to_owned()));
    it.cluster.advance(Duration::from_secs(12)).await;
    // This login proves the founder's domain.
    let _founder = log_in(&it.cluster, "dormant", "shop").await;
    member.skip_to_text("held").await;
}

#[tim_macros::scenario]
async fn lost_push_is_repaired_although_another_session_has_moved_the_cursor() {
    let mut cluster = TestCluster::prepare(2, &["d0"]);
    cluster.extra = format!("{TENANTS}[sessions]\nper_account_max = 2\nper_device_class_max = 2\n");
    cluster.run_all().await;
    let (_, bob) = cluster.friends("alice", "bob").await;
    let mut alice = cluster.login(0, "alice").await;
    let mut sessions = [cluster.login(0, "bob").await, cluster.login(1, "bob").await];
    for session in sessions.iter_mut().chain([&mut alice]) {
        session.offline().await;
    }
    cluster.cut(0, 1);
    cluster.advance(Duration::from_secs(10)).await;
    alice.send_text(&bob, "hello").await;
    for session in &mut sessions {
        session.skip_to_text("hello").await;
    }
}

#[tim_macros::scenario]
async fn boundary_opens_only_explicitly_through_reloads_restarts_and_restores() {
    // As after an upgrade, the data is older than the record.
    let mut cluster = TestCluster::start(1, &["d0"]).await;
    register(&cluster, "x", "shop").await;
    cluster.extra = TENANTS.to_owned();
    cluster.write_configs();
    cluster.restart(0).await;

    cluster.extra.clear();
    cluster.write_configs();
    cluster
        .until_text(0, "/status", "now omits tenants.enabled")
        .await;
    cluster.kill(0);
    cluster.spawn(0);
    cluster
        .until_text(0, "/status", "which database d0 has recorded")
        .await;
    cluster
        .until(0, "/readyz", "unready", |code, _| code == 503)
        .await;
    cluster.kill(0);

    let place = cluster.directory.path().join("backup");
    cluster.subcommand(&["backup", "--to"], &place).unwrap();
    let mut restored = TestCluster::prepare(1, &["d0"]);
    let refusal = restored.subcommand(&["restore", "--from"], &place).unwrap_err();
    assert!(refusal.contains("TIM-S190"), "{refusal}");
    restored.extra = TENANTS.to_owned();
    restored.subcommand(&["restore", "--from"], &place).unwrap();
    restored.extra.clear();
    restored.write_configs();
    restored.spawn(0);
    restored.until_text(0, "/status", "TIM-S190").await;
    restored.kill(0);

    cluster.extra = TURNED_OFF.to_owned();
    cluster.write_configs();
    cluster.run(0).await;
    log_in(&cluster, "x", "shop").await;
}

#[tim_macros::scenario]
async fn stalled_rollout_of_a_setting_is_logged_once_with_its_cause() {
    let mut cluster = TestCluster::start(2, &["d0"]).await;
    cluster.advance(Duration::from_secs(5)).await;
    TENANTS.clone_into(&mut cluster.extra);
    cluster.restart(1).await;
    cluster.see_each_other(2).await;
    assert!(!cluster.log(1).contains("TIM-S191"));
    cluster.advance(Duration::from_secs(70)).await;
    let log = cluster.log(1);
    let warnings = Vec::from_iter(log.lines().filter(|line| line.contains("TIM-S191")));
    assert_eq!(warnings.len(), 1, "{log}");
    assert!(
        warnings[0].contains("does not report all of them. try: finish"),
        "{log}"
    );
}

#[tim_macros::scenario]
async fn setting_is_recorded_only_once_every_node_has_it() {
    let mut cluster = TestCluster::start(2, &["d0"]).await;
    let pause = Duration::from_secs(5);
    cluster.advance(pause).await;
    // A trial, a restart on the old revision, a revert, and then a whole rollout.
    for (node, extra) in [(1, TENANTS), (0, ""), (1, ""), (1, TENANTS), (0, TENANTS)] {
        extra.clone_into(&mut cluster.extra);
        cluster.restart(node).await;
        cluster.see_each_other(2).await;
        cluster.advance(pause).await;
        let status = cluster.status(node).await.to_string();
        assert!(!status.contains("TIM-S190"), "{node} {extra:?}: {status}");
    }

    cluster.extra.clear();
    cluster.kill(1);
    cluster.spawn(1);
    cluster
        .until_text(1, "/status", "which database d0 has recorded")
        .await;
}
