//! External users: `users = "anyone"`, an external user database on every engine, and accounts imported with
//! upstream tim's password hashes.

#![allow(
    clippy::unwrap_used,
    clippy::panic,
    clippy::too_many_lines,
    reason = "tests, with each scenario in one function"
)]

use crate::support::administered::Administered;
use crate::support::database::Kind;
use crate::support::databases::Databases;
use crate::support::operators::Operators;
use crate::support::person::by_token;
use crate::support::raw::{self, DOMAIN, Raw};
use crate::support::{TestCluster, eventually, reference};
use serde_json::json;
use tim_core::id::AccountId;
use tim_store::account;
use tim_wire::structs::business;
use tim_wire::{Command, Encoding, IdScheme, Tid, TimAuth, TimMessage, TimPresence, TimReq};

fn named(name: &str, password: Option<&str>) -> TimAuth {
    TimAuth {
        name: Some(name.to_owned()),
        pwd: password.map(str::to_owned),
        ..TimAuth::default()
    }
}

/// Logs in and fetches the offline messages. Returns the session or the error code.
async fn log_in(port: u16, auth: &TimAuth) -> Result<Raw, i32> {
    let (mut client, ack) = Raw::attempt(port, auth).await;
    match ack.error {
        None => {
            assert_eq!(ack.n, auth.name, "the account is the name");
            client.offline().await;
            Ok(client)
        }
        Some(error) => Err(error.code.unwrap()),
    }
}

async fn ask(client: &mut Raw, rtype: i32, node: &str) {
    let request = TimReq {
        rtype: Some(rtype),
        node: Some(node.to_owned()),
        req_str: Some(String::new()),
        ..TimReq::default()
    };
    client.send_struct(Command::Business, &request).await;
}

#[tim_macros::scenario]
async fn anyone_logs_in_and_writes_to_anyone() {
    let cluster = TestCluster::start_with(
        3,
        &["d0", "d1"],
        "[accounts]\nids = \"names\"\nusers = \"anyone\"\n",
    )
    .await;
    let [first, second, third] = [0, 1, 2].map(|node| cluster.port(node));
    let mut anna = log_in(first, &named("anna", None)).await.unwrap();
    let mut otto = log_in(second, &named("otto", Some("whatever"))).await.unwrap();
    anna.say("otto", "hello").await;
    assert_eq!(anna.text().await, "hello");
    assert_eq!(otto.text().await, "hello");
    // The recipient has never logged in.
    anna.say("ida", "welcome").await;
    assert_eq!(anna.text().await, "welcome");
    let mut ida = Raw::logged_in(third, &named("ida", None)).await;
    let missed = ida.offline().await;
    assert_eq!(missed[0].data_string.as_deref(), Some("welcome"));
    for wrong in ["", "a|b"] {
        assert_eq!(
            log_in(first, &named(wrong, None)).await.unwrap_err(),
            4105,
            "{wrong:?}"
        );
    }
    let registered = raw::post(first, Command::Register, Encoding::Json, &named("new", Some("x"))).await;
    assert_eq!(registered.error.unwrap().code, Some(5103));
    let token = raw::post(first, Command::Token, Encoding::Json, &named("zoe", Some("x"))).await;
    let auth = by_token(tim_wire::Token::Text(token.n.unwrap()));
    let mut zoe = Raw::connect(second).await;
    zoe.send_struct(Command::Auth, &auth).await;
    assert_eq!(zoe.ack(Command::Auth).await.n.as_deref(), Some("zoe"));
    // Blocks still apply.
    ask(&mut zoe, business::BLOCK_ROSTER, "otto").await;
    assert!(zoe.ack(Command::Business).await.ok);
    otto.say("zoe", "are you there?").await;
    assert_eq!(otto.error_code(Command::Message).await, 4110);
    assert!(
        cluster.log(0).contains("accounts.users is \"anyone\""),
        "the setting is logged"
    );
}

