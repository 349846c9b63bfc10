//! Registration by invitation code or through the backend only, and keyed account IDs.
#![allow(clippy::unwrap_used, reason = "helpers of tests, which fail by it")]

use crate::support::administered::Administered;
use crate::support::{TestCluster, http, raw};
use futures::future::join_all;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::Duration;
use tim_config::Role;
use tim_wire::extension::login::INVITATION_CODE;
use tim_wire::{Command, Encoding, IdScheme, TimAuth};

const CODES: &str = "/invitation-codes";
const BY_INVITATION: &str = "[accounts]\nregistration = \"invitation\"\n";

/// Returns `ok`, or the refusal's number and code.
async fn register(port: u16, name: &str, code: Option<&str>) -> String {
    let auth = TimAuth {
        extend: code.map(|code| BTreeMap::from([(INVITATION_CODE.to_owned(), code.to_owned())])),
        ..raw::auth(name, "secret")
    };
    let ack = raw::post(port, Command::Register, Encoding::Thrift, &auth).await;
    let Some(error) = ack.error else {
        return "ok".to_owned();
    };
    let info = error.info.unwrap();
    format!("{} {}", error.code.unwrap(), info.split(' ').next().unwrap())
}

async fn create(it: &Administered, limits: Value) -> String {
    let (status, created) = it.api("POST", CODES, limits).await;
    assert_eq!(status, 201, "{created}");
    created["code"].as_str().unwrap().to_owned()
}

async fn about(port: u16) -> (Value, Value) {
    let (_, body) = http::get(port, "/chat/about").await.unwrap();
    let about: Value = serde_json::from_str(&body).unwrap();
    (about["registration"].clone(), about["invitationCode"].clone())
}

