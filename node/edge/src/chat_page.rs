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
const STYLE: &str = "text/css; charset=utf-8";
const IMAGE: &str = "image/svg+xml";
const SCRIPT: &str = "text/javascript; charset=utf-8";
const TEXT: &str = "text/plain; charset=utf-8";
const WASM: &str = "application/wasm";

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

impl File {
    fn served(&self) -> Bytes {
        if self.content_type == SCRIPT {
            compact(&String::from_utf8_lossy(self.content)).into()
        } else {
            Bytes::from_static(self.content)
        }
    }
}

/// Removes indentation and the comments that start a line. Line numbers stay the same.
///
/// It does not parse the script, so the text of a template literal must not span lines.
fn compact(script: &str) -> String {
    let mut compacted = String::with_capacity(script.len());
    let mut is_in_comment = false;
    for mut line in script.lines().map(str::trim_start) {
        if is_in_comment || line.starts_with("/*") {
            let rest = line.split_once("*/").map(|(_, rest)| rest);
            is_in_comment = rest.is_none();
            line = rest.unwrap_or_default();
        }
        if !line.starts_with("//") {
            compacted.push_str(line);
        }
        compacted.push('\n');
    }
    compacted
}

macro_rules! files {
    ($($path:literal $content_type:ident $file:literal),* $(,)?) => {
        &[$(File {
            path: $path,
            content_type: $content_type,
            content: include_bytes!(concat!("../chat/", $file)),
        }),*]
    };
}

