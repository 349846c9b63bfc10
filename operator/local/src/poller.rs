//! Polls each node's status in its own task, so that an unresponsive node does not delay the others.

use crate::control::Controls;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tim_proto::control::v1::{BalanceReply, BalanceRequest, NodeState, StatusReply, StatusRequest};
use tokio::sync::Notify;
use tokio::task::JoinHandle;

/// Timeout of one status request. It includes the TLS handshake, which takes seconds on a starved node.
const ANSWER_MAX: Duration = Duration::from_secs(10);
/// Poll interval of a node that is not serving.
const INTERVAL_BUSY: Duration = Duration::from_millis(100);
/// Poll interval of a serving node.
const INTERVAL_CALM: Duration = Duration::from_millis(500);

/// A node instance to poll.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct PollTarget {
    pub node: String,
    /// Identifies the instance. Responses of an earlier one are discarded.
    pub uid: String,
    pub address: SocketAddr,
}

/// A node's latest response, and when it arrived.
#[derive(Debug, Clone)]
pub struct StatusResponse {
    pub reply: StatusReply,
    pub balance: Option<BalanceReply>,
    pub at: Instant,
}

/// What each poll sends.
#[derive(Debug, Clone, Default)]
pub struct Requests {
    pub status: StatusRequest,
    /// Follows the status request.
    pub balance: Option<BalanceRequest>,
}

/// Polls nodes in the background.
pub struct Poller {
    controls: Arc<Controls>,
    answers: Arc<Mutex<HashMap<String, StatusResponse>>>,
    requests: Arc<Mutex<Requests>>,
    tasks: HashMap<PollTarget, JoinHandle<()>>,
    news: Arc<Notify>,
}

impl Poller {
    /// `news` is notified of every response.
    pub fn new(controls: Arc<Controls>, news: Arc<Notify>) -> Self {
        Self {
            controls,
            answers: Arc::default(),
            requests: Arc::default(),
            tasks: HashMap::new(),
            news,
        }
    }

    /// Sets what the next polls send.
    pub fn set_requests(&self, requests: Requests) {
        *self.requests.lock() = requests;
    }

    /// Replaces the set of polled instances.
    pub fn watch(&mut self, wanted: &[PollTarget]) {
        let answers = &self.answers;
        self.tasks.retain(|asked, task| {
            let stays = wanted.contains(asked);
            if !stays {
                task.abort();
                answers.lock().remove(&asked.uid);
            }
            stays
        });
        for asked in wanted {
            if !self.tasks.contains_key(asked) {
                let task = tokio::spawn(ask(
                    self.controls.clone(),
                    asked.clone(),
                    self.answers.clone(),
                    self.requests.clone(),
                    self.news.clone(),
                ));
                self.tasks.insert(asked.clone(), task);
            }
        }
    }

    /// Returns the instance's latest response.
    pub fn answer(&self, uid: &str) -> Option<StatusResponse> {
        self.answers.lock().get(uid).cloned()
    }
}

impl Drop for Poller {
    fn drop(&mut self) {
        self.tasks.values().for_each(JoinHandle::abort);
    }
}

async fn ask(
    controls: Arc<Controls>,
    asked: PollTarget,
    answers: Arc<Mutex<HashMap<String, StatusResponse>>>,
    requests: Arc<Mutex<Requests>>,
    news: Arc<Notify>,
) {
    loop {
        let mut interval = INTERVAL_BUSY;
        let Requests { status, balance } = requests.lock().clone();
        match controls
            .status(&asked.node, asked.address, status, ANSWER_MAX)
            .await
        {
            Ok(reply) => {
                if reply.state() == NodeState::Serving {
                    interval = INTERVAL_CALM;
                }
                let at = Instant::now();
                let balance = match balance {
                    Some(request) => controls.balance(&asked.node, asked.address, request).await.ok(),
                    None => None,
                };
                answers
                    .lock()
                    .insert(asked.uid.clone(), StatusResponse { reply, balance, at });
                news.notify_one();
            }
            Err(error) => tracing::debug!(node = asked.node, %error, "no status"),
        }
        tokio::time::sleep(interval).await;
    }
}
