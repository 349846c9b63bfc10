//! Nodes on each release's archives `company-ENGINE`. `e2e/fixtures/generator/company.py` has the scenario.

use super::released_apps::{Facts, prepare_archive};
use super::released_tenants::check_responses;
use crate::support::administered::Administered;
use crate::support::authority::base64_key;
use crate::support::database::{Kind, Server};
use crate::support::messenger::{messenger_auth, request};
use crate::support::provider::{Provider, text, with_credential};
use crate::support::raw::Raw;
use crate::support::{TestCluster, Wait, eventually, http, replace_file};
use serde_json::{Value, json};
use std::path::Path;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tim_test_support::fixture;
use tim_wire::TimAuth;
use tim_wire::extension::op;

/// The stored identities name this issuer.
const ISSUER_ADDRESS: &str = "127.0.0.1:9381";
const REDIRECT_URL: &str = "org.example.chat:/sign-on";

/// The test's provider does not know the stored refresh tokens, so the nodes never use them.
fn config() -> String {
    format!(
        "[[accounts.providers]]\nid = 'staff'\ntenant = 'firm'\nissuer = 'http://{ISSUER_ADDRESS}'\nclient_id = 'chat'\n\
         app_redirect_urls = ['{REDIRECT_URL}']\naccount_claim = 'oid'\nlifetime_seconds = 315360000\nrecheck_seconds = 0\n\
         create_accounts = true\n\
         [tenants]\nenabled = true\n\
         list = [{{ domain = 'firm', directory = {{ enabled = true, default_rooms = ['Lobby'], searches_per_minute = 0 }} }}]\n"
    )
}

/// Starts a provider, and serves its discovery document as the archives' issuer. Waits while another test has
/// that port.
async fn start_provider() -> Provider {
    let mut wait = Wait::start();
    let listener = loop {
        match tokio::net::TcpListener::bind(ISSUER_ADDRESS).await {
            Ok(listener) => break listener,
            Err(error) => assert!(wait.continues(), "{ISSUER_ADDRESS}: {error}"),
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    };
    let provider = Provider::start().await;
    let issuer = json!(format!("http://{ISSUER_ADDRESS}"));
    let own = &provider.issuer;
    let metadata = json!({"issuer": issuer, "jwks_uri": format!("{own}/jwks"), "claims_supported": ["auth_time"],
        "authorization_endpoint": format!("{own}/authorization"), "token_endpoint": format!("{own}/token")});
    provider.records().claims.insert("iss", issuer);
    let router: axum::Router = axum::Router::new().fallback(move || async move { axum::Json(metadata) });
    tokio::spawn(async move { axum::serve(listener, router).await });
    provider
}

/// An extracted archive, and its provider.
struct Company<'a> {
    directory: &'a Path,
    facts: Facts,
    provider: &'a Provider,
}

impl Company<'_> {
    async fn check(&self, it: &Administered) {
        eventually("the accounts and rooms are indexed", async || {
            it.get(0, "/rooms?domain=firm").await.0 == 200
        })
        .await;
        check_responses(it, self.directory).await;
        Box::pin(self.check_directory(it)).await;
        self.check_sign_ons(it).await;
        let (_, listed) = it.api("GET", "/reports", Value::Null).await;
        let path = format!("/api/v1/reports/{}/file", text(&listed["reports"][2], "id"));
        let port = it.cluster.nodes[0].admin_port;
        let bearer = format!("Bearer {}", it.admin);
        let download = http::request_with(port, ("GET", &path), &[("Authorization", &bearer)], b"").await;
        assert_eq!(download.unwrap(), (200, b"resumed upload".to_vec()));
    }

    async fn check_directory(&self, it: &Administered) {
        let login = TimAuth {
            domain: Some("firm".to_owned()),
            pwd: Some("temporary-password".to_owned()),
            ..messenger_auth("ben", None)
        };
        let mut ben = Raw::logged_in(it.cluster.port(0), &login).await;
        assert_eq!(ben.call(request(op::INFO)).await.temporary_password, Some(true));
        // Another derivation of the default room's ID would found a second one.
        let rooms = format!("/accounts/{}/rooms", self.facts["ben"]);
        eventually("Ben is in the stored default room", async || {
            it.get(0, &rooms)
                .await
                .1
                .to_string()
                .contains(&self.facts["lobby_room"])
        })
        .await;
        ben.await_directory().await;
        // Cat Müller is unlisted.
        for (operation, query, name) in [
            (op::SEARCH_PEOPLE, "mul", "ann"),
            (op::SEARCH_PEOPLE, "hal", "hal"),
            (op::SEARCH_ROOMS, "", "lobby_room"),
        ] {
            assert_eq!(
                ben.search_directory(operation, query).await,
                [self.facts[name].as_str()]
            );
        }
        ben.close().await;
    }

    #[tim_macros::boxed]
    async fn check_sign_ons(&self, it: &Administered) {
        for (user, device, is_valid) in [
            ("dan", "laptop", true),
            ("fay", "laptop", true),
            ("hal", "laptop", true),
            ("fay", "lost", false),
            ("gus", "laptop", false),
        ] {
            let login = with_credential(&self.facts[&format!("{user}_{device}")], device);
            let refusal = it.cluster.try_login(0, &login).await.err();
            assert_eq!(refusal, (!is_valid).then_some(4115), "{user}, {device}");
        }
        // Only `tim_linked_identity` leads to the accounts of Cat and Dan. That of Gus is deleted.
        for user in ["cat", "dan", "fay", "gus"] {
            let begin = json!({"tenant": "firm", "redirectUrl": REDIRECT_URL});
            let cookie = self.provider.authenticate(user);
            let finished = self
                .provider
                .sign_on(it.cluster.port(0), begin, &cookie, "phone")
                .await;
            assert_eq!(
                text(&finished, "account") == self.facts[user],
                user != "gus",
                "{user}"
            );
        }
    }
}

