//! The send hook of [`Policy::Strict`](crate::model::action::Policy).

use crate::model::action::{Marker, is_offensive};
use crate::model::driver::{markers, text};
use axum::body::Bytes;
use serde_json::{Value, json};

/// Clients add this text to every message and edit, and the hook removes it. No step has its number, so no
/// user may see it.
pub(crate) const CENSORED: Marker = 999;

/// Starts the endpoint, and returns its port.
pub(crate) async fn start() -> u16 {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let respond = async |body: Bytes| {
        let request: Value = serde_json::from_slice(&body).unwrap();
        let results = request["messages"].as_array().unwrap().iter().map(moderate);
        json!({"results": Vec::from_iter(results)}).to_string()
    };
    let router = axum::Router::new().fallback(axum::routing::post(respond));
    tokio::spawn(async move { axum::serve(listener, router).await });
    port
}

fn moderate(message: &Value) -> Value {
    let content = message["content"]["dataString"].as_str().unwrap_or_default();
    let found = markers(content.as_bytes());
    if found
        .iter()
        .any(|marker| *marker != CENSORED && is_offensive(*marker))
    {
        json!({"action": "refuse", "reason": "offensive"})
    } else if found.contains(&CENSORED) {
        json!({"action": "replace", "content": {"dataString": content.replace(&text(CENSORED), "")}})
    } else {
        json!({"action": "allow"})
    }
}
