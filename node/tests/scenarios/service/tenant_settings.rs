//! Settings that belong to one tenant, and the benchmark of fairness between tenants.

#![allow(clippy::print_stdout, reason = "the benchmark prints its results")]

use crate::support::TestCluster;
use crate::support::messenger::{messenger_auth, request, with_peer};
use crate::support::person::{Person, by_token, code, direct};
use crate::support::raw::{self, Raw};
use crate::support::receiver::Receiver;
use jsonwebtoken::{EncodingKey, Header};
use serde_json::{Value, json};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tim_test_support::push::PushReceiver;
use tim_wire::extension::{TimRequest, op};
use tim_wire::frame::client_frame;
use tim_wire::structs::operation::NORMAL;
use tim_wire::{Command, Encoding, TimAck, TimAuth, Token, WireStruct as _};
use tokio::task::JoinSet;
use tokio::time::Instant;

const NON_FRIENDS: &str = "[accounts]\nallow_non_friend_messages = true\n";

fn auth(name: &str, domain: &str) -> TimAuth {
    TimAuth {
        domain: Some(domain.to_owned()),
        ..messenger_auth(name, None)
    }
}

async fn register(cluster: &TestCluster, name: &str, domain: &str) -> TimAck {
    raw::post(
        cluster.port(0),
        Command::Register,
        Encoding::Thrift,
        &auth(name, domain),
    )
    .await
}

async fn person(cluster: &TestCluster, name: &str, domain: &str) -> Person {
    let id = register(cluster, name, domain).await.n.unwrap();
    let mut raw = Raw::logged_in(cluster.port(0), &auth(name, domain)).await;
    raw.offline().await;
    Person { id, raw }
}

#[track_caller]
fn assert_refused(ack: TimAck, expected: &str) {
    let info = ack.error.unwrap().info.unwrap();
    assert!(info.contains(expected), "{info}");
}

/// Writes a secret that equals its name, and returns the line that names the file.
fn secret_file(cluster: &TestCluster, name: &str) -> String {
    let file = cluster.directory.path().join(name);
    std::fs::write(&file, name).unwrap();
    format!("secret_file = {file:?}\n")
}

fn issuer(cluster: &TestCluster, name: &str) -> String {
    let secret = secret_file(cluster, name);
    format!("issuer = '{name}'\naudience = 'chat'\nalgorithms = ['HS256']\n{secret}")
}

/// Logs in as `user`, with a token that names `issuer` and `domain` and is signed with `secret`.
async fn jwt_login(
    cluster: &TestCluster,
    (issuer, secret): (&str, &str),
    user: &str,
    domain: &str,
) -> (Raw, TimAck) {
    let now = tim_environment::clock::unix_time().as_secs();
    let claims =
        json!({"iss": issuer, "aud": "chat", "sub": user, "org": domain, "iat": now, "exp": now + 3_600});
    let key = EncodingKey::from_secret(secret.as_bytes());
    let token = jsonwebtoken::encode(&Header::default(), &claims, &key).unwrap();
    let login = TimAuth {
        domain: Some(domain.to_owned()),
        ..by_token(Token::Text(token))
    };
    Raw::attempt(cluster.port(0), &login).await
}

