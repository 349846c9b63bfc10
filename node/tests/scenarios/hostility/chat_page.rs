//! The routes of the chat page: its files, their content security policy, and disabling the page.

use crate::support;
use crate::support::{TestCluster, http};
use std::collections::BTreeMap;

/// The files that a browser needs to show the chats, without compression.
const START_BYTES_MAX: usize = 300_000;
/// The files that it loads later or never, without the encryption module: dialogs, the demo, Chinese, the threat model.
const ON_DEMAND_BYTES_MAX: usize = 150_000;

fn policy(headers: &BTreeMap<String, String>) -> Vec<&str> {
    headers["content-security-policy"].split("; ").collect()
}

/// Returns the paths of the files that the file at `path` links to, each with whether it is loaded on demand.
fn linked(path: &str, text: &str) -> Vec<(String, bool)> {
    let directory = path.rsplit_once('/').map_or("", |(directory, _)| directory);
    let resolve = |name: &str| match name.strip_prefix("./") {
        Some(name) => Some(format!("{directory}/{name}")),
        None => name.starts_with("chat/").then(|| format!("/{name}")),
    };
    // A JSDoc `@import` loads nothing.
    let lines = text.lines().filter(|line| !line.contains("@import"));
    let paths = lines.flat_map(|line| {
        let is_on_demand = line.contains("import(") || line.contains("<a href");
        let paths = line.split(['"', '\'']).filter_map(resolve);
        paths.map(move |path| (path, is_on_demand))
    });
    paths.filter(|(path, _)| path.contains('.')).collect()
}

fn assert_within_budgets(sizes: &BTreeMap<String, (usize, bool)>) {
    for (on_demand, bytes_max) in [(false, START_BYTES_MAX), (true, ON_DEMAND_BYTES_MAX)] {
        let files = sizes
            .values()
            .filter(|(_, is_on_demand)| *is_on_demand == on_demand);
        let total: usize = files.map(|(bytes, _)| bytes).sum();
        assert!(total < bytes_max, "{total} bytes: {sizes:?}");
    }
    assert!(
        !sizes["/chat/sdk/wire.js"].1 && sizes["/chat/zh.js"].1,
        "{sizes:?}"
    );
}

#[tim_macros::scenario]
async fn page_and_linked_files_have_type_policy_and_etag() {
    let cluster = TestCluster::start(1, &["d0"]).await;
    let port = cluster.port(0);
    let (_, start) = http::get(port, "/").await.unwrap();
    assert!(start.contains("href=\"chat\""), "{start}");
    let mut wanted = vec![("/chat".to_owned(), false)];
    let mut sizes = BTreeMap::new();
    while let Some((path, is_on_demand)) = wanted.pop() {
        if sizes.contains_key(&path) {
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
        wanted.extend(
            linked(&path, &text)
                .into_iter()
                .map(|(path, is_lazy)| (path, is_lazy || is_on_demand)),
        );
        // The files for the start come first.
        wanted.sort_by_key(|(_, is_on_demand)| !is_on_demand);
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
        sizes.insert(path, (text.len(), is_on_demand));
    }
    assert_within_budgets(&sizes);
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
