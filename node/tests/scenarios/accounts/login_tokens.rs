//! Login tokens that backends request for their users, and stale tokens that clients present.

#![allow(clippy::unwrap_used, clippy::panic, reason = "tests")]

use crate::support::administered::{Administered, JSON};
use crate::support::operators::Operators;
use crate::support::person::{by_token, code};
use crate::support::raw::{self, DOMAIN, Raw, auth};
use crate::support::{TestCluster, http, reference};
use serde_json::{Value, json};
use tim_wire::{Command, Encoding, TimAuth, Token};

/// Requests a token through the tim 2.0 admin API, and returns the response.
async fn token_for(it: &Administered, name: &str, password: &str) -> Value {
    let asked = json!({"name": name, "password": password, "domain": DOMAIN});
    it.post("/timToken", JSON, &asked.to_string()).await.1
}

fn by_number(given: &Value) -> TimAuth {
    by_token(Token::Number(given["t"].as_i64().unwrap()))
}

#[tim_macros::scenario]
async fn imported_users_get_tokens_and_change_passwords() {
    let it = Administered::start(1, "tim_2_0_api = true").await;
    let port = it.cluster.port(0);
    let people = ["bob", "carol"].map(|name| (name, reference::account(name, "old one")));
    let lines = people
        .iter()
        .map(|(_, (id, hash))| json!({"account": id, "passwordHash": hash}).to_string());
    let lines: Vec<String> = lines.collect();
    let import = ("POST", "/accounts/import");
    let (status, told) = it
        .cluster
        .admin_send(0, &it.admin, import, lines.join("\n").as_bytes())
        .await;
    assert_eq!((status, &told["created"]), (200, &json!(2)), "{told}");
    let [(_, (bob, _)), (_, (carol, _))] = &people;

    assert_eq!(token_for(&it, "bob", "wrong").await["error"]["code"], 4102);
    let given = token_for(&it, "bob", "old one").await;
    assert_eq!(given["n"], json!(bob), "{given}");
    let (_client, ack) = Raw::attempt(port, &by_number(&given)).await;
    assert_eq!(ack.n.as_ref(), Some(bob), "{ack:?}");

    // Carol's imported hash has not been verified yet.
    let asked = json!({"name": carol, "domain": DOMAIN}).to_string();
    let (_, given) = it.post("/timToken", JSON, &asked).await;
    let (mut client, ack) = Raw::attempt(port, &by_number(&given)).await;
    assert_eq!(ack.n.as_ref(), Some(carol), "{ack:?}");
    client.change_password("old one", "new one").await;
    assert!(token_for(&it, "carol", "new one").await["ok"].as_bool().unwrap());
}

