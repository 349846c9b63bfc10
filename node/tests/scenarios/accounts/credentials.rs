//! Logins with a device credential.

#![allow(clippy::unwrap_used, clippy::panic, reason = "tests")]

use crate::support::TestCluster;
use crate::support::administered::Administered;
use crate::support::datacenters::{Deployment, EAST, WEST};
use crate::support::messenger::{messenger_auth, request};
use crate::support::raw::{self, DOMAIN, Raw};
use serde_json::{Value, json};
use std::time::Duration;
use tim_wire::extension::{DEVICE_REMOVED, TimRequest, login, op};
use tim_wire::{Command, Encoding, TimAuth, Token};

const SESSIONS: &str = "[sessions]\nper_account_max = 10\nper_device_class_max = 10\n";

fn with_credential(token: &str, device: &str) -> TimAuth {
    let extend = [(login::CREDENTIAL, token), (login::DEVICE, device)];
    TimAuth {
        extend: Some(
            extend
                .map(|(key, value)| (key.to_owned(), value.to_owned()))
                .into(),
        ),
        ..TimAuth::default()
    }
}

/// Returns the error code of a login of the phone.
async fn refusal(cluster: &TestCluster, token: &str) -> Option<i32> {
    cluster.try_login(0, &with_credential(token, "phone")).await.err()
}

async fn issue(client: &mut Raw) -> Result<String, i32> {
    let response = client.try_call(request(op::DEVICE_CREDENTIAL)).await;
    response
        .token
        .ok_or_else(|| response.error.unwrap().code.unwrap())
}

/// Logs Alice's phone in with the password, and returns its session and a new credential.
async fn phone(cluster: &TestCluster) -> (Raw, String) {
    let mut client = cluster
        .try_login(0, &messenger_auth("alice", Some("phone")))
        .await
        .unwrap();
    let token = issue(&mut client).await.unwrap();
    (client, token)
}

