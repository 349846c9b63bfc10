//! The real nodes that histories run on.

use crate::action::Role;
use crate::support::administered::make_token;
use crate::support::databases::Databases;
use crate::support::datacenters::{Deployment, EAST, WEST};
use crate::support::receiver::Receiver;
use crate::support::{TestCluster, http};
use serde_json::Value;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Topology {
    /// Two nodes that share two databases.
    Cluster,
    /// Two data centres of one node.
    DataCenters,
}

/// One node. A user's classic device connects to the first, and its modern device to the second.
pub(crate) struct Site {
    pub(crate) client_port: u16,
    admin_port: u16,
    pub(crate) databases: Databases,
}

pub(crate) struct Subject {
    pub(crate) sites: Vec<Site>,
    pub(crate) webhooks: Receiver,
    pub(crate) deployment: Option<Deployment>,
    /// By [`Role`].
    tokens: [String; 3],
    _cluster: Option<TestCluster>,
}

impl Subject {
    pub(crate) async fn start(topology: Topology) -> Self {
        let (nodes, databases, count) = match topology {
            Topology::Cluster => (2, &["d0", "d1"][..], 1),
            Topology::DataCenters => (1, &["d0"][..], 2),
        };
        let mut clusters: Vec<_> = (0..count)
            .map(|_| TestCluster::prepare(nodes, databases).with_attachments(""))
            .collect();
        let (tokens, webhooks) = (
            ["read", "operate", "admin"].map(|role| make_token(role, role)),
            Receiver::start().await,
        );
        for cluster in &mut clusters {
            let secret = cluster.directory.path().join("storage.key");
            cluster.extra = format!(
                "[accounts.deletion]\nsettle_seconds = 1\n[sessions]\nper_account_max = 10\n[webhooks]\nurl = \"http://127.0.0.1:{}/hook\"\nsecret_file = {secret:?}\n\
                 include_content = true\nevents = [\"message.sent\", \"message.edited\", \"message.reacted\", \"message.deleted\"]\n",
                webhooks.port
            );
            cluster.extra.extend(
                tokens
                    .iter()
                    .map(|(_, lines)| lines.replace("[[tokens", "[[admin.tokens")),
            );
        }
        let (mut deployment, mut cluster, mut sites) = (None, None, Vec::new());
        if topology == Topology::Cluster {
            let cluster = cluster.insert(clusters.remove(0));
            cluster.run_all().await;
            sites.extend([site(cluster, 0).await, site(cluster, 1).await]);
        } else {
            let deployment = deployment.insert(Deployment::default());
            clusters
                .into_iter()
                .for_each(|cluster| _ = deployment.adopt(cluster));
            deployment.run_all().await;
            sites.extend([site(&deployment[EAST], 0).await, site(&deployment[WEST], 0).await]);
        }
        Self {
            sites,
            webhooks,
            deployment,
            tokens: tokens.map(|(token, _)| token),
            _cluster: cluster,
        }
    }

    /// Returns the status and the body of the admin API's response.
    pub(crate) async fn call(
        &self,
        site: usize,
        role: Role,
        (method, path): (&str, &str),
        body: Value,
    ) -> (u16, Value) {
        let body = if body.is_null() {
            String::new()
        } else {
            body.to_string()
        };
        let (bearer, path) = (
            format!("Bearer {}", self.tokens[role as usize]),
            format!("/api/v1{path}"),
        );
        let (port, headers) = (self.sites[site].admin_port, [("Authorization", bearer.as_str())]);
        let (status, body) = http::request_with(port, (method, &path), &headers, body.as_bytes())
            .await
            .unwrap();
        (status, serde_json::from_slice(&body).unwrap_or_default())
    }

    pub(crate) async fn get(&self, site: usize, path: &str) -> (u16, Value) {
        self.call(site, Role::Admin, ("GET", path), Value::Null).await
    }
}

async fn site(cluster: &TestCluster, node: usize) -> Site {
    let node = &cluster.nodes[node];
    Site {
        client_port: node.client_port,
        admin_port: node.admin_port,
        databases: Databases::of(cluster).await,
    }
}
