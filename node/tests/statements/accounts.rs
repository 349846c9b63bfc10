//! Registration, tokens, logins and account IDs (`docs/protocols/wire.md#login-and-sessions`).

use super::stage::{DEVICES_MAX, Stage};
use super::statements;
use crate::support::http;
use crate::support::person::{by_token, refusal};
use crate::support::raw::{self, Raw};
use serde_json::json;
use std::time::Duration;
use tim_wire::frame::client_frame;
use tim_wire::{Command, TimAck, TimAuth, Token, WireStruct};

statements!(
    "accounts":
    "registration returns the account ID" => a_new_account,
    "a taken name gets 4101" => a_name_that_is_taken,
    "an empty name or password gets 4104" => empty_credentials,
    "a password may be longer than 72 bytes" => a_long_password,
    "the same name in another domain is another account" => domains,
    "a token is returned as a number and as text" => a_token_has_two_forms,
    "a token request with a wrong password gets 4102" => a_token_for_a_wrong_password,
    "an expired token gets 4115" => a_token_expires [waits],
    "a login returns the account, server and connection IDs" => a_login,
    "a second login on a socket is acknowledged and changes nothing" => a_second_login,
    "a wrong password gets 4105 and the socket stays open" => a_wrong_password,
    "a token logs in once, as a number, digits or text, with or without its name" => tokens_log_in,
    "an unknown token gets 4115" => no_token,
    "a token with another name gets 4115" => token_with_another_name,
    "malformed credentials get 4104" => unreadable_credentials,
    "a connection without a login is closed silently after a timeout" => no_login [waits],
    "a login beyond the session limit is refused for an interval, then evicts the oldest with ack 20" => too_many_devices [waits],
    "a blocked account gets ack 20 and is closed, and its logins get 4105" => a_blocked_account,
    "frames sent before the login has finished are held and handled in order" => pipelined_login,
    "IDs derive from name and domain" => derived_ids,
);

async fn post(stage: &Stage, command: Command, auth: &TimAuth) -> TimAck {
    raw::post(stage.near(), command, stage.encoding, auth).await
}

/// Logs in on the far node, and returns the ack and the connection.
async fn log_in(stage: &Stage, auth: &TimAuth) -> (TimAck, Raw) {
    let mut client = stage.connect(stage.far()).await;
    client.send_struct(Command::Auth, auth).await;
    (client.ack(Command::Auth).await, client)
}

async fn a_new_account(stage: &Stage) {
    let auth = raw::auth(&stage.name("alice"), "secret");
    let ack = post(stage, Command::Register, &auth).await;
    assert!(ack.ok && ack.n.is_some(), "{ack:?}");
    assert_eq!((ack.tim_type, ack.error), (14, None));
}

async fn a_name_that_is_taken(stage: &Stage) {
    stage.register("alice").await;
    let auth = raw::auth(&stage.name("alice"), "other");
    assert_eq!(refusal(&post(stage, Command::Register, &auth).await), 4101);
}

async fn empty_credentials(stage: &Stage) {
    let name = stage.name("alice");
    for (name, password, field) in [(name.as_str(), "", "auth.pwd"), ("", "secret", "auth.")] {
        let ack = post(stage, Command::Register, &raw::auth(name, password)).await;
        assert_eq!(refusal(&ack), 4104, "{name:?} {password:?}");
        let info = ack.error.unwrap().info.unwrap();
        assert!(info.starts_with(&format!("TIM-P104 {field}")), "{info}");
    }
}

async fn a_long_password(stage: &Stage) {
    let auth = raw::auth(&stage.name("alice"), &"long ".repeat(40));
    assert!(post(stage, Command::Register, &auth).await.ok);
    assert!(log_in(stage, &auth).await.0.ok);
    let cut = TimAuth {
        pwd: auth.pwd.as_ref().map(|password| password[..72].to_owned()),
        ..auth
    };
    assert_eq!(refusal(&log_in(stage, &cut).await.0), 4105);
}

async fn domains(stage: &Stage) {
    let mut ids = Vec::new();
    for domain in [
        Some("one.example".to_owned()),
        Some("other.example".to_owned()),
        None,
    ] {
        let auth = TimAuth {
            domain,
            ..raw::auth(&stage.name("alice"), "secret")
        };
        ids.push(post(stage, Command::Register, &auth).await.n.unwrap());
    }
    ids.sort();
    ids.dedup();
    assert_eq!(ids.len(), 3);
}

