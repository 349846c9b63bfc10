//! The chat page at `/chat`: a browser client made of static files that are embedded in the binary.
//!
//! It speaks the JSON form of the protocol to this port, to another data centre after a failover, and to the mailboxes
//! of private contacts. The content security policy allows nothing else. The page shows untrusted names and messages,
//! so `require-trusted-types-for` makes the browser refuse to parse any text as markup.

use crate::edge::Edge;
use axum::body::Bytes;
use axum::extract::State;
use axum::http::uri::Authority;
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode, Uri, header};
use axum::response::{IntoResponse, Redirect, Response};
use axum::routing::get;
use axum::{Json, Router};
use serde::Serialize;
use sha2::{Digest as _, Sha256};
use std::sync::{Arc, LazyLock};
use tim_node_runtime::server_mark;
use tim_wire::Command;

const HTML: &str = "text/html; charset=utf-8";

/// The content security policy. `'self'` in `connect-src` covers the WebSocket on the same host and port. `blob:` is
/// for avatars, previews and decrypted files. `'wasm-unsafe-eval'` allows compiling WebAssembly, but not `eval`.
const POLICY: &str = "default-src 'self'; connect-src 'self'; img-src 'self' blob:; media-src 'self' blob:; \
     script-src 'self' 'wasm-unsafe-eval'; style-src 'self'; object-src 'none'; base-uri 'none'; form-action 'none'; \
     frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types service-worker";

/// Sent with each file. Browsers cache the files but revalidate them on every use, so that a page never mixes two
/// versions after an upgrade.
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

/// The page's files, minified. `npm run generate --prefix node/edge/chat` writes the list.
const FILES: &[File] = include!("../chat/dist/files.rs");

/// A hash of all files. A page that was loaded before an upgrade uses it to detect the new version.
static VERSION: LazyLock<String> = LazyLock::new(|| version(FILES));

fn version(files: &[File]) -> String {
    let contents: Vec<&[u8]> = files.iter().map(|file| file.content).collect();
    digest(&contents.concat())
}

/// The server settings that the page needs before login.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct About {
    /// Whether registration is open.
    registration: bool,
    /// Whether clients can register, but only with an invitation code.
    invitation_code: bool,
    /// Whether the cluster is part of a network.
    federation: bool,
    /// Whether accounts that are not friends may message each other.
    non_friend_messages: bool,
    /// The live nodes.
    nodes: Vec<NamedNode>,
    /// The version of the page.
    page: &'static str,
}

/// A node, and the number that identifies it in login responses.
#[derive(Serialize)]
struct NamedNode {
    name: String,
    mark: i32,
}

async fn about(State(edge): State<Arc<Edge>>) -> Response {
    let is_off = edge.throttle.is_off(Command::Register.number());
    let needs_code = edge.service.accounts.needs_invitation_code().ok();
    let members = Arc::clone(&edge.runtime.members.borrow());
    let nodes = members.nodes().keys().map(|name| NamedNode {
        name: name.to_string(),
        mark: server_mark(name),
    });
    let about = About {
        registration: !is_off && needs_code == Some(false),
        invitation_code: !is_off && needs_code == Some(true),
        federation: edge.service.network.is_some(),
        non_friend_messages: edge.runtime.config.accounts.strangers_may_write,
        nodes: nodes.collect(),
        page: VERSION.as_str(),
    };
    (HEADERS, Json(about)).into_response()
}

pub(crate) fn router() -> Router<Arc<Edge>> {
    // The page's relative links assume the base `/chat`.
    let start = Router::new()
        .route("/chat/", get(|| async { Redirect::permanent("../chat") }))
        .route("/chat/about", get(about));
    FILES.iter().fold(start, |router, file| {
        let content = Bytes::from_static(file.content);
        let tag = tag(&content);
        router.route(
            file.path,
            get(
                move |State(edge): State<Arc<Edge>>, asked: HeaderMap| async move {
                    let mut response = answer(file, content, &tag, &asked);
                    let data_centers = edge.runtime.data_centers.iter();
                    let members = data_centers.flat_map(|all| all.peers().into_iter().chain([all.own()]));
                    let urls = members.map(|member| member.client_url);
                    let has_mailboxes = edge.runtime.config.mailboxes.enabled;
                    let policy = policy_with(urls, mailbox_sources(file, &asked, has_mailboxes));
                    response
                        .headers_mut()
                        .insert(header::CONTENT_SECURITY_POLICY, policy);
                    response
                },
            ),
        )
    })
}

/// Returns the sources that the document needs for private contacts, whose mailboxes can be on any cluster.
///
/// Only a page that was itself requested on loopback may connect there without TLS.
fn mailbox_sources(file: &File, asked: &HeaderMap, has_mailboxes: bool) -> &'static str {
    if file.content_type != HTML || !has_mailboxes {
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

/// Returns the policy for a page that may fail over to these WebSocket URLs. It uses their HTTP origins for attachments.
fn policy_with(urls: impl Iterator<Item = String>, mailboxes: &str) -> HeaderValue {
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
            &format!("connect-src 'self'{sockets}{http}{mailboxes}"),
        )
        .replace("img-src 'self'", &format!("img-src 'self'{http}"))
        .replace("media-src 'self'", &format!("media-src 'self'{http}"));
    HeaderValue::try_from(policy).unwrap_or(HeaderValue::from_static(POLICY))
}

/// Returns a file's `ETag`.
fn tag(content: &[u8]) -> String {
    format!("\"{}\"", digest(content))
}

fn digest(content: &[u8]) -> String {
    let digest = Sha256::digest(content);
    digest.iter().take(16).map(|byte| format!("{byte:02x}")).collect()
}

fn answer(file: &File, content: Bytes, tag: &str, asked: &HeaderMap) -> Response {
    let known = asked.get_all(header::IF_NONE_MATCH).iter();
    let has_it = known
        .filter_map(|value| value.to_str().ok())
        .flat_map(|value| value.split(','))
        .map(|known| known.trim().trim_start_matches("W/"))
        .any(|known| known == tag || known == "*");
    let entity = [(header::ETAG, tag)];
    if has_it {
        return (StatusCode::NOT_MODIFIED, HEADERS, entity).into_response();
    }
    let kind = [(header::CONTENT_TYPE, file.content_type)];
    (HEADERS, entity, kind, content).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn client_urls_add_only_their_origins_to_the_policy() {
        let urls = [
            "wss://west.example:8443/im/tim",
            "",
            "wss://a;script-src/",
            "https://b/",
        ];
        let policy = policy_with(urls.into_iter().map(str::to_owned), "");
        let (socket, http) = ("wss://west.example:8443", "https://west.example:8443");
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
            assert_eq!(mailbox_sources(&FILES[0], &asked, false), "");
            mailbox_sources(&FILES[0], &asked, true)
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