/// Creates the tables of users and friendships.
async fn fill(operators: &Operators) {
    operators
        .run("CREATE TABLE people (id VARCHAR(64), name VARCHAR(64), secret VARCHAR(64))")
        .await;
    operators
        .run("CREATE TABLE friends (one VARCHAR(64), other VARCHAR(64))")
        .await;
    for name in ["anna", "otto", "ida"] {
        let values = format!("'{name}', '{name}', 'secret of {name}'");
        operators
            .run(&format!(
                "INSERT INTO people (id, name, secret) VALUES ({values})"
            ))
            .await;
    }
    for (one, other) in [("anna", "otto"), ("otto", "anna"), ("anna", "ida")] {
        operators
            .run(&format!(
                "INSERT INTO friends (one, other) VALUES ('{one}', '{other}')"
            ))
            .await;
    }
}

/// Checks that an invalid statement stops the start, and that the log names the key, the cause and the
/// remedy.
async fn invalid_statements_stop_the_start(cluster: &mut TestCluster) {
    let right = cluster.extra.clone();
    let login = "SELECT id FROM people WHERE name = ? AND secret = ?";
    let roster = "SELECT other FROM friends WHERE one = ?";
    for (statement, wrong, told) in [
        (
            login,
            "SELECT id FROM people WHERE name = ?",
            [
                "accounts.database.login",
                "column 2 is missing: the password hash",
                "the account ID, the password hash",
            ],
        ),
        (
            roster,
            "SELECT other FROM no_friends WHERE one = ?",
            ["accounts.database.roster", "rejected the statement", "no_friends"],
        ),
        (
            "SELECT COUNT(*) FROM people WHERE id = ?",
            "SELECT name FROM people WHERE id = ?",
            [
                "accounts.database.exists",
                "the first result column has type",
                "an integer",
            ],
        ),
    ] {
        cluster.extra = right.replace(statement, wrong);
        cluster.spawn(0);
        assert_ne!(cluster.ended(0).await, Some(0));
        let log = cluster.log(0);
        assert!(log.contains("TIM-C102"), "{log}");
        for part in told {
            assert!(log.contains(part), "{part}: {log}");
        }
    }
    cluster.extra = right;
}

/// Checks that a broadcast presence reaches the friends that the external database lists.
async fn presence_reaches(anna: &mut Raw, friends: [&mut Raw; 2]) {
    let presence = TimPresence::default();
    anna.send_struct(Command::BroadcastPresence, &presence).await;
    for friend in friends {
        let told = friend.presence().await;
        assert_eq!(told.from_tid.unwrap().node, "anna");
    }
}

/// Checks that a presence gets no error while the user database is down. An error would end clients that
/// greet every new user.
async fn presence_gets_no_error_during_an_outage(cluster: &TestCluster, anna: &mut Raw) {
    let greeting = TimPresence {
        to_tid: Some(Tid::of("stranger")),
        ..TimPresence::default()
    };
    anna.send_struct(Command::Presence, &greeting).await;
    anna.ping().await;
    assert!(anna.waiting_ack(Command::Presence).is_none());
    let counted = |line: &str| {
        line.starts_with("tim_message_rejected") && line.contains("error_type=\"user_database_fails\"")
    };
    cluster
        .until(0, "/metrics", "a presence is counted", |_, body| {
            body.lines().any(counted)
        })
        .await;
}

