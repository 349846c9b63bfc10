//! Compares the node's clock with another cluster's before it dates its first event. See
//! [`tim_core::border::clock`].

use crate::Network;
use futures::FutureExt as _;
use std::time::Duration;
use tim_federation::Conversation;

const CLUSTERS_MAX: usize = 3;
const TIMEOUT: Duration = Duration::from_secs(1);

impl Network {
    /// Opens a link to another holder of the conversation, whose `Hello` reports its clock. Only the first
    /// call after the node's start does so, and calls wait for it for at most a second.
    #[crate::boxed]
    pub async fn check_clock(&self, conversation: Conversation) {
        let check = || tokio::time::timeout(TIMEOUT, self.dial_holder(conversation).boxed()).map(drop);
        self.clock_check.get_or_init(check).await;
    }

    async fn dial_holder(&self, conversation: Conversation) {
        // `Databases` reports the error itself.
        let holders = self.runtime.databases.holders(&[conversation]).await;
        let mut dials = Vec::new();
        for cluster in holders
            .unwrap_or_default()
            .pop()
            .map(|all| all.clusters())
            .unwrap_or_default()
        {
            if cluster != self.id() && dials.len() < CLUSTERS_MAX {
                dials.push(self.channel(cluster).boxed());
            }
        }
        if !dials.is_empty() {
            drop(futures::future::select_ok(dials).await);
        }
    }
}
