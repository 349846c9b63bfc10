//! Landing pages, which tell a browser user what a port is for and where to go.

use crate::edge::Edge;
use axum::response::Html;

/// Returns a minimal HTML page. The arguments are not escaped.
pub fn page(title: &str, body: &str) -> Html<String> {
    Html(format!(
        "<!doctype html><html lang=\"en\"><head><meta charset=\"utf-8\"><title>{title}</title>\
         <style>body{{font:16px/1.5 system-ui,sans-serif;max-width:44rem;margin:3rem auto;padding:0 1rem}}\
         code{{background:#eee;padding:.1em .3em}}</style></head><body><h1>{title}</h1>{body}</body></html>"
    ))
}

/// The client port's page as served at `path`. Links are relative, so that they keep a reverse proxy's path
/// prefix.
pub(crate) fn client(edge: &Edge, path: &str) -> Html<String> {
    let scheme = if edge.runtime.config.listeners.client.tls {
        "wss"
    } else {
        "ws"
    };
    let chat = if edge.runtime.config.listeners.chat_page {
        let root = "../".repeat(path.matches('/').count().saturating_sub(1));
        format!(
            "<p><a href=\"{root}chat\">Chat in this browser</a>: register, send messages or watch a live stream.</p>"
        )
    } else {
        String::new()
    };
    page(
        "A TimCluster node: clients connect here",
        &format!(
            "<p>This is node <code>{}</code> of cluster <code>{}</code>, TimCluster {}.</p>{chat}\
             <p>tim clients connect to <code>{scheme}://THIS-HOST:{}/tim</code>; register and token requests are \
             posted to <code>/tim2</code>. Behind a reverse proxy, use its host, port and path prefix.</p>\
             <p>State, metrics and health are on the admin port, {}.</p>",
            edge.runtime.name,
            edge.runtime.config.node.cluster_id,
            env!("CARGO_PKG_VERSION"),
            edge.runtime.addresses.client.port(),
            edge.runtime.addresses.admin.port(),
        ),
    )
}