async fn external_user_database(kind: Option<Kind>) {
    let operators = Operators::new(kind);
    fill(&operators).await;
    let mut cluster = TestCluster::prepare(2, &["d0", "d1"]).steady();
    let statements = "login = \"SELECT id FROM people WHERE name = ? AND secret = ?\"\n\
                      exists = \"SELECT COUNT(*) FROM people WHERE id = ?\"\n\
                      may_message = \"SELECT COUNT(*) FROM friends WHERE one = ? AND other = ?\"\n\
                      roster = \"SELECT other FROM friends WHERE one = ?\"\n\
                      remembered_millis = 600000";
    cluster.extra = operators.configuration(&cluster, statements);
    invalid_statements_stop_the_start(&mut cluster).await;
    cluster.run_all().await;
    let [first, second] = [0, 1].map(|node| cluster.port(node));
    let secret = |name: &str| named(name, Some(&format!("secret of {name}")));
    let mut anna = log_in(first, &secret("anna")).await.unwrap();
    let mut otto = log_in(second, &secret("otto")).await.unwrap();
    for wrong in [
        named("anna", Some("other")),
        named("nobody", Some("x")),
        named("anna", None),
    ] {
        assert_eq!(log_in(first, &wrong).await.unwrap_err(), 4105);
    }
    // Credentials are bound as parameters, so SQL injection fails.
    let spliced = named("anna", Some("' OR '1' = '1"));
    assert_eq!(log_in(first, &spliced).await.unwrap_err(), 4105);
    for _ in 0..2 {
        anna.say("otto", "hello").await;
        assert_eq!(
            (anna.text().await, otto.text().await),
            ("hello".to_owned(), "hello".to_owned())
        );
    }
    let mut ida = log_in(second, &secret("ida")).await.unwrap();
    ida.say("anna", "may I?").await;
    assert_eq!(ida.error_code(Command::Message).await, 4105);
    let mut stream = TimMessage::direct("otto", tim_wire::structs::operation::STREAM);
    stream.data_string = Some("live".to_owned());
    anna.send_struct(Command::Message, &stream).await;
    assert_eq!(
        otto.unconfirmed_message().await.0.data_string.as_deref(),
        Some("live")
    );
    ask(&mut anna, business::ROSTER, "").await;
    let roster = anna.nodes().await;
    assert_eq!(roster.nodelist.unwrap(), ["ida", "otto"]);
    presence_reaches(&mut anna, [&mut ida, &mut otto]).await;
    for operation in [
        business::ADD_ROSTER,
        business::REMOVE_ROSTER,
        business::BLOCK_ROSTER,
    ] {
        ask(&mut anna, operation, "ida").await;
        assert_eq!(anna.error_code(Command::Business).await, 4107);
    }
    let registered = raw::post(first, Command::Register, Encoding::Json, &named("new", Some("x"))).await;
    assert_eq!(registered.error.unwrap().code, Some(4107));
    // The database fails and recovers.
    operators.run("ALTER TABLE people RENAME TO gone").await;
    assert_eq!(log_in(first, &secret("otto")).await.unwrap_err(), 5104);
    let told = cluster.status(0).await.to_string();
    assert!(told.contains("TIM-N125") && !told.contains("secret of"), "{told}");
    anna.say("otto", "still here").await;
    assert_eq!(otto.text().await, "still here");
    presence_gets_no_error_during_an_outage(&cluster, &mut anna).await;
    operators.run("ALTER TABLE gone RENAME TO people").await;
    eventually("the user database is used again", async || {
        log_in(first, &named("ida", Some("other"))).await.unwrap_err() == 4105
    })
    .await;
}