#[tim_macros::scenario]
async fn a_backend_without_a_password_names_the_account_or_its_login() {
    let it = Administered::start(1, "tim_2_0_api = true").await;
    let port = it.cluster.port(0);
    let alice = it.register("alice").await;
    for asked in [json!({"name": alice}), json!({"name": "alice", "domain": DOMAIN})] {
        let (_, given) = it.post("/timToken", JSON, &asked.to_string()).await;
        assert_eq!(given["n"], json!(alice), "{asked}: {given}");
        let (client, ack) = Raw::attempt(port, &by_number(&given)).await;
        assert_eq!(ack.n.as_ref(), Some(&alice), "{asked}: {ack:?}");
        client.close().await;
    }
    // Without a domain, the name derives another account, which does not exist.
    let (_, refused) = it.post("/timToken", JSON, r#"{"name":"alice"}"#).await;
    assert_eq!(refused["error"]["code"], 4106, "{refused}");
}

#[tim_macros::scenario]
async fn password_is_checked_in_any_key_case_and_in_a_query() {
    let it = Administered::start(1, "tim_2_0_api = true").await;
    it.register("alice").await;
    let console = [("username", "console"), ("password", "let me in")];
    for (password, is_right) in [("secret", true), ("mistyped", false)] {
        let asked = json!({"name": "alice", "Password": password, "domain": DOMAIN});
        let (_, given) = it.post("/timToken", JSON, &asked.to_string()).await;
        assert_eq!(given["ok"], is_right, "{given}");
        let path = format!("/timToken?name=alice&password={password}&domain={DOMAIN}");
        let answer = http::request_with(it.cluster.nodes[0].admin_port, ("GET", &path), &console, b"");
        let given: Value = serde_json::from_slice(&answer.await.unwrap().1).unwrap();
        assert_eq!(given["ok"], is_right, "{given}");
    }
    assert!(!it.cluster.log(0).contains("mistyped"), "queries are in no log");
}

#[tim_macros::scenario]
async fn users_of_a_database_get_tokens_by_their_names() {
    let operators = Operators::new(None);
    for statement in [
        "CREATE TABLE people (id VARCHAR(64), name VARCHAR(64), secret VARCHAR(64))",
        "INSERT INTO people (id, name, secret) VALUES ('person-7', 'anna', 'right')",
    ] {
        operators.run(statement).await;
    }
    let cluster = TestCluster::prepare(1, &["d0"]);
    let login = "login = \"SELECT id FROM people WHERE name = ? AND secret = ?\"";
    let users = operators.configuration(&cluster, login);
    let it = Administered::start_on(cluster, &format!("tim_2_0_api = true\n{users}")).await;
    let port = it.cluster.port(0);

    assert_eq!(token_for(&it, "anna", "wrong").await["error"]["code"], 4102);
    let given = token_for(&it, "anna", "right").await;
    assert_eq!(given["n"], "person-7", "{given}");
    let (first, ack) = Raw::attempt(port, &by_number(&given)).await;
    assert_eq!(ack.n.as_deref(), Some("person-7"), "{ack:?}");
    first.close().await;

    // tim 2.1 clients send the name with the token. Here the name differs from the account ID.
    let given = raw::post(port, Command::Token, Encoding::Thrift, &auth("anna", "right")).await;
    let named = TimAuth {
        name: Some("anna".to_owned()),
        token: given.n.map(Token::Text),
        ..TimAuth::default()
    };
    let (_client, ack) = Raw::attempt(port, &named).await;
    assert_eq!(ack.n.as_deref(), Some("person-7"), "{ack:?}");

    // A backend that names the account ID needs no password, even before the account's first login.
    let (_, given) = it.post("/timToken", JSON, r#"{"name":"person-8"}"#).await;
    let (_client, ack) = Raw::attempt(port, &by_number(&given)).await;
    assert_eq!(ack.n.as_deref(), Some("person-8"), "{ack:?}");
}

#[tim_macros::scenario]
async fn token_session_has_the_domain_and_extend_of_the_token_request() {
    let it = Administered::start(2, "tim_2_0_api = true").await;
    let alice = it.register("alice").await;
    let [near, far] = [0, 1].map(|node: usize| it.cluster.port(node));
    let asked = TimAuth {
        extend: Some([("team".to_owned(), "blue".to_owned())].into()),
        ..auth("alice", "secret")
    };
    let given = raw::post(near, Command::Token, Encoding::Thrift, &asked).await;
    let by_token = TimAuth {
        token: given.n.map(Token::Text),
        resource: Some("browser".to_owned()),
        termtyp: Some(2),
        ..TimAuth::default()
    };
    let (_client, ack) = Raw::attempt(far, &by_token).await;
    assert!(ack.ok, "{ack:?}");
    let device = json!({
        "node": alice, "domain": DOMAIN, "resource": "browser", "termtyp": 2, "extend": {"team": "blue"},
    });
    assert_eq!(it.post("/timOnline", JSON, "").await.1, json!([device]));
}

#[tim_macros::scenario]
async fn login_with_a_wrong_name_does_not_consume_the_token() {
    let cluster = TestCluster::start_with(1, &["d0"], "[sessions]\ntoken_lifetime_seconds = 600\n").await;
    let port = cluster.port(0);
    let alice = cluster.register(0, "alice").await;
    let given = raw::post(port, Command::Token, Encoding::Thrift, &auth("alice", "secret")).await;
    let named = |name: &str| TimAuth {
        name: Some(name.to_owned()),
        pwd: None,
        token: given.n.clone().map(Token::Text),
        ..auth(name, "")
    };
    let (_, ack) = Raw::attempt(port, &named("bob")).await;
    assert_eq!(code(&ack), Some(4115), "{ack:?}");
    let (_client, ack) = Raw::attempt(port, &named("alice")).await;
    assert_eq!(ack.n, Some(alice), "{:?}", ack.error);
}

#[tim_macros::scenario]
async fn used_token_does_not_block_a_password_login() {
    let cluster = TestCluster::start(1, &["d0"]).await;
    let port = cluster.port(0);
    let alice = cluster.register(0, "alice").await;
    let given = raw::post(port, Command::Token, Encoding::Json, &auth("alice", "secret")).await;
    let kept = |password: &str| TimAuth {
        token: given.t.map(Token::Number),
        ..auth("alice", password)
    };
    let (first, ack) = Raw::attempt(port, &kept("wrong")).await;
    assert_eq!(ack.n.as_ref(), Some(&alice), "the token is good once: {ack:?}");
    first.close().await;
    let (_, ack) = Raw::attempt(port, &kept("wrong")).await;
    assert_eq!(code(&ack), Some(4115), "{ack:?}");
    let (_client, ack) = Raw::attempt(port, &kept("secret")).await;
    assert_eq!(ack.n, Some(alice), "{:?}", ack.error);
}
