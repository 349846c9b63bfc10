//! The routes of the chat page: its files, their content security policy, and disabling the page.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::support;
use crate::support::{TestCluster, http};
use std::collections::{BTreeMap, BTreeSet};

/// The stages of start-up, each with the first file that it adds, and the uncompressed bytes that 0.4.0 had
/// loaded by its end. The first shows the chats. The others follow without a user's action.
const STAGES: [(&str, usize); 3] = [
    ("/chat", 204_105),
    ("/chat/parts/panels-", 238_322),
    ("/chat/parts/zh-", 270_653),
];
/// 15 requests, less `/chat/about`, `/route` and the WebSocket, plus the service worker, which is linked but
/// optional.
const START_FILES_MAX: usize = 13;

fn policy(headers: &BTreeMap<String, String>) -> Vec<&str> {
    headers["content-security-policy"].split("; ").collect()
}

/// Returns the paths of the files that the file at `path` links to, each with whether it is loaded on demand.
fn linked(path: &str, text: &str) -> Vec<(String, bool)> {
    let resolve = |name: &str| {
        if name.starts_with("chat/") {
            return Some(format!("/{name}"));
        }
        let mut directory = path.rsplit_once('/')?.0;
        let mut name = name;
        while let Some(rest) = name.strip_prefix("../") {
            directory = directory.rsplit_once('/')?.0;
            name = rest;
        }
        Some(format!("{directory}/{}", name.trim_start_matches("./")))
    };
    let pieces: Vec<&str> = text.split('"').collect();
    let links = pieces.windows(2).filter_map(|pair| {
        let before = pair[0];
        let name = pair[1];
        let is_reference = ["from", "import", "import(", "URL("]
            .iter()
            .any(|word| before.ends_with(word));
        let is_path = name.starts_with("chat/") || (is_reference && name.starts_with('.'));
        let is_file = matches!(name.rsplit_once('.'), Some((_, "js" | "css" | "svg" | "txt")));
        let is_on_demand = before.ends_with("import(") || before.ends_with("<a href=");
        (is_path && is_file).then_some((name, is_on_demand))
    });
    links
        .filter_map(|(name, is_on_demand)| Some((resolve(name)?, is_on_demand)))
        .collect()
}

/// A file's size, and the files that are loaded with it.
type Loads = (usize, Vec<String>);

fn assert_within_budgets(files: &BTreeMap<String, Loads>) {
    let mut loaded: BTreeSet<&str> = BTreeSet::new();
    for (prefix, released_bytes) in STAGES {
        let mut wanted = vec![
            files
                .keys()
                .find(|path| path.starts_with(prefix))
                .unwrap()
                .as_str(),
        ];
        assert!(wanted.iter().all(|path| !loaded.contains(path)), "{loaded:?}");
        while let Some(path) = wanted.pop() {
            if loaded.insert(path) {
                wanted.extend(files[path].1.iter().map(String::as_str));
            }
        }
        let total: usize = loaded.iter().map(|path| files[*path].0).sum();
        assert!(total <= released_bytes * 5 / 4, "{total} bytes: {loaded:?}");
    }
    assert!(loaded.iter().any(|path| path.contains("/chunk-")), "{loaded:?}");
    assert!(loaded.len() <= START_FILES_MAX, "{loaded:?}");
}

#[tim_macros::scenario]
async fn page_and_linked_files_have_type_policy_and_etag() {
    let cluster = TestCluster::start(1, &["d0"]).await;
    let port = cluster.port(0);
    let (_, start) = http::get(port, "/").await.unwrap();
    assert!(start.contains("href=\"chat\""), "{start}");
    let mut wanted = Vec::from(["/chat", "/chat/sdk/index.js", "/chat/sdk/calls.js"].map(str::to_owned));
    let mut files: BTreeMap<String, Loads> = BTreeMap::new();
    while let Some(path) = wanted.pop() {
        if files.contains_key(&path) {
            continue;
        }
        let answer = http::exchange(port, "GET", &path, &[]).await.unwrap();
        assert_eq!(answer.code, 200, "{path}");
        let text = String::from_utf8(answer.body).unwrap();
        let kind = match path.rsplit_once('.').map(|(_, ending)| ending) {
            Some("js") => "text/javascript; charset=utf-8",
            Some("css") => "text/css; charset=utf-8",
            Some("svg") => "image/svg+xml",
            Some("txt") => "text/plain; charset=utf-8",
            _ => "text/html; charset=utf-8",
        };
        assert_eq!(answer.headers["content-type"], kind, "{path}");
        assert_eq!(answer.headers["x-content-type-options"], "nosniff");
        assert_eq!(answer.headers["cache-control"], "no-cache");
        assert!(policy(&answer.headers).contains(&"default-src 'self'"));
        let connections = match path.as_str() {
            "/chat" => "connect-src 'self' wss: ws://127.0.0.1:* ws://localhost:*",
            _ => "connect-src 'self'",
        };
        assert!(policy(&answer.headers).contains(&connections), "{path}");
        let mut sources = policy(&answer.headers);
        sources.retain(|directive| directive.contains("unsafe"));
        assert_eq!(sources, ["script-src 'self' 'wasm-unsafe-eval'"]);
        for forbidden in [
            "innerHTML",
            "insertAdjacentHTML",
            "document.write",
            " style=",
            " onclick",
        ] {
            assert!(!text.contains(forbidden), "{path}: {forbidden}");
        }
        assert!(!text.contains("https://"), "{path} names another host");
        let mut links = linked(&path, &text);
        wanted.extend(links.iter().map(|(path, _)| path.clone()));
        links.retain(|(_, is_on_demand)| !is_on_demand);
        let head = http::exchange(port, "HEAD", &path, &[]).await.unwrap();
        assert_eq!((head.code, head.body.len()), (200, 0), "{path}");
        for name in ["etag", "content-type", "content-security-policy"] {
            assert_eq!(head.headers[name], answer.headers[name], "{path}");
        }
        let same = [("If-None-Match", answer.headers["etag"].as_str())];
        let unchanged = http::exchange(port, "GET", &path, &same).await.unwrap();
        assert_eq!((unchanged.code, unchanged.body.len()), (304, 0), "{path}");
        let other = [("If-None-Match", "\"other\"")];
        assert_eq!(
            http::exchange(port, "GET", &path, &other).await.unwrap().code,
            200
        );
        let needed = links.into_iter().map(|(path, _)| path);
        files.insert(path, (text.len(), needed.collect()));
    }
    assert_within_budgets(&files);
    let gzip = [("Accept-Encoding", "gzip")];
    let compressed = http::exchange(port, "GET", "/chat", &gzip).await.unwrap();
    assert_eq!(compressed.headers["content-encoding"], "gzip");
}

