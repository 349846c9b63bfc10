//! An account stays with its person when the value of `account_claim` changes or passes to another.

use super::{by_jwt, dave, link, log_in, sign_on, start};
use crate::support::administered::Administered;
use crate::support::messenger::request;
use crate::support::provider::{Provider, text};
use crate::support::raw::Raw;
use serde_json::{Value, json};
use tim_wire::extension::{TimRequest, op};

const BY_EMAIL: &str = "account_claim = 'email'";

fn set_address(provider: &Provider, address: &str) {
    provider.records().claims.insert("email", json!(address));
}

fn token(provider: &Provider, user: &str) -> String {
    provider.token(&provider.authenticate(user), json!({}))
}

async fn account_by_jwt(it: &Administered, provider: &Provider, user: &str) -> Option<String> {
    let (_, ack) = Raw::attempt(it.cluster.port(0), &by_jwt(token(provider, user))).await;
    ack.n.filter(|_| ack.ok)
}

async fn account_of(it: &Administered, provider: &Provider, user: &str) -> String {
    text(&sign_on(&it.cluster, provider, user, json!({})).await, "account")
}

async fn assert_refused(it: &Administered, provider: &Provider, user: &str, begin: Value) {
    let refused = sign_on(&it.cluster, provider, user, begin).await;
    assert!(
        refused["error"] == "notAllowed" && text(&refused, "message").contains("TIM-P211"),
        "{refused}"
    );
}

async fn unlink(it: &Administered, account: &str, subject: &str) {
    let path = format!("/accounts/{account}/identities");
    let (_, listed) = it.api("GET", &path, Value::Null).await;
    let all = listed["identities"].as_array().unwrap();
    assert!(all.iter().all(|one| one["claim"] == "email"), "{listed}");
    let id = text(all.iter().find(|one| one["subject"] == subject).unwrap(), "id");
    it.must("DELETE", &format!("{path}/{id}"), Value::Null).await;
}

async fn link_by_issuer(it: &Administered, account: &str, provider: &Provider, subject: &str) {
    let body = json!({"issuer": provider.issuer, "subject": subject});
    it.must("POST", &format!("/accounts/{account}/identities"), body)
        .await;
}

