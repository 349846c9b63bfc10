//! A backend's name never reaches an account that a user has registered, until that account is adopted.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::support::administered::Administered;
use crate::support::backend::{self, api};
use crate::support::datacenters::{Deployment, EAST, WEST};
use crate::support::messenger::{messenger_auth, request};
use crate::support::raw::{Raw, auth, post};
use crate::support::{TestCluster, eventually, http, operator};
use serde_json::{Value, json};
use std::time::Duration;
use tim_config::Role;
use tim_wire::extension::{TimRequest, op};
use tim_wire::structs::business;
use tim_wire::{Command, Encoding, TimAuth, TimReq};

const NULL: Value = Value::Null;
/// The defaults, but anyone can register.
const OPEN: &str = "[security]\n[accounts]\nregistration = \"open\"\n";

/// A login in the default domain, which the backend uses too.
fn login(name: &str) -> TimAuth {
    TimAuth {
        domain: None,
        ..auth(name, "a visitor's password")
    }
}

async fn register(it: &Administered, name: &str) -> String {
    let ack = post(
        it.cluster.port(0),
        Command::Register,
        Encoding::Thrift,
        &login(name),
    )
    .await;
    assert!(ack.ok, "{ack:?}");
    ack.n.unwrap()
}

async fn listed(it: &Administered, id: &str) -> Value {
    let page = api(it, "GET", "/accounts", NULL, 200).await;
    let mut all = page["accounts"].as_array().unwrap().iter();
    all.find(|item| item["account"] == id).unwrap().clone()
}

async fn is_advised(it: &Administered) -> bool {
    operator::is_advised(&it.cluster, 0, "TIM-N270").await
}

