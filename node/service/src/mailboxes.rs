//! Mailboxes: one-way logs that clients use without a login. Only the issue of tokens involves an account.

mod admission;
mod announce;
mod client;
mod errors;
mod expiry;
mod readers;
mod request;
mod subscribers;
mod subscriptions;
mod tokens;

use crate::error::Error;
use crate::limits::ceiling::Ceiling;
use admission::Admission;
use parking_lot::Mutex;
use readers::Readers;
use std::sync::Arc;
use subscribers::Subscribers;
use tim_cluster::membership::MemberState;
use tim_core::mailbox::{Context, DAY_SECONDS, Limits};
use tim_node_runtime::session::SessionTable;
use tim_node_runtime::{Runtime, clock};
use tim_store::Pool;
use tokens::TokenKeys;

pub use announce::peer_service;
pub use client::{Client, Output};
pub use errors::logged_in;

/// The state that this node's mailbox connections share.
#[derive(Debug)]
pub struct Mailboxes {
    runtime: Arc<Runtime>,
    started_seconds: u64,
    admission: Admission,
    pub(crate) ceiling: Arc<Ceiling>,
    subscribers: Subscribers,
    readers: Mutex<Readers>,
    send_queues: Mutex<announce::SendQueues>,
    token_keys: TokenKeys,
}

fn unix_seconds() -> u64 {
    u64::try_from(clock::wall_ms() / 1_000).unwrap_or(0)
}

impl Mailboxes {
    pub(crate) fn new(runtime: Arc<Runtime>) -> Self {
        Self {
            started_seconds: unix_seconds(),
            admission: Admission::new(&runtime.config),
            ceiling: Ceiling::new(Pool::Mailboxes, runtime.config.mailboxes.total_bytes_max),
            subscribers: Subscribers::new(runtime.config.mailboxes.subscriptions_per_node_max),
            // On average, a node owns as many subscribed mailboxes as it has subscriptions.
            readers: Mutex::new(Readers::new(
                2 * runtime.config.mailboxes.subscriptions_per_node_max as usize,
            )),
            send_queues: Mutex::default(),
            token_keys: TokenKeys::default(),
            runtime,
        }
    }

    /// Notifies subscribers and applies the limits on age, until the process ends.
    #[crate::boxed]
    pub async fn run(self: Arc<Self>) {
        tokio::join!(announce::run(&self), expiry::run(&self));
    }

    /// Returns the open connections, so that a drain can close them like sessions.
    pub fn connections(&self) -> &SessionTable {
        &self.admission.table
    }

    /// Returns whether open connections must close because this node is outside its cluster, or its data
    /// centre refuses clients.
    pub fn is_out_of_service(&self) -> bool {
        let runtime = &self.runtime;
        let is_apart = !runtime.takes_logins() && runtime.state() == MemberState::Joining;
        is_apart || (runtime.data_centers.as_ref()).is_some_and(|all| !all.admits_clients())
    }

    /// Returns the context of an operation that is decided now.
    pub fn context(&self) -> Context {
        let config = &self.runtime.config.mailboxes;
        Context {
            origin: self.runtime.data_centers.as_ref().map_or(0, |all| all.number().0),
            today: (unix_seconds() / DAY_SECONDS) as u32,
            started_seconds: self.started_seconds,
            limits: Limits {
                bytes: config.bytes_max.into(),
                entries: config.entries_max,
                entry_days: config.entry_days,
                idle_days: config.idle_days,
            },
        }
    }

    fn require_enabled(&self) -> Result<(), Error> {
        if !self.runtime.config.mailboxes.enabled {
            return Err(errors::disabled("mailboxes.enabled is false"));
        }
        Ok(())
    }
}
