//! The nodes and the provider on which the tables are checked.

use crate::support::administered::make_token;
use crate::support::datacenters::{Deployment, EAST, WEST};
use crate::support::federation::{ALPHA, BETA, Federation};
use crate::support::provider::Provider;
use crate::support::virtual_time::WallClock;
use crate::support::{TestCluster, http};
use serde_json::Value;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

pub(super) const HOME: usize = ALPHA;
pub(super) const STANDBY: usize = BETA;
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(50);
const RECHECK_SECONDS: u64 = 10;
/// How long a session may outlast its login if no notification reaches it.
pub(super) const CLOSING_SECONDS: u64 = 45;
/// The lifetime of each proof that has one. A run ends well before the hourly sync of the partners, which
/// would hide a missing one.
pub(super) const LIFETIME_SECONDS: u64 = 1_200;

enum Hosts {
    Cluster(Box<TestCluster>),
    DataCenters(Deployment),
    Partners(Federation),
}

/// Access is withdrawn on site 0, and open clients are on site 1. With partners, both are the home.
pub(super) struct World {
    hosts: Hosts,
    pub(super) provider: Provider,
    admin_token: String,
    /// The seconds that all wall clocks have skipped.
    skipped: Arc<AtomicI64>,
}

impl World {
    /// Two nodes that share two databases.
    #[tim_macros::boxed]
    pub(super) async fn cluster() -> Self {
        let setup = Setup::new("").await;
        let mut cluster = setup.cluster(2, &["d0", "d1"]);
        cluster.run_all().await;
        setup.finish(Hosts::Cluster(Box::new(cluster)))
    }

    #[tim_macros::boxed]
    pub(super) async fn data_centers() -> Self {
        let setup = Setup::new("").await;
        let mut deployment = Deployment::default();
        for _ in [EAST, WEST] {
            deployment.adopt(setup.cluster(1, &["d0"]));
        }
        deployment.run_all().await;
        setup.finish(Hosts::DataCenters(deployment))
    }

    /// A home and its standby. `provider_lines` continue the provider's entry.
    #[tim_macros::boxed]
    pub(super) async fn partners(provider_lines: &str) -> Self {
        let setup = Setup::new(provider_lines).await;
        let mut net = Federation::default();
        net.adopt(setup.cluster(1, &["d0"]));
        // The standby knows nothing of the provider.
        let mut standby = setup.cluster(1, &["d0"]);
        standby.extra = session_sections();
        net.adopt(standby);
        net.pair(HOME, STANDBY);
        net.run_all().await;
        net.until_partner(HOME, STANDBY, "active").await;
        setup.finish(Hosts::Partners(net))
    }

    pub(super) fn has_partners(&self) -> bool {
        matches!(self.hosts, Hosts::Partners(_))
    }

    pub(super) fn net(&self) -> &Federation {
        let Hosts::Partners(net) = &self.hosts else {
            panic!("this world has no partners");
        };
        net
    }

    pub(super) fn net_mut(&mut self) -> &mut Federation {
        let Hosts::Partners(net) = &mut self.hosts else {
            panic!("this world has no partners");
        };
        net
    }

    fn node(&self, site: usize) -> (&TestCluster, usize) {
        match &self.hosts {
            Hosts::Cluster(cluster) => (cluster, site),
            Hosts::DataCenters(deployment) => (&deployment[site], 0),
            Hosts::Partners(net) => (&net[HOME], 0),
        }
    }

    pub(super) fn port(&self, site: usize) -> u16 {
        let (cluster, index) = self.node(site);
        cluster.port(index)
    }

    /// Calls the admin API, and returns the status and the body.
    #[tim_macros::boxed]
    pub(super) async fn call(
        &self,
        site: usize,
        token: &str,
        what: (&str, &str),
        body: Value,
    ) -> (u16, Value) {
        let (cluster, index) = self.node(site);
        cluster.admin_call(index, token, what, body).await
    }

    /// Makes an administrator's call, which must succeed.
    #[tim_macros::boxed]
    pub(super) async fn admin(&self, site: usize, method: &str, path: &str, body: Value) -> Value {
        let (status, response) = self.call(site, &self.admin_token, (method, path), body).await;
        assert!(status < 300, "{method} {path}: {status} {response}");
        response
    }