#[tim_macros::scenario]
async fn other_paths_and_methods_are_redirected_or_refused() {
    let cluster = TestCluster::start(1, &["d0"]).await;
    let port = cluster.port(0);
    let beside = http::exchange(port, "GET", "/chat/", &[]).await.unwrap();
    assert_eq!(
        (beside.code, beside.headers["location"].as_str()),
        (308, "../chat")
    );
    let unknown = http::exchange(port, "GET", "/chat/other.js", &[]).await.unwrap();
    assert_eq!(unknown.code, 404);
    let post = http::exchange(port, "POST", "/chat", &[]).await.unwrap();
    assert_eq!(post.code, 405);
}

#[tim_macros::scenario]
async fn about_reports_registration_node_names_and_page_version() {
    let cluster = TestCluster::start(2, &["d0"]).await;
    let about = async |port| {
        let (code, text) = http::get(port, "/chat/about").await.unwrap();
        assert_eq!(code, 200);
        serde_json::from_str::<serde_json::Value>(&text).unwrap()
    };
    let told = about(cluster.port(0)).await;
    assert_eq!(told["registration"], true);
    assert_eq!(told["nonFriendMessages"], false);
    assert_eq!(told["selfDeletion"], true);
    assert_eq!(told["privateContacts"], true);
    assert_eq!(told["virtualRooms"], true);
    assert_eq!(told["assignedReach"], false);
    assert!(told["page"].is_string(), "{told}");
    assert_eq!(about(cluster.port(1)).await["page"], told["page"]);
    cluster.register(0, "alice").await;
    for (place, node) in cluster.nodes.iter().enumerate() {
        let mut client = support::raw::Raw::connect(node.client_port).await;
        let mark = client.login("alice", "secret").await.t;
        assert_eq!(told["nodes"][place]["name"], node.name);
        assert_eq!(told["nodes"][place]["mark"].as_i64(), mark);
    }
    let closed = TestCluster::start_with(1, &["d0"], "[sessions]\ncommands_off = [14]\n").await;
    assert_eq!(about(closed.port(0)).await["registration"], false);
}

#[tim_macros::scenario]
async fn about_reports_the_settings_of_the_named_tenant() {
    let config = "[tenants]\nenabled = true\n[[tenants.list]]\ndomain = \"shop\"\n\
                  registration = \"invitation\"\nallow_non_friend_messages = true\n\
                  erase_others_messages = false\n";
    let cluster = TestCluster::start_with(1, &["d0"], config).await;
    for (path, is_shop) in [("/chat/about", false), ("/chat/about?tenant=shop", true)] {
        let (_, text) = http::get(cluster.port(0), path).await.unwrap();
        let about: serde_json::Value = serde_json::from_str(&text).unwrap();
        assert_eq!(about["registration"], !is_shop, "{text}");
        assert_eq!(about["invitationCode"], is_shop, "{text}");
        assert_eq!(about["nonFriendMessages"], is_shop, "{text}");
        assert_eq!(about["eraseOthersMessages"], !is_shop, "{text}");
    }
}

#[tim_macros::scenario]
async fn page_can_be_disabled() {
    let mut cluster = TestCluster::prepare(1, &["d0"]);
    cluster.listeners = "chat_page = false\n".to_owned();
    cluster.run_all().await;
    let port = cluster.port(0);
    assert_eq!(http::get(port, "/chat").await.unwrap().0, 404);
    assert_eq!(http::get(port, "/chat/app.js").await.unwrap().0, 404);
    let (code, start) = http::get(port, "/").await.unwrap();
    assert_eq!(code, 200);
    assert!(!start.contains("href=\"chat\""), "{start}");
}
