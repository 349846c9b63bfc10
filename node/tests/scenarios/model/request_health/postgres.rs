//! A locked table and a revoked privilege on PostgreSQL.

use super::failing;
use crate::support::database::{Kind, Server};
use crate::support::raw::auth;
use crate::support::{TestCluster, eventually, replace_file};
use serde_json::json;
use sqlx::{Connection as _, PgConnection};
use std::time::Duration;

async fn check(fault: &'static str, remedy: &'static str, cause: &str) {
    let server = Server::start(Kind::Postgres).unwrap();
    server.sql("CREATE ROLE chat LOGIN").unwrap();
    server.sql("CREATE DATABASE chat OWNER chat").unwrap();
    let dsn = format!("postgres://chat@127.0.0.1:{}/chat", server.port());
    let mut cluster = TestCluster::prepare(1, &["d0"]).steady();
    replace_file(&cluster.directory.path().join("dsn/d0"), &dsn);
    cluster.run_all().await;
    cluster.register(0, "alice").await;
    let alice = auth("alice", "secret");
    let mut administrator = PgConnection::connect(&dsn).await.unwrap();

    sqlx::raw_sql(fault).execute(&mut administrator).await.unwrap();
    let expected = format!("login requests keep failing: {cause} database d0");
    eventually(&expected, async || {
        let login = tokio::time::timeout(Duration::from_secs(2), cluster.try_login(0, &alice)).await;
        assert!(!matches!(login, Ok(Ok(_))));
        let status = cluster.status(0).await;
        // Blaming the whole database would make the node unready, if only until the next statement succeeds.
        let blames_database = |line: &&str| line.contains("TIM-S104") && line.contains("place=database");
        assert_eq!(cluster.log(0).lines().find(blames_database), None);
        tokio::time::sleep(Duration::from_millis(500)).await;
        status["ready"] == true && failing(&status).contains(&expected)
    })
    .await;

    sqlx::raw_sql(remedy).execute(&mut administrator).await.unwrap();
    eventually("a login", async || cluster.try_login(0, &alice).await.is_ok()).await;
    cluster
        .until_status(0, "no problem", |status| status["causes"] == json!([]))
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn locked_table_is_reported_although_clients_give_up() {
    Box::pin(check("BEGIN; LOCK TABLE tim_account", "ROLLBACK", "TIM-S109")).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn revoked_privilege_is_reported_and_the_node_stays_ready() {
    Box::pin(check(
        "REVOKE ALL ON tim_account FROM chat",
        "GRANT ALL ON tim_account TO chat",
        "TIM-S104",
    ))
    .await;
}
