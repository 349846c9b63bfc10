//! Single sign-on. The model's `withdrawals` has the ways in which one ends.

#![allow(clippy::unwrap_used, clippy::panic, reason = "tests")]

mod checks;
mod console;
mod owners;
mod people;
mod providers;
mod unverified;

use crate::support::administered::Administered;
use crate::support::datacenters::{Deployment, EAST, WEST};
use crate::support::messenger::{messenger_auth, request};
use crate::support::provider::{PAGE, Provider, back_channel, query, step, text, with_credential};
use crate::support::raw::{self, Raw};
use crate::support::{TestCluster, http, operator};
use serde_json::{Value, json};
use std::time::Duration;
use tim_config::secrets::Grant;
use tim_wire::extension::{TimRequest, op};
use tim_wire::{Command, Encoding, TimAuth, Token};

const SETTINGS: &str =
    "[sessions]\nper_account_max = 10\nper_device_class_max = 10\n[accounts.deletion]\nsettle_seconds = 1\n";

async fn start(nodes: usize, sections: &str) -> Administered {
    Box::pin(Administered::start_steady(
        nodes,
        &format!("{SETTINGS}{sections}"),
    ))
    .await
}

/// Authenticates at the provider, and signs the laptop on.
async fn sign_on(cluster: &TestCluster, provider: &Provider, user: &str, begin: Value) -> Value {
    provider
        .sign_on(cluster.port(0), begin, &provider.authenticate(user), "laptop")
        .await
}

async fn log_in(cluster: &TestCluster, node: usize, finished: &Value) -> Result<Raw, i32> {
    Box::pin(cluster.try_login(node, &with_credential(&text(finished, "credential"), "laptop"))).await
}

fn by_jwt(token: String) -> TimAuth {
    TimAuth {
        token: Some(Token::Text(token)),
        ..TimAuth::default()
    }
}

/// Registers Dave, and returns his account and his login.
async fn dave(cluster: &TestCluster) -> (String, TimAuth) {
    let auth = TimAuth {
        domain: None,
        ..raw::auth("dave", "secret")
    };
    let ack = raw::post(cluster.port(0), Command::Register, Encoding::Json, &auth).await;
    (ack.n.unwrap(), auth)
}

fn link(password: &str) -> Value {
    json!({"link": {"name": "dave", "password": password}})
}

#[tim_macros::scenario]
async fn only_the_response_to_a_flow_finishes_it() {
    let provider = Provider::start().await;
    let keys = "app_redirect_urls = ['org.example:/in']\nlogout_parameters = 'logout_uri=x&client_id='\naccount_claim = 'oid'";
    let it = start(1, &provider.entry("staff", keys)).await;
    let cluster = &it.cluster;
    let port = it.cluster.port(0);
    let cookie = provider.authenticate("alice");
    let finish = |flow: &Value, response: &str| {
        step(
            port,
            "finish",
            json!({"flow": flow, "response": response, "device": "laptop"}),
        )
    };
    let own = step(port, "begin", json!({})).await;
    let other = step(port, "begin", json!({})).await;
    let response = provider.redirect(&own, &cookie);
    let foreign = provider.redirect(&other, &cookie);
    let state = query(&response)["state"].clone();
    let foreign_state = query(&foreign)["state"].clone();
    for wrong in [
        response.replace(&state, &foreign_state),
        foreign.replace(&foreign_state, &state),
        response.replace("provider=staff", "provider=guests"),
        response.replace("/chat", "/other"),
        format!("{response}&iss=other"),
    ] {
        assert_eq!(finish(&own["flow"], &wrong).await["error"], "invalid", "{wrong}");
    }
    assert_eq!(
        finish(&json!(text(&own, "flow") + "AAAA"), &response).await["error"],
        "invalid"
    );
    assert_eq!(
        finish(&own["flow"], &format!("{response}&error=access_denied")).await["error"],
        "denied"
    );
    let first = finish(&own["flow"], &response).await;
    assert!(
        first["created"] == true && first["displayName"] == "ALICE",
        "{first}"
    );
    assert_eq!(
        finish(&own["flow"], &response).await["error"],
        "invalid",
        "a replay"
    );
    Box::pin(wrong_claims_are_refused(cluster, &provider)).await;
    assert_eq!(
        step(port, "begin", json!({"redirectUrl": "org.other:/in"})).await["error"],
        "invalid"
    );
    Box::pin(logouts_end_only_their_sign_ons(cluster, &provider)).await;
    let late = step(port, "begin", json!({})).await;
    cluster.nodes[0]
        .clock_step
        .store(901, std::sync::atomic::Ordering::Relaxed);
    assert_eq!(
        finish(&late["flow"], &provider.redirect(&late, &cookie)).await["error"],
        "invalid"
    );
}

