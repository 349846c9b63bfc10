//! Databases that are unreachable, refuse the user, are full or time out. Each case has its own error code,
//! and no error reveals a secret.

use std::future::poll_fn;
use std::net::TcpListener;
use std::process::Command;
use std::sync::Arc;
use std::task::Poll;

use tim_core::conversation::{ConversationOutcome, Refusal, Verdict};
use tim_store::{Changed, Retry, StoreError, append, load, migration};

use crate::database::{Kind, Server};
use crate::support::{
    CLUSTER, EPOCH, Engine, Fresh, KEY, NOW_NS, Pair, node_with, on_every_engine, state_of, whole,
};

on_every_engine!(missing_privilege_changes_nothing_and_recovers_after_a_grant);

fn closed_port() -> u16 {
    TcpListener::bind(("127.0.0.1", 0))
        .unwrap()
        .local_addr()
        .unwrap()
        .port()
}

#[tokio::test]
async fn an_unreachable_server_is_named_without_its_password() {
    let port = closed_port();
    for scheme in ["postgres", "mysql"] {
        let dsn = format!("{scheme}://tim:hunter2@127.0.0.1:{port}/tim");
        let (_, database) = node_with(CLUSTER, KEY, "d0", &dsn);
        let error = migration::prepare(&database).await.unwrap_err();
        assert!(matches!(error, StoreError::Unreachable { .. }), "{error:?}");
        let shown = format!("{} {:?} {database:?} {}", error.report(), error, error);
        assert!(
            shown.contains("TIM-S103") && shown.contains(&port.to_string()),
            "{shown}"
        );
        assert!(!shown.contains("hunter2"), "{shown}");
        assert_eq!((error.changed(), error.retry()), (Changed::No, Retry::Soon));
    }
}

#[tokio::test]
async fn file_in_a_missing_directory_is_unreachable() {
    let (_, database) = node_with(CLUSTER, KEY, "d0", "sqlite:/nonexistent/folder/d0.db");
    let error = migration::prepare(&database).await.unwrap_err();
    assert_eq!(error.cause().code, "TIM-S103", "{error:?}");
}

#[tokio::test]
#[ignore = "needs a database server"]
async fn missing_database_is_reported_as_access_denied() {
    for engine in [Engine::Postgres, Engine::MariaDb] {
        let fresh = Fresh::new(engine).await;
        let (_, database) = node_with(CLUSTER, KEY, "d0", &format!("{}_missing", fresh.dsn));
        let error = migration::prepare(&database).await.unwrap_err();
        assert_eq!(error.cause().code, "TIM-S104", "{error:?}");
    }
}