#[tim_macros::scenario]
async fn a_reassigned_address_opens_no_account_without_an_administrator() {
    let provider = Provider::start().await;
    let sections = provider.jwt_section(&format!("{BY_EMAIL}\nallow_registration = true"))
        + &provider.entry("staff", BY_EMAIL)
        + &provider.entry("app", BY_EMAIL).replace("'chat'", "'app'");
    let it = start(1, &sections).await;
    dave(&it.cluster).await;
    set_address(&provider, "old@example.org");
    let first = sign_on(&it.cluster, &provider, "alice", json!({})).await;
    let account = text(&first, "account");
    link_by_issuer(&it, &account, &provider, "old@example.org").await;
    for begin in [json!({}), json!({"prompt": "none"}), link("secret")] {
        assert_refused(&it, &provider, "bob", begin).await;
    }
    provider.records().claims.insert("aud", json!("app"));
    assert_refused(&it, &provider, "bob", json!({"provider": "app"})).await;
    provider.records().claims.remove("aud");
    assert_eq!(account_by_jwt(&it, &provider, "bob").await, None);
    let deletion = TimRequest {
        password: Some(token(&provider, "bob")),
        ..request(op::DELETE_ACCOUNT)
    };
    let response = log_in(&it.cluster, 0, &first)
        .await
        .unwrap()
        .try_call(deletion)
        .await;
    assert_eq!(response.error.and_then(|error| error.code), Some(4105));

    set_address(&provider, "new@example.org");
    assert_eq!(account_of(&it, &provider, "alice").await, account);
    set_address(&provider, "newer@example.org");
    assert_eq!(
        account_by_jwt(&it, &provider, "alice").await,
        Some(account.clone())
    );
    set_address(&provider, "old@example.org");
    assert_refused(&it, &provider, "bob", json!({})).await;
    unlink(&it, &account, "old@example.org").await;
    assert_ne!(account_of(&it, &provider, "bob").await, account);
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn an_administrator_gives_a_jwt_account_to_a_recreated_user() {
    let provider = Provider::start().await;
    set_address(&provider, "alice@example.org");
    for users in ["own", "anyone"] {
        let it = start(
            1,
            &format!(
                "[accounts]\nids = 'names'\nusers = '{users}'\n{}",
                provider.jwt_section(BY_EMAIL)
            ),
        )
        .await;
        let account = account_by_jwt(&it, &provider, "alice").await.unwrap();
        for sub in ["recreated", ""] {
            assert_eq!(account_by_jwt(&it, &provider, sub).await, None);
        }
        unlink(&it, &account, "alice@example.org").await;
        link_by_issuer(&it, &account, &provider, "alice@example.org").await;
        assert_eq!(account_by_jwt(&it, &provider, "recreated").await, Some(account));
        assert_eq!(account_by_jwt(&it, &provider, "alice").await, None);
    }
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn an_exported_account_keeps_its_person() {
    let provider = Provider::start().await;
    let entry = provider.entry("staff", BY_EMAIL);
    let it = start(1, &entry).await;
    let copy = start(1, &entry).await;
    set_address(&provider, "old@example.org");
    let account = account_of(&it, &provider, "alice").await;
    copy.import_all(&it.export_tenant("").await).await;
    assert_refused(&copy, &provider, "bob", json!({})).await;
    set_address(&provider, "new@example.org");
    assert_eq!(account_of(&copy, &provider, "alice").await, account);
}

#[tim_macros::scenario]
async fn a_link_by_issuer_uses_the_configured_claim() {
    let provider = Provider::start().await;
    let entry = |id: &str| provider.entry(id, "account_claim = 'oid'");
    let it = start(1, &(entry("staff") + &entry("app").replace("'chat'", "'app'"))).await;
    let (account, password) = dave(&it.cluster).await;
    let path = format!("/accounts/{account}/identities");
    for (issuer, claim, expected) in [
        (provider.issuer.as_str(), None, Some("oid")),
        (provider.issuer.as_str(), Some("sub"), None),
        ("https://later.example.org", None, Some("sub")),
        ("https://later.example.org", Some("email"), Some("email")),
        ("https://later.example.org", Some(""), None),
    ] {
        let (status, linked) = it
            .api(
                "POST",
                &path,
                json!({"issuer": issuer, "claim": claim, "subject": "oid-dave"}),
            )
            .await;
        assert_eq!(
            (status == 400, linked["claim"].as_str()),
            (expected.is_none(), expected),
            "{linked}"
        );
    }
    assert_eq!(account_of(&it, &provider, "dave").await, account);
    assert_eq!(it.cluster.try_login(0, &password).await.err(), Some(4105));

    // An import refuses an account that a user has registered.
    it.must(
        "PUT",
        "/accounts/name:dave?adopt=true&keepPassword=true",
        json!({}),
    )
    .await;
    // 0.6.0 stored such a link under `sub`.
    let identity = json!({"issuer": provider.issuer, "claim": "sub", "subject": "oid-carol"});
    let record = json!({"type": "account", "account": account, "identities": [identity]});
    it.must("POST", "/import?mode=apply", record).await;
    assert_eq!(account_of(&it, &provider, "carol").await, account);

    // Entra ID has another `sub` for each client.
    provider.records().claims = [("aud", json!("app")), ("sub", json!("pairwise"))].into();
    let app = sign_on(&it.cluster, &provider, "dave", json!({"provider": "app"})).await;
    assert_eq!(text(&app, "account"), account);
    provider.records().claims.insert("sub", json!("another"));
    assert_refused(&it, &provider, "dave", json!({"provider": "app"})).await;
}
