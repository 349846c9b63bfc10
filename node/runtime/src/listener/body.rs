//! Reads a request's body whole, within a limit.

use axum::body::{Body, Bytes, HttpBody as _};
use futures::StreamExt as _;
use std::time::Duration;

/// How long a refused body is still read.
const LINGER: Duration = Duration::from_secs(2);

/// Returns `None` if the body exceeds `bytes_max` or is truncated. A body that announces too much is refused
/// without a wait.
pub async fn read_body(body: Body, bytes_max: usize) -> Option<Bytes> {
    if body.size_hint().lower() > bytes_max as u64 {
        // Closing a socket with unread data resets it, and a client that is still sending would lose the
        // response.
        tokio::spawn(tokio::time::timeout(LINGER, discard(body, 2 * bytes_max)));
        return None;
    }
    axum::body::to_bytes(body, bytes_max).await.ok()
}

async fn discard(body: Body, bytes_max: usize) {
    let mut chunks = body.into_data_stream();
    let mut bytes = 0;
    while bytes < bytes_max
        && let Some(Ok(chunk)) = chunks.next().await
    {
        bytes += chunk.len();
    }
}
