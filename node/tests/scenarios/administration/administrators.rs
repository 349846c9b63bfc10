//! The admin API under `/api/v1` and the HTTP admin API of tim 2.0, on one node and on three.

#![allow(clippy::unwrap_used, clippy::panic, reason = "tests")]

use crate::support::administered::{Administered, FORM, JSON, make_token};
use crate::support::person::by_token;
use crate::support::raw::{self, DOMAIN, Raw};
use crate::support::{TestCluster, Wait, http, replace_file};
use serde_json::{Value, json};
use std::time::Duration;
use tim_wire::{Command, TimAuth, TimReq, Token};

on_redis!(full_on_redis:
    blocks_and_forced_logouts_reach_every_node,
    online_accounts_are_paged_across_nodes,
);

/// Waits for a forced logout, which must be the connection's last frame.
async fn is_out(client: &mut Raw) {
    let ack = client.ack(Command::Logout).await;
    assert!(ack.ok && client.next().await.is_none(), "{ack:?}");
}

fn told(problem: &Value) -> (&str, &str) {
    let text = |field: &str| problem[field].as_str().unwrap_or_default();
    (text("code"), text("detail"))
}

#[tim_macros::scenario]
async fn api_without_configured_tokens_refuses_calls_with_a_remedy() {
    let cluster = TestCluster::start(1, &["d0"]).await;
    let port = cluster.nodes[0].admin_port;
    for headers in [&[][..], &[("Authorization", "Bearer admin")][..]] {
        let (code, body) = http::request_with(port, ("GET", "/api/v1/blocks"), headers, b"")
            .await
            .unwrap();
        let problem: Value = serde_json::from_slice(&body).unwrap();
        assert_eq!((code, told(&problem).0), (403, "TIM-A101"));
        let remedy = problem["remedy"].as_str().unwrap();
        assert!(
            remedy.contains("tim-node admin-token") && remedy.contains("admin.tokens_file"),
            "{remedy}"
        );
    }
    let headers = [("username", "admin"), ("password", "123")];
    let (code, body) = http::request_with(port, ("POST", "/timToken"), &headers, b"{}")
        .await
        .unwrap();
    let told = String::from_utf8(body).unwrap();
    assert!(code == 404 && told.contains("admin.tim_2_0_api"), "{told}");
    let (code, body) = http::get(port, "/api/v1/openapi.json").await.unwrap();
    let described: Value = serde_json::from_str(&body).unwrap();
    assert_eq!((code, described["openapi"].as_str()), (200, Some("3.1.0")));
}

#[tim_macros::scenario]
async fn first_token_works_on_both_http_apis() {
    let mut cluster = TestCluster::prepare(1, &["d0"]);
    let file = cluster.directory.path().join("administrator.token");
    let token = "chosen-by-the-operator-of-chat";
    std::fs::write(&file, token).unwrap();
    cluster.extra = format!(
        "[admin]\nfirst_token_file = \"{}\"\ntim_2_0_api = true\n",
        file.display()
    );
    cluster.run_all().await;
    let port = cluster.nodes[0].admin_port;
    let bearer = format!("Bearer {token}");
    let body = json!({"name": "bob", "password": "secret", "domain": DOMAIN}).to_string();
    let register = ("POST", "/api/v1/accounts");
    let (code, told) = http::request_with(port, register, &[("Authorization", &bearer)], body.as_bytes())
        .await
        .unwrap();
    assert_eq!(code, 201, "{}", String::from_utf8_lossy(&told));
    // tim 2.0 backends present the token as a password.
    for (name, password, right) in [
        ("administrator", token, true),
        ("administrator", "another", false),
        ("admin", token, false),
    ] {
        let headers = [("username", name), ("password", password), ("Content-Type", JSON)];
        let made = http::request_with(port, ("POST", "/timToken"), &headers, body.as_bytes()).await;
        let (code, told) = made.unwrap();
        let told = String::from_utf8_lossy(&told).into_owned();
        assert_eq!(
            code == 200 && told.contains("\"t\":"),
            right,
            "{name}: {code} {told}"
        );
    }
}

