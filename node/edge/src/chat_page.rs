//! The chat page at `/chat`: a browser client made of static files that are embedded in the binary.
//!
//! It speaks the JSON form of the protocol to this port, to another data centre after a failover, and to the
//! mailboxes of private contacts. The content security policy allows only those. The page shows untrusted
//! text, so `require-trusted-types-for` makes the browser refuse to parse any text as markup.

use crate::branding::{Branding, LOGO_PATH, MANIFEST_PATH, PAGE_URL, WORKER_PATH};
use crate::edge::Edge;
use crate::local_client;
use crate::sign_on::{self, Offer};
use crate::static_file::{StaticFile, digest};
use axum::body::Bytes;
use axum::extract::State;
use axum::http::uri::Authority;
use axum::http::{HeaderMap, HeaderName, HeaderValue, Uri, header};
use axum::response::{IntoResponse, Redirect, Response};
use axum::routing::{MethodRouter, get};
use axum::{Extension, Json, Router};
use serde::Serialize;
use std::sync::{Arc, LazyLock};
use tim_node_runtime::listener::Arrival;
use tim_node_runtime::server_number;
use tim_wire::Command;

const HTML: &str = "text/html; charset=utf-8";

/// The content security policy. `'self'` in `connect-src` covers the WebSocket on the same host and port.
/// `blob:` is for avatars, previews and decrypted files. `'wasm-unsafe-eval'` allows compiling WebAssembly,
/// but not `eval`.
const POLICY: &str = "default-src 'self'; connect-src 'self'; img-src 'self' blob:; media-src 'self' blob:; \
     script-src 'self' 'wasm-unsafe-eval'; style-src 'self'; object-src 'none'; base-uri 'none'; form-action 'none'; \
     frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types service-worker";

/// The policy of the administrator's logo. An SVG may have its own styles and pictures, but never acts as
/// this site.
const LOGO_POLICY: &str = "default-src 'none'; style-src 'unsafe-inline'; img-src data:; sandbox";

/// Sent with each file. Browsers cache the files but revalidate them on every use, so that a page never mixes
/// two versions after an upgrade.
const HEADERS: [(HeaderName, &str); 5] = [
    (header::CONTENT_SECURITY_POLICY, POLICY),
    (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    (header::REFERRER_POLICY, "no-referrer"),
    (header::CACHE_CONTROL, "no-cache"),
    (
        HeaderName::from_static("cross-origin-opener-policy"),
        "same-origin",
    ),
];

/// A static file of the page.
struct File {
    path: &'static str,
    content_type: &'static str,
    content: &'static [u8],
}

/// The page's files, minified. `npm run generate --prefix node/clients/web` writes the list.
const FILES: &[File] = include!("../../clients/web/dist/files.rs");

/// A hash of all files. A page that was loaded before an upgrade uses it to detect the new version.
static VERSION: LazyLock<String> = LazyLock::new(|| version(FILES));

fn version(files: &[File]) -> String {
    let contents: Vec<&[u8]> = files.iter().map(|file| file.content).collect();
    digest(&contents.concat())
}

/// The server settings that the page needs before login.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct About<'a> {
    /// Whether this client can register without a code.
    registration: bool,
    /// Whether clients can register, but only with an invitation code.
    invitation_code: bool,
    /// Whether the cluster is part of a network.
    federation: bool,
    /// Whether accounts that are not friends may message each other.
    non_friend_messages: bool,
    /// Whether users may erase other people's messages.
    erase_others_messages: bool,
    /// Whether users may burn a message that is not marked as burnable.
    burn_unmarked_messages: bool,
    /// Whether users may delete their own accounts.
    self_deletion: bool,
    /// Whether users may add private contacts.
    private_contacts: bool,
    /// Whether users may create and watch virtual rooms.
    virtual_rooms: bool,
    /// Whether only a backend creates rooms and friendships.
    assigned_reach: bool,
    /// The live nodes.
    nodes: Vec<NamedNode>,
    /// The version of the page.
    page: &'static str,
    providers: Vec<Offer<'a>>,
}

/// A node, and the number that identifies it in login responses.
#[derive(Serialize)]
struct NamedNode {
    name: String,
    mark: i32,
}

