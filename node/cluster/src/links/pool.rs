//! The connection pool: one link per peer, opened on first use.

use super::LinkError;
use super::client::{Link, connect};
use super::handshake::Handshaker;
use crate::membership::Members;
use crate::tls::Trust;
use arc_swap::ArcSwapOption;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tim_core::backoff::Backoff;
use tim_core::id::{Generation, NodeName};
use tim_proto::peer::v1::FeaturesReply;
use tokio::sync::watch;
use tokio::time::Instant;

/// The wait after a failed connection attempt.
const BACKOFF: Backoff = Backoff::from_millis(50, 2_000);

/// The links of this node. Clones share them.
#[derive(Clone)]
pub struct Links {
    shared: Arc<Shared>,
}

struct Shared {
    trust: Trust,
    handshaker: Handshaker,
    members: watch::Receiver<Arc<Members>>,
    slots: Mutex<HashMap<NodeName, Arc<Slot>>>,
}

#[derive(Default)]
struct Slot {
    link: ArcSwapOption<Link>,
    /// Held while connecting, so that a peer sees one attempt at a time.
    attempts: tokio::sync::Mutex<Attempts>,
}

#[derive(Default)]
struct Attempts {
    target: Option<(SocketAddr, Generation)>,
    n_failed: u32,
    not_before: Option<Instant>,
    last: String,
}

impl Links {
    /// Creates a pool for the nodes in `members`.
    pub fn new(trust: Trust, handshaker: Handshaker, members: watch::Receiver<Arc<Members>>) -> Self {
        let shared = Shared {
            trust,
            handshaker,
            members,
            slots: Mutex::new(HashMap::new()),
        };
        Self {
            shared: Arc::new(shared),
        }
    }

    /// Returns this node's own response to [`Link::features`].
    pub fn own_features(&self) -> FeaturesReply {
        self.shared.handshaker.own_features()
    }

    /// Returns the open link to a node, if there is one, without waiting.
    pub fn standing(&self, node: &NodeName) -> Option<Link> {
        let slot = self.shared.slots.lock().get(node).cloned()?;
        slot.standing()
    }

    /// Returns the link to a node, connecting if necessary. Concurrent callers share one attempt.
    ///
    /// # Errors
    /// No link could be opened, and nothing was sent. [`LinkError`] describes the remedies.
    pub async fn link(&self, node: &NodeName) -> Result<Link, LinkError> {
        let slot = self.shared.slots.lock().entry(node.clone()).or_default().clone();
        if let Some(link) = slot.standing() {
            return Ok(link);
        }
        // Connect in a separate task, so that a cancelled caller does not abort the attempt for the next one.
        let attempt = tokio::spawn(self.clone().attempt(node.clone(), slot));
        attempt.await.unwrap_or_else(|_| {
            Err(LinkError::Unreachable {
                node: node.clone(),
                reason: "this node is stopping".to_owned(),
            })
        })
    }

    async fn attempt(self, node: NodeName, slot: Arc<Slot>) -> Result<Link, LinkError> {
        let mut attempts = slot.attempts.lock().await;
        if let Some(link) = slot.standing() {
            return Ok(link);
        }
        let (made, address) = loop {
            self.target(&node, &mut attempts)?;
            attempts.may_try(&node)?;
            let Some(target) = attempts.target else {
                return Err(LinkError::Unknown { node });
            };
            let (address, _) = target;
            let connecting = connect(&self.shared.trust, &self.shared.handshaker, &node, address);
            tokio::select! {
                made = connecting => break (made, address),
                // The old address may not even refuse the connection, so do not wait for its timeout.
                () = self.moved(&node, target) => {}
            }
        };
        match made {
            Ok(link) => {
                tracing::debug!(peer = %node, %address, "link made");
                attempts.succeeded();
                slot.link.store(Some(Arc::new(link.clone())));
                Ok(link)
            }
            Err(error) => {
                attempts.failed(&node, &error);
                Err(error)
            }
        }
    }

    /// Returns once membership shows the node with another address or generation than `from`.
    async fn moved(&self, node: &NodeName, from: (SocketAddr, Generation)) {
        let mut members = self.shared.members.clone();
        let has_moved = |members: &Arc<Members>| {
            let present = members.get(node);
            present.is_some_and(|member| (member.address, member.generation) != from)
        };
        if members.wait_for(has_moved).await.is_err() {
            // Membership has stopped, so no further change will come.
            std::future::pending::<()>().await;
        }
    }

    /// Updates the node's address from membership. A node that membership has lost is tried at its last
    /// address, so that the control group keeps working while gossip is disrupted.
    fn target(&self, node: &NodeName, attempts: &mut Attempts) -> Result<(), LinkError> {
        let members = self.shared.members.borrow();
        let present = members
            .get(node)
            .map(|member| (member.address, member.generation));
        if present.is_some() && present != attempts.target {
            *attempts = Attempts {
                target: present,
                ..Attempts::default()
            };
        }
        if attempts.target.is_none() {
            drop(members);
            self.shared.slots.lock().remove(node);
            return Err(LinkError::Unknown { node: node.clone() });
        }
        Ok(())
    }
}

impl Slot {
    fn standing(&self) -> Option<Link> {
        self.link
            .load()
            .as_deref()
            .filter(|link| !link.is_closed())
            .cloned()
    }
}

impl Attempts {
    fn may_try(&self, node: &NodeName) -> Result<(), LinkError> {
        if self.not_before.is_some_and(|moment| Instant::now() < moment) {
            return Err(LinkError::Waiting {
                node: node.clone(),
                reason: self.last.clone(),
            });
        }
        Ok(())
    }

    fn succeeded(&mut self) {
        self.n_failed = 0;
        self.not_before = None;
    }

    fn failed(&mut self, node: &NodeName, error: &LinkError) {
        if self.n_failed == 0 || self.last != error.to_string() {
            let code = error.cause().code;
            tracing::warn!(code, peer = %node, "{code}: {error}");
        }
        self.last = error.to_string();
        self.not_before = Some(Instant::now() + backoff(self.n_failed, rand::random()));
        self.n_failed = self.n_failed.saturating_add(1);
    }
}

/// Returns an exponential, bounded backoff with jitter over its upper half, so that nodes do not retry in
/// step.
fn backoff(n_failed: u32, random: u8) -> Duration {
    let whole = BACKOFF.delay(n_failed);
    whole / 2 + whole.mul_f64(f64::from(random) / 512.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waits_grow_and_stay_within_bounds() {
        assert!(backoff(0, 255) <= BACKOFF.min && backoff(0, 0) >= BACKOFF.min / 2);
        assert!(backoff(3, 0) > backoff(0, 255));
        assert!(backoff(u32::MAX, 255) <= BACKOFF.max);
    }
}