#[tim_macros::scenario]
async fn issuers_registration_and_session_quotas_apply_to_their_tenant_only() {
    const WRONG_TOKEN: Option<i32> = Some(4115);
    let mut cluster = TestCluster::prepare(1, &["d0"]);
    cluster.extra = format!(
        "[accounts.jwt]\n{}domain_claim = 'org'\n[tenants]\nenabled = true\nlisted_only = true\n\
         [[tenants.list]]\ndomain = 'shop'\nquotas.sessions_max = 1\n[tenants.list.jwt]\n{}\
         [[tenants.list]]\ndomain = 'broken'\n[tenants.list.jwt]\n{}\
         [[tenants.list]]\ndomain = 'bank'\n\
         [[tenants.list]]\ndomain = 'club'\njwt = {{}}\n\
         [[tenants.list]]\ndomain = 'gym'\njwt = {{}}\nregistration = 'closed'\n",
        issuer(&cluster, "central"),
        issuer(&cluster, "of-shop"),
        issuer(&cluster, "of-broken"),
    );
    std::fs::remove_file(cluster.directory.path().join("of-broken")).unwrap();
    cluster.run_all().await;
    let central = ("central", "central");
    let of_shop = ("of-shop", "of-shop");
    let (_, ack) = jwt_login(&cluster, ("of-broken", "of-broken"), "ann", "broken").await;
    assert_refused(ack, "keys are unavailable");

    let (_in_bank, bank) = jwt_login(&cluster, central, "ann", "bank").await;
    // The issuer decides the tenant, whatever the token and the login name.
    let (in_shop, shop) = jwt_login(&cluster, of_shop, "ann", "bank").await;
    assert!(bank.ok && shop.ok && bank.n != shop.n, "{bank:?}, {shop:?}");
    for (signer, domain) in [
        (central, "shop"),
        (central, "club"),
        (("of-shop", "central"), "shop"),
    ] {
        let (_, ack) = jwt_login(&cluster, signer, "bob", domain).await;
        assert_eq!(code(&ack), WRONG_TOKEN, "{signer:?} in {domain}");
    }
    let (_, ack) = jwt_login(&cluster, central, "bob", "other").await;
    assert_refused(ack, "tenants.listed_only");

    let (_, ack) = jwt_login(&cluster, of_shop, "bob", "shop").await;
    assert_refused(ack, "tenants.list.quotas.sessions_max is 1");
    assert!(jwt_login(&cluster, central, "bob", "bank").await.1.ok);
    in_shop.close_with(1000).await;
    assert!(jwt_login(&cluster, of_shop, "bob", "shop").await.1.ok);

    assert!(register(&cluster, "carl", "club").await.ok);
    assert_refused(register(&cluster, "carl", "shop").await, "JWT issuer");
    assert_refused(
        register(&cluster, "carl", "gym").await,
        "tenants.list.registration",
    );
    assert_refused(register(&cluster, "carl", "other").await, "tenants.listed_only");
}

/// Returns the values of a field of the accepted events, without repetitions.
fn distinct(receiver: &Receiver, field: &str) -> Vec<String> {
    let text = |event: &Value| event[field].as_str().unwrap().to_owned();
    let mut values: Vec<String> = receiver.events().iter().map(text).collect();
    values.sort_unstable();
    values.dedup();
    values
}

/// Returns the error's text.
async fn reserve_file(owner: &mut Person) -> Option<String> {
    let upload = TimRequest {
        name: Some("notes.txt".to_owned()),
        size: Some(100),
        ..with_peer(op::UPLOAD, &owner.id)
    };
    owner.try_call(upload).await.error?.info
}

async fn start_with_endpoints(
    [all, of_shop, of_bank, hook]: [&Receiver; 4],
    push: &PushReceiver,
) -> TestCluster {
    let mut cluster = TestCluster::prepare(1, &["d0"]).with_attachments("");
    let secret = secret_file(&cluster, "signing");
    let endpoint = |receiver: &Receiver| format!("url = 'http://127.0.0.1:{}/hook'\n{secret}", receiver.port);
    cluster.extra = format!(
        "{NON_FRIENDS}[webhooks]\n{}events = ['account.online']\n[push]\ndelay_millis = 0\n[tenants]\nenabled = true\n\
         [[tenants.list]]\ndomain = 'shop'\n[tenants.list.webhooks]\n{}events = ['message.sent']\ninclude_content = true\n{}\
         [[tenants.list]]\ndomain = 'bank'\nquotas.messages_per_second = 1\n[tenants.list.webhooks]\n{}\
         [[tenants.list]]\ndomain = 'club'\n[tenants.list.send_hook]\n{}\
         [tenants.list.quotas]\nstored_bytes_per_account_max = 20000\nattachment_bytes_per_account_max = 10\n",
        endpoint(all),
        endpoint(of_shop),
        push.config().replace("[push.", "[tenants.list.push."),
        endpoint(of_bank),
        endpoint(hook),
    );
    cluster.run_all().await;
    cluster
}