async fn about(
    State(edge): State<Arc<Edge>>,
    Extension(arrival): Extension<Arrival>,
    uri: Uri,
    asked: HeaderMap,
) -> Response {
    let is_off = edge.throttle.is_off(Command::Register.number());
    let config = &edge.runtime.config;
    let tenant = sign_on::tenant(&uri);
    let entry = config.tenants.find(&tenant);
    let is_local = local_client::is_local(&arrival, &asked);
    let records = &edge.service.accounts.records;
    let needs_code = records.needs_invitation_code(&tenant, is_local).ok();
    let members = Arc::clone(&edge.runtime.members.borrow());
    let nodes = members.nodes().keys().map(|name| NamedNode {
        name: name.to_string(),
        mark: server_number(name),
    });
    let about = About {
        registration: !is_off && needs_code == Some(false),
        invitation_code: !is_off && needs_code == Some(true),
        federation: edge.service.network.is_some(),
        non_friend_messages: entry
            .and_then(|entry| entry.allow_non_friend_messages)
            .unwrap_or(config.accounts.allow_non_friend_messages),
        erase_others_messages: config.may_erase_others_messages(&tenant),
        burn_unmarked_messages: config.accounts.burn_unmarked_messages,
        self_deletion: config.accounts.self_deletion,
        private_contacts: config.mailboxes.enabled,
        virtual_rooms: !edge.throttle.is_off(Command::VirtualRoom.number()),
        assigned_reach: config.accounts.reach == tim_config::Reach::Assigned,
        nodes: nodes.collect(),
        page: VERSION.as_str(),
        providers: sign_on::offers(&edge, &uri),
    };
    (HEADERS, Json(about)).into_response()
}

pub(crate) fn router(branding: &Branding) -> Router<Arc<Edge>> {
    // The page's relative links assume the base `/chat`.
    let mut router = Router::new()
        .route("/chat/", get(|| async { Redirect::permanent(PAGE_URL) }))
        .route("/chat/about", get(about));
    let embedded = FILES.iter().map(|file| {
        (
            file.path,
            file.content_type,
            branding.apply(file.path, file.content),
        )
    });
    let logo = branding.logo.as_ref();
    let logo = logo.map(|logo| (LOGO_PATH, logo.content_type, logo.content.clone()));
    let manifest = branding.manifest();
    let manifest = manifest.map(|text| (MANIFEST_PATH, "application/manifest+json", Bytes::from(text)));
    for (path, content_type, content) in embedded.chain(logo).chain(manifest) {
        router = router.route(path, serve(path, content_type, content));
    }
    router
}

fn serve(path: &'static str, content_type: &'static str, content: Bytes) -> MethodRouter<Arc<Edge>> {
    let file = Arc::new(StaticFile::new(content_type, content));
    get(
        move |State(edge): State<Arc<Edge>>, asked: HeaderMap| async move {
            let response = file.respond(&asked).await;
            let mut response = (HEADERS, response).into_response();
            let data_centers = edge.runtime.data_centers.iter();
            let members = data_centers.flat_map(|all| all.peers().into_iter().chain([all.own()]));
            let partners = edge
                .service
                .network
                .iter()
                .flat_map(|network| network.partner_urls());
            let urls = members.map(|member| member.client_url).chain(partners);
            let has_mailboxes = edge.runtime.config.mailboxes.enabled;
            let sources = mailbox_sources(content_type, &asked, has_mailboxes);
            let policy = match path {
                LOGO_PATH => HeaderValue::from_static(LOGO_POLICY),
                _ => policy_with(urls, sources),
            };
            let headers = response.headers_mut();
            headers.insert(header::CONTENT_SECURITY_POLICY, policy);
            if path == WORKER_PATH {
                // The page is outside the worker's directory.
                headers.insert("service-worker-allowed", HeaderValue::from_static(PAGE_URL));
            }
            response
        },
    )
}

/// Returns the sources that the document needs for private contacts, whose mailboxes can be on any cluster.
///
/// Only a page that was itself requested on loopback may connect there without TLS.
fn mailbox_sources(content_type: &str, asked: &HeaderMap, has_mailboxes: bool) -> &'static str {
    if content_type != HTML || !has_mailboxes {
        return "";
    }
    let authority = asked
        .get(header::HOST)
        .and_then(|host| Authority::try_from(host.as_bytes()).ok());
    match authority.as_ref().map(Authority::host) {
        Some("127.0.0.1" | "localhost") => " wss: ws://127.0.0.1:* ws://localhost:*",
        _ => " wss:",
    }
}

