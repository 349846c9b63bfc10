//! Chooses the node that runs the directory. Each node decides from its own view, so both sides of a network
//! partition run one.

use crate::Network;
use futures::FutureExt as _;
use std::sync::Arc;
use std::time::Duration;
use tim_config::Federation;
use tim_core::duty::Needs;
use tim_core::id::NodeName;
use tokio::time::timeout;

/// Keeps the other nodes from starting a directory when the first choice starts a moment later.
const TAKEOVER_DELAY: Duration = Duration::from_secs(1);

/// Returns the first choice while it serves, and otherwise the node with the highest ordinal.
fn elect<'a>(serving: impl Iterator<Item = &'a NodeName>, config: &Federation) -> Option<&'a NodeName> {
    let is_first_choice = |name: &NodeName| config.is_directory_node(name.as_str());
    serving.max_by_key(|name| (is_first_choice(name), name.as_str().len(), *name))
}

impl Network {
    /// Returns the node that should run the directory. While no node serves, it is the first choice.
    pub(super) fn elected(&self) -> Option<NodeName> {
        let members = self.runtime.members.borrow().clone();
        let config = &self.runtime.config.federation;
        let view = members
            .view()
            .clone()
            .with_cutoffs(self.runtime.cutoffs.borrow().clone());
        let serving = Needs::DIRECTORY
            .candidates(&view)
            .into_iter()
            .map(|node| &node.name);
        let first_choice = || {
            members
                .nodes()
                .keys()
                .find(|name| config.is_directory_node(name.as_str()))
        };
        elect(serving, config).or_else(first_choice).cloned()
    }

    pub(crate) fn is_elected(&self) -> bool {
        match self.elected() {
            Some(name) => name == self.runtime.name,
            None => self.listening.directory.is_some(),
        }
    }

    pub(super) async fn until_elected_is(&self, wanted: bool) {
        let mut members = self.runtime.members.clone();
        let mut cutoffs = self.runtime.cutoffs.subscribe();
        while self.is_elected() != wanted {
            tokio::select! {
                            Ok(()) = members.changed() => {}
                            Ok(()) = cutoffs.changed() => {}
                            // The membership stops changing when the node shuts down.
            else => std::future::pending().await,
                        }
        }
    }

    /// Runs the directory while this node is elected. Never returns.
    #[crate::boxed]
    pub(crate) async fn stand_for_directory(self: Arc<Self>) {
        loop {
            tokio::select! {
                biased;
                () = self.until_takeover().boxed() => {}
                () = self.follow_own_record().boxed() => {}
            }
            tracing::info!("running the federation's directory");
            self.serve_directory().boxed().await;
            tracing::info!("another node takes the federation's directory over");
        }
    }

    async fn until_takeover(&self) {
        loop {
            self.until_elected_is(true).await;
            let is_first_choice = self.listening.directory.is_some();
            if is_first_choice
                || timeout(TAKEOVER_DELAY, self.until_elected_is(false))
                    .await
                    .is_err()
            {
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_choice_is_elected_and_otherwise_the_highest_ordinal() {
        for (configured, serving, expected) in [
            ("", "chat-0 chat-1 chat-10", Some("chat-0")),
            ("", "chat-1 chat-10 chat-9", Some("chat-10")),
            ("rome", "paris rome chat-0", Some("rome")),
            ("", "", None),
        ] {
            let config = Federation {
                network: "test".to_owned(),
                directory_node: configured.to_owned(),
                ..Federation::default()
            };
            let serving = Vec::from_iter(
                serving
                    .split_whitespace()
                    .map(|name| NodeName::new(name).unwrap()),
            );
            assert_eq!(elect(serving.iter(), &config).map(NodeName::as_str), expected);
        }
    }
}
