//! Connecting to a server: DSN forms, TLS, limits, and the causes of failures.

use std::time::Duration;

use futures::future::join_all;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use tim_store::{Foreign, Limits, StoreError, append, migration, probe};
use tim_test_support::Proxy;

use crate::database::{Kind, Server};
use crate::support::{
    CLUSTER, Engine, Fresh, KEY, NOW_NS, Pair, Raw, limited, node_with, on_every_server, until, with_friends,
};

on_every_server!(
    tls_modes_are_enforced_and_unix_sockets_work,
    ipv6_address_connects,
    pool_stays_within_its_limit,
    server_connection_limit_is_shared_or_named,
    statement_timeout_applies,
    probe_fails_when_messages_cannot_be_stored,
    batch_that_stores_nothing_is_an_error,
);

fn authority(name: &str) -> CertifiedIssuer<'static, KeyPair> {
    let mut parameters = CertificateParams::default();
    parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    parameters.distinguished_name.push(DnType::CommonName, name);
    CertifiedIssuer::self_signed(parameters, KeyPair::generate().unwrap()).unwrap()
}

async fn report_of(dsn: &str) -> String {
    let error = migration::prepare(&limited(dsn, Limits::default()))
        .await
        .unwrap_err();
    error.report().to_string()
}

async fn tls_modes_are_enforced_and_unix_sockets_work(engine: Engine) {
    let (kind, ca, require, full) = match engine {
        Engine::Postgres => (
            Kind::Postgres,
            "sslrootcert",
            "sslmode=require",
            "sslMode=verify-full",
        ),
        _ => (
            Kind::MariaDb,
            "ssl-ca",
            "ssl-mode=REQUIRED",
            "sslMode=VERIFY_IDENTITY",
        ),
    };
    let directory = tempfile::tempdir().unwrap();
    let folder = directory.path().display();
    let right = authority("right");
    let wrong = authority("wrong");
    std::fs::write(format!("{folder}/right"), right.pem()).unwrap();
    std::fs::write(format!("{folder}/wrong"), wrong.pem()).unwrap();
    let key = KeyPair::generate().unwrap();
    let certificate = CertificateParams::new(["localhost".to_owned()]).unwrap();
    let certificate = certificate.signed_by(&key, &right).unwrap();
    let mut server = Server::start(kind).unwrap();
    server
        .enable_tls(&certificate.pem(), &key.serialize_pem())
        .unwrap();
    let name = server.create_database().unwrap();
    let by_address = server.dsn(&name);
    let by_name = by_address.replace("127.0.0.1", "localhost");
    for dsn in [
        server.socket_dsn(&name),
        format!("{by_address}?{require}"),
        format!("{by_address}?{require}&{ca}={folder}/right"),
        format!("{by_name}?{full}&{ca}={folder}/right"),
    ] {
        let database = limited(&dsn, Limits::default());
        migration::prepare(&database).await.unwrap();
        probe::run(&database).await.unwrap();
    }
    for (dsn, cause) in [
        (
            format!("{by_name}?{require}&{ca}={folder}/wrong"),
            "UnknownIssuer",
        ),
        (format!("{by_name}?{full}"), "UnknownIssuer"),
        (
            format!("{by_address}?{full}&{ca}={folder}/right"),
            "not valid for name",
        ),
        (
            format!("{by_name}?{full}&{ca}={folder}/missing"),
            "/missing: No such file",
        ),
    ] {
        let report = report_of(&dsn).await;
        assert!(
            report.contains(cause) && report.contains("CA file"),
            "{dsn}: {report}"
        );
        let users = Foreign::open(&dsn, 1, Duration::from_secs(60), 1).unwrap();
        let error = users.rows("SELECT 1", &[], 1).await.unwrap_err();
        assert!(error.to_string().contains(cause), "{dsn}: {error}");
    }
}

