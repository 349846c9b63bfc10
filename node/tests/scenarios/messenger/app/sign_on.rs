//! A native app's sign-on.

#![allow(clippy::unwrap_used, clippy::panic, reason = "tests")]

use crate::support::administered::Administered;
use crate::support::provider::{Cookie, Provider, query};
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use tim_app::{Config, Error, Messenger, SignOnLink, SignOnOutcome, SignOnRequest};

const APP: &str = "org.example:/in";
const AMPLE_MILLIS: u32 = 60_000;

async fn start() -> (Provider, Administered, Config) {
    let provider = Provider::start().await;
    let entry = provider.entry("staff", &format!("app_redirect_urls = ['{APP}']"));
    let it = Box::pin(Administered::start_steady(1, &entry)).await;
    let store = it.cluster.directory.path().join("app.db");
    let config = Config::new(
        &it.cluster.client_url(0),
        store.to_str().unwrap(),
        tim_app::generate_store_key(),
    );
    (provider, it, config)
}

async fn open(config: &Config) -> Arc<Messenger> {
    Box::pin(Messenger::open(config.clone())).await.unwrap()
}

async fn begin(app: &Messenger, link: Option<SignOnLink>) -> tim_app::Result<String> {
    let mut request = SignOnRequest::default();
    APP.clone_into(&mut request.redirect_url);
    request.link = link;
    Box::pin(app.begin_sign_on(request)).await
}

async fn finish(
    app: &Messenger,
    provider: &Provider,
    url: &str,
    cookie: &Cookie,
) -> tim_app::Result<SignOnOutcome> {
    Box::pin(app.finish_sign_on(provider.redirect(&json!({"url": url}), cookie))).await
}

#[tim_macros::scenario]
async fn a_sign_on_survives_restarts_until_a_logout() {
    let (provider, it, config) = start().await;
    let cookie = provider.authenticate("alice");
    let app = open(&config).await;
    assert_eq!(app.sign_on_providers().await.unwrap()[0].id, "staff");
    let url = begin(&app, None).await.unwrap();
    app.close().await;
    let app = open(&config).await;
    let expected = SignOnOutcome::LoggedIn {
        created: true,
        display_name: Some("ALICE".to_owned()),
    };
    assert_eq!(finish(&app, &provider, &url, &cookie).await, Ok(expected));
    let account = app.account().await.unwrap().unwrap();
    let url = begin(&app, None).await.unwrap();
    let other = finish(&app, &provider, &url, &provider.authenticate("bob")).await;
    assert!(matches!(other, Err(Error::InvalidInput { .. })), "{other:?}");
    app.close().await;
    let app = open(&config).await;
    assert_eq!(app.is_logged_in(AMPLE_MILLIS).await, Ok(true));
    app.close().await;

    it.cluster.advance(Duration::from_secs(2)).await;
    let path = format!("/accounts/{account}/sessions");
    let (status, body) = it
        .cluster
        .admin_call(0, &it.admin, ("DELETE", &path), Value::Null)
        .await;
    assert!(status < 300, "{body}");
    it.cluster.advance(Duration::from_secs(2)).await;
    let app = open(&config).await;
    assert_eq!(app.is_logged_in(AMPLE_MILLIS).await, Ok(false));
    let url = begin(&app, None).await.unwrap();
    let outcome = finish(&app, &provider, &url, &cookie).await;
    let Ok(SignOnOutcome::Reauthenticate { url }) = &outcome else {
        panic!("{outcome:?}")
    };
    assert_eq!(query(url)["prompt"], "login");
    finish(&app, &provider, url, &provider.authenticate("alice"))
        .await
        .unwrap();
    let logout = Box::pin(app.logout_within(false, AMPLE_MILLIS)).await.unwrap();
    assert!(logout.device_removed);
    assert_eq!(
        query(&logout.provider_url.unwrap())["post_logout_redirect_uri"],
        APP
    );
}

#[tim_macros::scenario]
async fn a_linked_account_is_deleted_without_its_password() {
    let (provider, _it, config) = start().await;
    let app = open(&config).await;
    Box::pin(app.register("dave".into(), "correct horse".into(), None))
        .await
        .unwrap();
    let link = |password: &str| {
        Some(SignOnLink::Password {
            name: "dave".to_owned(),
            password: password.to_owned(),
        })
    };
    let refused = begin(&app, link("wrong")).await;
    assert!(
        matches!(refused, Err(Error::Rejected { code: 4102, .. })),
        "{refused:?}"
    );
    let url = begin(&app, link("correct horse")).await.unwrap();
    let outcome = finish(&app, &provider, &url, &provider.authenticate("david")).await;
    assert!(
        matches!(outcome, Ok(SignOnOutcome::LoggedIn { created: false, .. })),
        "{outcome:?}"
    );
    assert_eq!(Box::pin(app.delete_account(String::new(), None)).await, Ok(()));
}