#[tim_macros::scenario]
async fn chosen_token_is_rate_limited_after_failed_guesses() {
    let cluster = TestCluster::prepare(1, &["d0"]);
    let file = cluster.directory.path().join("administrator.token");
    let chosen = "chosen-by-the-operator-of-chat";
    std::fs::write(&file, chosen).unwrap();
    let more = format!(
        "first_token_file = \"{}\"\ntim_2_0_api = true\nfailed_authentications_per_address_per_minute = 1",
        file.display()
    );
    let it = Administered::start_on(cluster, &more).await;
    let random = it.admin.as_str();
    let blocks = ("GET", "/blocks");
    let mut codes = Vec::new();
    for token in [chosen, "a-guess", "another-guess", chosen, random] {
        codes.push(it.call(0, token, blocks, Value::Null).await.0);
    }
    assert_eq!(codes, [200, 401, 429, 429, 200]);
    // The same holds where tokens are presented as passwords.
    let port = it.cluster.nodes[0].admin_port;
    for (name, password, code) in [("administrator", chosen, 429), ("admin", random, 200)] {
        let headers = [("username", name), ("password", password), ("Content-Type", JSON)];
        let listed = http::request_with(port, ("POST", "/timBlockList"), &headers, b"{}").await;
        assert_eq!(listed.unwrap().0, code, "{name}");
    }
}

#[tim_macros::scenario]
async fn wrong_tokens_roles_fields_and_sizes_get_specific_errors() {
    let it = Administered::start(
        1,
        "failed_authentications_per_address_per_minute = 3\nbody_bytes_max = 4096",
    )
    .await;
    let register = ("POST", "/accounts");
    for (token, code, cause, detail) in [
        (
            &it.read,
            403,
            "TIM-A103",
            "token read has role read; admin is required",
        ),
        (
            &it.operate,
            403,
            "TIM-A103",
            "token operate has role operate; admin is required",
        ),
    ] {
        let (answered, problem) = it.call(0, token, register, json!({})).await;
        assert_eq!((answered, told(&problem)), (code, (cause, detail)));
    }
    for (body, cause, field) in [
        (json!({"name": "a", "pasword": "b"}), "TIM-C101", "pasword"),
        (json!({"name": "a"}), "TIM-C105", "password"),
        (json!({"name": "a", "password": 1}), "TIM-A104", "password"),
        (json!({"name": "a", "password": ""}), "TIM-A104", "password"),
        (
            json!({"name": "a".repeat(300), "password": "b"}),
            "TIM-A104",
            "name",
        ),
    ] {
        let (code, problem) = it.call(0, &it.admin, register, body).await;
        assert_eq!(
            (code, told(&problem).0, problem["field"].as_str()),
            (400, cause, Some(field)),
            "{problem}"
        );
    }
    let (_, problem) = it
        .call(0, &it.admin, register, json!({"name": "a", "pasword": "b"}))
        .await;
    assert!(told(&problem).1.ends_with("did you mean password?"), "{problem}");
    let oversized = [b' '; 5_000];
    let (code, problem) = it.cluster.admin_send(0, &it.admin, register, &oversized).await;
    assert_eq!((code, told(&problem).0), (413, "TIM-A108"));
    for (what, code, cause) in [
        (("GET", "/nothing"), 404, "TIM-A107"),
        (("DELETE", "/accounts"), 405, "TIM-A107"),
        (("GET", "/blocks?limit=0"), 400, "TIM-A104"),
        (("GET", "/blocks?limt=1"), 400, "TIM-C101"),
        (("GET", "/accounts/QdH6CCms5EU/profile"), 404, "TIM-A105"),
        (("GET", "/accounts/%ff/profile"), 400, "TIM-A104"),
        (("GET", "/accounts?name=nobody"), 404, "TIM-A105"),
    ] {
        let (answered, problem) = it.call(0, &it.read, what, Value::Null).await;
        assert_eq!((answered, told(&problem).0), (code, cause), "{what:?}: {problem}");
    }
    let mut codes = Vec::new();
    let blocks = ("GET", "/blocks");
    for _ in 0..5 {
        codes.push(it.call(0, "tim-admin-wrong", blocks, Value::Null).await.0);
    }
    assert_eq!(codes, [401, 401, 401, 429, 429], "guesses are counted by address");
    let (code, _) = it.get(0, "/blocks").await;
    assert_eq!(code, 200, "failed guesses block no valid token");
}