async fn ipv6_address_connects(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let proxy = Proxy::listen(("::1", 0), fresh.port()).unwrap();
    let dsn = fresh.dsn_through(proxy.port()).replace("127.0.0.1", "[::1]");
    migration::prepare(&limited(&dsn, Limits::default()))
        .await
        .unwrap();
}

/// Limits under which a busy machine causes no timeout.
fn patient(connections: u32) -> Limits {
    Limits {
        connections,
        connect: Duration::from_secs(60),
        statement: Duration::from_secs(60),
    }
}

async fn pool_stays_within_its_limit(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let proxy = Proxy::start(fresh.port()).unwrap();
    let database = limited(&fresh.dsn_through(proxy.port()), patient(2));
    while proxy.open() < 2 {
        join_all((0..20).map(|_| migration::ping(&database))).await;
    }
    for result in join_all((0..200).map(|_| migration::ping(&database))).await {
        result.unwrap();
    }
    assert!(proxy.open() <= 2, "{}", proxy.open());
    let accepted = proxy.accepted();
    database.limit_connections(1);
    for result in join_all((0..50).map(|_| migration::ping(&database))).await {
        result.unwrap();
    }
    until("the surplus is closed", || async { proxy.open() <= 1 }).await;
    assert!(proxy.accepted() <= accepted + 1);
    database.close().await;
    until("all connections are closed", || async { proxy.open() == 0 }).await;
}

/// Creates a user who may use the database's tables, with a password that needs no encoding in libpq. Returns
/// its DSN.
async fn user(fresh: &Fresh, connections: u32) -> String {
    let name = fresh.name();
    if fresh.engine == Engine::Postgres {
        let create = format!("CREATE ROLE user_{name} LOGIN CONNECTION LIMIT {connections}");
        fresh.sql(&create).await;
        fresh
            .sql(&format!(
                "GRANT ALL ON ALL TABLES IN SCHEMA public TO user_{name}"
            ))
            .await;
        return fresh.dsn.replace("postgres@", &format!("user_{name}@"));
    }
    let user = format!("user_{name}@'127.0.0.1'");
    let create = format!("CREATE USER {user} IDENTIFIED BY 'a+b#c/' WITH MAX_USER_CONNECTIONS {connections}");
    fresh.sql(&create).await;
    fresh.sql(&format!("GRANT ALL ON {name}.* TO {user}")).await;
    fresh.dsn.replace("root@", &format!("user_{name}:a+b#c%2F@"))
}

async fn server_connection_limit_is_shared_or_named(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    fresh.node().await;
    let dsn = user(&fresh, 1).await;
    let first = limited(&dsn, patient(8));
    for result in join_all((0..100).map(|_| migration::ping(&first))).await {
        result.unwrap();
    }
    first.close().await;
    let holder = Foreign::open(&dsn, 1, Duration::from_secs(60), 1).unwrap();
    until("the slot is taken", || async {
        holder.rows("SELECT 1", &[], 1).await.is_ok()
    })
    .await;
    let report = report_of(&dsn).await;
    let is_named = report.contains("too many connections") || report.contains("max_user_connections");
    assert!(report.starts_with("TIM-S176"), "{report}");
    assert!(is_named && report.contains("storage.connections_max"), "{report}");
}

async fn statement_timeout_applies(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    fresh.node().await;
    let sleep = if engine == Engine::Postgres {
        "pg_sleep(3)::text = ''"
    } else {
        "SLEEP(3) = 0"
    };
    fresh.sql("ALTER TABLE tim_fence RENAME TO fast").await;
    fresh
        .sql(&format!(
            "CREATE VIEW tim_fence AS SELECT * FROM fast WHERE {sleep}"
        ))
        .await;
    let limits = Limits {
        statement: Duration::from_millis(300),
        ..patient(1)
    };
    // The statement would finish within the default timeout.
    let error = limited(&fresh.dsn, limits).fences().await.unwrap_err();
    assert!(matches!(error, StoreError::Timeout { .. }), "{error}");
}