#[tim_macros::scenario]
async fn code_admits_its_number_of_accounts_across_nodes_and_refusals_use_none() {
    let it = Administered::start_steady(2, BY_INVITATION).await;
    let ports = [it.cluster.port(0), it.cluster.port(1)];
    assert_eq!(about(ports[0]).await, (json!(false), json!(true)));
    let code = create(&it, json!({"uses": 3, "note": "team"})).await;
    let secret = code.clone();
    let code = Some(code.as_str());
    it.register("taken").await;
    // Without a valid code, the response does not reveal that the name is taken.
    assert_eq!(register(ports[0], "taken", None).await, "4105 TIM-P156");
    assert_eq!(register(ports[0], "taken", Some("wrong")).await, "4105 TIM-P157");
    assert!(register(ports[0], "taken", code).await.starts_with("4101"));
    let same_name = join_all(ports.map(|port| register(port, "alice", code))).await;
    assert_eq!(same_name.iter().filter(|outcome| *outcome == "ok").count(), 1);

    let (_, listed) = it.get(1, CODES).await;
    let row = &listed["codes"][0];
    assert_eq!(
        (&row["used"], &row["reserved"]),
        (&json!(1), &json!(0)),
        "{listed}"
    );
    assert!(row["note"] == "team" && row["code"].is_null(), "{listed}");
    assert_eq!(
        register(ports[1], "bob", row["id"].as_str()).await,
        "4105 TIM-P157"
    );

    let names: Vec<String> = (0..8).map(|number| format!("user{number}")).collect();
    let attempts = names.iter().zip(ports.into_iter().cycle());
    let outcomes = join_all(attempts.map(|(name, port)| register(port, name, code))).await;
    let admitted = outcomes.iter().filter(|outcome| *outcome == "ok").count();
    assert_eq!(admitted, 2, "{outcomes:?}");
    assert_eq!(register(ports[0], "late", code).await, "4105 TIM-P157");
    assert_eq!(it.get(0, CODES).await.1["codes"], json!([]));
    assert!(!(it.cluster.log(0) + &it.cluster.log(1)).contains(&secret));
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn code_ends_by_expiry_or_revocation_and_guesses_are_rate_limited() {
    let config = format!("{BY_INVITATION}[limits]\nfailed_logins_per_address_per_minute = 3\n");
    let it = Administered::start(1, &config).await;
    let port = it.cluster.port(0);
    assert_eq!(it.call(0, &it.operate, ("POST", CODES), json!({})).await.0, 403);
    for (field, value) in [
        ("uses", json!(0)),
        ("seconds", json!(u64::MAX)),
        ("note", json!("x".repeat(201))),
    ] {
        let (status, problem) = it.api("POST", CODES, json!({field: value})).await;
        assert_eq!(
            (status, problem["field"].as_str()),
            (400, Some(field)),
            "{problem}"
        );
    }
    let by_id = create(&it, json!({})).await;
    let by_code = create(&it, json!({})).await;
    let expired = create(&it, json!({"seconds": 1})).await;
    let valid = create(&it, json!({})).await;
    let (_, listed) = it.get(0, CODES).await;
    for named in [listed["codes"][0]["id"].as_str().unwrap(), by_code.as_str()] {
        let path = format!("{CODES}/{named}");
        for (token, expected) in [(&it.read, 403), (&it.operate, 200), (&it.operate, 404)] {
            assert_eq!(
                it.call(0, token, ("DELETE", &path), Value::Null).await.0,
                expected
            );
        }
    }
    it.cluster.advance(Duration::from_secs(2)).await;
    for code in [&by_id, &by_code, &expired] {
        assert_eq!(register(port, "alice", Some(code)).await, "4105 TIM-P157");
    }
    assert!(register(port, "alice", Some(&valid)).await.starts_with("5104"));
    it.cluster.advance(Duration::from_secs(30)).await;
    assert_eq!(register(port, "alice", Some(&valid)).await, "ok");
}

#[tim_macros::scenario]
async fn tenant_code_admits_only_to_its_tenant_until_that_is_erased() {
    let own = tim_node_admin::new_token("backend", Role::Admin).of_tenant(Some(raw::DOMAIN));
    let config = format!(
        "{BY_INVITATION}{}[[tenants.list]]\ndomain = {:?}\n",
        own.lines.replace("[[tokens]]", "[[admin.tokens]]"),
        raw::DOMAIN
    );
    let it = Administered::with_lists(TestCluster::prepare(1, &["d0", "d1"]), &config).await;
    let port = it.cluster.port(0);
    let (_, created) = it.call(0, &own.token, ("POST", CODES), json!({"uses": 5})).await;
    let code = created["code"].as_str();
    let shared = create(&it, json!({})).await;
    assert_eq!(register(port, "alice", code).await, "ok");
    for domain in ["bank", ""] {
        let foreign = create(&it, json!({"domain": domain})).await;
        assert_eq!(register(port, "bob", Some(&foreign)).await, "4105 TIM-P157");
    }
    let (_, listed) = it.call(0, &own.token, ("GET", CODES), Value::Null).await;
    assert_eq!(listed["registration"], "invitation");
    assert!(
        listed["codes"][0]["used"] == 1 && listed["codes"][1].is_null(),
        "{listed}"
    );
    let path = format!("{CODES}/{shared}");
    assert_eq!(
        it.call(0, &own.token, ("DELETE", &path), Value::Null).await.0,
        404
    );

    let with_domains = format!("{CODES}?domains=true");
    let (_, confined) = it.call(0, &own.token, ("GET", &with_domains), Value::Null).await;
    assert!(
        confined["codes"].is_array() && confined["domains"].is_null(),
        "{confined}"
    );
    let mut expected = ["", "bank", raw::DOMAIN];
    expected.sort_unstable();
    assert_eq!(it.get(0, &with_domains).await.1["domains"], json!(expected));

    it.erase_tenant(raw::DOMAIN).await;
    assert_eq!(register(port, "bob", code).await, "4105 TIM-P157");
    for query in ["domain=bank", "domain=", "ignored=1"] {
        let (_, listed) = it.get(0, &format!("{CODES}?{query}")).await;
        assert_eq!(listed["codes"].as_array().unwrap().len(), 1, "{query}");
    }
    // A code without a domain admits only to the empty one.
    assert_eq!(register(port, "bob", Some(&shared)).await, "4105 TIM-P157");
    let in_empty_domain = TimAuth {
        domain: None,
        extend: Some(BTreeMap::from([(INVITATION_CODE.to_owned(), shared)])),
        ..raw::auth("bob", "correct horse")
    };
    let ack = raw::post(port, Command::Register, Encoding::Thrift, &in_empty_domain).await;
    assert!(ack.ok, "{ack:?}");
}

#[tim_macros::scenario]
async fn closed_registration_admits_only_the_backends_accounts() {
    let it = Administered::start(1, "[accounts]\nregistration = \"closed\"\n").await;
    let port = it.cluster.port(0);
    let code = create(&it, json!({})).await;
    assert_eq!(about(port).await, (json!(false), json!(false)));
    assert_eq!(register(port, "alice", Some(&code)).await, "4107 TIM-P158");
    it.register("alice").await;
}

#[tim_macros::scenario]
async fn new_cluster_has_keyed_ids_and_the_stored_format_wins() {
    let standard = "[security]\n[accounts]\nregistration = \"open\"\n";
    for (first, later, other) in [(standard, "", "derived"), ("", standard, "keyed")] {
        let mut cluster = TestCluster::start_with(1, &["d0", "d1"], first).await;
        let alice = cluster.register(0, "alice").await;
        let is_derived = alice == IdScheme::default().account_id("alice", raw::DOMAIN);
        assert_eq!(is_derived, first.is_empty());
        cluster.kill(0);
        cluster.extra = format!("[accounts]\nids = \"{other}\"\n");
        cluster.spawn(0);
        cluster.until_text(0, "/status", "TIM-S118").await;
        cluster.kill(0);
        later.clone_into(&mut cluster.extra);
        cluster.run(0).await;
        let mut client = raw::Raw::connect(cluster.port(0)).await;
        assert_eq!(client.login("alice", "secret").await.n, Some(alice));
    }
}