#[tim_macros::scenario]
async fn oversized_body_is_refused_from_its_header() {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    let it = Administered::start(1, "").await;
    let node = &it.cluster.nodes[0];
    for (port, path, advice) in [
        (node.admin_port, "/api/v1/accounts", "raise admin.body_bytes_max"),
        (
            node.admin_port,
            "/api/v1/import",
            r#""remedy":"send fewer records"#,
        ),
        (node.client_port, "/tim2", "login_frame_bytes_max"),
    ] {
        let mut stream = tokio::net::TcpStream::connect(("127.0.0.1", port)).await.unwrap();
        let head = format!(
            "POST {path} HTTP/1.1\r\nHost: 127.0.0.1\r\nConnection: close\r\nAuthorization: Bearer {}\r\n\
             Content-Length: 10737418240\r\n\r\n",
            it.admin
        );
        stream.write_all(head.as_bytes()).await.unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).await.unwrap();
        assert!(response.starts_with("HTTP/1.1 413"), "{path}: {response}");
        assert!(response.contains(advice), "{path}: {response}");
    }
}

/// The log identifies accounts and rooms by a hash.
#[tim_macros::scenario]
async fn audit_log_names_subjects_and_refused_callers() {
    let it = Administered::start(1, "").await;
    let [alice, bob] = [it.register("alice").await, it.register("bob").await];
    let hash = |name: &str| format!("{:016x}", tim_core::placement::hash(name.as_bytes()));
    let message = json!({"accounts": [alice, bob], "text": "hello"});
    let (code, told) = it
        .call(0, &it.operate, ("POST", "/system-messages"), message)
        .await;
    assert_eq!(code, 200, "{told}");
    let founded = json!({"founder": alice, "topic": "here", "private": true});
    let (_, made) = it.call(0, &it.operate, ("POST", "/rooms"), founded).await;
    let room = made["room"].as_str().unwrap().to_owned();
    let member = format!("/rooms/{room}/members/{bob}");
    assert_eq!(it.api("PUT", &member, Value::Null).await.0, 204);
    let history = format!("/rooms/{room}/history");
    assert_eq!(it.api("GET", &history, Value::Null).await.0, 200);
    assert_eq!(it.get(0, &history).await.0, 403);
    assert_eq!(it.call(0, "wrong", ("GET", "/blocks"), Value::Null).await.0, 401);
    let log = it.cluster.log(0);
    for (operation, concerned) in [
        ("send_system_message", [hash(&alice), hash(&bob)]),
        ("create_room", [hash(&alice), hash(&room)]),
        ("pull_into_room", [hash(&bob), hash(&room)]),
        ("read_room_history", [hash(&room), hash(&room)]),
    ] {
        let line = log.lines().find(|line| line.contains(operation)).unwrap();
        assert!(concerned.iter().all(|hash| line.contains(hash)), "{line}");
    }
    let refused: Vec<&str> = log
        .lines()
        .filter(|line| line.contains("an administrator was refused"))
        .collect();
    assert!(refused[0].contains("administrator=\"read\"") && refused[0].contains("role_too_low"));
    assert!(refused[1].contains("127.0.0.1") && !refused[1].contains("administrator=\""));
    assert!(refused.iter().all(|line| line.contains("INFO")));
}