async fn a_token_has_two_forms(stage: &Stage) {
    stage.register("alice").await;
    let ack = post(stage, Command::Token, &raw::auth(&stage.name("alice"), "secret")).await;
    assert!(ack.ok && ack.tim_type == 15, "{ack:?}");
    assert!((1..1 << 53).contains(&ack.t.unwrap()), "a browser can hold it");
    assert!(!ack.n.unwrap().is_empty());
}

async fn a_token_for_a_wrong_password(stage: &Stage) {
    stage.register("alice").await;
    let wrong = raw::auth(&stage.name("alice"), "guess");
    assert_eq!(refusal(&post(stage, Command::Token, &wrong).await), 4102);
}

async fn a_login(stage: &Stage) {
    let id = stage.register("alice").await;
    let (ack, _client) = log_in(stage, &raw::auth(&stage.name("alice"), "secret")).await;
    assert!(ack.ok && ack.tim_type == 16, "{ack:?}");
    assert_eq!(ack.n, Some(id));
    assert!(
        ack.t.is_some() && ack.n2.is_some(),
        "server and connection: {ack:?}"
    );
}

async fn a_token_expires(stage: &Stage) {
    /// The default lifetime of a token.
    const LIFETIME: Duration = Duration::from_secs(10);
    stage.register("alice").await;
    let given = post(stage, Command::Token, &raw::auth(&stage.name("alice"), "secret")).await;
    tokio::time::sleep(LIFETIME).await;
    let late = TimAuth {
        token: given.n.map(Token::Text),
        ..TimAuth::default()
    };
    assert_eq!(refusal(&log_in(stage, &late).await.0), 4115);
}

async fn a_second_login(stage: &Stage) {
    stage.register("carol").await;
    let (mut alice, mut bob) = stage.friends().await;
    for password in ["secret", "wrong"] {
        let other = raw::auth(&stage.name("carol"), password);
        let ack = alice.ack_of(Command::Auth, &other).await;
        assert_eq!((ack.ok, ack.n), (true, None));
    }
    alice
        .send(client_frame(Command::Auth, stage.encoding, b"{"))
        .await;
    assert!(alice.ack(Command::Auth).await.ok, "even with a malformed payload");
    alice.says(&bob.id, "still me").await;
    assert_eq!(bob.message().await.from_node(), Some(&*alice.id));
}

async fn no_login(stage: &Stage) {
    let begun = tokio::time::Instant::now();
    let mut stranger = stage.connect(stage.near()).await;
    assert_eq!(stranger.next().await, None);
    assert!(begun.elapsed() > Duration::from_secs(4), "{:?}", begun.elapsed());
}

async fn too_many_devices(stage: &Stage) {
    /// The default of `sessions.login_interval_seconds`.
    const INTERVAL: Duration = Duration::from_secs(10);
    let name = "alice";
    stage.register(name).await;
    let mut devices = Vec::new();
    let mut latest = tokio::time::Instant::now();
    for number in 0..DEVICES_MAX {
        latest = tokio::time::Instant::now();
        let port = if number % 2 == 0 {
            stage.near()
        } else {
            stage.far()
        };
        devices.push(stage.login(port, name).await);
    }
    let auth = raw::auth(&stage.name(name), "secret");
    // A refused connection is closed after the login timeout, so each attempt uses a new one.
    let logins = async {
        let mut newest = log_in(stage, &auth).await;
        while !newest.0.ok {
            assert_eq!(refusal(&newest.0), 4111);
            tokio::time::sleep(Duration::from_millis(500)).await;
            newest = log_in(stage, &auth).await;
        }
        newest
    };
    let mut there: Vec<&mut Raw> = devices.iter_mut().collect();
    let newest = raw::while_there(&mut there, logins).await;
    assert!(
        latest.elapsed() >= INTERVAL,
        "one device too many was admitted early"
    );
    assert!(newest.0.ok);
    let mut oldest = devices.remove(0);
    oldest.logged_out().await;
    for device in &mut devices {
        device.ping().await;
    }
}

async fn a_blocked_account(stage: &Stage) {
    let mut alice = stage.person(stage.near(), "alice").await;
    let mut elsewhere = stage.login(stage.far(), "alice").await;
    let block = format!("/accounts/{}/block", alice.id);
    stage.administer("PUT", &block, json!({"seconds": 3_600})).await;
    alice.logged_out().await;
    elsewhere.logged_out().await;
    let auth = raw::auth(&stage.name("alice"), "secret");
    assert_eq!(refusal(&log_in(stage, &auth).await.0), 4105);
}

