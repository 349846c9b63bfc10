//! A node on each release's archive `staff-sqlite`. `e2e/fixtures/generator/staff.py` has the scenario.

use super::released_apps::{Facts, prepare_archive};
use super::released_tenants::check_responses;
use crate::support::administered::Administered;
use crate::support::eventually;
use crate::support::provider::with_credential;
use serde_json::{Value, json};
use std::sync::atomic::Ordering;
use tim_test_support::fixture;

const ARCHIVE: &str = "staff-sqlite";
/// No check is due, so the node never calls the issuer. A console token depends on the table `console`.
const CONFIG: &str = "[[accounts.providers]]\nid = 'staff'\ntenant = 'firm'\nissuer = 'http://127.0.0.1:9381'\n\
    client_id = 'chat'\napp_redirect_urls = ['org.example.chat:/sign-on']\naccount_claim = 'email'\n\
    lock_name = true\nhandle_claim = 'email'\nshow_deactivated = true\nrecheck_seconds = 86400\n\
    console = { redirect_url = 'http://127.0.0.1/console', admin = ['it'], read = ['support'] }\n\
    [tenants]\nenabled = true\nlist = [{ domain = 'firm', directory = { enabled = true } }]";

#[tim_macros::boxed]
async fn check_logins(it: &Administered, facts: &Facts) {
    for (token, role) in [
        ("admin_token", json!("admin")),
        ("read_token", json!("read")),
        ("ended_token", Value::Null),
    ] {
        let request = ("GET", "/permissions");
        let (status, body) = it.call(0, &facts[token], request, Value::Null).await;
        let expected = if role.is_null() { 401 } else { 200 };
        assert_eq!((status, &body["role"]), (expected, &role), "{token}");
    }
    // Kim has left, and Lea's laptop had signed on with her former address.
    for (user, device, is_valid) in [
        ("ida", "laptop", true),
        ("lea", "phone", true),
        ("lea", "laptop", false),
        ("kim", "laptop", false),
    ] {
        let login = with_credential(&facts[&format!("{user}_{device}")], device);
        let refusal = it.cluster.try_login(0, &login).await.err();
        assert_eq!(refusal, (!is_valid).then_some(4115), "{user}, {device}");
    }
}

#[tim_macros::boxed]
async fn check_profiles(it: &Administered, facts: &Facts) {
    for (user, name, handle, is_deactivated) in [
        ("ida", "IDA", "ida@example.org", false),
        ("kim", "KIM", "kim@example.org", true),
        ("lea", "LEA", "lea.new@example.org", false),
    ] {
        let path = format!("/accounts/{}/profile", facts[user]);
        let (_, refusal) = it.api("PATCH", &path, json!({"nickname": "Other"})).await;
        assert!(refusal.to_string().contains("lock_name"), "{user}: {refusal}");
        let (_, profile) = it.api("GET", &path, Value::Null).await;
        assert_eq!(profile["nickname"], name);
        assert_eq!(profile["nameLocked"], true, "{user}");
        assert_eq!(profile["handle"], handle);
        assert_eq!(profile["deactivated"] == true, is_deactivated, "{user}");
    }
}

#[tim_macros::scenario]
async fn released_locked_names_handles_departures_and_console_tokens_are_kept() {
    for release in fixture::releases_with(ARCHIVE).unwrap() {
        let (cluster, facts) = prepare_archive(&release, ARCHIVE, &["d0"]);
        // One hour after the scenario instead of a day, because a console token lasts only twelve.
        cluster.nodes[0]
            .clock_step
            .fetch_sub(23 * 3_600, Ordering::Relaxed);
        let it = Box::pin(Administered::start_on(cluster, CONFIG)).await;
        eventually("the names are indexed", async || {
            it.get(0, "/accounts?domain=firm&search=new").await.0 == 200
        })
        .await;
        check_responses(&it, it.cluster.directory.path()).await;
        check_profiles(&it, &facts).await;
        check_logins(&it, &facts).await;
    }
}

/// A process runs on real time, at which the console tokens have expired.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn released_backup_restores_locked_names_handles_and_departures() {
    for release in fixture::releases_with(ARCHIVE).unwrap() {
        let (mut cluster, facts) = prepare_archive(&release, ARCHIVE, &["d0"]);
        let root = cluster.directory.path().to_owned();
        // An incremental backup needs only the shared data of earlier ones.
        for name in ["data", "backups/first"] {
            std::fs::remove_dir_all(root.join(name)).unwrap();
        }
        std::fs::create_dir(root.join("data")).unwrap();
        CONFIG.clone_into(&mut cluster.extra);
        let backup = root.join("backups/second");
        cluster.subcommand(&["restore", "--from"], &backup).unwrap();
        let it = Box::pin(Administered::start_on(cluster.steady(), CONFIG)).await;
        check_profiles(&it, &facts).await;
    }
}