async fn wrong_claims_are_refused(cluster: &TestCluster, provider: &Provider) {
    for (claim, value, error) in [
        ("nonce", json!("other"), "invalid"),
        ("aud", json!("other"), "invalid"),
        ("azp", json!("other"), "invalid"),
        ("iss", json!("other"), "invalid"),
        ("exp", json!(1), "invalid"),
        ("oid", Value::Null, "misconfigured"),
        ("auth_time", json!(1), "reauthenticate"),
        ("auth_time", Value::Null, "reauthenticate"),
    ] {
        provider.records().claims = [(claim, value)].into();
        assert_eq!(
            sign_on(cluster, provider, "alice", json!({"prompt": "login"})).await["error"],
            error,
            "{claim}"
        );
    }
    provider.records().claims.clear();
}

async fn logouts_end_only_their_sign_ons(cluster: &TestCluster, provider: &Provider) {
    let port = cluster.port(0);
    let cookie = provider.authenticate("bob");
    let first = provider.sign_on(port, json!({}), &cookie, "laptop").await;
    assert_eq!(back_channel(port, &provider.token(&cookie, json!({}))).await, 400);
    assert_eq!(
        back_channel(port, &provider.logout_token(&cookie, Some("other"))).await,
        200
    );
    let mut session = log_in(cluster, 0, &first).await.unwrap();
    let everywhere = provider.logout_token(&cookie, None);
    assert_eq!(back_channel(port, &format!("{everywhere}A")).await, 400);
    assert_eq!(back_channel(port, &everywhere).await, 200);
    session.ack(Command::Logout).await;
    cluster.advance(Duration::from_secs(1)).await;
    let mut app = sign_on(
        cluster,
        provider,
        "bob",
        json!({"redirectUrl": "org.example:/in"}),
    )
    .await;
    assert_eq!(back_channel(port, &everywhere).await, 200);
    assert_eq!(
        log_in(cluster, 0, &app).await.err(),
        None,
        "after a replayed logout token"
    );
    app["redirectUrl"] = json!("org.other:/in");
    let page = query(&text(&step(port, "end", app).await, "url"));
    assert_eq!(
        Vec::from_iter(page.keys().map(String::as_str)),
        ["id_token_hint", "logout_uri", "post_logout_redirect_uri"]
    );
    assert!(page["post_logout_redirect_uri"].starts_with(PAGE), "{page:?}");
    assert_eq!(provider.records().revocations, 1);
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn an_outage_logs_nobody_out_until_its_limit() {
    let provider = Provider::start().await;
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), "\u{feff}hush\r\n").unwrap();
    provider.records().secret = Some("hush");
    provider.records().has_single_token = true;
    let keys = format!(
        "recheck_seconds = 2\noutage_seconds = 15\nlifetime_seconds = 45\nsingle_refresh_token = true\nclient_secret_file = {:?}",
        file.path()
    );
    let it = start(2, &provider.entry("staff", &keys)).await;
    let cluster = &it.cluster;
    let laptop = sign_on(cluster, &provider, "alice", json!({})).await;
    let phone = provider
        .sign_on(
            cluster.port(1),
            json!({}),
            &provider.authenticate("alice"),
            "phone",
        )
        .await;
    let _phone = Raw::logged_in(
        cluster.port(1),
        &with_credential(&text(&phone, "credential"), "phone"),
    )
    .await;
    let mut session = log_in(cluster, 0, &laptop).await.unwrap();
    cluster.advance(Duration::from_secs(10)).await;
    let refreshes = provider.records().refreshes;
    assert!(
        (3..=5).contains(&refreshes),
        "two nodes share the checks: {refreshes}"
    );
    provider.records().secret = Some("changed");
    for status in [Some(500), Some(429), None] {
        provider.records().outage = status;
        cluster.advance(Duration::from_secs(4)).await;
        session.call(request(op::DEVICES)).await;
    }
    let refused = sign_on(cluster, &provider, "bob", json!({})).await;
    assert_eq!(
        refused["setting"], "accounts.providers.staff.client_secret_file",
        "{refused}"
    );
    assert!(cluster.status(0).await.to_string().contains("TIM-N240"));
    session.closed().await;
    assert_eq!(log_in(cluster, 1, &laptop).await.err(), Some(5104));
    provider.records().secret = Some("hush");
    cluster.advance(Duration::from_secs(3)).await;
    let mut session = log_in(cluster, 0, &laptop).await.unwrap();
    assert!(!cluster.status(0).await.to_string().contains("TIM-N240"));
    cluster.advance(Duration::from_secs(15)).await;
    session.ack(Command::Logout).await;
    assert_eq!(
        log_in(cluster, 0, &laptop).await.err(),
        Some(4115),
        "after its lifetime"
    );
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn identities_are_linked_exported_and_return_after_a_deletion() {
    let staff = Provider::start().await;
    let guests = Provider::start().await;
    let sections = staff.entry("staff", "") + &guests.entry("guests", "return_after_deletion = false");
    let it = start(1, &sections).await;
    let cluster = &it.cluster;
    let (account, password) = dave(cluster).await;
    let empty = sign_on(cluster, &staff, "dave", json!({})).await;
    let guest = sign_on(cluster, &guests, "dave", json!({"provider": "guests"})).await;
    assert!(text(&empty, "account") != account && text(&guest, "account") != text(&empty, "account"));
    for unproved in [
        link("wrong"),
        json!({"link": {"credential": guest["credential"]}}),
    ] {
        assert_eq!(
            sign_on(cluster, &staff, "dave", unproved).await["error"],
            "wrongPassword"
        );
    }
    let linked = sign_on(cluster, &staff, "dave", link("secret")).await;
    assert_eq!(text(&linked, "account"), account);
    assert_eq!(log_in(cluster, 0, &empty).await.err(), Some(4115));
    assert_eq!(
        cluster.try_login(0, &password).await.err(),
        Some(4105),
        "a leaver would keep the password"
    );
    let second = json!({"provider": "guests", "link": {"credential": linked["credential"]}});
    assert_eq!(
        text(&sign_on(cluster, &guests, "david", second).await, "account"),
        account
    );
    it.must(
        "POST",
        &format!("/accounts/{account}/identities"),
        json!({"provider": "staff", "subject": "third"}),
    )
    .await;
    let copy = start(1, &sections).await;
    copy.import_all(&it.export_tenant("").await).await;
    assert_eq!(
        text(
            &sign_on(&copy.cluster, &staff, "third", json!({})).await,
            "account"
        ),
        account
    );
    Box::pin(ban_and_delete(&it, &account, &staff, &guests)).await;
}

