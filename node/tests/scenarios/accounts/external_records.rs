//! Rows and password hashes that other systems wrote.

#![allow(clippy::unwrap_used, clippy::panic, reason = "tests")]

use crate::support::TestCluster;
use crate::support::administered::Administered;
use crate::support::database::Kind;
use crate::support::datacenters::{Deployment, EAST, WEST};
use crate::support::operators::Operators;
use crate::support::person::code;
use crate::support::raw::{self, DOMAIN, Raw};
use serde_json::json;
use tim_wire::Command;
use tim_wire::structs::business;

/// Hashes of `secret`, made with argon2-cffi and Python's bcrypt.
const HASHES: [&str; 7] = [
    "$argon2id$v=19$m=64,t=2,p=1$c2FsdHNhbHRzYWx0c2FsdA$eUWKzbZCIi4VmYKY1KZwqw",
    "$argon2id$v=19$m=64,p=4,t=2$c2FsdHNhbHRzYWx0c2FsdHNhbHRzYWx0c2FsdHNhbHRzYWx0c2FsdHNhbHRzYWx0$YIixcgVjSlqWo0YIm1A8/DZyND/XfW6EYZ8CrowBxzDyZDhv981rLeFvU4MRFTbmqiFvUelIbrM8lCgDrwKFKA",
    "$argon2i$v=19$m=64,t=2,p=2$c2FsdHNhbHQ$GFdHczYwvP1Owb6f7aI9OsEDSkw4UhOOnWZgUMnZ0Uc",
    "$argon2d$v=19$m=64,t=2,p=1$c2FsdHNhbHRzYWx0c2FsdA$+1LvNAYDcxrGbFBXsm25Z+qhXUQeoXic",
    "$argon2i$v=16$m=64,t=2,p=1$c2FsdHNhbHRzYWx0c2FsdA$gdYIwSJ6YosIVY5jLelOErtfQGexTIG2/dcWlt7bXOY",
    "$argon2i$m=64,t=2,p=1$c2FsdHNhbHRzYWx0c2FsdA$gdYIwSJ6YosIVY5jLelOErtfQGexTIG2/dcWlt7bXOY",
    BCRYPT,
];
const BCRYPT: &str = "$2a$04$FrEXaV6cdnWZ/5EB5oiAkez7POLDoCPbGOyRk1AT6g1oHseuoKHxq";
const LOGIN: &str = "login = \"SELECT id, hash FROM people WHERE name = ?\"";
const MANY_SESSIONS: &str = "[sessions]\nper_account_max = 10\nper_device_class_max = 10\n";

/// Logs in, and returns the account ID or the error code.
async fn log_in(cluster: &TestCluster, name: &str, password: &str) -> Result<String, i32> {
    let (_, ack) = Raw::attempt(cluster.port(0), &raw::auth(name, password)).await;
    code(&ack).map_or_else(|| Ok(ack.n.unwrap()), Err)
}

/// Creates the table `people` from rows of SQL literals.
async fn people(operators: &Operators, id_type: &str, rows: &[String]) {
    let create = format!("CREATE TABLE people (id {id_type}, name VARCHAR(64), hash VARCHAR(255))");
    operators.run(&create).await;
    let insert = format!("INSERT INTO people VALUES ({})", rows.join("), ("));
    operators.run(&insert).await;
}

/// Starts a node whose backoff after a failure of the user database is one minute.
async fn node(operators: &Operators, statements: &str) -> TestCluster {
    let mut cluster = TestCluster::prepare(1, &["d0"]);
    let section = operators.configuration(&cluster, statements);
    cluster.extra = section.replace("backoff_millis = 100", "backoff_millis = 60000") + MANY_SESSIONS;
    cluster.run_all().await;
    cluster
}

#[tim_macros::scenario]
async fn imported_hashes_of_every_variant_log_in() {
    let it = Administered::start(1, MANY_SESSIONS).await;
    for (number, hash) in HASHES.iter().enumerate() {
        let name = format!("user{number}");
        let line = json!({"name": name, "domain": DOMAIN, "passwordHash": hash});
        let (_, result) = it.api("POST", "/accounts/import", line).await;
        assert_eq!(result["created"], 1, "{hash}: {result}");
        assert_eq!(log_in(&it.cluster, &name, "wrong").await, Err(4105), "{hash}");
        // The first login may replace the hash.
        for _ in 0..2 {
            assert!(log_in(&it.cluster, &name, "secret").await.is_ok(), "{hash}");
        }
    }
}

#[tim_macros::scenario]
async fn external_user_first_logs_in_on_both_sides_of_a_cut() {
    let operators = Operators::new(None);
    people(&operators, "TEXT", &[format!("'1', 'alice', '{BCRYPT}'")]).await;
    let mut sites = Deployment::prepare(&[1, 1]);
    for site in [EAST, WEST] {
        sites[site].extra = operators.configuration(&sites[site], LOGIN) + MANY_SESSIONS;
    }
    sites.run_all().await;
    sites.cut(EAST, WEST);
    for site in [WEST, EAST] {
        assert_eq!(log_in(&sites[site], "alice", "secret").await.as_deref(), Ok("1"));
    }
    sites
        .until_peer_where(WEST, EAST, "owed", |peer| peer["owed"] != 0)
        .await;
    sites.heal(EAST, WEST);
    sites.in_sync().await;
    assert_eq!(log_in(&sites[EAST], "alice", "secret").await.as_deref(), Ok("1"));
}

