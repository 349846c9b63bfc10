//! The real nodes that histories run on.

use crate::model::action::{CLUSTERS, PRIVATE, Policy, Role, RoomNumber};
use crate::model::hook;
use crate::model::rules::{MEMBERS_MAX, PER_ACCOUNT_MAX};
use crate::support::administered::make_token;
use crate::support::caches::{await_trusted, sync_counts};
use crate::support::databases::Databases;
use crate::support::datacenters::{Deployment, EAST, WEST};
use crate::support::federation::Federation;
use crate::support::receiver::Receiver;
use crate::support::{TestCluster, http};
use serde_json::{Value, json};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use tim_test_support::push::PushReceiver;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Topology {
    /// Two nodes that share two databases.
    Cluster,
    /// Two data centres of one node.
    DataCenters,
    /// [`CLUSTERS`] federated clusters of one node.
    Federation,
}

/// One node. Without federation, a user's classic device connects to the first, and its modern device to the
/// second.
pub(crate) struct Site {
    pub(crate) client_port: u16,
    pub(super) admin_port: u16,
    pub(crate) databases: RefCell<Databases>,
    clock_step: Arc<AtomicI64>,
}

pub(crate) struct Subject {
    pub(crate) policy: Policy,
    pub(crate) sites: Vec<Site>,
    pub(crate) webhooks: Receiver,
    pub(crate) push: PushReceiver,
    pub(crate) cluster: Option<TestCluster>,
    pub(crate) deployment: Option<Deployment>,
    pub(crate) federation: Option<Federation>,
    tokens: BTreeMap<Role, String>,
    /// If there are any, the steps use them instead of the tokens without a tenant.
    pub(crate) tenant_tokens: BTreeMap<Role, String>,
}

impl Subject {
    /// `sections` are added to the configuration of nodes that are not federated.
    pub(crate) async fn start(topology: Topology, policy: Policy, sections: &str) -> Self {
        let (nodes, databases, count) = match topology {
            Topology::Cluster => (2, &["d0", "d1"][..], 1),
            Topology::DataCenters => (1, &["d0"][..], 2),
            Topology::Federation => (1, &["d0"][..], CLUSTERS),
        };
        let mut clusters: Vec<_> = (0..count)
            .map(|_| TestCluster::prepare(nodes, databases).with_attachments(""))
            .collect();
        let tokens = ["read", "operate", "admin"].map(|role| make_token(role, role));
        let webhooks = Receiver::start().await;
        let push = PushReceiver::start().await.unwrap();
        let providers = push.config();
        let (web_push, _) = providers.split_once("[push.apns]").unwrap();
        for cluster in &mut clusters {
            let secret = cluster.directory.path().join("storage.key");
            if topology != Topology::Federation {
                cluster.extra = configuration(policy, webhooks.port, &secret).await + web_push + sections;
            }
            cluster.extra.extend(
                tokens
                    .iter()
                    .map(|(_, lines)| lines.replace("[[tokens", "[[admin.tokens")),
            );
        }
        let mut deployment = None;
        let mut federation = None;
        let mut cluster = None;
        let mut sites = Vec::new();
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
        let roles = [Role::Read, Role::Operate, Role::Admin].into_iter();
        Self {
            policy,
            sites,
            webhooks,
            push,
            cluster,
            deployment,
            federation,
            tokens: roles.zip(tokens.map(|(token, _)| token)).collect(),
            tenant_tokens: BTreeMap::new(),
        }
    }

    /// Reads the fences of [`Topology::Cluster`] again for a site, after a range has moved or a database has
    /// gone back.
    pub(crate) async fn reload_fences(&self, site: usize) {
        let databases = Box::pin(Databases::of(self.cluster.as_ref().unwrap())).await;
        *self.sites[site].databases.borrow_mut() = databases;
    }

    /// Returns the ID of a new room.
    pub(crate) async fn create_room(&self, room: RoomNumber, founder: &str) -> String {
        let body = json!({"founder": founder, "topic": "topic", "private": room == PRIVATE});
        let (_, made) = self
            .call(0, self.token(Role::Admin), ("POST", "/rooms"), body)
            .await;
        made["room"].as_str().unwrap().to_owned()
    }

