//! An HTTP endpoint for webhooks and callbacks.

use super::Wait;
use axum::body::Bytes;
use axum::http::{HeaderMap, StatusCode};
use axum::routing::post;
use serde_json::Value;
use std::sync::atomic::{AtomicU16, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// A recorded request.
#[derive(Debug, Clone)]
pub struct Told {
    pub path: String,
    pub headers: HeaderMap,
    pub body: Vec<u8>,
    /// The status of the response.
    pub answer: u16,
}

/// Records requests, and responds with a status and a body that the test sets.
#[derive(Debug, Clone)]
pub struct Receiver {
    pub port: u16,
    told: Arc<Mutex<Vec<Told>>>,
    answer: Arc<AtomicU16>,
    body: Arc<Mutex<&'static [u8]>>,
    delay: Arc<Mutex<Duration>>,
}

impl Receiver {
    pub async fn start() -> Self {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let receiver = Self {
            port: listener.local_addr().unwrap().port(),
            told: Arc::default(),
            answer: Arc::new(AtomicU16::new(200)),
            body: Arc::default(),
            delay: Arc::default(),
        };
        let taking = receiver.clone();
        let take = move |uri: axum::http::Uri, headers: HeaderMap, body: Bytes| async move {
            let told = Told {
                path: uri.path().to_owned(),
                headers,
                body: body.to_vec(),
                answer: taking.answer.load(Ordering::Relaxed),
            };
            let answer = told.answer;
            taking.told.lock().unwrap().push(told);
            let delay = *taking.delay.lock().unwrap();
            if !delay.is_zero() {
                tokio::time::sleep(delay).await;
            }
            (
                StatusCode::from_u16(answer).unwrap(),
                *taking.body.lock().unwrap(),
            )
        };
        let router = axum::Router::new().fallback(post(take));
        tokio::spawn(async move { axum::serve(listener, router).await });
        receiver
    }

    /// Sets the status of later responses.
    pub fn answers(&self, code: u16) {
        self.answer.store(code, Ordering::Relaxed);
    }

    /// Sets the body of later responses.
    pub fn says(&self, body: &'static [u8]) {
        *self.body.lock().unwrap() = body;
    }

    /// Sets how long later responses take.
    pub fn takes(&self, delay: Duration) {
        *self.delay.lock().unwrap() = delay;
    }

    /// Starts a send hook that allows every message. Also returns the section that configures it.
    pub async fn send_hook(directory: &std::path::Path) -> (Self, String) {
        let hook = Self::start().await;
        hook.says(br#"{"results": [{"action": "allow"}]}"#);
        let secret = directory.join("hook.secret");
        std::fs::write(&secret, "only the two of us know").unwrap();
        let url = format!("http://127.0.0.1:{}/send", hook.port);
        let limits = "timeout_millis = 5000\nbatch_max = 1\nrequests_max = 64";
        let section = format!("[send_hook]\nurl = {url:?}\nsecret_file = {secret:?}\n{limits}\n");
        (hook, section)
    }

    /// Returns all requests to a path so far.
    pub fn requests(&self, path: &str) -> Vec<Told> {
        let told = self.told.lock().unwrap();
        told.iter().filter(|told| told.path == path).cloned().collect()
    }

    /// Removes and returns the events that have arrived.
    pub fn take_events(&self) -> Vec<Value> {
        let events = self.events();
        self.told.lock().unwrap().clear();
        events
    }

    /// Returns all events that were accepted at `/hook`, in order.
    pub fn events(&self) -> Vec<Value> {
        let read = |told: &Told| serde_json::from_slice::<Value>(&told.body).unwrap()["events"].take();
        let mut events = self.requests("/hook");
        events.retain(|told| told.answer < 300);
        events
            .iter()
            .flat_map(|told| read(told).as_array().cloned().unwrap())
            .collect()
    }

    /// Waits until `enough` holds.
    pub async fn until(&self, what: &str, enough: impl Fn(&Self) -> bool) {
        let mut wait = Wait::start();
        while !enough(self) {
            assert!(
                wait.progresses(|| self.events().len()),
                "waited for {what}: {:?}",
                self.events()
            );
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }
}