async fn remove_phone(cluster: &TestCluster) {
    let mut laptop = cluster
        .try_login(0, &messenger_auth("alice", Some("laptop")))
        .await
        .unwrap();
    let removal = TimRequest {
        device: Some("phone".to_owned()),
        ..request(op::REMOVE_DEVICE)
    };
    laptop.call(removal).await;
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn credential_logs_its_device_in_until_it_is_revoked_or_expires() {
    let config = format!("{SESSIONS}[accounts]\ndevice_credential_seconds = 60");
    let it = Administered::start_steady(2, &config).await;
    let cluster = &it.cluster;
    let (alice, bob) = cluster.friends("alice", "bob").await;
    let (_, replaced) = phone(cluster).await;
    let (_, token) = phone(cluster).await;
    assert_eq!(refusal(cluster, &replaced).await, Some(4115));
    assert_eq!(
        cluster
            .try_login(0, &with_credential(&token, "laptop"))
            .await
            .err(),
        Some(4115)
    );
    let mut session = cluster
        .try_login(1, &with_credential(&token, "phone"))
        .await
        .unwrap();
    session.say(&bob, "hello").await;
    let from = session.message().await.from_tid.unwrap();
    assert_eq!(
        (&*from.node, from.domain.as_deref(), from.extend),
        (&*alice, Some(DOMAIN), None)
    );
    let (_, listed) = it.get(0, &format!("/accounts/{alice}/devices")).await;
    assert!(
        listed["devices"][0]["credentialExpiresUnixMillis"].is_i64(),
        "{listed}"
    );

    assert_eq!(issue(&mut session).await, Err(4105), "it does not renew itself");
    let deletion = TimRequest {
        password: Some(token.clone()),
        ..request(op::DELETE_ACCOUNT)
    };
    assert_eq!(session.try_call(deletion).await.error.unwrap().code, Some(4105));
    session.change_password("secret", "secret").await;
    let renewed = issue(&mut session).await.unwrap();
    assert_eq!(
        (refusal(cluster, &token).await, refusal(cluster, &renewed).await),
        (Some(4115), None)
    );

    remove_phone(cluster).await;
    cluster
        .try_login(0, &messenger_auth("alice", Some("phone")))
        .await
        .unwrap();
    assert_eq!(refusal(cluster, &renewed).await, Some(4115));
    Box::pin(administrators_revoke(&it, &alice)).await;
    Box::pin(only_named_password_sessions_get_one(cluster)).await;

    let (_, token) = phone(cluster).await;
    cluster.advance(Duration::from_secs(61)).await;
    assert_eq!(refusal(cluster, &token).await, Some(4115));
    let (_, token) = phone(cluster).await;
    it.api("DELETE", &format!("/accounts/{alice}"), Value::Null).await;
    assert_eq!(refusal(cluster, &token).await, Some(4115));
}

/// Returns whether a login is refused because its device was removed.
async fn is_told_of_removal(cluster: &TestCluster, auth: &TimAuth) -> bool {
    let (_, ack) = Raw::attempt(cluster.port(0), auth).await;
    let info = ack.error.and_then(|error| error.info);
    info.is_some_and(|info| info.starts_with("TIM-P260"))
}

#[tim_macros::scenario]
async fn only_a_device_that_another_has_removed_is_told_so() {
    let it = Administered::start_steady(2, SESSIONS).await;
    let cluster = &it.cluster;
    let alice = it.register("alice").await;
    let mut returning = messenger_auth("alice", Some("phone"));
    let options = returning.extend.as_mut().unwrap();
    options.insert(login::RETURNING.to_owned(), "1".to_owned());

    let (mut session, token) = phone(cluster).await;
    let logout = TimRequest {
        device: Some("phone".to_owned()),
        ..request(op::REMOVE_DEVICE)
    };
    session.send_request(logout).await;
    assert_eq!(session.ack(Command::Logout).await.n, None);
    assert!(!is_told_of_removal(cluster, &with_credential(&token, "phone")).await);
    drop(cluster.try_login(0, &returning).await.unwrap());

    // One removal is requested on the session's node, and one on the other.
    let path = format!("/accounts/{alice}/devices/phone");
    for node in 0..2 {
        let (mut session, token) = phone(cluster).await;
        let (status, _) = it.call(node, &it.admin, ("DELETE", &path), Value::Null).await;
        assert_eq!(status, 204);
        let told = session.ack(Command::Logout).await;
        assert_eq!((told.ok, told.n.as_deref()), (true, Some(DEVICE_REMOVED)));
        assert!(is_told_of_removal(cluster, &with_credential(&token, "phone")).await);
        assert!(is_told_of_removal(cluster, &returning).await);
    }
    returning.pwd = Some("wrong".to_owned());
    assert!(!is_told_of_removal(cluster, &returning).await);
}

async fn administrators_revoke(it: &Administered, alice: &str) {
    for calls in [
        vec![("DELETE", "sessions", Value::Null)],
        vec![("PUT", "password", json!({"password": "secret"}))],
        vec![
            ("PUT", "block", json!({"seconds": 600})),
            ("DELETE", "block", Value::Null),
        ],
    ] {
        let (_, token) = phone(&it.cluster).await;
        for (method, path, body) in &calls {
            let path = format!("/accounts/{alice}/{path}");
            let (status, body) = it.call(1, &it.admin, (method, &path), body.clone()).await;
            assert!(status < 300, "{path}: {body}");
        }
        assert_eq!(refusal(&it.cluster, &token).await, Some(4115), "{calls:?}");
    }
}

async fn only_named_password_sessions_get_one(cluster: &TestCluster) {
    let password = raw::auth("alice", "secret");
    assert_eq!(
        issue(&mut cluster.try_login(0, &password).await.unwrap()).await,
        Err(4104)
    );
    let token = raw::post(cluster.port(0), Command::Token, Encoding::Thrift, &password).await;
    let by_token = TimAuth {
        pwd: None,
        token: token.n.map(Token::Text),
        ..messenger_auth("alice", Some("tablet"))
    };
    assert_eq!(
        issue(&mut cluster.try_login(0, &by_token).await.unwrap()).await,
        Err(4105)
    );
}

#[tim_macros::scenario]
async fn credentials_follow_the_configuration_and_wrong_ones_are_rate_limited() {
    let mut cluster = TestCluster::prepare(1, &["d0"]);
    cluster.run_all().await;
    cluster.register(0, "alice").await;
    let (_, token) = phone(&cluster).await;
    // The callback is never called, because the credential is refused first.
    let callback = format!(
        "[accounts.callback]\nurl = \"http://127.0.0.1:{}/\"",
        cluster.nodes[0].admin_port
    );
    for (config, expected) in [
        ("[accounts]\ndevice_credential_seconds = 0", Some(4115)),
        (callback.as_str(), Some(4115)),
        (
            "[accounts.callback]\nurl = \"\"\n[limits]\nfailed_logins_per_address_per_minute = 1",
            None,
        ),
    ] {
        cluster.kill(0);
        config.clone_into(&mut cluster.extra);
        cluster.write_configs();
        cluster.run(0).await;
        assert_eq!(refusal(&cluster, &token).await, expected, "{config}");
        if config.contains("seconds = 0") {
            let auth = messenger_auth("alice", Some("phone"));
            assert_eq!(
                issue(&mut cluster.try_login(0, &auth).await.unwrap()).await,
                Err(4107)
            );
        }
    }
    assert_eq!(refusal(&cluster, "wrong").await, Some(4115));
    assert_eq!(refusal(&cluster, "wrong").await, Some(5104));
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn credential_works_in_every_data_center_and_concurrent_revocations_win() {
    let mut sites = Deployment::prepare(&[1, 1]);
    for site in [EAST, WEST] {
        SESSIONS.clone_into(&mut sites[site].extra);
    }
    sites.run_all().await;
    sites[EAST].register(0, "alice").await;
    let (_, token) = phone(&sites[EAST]).await;
    assert_eq!(refusal(&sites[WEST], &token).await, None);
    let converge = async || {
        sites.heal(EAST, WEST);
        sites[EAST].advance(Duration::from_secs(15)).await;
        sites.in_sync().await;
    };

    // The phone's login in the west is later than its removal, and rewrites the device.
    sites.cut(EAST, WEST);
    remove_phone(&sites[EAST]).await;
    sites[EAST].advance(Duration::from_secs(1)).await;
    let changed = TimAuth {
        resource: Some("updated".to_owned()),
        ..with_credential(&token, "phone")
    };
    sites[WEST].try_login(0, &changed).await.unwrap();
    converge().await;
    for site in [EAST, WEST] {
        assert_eq!(refusal(&sites[site], &token).await, Some(4115));
    }

    // The west issues a credential for the old password.
    sites.cut(EAST, WEST);
    let mut laptop = sites[EAST]
        .try_login(0, &messenger_auth("alice", Some("laptop")))
        .await
        .unwrap();
    laptop.change_password("secret", "secret").await;
    let kept = with_credential(&issue(&mut laptop).await.unwrap(), "laptop");
    let (_, token) = phone(&sites[WEST]).await;
    assert_eq!(
        sites[WEST].try_login(0, &kept).await.err(),
        Some(5104),
        "unknown, so not final"
    );
    converge().await;
    for site in [EAST, WEST] {
        assert_eq!(refusal(&sites[site], &token).await, Some(4115));
        sites[site].try_login(0, &kept).await.unwrap();
    }
}