#[tim_macros::scenario]
async fn wrong_dsn_leaves_the_user_database_in_use() {
    let operators = Operators::new(None);
    people(&operators, "TEXT", &[format!("'1', 'alice', '{BCRYPT}'")]).await;
    let cluster = node(&operators, LOGIN).await;
    let root = cluster.directory.path();
    let wrong = format!("sqlite://{}/absent.db", root.display());
    crate::support::replace_file(&root.join("users.dsn"), &wrong);
    crate::support::eventually("the refusal", async || {
        assert_eq!(log_in(&cluster, "alice", "secret").await.as_deref(), Ok("1"));
        cluster.status(0).await["inputs"][0]["setting"] == "accounts.database.dsn_file"
    })
    .await;
}

#[tim_macros::scenario]
async fn an_unusable_row_fails_only_its_own_login() {
    let operators = Operators::new(None);
    let mut usable = HASHES.map(str::to_owned).to_vec();
    usable.extend([
        format!("{{bcrypt}}{BCRYPT}"),
        format!("argon2{}", HASHES[0]),
        format!("{BCRYPT}   "),
    ]);
    let unusable = [
        "'a', 'null', NULL".to_owned(),
        "'b', 'empty', ''".to_owned(),
        "'c', 'locked', '!'".to_owned(),
        format!("'d', 'suspended', '!{BCRYPT}'"),
        "'e', 'plain', 'secret'".to_owned(),
        format!("'f', 'slow', '{}'", BCRYPT.replace("$04$", "$31$")),
        format!("'g', 'large', '{}'", HASHES[0].replace("m=64", "m=4294967295")),
        format!("NULL, 'no id', '{BCRYPT}'"),
        format!("'a|b', 'invalid id', '{BCRYPT}'"),
    ];
    let rows = usable
        .iter()
        .enumerate()
        .map(|(id, hash)| format!("'{id}', 'user{id}', '{hash}'"));
    people(
        &operators,
        "TEXT",
        &rows.chain(unusable.clone()).collect::<Vec<_>>(),
    )
    .await;
    let cluster = node(&operators, LOGIN).await;
    for row in &unusable {
        let name = row.split(", ").nth(1).unwrap().trim_matches('\'');
        assert_eq!(log_in(&cluster, name, "secret").await, Err(4105), "{name}");
    }
    for (id, hash) in usable.iter().enumerate() {
        let name = format!("user{id}");
        assert_eq!(
            log_in(&cluster, &name, "secret").await,
            Ok(id.to_string()),
            "{hash}"
        );
    }
    assert!(!cluster.status(0).await.to_string().contains("TIM-N125"));
    let log = cluster.log(0);
    let warnings = log
        .lines()
        .filter(|line| line.contains(" WARN ") && line.contains("TIM-N135"));
    assert_eq!(warnings.count(), 1, "{log}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn unsigned_ids_select_their_own_accounts() {
    let operators = Operators::new(Some(Kind::MariaDb));
    let ids = ["1", "2", "200", "18446744073709551615"];
    let rows = ids.map(|id| format!("{id}, 'user{id}', '{BCRYPT}'"));
    people(&operators, "BIGINT UNSIGNED", &rows).await;
    let roster = "SELECT id FROM people WHERE id <> ? UNION ALL SELECT NULL";
    let mut cluster = node(&operators, &format!("{LOGIN}\nroster = \"{roster}\"")).await;
    for id in ids {
        assert_eq!(
            log_in(&cluster, &format!("user{id}"), "secret").await.as_deref(),
            Ok(id)
        );
    }
    let mut client = cluster.login(0, "user2").await;
    client.asks(business::ROSTER, "").await;
    let friends = client.nodes().await;
    assert_eq!(friends.nodelist.unwrap(), [ids[0], ids[3], ids[2]]);

    cluster.kill(0);
    cluster.extra = cluster.extra.replace("SELECT id, hash", "SELECT NOW(), hash");
    cluster.spawn(0);
    assert_ne!(cluster.ended(0).await, Some(0));
    let log = cluster.log(0);
    assert!(
        log.contains("TIM-C102") && log.contains("accounts.database.login: the first"),
        "{log}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn padded_ids_are_trimmed_unless_their_account_exists() {
    let operators = Operators::new(Some(Kind::Postgres));
    let rows = [("7       ", "old"), ("8", "new")].map(|(id, name)| format!("'{id}', '{name}', '{BCRYPT}'"));
    people(&operators, "TEXT", &rows).await;
    let exists = "SELECT COUNT(*) FROM people WHERE CAST(id AS INTEGER) = CAST(? AS INTEGER)";
    let mut cluster = node(&operators, &format!("{LOGIN}\nexists = \"{exists}\"")).await;
    // Creates the account that release 0.1.0 created for a CHAR(8) column.
    assert_eq!(log_in(&cluster, "old", "secret").await.as_deref(), Ok("7       "));
    cluster.kill(0);
    operators.run("ALTER TABLE people ALTER id TYPE CHAR(8)").await;
    cluster.run_all().await;

    // Values that PostgreSQL rejects are not an outage.
    assert_eq!(log_in(&cluster, "nul\0", "secret").await, Err(4105));
    let mut client = cluster.login(0, "new").await;
    client.add_friend("not a number").await;
    let refused = client.ack(Command::Business).await;
    assert_eq!(refused.error.unwrap().code, Some(4106));

    assert_eq!(log_in(&cluster, "old", "secret").await.as_deref(), Ok("7       "));
    assert_eq!(log_in(&cluster, "new", "secret").await.as_deref(), Ok("8"));
}
