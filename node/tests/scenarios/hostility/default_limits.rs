//! The default limits on passwords, guesses and what a user stores.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::support::administered::Administered;
use crate::support::messenger::messenger_auth;
use crate::support::person::{direct, password_change};
use crate::support::raw::{self, Raw, auth};
use crate::support::{TestCluster, http};
use bytes::Bytes;
use serde_json::json;
use std::time::Duration;
use tim_wire::frame::client_frame;
use tim_wire::structs::operation::NORMAL;
use tim_wire::{Command, Encoding, TimAck, TimAuth, TimMessage, WireStruct as _};
use tokio_tungstenite::tungstenite::client::IntoClientRequest as _;

const DEFAULTS: &str = "[security]\n[accounts]\nregistration = \"open\"\n";

/// Returns the number and text of a refusal, or an empty text.
fn refusal(ack: TimAck) -> String {
    let text = |error: tim_wire::TimError| format!("{} {}", error.code.unwrap(), error.info.unwrap());
    ack.error.map(text).unwrap_or_default()
}

/// Requests a login token from the address 192.0.2.`host`.
async fn try_password(it: &Administered, host: u8, login: &TimAuth) -> String {
    let frame = client_frame(
        Command::Token,
        Encoding::Thrift,
        &login.encode_payload(Encoding::Thrift),
    );
    let address = format!("192.0.2.{host}");
    let headers = [("X-Forwarded-For", address.as_str())];
    let response = http::request_with(it.cluster.port(0), ("POST", "/tim2"), &headers, &frame).await;
    let payload = Bytes::from(response.unwrap().1).slice(1..);
    refusal(TimAck::decode_payload(&payload, Encoding::Thrift).unwrap())
}

#[tim_macros::scenario]
async fn new_password_needs_eight_characters_and_an_imported_one_works() {
    let mut cluster = TestCluster::prepare(1, &["d0"]);
    cluster.passwords = "# The default of characters_min.\n".to_owned();
    let it = Administered::start_on(cluster, DEFAULTS).await;
    let port = it.cluster.port(0);
    let register = async |name, password| {
        refusal(raw::post(port, Command::Register, Encoding::Thrift, &auth(name, password)).await)
    };
    assert!(
        register("alice", "密码密码密码密")
            .await
            .starts_with("4104 TIM-P227")
    );
    let alice = raw::register(port, "alice", "12345678").await;
    let taken = register("alice", "x").await;
    assert!(
        taken.starts_with("4101"),
        "a client that registers at each start goes on to log in"
    );

    let reset = format!("/accounts/{alice}/password");
    for (method, path, body) in [
        ("POST", "/accounts", json!({"name": "bob", "password": "1234567"})),
        ("PUT", reset.as_str(), json!({"password": "1234567"})),
    ] {
        let (status, problem) = it.api(method, path, body).await;
        assert!(
            status == 400 && problem.to_string().contains("8 characters"),
            "{status} {problem}"
        );
    }

    let hash = tim_node_service::accounts::hash_password("x").unwrap();
    let imported = json!({"name": "carol", "domain": raw::DOMAIN, "passwordHash": hash});
    assert!(it.api("POST", "/accounts/import", imported).await.0 < 300);
    let mut carol = Raw::connect(port).await;
    assert!(carol.login("carol", "x").await.ok);
    let change = password_change(Some("x"), Some("1234567"));
    carol.send_struct(Command::Business, &change).await;
    assert!(refusal(carol.ack(Command::Business).await).starts_with("4104 TIM-P227"));
}