const FILES: &[File] = files![
    "/chat" HTML "index.html",
    "/chat/app.css" STYLE "app.css",
    "/chat/thread.css" STYLE "thread.css",
    "/chat/icon.svg" IMAGE "icon.svg",
    "/chat/threat-model.txt" TEXT "../../../docs/explanation/threat-model.md",
    "/chat/account_forms.js" SCRIPT "account_forms.js",
    "/chat/app.js" SCRIPT "app.js",
    "/chat/applicants.js" SCRIPT "applicants.js",
    "/chat/attachment_view.js" SCRIPT "attachment_view.js",
    "/chat/chat.js" SCRIPT "chat.js",
    "/chat/composer.js" SCRIPT "composer.js",
    "/chat/demo.js" SCRIPT "demo.js",
    "/chat/details_view.js" SCRIPT "details_view.js",
    "/chat/dialogs.js" SCRIPT "dialogs.js",
    "/chat/dom.js" SCRIPT "dom.js",
    "/chat/drawing.js" SCRIPT "drawing.js",
    "/chat/encryption_forms.js" SCRIPT "encryption_forms.js",
    "/chat/errors.js" SCRIPT "errors.js",
    "/chat/file_preview.js" SCRIPT "file_preview.js",
    "/chat/format.js" SCRIPT "format.js",
    "/chat/forms.js" SCRIPT "forms.js",
    "/chat/frames_view.js" SCRIPT "frames_view.js",
    "/chat/i18n.js" SCRIPT "i18n.js",
    "/chat/keys.js" SCRIPT "keys.js",
    "/chat/languages.js" SCRIPT "languages.js",
    "/chat/limits.js" SCRIPT "limits.js",
    "/chat/list_view.js" SCRIPT "list_view.js",
    "/chat/login.js" SCRIPT "login.js",
    "/chat/markup.js" SCRIPT "markup.js",
    "/chat/mentions.js" SCRIPT "mentions.js",
    "/chat/message_view.js" SCRIPT "message_view.js",
    "/chat/messenger_view.js" SCRIPT "messenger_view.js",
    "/chat/names.js" SCRIPT "names.js",
    "/chat/navigation.js" SCRIPT "navigation.js",
    "/chat/network.js" SCRIPT "network.js",
    "/chat/on_demand.js" SCRIPT "on_demand.js",
    "/chat/panels.js" SCRIPT "panels.js",
    "/chat/people.js" SCRIPT "people.js",
    "/chat/photos.js" SCRIPT "photos.js",
    "/chat/pickers.js" SCRIPT "pickers.js",
    "/chat/private_chats.js" SCRIPT "private_chats.js",
    "/chat/private_forms.js" SCRIPT "private_forms.js",
    "/chat/push.js" SCRIPT "push.js",
    "/chat/server.js" SCRIPT "server.js",
    "/chat/service_worker.js" SCRIPT "service_worker.js",
    "/chat/settings_view.js" SCRIPT "settings_view.js",
    "/chat/storage.js" SCRIPT "storage.js",
    "/chat/stream_view.js" SCRIPT "stream_view.js",
    "/chat/summaries.js" SCRIPT "summaries.js",
    "/chat/tabs.js" SCRIPT "tabs.js",
    "/chat/text_view.js" SCRIPT "text_view.js",
    "/chat/thread.js" SCRIPT "thread.js",
    "/chat/thread_view.js" SCRIPT "thread_view.js",
    "/chat/threads.js" SCRIPT "threads.js",
    "/chat/typing.js" SCRIPT "typing.js",
    "/chat/unsent.js" SCRIPT "unsent.js",
    "/chat/zh.js" SCRIPT "zh.js",
    "/chat/sdk/address.js" SCRIPT "sdk/address.js",
    "/chat/sdk/attachments.js" SCRIPT "sdk/attachments.js",
    "/chat/sdk/client.js" SCRIPT "sdk/client.js",
    "/chat/sdk/connection.js" SCRIPT "sdk/connection.js",
    "/chat/sdk/conversation_list.js" SCRIPT "sdk/conversation_list.js",
    "/chat/sdk/device_keys.js" SCRIPT "sdk/device_keys.js",
    "/chat/sdk/device_store.js" SCRIPT "sdk/device_store.js",
    "/chat/sdk/encrypted_files.js" SCRIPT "sdk/encrypted_files.js",
    "/chat/sdk/encrypted_messages.js" SCRIPT "sdk/encrypted_messages.js",
    "/chat/sdk/encryption.js" SCRIPT "sdk/encryption.js",
    "/chat/sdk/errors.js" SCRIPT "sdk/errors.js",
    "/chat/sdk/export.js" SCRIPT "sdk/export.js",
    "/chat/sdk/extension.js" SCRIPT "sdk/extension.js",
    "/chat/sdk/failover.js" SCRIPT "sdk/failover.js",
    "/chat/sdk/forward.js" SCRIPT "sdk/forward.js",
    "/chat/sdk/growing_messages.js" SCRIPT "sdk/growing_messages.js",
    "/chat/sdk/http.js" SCRIPT "sdk/http.js",
    "/chat/sdk/inbox.js" SCRIPT "sdk/inbox.js",
    "/chat/sdk/index.js" SCRIPT "sdk/index.js",
    "/chat/sdk/mailbox_connection.js" SCRIPT "sdk/mailbox_connection.js",
    "/chat/sdk/mailbox_connections.js" SCRIPT "sdk/mailbox_connections.js",
    "/chat/sdk/management.js" SCRIPT "sdk/management.js",
    "/chat/sdk/message_writer.js" SCRIPT "sdk/message_writer.js",
    "/chat/sdk/messenger.js" SCRIPT "sdk/messenger.js",
    "/chat/sdk/model.js" SCRIPT "sdk/model.js",
    "/chat/sdk/network.js" SCRIPT "sdk/network.js",
    "/chat/sdk/outbox.js" SCRIPT "sdk/outbox.js",
    "/chat/sdk/platform.js" SCRIPT "sdk/platform.js",
    "/chat/sdk/private_contacts.js" SCRIPT "sdk/private_contacts.js",
    "/chat/sdk/private_model.js" SCRIPT "sdk/private_model.js",
    "/chat/sdk/search.js" SCRIPT "sdk/search.js",
    "/chat/sdk/session.js" SCRIPT "sdk/session.js",
    "/chat/sdk/submission.js" SCRIPT "sdk/submission.js",
    "/chat/sdk/synchronizer.js" SCRIPT "sdk/synchronizer.js",
    "/chat/sdk/timeline_state.js" SCRIPT "sdk/timeline_state.js",
    "/chat/sdk/wasm.js" SCRIPT "sdk/wasm.js",
    "/chat/sdk/wasm_loader.js" SCRIPT "sdk/wasm_loader.js",
    "/chat/sdk/wire.js" SCRIPT "sdk/wire.js",
    "/chat/wasm/e2ee.js" SCRIPT "../../sdk/wasm/e2ee.js",
    "/chat/wasm/e2ee_bg.wasm" WASM "../../sdk/wasm/e2ee_bg.wasm",
    "/chat/wasm/LICENSES.txt" TEXT "../../sdk/wasm/LICENSES.txt",
];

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
        let content = file.served();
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
    fn compacting_keeps_code_and_line_numbers() {
        let script = "// a\n/** b */\n  /**\n   * c\n   */\n  /** d */ e(/* f */ \"//\");\n  *g() {}\n";
        assert_eq!(compact(script), "\n\n\n\n\n e(/* f */ \"//\");\n*g() {}\n");
    }

    #[test]
    fn no_template_literal_spans_lines() {
        for file in FILES.iter().filter(|file| file.content_type == SCRIPT) {
            for line in String::from_utf8_lossy(&file.served()).lines() {
                // The pattern of inline code is a string.
                let is_closed = line.matches('`').count().is_multiple_of(2) || line.contains("(?<code>");
                assert!(is_closed, "{}: {line}", file.path);
            }
        }
    }

    #[test]
    fn changing_any_file_changes_the_version() {
        let page = |script| {
            let file = |path, content: &'static str| File {
                path,
                content_type: SCRIPT,
                content: content.as_bytes(),
            };
            version(&[file("/chat/app.js", script), file("/chat/chat.js", "the same")])
        };
        assert_eq!(page("one"), page("one"));
        assert_ne!(page("one"), page("another"));
    }
}