/// A client that does not respond to WebSocket pings stands for a dead connection.
#[tim_macros::scenario]
async fn detect_call_closes_dead_connections() {
    let it = Administered::start(2, "tim_2_0_api = true").await;
    let ids = [it.register("alice").await, it.register("bob").await];
    let _silent = it.cluster.login(1, "alice").await;
    let mut lives = it.cluster.login(1, "bob").await;
    let nodes = json!({ "nodes": ids }).to_string();
    assert_eq!(it.post("/timDetect", JSON, &nodes).await.0, 200);
    // A client that reads responds to pings.
    let reads = tokio::spawn(async move { lives.closed().await });
    let mut wait = Wait::start();
    loop {
        let (_, online) = it.post("/timOnline", JSON, "{}").await;
        let online = online.as_array().unwrap();
        assert!(
            online.iter().any(|tid| tid["node"] == json!(ids[1])),
            "{online:?}"
        );
        if online.len() == 1 {
            break;
        }
        assert!(wait.continues(), "{online:?}");
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    assert!(!reads.is_finished());
}

#[tim_macros::scenario]
async fn detect_call_pings_clients_despite_invalid_entries() {
    let it = Administered::start(1, "tim_2_0_api = true").await;
    let alice = it.register("alice").await;
    let bob = it.register("bob").await;
    let mut of_alice = it.cluster.login(0, "alice").await;
    let mut of_bob = it.cluster.login(0, "bob").await;
    let nodes = format!("nodes={alice},");
    assert_eq!(it.post("/timDetect", FORM, &nodes).await.0, 200);
    of_alice.frame(Command::Ping).await;
    let mut many: Vec<Value> = (0..2_000).map(|number| json!(format!("away{number}"))).collect();
    many.extend([json!(bob), Value::Null]);
    let nodes = json!({ "nodes": many }).to_string();
    assert_eq!(it.post("/timDetect", JSON, &nodes).await.0, 200);
    of_bob.frame(Command::Ping).await;
}

/// Asserts that the calls were logged and counted, without account IDs or tokens.
async fn is_audited(it: &Administered, alice: &str) {
    let log = it.cluster.log(1);
    let line = log
        .lines()
        .find(|line| line.contains("make_login_token"))
        .unwrap();
    assert!(
        line.contains("administrator=\"admin\"") && line.contains("result=\"done\""),
        "{line}"
    );
    assert!(
        !line.contains(alice) && !log.contains(&it.admin),
        "neither names nor tokens are logged"
    );
    let metrics = it.cluster.metrics(1).await;
    let counted = metrics
        .lines()
        .any(|line| line.contains("tim_admin_requests") && line.contains("set_password"));
    assert!(counted, "{metrics}");
}

#[tim_macros::scenario]
async fn accounts_are_created_changed_and_logged_in_by_token() {
    let it = Administered::start(3, "").await;
    let alice = it.register("alice").await;
    let again = json!({"name": "alice", "password": "x", "domain": DOMAIN});
    let (code, problem) = it.call(1, &it.admin, ("POST", "/accounts"), again).await;
    assert_eq!((code, told(&problem).0), (409, "TIM-A106"));
    let (code, found) = it.get(2, &format!("/accounts?name=alice&domain={DOMAIN}")).await;
    assert_eq!((code, found["account"].as_str()), (200, Some(alice.as_str())));

    let profile = format!("/accounts/{alice}/profile");
    let change = json!({"nickname": "Al", "extend": {"team": "blue"}});
    assert_eq!(it.call(0, &it.operate, ("PATCH", &profile), change).await.0, 200);
    it.call(1, &it.operate, ("PATCH", &profile), json!({"area": "here"}))
        .await;
    let (_, shown) = it.get(2, &profile).await;
    assert_eq!(
        shown,
        json!({"nickname": "Al", "area": "here", "extend": {"team": "blue"}})
    );

    let password = format!("/accounts/{alice}/password");
    let set = it
        .call(1, &it.admin, ("PUT", &password), json!({"password": "another"}))
        .await;
    assert_eq!(set.0, 204);
    let mut client = Raw::connect(it.cluster.port(2)).await;
    client.login("alice", "another").await;
    client.close().await;

    let (code, made) = it
        .call(
            1,
            &it.admin,
            ("POST", &format!("/accounts/{alice}/tokens")),
            Value::Null,
        )
        .await;
    assert_eq!(code, 201, "{made}");
    let mut client = Raw::connect(it.cluster.port(0)).await;
    let token = Some(Token::Text(made["token"].as_str().unwrap().to_owned()));
    let auth = TimAuth {
        token,
        termtyp: Some(2),
        ..TimAuth::default()
    };
    let ack = client.ack_of(Command::Auth, &auth).await;
    assert_eq!((ack.ok, ack.n.as_deref()), (true, Some(alice.as_str())));

    is_audited(&it, &alice).await;
}

/// Asserts that a block needs exactly one end time, in the future.
async fn invalid_block_ends_are_refused(it: &Administered, block: &str) {
    for body in [
        json!({}),
        json!({"seconds": 1, "untilUnixSeconds": 2}),
        json!({"untilUnixSeconds": 1}),
    ] {
        let (code, problem) = it.call(0, &it.operate, ("PUT", block), body).await;
        assert_eq!(
            (code, problem["field"].as_str()),
            (400, Some("untilUnixSeconds")),
            "{problem}"
        );
    }
}

async fn blocks_and_forced_logouts_reach_every_node() {
    let it = Administered::start(3, "[sessions]\nper_account_max = 3\nper_device_class_max = 3").await;
    let alice = it.register("alice").await;
    let bob = it.register("bob").await;
    let mut devices = Vec::new();
    for node in 0..3 {
        devices.push(it.cluster.login(node, "alice").await);
    }
    let mut other = it.cluster.login(2, "bob").await;
    let sessions = format!("/accounts/{alice}/sessions");
    let (_, online) = it.get(0, &sessions).await;
    assert_eq!(
        (
            online["online"].as_bool(),
            online["sessions"].as_array().unwrap().len()
        ),
        (Some(true), 3)
    );
    let (code, ended) = it.call(1, &it.operate, ("DELETE", &sessions), Value::Null).await;
    assert_eq!((code, ended), (200, json!({"sessions": 3, "missingNodes": []})));
    for client in &mut devices {
        is_out(client).await;
    }
    other.ping().await;

    // Logged out, not blocked.
    let mut client = Raw::connect(it.cluster.port(2)).await;
    client.login("alice", "secret").await;
    let block = format!("/accounts/{alice}/block");
    let (code, said) = it
        .call(0, &it.operate, ("PUT", &block), json!({"seconds": 3600}))
        .await;
    assert_eq!((code, said), (200, json!({"untoldNodes": []})));
    is_out(&mut client).await;
    let (_, listed) = it.get(1, "/blocks").await;
    assert_eq!(listed["blocks"][0]["account"], json!(alice));
    let mut refused = Raw::connect(it.cluster.port(1)).await;
    refused
        .send_struct(Command::Auth, &raw::auth("alice", "secret"))
        .await;
    assert!(!refused.ack(Command::Auth).await.ok);
    it.call(
        2,
        &it.operate,
        ("PUT", &format!("/accounts/{bob}/block")),
        json!({"seconds": 3600}),
    )
    .await;
    is_out(&mut other).await;
    let (_, first) = it.get(0, "/blocks?limit=1").await;
    let next = first["next"].as_str().unwrap();
    let (_, second) = it.get(0, &format!("/blocks?limit=1&cursor={next}")).await;
    assert_ne!(first["blocks"][0]["account"], second["blocks"][0]["account"]);
    assert_eq!(second["next"], Value::Null);
    assert_eq!(
        it.call(2, &it.operate, ("DELETE", &block), Value::Null).await.0,
        200
    );
    it.cluster.login(1, "alice").await;
    invalid_block_ends_are_refused(&it, &block).await;
}

async fn online_accounts_are_paged_across_nodes() {
    let it = Administered::start(3, "").await;
    let mut clients = Vec::new();
    let mut wanted = Vec::new();
    for number in 0..10 {
        let name = format!("user{number}");
        wanted.push(it.register(&name).await);
        clients.push(it.cluster.login(number % 3, &name).await);
    }
    let mut seen = Vec::new();
    let mut path = "/sessions?limit=3".to_owned();
    loop {
        let (code, page) = it.get(seen.len(), &path).await;
        assert_eq!((code, &page["missingNodes"]), (200, &json!([])), "{page}");
        for online in page["accounts"].as_array().unwrap() {
            assert_eq!(online["deviceClasses"].as_object().unwrap().len(), 1, "{online}");
            seen.push(online["account"].as_str().unwrap().to_owned());
        }
        let Some(next) = page["next"].as_str() else { break };
        path = format!("/sessions?limit=3&cursor={next}");
    }
    seen.sort();
    wanted.sort();
    assert_eq!(seen, wanted);
    let (_, full) = it.get(0, "/sessions?limit=10").await;
    assert_eq!(full["accounts"].as_array().unwrap().len(), 10);
    assert_eq!(full["next"], Value::Null, "one page holds all accounts");
}

#[tim_macros::scenario]
async fn virtual_rooms_are_created_and_removed_for_their_owner() {
    let it = Administered::start(3, "").await;
    // While their views differ, nodes disagree on a room's relay.
    it.cluster.see_each_other(3).await;
    let alice = it.register("alice").await;
    let (code, made) = it
        .call(
            1,
            &it.operate,
            ("POST", "/virtual-rooms"),
            json!({"owner": alice}),
        )
        .await;
    assert_eq!(code, 201, "{made}");
    let room = made["virtualRoom"].as_str().unwrap();
    let mut client = it.cluster.login(0, "alice").await;
    let subscribe = TimReq {
        rtype: Some(5),
        node: Some(room.to_owned()),
        ..TimReq::default()
    };
    client.accepted(Command::VirtualRoom, &subscribe).await;
    let remove = format!("/virtual-rooms/{room}?owner={alice}");
    assert_eq!(
        it.call(2, &it.operate, ("DELETE", &remove), Value::Null).await.0,
        204
    );
    client.send_struct(Command::VirtualRoom, &subscribe).await;
    assert!(!client.ack(Command::VirtualRoom).await.ok, "it is gone");
    let nobody = json!({"owner": "QdH6CCms5EU"});
    assert_eq!(
        it.call(0, &it.operate, ("POST", "/virtual-rooms"), nobody)
            .await
            .0,
        404
    );
}

#[tim_macros::scenario]
async fn token_removed_from_the_file_is_refused() {
    let it = Administered::start(1, "").await;
    let file = it.cluster.directory.path().join("administrators.toml");
    let (fresh, lines) = make_token("fresh", "read");
    replace_file(&file, &lines);
    let mut wait = Wait::start();
    while it.call(0, &fresh, ("GET", "/blocks"), Value::Null).await.0 != 200 {
        assert!(wait.continues());
        tokio::time::sleep(Duration::from_millis(300)).await;
    }
    assert_eq!(it.api("GET", "/blocks", Value::Null).await.0, 401);
    replace_file(&file, "surplus = 1\n");
    let status = it.cluster.until_text(0, "/status", "administrators.toml:1").await;
    assert!(
        status.contains("TIM-C103") && status.contains("surplus"),
        "{status}"
    );
    let (code, problem) = it.call(0, &fresh, ("GET", "/blocks"), Value::Null).await;
    assert_eq!((code, told(&problem).0), (403, "TIM-A101"));
}

#[tim_macros::scenario]
async fn token_can_be_inline_in_the_configuration() {
    let mut cluster = TestCluster::prepare(1, &["d0"]);
    let (token, lines) = make_token("ops", "read");
    cluster.extra = lines.replace("[[tokens]]", "[[admin.tokens]]");
    cluster.run_all().await;
    let bearer = format!("Bearer {token}");
    let headers = [("Authorization", bearer.as_str())];
    let port = cluster.nodes[0].admin_port;
    let (code, _) = http::request_with(port, ("GET", "/api/v1/blocks"), &headers, b"")
        .await
        .unwrap();
    assert_eq!(code, 200);
}

async fn backends_make_and_change_accounts(it: &Administered) {
    let (_, made) = it
        .post(
            "/timRegister",
            JSON,
            r#"{"username":"tim1","password":"123","domain":"tlnet.top"}"#,
        )
        .await;
    assert_eq!(made, json!({"ok": true, "timType": 0, "n": "UHuS8PoK2LX"}));
    let (_, again) = it
        .post(
            "/timRegister",
            FORM,
            "username=tim1&password=123&domain=tlnet.top",
        )
        .await;
    assert_eq!(
        (again["ok"].as_bool(), again["error"]["code"].as_i64()),
        (Some(false), Some(4101))
    );
    let (_, changed) = it
        .post(
            "/timModifyUserInfo",
            FORM,
            "node=UHuS8PoK2LX&userbean=%7B%22nickName%22%3A%22T%22%7D",
        )
        .await;
    assert_eq!(changed["ok"], json!(true));
    let (_, reset) = it
        .post(
            "/timResetAuth",
            JSON,
            r#"{"loginname":"tim1","pwd":"456","domain":"tlnet.top"}"#,
        )
        .await;
    assert_eq!((&reset["ok"], &reset["n"]), (&json!(true), &json!("tim1")));
    let (_, wrong) = it
        .post(
            "/timToken",
            JSON,
            r#"{"name":"tim1","password":"123","domain":"tlnet.top"}"#,
        )
        .await;
    assert_eq!(wrong["error"]["code"], json!(4102));
}

/// As in tim 2.0, every such call ends the account's sessions.
async fn block_without_duration_is_a_logout(it: &Administered) {
    let account = it.register("leaver").await;
    for asked in [
        json!({"account": account, "time": 0}),
        json!({"account": account}),
    ] {
        let mut client = it.cluster.login(0, "leaver").await;
        let (_, told) = it.post("/timBlockUser", JSON, &asked.to_string()).await;
        assert_eq!(told, json!({"ok": true, "timType": 0, "n": account}));
        is_out(&mut client).await;
    }
    assert_eq!(it.post("/timBlockList", JSON, "").await.1, json!({}));
}

async fn missing_fields_are_refused(it: &Administered) {
    let detected = it.post("/timDetect", JSON, r#"{"nodes":["a"]}"#).await;
    assert_eq!(detected, (200, Value::Null));
    for path in [
        "/timNewRoom",
        "/timKickRoom",
        "/timAddroster",
        "/timBlockRosterList",
    ] {
        let (code, answer) = it.post(path, JSON, "{}").await;
        assert_eq!(
            (code, &answer["ok"], &answer["error"]["code"]),
            (200, &json!(false), &json!(4104)),
            "{path}"
        );
    }
}

#[tim_macros::scenario]
async fn tim_2_0_api_manages_accounts_tokens_and_blocks() {
    let it = Administered::start(1, "tim_2_0_api = true").await;
    let port = it.cluster.nodes[0].admin_port;
    for headers in [&[][..], &[("username", "console"), ("password", "wrong")][..]] {
        let refused = http::request_with(port, ("POST", "/timRegister"), headers, b"{}")
            .await
            .unwrap();
        assert_eq!(refused, (401, Vec::new()));
    }
    backends_make_and_change_accounts(&it).await;
    let (_, token) = it.post("/timToken", JSON, r#"{"name":"UHuS8PoK2LX"}"#).await;
    assert_eq!(
        (&token["timType"], &token["n"]),
        (&json!(15), &json!("UHuS8PoK2LX"))
    );
    let mut client = Raw::connect(it.cluster.port(0)).await;
    let auth = by_token(Token::Number(token["t"].as_i64().unwrap()));
    client.accepted(Command::Auth, &auth).await;
    assert_eq!(
        it.post("/timOnline", JSON, "").await.1,
        json!([{"node": "UHuS8PoK2LX", "termtyp": 0}])
    );
    let (_, room) = it
        .post("/timVroom", JSON, r#"{"node":"UHuS8PoK2LX","rtype":1}"#)
        .await;
    assert!(room["n"].as_str().is_some_and(|room| !room.is_empty()), "{room}");
    let (_, blocked) = it
        .post("/timBlockUser", JSON, r#"{"account":"UHuS8PoK2LX","time":600}"#)
        .await;
    assert_eq!(blocked, json!({"ok": true, "timType": 0, "n": "UHuS8PoK2LX"}));
    is_out(&mut client).await;
    let (_, listed) = it.post("/timBlockList", JSON, "").await;
    assert!(
        listed["UHuS8PoK2LX"]
            .as_i64()
            .is_some_and(|until| until > 1_700_000_000),
        "{listed}"
    );
    it.post("/timBlockUser", JSON, r#"{"account":"UHuS8PoK2LX","time":-1}"#)
        .await;
    assert_eq!(it.post("/timBlockList", JSON, "").await.1, json!({}));
    block_without_duration_is_a_logout(&it).await;
    missing_fields_are_refused(&it).await;
}

#[tim_macros::scenario]
async fn stalled_body_holds_a_request_slot_until_the_timeout() {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    let it = Administered::start(1, "request_timeout_millis = 5000\nrequests_max = 1").await;
    let port = it.cluster.nodes[0].admin_port;
    let mut slow = tokio::net::TcpStream::connect(("127.0.0.1", port)).await.unwrap();
    let head = format!(
        "POST /api/v1/accounts HTTP/1.1\r\nHost: x\r\nAuthorization: Bearer {}\r\nContent-Length: 10\r\nExpect: 100-continue\r\nConnection: close\r\n\r\n",
        it.admin
    );
    slow.write_all(head.as_bytes()).await.unwrap();
    // The server sends `100 Continue` when it starts to read the body.
    let mut asked = [0; 25];
    slow.read_exact(&mut asked).await.unwrap();
    assert!(asked.starts_with(b"HTTP/1.1 100"));
    let (code, problem) = it.get(0, "/blocks").await;
    assert_eq!(code, 503);
    assert!(told(&problem).1.contains("admin.requests_max"), "{problem}");
    let mut answer = String::new();
    slow.read_to_string(&mut answer).await.unwrap();
    assert!(
        answer.starts_with("HTTP/1.1 504") && answer.contains("TIM-A109"),
        "{answer}"
    );
    let (code, _) = it.get(0, "/blocks").await;
    assert_eq!(code, 200);
}

#[tim_macros::scenario]
async fn tim_2_0_token_requests_beyond_the_limit_all_succeed() {
    const USERS: usize = 30;
    let it = Administered::start(1, "requests_max = 2\ntim_2_0_api = true").await;
    it.cluster.register(0, "bob").await;
    let body = json!({"name": "bob", "password": "secret", "domain": DOMAIN}).to_string();
    let asked = (0..USERS).map(|_| it.post("/timToken", JSON, &body));
    for (code, told) in futures::future::join_all(asked).await {
        assert_eq!((code, &told["ok"]), (200, &json!(true)), "{told}");
    }
}

#[tim_macros::scenario]
async fn new_account_has_only_the_display_name_that_it_is_given() {
    let it = Administered::start(1, "").await;
    let create = async |name: &str, shown: &Value| {
        it.api(
            "POST",
            "/accounts",
            json!({"name": name, "password": "secret", "displayName": shown}),
        )
        .await
    };
    assert_eq!(create("dave", &json!("a".repeat(257))).await.0, 400);
    for (name, shown) in [("dave", json!("Dave <b>")), ("erin", Value::Null)] {
        let (_, created) = create(name, &shown).await;
        let path = format!("/accounts/{}/profile", created["account"].as_str().unwrap());
        let (status, profile) = it.api("GET", &path, Value::Null).await;
        assert_eq!((status, &profile["nickname"]), (200, &shown));
    }
}