async fn ban_and_delete(it: &Administered, account: &str, staff: &Provider, guests: &Provider) {
    let cluster = &it.cluster;
    let block = format!("/accounts/{account}/block");
    it.must("PUT", &block, json!({"untilUnixSeconds": 4_000_000_000_u64}))
        .await;
    assert_eq!(
        sign_on(cluster, staff, "dave", json!({})).await["until"],
        4_000_000_000_000_u64
    );
    it.must("DELETE", &block, Value::Null).await;
    cluster.advance(Duration::from_secs(1)).await;
    for (begin, code) in [(json!({}), Some(4105)), (json!({"prompt": "login"}), None)] {
        let finished = sign_on(cluster, staff, "dave", begin).await;
        let deletion = TimRequest {
            password: Some(text(&finished, "credential")),
            ..request(op::DELETE_ACCOUNT)
        };
        let response = log_in(cluster, 0, &finished)
            .await
            .unwrap()
            .try_call(deletion)
            .await;
        assert_eq!(response.error.and_then(|error| error.code), code);
    }
    assert_eq!(
        sign_on(cluster, staff, "dave", json!({"prompt": "none"})).await["error"],
        "reauthenticate"
    );
    let returned = sign_on(cluster, staff, "dave", json!({})).await;
    assert_eq!(returned["created"], true, "{returned}");
    it.await_deletions(0).await;
    assert_eq!(log_in(cluster, 0, &returned).await.err(), None);
    assert_eq!(
        sign_on(cluster, guests, "david", json!({"provider": "guests"})).await["error"],
        "deleted"
    );
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn provider_opens_the_accounts_of_its_issuers_jwt_logins() {
    let provider = Provider::start().await;
    let sections = provider.jwt_section("allow_registration = true")
        + &provider.entry("default", "")
        + "[limits]\nfailed_logins_per_address_per_minute = 3\n";
    let it = start(1, &sections).await;
    let alice = provider.authenticate("alice");
    let expired = by_jwt(provider.token(&alice, json!({"exp": 1})));
    for _ in 0..10 {
        assert_eq!(
            it.cluster.try_login(0, &expired).await.err(),
            Some(4115),
            "it is no guess"
        );
    }
    let (_, ack) = Raw::attempt(it.cluster.port(0), &by_jwt(provider.token(&alice, json!({})))).await;
    let after = sign_on(&it.cluster, &provider, "alice", json!({})).await;
    assert_eq!(Some(text(&after, "account")), ack.n);
    assert_eq!(log_in(&it.cluster, 0, &after).await.err(), None);

    // Someone registers Dave's name before his first login, and links another identity to it.
    dave(&it.cluster).await;
    let early = sign_on(&it.cluster, &provider, "early", link("secret")).await;
    for user in ["early", "dave"] {
        let auth = by_jwt(provider.token(&provider.authenticate(user), json!({})));
        assert_eq!(
            Raw::attempt(it.cluster.port(0), &auth).await.1.n,
            Some(text(&early, "account"))
        );
    }
    assert_eq!(log_in(&it.cluster, 0, &early).await.err(), Some(4115));
}

#[tim_macros::scenario]
async fn wrong_passwords_hold_up_only_passwords() {
    let provider = Provider::start().await;
    let jwt = provider.jwt_section("allow_registration = true");
    let limit = "[limits]\nfailed_logins_per_address_per_minute = 1\n";
    let it = start(1, &format!("{jwt}{}{limit}", provider.entry("staff", ""))).await;
    let (_, mut mistyped) = dave(&it.cluster).await;
    mistyped.pwd = Some("wrong".to_owned());
    for expected in [4105, 5104] {
        assert_eq!(it.cluster.try_login(0, &mistyped).await.err(), Some(expected));
    }
    let finished = sign_on(&it.cluster, &provider, "alice", json!({})).await;
    assert_eq!(log_in(&it.cluster, 0, &finished).await.err(), None);
    let token = provider.token(&provider.authenticate("bob"), json!({}));
    assert_eq!(it.cluster.try_login(0, &by_jwt(token)).await.err(), None);
    assert_eq!(it.cluster.try_login(0, &mistyped).await.err(), Some(5104));
}

#[tim_macros::scenario]
async fn removed_device_cannot_return_with_a_revocable_jwt() {
    let provider = Provider::start().await;
    let login = |token: &str, device| TimAuth {
        extend: messenger_auth("", Some(device)).extend,
        ..by_jwt(token.to_owned())
    };
    for (revocable, refusal) in [(true, Some(4115)), (false, None)] {
        let it = start(1, &provider.jwt_section(&format!("revocable = {revocable}"))).await;
        let cluster = &it.cluster;
        let old = provider.token(&provider.authenticate("alice"), json!({}));
        let mut laptop = cluster.try_login(0, &login(&old, "laptop")).await.unwrap();
        let _phone = cluster.try_login(0, &login(&old, "phone")).await.unwrap();
        // The claims have whole seconds.
        cluster.advance(Duration::from_secs(2)).await;
        let remove = |device: &str| TimRequest {
            device: Some(device.to_owned()),
            ..request(op::REMOVE_DEVICE)
        };
        assert!(laptop.try_call(remove("unknown")).await.error.is_some());
        let mut tablet = cluster.try_login(0, &login(&old, "tablet")).await.unwrap();
        // A device that logs itself out revokes nothing.
        tablet.send_request(remove("tablet")).await;
        tablet.closed().await;
        assert_eq!(cluster.try_login(0, &login(&old, "watch")).await.err(), None);

        laptop.call(remove("phone")).await;
        for device in ["phone", "renamed"] {
            assert_eq!(cluster.try_login(0, &login(&old, device)).await.err(), refusal);
        }
        laptop.ping().await;
        let new = provider.token(&provider.authenticate("alice"), json!({}));
        assert_eq!(cluster.try_login(0, &login(&new, "phone")).await.err(), None);
        if revocable {
            let deletion = TimRequest {
                password: Some(old),
                ..request(op::DELETE_ACCOUNT)
            };
            assert!(laptop.try_call(deletion).await.error.is_some());
            assert_eq!(cluster.try_login(0, &login(&new, "phone")).await.err(), None);
        }
    }
}

#[tim_macros::scenario]
async fn an_undecided_provider_admits_its_earlier_users_and_no_new_one() {
    let provider = Provider::start().await;
    let mut cluster = TestCluster::start_with(1, &["d0"], &provider.entry("staff", "")).await;
    let before = sign_on(&cluster, &provider, "alice", json!({})).await;
    cluster.kill(0);
    cluster.extra = provider.undecided_entry("staff", "");
    cluster.run(0).await;
    log_in(&cluster, 0, &before).await.unwrap().close().await;
    let after = sign_on(&cluster, &provider, "alice", json!({})).await;
    assert_eq!(text(&after, "account"), text(&before, "account"));
    let refused = sign_on(&cluster, &provider, "bob", json!({})).await;
    assert_eq!(refused["error"], "notAllowed");
    assert!(text(&refused, "message").contains("required_claims"), "{refused}");
    assert!(operator::is_advised(&cluster, 0, "TIM-N269").await);
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn a_provider_serves_only_its_tenant() {
    let provider = Provider::start().await;
    let entry = provider
        .entry("staff", "tenant = 'shop'\ncreate_accounts = false")
        .replace('?', "?tenant=shop&");
    let it = start(
        1,
        &format!("{entry}[tenants]\nenabled = true\n[[tenants.list]]\ndomain = 'shop'"),
    )
    .await;
    let cluster = &it.cluster;
    let shop = json!({"tenant": "shop"});
    assert_eq!(
        sign_on(cluster, &provider, "dave", shop.clone()).await["error"],
        "notAllowed"
    );
    for (domain, status) in [("blog", 400), ("shop", 200)] {
        let (_, offered) = http::get(cluster.port(0), &format!("/sign-on/providers?tenant={domain}"))
            .await
            .unwrap();
        assert_eq!(offered.contains("staff"), status == 200, "{offered}");
        let (_, created) = it
            .api(
                "POST",
                "/accounts",
                json!({"name": "dave", "password": "secret", "domain": domain}),
            )
            .await;
        let path = format!("/accounts/{}/identities", text(&created, "account"));
        assert_eq!(it.api("POST", &path, json!({"subject": "dave"})).await.0, status);
    }
    let finished = sign_on(cluster, &provider, "dave", shop).await;
    assert_eq!(text(&finished, "domain"), "shop");
    assert_eq!(log_in(cluster, 0, &finished).await.err(), None);
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn links_and_rotating_tokens_work_in_every_data_center() {
    let provider = Provider::start().await;
    let mut sites = Deployment::prepare(&[1, 1]);
    for site in [EAST, WEST] {
        sites[site].extra = SETTINGS.to_owned() + &provider.entry("staff", "recheck_seconds = 2");
    }
    sites.run_all().await;
    let (account, _) = dave(&sites[EAST]).await;
    let laptop = sign_on(&sites[EAST], &provider, "dave", link("secret")).await;
    // This fetches the account's record if replication has not brought it yet.
    assert_eq!(log_in(&sites[WEST], 0, &laptop).await.err(), None);
    for rejoins in [false, true] {
        if rejoins {
            sites.wipe(WEST);
            sites.run(WEST).await;
        }
        sites.in_sync().await;
        let phone = provider
            .sign_on(
                sites[WEST].port(0),
                json!({}),
                &provider.authenticate("dave"),
                "phone",
            )
            .await;
        assert_eq!(text(&phone, "account"), account, "rejoins: {rejoins}");
    }
    sites.delay(EAST, WEST, Duration::from_millis(300));
    let _east = log_in(&sites[EAST], 0, &laptop).await.unwrap();
    let mut west = log_in(&sites[WEST], 0, &laptop).await.unwrap();
    sites[WEST].advance(Duration::from_secs(10)).await;
    west.call(request(op::DEVICES)).await;
    sites.kill(EAST);
    provider.records().disabled.insert("dave".to_owned());
    sites[WEST].advance(Duration::from_secs(45)).await;
    west.ack(Command::Logout).await;
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn by_default_a_disabled_user_is_out_within_five_minutes() {
    let provider = Provider::start().await;
    let it = start(1, &provider.entry("staff", "")).await;
    let finished = sign_on(&it.cluster, &provider, "alice", json!({})).await;
    let mut session = log_in(&it.cluster, 0, &finished).await.unwrap();
    provider.records().disabled.insert("alice".to_owned());
    it.cluster.advance(Duration::from_secs(240)).await;
    assert_eq!(provider.records().refreshes, 1);
    session.ack(Command::Logout).await;
}

#[tim_macros::scenario]
async fn an_outdated_node_applies_stricter_claims() {
    let provider = Provider::start().await;
    provider.records().without_group.insert("bob".to_owned());
    let sections = provider.jwt_section("") + &provider.entry("staff", "recheck_seconds = 1");
    let it = start(1, &sections).await;
    let mut sessions = Vec::new();
    for user in ["alice", "bob"] {
        let finished = sign_on(&it.cluster, &provider, user, json!({})).await;
        sessions.push(log_in(&it.cluster, 0, &finished).await.unwrap());
    }
    let admits_jwt = async |user| {
        let auth = by_jwt(provider.token(&provider.authenticate(user), json!({})));
        Box::pin(it.cluster.try_login(0, &auth)).await.is_ok()
    };
    assert!(admits_jwt("bob").await);

    let file = it.cluster.nodes[0].directory.join("revoked.claims");
    let grants = [Grant::Provider("", "staff"), Grant::Issuer(None)];
    std::fs::write(
        &file,
        grants
            .map(|grant| format!("'{grant}'.groups = ['chat']\n"))
            .concat(),
    )
    .unwrap();
    sessions[1].ack(Command::Logout).await;
    sessions[0].call(request(op::DEVICES)).await;
    assert!(admits_jwt("alice").await && !admits_jwt("bob").await);
    let refused = sign_on(&it.cluster, &provider, "bob", json!({})).await;
    assert_eq!(refused["error"], "notAllowed", "{refused}");

    std::fs::write(&file, "damaged").unwrap();
    assert!(!admits_jwt("bob").await);
}
