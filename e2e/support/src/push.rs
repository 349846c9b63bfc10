//! A loopback server that acts as a Web Push service, APNs, FCM and Google's token endpoint.

use anyhow::Result;
use axum::Router;
use axum::body::Bytes;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::response::{IntoResponse as _, Response};
use rcgen::{KeyPair, PKCS_RSA_SHA256};
use serde_json::{Value, json};
use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;
use tempfile::TempDir;
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

/// The device name that selects the token endpoint in [`PushReceiver::respond`].
pub const TOKEN_ENDPOINT: &str = "/token";

/// A received request.
#[derive(Debug, Clone)]
pub struct Push {
    /// `web`, `apns` or `fcm`.
    pub provider: &'static str,
    /// The name in the Web Push endpoint, or the APNs or FCM address.
    pub device: String,
    /// The request's headers.
    pub headers: HeaderMap,
    /// The request's body.
    pub body: Bytes,
    /// When the request arrived.
    pub received_at: Instant,
}

/// Records notifications. Stops when dropped.
#[derive(Debug)]
pub struct PushReceiver {
    origin: String,
    directory: TempDir,
    shared: Arc<Shared>,
    pushes: tokio::sync::Mutex<mpsc::UnboundedReceiver<Push>>,
    server: JoinHandle<()>,
}

#[derive(Debug)]
struct Shared {
    pushes: mpsc::UnboundedSender<Push>,
    responses: Mutex<HashMap<String, (u16, String)>>,
    token_requests: Mutex<Vec<Bytes>>,
}

impl PushReceiver {
    /// Starts the server and generates credentials for all providers.
    ///
    /// # Errors
    /// The port or the files cannot be created.
    pub async fn start() -> Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let origin = format!("http://{}", listener.local_addr()?);
        let directory = tempfile::tempdir()?;
        let account = json!({
            "type": "service_account",
            "project_id": "chat",
            "client_email": "push@chat.test",
            "private_key_id": "key1",
            "private_key": KeyPair::generate_for(&PKCS_RSA_SHA256)?.serialize_pem(),
            "token_uri": format!("{origin}{TOKEN_ENDPOINT}"),
        });
        for (name, content) in [
            ("vapid.pem", KeyPair::generate()?.serialize_pem()),
            ("apns.p8", KeyPair::generate()?.serialize_pem()),
            ("fcm.json", account.to_string()),
        ] {
            std::fs::write(directory.path().join(name), content)?;
        }
        let (sender, pushes) = mpsc::unbounded_channel();
        let shared = Arc::new(Shared {
            pushes: sender,
            responses: Mutex::default(),
            token_requests: Mutex::default(),
        });
        let router = Router::new().fallback(receive).with_state(Arc::clone(&shared));
        Ok(Self {
            origin,
            directory,
            shared,
            pushes: pushes.into(),
            server: tokio::spawn(async move { drop(axum::serve(listener, router).await) }),
        })
    }

    /// Returns TOML that points all providers at this server and allows no other endpoint.
    pub fn config(&self) -> String {
        let origin = &self.origin;
        let [vapid, apns, fcm] = ["vapid.pem", "apns.p8", "fcm.json"].map(|name| self.file(name));
        format!(
            "[push.web]\nkey_file = {vapid:?}\nsubject = \"mailto:admin@chat.test\"\n\
             hosts = []\nexempt_origins = [\"{origin}\"]\n\
             [push.apns]\nkey_file = {apns:?}\nkey_id = \"KEY1234567\"\nteam_id = \"TEAM123456\"\n\
             topic = \"test.chat\"\nurl = \"{origin}\"\n\
             [push.fcm]\nservice_account_file = {fcm:?}\nurl = \"{origin}\"\n"
        )
    }

    /// Returns a path in the temporary directory that holds the credentials.
    pub fn file(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// Returns a Web Push endpoint for the device `name`.
    pub fn endpoint(&self, name: &str) -> String {
        format!("{}/web/{name}", self.origin)
    }

    /// Waits for the next notification, without a timeout.
    pub async fn next(&self) -> Push {
        match self.pushes.lock().await.recv().await {
            Some(push) => push,
            None => unreachable!("`shared` holds a sender"),
        }
    }

    /// Returns a notification that has already arrived.
    pub fn try_next(&self) -> Option<Push> {
        self.pushes.try_lock().ok()?.try_recv().ok()
    }

    /// Sets the response for a device from now on. A 503 has `Retry-After: 1`, and a redirect points to the
    /// endpoint `redirected`.
    pub fn respond(&self, device: &str, status: u16, body: &str) {
        lock(&self.shared.responses).insert(device.to_owned(), (status, body.to_owned()));
    }

    /// Returns the bodies of all requests for an access token.
    pub fn token_requests(&self) -> Vec<Bytes> {
        lock(&self.shared.token_requests).clone()
    }
}

impl Drop for PushReceiver {
    fn drop(&mut self) {
        self.server.abort();
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

async fn receive(State(shared): State<Arc<Shared>>, uri: Uri, headers: HeaderMap, body: Bytes) -> Response {
    let path = uri.path();
    let (provider, device) = if let Some(name) = path.strip_prefix("/web/") {
        ("web", name.to_owned())
    } else if let Some(token) = path.strip_prefix("/3/device/") {
        ("apns", token.to_owned())
    } else if path == "/v1/projects/chat/messages:send" {
        let request: Value = serde_json::from_slice(&body).unwrap_or_default();
        let message = &request["message"];
        let address = message["fid"].as_str().or(message["token"].as_str());
        ("fcm", address.unwrap_or_default().to_owned())
    } else if path == TOKEN_ENDPOINT {
        let mut requests = lock(&shared.token_requests);
        requests.push(body);
        let token = json!({"access_token": format!("token{}", requests.len()), "expires_in": 3599});
        return response(&shared, TOKEN_ENDPOINT, (200, token.to_string()));
    } else {
        return StatusCode::NOT_IMPLEMENTED.into_response();
    };
    let success = if provider == "web" { 201 } else { 200 };
    // Chosen first, because a test may change the response as soon as it sees the notification.
    let response = response(&shared, &device, (success, String::new()));
    let _ = shared.pushes.send(Push {
        provider,
        device,
        headers,
        body,
        received_at: Instant::now(),
    });
    response
}

fn response(shared: &Shared, device: &str, default: (u16, String)) -> Response {
    let (status, body) = lock(&shared.responses).get(device).cloned().unwrap_or(default);
    let header = match status {
        300..=399 => Some([("location", "/web/redirected")]),
        503 => Some([("retry-after", "1")]),
        _ => None,
    };
    (StatusCode::from_u16(status).unwrap_or_default(), header, body).into_response()
}
