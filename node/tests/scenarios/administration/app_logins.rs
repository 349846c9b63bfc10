//! The users that a backend has declared log in, or learn why they cannot.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::support::TestCluster;
use crate::support::administered::Administered;
use crate::support::backend::{self, api};
use crate::support::person::{code, refusal};
use crate::support::raw::{Raw, auth};
use serde_json::{Value, json};
use tim_wire::TimAuth;

#[tim_macros::scenario]
async fn app_profile_admits_declared_users_by_jwt_on_several_devices() {
    let it = backend::start(1, backend::APP_PROFILE).await;
    let port = it.cluster.port(0);
    let info = async |login: &TimAuth| {
        let (_, ack) = Raw::attempt(port, login).await;
        (
            code(&ack),
            ack.error.and_then(|error| error.info).unwrap_or_default(),
        )
    };
    let (number, undeclared) = info(&backend::login("alice", 60)).await;
    assert!(
        number == Some(4115) && undeclared.contains("PUT /accounts/name:"),
        "{undeclared}"
    );
    api(&it, "PUT", "/accounts/name:alice", json!({}), 201).await;
    let mut devices = Vec::new();
    for _ in 0..3 {
        devices.push(Raw::logged_in(port, &backend::login("alice", 60)).await);
    }
    for device in &mut devices {
        device.ping().await;
    }

    let (number, expired) = info(&backend::login("alice", -3_600)).await;
    assert!(number == Some(4115) && expired.contains("exp is"), "{expired}");
    // Without the issuer's signature, nothing about the token or its user is reported.
    let mut forged = Vec::new();
    for (subject, seconds) in [("alice", 60), ("alice", -3_600), ("nobody", 60)] {
        forged.push(info(&backend::login_signed_with("another key", subject, seconds)).await);
    }
    assert!(
        forged
            .iter()
            .all(|one| *one == (Some(4115), "error token".to_owned())),
        "{forged:?}"
    );

    it.register("bob").await;
    let (_, ack) = Raw::attempt(port, &auth("bob", "secret")).await;
    refusal(&ack);
    assert!(format!("{ack:?}").contains("accounts.password_login"), "{ack:?}");
}

#[tim_macros::scenario]
async fn missing_jwt_secret_shows_in_the_status_before_any_login() {
    let mut cluster = TestCluster::prepare(1, &["d0"]);
    let file = cluster.directory.path().join("jwt.secret");
    cluster.extra = format!(
        "[accounts.jwt]\nissuer = \"shop\"\naudience = \"chat\"\nalgorithms = [\"HS256\"]\nsecret_file = {file:?}\n"
    );
    cluster.run_all().await;
    let is_reported = |status: &Value| status.to_string().contains("TIM-N123");
    cluster.until_status(0, "the missing file", is_reported).await;
    std::fs::write(&file, "the backend and the nodes know this secret").unwrap();
    cluster
        .until_status(0, "the file", |status| !is_reported(status))
        .await;
}

#[tim_macros::scenario]
async fn app_finds_a_declared_room_by_name_and_learns_why_a_login_fails() {
    let it = Box::pin(Administered::start_steady(1, "")).await;
    api(
        &it,
        "POST",
        "/accounts",
        json!({"name": "alice", "password": "secret"}),
        201,
    )
    .await;
    let own = api(
        &it,
        "PUT",
        "/rooms/name:own",
        json!({"members": ["name:alice"]}),
        201,
    )
    .await;
    api(&it, "PUT", "/rooms/name:foreign", json!({}), 201).await;
    let store = it.cluster.directory.path().join("app.db");
    let key = tim_app::generate_store_key();
    let config = tim_app::Config::new(&it.cluster.client_url(0), store.to_str().unwrap(), key);
    let app = Box::pin(tim_app::Messenger::open(config)).await.unwrap();
    let log_in = |password: &str| Box::pin(app.login("alice".to_owned(), password.to_owned()));
    let refused = log_in("wrong").await.unwrap_err().to_string();
    assert!(refused.contains("password is wrong"), "{refused}");
    log_in("secret").await.unwrap();
    for (name, expected) in [
        ("own", own["room"].as_str()),
        ("foreign", None),
        ("missing", None),
    ] {
        let found = Box::pin(app.find_room(name.to_owned())).await.unwrap();
        assert_eq!(found.as_deref(), expected, "{name}");
    }
    app.close().await;
}
