//! Queries the configuration of this cluster's nodes.

use futures::future::join_all;
use std::collections::BTreeSet;
use tim_cluster::control::ControlStatus;
use tim_cluster::links::CALL_TIMEOUT;
use tim_core::border::registration::Electorate;
use tim_core::id::{DataCenterNumber, NodeName};
use tim_node_runtime::Runtime;
use tim_proto::peer::v1::FeaturesReply;

/// Every gossip member and every member of the control group; `None` for one that did not respond.
#[derive(Debug)]
pub(super) struct Nodes(Vec<(NodeName, Option<FeaturesReply>)>);

impl Nodes {
    pub(super) async fn poll(runtime: &Runtime, control: &ControlStatus) -> Self {
        let members = runtime.members.borrow().clone();
        let mut names: BTreeSet<NodeName> = members.nodes().keys().cloned().collect();
        names.extend(
            control
                .voters
                .iter()
                .chain(&control.learners)
                .chain([&runtime.name])
                .cloned(),
        );
        let queries = names.into_iter().map(|name| async move {
            let links = runtime.peers.links();
            if name == runtime.name {
                return (name, Some(links.own_features()));
            }
            let query = async { links.link(&name).await.ok()?.features().await };
            let reply = tokio::time::timeout(CALL_TIMEOUT, Box::pin(query)).await;
            (name, reply.ok().flatten())
        });
        Self(join_all(queries).await)
    }

    /// Whether the section is still being rolled out.
    pub(super) fn has_unconfigured(&self) -> bool {
        let mut replies = self.0.iter().filter_map(|(_, reply)| reply.as_ref());
        replies.any(|reply| reply.data_center == 0)
    }

    /// Describes a node that keeps data centre `own` from replicating.
    pub(super) fn obstacle(&self, own: DataCenterNumber) -> Option<String> {
        self.0.iter().find_map(|(name, reply)| match reply {
            None => Some(format!("node {name} is unreachable")),
            Some(reply) if reply.data_center != u32::from(own.0) => {
                Some(format!("node {name} is not configured as this data centre"))
            }
            Some(_) => None,
        })
    }

    /// Whether every node asks this electorate before it creates an account.
    pub(super) fn all_have_adopted(&self, electorate: &Electorate) -> bool {
        let has_adopted = |reply: &FeaturesReply| reply.electorate >= u32::from(electorate.generation);
        self.0
            .iter()
            .all(|(_, reply)| reply.as_ref().is_some_and(has_adopted))
    }

    /// Whether every node writes events and marks them as owed to `peer`.
    pub(super) fn all_replicate_to(&self, peer: DataCenterNumber) -> bool {
        let replicates = |reply: &FeaturesReply| reply.replicates_to.contains(&peer.0.into());
        self.0
            .iter()
            .all(|(_, reply)| reply.as_ref().is_some_and(replicates))
    }
}