async fn club_is_moderated_and_limited(cluster: &TestCluster, club: &mut Person, large: &str) {
    let in_club = register(cluster, "bob", "club").await.n.unwrap();
    for (text, expected) in [
        ("hello", "moderation: closed"),
        (large, "tenants.list.quotas.stored_bytes"),
    ] {
        assert_refused(
            club.ack_of(Command::Message, &direct(&in_club, NORMAL, None, text))
                .await,
            expected,
        );
    }
    assert!(
        reserve_file(club)
            .await
            .unwrap()
            .contains("tenants.list.quotas.attachment_bytes")
    );
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn endpoints_push_and_quotas_apply_to_their_tenant_only() {
    let all = Receiver::start().await;
    let of_shop = Receiver::start().await;
    let of_bank = Receiver::start().await;
    let hook = Receiver::start().await;
    let push = PushReceiver::start().await.unwrap();
    of_bank.answers(503);
    hook.says(br#"{"results":[{"action":"refuse","reason":"closed"}]}"#);
    let cluster = start_with_endpoints([&all, &of_shop, &of_bank, &hook], &push).await;
    let mut bank = person(&cluster, "ann", "bank").await;
    let mut club = person(&cluster, "ann", "club").await;
    let mut shop = person(&cluster, "ann", "shop").await;
    let mut away = person(&cluster, "bob", "shop").await;

    all.until("all logins", |it| it.events().len() == 4).await;
    let device = TimRequest {
        provider: Some("web".to_owned()),
        address: Some(push.endpoint("phone")),
        ..request(op::REGISTER_PUSH)
    };
    assert_eq!(bank.call(request(op::INFO)).await.push, None);
    assert!(bank.try_call(device.clone()).await.error.is_some());
    assert!(away.call(request(op::INFO)).await.push.is_some());
    away.call(device).await;
    away.raw.close_with(1000).await;

    let in_bank = register(&cluster, "bob", "bank").await.n.unwrap();
    for text in ["first", "second"] {
        bank.say(&in_bank, text).await;
    }
    assert_refused(
        bank.ack(Command::Message).await,
        "tenants.list.quotas.messages_per_second is 1",
    );
    let large = "x".repeat(30_000);
    club_is_moderated_and_limited(&cluster, &mut club, &large).await;
    assert_eq!(reserve_file(&mut shop).await, None);
    for text in ["hello", large.as_str()] {
        shop.send_text(&away.id, text).await;
    }
    assert_eq!(hook.requests("/hook").len(), 1);

    let woken = tokio::time::timeout(crate::support::WAIT_TIMEOUT, push.next()).await;
    assert_eq!(woken.unwrap().device, "phone");
    // The bank's endpoint is still failing.
    of_shop
        .until("the shop's messages", |it| it.events().len() == 2)
        .await;
    assert_eq!(distinct(&of_shop, "tenant"), ["shop"]);
    let is_hello = |event: &Value| event["message"]["content"]["dataString"] == "hello";
    assert!(of_shop.events().iter().any(is_hello));
    assert_eq!(distinct(&all, "tenant"), ["bank", "club", "shop"]);
    assert_eq!(distinct(&all, "type"), ["account.online"]);
    of_bank.answers(200);
    of_bank
        .until("the bank's backlog", |it| it.events().len() == 2)
        .await;
    assert_eq!(distinct(&of_bank, "tenant"), ["bank"]);
}

const FLOOD_SESSIONS: usize = 16;
const FLOOD_IN_FLIGHT: usize = 16;

/// Sends to an offline account as fast as the node responds, and counts the echoes.
async fn flood(mut sender: Raw, to: String, stored: Arc<AtomicU64>) {
    let payload = direct(&to, NORMAL, None, "flood").encode_payload(Encoding::Thrift);
    let message = client_frame(Command::Message, Encoding::Thrift, &payload);
    for _ in 0..FLOOD_IN_FLIGHT {
        sender.send(message.clone()).await;
    }
    loop {
        if let Some(sync_id) = sender.frame(Command::Message).await.sync_id {
            sender.confirm(sync_id).await;
        }
        stored.fetch_add(1, Ordering::Relaxed);
        sender.send(message.clone()).await;
    }
}

/// Sends about 25 messages a second. Returns the p50 and p99 of their delivery latency, in milliseconds.
async fn latency(sender: &mut Person, receiver: &mut Person, seconds: u64) -> [f64; 2] {
    let end = Instant::now() + Duration::from_secs(seconds);
    let mut latencies = Vec::new();
    while Instant::now() < end {
        let sent = Instant::now();
        sender.say(&receiver.id, "quiet").await;
        receiver.skip_to_text("quiet").await;
        latencies.push(sent.elapsed());
        sender.skip_to_text("quiet").await;
        let pause_ms = 25 + latencies.len() as u64 * 7 % 20;
        tokio::time::sleep(Duration::from_millis(pause_ms)).await;
    }
    latencies.sort_unstable();
    [50, 99].map(|percent| latencies[latencies.len() * percent / 100].as_secs_f64() * 1_000.0)
}

async fn measure(has_tenants: bool, (alone_seconds, beside_seconds): (u64, u64)) {
    let mut cluster = TestCluster::prepare(1, &["d0"]).steady();
    cluster.extra = format!("{NON_FRIENDS}[tenants]\nenabled = {has_tenants}\n");
    cluster.run_all().await;
    let mut sender = person(&cluster, "sender", "quiet").await;
    let mut receiver = person(&cluster, "receiver", "quiet").await;
    sender.befriend(&mut receiver).await;
    let mut flooders = Vec::new();
    for number in 0..FLOOD_SESSIONS {
        let mut from = person(&cluster, &format!("from{number}"), "flood").await;
        let mut to = person(&cluster, &format!("to{number}"), "flood").await;
        from.befriend(&mut to).await;
        to.raw.close().await;
        flooders.push((from.raw, to.id));
    }
    latency(&mut sender, &mut receiver, 1).await;
    let alone = latency(&mut sender, &mut receiver, alone_seconds).await;
    let stored = Arc::new(AtomicU64::new(0));
    let mut floods = JoinSet::new();
    for (from, to) in flooders {
        floods.spawn(flood(from, to, Arc::clone(&stored)));
    }
    let onset = latency(&mut sender, &mut receiver, 1).await;
    stored.store(0, Ordering::Relaxed);
    let beside = latency(&mut sender, &mut receiver, beside_seconds).await;
    let rate = stored.load(Ordering::Relaxed) / beside_seconds;
    assert!(
        rate > 0 && floods.try_join_next().is_none(),
        "the flood has stopped"
    );
    println!("tenants.enabled = {has_tenants}: the flood stores {rate} messages/s");
    for (phase, [p50, p99]) in [
        ("alone", alone),
        ("first second of the flood", onset),
        ("beside the flood", beside),
    ] {
        let p50_factor = p50 / alone[0];
        let p99_factor = p99 / alone[1];
        println!("  {phase}: p50 {p50:.1} ms ({p50_factor:.2}x), p99 {p99:.1} ms ({p99_factor:.2}x)");
    }
    floods.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "a benchmark"]
async fn full_latency_of_a_quiet_tenant_beside_a_flood() {
    measure(true, (12, 12)).await;
    measure(false, (2, 4)).await;
}

#[tim_macros::scenario]
async fn cached_keys_end_with_their_file_or_the_revocation_of_their_issuer() {
    let mut cluster = TestCluster::prepare(1, &["d0"]);
    cluster.extra = format!(
        "[accounts.jwt]\n{}domain_claim = 'org'\nrefresh_seconds = 10\n[tenants]\nenabled = true\n\
         [[tenants.list]]\ndomain = 'shop'\n[tenants.list.jwt]\n{}",
        issuer(&cluster, "central"),
        issuer(&cluster, "of-shop"),
    );
    cluster.run_all().await;
    let login = async |issuer, domain| jwt_login(&cluster, (issuer, issuer), "ann", domain).await.1;
    assert!(login("of-shop", "shop").await.ok);
    let grant = tim_config::secrets::Grant::Issuer(Some("shop"));
    std::fs::write(cluster.nodes[0].directory.join("revoked"), grant.to_string()).unwrap();
    assert_refused(login("of-shop", "shop").await, "keys are unavailable");

    assert!(login("central", "bank").await.ok);
    std::fs::remove_file(cluster.directory.path().join("central")).unwrap();
    cluster.advance(Duration::from_secs(11)).await;
    assert_refused(login("central", "bank").await, "keys are unavailable");
}