#[tim_macros::boxed]
async fn restore(backup: &Path, key_file: &Path, server: Option<&Server>) -> Administered {
    let mut cluster = TestCluster::prepare(1, &["a"]).steady().with_attachments("");
    let root = cluster.directory.path();
    std::fs::copy(key_file, root.join("storage.key")).unwrap();
    if let Some(server) = server {
        replace_file(
            &root.join("dsn/a"),
            &server.dsn(&server.create_database().unwrap()),
        );
    }
    cluster.extra = config();
    cluster.subcommand(&["restore", "--from"], backup).unwrap();
    Administered::start_on(cluster, &config()).await
}

/// Rotates the storage key, takes a backup, and restores it into SQLite.
#[tim_macros::boxed]
async fn rotate_and_copy(it: Administered) -> Administered {
    let [key_file, backup] = ["storage.key", "backup"].map(|name| it.cluster.directory.path().join(name));
    let ring = std::fs::read_to_string(&key_file).unwrap();
    replace_file(&key_file, &format!("{}\n{}", ring.trim(), base64_key(8)));
    let is_complete = |status: &Value| status["storageKey"]["completed"] == 3;
    it.cluster
        .until_status(0, "the rotation is complete", is_complete)
        .await;
    it.cluster.subcommand(&["backup", "--to"], &backup).unwrap();
    restore(&backup, &key_file, None).await
}

/// It is one test because the issuer has one port.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn released_sign_ons_directory_and_evidence_survive_an_upgrade_restores_and_a_key_rotation() {
    let provider = &start_provider().await;
    let server = Server::start(Kind::Postgres).unwrap();
    for release in fixture::releases_with("company-sqlite").unwrap() {
        let (cluster, facts) = prepare_archive(&release, "company-sqlite", &["d0", "d1"]);
        // The provider is on real time.
        cluster.nodes[0].clock_step.store(0, Ordering::Relaxed);
        let it = Box::pin(Administered::start_on(cluster.steady(), &config())).await;
        let directory = it.cluster.directory.path();
        let company = Company {
            directory,
            facts,
            provider,
        };
        company.check(&it).await;
        drop(it);

        for (engine, target) in [("sqlite", None), ("mariadb", None), ("postgresql", Some(&server))] {
            let extracted = tempfile::tempdir().unwrap();
            let directory = extracted.path();
            let facts = fixture::extract(&release, &format!("company-{engine}"), directory).unwrap();
            // An incremental backup needs only the shared data of earlier ones.
            std::fs::remove_dir_all(directory.join("backups/first")).unwrap();
            let key_file = directory.join(".tim/chat/keys/storage.key");
            let mut it = restore(&directory.join("backups/second"), &key_file, target).await;
            if target.is_some() {
                it = rotate_and_copy(it).await;
            }
            let company = Company {
                directory,
                facts,
                provider,
            };
            company.check(&it).await;
        }
    }
}
