//! What an administrator sees after making a table unlogged, or filtering its rows.

use super::{Administered, DOMAIN, TestCluster, Value};
use tim_test_support::database::{Kind, Server};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn filtered_table_fails_an_export_and_an_unlogged_one_is_reported() {
    let server = Server::start(Kind::Postgres).unwrap();
    let sql = |text: &str| server.sql_in("postgres", text).unwrap();
    sql("CREATE ROLE chat LOGIN; GRANT ALL ON SCHEMA public TO chat");
    let cluster = TestCluster::prepare(1, &["d0"]);
    cluster.use_server(&server);
    let dsn = server.dsn("postgres").replace("postgres@", "chat@");
    std::fs::write(cluster.directory.path().join("dsn/d0"), dsn).unwrap();
    let mut it = Box::pin(Administered::with_lists(cluster, "")).await;
    it.export_tenant(DOMAIN).await;
    sql("ALTER TABLE tim_room ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY");
    let (status, body) = it
        .api("GET", &format!("/tenants/export?domain={DOMAIN}"), Value::Null)
        .await;
    assert!(
        status == 503 && body.to_string().contains("TIM-S201"),
        "{status} {body}"
    );

    // A running node looks once a minute.
    it.cluster.kill(0);
    sql("ALTER TABLE tim_room DISABLE ROW LEVEL SECURITY, SET UNLOGGED");
    it.cluster.run_all().await;
    it.cluster
        .until_text(0, "/status", "table tim_room is unlogged")
        .await;
}
