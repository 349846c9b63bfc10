//! The registries that a node sweeps and scans.
//!
//! On one server, all nodes share a registry. A transaction of Redis Cluster stays within one slot, so there
//! each node keeps the accounts that it owns in a registry of its own. Nodes visit the others to find what a
//! failed owner has left.

use super::keys::Keys;
use super::registry::Registry;
use super::server::Link;
use crate::random;
use redis::RedisResult;
use std::sync::Arc;
use std::time::Duration;
use tim_core::id::NodeName;
use tim_core::presence::{Registration, Written};

/// The progress of reading a node's sessions.
#[derive(Debug, Default)]
pub(super) struct Scan {
    /// The owner of the registry; `None` for this node's, which comes first.
    owner: Option<String>,
    cursor: u64,
}

/// After an error it must be dropped.
pub(super) struct Registries {
    pub(super) own: Registry,
    name: String,
    /// In a Redis Cluster, the keys from which those of each owner derive.
    shared: Option<Arc<Keys>>,
    /// The other owners, sorted.
    owners: Vec<String>,
    is_sweeping_own: bool,
    /// Another owner's registry that this node is sweeping.
    visited: Option<Registry>,
}

impl Registries {
    pub(super) async fn open(
        link: Link,
        keys: Arc<Keys>,
        name: &str,
        timeout: Duration,
    ) -> RedisResult<Self> {
        let (own, shared) = match link {
            Link::Primary(_) => (keys, None),
            Link::Cluster(_) => (Arc::new(keys.of_owner(name)), Some(keys)),
        };
        Ok(Self {
            own: Registry::open(link, own, name, timeout).await?,
            name: name.to_owned(),
            shared,
            owners: Vec::new(),
            is_sweeping_own: true,
            visited: None,
        })
    }

    fn of_owner(&self, owner: Option<&String>) -> Option<Registry> {
        Some(self.own.visit(Arc::new(self.shared.as_ref()?.of_owner(owner?))))
    }

    /// Adds this node to the owners, which repairs a loss of their list, and reads the others.
    pub(super) async fn find_owners(&mut self) -> RedisResult<()> {
        if let Some(shared) = &self.shared {
            let mut list = self.own.visit(Arc::clone(shared));
            self.owners = list.join_owners(&self.name).await?;
            self.owners.retain(|owner| *owner != self.name);
            self.owners.sort_unstable();
        }
        Ok(())
    }

    pub(super) fn is_sweeping(&self) -> bool {
        self.is_sweeping_own || self.visited.is_some()
    }

    /// Tries to become the sweeper of this node's registry, and of one other at random.
    pub(super) async fn claim_sweeps(&mut self) -> RedisResult<()> {
        self.is_sweeping_own |= self.own.claim_sweep().await?;
        if self.visited.is_some() || self.owners.is_empty() {
            return Ok(());
        }
        let owner = self.owners.get(random::number() as usize % self.owners.len());
        if let Some(mut other) = self.of_owner(owner)
            && other.claim_sweep().await?
        {
            self.visited = Some(other);
        }
        Ok(())
    }

    /// Removes one page of expired sessions from a claimed registry, or ends its sweep.
    pub(super) async fn sweep(&mut self) -> RedisResult<Option<Vec<Written>>> {
        let mut expired = None;
        if self.is_sweeping_own {
            expired = self.own.sweep().await?;
            self.is_sweeping_own = expired.is_some();
        } else if let Some(mut other) = self.visited.take() {
            expired = other.sweep().await?;
            self.visited = expired.is_some().then_some(other);
        }
        Ok(expired)
    }

    /// Reads one page of a node's sessions. Also returns where to continue, unless it was the last page of
    /// the last registry.
    pub(super) async fn scan(
        &mut self,
        node: &NodeName,
        scan: Scan,
    ) -> RedisResult<(Option<Scan>, Vec<Registration>)> {
        let mut other = self.of_owner(scan.owner.as_ref());
        let registry = other.as_mut().unwrap_or(&mut self.own);
        let (cursor, sessions) = registry.scan(node, scan.cursor).await?;
        if cursor != 0 {
            return Ok((Some(Scan { cursor, ..scan }), sessions));
        }
        let next = self
            .owners
            .iter()
            .find(|owner| Some(*owner) > scan.owner.as_ref());
        let next = next.map(|owner| Scan {
            owner: Some(owner.clone()),
            cursor: 0,
        });
        Ok((next, sessions))
    }
}