#[tim_macros::scenario]
async fn guesses_are_limited_per_account_and_lock_out_no_known_device() {
    const HOME: u8 = 200;
    let mut cluster = TestCluster::prepare(1, &["d0"]);
    cluster.listeners = "trusted_proxies = [\"127.0.0.1\"]\n".to_owned();
    let it = Administered::start_on(cluster, DEFAULTS).await;
    let alice = it.register("alice").await;
    let _phone = Raw::messenger(it.cluster.port(0), "alice", Some("phone"), Encoding::Thrift).await;
    let right = auth("alice", "secret");
    for _ in 0..40 {
        assert_eq!(
            try_password(&it, HOME, &right).await,
            "",
            "a right password is free"
        );
    }

    let is_limited = |text: String| text.starts_with("5104") && text.contains("per_account_per_hour is 30");
    for name in ["alice", "nobody"] {
        for host in 1..=30 {
            let wrong = try_password(&it, host, &auth(name, "guess")).await;
            assert!(!wrong.is_empty() && !is_limited(wrong));
        }
        let from_phone = TimAuth {
            pwd: Some("guess".to_owned()),
            ..messenger_auth(name, Some("phone"))
        };
        assert!(is_limited(try_password(&it, 31, &from_phone).await));
        assert!(is_limited(try_password(&it, HOME, &auth(name, "guess")).await));
    }
    assert!(is_limited(try_password(&it, 32, &right).await));
    let tablet = messenger_auth("alice", Some("tablet"));
    assert!(is_limited(try_password(&it, 32, &tablet).await));

    assert_eq!(try_password(&it, HOME, &right).await, "");
    let phone = messenger_auth("alice", Some("phone"));
    assert_eq!(try_password(&it, 33, &phone).await, "");
    it.cluster.advance(Duration::from_mins(2)).await;
    assert_eq!(try_password(&it, 34, &right).await, "");

    try_password(&it, 35, &auth("alice", "guess")).await;
    assert!(is_limited(try_password(&it, 36, &right).await));
    let reset = json!({"password": "a new password"});
    it.must("PUT", &format!("/accounts/{alice}/password"), reset)
        .await;
    assert_eq!(try_password(&it, 36, &auth("alice", "a new password")).await, "");
}

#[tim_macros::scenario]
async fn user_has_a_message_size_and_a_daily_budget_but_the_backend_has_none() {
    const LARGE: usize = 250 << 10;
    let daily =
        format!("body_bytes_max = 400000\n{DEFAULTS}[limits]\nstored_bytes_per_account_per_day = 600000\n");
    let it = Administered::start(1, &daily).await;
    let mut alice = it.cluster.person(0, "alice").await;
    let mut bob = it.cluster.person(0, "bob").await;
    alice.befriend(&mut bob).await;
    let message = |id, bytes| TimMessage {
        id: Some(id),
        ..direct(&bob.id, NORMAL, None, &"x".repeat(bytes))
    };
    let too_large = refusal(alice.ack_of(Command::Message, &message(1, 256 << 10)).await);
    assert!(too_large.starts_with("4104 TIM-P226"), "{too_large}");

    let first = alice.echo_of(&message(2, LARGE)).await.mid;
    alice.echo_of(&message(3, LARGE)).await;
    let used = refusal(alice.ack_of(Command::Message, &message(4, LARGE)).await);
    assert!(
        used.starts_with("4111 TIM-P225") && used.contains("try again in"),
        "{used}"
    );
    assert_eq!(
        alice.echo_of(&message(2, LARGE)).await.mid,
        first,
        "a retry needs no budget"
    );

    let path = format!("/accounts/{}/messages", alice.id);
    let body = json!({"id": 5, "peer": bob.id, "text": "x".repeat(300 << 10)});
    let (status, response) = it.api("POST", &path, body).await;
    assert!(status < 300, "{status} {response}");
}

#[tim_macros::scenario]
async fn only_a_local_benchmark_is_exempt_from_the_daily_budget() {
    let settings = "local_registration = true\nallow_non_friend_messages = true\n\
        [limits]\nstored_bytes_per_account_per_day = 300000\n";
    let it = Administered::start(1, &format!("{DEFAULTS}{settings}")).await;
    let bob = it.cluster.register(0, "bob").await;
    let message = |id| TimMessage {
        id: Some(id),
        ..direct(&bob, NORMAL, None, &"x".repeat(200 << 10))
    };
    for (name, is_forwarded) in [("alice", false), ("carol", true)] {
        it.cluster.register(0, name).await;
        let url = format!("ws://127.0.0.1:{}/tim", it.cluster.port(0));
        let mut handshake = url.into_client_request().unwrap();
        if is_forwarded {
            let address = "192.0.2.7".parse().unwrap();
            handshake.headers_mut().insert("x-forwarded-for", address);
        }
        let connected = Box::pin(tokio_tungstenite::connect_async(handshake)).await;
        let mut client = Raw::on(connected.unwrap().0);
        let login = TimAuth {
            resource: Some("tim bench".to_owned()),
            ..auth(name, "secret")
        };
        client.accepted(Command::Auth, &login).await;
        client.echo_of(&message(1)).await;
        if is_forwarded {
            let used = refusal(client.ack_of(Command::Message, &message(2)).await);
            assert!(used.starts_with("4111 TIM-P225"), "{used}");
        } else {
            client.echo_of(&message(2)).await;
        }
    }
}