async fn probe_fails_when_messages_cannot_be_stored(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    fresh.node().await;
    let dsn = user(&fresh, 10).await;
    let database = limited(&dsn, patient(1));
    probe::run(&database).await.unwrap();
    let name = fresh.name();
    let (on, user) = match engine {
        Engine::Postgres => ("tim_message".to_owned(), format!("user_{name}")),
        _ => (format!("{name}.*"), format!("user_{name}@'127.0.0.1'")),
    };
    fresh.sql("ALTER TABLE tim_message RENAME TO elsewhere").await;
    let error = probe::run(&database).await.unwrap_err().report().to_string();
    assert!(
        error.contains("TIM-S116") && error.contains("tim_message"),
        "{error}"
    );
    fresh.sql("ALTER TABLE elsewhere RENAME TO tim_message").await;
    fresh.sql("UPDATE tim_binding SET cluster = 'other'").await;
    assert_eq!(probe::run(&database).await.unwrap_err().cause().code, "TIM-S105");
    fresh
        .sql(&format!("UPDATE tim_binding SET cluster = '{CLUSTER}'"))
        .await;
    database.close().await;

    fresh.sql(&format!("REVOKE INSERT ON {on} FROM {user}")).await;
    let database = limited(&dsn, patient(1));
    let error = probe::run(&database).await.unwrap_err().report().to_string();
    assert!(
        error.contains("TIM-S104") && error.contains("tim_message"),
        "{error}"
    );
    fresh.sql(&format!("GRANT INSERT ON {on} TO {user}")).await;
    probe::run(&database).await.unwrap();
}

async fn batch_that_stores_nothing_is_an_error(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let (database, one) = with_friends(&fresh.dsn, patient(2)).await;
    let other = Pair::new("carol", "dave");
    other.befriend(&database).await;
    fresh.sql("ALTER TABLE tim_message RENAME TO elsewhere").await;
    let batches = [&one, &other].map(|pair| pair.batch(2, vec![pair.message(b"text")]));
    let error = append::commit(&database, &batches, NOW_NS)
        .await
        .unwrap_err()
        .to_string();
    assert!(error.contains("tim_message"), "{error}");
}

#[tokio::test]
#[ignore = "needs a database server"]
async fn failed_migration_names_the_missing_privilege() {
    let fresh = Fresh::new(Engine::Postgres).await;
    fresh.sql("REVOKE CREATE ON SCHEMA public FROM PUBLIC").await;
    let (_, database) = node_with(CLUSTER, KEY, "d0", &user(&fresh, 10).await);
    let error = migration::prepare(&database).await.unwrap_err().to_string();
    assert!(error.contains("permission denied for schema public"), "{error}");
}

#[tokio::test]
#[ignore = "needs a database server"]
async fn postgres_parameters_reach_the_session() {
    let fresh = Fresh::new(Engine::Postgres).await;
    let dsn = format!(
        "{}?application_name=a+b&options=-c+search_path%3Dchat&keepalives_idle=17",
        fresh.dsn
    );
    let users = Foreign::open(&dsn, 1, Duration::from_secs(60), 1).unwrap();
    let text = "SELECT 1 WHERE current_setting('application_name') = 'a+b' \
        AND current_setting('search_path') = 'chat' AND current_setting('tcp_keepalives_idle') = '17'";
    assert_eq!(users.rows(text, &[], 1).await.unwrap().len(), 1);
}

#[tokio::test]
#[ignore = "needs a database server"]
async fn servers_that_only_speak_the_protocol_are_refused_by_name() {
    let fresh = Fresh::new(Engine::Postgres).await;
    let dsn = format!("{}?options=-c+search_path%3Dpublic,pg_catalog", fresh.dsn);
    for (version, product) in [
        ("CockroachDB CCL v25.2.0 (x86_64-pc-linux-gnu)", "CockroachDB"),
        (
            "PostgreSQL 15.12-YB-2025.1.0.0-b0 on x86_64-pc-linux-gnu",
            "YugabyteDB",
        ),
    ] {
        let function = format!("CREATE OR REPLACE FUNCTION public.version() RETURNS text RETURN '{version}'");
        fresh.sql(&function).await;
        let report = report_of(&dsn).await;
        assert!(
            report.contains("TIM-S125") && report.contains(product),
            "{report}"
        );
    }
    assert_eq!(
        fresh
            .sql("SELECT count(*) FROM pg_tables WHERE schemaname = 'public'")
            .await,
        "0"
    );
}