    /// Calls a route below `/console/sign-on`, which must succeed.
    #[tim_macros::boxed]
    pub(super) async fn console_step(&self, name: &str, token: &str, body: Value) -> Value {
        let (cluster, index) = self.node(0);
        let port = cluster.nodes[index].admin_port;
        let path = format!("/console/sign-on/{name}");
        let bearer = format!("Bearer {token}");
        let headers = [("Authorization", bearer.as_str())];
        let body = body.to_string();
        let response = http::request_with(port, ("POST", &path), &headers, body.as_bytes()).await;
        let (status, body) = response.unwrap();
        let body = serde_json::from_slice(&body).unwrap_or_default();
        assert!(status < 300, "{path}: {status} {body}");
        body
    }

    /// Lets time pass, with all timers firing.
    #[tim_macros::boxed]
    pub(super) async fn advance(&self, seconds: u64) {
        self.node(0).0.advance(Duration::from_secs(seconds)).await;
    }

    /// Sets all wall clocks ahead, including the provider's.
    pub(super) fn skip(&self, seconds: u64) {
        self.skipped.fetch_add(seconds.cast_signed(), Ordering::Relaxed);
    }

    /// Waits for as long as the nodes may take to find a withdrawal that nothing has reported to them.
    #[tim_macros::boxed]
    pub(super) async fn await_deadlines(&self) {
        let closing = if self.has_partners() { CLOSING_SECONDS } else { 0 };
        self.advance(RECHECK_SECONDS + closing).await;
    }
}

/// The parts of a [`World`] that precede its nodes.
struct Setup {
    provider: Provider,
    admin_token: String,
    sections: String,
    skipped: Arc<AtomicI64>,
}

impl Setup {
    async fn new(provider_lines: &str) -> Self {
        let skipped = Arc::<AtomicI64>::default();
        // The provider runs on this thread, which keeps the first clock that it gets.
        tim_environment::clock::install(Arc::new(WallClock(Duration::ZERO, Arc::clone(&skipped))));
        let provider = Provider::start().await;
        let (admin_token, token_lines) = make_token("admin", "admin");
        let claims = "required_claims = { groups = ['chat'] }";
        let entry = format!(
            "recheck_seconds = {RECHECK_SECONDS}\nlifetime_seconds = {LIFETIME_SECONDS}\n{claims}\n\
             console = {{ redirect_url = 'http://127.0.0.1/console', read = ['chat'] }}\n{provider_lines}"
        );
        let sections = [
            format!("[accounts]\ndevice_credential_seconds = {LIFETIME_SECONDS}\n"),
            session_sections(),
            provider.jwt_section(&format!("keep_passwords = true\n{claims}")),
            provider.entry("staff", &entry),
            token_lines.replace("[[tokens", "[[admin.tokens"),
        ];
        Self {
            provider,
            admin_token,
            sections: sections.concat(),
            skipped,
        }
    }

    fn cluster(&self, nodes: usize, databases: &[&str]) -> TestCluster {
        let mut cluster = TestCluster::prepare(nodes, databases);
        cluster.extra.clone_from(&self.sections);
        for node in &mut cluster.nodes {
            node.clock_step = Arc::clone(&self.skipped);
        }
        cluster
    }

    fn finish(self, hosts: Hosts) -> World {
        World {
            hosts,
            provider: self.provider,
            admin_token: self.admin_token,
            skipped: self.skipped,
        }
    }
}

/// Under these, no limit or timeout but [`LIFETIME_SECONDS`] ends a login.
fn session_sections() -> String {
    format!(
        "[accounts.deletion]\nsettle_seconds = 1\n[limits]\nfailed_logins_per_address_per_minute = 0\n\
         [sessions]\nper_account_max = 30\nper_device_class_max = 30\nping_timeout_seconds = 86400\n\
         token_lifetime_seconds = {LIFETIME_SECONDS}\ntoken_resume_seconds = {LIFETIME_SECONDS}\n\
         token_resume_max_age_seconds = {LIFETIME_SECONDS}\n"
    )
}