/// Returns the policy for a page that may fail over to these WebSocket URLs. It uses their HTTP origins for
/// attachments.
fn policy_with(urls: impl Iterator<Item = String>, other_sources: &str) -> HeaderValue {
    let origins = |url: String| {
        let url: Uri = url.parse().ok()?;
        let scheme = url.scheme_str().filter(|scheme| ["ws", "wss"].contains(scheme))?;
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b".-:[]".contains(&byte);
        let authority = url
            .authority()
            .filter(|text| text.as_str().bytes().all(is_plain))?;
        let http = scheme.replace("ws", "http");
        Some((
            format!(" {scheme}://{authority}"),
            format!(" {http}://{authority}"),
        ))
    };
    let (sockets, http): (String, String) = urls.filter_map(origins).unzip();
    let policy = POLICY
        .replace(
            "connect-src 'self'",
            &format!("connect-src 'self'{sockets}{http}{other_sources}"),
        )
        .replace("img-src 'self'", &format!("img-src 'self'{http}"))
        .replace("media-src 'self'", &format!("media-src 'self'{http}"));
    HeaderValue::try_from(policy).unwrap_or(HeaderValue::from_static(POLICY))
}

#[cfg(test)]
mod tests {
    use super::*;
    use tim_config::ChatPage;

    #[test]
    fn client_urls_add_only_their_origins_to_the_policy() {
        let urls = [
            "wss://west.example:8443/im/tim",
            "",
            "wss://a;script-src/",
            "https://b/",
        ];
        let policy = policy_with(urls.into_iter().map(str::to_owned), "");
        let socket = "wss://west.example:8443";
        let http = "https://west.example:8443";
        let expected = POLICY
            .replace(
                "connect-src 'self'",
                &format!("connect-src 'self' {socket} {http}"),
            )
            .replace("img-src 'self'", &format!("img-src 'self' {http}"))
            .replace("media-src 'self'", &format!("media-src 'self' {http}"));
        assert_eq!(policy, expected);
    }

    #[test]
    fn only_a_page_on_loopback_may_reach_mailboxes_without_tls() {
        let sources = |host| {
            let asked = HeaderMap::from_iter([(header::HOST, HeaderValue::from_static(host))]);
            assert_eq!(mailbox_sources(HTML, &asked, false), "");
            mailbox_sources(HTML, &asked, true)
        };
        assert_eq!(
            sources("localhost:5080"),
            " wss: ws://127.0.0.1:* ws://localhost:*"
        );
        for host in ["chat.example", "localhost.example:5080", ""] {
            assert_eq!(sources(host), " wss:", "{host}");
        }
    }

    #[test]
    fn default_settings_change_no_file() {
        let branding = Branding::load(&ChatPage::default()).unwrap();
        for file in FILES {
            let served = branding.apply(file.path, file.content);
            assert!(served.as_ref() == file.content, "{}", file.path);
        }
        assert_eq!(branding.manifest(), None);
    }

    #[test]
    fn name_stays_text_in_the_document_the_worker_and_the_manifest() {
        let config = ChatPage {
            name: r#"</head> "R&D" \"#.to_owned(),
            demo: false,
            ..ChatPage::default()
        };
        let branding = Branding::load(&config).unwrap();
        let served = |path: &str| {
            let file = FILES.iter().find(|file| file.path == path).unwrap();
            String::from_utf8(branding.apply(path, file.content).to_vec()).unwrap()
        };
        let document = served("/chat");
        let worker = served(WORKER_PATH);
        let escaped = r#" translate="no">&lt;/head> "R&amp;D" \<"#;
        assert_eq!(document.matches(escaped).count(), 2);
        assert!(worker.contains(r#""</head> \"R&D\" \\""#), "{worker}");
        assert!(!document.contains("TimCluster chat") && !worker.contains("TimCluster chat"));
        let manifest: serde_json::Value = serde_json::from_str(&branding.manifest().unwrap()).unwrap();
        assert_eq!(manifest["name"].as_str(), Some(config.name.as_str()));
        assert_eq!(manifest["icons"][0]["src"], "icon.png");
        assert!(FILES.iter().any(|file| file.path == "/chat/icon.png"));
    }

    #[test]
    fn changing_any_file_changes_the_version() {
        let page = |script| {
            let file = |path, content: &'static str| File {
                path,
                content_type: HTML,
                content: content.as_bytes(),
            };
            version(&[file("/chat/app.js", script), file("/chat/chat.js", "the same")])
        };
        assert_eq!(page("one"), page("one"));
        assert_ne!(page("one"), page("another"));
    }
}