#[tokio::test]
#[ignore = "needs a database server"]
async fn host_list_of_a_single_primary_mysql_server_is_accepted() {
    let fresh = Fresh::new(Engine::MariaDb).await;
    let host = format!("127.0.0.1:{}", fresh.port());
    let dsn = fresh.dsn.replace(&host, &format!("{host},{host}"));
    migration::ping(&limited(&dsn, patient(1))).await.unwrap();
}

/// Uses a server of its own, because the lock covers all databases.
#[tokio::test]
#[ignore = "needs a server"]
async fn migration_waits_for_the_lock_of_a_released_node_and_always_releases_it() {
    let server = Server::start(Kind::MariaDb).unwrap();
    let name = server.create_database().unwrap();
    let fresh = Fresh {
        engine: Engine::MariaDb,
        dsn: server.dsn(&name),
        directory: tempfile::tempdir().unwrap(),
    };
    let mut released = Raw::open(&fresh).await;
    released.run("DO GET_LOCK('tim migration', 0)").await;
    let limits = Limits {
        statement: Duration::from_secs(2),
        ..patient(1)
    };
    let database = limited(&fresh.dsn, limits);
    let mut prepare = Box::pin(migration::prepare(&database));
    // Longer than both the statement timeout and the limit for an idle transaction.
    tokio::time::timeout(Duration::from_secs(5), &mut prepare)
        .await
        .unwrap_err();
    assert_eq!(server.sql_in(&name, "SHOW TABLES").unwrap(), "");
    released.run("DO RELEASE_ALL_LOCKS()").await;
    if prepare.await.is_err() {
        // On a busy machine, a step can exceed the short statement timeout.
        migration::prepare(&limited(&fresh.dsn, patient(1)))
            .await
            .unwrap();
    }
    let is_free = || async { fresh.sql("SELECT IS_FREE_LOCK('tim migration')").await == "1" };
    assert!(is_free().await);
    fresh.sql("DROP TABLE tim_fence").await;
    migration::create_fences(&database, &crate::support::whole("d0"))
        .await
        .unwrap_err();
    until("the lock is released after a failure", is_free).await;
}

#[tokio::test]
#[ignore = "needs a server"]
async fn idle_mysql_connection_outlives_the_limit_for_idle_transactions() {
    let fresh = Fresh::new(Engine::MariaDb).await;
    let proxy = Proxy::start(fresh.port()).unwrap();
    let (database, pair) = with_friends(&fresh.dsn_through(proxy.port()), patient(1)).await;
    let accepted = proxy.accepted();
    // Idle after a commit, and then after a rollback.
    tokio::time::sleep(Duration::from_secs(4)).await;
    migration::ping(&database).await.unwrap();
    tokio::time::sleep(Duration::from_secs(4)).await;
    pair.send(&database, 2).await.unwrap();
    assert_eq!(proxy.accepted(), accepted);
}

#[tokio::test]
#[ignore = "slow"]
async fn full_tidb_is_refused_by_name() {
    // MySQL cannot be given another version text.
    if crate::database::is_mysql() {
        return;
    }
    let mut server = Server::start(Kind::MariaDb).unwrap();
    server.restart_with(&["--version=8.0.11-TiDB-v8.5.0"]).unwrap();
    let report = report_of(&server.dsn(&server.create_database().unwrap())).await;
    assert!(
        report.contains("TIM-S125") && report.contains("JSON_TABLE"),
        "{report}"
    );
}
