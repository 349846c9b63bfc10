//! The real nodes that histories run on.

use crate::action::Role;
use crate::support::administered::make_token;
use crate::support::databases::Databases;
use crate::support::datacenters::{Deployment, EAST, WEST};
use crate::support::federation::Federation;
use crate::support::receiver::Receiver;
use crate::support::{TestCluster, http};
use serde_json::Value;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use tim_test_support::push::PushReceiver;

/// The number of federated clusters.
pub(crate) const CLUSTERS: usize = 3;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Topology {
    /// Two nodes that share two databases.
    Cluster,
    /// Two data centres of one node.
    DataCenters,
    /// [`CLUSTERS`] federated clusters of one node.
    Federation,
}

/// One node. Without federation, a user's classic device connects to the first, and its modern device to the second.
pub(crate) struct Site {
    pub(crate) client_port: u16,
    admin_port: u16,
    pub(crate) databases: Databases,
    clock_step: Arc<AtomicI64>,
}

pub(crate) struct Subject {
    pub(crate) sites: Vec<Site>,
    pub(crate) webhooks: Receiver,
    pub(crate) push: PushReceiver,
    pub(crate) deployment: Option<Deployment>,
    pub(crate) federation: Option<Federation>,
    /// By [`Role`].
    tokens: [String; 3],
    _cluster: Option<TestCluster>,
}

impl Subject {
    pub(crate) async fn start(topology: Topology) -> Self {
        let (nodes, databases, count) = match topology {
            Topology::Cluster => (2, &["d0", "d1"][..], 1),
            Topology::DataCenters => (1, &["d0"][..], 2),
            Topology::Federation => (1, &["d0"][..], CLUSTERS),
        };
        let mut clusters: Vec<_> = (0..count)
            .map(|_| TestCluster::prepare(nodes, databases).with_attachments(""))
            .collect();
        let (tokens, webhooks) = (
            ["read", "operate", "admin"].map(|role| make_token(role, role)),
            Receiver::start().await,
        );
        let push = PushReceiver::start().await.unwrap();
        let providers = push.config();
        let (web_push, _) = providers.split_once("[push.apns]").unwrap();
        for cluster in clusters.iter_mut().filter(|_| topology != Topology::Federation) {
            let secret = cluster.directory.path().join("storage.key");
            cluster.extra = format!(
                "[accounts.deletion]\nsettle_seconds = 1\n[sessions]\nper_account_max = 10\n[webhooks]\nurl = \"http://127.0.0.1:{}/hook\"\nsecret_file = {secret:?}\n\
                 include_content = true\nevents = [\"message.sent\", \"message.edited\", \"message.reacted\", \"message.deleted\"]\n\
                 [push]\ndelay_millis = 50\ninterval_seconds = 1\n{web_push}",
                webhooks.port
            );
            cluster.extra.extend(
                tokens
                    .iter()
                    .map(|(_, lines)| lines.replace("[[tokens", "[[admin.tokens")),
            );
        }
        let (mut deployment, mut federation, mut cluster, mut sites) = (None, None, None, Vec::new());
        if topology == Topology::Cluster {
            let cluster = cluster.insert(clusters.remove(0));
            cluster.run_all().await;
            sites.extend([site(cluster, 0).await, site(cluster, 1).await]);
        } else if topology == Topology::Federation {
            let federation = federation.insert(Federation::default());
            clusters
                .into_iter()
                .for_each(|cluster| _ = federation.adopt(cluster));
            federation.run_all().await;
            for index in 0..CLUSTERS {
                sites.push(site(&federation[index], 0).await);
            }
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
            push,
            deployment,
            federation,
            tokens: tokens.map(|(token, _)| token),
            _cluster: cluster,
        }
    }

    /// Sets one site's wall clock ahead, and corrects the others.
    pub(crate) fn skew(&self, site: usize, seconds: i64) {
        for (index, one) in self.sites.iter().enumerate() {
            one.clock_step
                .store(if index == site { seconds } else { 0 }, Ordering::Relaxed);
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
        clock_step: Arc::clone(&node.clock_step),
        databases: Databases::of(cluster).await,
    }
}