    /// Waits until all nodes use their caches of lists and permissions.
    pub(crate) async fn await_trusted_caches(&self) {
        let nodes = Vec::from_iter(self.sites.iter().map(|site| (site.client_port, site.admin_port)));
        Box::pin(await_trusted(&nodes)).await;
    }

    /// Returns the number of syncs that have read only changed conversations, or none.
    pub(crate) async fn cached_syncs(&self) -> u64 {
        let mut total = 0;
        for site in &self.sites {
            let [none, changed, _] = sync_counts(site.admin_port).await;
            total += none + changed;
        }
        total
    }

    /// Sets one site's wall clock ahead, and corrects the others.
    pub(crate) fn skew(&self, site: usize, seconds: i64) {
        for (index, one) in self.sites.iter().enumerate() {
            one.clock_step
                .store(if index == site { seconds } else { 0 }, Ordering::Relaxed);
        }
    }

    pub(crate) fn token(&self, role: Role) -> &str {
        self.tenant_tokens.get(&role).unwrap_or(&self.tokens[&role])
    }

    /// Returns the status and the body of the admin API's response. A string is sent as it is.
    pub(crate) async fn call(
        &self,
        site: usize,
        token: &str,
        (method, path): (&str, &str),
        body: Value,
    ) -> (u16, Value) {
        let body = match body {
            Value::Null => String::new(),
            Value::String(text) => text,
            _ => body.to_string(),
        };
        let bearer = format!("Bearer {token}");
        let path = format!("/api/v1{path}");
        let port = self.sites[site].admin_port;
        let headers = [("Authorization", bearer.as_str())];
        let (status, body) = http::request_with(port, (method, &path), &headers, body.as_bytes())
            .await
            .unwrap();
        (status, serde_json::from_slice(&body).unwrap_or_default())
    }

    pub(crate) async fn get(&self, site: usize, path: &str) -> (u16, Value) {
        self.call(site, &self.tokens[&Role::Admin], ("GET", path), Value::Null)
            .await
    }
}

async fn configuration(policy: Policy, webhooks: u16, secret: &Path) -> String {
    let (invitations, limits) = match policy {
        Policy::Tight => (
            format!("open_invitations_max = {PER_ACCOUNT_MAX}\n"),
            format!(
                "[limits]\nroom_members_max = {MEMBERS_MAX}\nrooms_per_account_max = {PER_ACCOUNT_MAX}\n\
                 rooms_from_non_friends_max = {PER_ACCOUNT_MAX}\nfriend_requests_max = {PER_ACCOUNT_MAX}\n\
                 [accounts]\nerase_others_messages = false\n"
            ),
        ),
        Policy::Strict => (
            String::new(),
            "[accounts]\nburn_unmarked_messages = false\n".to_owned(),
        ),
        Policy::Plain | Policy::Assigned => Default::default(),
    };
    let strict = match policy {
        Policy::Plain => String::new(),
        Policy::Assigned => {
            "[accounts]\nreach = \"assigned\"\nallow_non_friend_messages = true\nfind_by_name = false\n"
                .to_owned()
        }
        Policy::Strict | Policy::Tight => format!(
            "{limits}[rooms]\ninvitations_need_consent = true\n{invitations}\
             [send_hook]\nurl = \"http://127.0.0.1:{}/\"\nsecret_file = {secret:?}\n",
            hook::start().await
        ),
    };
    format!(
        "[accounts.deletion]\nsettle_seconds = 1\n[sessions]\nper_account_max = 10\n[search]\nrequests_per_minute = 0\n\
         [streamed_messages]\nidle_timeout_seconds = 600\n{strict}\
         [webhooks]\nurl = \"http://127.0.0.1:{webhooks}/hook\"\nsecret_file = {secret:?}\ninclude_content = true\n\
         events = [\"message.sent\", \"message.edited\", \"message.reacted\", \"message.deleted\"]\n\
         [push]\ndelay_millis = 50\ninterval_seconds = 1\n"
    )
}

async fn site(cluster: &TestCluster, node: usize) -> Site {
    let node = &cluster.nodes[node];
    Site {
        client_port: node.client_port,
        admin_port: node.admin_port,
        clock_step: Arc::clone(&node.clock_step),
        databases: RefCell::new(Databases::of(cluster).await),
    }
}
