//! Serves the files of `/console`. They are public and hold no cluster data: the page fetches that with a
//! token.

use axum::Router;
use axum::http::{HeaderName, header};
use axum::response::Redirect;
use axum::routing::get;

/// Allows only the page's own files and API. Trusted Types make the browser refuse to parse any string as
/// markup.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' blob:; connect-src 'self'; \
     base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'";

const HEADERS: [(HeaderName, &str); 5] = [
    (header::CONTENT_SECURITY_POLICY, POLICY),
    (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    (header::REFERRER_POLICY, "no-referrer"),
    // After an upgrade, a cached file would not match the others.
    (header::CACHE_CONTROL, "no-store"),
    (
        HeaderName::from_static("cross-origin-opener-policy"),
        "same-origin",
    ),
];

const HTML: &str = "text/html; charset=utf-8";
const CSS: &str = "text/css; charset=utf-8";
const SCRIPT: &str = "text/javascript; charset=utf-8";
const SVG: &str = "image/svg+xml";

/// Path, content type and content.
const FILES: &[(&str, &str, &str)] = &[
    ("/console", HTML, include_str!("../console/index.html")),
    ("/console/style.css", CSS, include_str!("../console/style.css")),
    (
        "/console/icon.svg",
        SVG,
        include_str!("../../clients/web/icon.svg"),
    ),
    ("/console/main.js", SCRIPT, include_str!("../console/main.js")),
    ("/console/dom.js", SCRIPT, include_str!("../console/dom.js")),
    ("/console/view.js", SCRIPT, include_str!("../console/view.js")),
    (
        "/console/account.js",
        SCRIPT,
        include_str!("../console/account.js"),
    ),
    (
        "/console/accounts.js",
        SCRIPT,
        include_str!("../console/accounts.js"),
    ),
    ("/console/api.js", SCRIPT, include_str!("../console/api.js")),
    ("/console/bots.js", SCRIPT, include_str!("../console/bots.js")),
    ("/console/codes.js", SCRIPT, include_str!("../console/codes.js")),
    (
        "/console/dialogs.js",
        SCRIPT,
        include_str!("../console/dialogs.js"),
    ),
    ("/console/find.js", SCRIPT, include_str!("../console/find.js")),
    ("/console/ban.js", SCRIPT, include_str!("../console/ban.js")),
    (
        "/console/evidence.js",
        SCRIPT,
        include_str!("../console/evidence.js"),
    ),
    (
        "/console/report_count.js",
        SCRIPT,
        include_str!("../console/report_count.js"),
    ),
    ("/console/format.js", SCRIPT, include_str!("../console/format.js")),
    (
        "/console/identities.js",
        SCRIPT,
        include_str!("../console/identities.js"),
    ),
    ("/console/graphs.js", SCRIPT, include_str!("../console/graphs.js")),
    ("/console/lists.js", SCRIPT, include_str!("../console/lists.js")),
    (
        "/console/overview.js",
        SCRIPT,
        include_str!("../console/overview.js"),
    ),
    (
        "/console/reports.js",
        SCRIPT,
        include_str!("../console/reports.js"),
    ),
    (
        "/console/sign_on.js",
        SCRIPT,
        include_str!("../console/sign_on.js"),
    ),
    ("/console/room.js", SCRIPT, include_str!("../console/room.js")),
    ("/console/rooms.js", SCRIPT, include_str!("../console/rooms.js")),
];

pub(super) fn router<S: Clone + Send + Sync + 'static>() -> Router<S> {
    // All URLs are relative, so the page also works behind a path prefix.
    let mut router = Router::new().route("/console/", get(|| async { Redirect::permanent("../console") }));
    for &(path, content_type, content) in FILES {
        let file = move || async move { (HEADERS, [(header::CONTENT_TYPE, content_type)], content) };
        router = router.route(path, get(file));
    }
    router
}