#[tim_macros::scenario]
async fn external_user_database_on_sqlite() {
    external_user_database(None).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn external_user_database_on_postgresql() {
    external_user_database(Some(Kind::Postgres)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn external_user_database_on_mariadb() {
    external_user_database(Some(Kind::MariaDb)).await;
}

/// Deletes an external user's account, and checks that its next login creates a new one.
async fn deleted_and_back(it: &Administered, anna: &TimAuth, otto: &TimAuth) {
    let port = it.cluster.port(0);
    let mut otto_online = log_in(port, otto).await.unwrap();
    let mut session = log_in(port, anna).await.unwrap();
    session.say("otto", "hello").await;
    assert_eq!(session.text().await, "hello");
    assert_eq!(otto_online.text().await, "hello");
    otto_online.say("anna", "and hello").await;
    assert_eq!(session.text().await, "and hello");
    let delete = ("DELETE", "/accounts/anna");
    assert_eq!(it.call(0, &it.admin, delete, json!(null)).await.0, 202);
    assert_eq!(session.closed().await, Some(1008));
    let refused = log_in(port, anna).await.unwrap_err();
    assert_eq!(refused, 4105, "not before it is done");
    it.await_deletions(0).await;
    let mut anna = log_in(port, anna).await.unwrap();
    otto_online.say("anna", "welcome").await;
    assert_eq!(anna.text().await, "welcome");
    let (code, _) = it.get(0, "/accounts/anna/profile").await;
    assert_eq!(code, 200);
    // The deleted account's messages are erased.
    let history = ("GET", "/accounts/otto/history/anna");
    let (_, page) = it.call(0, &it.admin, history, json!(null)).await;
    let page = page["messages"].as_array().unwrap();
    let texts: Vec<_> = page.iter().filter_map(|one| one["text"].as_str()).collect();
    assert!(
        texts.contains(&"and hello") && !texts.contains(&"hello"),
        "{texts:?}"
    );
}

#[tim_macros::scenario]
async fn deleted_name_can_log_in_again_if_anyone_may() {
    let more = "[accounts]\nids = \"names\"\nusers = \"anyone\"\n[accounts.deletion]\nsettle_seconds = 8";
    let it = Administered::start(1, more).await;
    has_a_profile_before_its_first_login(&it, "ida").await;
    deleted_and_back(&it, &named("anna", None), &named("otto", None)).await;
}

/// Starts a node with an external user database whose permissions it does not cache.
async fn node_with_users_of(operators: &Operators) -> Administered {
    fill(operators).await;
    let cluster = TestCluster::prepare(1, &["d0", "d1"]);
    let file = cluster.directory.path().join("users.dsn");
    std::fs::write(&file, &operators.dsn).unwrap();
    let more = format!(
        "[accounts]\nids = \"names\"\nusers = \"database\"\n[accounts.deletion]\nsettle_seconds = 8\n\
         [accounts.database]\ndsn_file = \"{}\"\ntimeout_millis = 30000\nremembered_millis = 0\n\
         login = \"SELECT id FROM people WHERE name = ? AND secret = ?\"\n\
         may_message = \"SELECT COUNT(*) FROM friends WHERE one = ? AND other = ?\"\n",
        file.display()
    );
    Administered::start_on(cluster, &more).await
}

#[tim_macros::scenario]
async fn deleted_external_user_can_log_in_again() {
    let operators = Operators::new(None);
    let it = node_with_users_of(&operators).await;
    let secret = |name: &str| named(name, Some(&format!("secret of {name}")));
    deleted_and_back(&it, &secret("anna"), &secret("otto")).await;
    // A user that the external database has removed cannot.
    operators.run("DELETE FROM people WHERE id = 'anna'").await;
    let port = it.cluster.port(0);
    assert_eq!(log_in(port, &secret("anna")).await.unwrap_err(), 4105);
}

/// Starts a node with an external user database that has the statement `exists`.
async fn node_with_exists_statement(operators: &Operators) -> Administered {
    fill(operators).await;
    let cluster = TestCluster::prepare(1, &["d0"]);
    let statements = "login = \"SELECT id FROM people WHERE name = ? AND secret = ?\"\n\
                      exists = \"SELECT COUNT(*) FROM people WHERE id = ?\"";
    let users = operators.configuration(&cluster, statements);
    Administered::start_on(cluster, &users).await
}

/// Checks that the profile of an account that has never logged in can be read and changed.
async fn has_a_profile_before_its_first_login(it: &Administered, account: &str) {
    let path = format!("/accounts/{account}/profile");
    let (code, told) = it.get(0, &path).await;
    assert_eq!((code, &told["nickname"]), (200, &json!(null)), "{told}");
    let nickname = json!({"nickname": "Annie"});
    let (code, told) = it.call(0, &it.operate, ("PATCH", &path), nickname).await;
    assert_eq!((code, &told["nickname"]), (200, &json!("Annie")), "{told}");
    let auth = named(account, Some(&format!("secret of {account}")));
    log_in(it.cluster.port(0), &auth).await.unwrap();
    let (_, told) = it.get(0, &path).await;
    assert_eq!(told["nickname"], "Annie", "the login leaves it as it is");
}

#[tim_macros::scenario]
async fn external_user_has_a_profile_before_its_first_login() {
    let operators = Operators::new(None);
    let it = node_with_exists_statement(&operators).await;
    has_a_profile_before_its_first_login(&it, "anna").await;
    let nobody = "/accounts/nobody/profile";
    let calls = [
        (&it.read, "GET", json!(null)),
        (&it.operate, "PATCH", json!({"nickname": "No"})),
    ];
    for (token, method, body) in calls {
        let (code, told) = it.call(0, token, (method, nobody), body).await;
        assert_eq!((code, told["code"].as_str()), (404, Some("TIM-A105")), "{method}");
    }
}

#[tim_macros::scenario]
async fn external_user_can_be_blocked_before_its_first_login() {
    let operators = Operators::new(None);
    let it = node_with_exists_statement(&operators).await;
    let port = it.cluster.port(0);
    let anna = named("anna", Some("secret of anna"));
    let hour = json!({"seconds": 3600});
    let block = ("PUT", "/accounts/anna/block");
    let (code, told) = it.call(0, &it.operate, block, hour.clone()).await;
    assert_eq!(code, 200, "{told}");
    assert_eq!(log_in(port, &anna).await.unwrap_err(), 4105);
    let lift = ("DELETE", "/accounts/anna/block");
    let (code, told) = it.call(0, &it.operate, lift, json!(null)).await;
    assert_eq!(code, 200, "{told}");
    log_in(port, &anna).await.unwrap();
    let nobody = ("PUT", "/accounts/nobody/block");
    let (code, told) = it.call(0, &it.operate, nobody, hour).await;
    assert_eq!((code, told["code"].as_str()), (404, Some("TIM-A105")));
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn history_is_empty_after_both_accounts_are_deleted() {
    let operators = Operators::new(None);
    let it = node_with_users_of(&operators).await;
    let port = it.cluster.port(0);
    let secret = named("otto", Some("secret of otto"));
    let mut otto = log_in(port, &secret).await.unwrap();
    otto.say("anna", "hello").await;
    assert_eq!(otto.text().await, "hello");
    let delete = async |path: &str| {
        let (code, _) = it.api("DELETE", path, json!(null)).await;
        assert_eq!(code, 202);
    };
    delete("/accounts/anna").await;
    // A message during Anna's deletion must not hide Otto's earlier one from his own deletion.
    otto.say("anna", "are you there?").await;
    otto.ping().await;
    it.await_deletions(0).await;
    delete("/accounts/otto").await;
    it.await_deletions(0).await;
    let history = ("GET", "/accounts/anna/history/otto");
    let (code, page) = it.call(0, &it.admin, history, json!(null)).await;
    assert_eq!((code, &page["messages"]), (200, &json!([])), "{page}");
}

/// Returns an account's stored password hash.
async fn stored_hash(cluster: &TestCluster, account: &AccountId) -> String {
    let (database, epoch) = Databases::of(cluster).await.at(account.as_bytes());
    let found = account::find(&database, epoch, account).await.unwrap();
    found.unwrap().password_hash
}

#[tim_macros::scenario]
async fn upstream_hashes_are_imported_and_replaced_at_login() {
    let it = Administered::start(1, "[sessions]\nper_account_max = 10\nper_device_class_max = 10").await;
    let (id, hash) = reference::account("bob", "old one");
    let (_, number) = reference::account_of_2_0("otto", "older one");
    let (erik, erik_hash) = reference::account("erik", "of erik");
    let uuid = IdScheme::default().number_of(&erik).unwrap().cast_signed();
    let lines = [
        json!({"name": "bob", "domain": DOMAIN, "passwordHash": hash, "profile": {"nickname": "Bobby"}}),
        json!({"account": "nonsense", "passwordHash": hash}),
        json!({"name": "carol", "domain": DOMAIN, "passwordHash": "secret"}),
        json!({"name": "dora", "passwrdHash": hash}),
        json!({"name": "otto", "domain": DOMAIN, "passwordHash": number.to_string()}),
        json!({"account": uuid, "domain": DOMAIN, "passwordHash": erik_hash}),
        json!({"account": uuid.to_string(), "passwordHash": erik_hash}),
        json!({"account": uuid ^ 1, "passwordHash": erik_hash}),
    ];
    let body: Vec<String> = lines.iter().map(ToString::to_string).collect();
    let body = body.join("\n");
    for (created, existing) in [(3, 1), (0, 4)] {
        let (code, told) = it
            .cluster
            .admin_send(0, &it.admin, ("POST", "/accounts/import"), body.as_bytes())
            .await;
        assert_eq!(
            (code, &told["created"], &told["existing"]),
            (200, &json!(created), &json!(existing)),
            "{told}"
        );
        let refused: Vec<_> = told["refused"]
            .as_array()
            .unwrap()
            .iter()
            .map(|one| &one["line"])
            .collect();
        assert_eq!(refused, [2, 3, 4, 8], "{told}");
    }
    let account = AccountId::new(&id).unwrap();
    assert_eq!(stored_hash(&it.cluster, &account).await, hash);
    let by_number = AccountId::new(&erik).unwrap();
    let (database, epoch) = Databases::of(&it.cluster).await.at(by_number.as_bytes());
    let stored = account::find(&database, epoch, &by_number)
        .await
        .unwrap()
        .unwrap();
    assert_eq!(stored.domain.as_deref(), Some(DOMAIN));
    let port = it.cluster.port(0);
    let login = Raw::connect(port).await.login("erik", "of erik").await;
    assert_eq!(login.n.as_deref(), Some(erik.as_str()));
    let mut wrong = Raw::connect(port).await;
    wrong
        .send_struct(Command::Auth, &raw::auth("bob", "other one"))
        .await;
    assert_eq!(wrong.error_code(Command::Auth).await, 4105);
    for _ in 0..2 {
        let mut bob = Raw::connect(port).await;
        assert_eq!(bob.login("bob", "old one").await.n.as_deref(), Some(id.as_str()));
        assert!(stored_hash(&it.cluster, &account).await.starts_with("$argon2id$"));
    }
    for _ in 0..2 {
        let mut otto = Raw::connect(port).await;
        assert!(otto.login("otto", "older one").await.ok);
    }
    let (_, profile) = it.get(0, &format!("/accounts/{id}/profile")).await;
    assert_eq!(profile["nickname"], "Bobby");
}

#[tim_macros::scenario]
async fn non_friends_can_write_if_configured() {
    let cluster =
        TestCluster::start_with(2, &["d0", "d1"], "[accounts]\nallow_non_friend_messages = true\n").await;
    let anna_id = cluster.register(0, "anna").await;
    let otto_id = cluster.register(1, "otto").await;
    let mut anna = cluster.login(0, "anna").await;
    anna.say(&otto_id, "we do not know each other").await;
    assert_eq!(anna.text().await, "we do not know each other");
    let mut otto = cluster.login(1, "otto").await;
    assert_eq!(otto.offline().await.len(), 1);
    ask(&mut otto, business::BLOCK_ROSTER, &anna_id).await;
    assert!(otto.ack(Command::Business).await.ok);
    anna.say(&otto_id, "hello?").await;
    assert_eq!(anna.error_code(Command::Message).await, 4110);
    anna.say("UHuS8PoK2LX", "nobody").await;
    assert_eq!(anna.error_code(Command::Message).await, 4106);
}