#[tim_macros::scenario]
async fn no_request_by_name_reaches_a_registered_account() {
    for ids in ["keyed", "derived", "names"] {
        let it = Administered::start(1, &format!("tim_2_0_api = true\n{OPEN}ids = \"{ids}\"\n")).await;
        let carol = register(&it, "carol").await;
        api(&it, "PUT", "/accounts/name:shop", json!({}), 201).await;
        let message = json!({"id": 1, "peer": "name:carol", "text": "shipped"});
        for (method, path, body) in [
            ("PUT", "/accounts/name:carol", json!({"nickname": "Carol"})),
            ("GET", "/accounts?name=carol", NULL),
            ("POST", "/accounts/name:carol/tokens", NULL),
            ("POST", "/accounts/name:shop/messages", message),
            (
                "PUT",
                "/rooms/name:order",
                json!({"members": ["name:shop", "name:carol"]}),
            ),
            (
                "POST",
                "/system-messages",
                json!({"accounts": ["name:carol"], "text": "hello"}),
            ),
        ] {
            assert_eq!(
                api(&it, method, path, body, 409).await["code"],
                "TIM-A145",
                "{ids}: {path}"
            );
        }
        let batch = api(&it, "PUT", "/accounts", json!({"accounts": {"carol": {}}}), 200).await;
        assert_eq!(batch["refused"][0]["code"], "TIM-A145");

        let block = r#"{"type": "block", "account": {"name": "shop"}, "peer": {"name": "carol"}}"#;
        let account = format!(r#"{{"type": "account", "account": "{carol}"}}"#);
        for (path, line) in [
            ("/import", block),
            ("/import", &account),
            (
                "/accounts/import",
                r#"{"name": "carol", "passwordHash": "-8617911111022407800"}"#,
            ),
        ] {
            let (_, result) = it
                .cluster
                .admin_send(0, &it.admin, ("POST", path), line.as_bytes())
                .await;
            assert!(
                result.to_string().contains("a user has registered"),
                "{ids}: {result}"
            );
        }

        let headers = [("username", "console"), ("password", "let me in")];
        let port = it.cluster.nodes[0].admin_port;
        for path in [
            "/timToken?name=carol",
            "/timResetAuth?loginname=carol&pwd=another-password",
        ] {
            let (_, body) = http::request_with(port, ("POST", path), &headers, b"")
                .await
                .unwrap();
            let body = String::from_utf8(body).unwrap();
            assert!(body.contains("TIM-A145"), "{ids}: {body}");
        }

        // An administrator still reaches it, and its user has noticed nothing.
        let found = api(&it, "GET", "/accounts?name=carol&selfRegistered=true", NULL, 200).await;
        assert_eq!(found["account"], carol);
        assert_eq!(
            api(&it, "GET", &format!("/accounts/{carol}/profile"), NULL, 200).await,
            json!({})
        );
        assert_eq!(listed(&it, &carol).await["createdBy"], "user");
        it.cluster.try_login(0, &login("carol")).await.unwrap();
    }
}

#[tim_macros::scenario]
async fn adoption_ends_the_access_of_the_creator_unless_it_keeps_the_password() {
    let it = Administered::start(1, OPEN).await;
    let carol = register(&it, "carol").await;
    let mut session = it.cluster.try_login(0, &login("carol")).await.unwrap();
    for expected in ["updated", "unchanged"] {
        let declared = api(&it, "PUT", "/accounts/name:carol?adopt=true", json!({}), 200).await;
        assert_eq!(declared["result"], expected);
    }
    session.closed().await;
    assert!(it.cluster.try_login(0, &login("carol")).await.is_err());
    assert_eq!(listed(&it, &carol).await["createdBy"], "adopted");
    api(&it, "GET", "/accounts/name:carol/profile", NULL, 200).await;

    register(&it, "dave").await;
    api(
        &it,
        "PUT",
        "/accounts/name:dave?keepPassword=true",
        json!({}),
        400,
    )
    .await;
    api(
        &it,
        "PUT",
        "/accounts/name:dave?adopt=true&keepPassword=true",
        json!({}),
        200,
    )
    .await;
    // A backend that always adopts does not remove the password afterwards.
    api(&it, "PUT", "/accounts/name:dave?adopt=true", json!({}), 200).await;
    it.cluster.try_login(0, &login("dave")).await.unwrap();
}

#[tim_macros::scenario]
async fn first_jwt_login_adopts_a_registered_account() {
    let mut it = Box::pin(backend::start(1, OPEN)).await;
    it.cluster.extra = it
        .cluster
        .extra
        .replace("[accounts.jwt]\n", "[accounts.jwt]\nallow_registration = true\n");
    it.cluster.terminate(0).await;
    it.cluster.run_all().await;
    register(&it, "carol").await;
    api(&it, "GET", "/accounts/name:carol/profile", NULL, 409).await;
    let (_session, ack) = Raw::attempt(it.cluster.port(0), &backend::login("carol", 60)).await;
    assert!(ack.ok, "{ack:?}");
    api(&it, "GET", "/accounts/name:carol/profile", NULL, 200).await;
    assert!(it.cluster.try_login(0, &login("carol")).await.is_err());
}

#[tim_macros::scenario]
async fn only_one_of_a_concurrent_registration_and_declaration_succeeds() {
    let it = Administered::start(2, OPEN).await;
    for number in 0..8 {
        let name = format!("user{number}");
        let visitor = login(&name);
        let path = format!("/accounts/name:{name}");
        let registration = post(it.cluster.port(1), Command::Register, Encoding::Thrift, &visitor);
        let (ack, (status, _)) = tokio::join!(registration, it.api("PUT", &path, json!({})));
        assert_eq!(status, if ack.ok { 409 } else { 201 }, "{ack:?}");
    }
}

#[tim_macros::scenario]
async fn registration_and_adoption_hold_in_the_other_data_centre() {
    let token = tim_node_admin::new_token("backend", Role::Admin);
    let mut sites = Deployment::prepare(&[1, 1]);
    for site in [EAST, WEST] {
        sites[site].extra = token.lines.replace("[[tokens]]", "[[admin.tokens]]");
    }
    sites.run_all().await;
    let status = async |site: usize, method: &str, path: &str| {
        let body = if method == "PUT" { json!({}) } else { NULL };
        sites[site]
            .admin_call(0, &token.token, (method, path), body)
            .await
            .0
    };
    for (name, here, there) in [("carol", EAST, WEST), ("dave", WEST, EAST)] {
        let ack = post(
            sites[here].port(0),
            Command::Register,
            Encoding::Thrift,
            &login(name),
        )
        .await;
        assert!(ack.ok, "{ack:?}");
        let path = format!("/accounts/name:{name}");
        assert_eq!(status(there, "GET", &path).await, 409);
        assert_eq!(status(there, "PUT", &path).await, 409);
        assert_eq!(status(there, "PUT", &format!("{path}?adopt=true")).await, 200);
        eventually("the adoption arrives", async || {
            status(here, "GET", &path).await == 200
        })
        .await;
        assert!(sites[here].try_login(0, &login(name)).await.is_err());
    }
}

#[tim_macros::scenario]
async fn older_account_keeps_resolving_and_is_reported_until_it_is_adopted() {
    const HOLD: &str = "[upgrade]\nhold_feature_level = 7\n";
    let cluster = TestCluster::prepare(1, &["d0"]);
    let mut it = Box::pin(Administered::start_on(cluster, &format!("{OPEN}{HOLD}"))).await;
    let carol = register(&it, "carol").await;
    assert!(!is_advised(&it).await);
    api(&it, "PUT", "/accounts/name:carol", json!({}), 200).await;
    eventually("the status reports it", async || is_advised(&it).await).await;
    let adopt = "/accounts/name:carol?adopt=true";
    assert_eq!(api(&it, "PUT", adopt, json!({}), 409).await["code"], "TIM-A146");

    it.cluster.extra = it.cluster.extra.replace(HOLD, "");
    it.cluster.terminate(0).await;
    it.cluster.run_all().await;
    it.cluster.advance(Duration::from_secs(30)).await;
    eventually("the level rises", async || {
        it.cluster.status(0).await["featureLevel"]["active"] != 7
    })
    .await;
    assert!(is_advised(&it).await);
    let item = listed(&it, &carol).await;
    assert_eq!(
        (item.get("createdBy"), &item["unconfirmed"]),
        (None, &json!(true))
    );
    api(&it, "GET", "/accounts/name:carol/profile", NULL, 200).await;
    it.cluster.try_login(0, &login("carol")).await.unwrap();

    api(&it, "PUT", adopt, json!({}), 200).await;
    eventually("the advice ends", async || !is_advised(&it).await).await;
    assert!(it.cluster.try_login(0, &login("carol")).await.is_err());
}

#[tim_macros::scenario]
async fn exported_account_stays_self_registered() {
    let derived = format!("{OPEN}ids = \"derived\"\n");
    let it = Box::pin(Administered::start(1, &derived)).await;
    let carol = register(&it, "carol").await;
    eventually("the export has it", async || {
        json!(it.export_tenant("").await).to_string().contains(&carol)
    })
    .await;
    let copy = Box::pin(Administered::start(1, &derived)).await;
    let records = it.export_tenant("").await;
    // An import can be repeated.
    for _ in 0..2 {
        copy.import_all(&records).await;
    }
    let refused = api(&copy, "PUT", "/accounts/name:carol", json!({}), 409).await;
    assert_eq!(refused["code"], "TIM-A145");
    copy.cluster.try_login(0, &login("carol")).await.unwrap();

    api(&copy, "PUT", "/accounts/name:carol?adopt=true", json!({}), 200).await;
    let record = records.iter().find(|record| record["selfRegistered"] == true);
    let repeated = copy.must("POST", "/import", record.unwrap().clone()).await;
    assert_eq!(repeated["outcomes"][0], "refused", "{repeated}");
}

#[tim_macros::scenario]
async fn older_cluster_asks_for_a_review_until_registration_is_stated() {
    const HOLD: &str = "[upgrade]\nhold_feature_level = 7\n";
    let new = Box::pin(Administered::start(1, "[security]\n")).await;
    let stated = Box::pin(Administered::start(1, &format!("{OPEN}{HOLD}"))).await;
    let older = Box::pin(Administered::start(1, &format!("[security]\n{HOLD}"))).await;
    eventually("the advice", async || {
        operator::is_advised(&older.cluster, 0, "TIM-N267").await
    })
    .await;
    for it in [&new, &stated] {
        assert!(!operator::is_advised(&it.cluster, 0, "TIM-N267").await);
    }
}

#[tim_macros::scenario]
async fn adoption_removes_what_the_other_party_has_set() {
    let it = Box::pin(Administered::start(1, OPEN)).await;
    let carol = register(&it, "carol").await;
    let dave = register(&it, "dave").await;
    api(&it, "PUT", "/accounts/name:shop", json!({}), 201).await;
    let phone = TimAuth {
        extend: messenger_auth("carol", Some("phone")).extend,
        ..login("carol")
    };
    let _session = it.cluster.try_login(0, &phone).await.unwrap();
    let own = format!("/accounts/{carol}");
    let profile = json!({"nickname": "Carol", "extend": {"role": "agent"}});
    it.must("PATCH", &format!("{own}/profile"), profile).await;
    for path in [
        format!("{own}/blocked-accounts/name:shop"),
        format!("{own}/roster/{dave}"),
        format!("/accounts/{dave}/roster/{carol}"),
    ] {
        it.must("PUT", &path, NULL).await;
    }
    let traces = [
        ("profile", "agent"),
        ("devices", "phone"),
        ("roster", dave.as_str()),
    ];
    let has = async |what: &str, text: &str| {
        let (_, found) = it.get(0, &format!("{own}/{what}")).await;
        found.to_string().contains(text)
    };
    for (what, text) in traces {
        assert!(has(what, text).await, "{what}");
    }

    let declared = json!({"nickname": "Carol"});
    api(&it, "PUT", "/accounts/name:carol?adopt=true", declared, 200).await;
    for (what, text) in traces {
        assert!(!has(what, text).await, "{what}");
    }
    assert!(has("profile", "Carol").await);
    let message = json!({"id": 1, "peer": "name:carol", "text": "shipped"});
    api(&it, "POST", "/accounts/name:shop/messages", message, 201).await;
}

#[tim_macros::scenario]
async fn open_room_becomes_private_from_level_8() {
    for (hold, status) in [("[upgrade]\nhold_feature_level = 7\n", 409), ("", 204)] {
        let it = Box::pin(Administered::start(1, &format!("{OPEN}{hold}"))).await;
        api(&it, "PUT", "/accounts/name:shop", json!({}), 201).await;
        let open = json!({"founder": "name:shop", "topic": "Order", "private": false});
        let created = api(&it, "POST", "/rooms", open, 201).await;
        let room = format!("/rooms/{}", created["room"].as_str().unwrap());
        let settings = format!("{room}/settings");
        api(&it, "PATCH", &settings, json!({"private": false}), 400).await;
        api(&it, "PATCH", &settings, json!({"private": true}), status).await;
        assert_eq!(api(&it, "GET", &room, NULL, 200).await["private"], status == 204);
    }
}

#[tim_macros::scenario]
async fn real_user_inherits_no_keys_rooms_or_history() {
    let mut it = Box::pin(backend::start(1, OPEN)).await;
    let jwt = "[accounts.jwt]\nallow_registration = true\n";
    it.cluster.extra = it.cluster.extra.replace("[accounts.jwt]\n", jwt);
    it.cluster.terminate(0).await;
    it.cluster.run_all().await;
    api(&it, "PUT", "/accounts/name:shop", json!({}), 201).await;
    let keys = |record: &'static str| TimRequest {
        record: Some(record.into()),
        vault: Some("vault".into()),
        ..request(op::PUT_KEYS)
    };
    let create = async |founder: &str| {
        let room = json!({"founder": founder, "topic": "Room", "private": false});
        let created = api(&it, "POST", "/rooms", room, 201).await;
        created["room"].as_str().unwrap().to_owned()
    };
    let name = "carol";
    let id = register(&it, name).await;
    let phone = TimAuth {
        extend: messenger_auth(name, Some("phone")).extend,
        ..login(name)
    };
    let mut squatter = it.cluster.try_login(0, &phone).await.unwrap();
    squatter.call(keys("theirs")).await;
    let founded = create(&id).await;
    let joined = create("name:shop").await;
    let blocked = create("name:shop").await;
    it.must("PUT", &format!("/rooms/{founded}/members/name:shop"), NULL)
        .await;
    it.must("PUT", &format!("/rooms/{joined}/members/{id}"), NULL)
        .await;
    let block = TimReq {
        rtype: Some(business::BLOCK_ROOM),
        node: Some(blocked.clone()),
        ..TimReq::default()
    };
    squatter.accepted(Command::Business, &block).await;
    let message = json!({"id": 1, "peer": id, "text": "earlier"});
    api(&it, "POST", "/accounts/name:shop/messages", message, 201).await;

    api(&it, "PUT", "/accounts/name:carol?adopt=true", json!({}), 200).await;
    let mut owner = it.cluster.try_login(0, &backend::login(name, 60)).await.unwrap();
    assert_eq!(owner.call(request(op::KEYS)).await.token, None);
    owner.call(keys("mine")).await;
    let rooms = api(&it, "GET", &format!("/accounts/{id}/rooms"), NULL, 200)
        .await
        .to_string();
    assert!(!rooms.contains(&founded) && !rooms.contains(&joined), "{rooms}");
    it.must("PUT", &format!("/rooms/{blocked}/members/{id}"), NULL)
        .await;
    let history = api(
        &it,
        "GET",
        &format!("/accounts/{id}/history/name:shop"),
        NULL,
        200,
    )
    .await;
    assert!(!history.to_string().contains("earlier"), "{history}");
}

#[tim_macros::scenario]
async fn registered_account_keeps_its_data_when_it_moves_to_a_jwt() {
    let mut it = Box::pin(backend::start(1, OPEN)).await;
    let jwt = "[accounts.jwt]\nallow_registration = true\n";
    it.cluster.extra = it.cluster.extra.replace("[accounts.jwt]\n", jwt);
    it.cluster.terminate(0).await;
    it.cluster.run_all().await;
    let profile = format!("/accounts/{}/profile", register(&it, "carol").await);
    it.must("PATCH", &profile, json!({"nickname": "Carol"})).await;
    it.cluster
        .try_login(0, &backend::login("carol", 60))
        .await
        .unwrap();
    assert_eq!(api(&it, "GET", &profile, NULL, 200).await["nickname"], "Carol");
}