/// The server would end a connection that idles in a transaction, and the next request that takes it from the
/// pool would fail.
#[tokio::test]
#[ignore = "needs a database server"]
async fn cancellation_at_any_step_leaves_no_open_transaction() {
    const OPEN: &str = "SELECT pid::bigint FROM pg_stat_activity \
        WHERE datname = current_database() AND state = 'idle in transaction'";
    let fresh = Fresh::new(Engine::Postgres).await;
    let database = fresh.node().await;
    for steps in (1..=4).cycle().take(12) {
        let mut ping = Box::pin(migration::ping(&database));
        let mut left = steps;
        poll_fn(move |context| {
            left -= 1;
            let is_over = ping.as_mut().poll(context).is_ready() || left == 0;
            if is_over { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
        let process = fresh.sql(OPEN).await;
        if process.is_empty() {
            continue;
        }
        while fresh.sql(OPEN).await == process {}
        let alive = format!("SELECT count(*) FROM pg_stat_activity WHERE pid = {process}");
        assert_eq!(
            fresh.sql(&alive).await,
            "1",
            "ended by the server, given up at step {steps}"
        );
    }
}

async fn missing_privilege_changes_nothing_and_recovers_after_a_grant(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let name = fresh.dsn.rsplit('/').next().unwrap().to_owned();
    let (grants, dsn) = match engine {
        // SQLite has no users, and directory permissions do not stop root.
        Engine::Sqlite => return,
        Engine::Postgres => (
            [
                format!("CREATE ROLE poor_{name} LOGIN"),
                format!("GRANT CREATE ON SCHEMA public TO poor_{name}"),
            ],
            fresh.dsn.replace("postgres@", &format!("poor_{name}@")),
        ),
        Engine::MariaDb => (
            [
                format!("CREATE USER poor_{name}@'127.0.0.1' IDENTIFIED BY 'hunter2'"),
                format!("GRANT ALL ON {name}.* TO poor_{name}@'127.0.0.1'"),
            ],
            fresh.dsn.replace("root@", &format!("poor_{name}:hunter2@")),
        ),
    };
    fresh.sql(&grants[0]).await;
    if engine == Engine::MariaDb {
        fresh
            .sql(&format!("GRANT SELECT ON {name}.* TO poor_{name}@'127.0.0.1'"))
            .await;
        let wrong = dsn.replace("hunter2", "hunter3");
        let error = migration::prepare(&node_with(CLUSTER, KEY, "d0", &wrong).1)
            .await
            .unwrap_err();
        assert_eq!(error.cause().code, "TIM-S104", "{error:?}");
    }
    let (_, database) = node_with(CLUSTER, KEY, "d0", &dsn);
    let error = migration::prepare(&database).await.unwrap_err();
    assert_eq!(error.cause().code, "TIM-S104", "{error:?}");
    assert!(!format!("{error:?}").contains("hunter"));
    fresh.sql(&grants[1]).await;
    migration::prepare(&database).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a database server"]
async fn unresponsive_server_times_out_and_recovers() {
    let server = tokio::task::spawn_blocking(|| Server::start(Kind::MariaDb).unwrap())
        .await
        .unwrap();
    let (_, database) = node_with(
        CLUSTER,
        KEY,
        "d0",
        &server.dsn(&server.create_database().unwrap()),
    );
    migration::prepare(&database).await.unwrap();
    migration::create_fences(&database, &whole("d0")).await.unwrap();
    let pair = Pair::new("alice", "bob");
    pair.befriend(&database).await;
    server.signal("STOP").unwrap();
    let error = append::commit(&database, &[pair.batch(2, vec![pair.message(b"text")])], NOW_NS)
        .await
        .unwrap_err();
    assert!(
        matches!(error, StoreError::Timeout { .. } | StoreError::Unreachable { .. }),
        "{error:?}"
    );
    assert_eq!(error.changed(), Changed::No);
    server.signal("CONT").unwrap();
    let outcome = append::commit(&database, &[pair.batch(2, vec![pair.message(b"text")])], NOW_NS)
        .await
        .unwrap()
        .remove(0);
    assert!(matches!(outcome, ConversationOutcome::Done { .. }), "{outcome:?}");
}

/// The environment variable that passes the directory to [`full_disk_process`].
const FULL_FOLDER: &str = "TIM_STORE_TEST_FULL_FOLDER";

/// The number of small and large messages that are attempted on the full disk.
const FULL_ATTEMPTS: usize = 60;

fn assert_resent_message_is_not_refused(outcomes: &[ConversationOutcome]) {
    let [ConversationOutcome::Done { verdicts, .. }] = outcomes else {
        panic!("{outcomes:?}");
    };
    assert!(
        matches!(
            verdicts[..],
            [Verdict::Refuse(Refusal::DiskFull), Verdict::Known(_)]
        ),
        "{verdicts:?}"
    );
}

/// Writes to a SQLite file on a small volume until it is full, then frees space. Without [`FULL_FOLDER`] it
/// does nothing.
#[tokio::test]
#[ignore = "runs only as a child of another test"]
async fn full_disk_process() {
    let Ok(folder) = std::env::var(FULL_FOLDER) else {
        return;
    };
    let (_, database) = node_with(CLUSTER, KEY, "d0", &format!("sqlite:{folder}/d0.db"));
    // Occupies the space that is freed below.
    std::fs::write(format!("{folder}/ballast"), vec![1; 1 << 20]).unwrap();
    migration::prepare(&database).await.unwrap();
    migration::create_fences(&database, &whole("d0")).await.unwrap();
    let pair = Pair::new("alice", "bob");
    pair.befriend(&database).await;
    let mut stored = pair.batch(2, vec![pair.message(b"stored")]);
    append::commit(&database, std::slice::from_ref(&stored), NOW_NS)
        .await
        .unwrap();
    let mut version = 3;
    let error = loop {
        let messages = (0..20).map(|_| pair.message(&[b'x'; 1_000])).collect();
        match append::commit(&database, &[pair.batch(version, messages)], NOW_NS).await {
            Ok(outcomes) => {
                assert!(
                    matches!(outcomes[0], ConversationOutcome::Done { .. }),
                    "{outcomes:?}"
                );
                version += 1;
            }
            Err(error) => break error,
        }
    };
    assert_eq!(
        (error.cause().code, error.changed()),
        ("TIM-S107", Changed::No),
        "{error:?}"
    );
    assert!(version > 4, "some of it was written");
    // Every write that still fits is durable at once, and visible to a reader.
    for attempt in 0..FULL_ATTEMPTS {
        let size = if attempt % 3 == 0 { 10 } else { 100_000 };
        let messages = vec![pair.message(&vec![b'x'; size])];
        if append::commit(&database, &[pair.batch(version, messages)], NOW_NS)
            .await
            .is_ok()
        {
            version += 1;
        }
        let states = load::open_conversations(&database, &[(pair.id, EPOCH)])
            .await
            .unwrap();
        assert_eq!(
            states[0].as_ref().unwrap().version.0,
            version,
            "attempt {attempt}"
        );
    }
    Arc::make_mut(&mut stored.submissions[0]).attempt = 2;
    let mut resent = pair.batch(version, vec![pair.message(b"new")]);
    resent.submissions.extend(stored.submissions);
    assert_resent_message_is_not_refused(&append::refuse_for_full_disk(&database, &[resent]).await.unwrap());
    // Reads still work, and every acknowledged message is stored.
    let state = state_of(&database, &pair).await;
    assert_eq!(state.version.0, version);
    std::fs::remove_file(format!("{folder}/ballast")).unwrap();
    let outcomes = append::commit(
        &database,
        &[pair.batch(version, vec![pair.message(b"room")])],
        NOW_NS,
    )
    .await
    .unwrap();
    assert!(
        matches!(outcomes[0], ConversationOutcome::Done { .. }),
        "{outcomes:?}"
    );
    println!("full and healed");
}

#[test]
#[ignore = "needs unshare and user namespaces"]
fn writes_fail_on_a_full_disk_and_recover() {
    let folder = tempfile::tempdir().unwrap();
    let script = r#"mount -t tmpfs -o size=4m tmpfs "$1" && shift && exec "$@""#;
    let output = Command::new("unshare")
        .args(["--user", "--map-root-user", "--mount", "sh", "-c", script, "sh"])
        .arg(folder.path())
        .arg(std::env::current_exe().unwrap())
        .args([
            "--ignored",
            "--exact",
            "--nocapture",
            "failures::full_disk_process",
        ])
        .env(FULL_FOLDER, folder.path())
        .output()
        .expect("unshare is part of the package util-linux");
    let said = String::from_utf8_lossy(&output.stdout);
    assert!(
        said.contains("full and healed"),
        "{said}{}",
        String::from_utf8_lossy(&output.stderr)
    );
}