async fn a_wrong_password(stage: &Stage) {
    stage.register("alice").await;
    let name = stage.name("alice");
    let nobody = stage.name("nobody");
    let (ack, mut client) = log_in(stage, &raw::auth(&name, "guess")).await;
    assert_eq!(refusal(&ack), 4105);
    for wrong in [
        raw::auth(&nobody, "secret"),
        raw::auth(&name, ""),
        TimAuth::default(),
    ] {
        client.send_struct(Command::Auth, &wrong).await;
        assert_eq!(refusal(&client.ack(Command::Auth).await), 4105);
    }
    client.login(&name, "secret").await;
}

async fn tokens_log_in(stage: &Stage) {
    let id = stage.register("alice").await;
    let auth = raw::auth(&stage.name("alice"), "secret");
    for form in 0..4 {
        let given = post(stage, Command::Token, &auth).await;
        let number = given.t.unwrap();
        let token = match form {
            0 => Token::Number(number),
            1 => Token::Text(number.to_string()),
            _ => Token::Text(given.n.unwrap()),
        };
        // tim 2.1 clients also send the name and the domain.
        let named = if form == 3 {
            raw::auth(&stage.name("alice"), "")
        } else {
            TimAuth::default()
        };
        let by_token = TimAuth {
            token: Some(token),
            pwd: None,
            ..named
        };
        let (ack, _client) = log_in(stage, &by_token).await;
        assert_eq!((ack.ok, ack.n.as_ref()), (true, Some(&id)), "form {form}");
        assert_eq!(
            refusal(&log_in(stage, &by_token).await.0),
            4115,
            "form {form}, again"
        );
    }
}

async fn no_token(stage: &Stage) {
    for text in ["never given", "12345"] {
        let by_token = by_token(Token::Text(text.to_owned()));
        assert_eq!(refusal(&log_in(stage, &by_token).await.0), 4115, "{text}");
    }
}

async fn token_with_another_name(stage: &Stage) {
    stage.register("alice").await;
    let given = post(stage, Command::Token, &raw::auth(&stage.name("alice"), "secret")).await;
    let stolen = TimAuth {
        token: given.n.map(Token::Text),
        pwd: None,
        ..raw::auth(&stage.name("mallory"), "")
    };
    assert_eq!(refusal(&log_in(stage, &stolen).await.0), 4115);
    let of_alice = |domain: Option<&str>| TimAuth {
        domain: domain.map(str::to_owned),
        ..TimAuth {
            name: Some(stage.name("alice")),
            ..stolen.clone()
        }
    };
    let elsewhere = of_alice(Some("other.example"));
    assert_eq!(
        refusal(&log_in(stage, &elsewhere).await.0),
        4115,
        "another domain"
    );
    assert!(log_in(stage, &of_alice(None)).await.0.ok, "none is hers");
}

async fn unreadable_credentials(stage: &Stage) {
    // These errors name no field, so `refusal` would reject them.
    let code = |ack: &TimAck| ack.error.as_ref().and_then(|error| error.code);
    for command in [Command::Register, Command::Token] {
        let frame = client_frame(command, stage.encoding, b"{");
        let (_, answer) = http::request(stage.near(), "POST", "/tim2", &frame)
            .await
            .unwrap();
        let ack = TimAck::decode_payload(&answer[1..].to_vec().into(), stage.encoding).unwrap();
        assert_eq!((code(&ack), ack.tim_type), (Some(4104), command.tim_type()));
    }
    let mut stranger = stage.connect(stage.near()).await;
    stranger
        .send(client_frame(Command::Auth, stage.encoding, b"{"))
        .await;
    assert_eq!(code(&stranger.ack(Command::Auth).await), Some(4104));
}

async fn pipelined_login(stage: &Stage) {
    let (alice, mut bob) = stage.friends().await;
    alice.close().await;
    let mut client = stage.connect(stage.near()).await;
    client
        .send_struct(Command::Auth, &raw::auth(&stage.name("alice"), "secret"))
        .await;
    for number in 0..5 {
        client.say(&bob.id, &number.to_string()).await;
    }
    assert!(client.ack(Command::Auth).await.ok);
    for number in 0..5 {
        assert_eq!(bob.message().await.data_string, Some(number.to_string()));
    }
}

async fn derived_ids(stage: &Stage) {
    for (name, id) in [
        ("tim1", "UHuS8PoK2LX"),
        ("tim2", "QdH6CCms5EU"),
        ("js1", "CpsQjjWDkV"),
    ] {
        let auth = raw::auth(name, "secret");
        let registered = post(stage, Command::Register, &auth).await;
        assert!(
            registered.ok || refusal(&registered) == 4101,
            "by an earlier test"
        );
        let (ack, _client) = log_in(stage, &auth).await;
        assert_eq!(ack.n.as_deref(), Some(id), "{name}");
    }
}
