//! Several federated clusters of real nodes, with a proxy in front of each border.
//!
//! Clusters are addressed by index, and `net[ALPHA]` is a [`TestCluster`]. The directory's connections do not
//! pass the proxies.

mod links;
pub mod test_peer;
pub mod users;

use super::datacenters::backup::copy_files;
use super::{TestCluster, authority, replace_file};
use links::Links;
use serde_json::Value;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tempfile::TempDir;
use tim_federation::{ClusterId, Ed25519, Ed25519Key, Network, Signer as _};
use tim_node_network::{Identity, open_channel};
use tim_test_support::proxy::{Listener, Mode};
use tokio::net::TcpStream;
use tonic::transport::Channel;

pub const ALPHA: usize = 0;
pub const BETA: usize = 1;
pub const GAMMA: usize = 2;
pub const NETWORK: &str = "test";

/// A cluster's part of `[federation]`.
#[derive(Debug, Clone)]
pub struct Settings {
    /// The clusters to join through.
    pub bootstrap: Vec<usize>,
    pub allow: Vec<ClusterId>,
    pub deny: Vec<ClusterId>,
    pub private_networks: Vec<&'static str>,
    /// Whether the border and the bootstrap peers are named `localhost` instead of `127.0.0.1`.
    pub uses_dns: bool,
    /// Whether other clusters connect through the proxy, which has no signing keys, or to the first node.
    pub uses_proxy: bool,
    /// Pairs of a cluster and its root key.
    pub root_keys: Vec<(ClusterId, ClusterId)>,
    /// Lines of `[federation.limits]`. They take effect at the next start.
    pub limits: String,
    /// The partners, each with further lines of its entry.
    pub partners: Vec<(ClusterId, String)>,
    /// Whether it advertises a closed port, as a host behind NAT does.
    pub is_behind_nat: bool,
    pub standby_outage_seconds: u32,
}

struct Site {
    cluster: TestCluster,
    settings: Settings,
    proxy: Listener,
}

/// Copies of a cluster's SQLite files.
pub struct Backup(TempDir);

#[derive(Default)]
pub struct Federation {
    sites: Vec<Site>,
    links: Arc<Links>,
}

impl std::ops::Index<usize> for Federation {
    type Output = TestCluster;

    fn index(&self, site: usize) -> &TestCluster {
        &self.sites[site].cluster
    }
}

impl std::ops::IndexMut<usize> for Federation {
    fn index_mut(&mut self, site: usize) -> &mut TestCluster {
        &mut self.sites[site].cluster
    }
}

impl TestCluster {
    /// Makes the cluster the only one of a network.
    pub fn federated(mut self) -> Self {
        let key = self.directory.path().join("federation.key");
        replace_file(&key, &authority::base64_key(200));
        self.federation = format!("[federation]\nnetwork = \"{NETWORK}\"\nkey_file = {key:?}\n");
        self
    }
}

impl Federation {
    /// One cluster per item, with that many nodes and the SQLite database `d0`. Nothing runs yet.
    pub fn prepare(nodes: &[usize]) -> Self {
        let mut net = Self::default();
        for count in nodes {
            net.add(*count);
        }
        net
    }

    /// [`Self::prepare`] and [`Self::run_all`].
    pub async fn start(nodes: &[usize]) -> Self {
        let mut net = Self::prepare(nodes);
        net.run_all().await;
        net
    }

    /// Adds a cluster that joins through [`ALPHA`], and returns its index. [`Self::run`] starts it.
    pub fn add(&mut self, nodes: usize) -> usize {
        self.adopt(TestCluster::prepare(nodes, &["d0"]).steady())
    }

    /// As [`Self::add`], for a cluster of the caller's. Its running nodes get the section when they are
    /// restarted.
    pub fn adopt(&mut self, cluster: TestCluster) -> usize {
        let site = self.sites.len();
        let seed = self.seed(site);
        replace_file(
            &cluster.directory.path().join("federation.key"),
            &authority::base64_key(seed[0]),
        );
        let ports = cluster.nodes.iter().map(|node| node.border_port).collect();
        let identity = Identity::new(NETWORK, &seed).unwrap();
        self.sites.push(Site {
            proxy: Arc::clone(&self.links).listen(identity, ports),
            settings: Settings {
                bootstrap: vec![ALPHA],
                allow: Vec::new(),
                deny: Vec::new(),
                private_networks: vec!["127.0.0.1/32"],
                uses_dns: false,
                uses_proxy: true,
                root_keys: Vec::new(),
                limits: String::new(),
                partners: Vec::new(),
                is_behind_nat: false,
                standby_outage_seconds: 0,
            },
            cluster,
        });
        self.configure(site, |_| {});
        site
    }

    /// The seed of a cluster's key.
    pub fn seed(&self, site: usize) -> [u8; 32] {
        [200 + u8::try_from(site).unwrap(); 32]
    }

    pub fn id(&self, site: usize) -> ClusterId {
        ClusterId(Ed25519Key::from_seed(&self.seed(site)).public_key())
    }

    pub fn scheme(&self) -> Network<'static> {
        Network {
            name: NETWORK,
            verifier: &Ed25519,
        }
    }

    /// Changes a cluster's settings. Running nodes reload them.
    pub fn configure(&mut self, site: usize, change: impl FnOnce(&mut Settings)) {
        change(&mut self.sites[site].settings);
        let Site {
            cluster,
            settings,
            proxy,
        } = &self.sites[site];
        let (protocol, host) = if settings.uses_dns {
            ("dns", "localhost")
        } else {
            ("ip4", "127.0.0.1")
        };
        let peer = |peer: &usize| {
            let port = self[*peer].nodes[0].directory_port;
            format!("/{protocol}/{host}/tcp/{port}/p2p/{}", self.id(*peer))
        };
        let ids = |ids: &[ClusterId]| Vec::from_iter(ids.iter().map(ToString::to_string));
        let pair = |(cluster, root): &(ClusterId, ClusterId)| format!("{cluster}={root}");
        // The released node rejects the key.
        let root_keys = if settings.root_keys.is_empty() {
            String::new()
        } else {
            format!(
                "root_keys = {:?}\n",
                Vec::from_iter(settings.root_keys.iter().map(pair))
            )
        };
        let outage = match settings.standby_outage_seconds {
            0 => String::new(),
            seconds => format!("standby_outage_seconds = {seconds}\n"),
        };
        let entry =
            |(id, lines): &(ClusterId, String)| format!("[[federation.partners]]\nid = \"{id}\"\n{lines}\n");
        let partners = String::from_iter(settings.partners.iter().map(entry));
        let border_port = if settings.is_behind_nat {
            tim_test_support::free_port().unwrap()
        } else if settings.uses_proxy {
            proxy.port()
        } else {
            cluster.nodes[0].border_port
        };
        let text = format!(
            "[federation]\nnetwork = \"{NETWORK}\"\nkey_file = {:?}\nbootstrap = {:?}\nallow = {:?}\ndeny = {:?}\n\
             {root_keys}{outage}private_networks = {:?}\n[federation.advertise]\nborder = \"{host}:{}\"\nclient_url = \"{}\"\n\
             [federation.limits]\n{}\n{partners}",
            cluster.directory.path().join("federation.key"),
            Vec::from_iter(settings.bootstrap.iter().map(peer)),
            ids(&settings.allow),
            ids(&settings.deny),
            settings.private_networks,
            border_port,
            cluster.client_url(0),
            settings.limits,
        );
        self[site].federation = text;
        self[site].write_configs();
    }

    /// Makes `site` list `partner`, with further lines of the entry, in place of an earlier entry.
    pub fn list_partner(&mut self, site: usize, partner: usize, lines: &str) {
        let id = self.id(partner);
        self.configure(site, |settings| {
            settings.partners.retain(|(other, _)| *other != id);
            settings.partners.push((id, lines.to_owned()));
        });
    }

    /// Makes two clusters list each other.
    pub fn pair(&mut self, one: usize, other: usize) {
        self.list_partner(one, other, "");
        self.list_partner(other, one, "");
    }

    /// Waits until `site` reports this state for `partner`.
    pub async fn until_partner(&self, site: usize, partner: usize, state: &str) {
        let id = self.id(partner).to_string();
        self.until(site, &format!("partner {partner} is {state}"), |status| {
            let mut partners = status["partners"].as_array().into_iter().flatten();
            partners.any(|one| one["id"] == id && one["state"] == state)
        })
        .await;
    }

    /// Waits until a cluster's first node reports a cause whose text includes `text`.
    pub async fn until_cause(&self, site: usize, code: &str, text: &str) {
        let fits = |cause: &Value| cause["code"] == code && cause.to_string().contains(text);
        let has_cause = |status: &Value| status["causes"].as_array().into_iter().flatten().any(fits);
        self[site]
            .until_status(0, &format!("{code} {text}"), has_cause)
            .await;
    }

    /// Starts all nodes that are not running, and waits until every cluster has joined the directory through
    /// [`ALPHA`].
    pub async fn run_all(&mut self) {
        let count = self.sites.len();
        for site in 0..count {
            self.spawn(site);
        }
        for site in 0..count {
            self.ready(site).await;
        }
        for site in 0..count {
            let expected = if site == ALPHA { count as u64 - 1 } else { 1 };
            let has_joined = |status: &Value| status["peers"].as_u64() >= Some(expected);
            self.until(site, "connected to the directory", has_joined).await;
        }
    }

    /// Starts the nodes of a cluster that are not running.
    pub fn spawn(&mut self, site: usize) {
        for index in 0..self[site].nodes.len() {
            if self[site].nodes[index].running.is_none() {
                self[site].spawn(index);
            }
        }
    }

    /// Waits until all nodes of a cluster are ready, see each other and have the cluster's record.
    pub async fn ready(&self, site: usize) {
        let has_record = |status: &Value| {
            status["bootstrapAddress"]
                .as_str()
                .is_some_and(|text| !text.is_empty())
        };
        for index in 0..self[site].nodes.len() {
            self[site].ready(index).await;
            self.until_at(site, index, "federating", &has_record).await;
        }
        self[site].see_each_other(self[site].nodes.len()).await;
    }

    /// [`Self::spawn`] and [`Self::ready`].
    pub async fn run(&mut self, site: usize) {
        self.spawn(site);
        self.ready(site).await;
    }

    /// Kills all running nodes of a cluster.
    pub fn kill(&mut self, site: usize) {
        for index in self.running(site) {
            self[site].kill(index);
        }
    }

    /// [`Self::kill`] and [`Self::run`].
    pub async fn restart(&mut self, site: usize) {
        self.kill(site);
        self.run(site).await;
    }

    /// Waits until a cluster has passed the accounts of its addresses on to their other hosts.
    pub async fn until_synced(&self, site: usize) {
        let data = self[site].directory.path().join("data");
        super::eventually("only hourly syncs are left", async || {
            let soon_ms = tim_environment::clock::unix_time().as_millis() + 600_000;
            let due = format!("SELECT COUNT(*) FROM tim_hosting_task WHERE kind = 1 AND due_ms < {soon_ms}");
            super::sqlite::sum(&data, &due) == 0
        })
        .await;
    }

    /// Kills a cluster and deletes all its data. It keeps its key.
    pub fn wipe(&mut self, site: usize) {
        self.restore(site, &Backup(TempDir::new().unwrap()));
        self[site].allow_new_start();
        for node in &self[site].nodes {
            let state = node.directory.join("state");
            if state.exists() {
                std::fs::remove_dir_all(state).unwrap();
            }
        }
    }

    /// Copies a cluster's databases. Its nodes are paused meanwhile, and clients stay connected.
    pub fn backup(&self, site: usize) -> Backup {
        let running = self.running(site);
        let directory = TempDir::new().unwrap();
        for index in &running {
            self[site].pause(*index);
        }
        copy_files(&self[site].directory.path().join("data"), directory.path());
        running.iter().for_each(|index| self[site].resume(*index));
        Backup(directory)
    }

    /// Kills a cluster and returns its databases to a backup. [`Self::run`] starts it again.
    pub fn restore(&mut self, site: usize, backup: &Backup) {
        self.kill(site);
        let data = self[site].directory.path().join("data");
        std::fs::remove_dir_all(&data).unwrap();
        std::fs::create_dir(&data).unwrap();
        copy_files(backup.0.path(), &data);
    }

    /// Closes the links between two clusters, and new ones as they arrive.
    pub fn cut(&self, one: usize, other: usize) {
        self.set_mode(one, other, Mode::Down);
    }

    /// Stops forwarding between two clusters without closing anything.
    pub fn black_hole(&self, one: usize, other: usize) {
        self.set_mode(one, other, Mode::Stalled);
    }

    /// Ends a cut, black hole or delay.
    pub fn heal(&self, one: usize, other: usize) {
        self.delay(one, other, Duration::ZERO);
    }

    /// Forwards between two clusters with this one-way latency.
    pub fn delay(&self, one: usize, other: usize, latency: Duration) {
        self.set_mode(one, other, Mode::Open(latency));
    }

    /// Cuts all links of a cluster.
    pub fn isolate(&self, site: usize) {
        (0..self.sites.len()).for_each(|other| self.cut(site, other));
    }

    /// Heals all links of a cluster.
    pub fn reconnect(&self, site: usize) {
        (0..self.sites.len()).for_each(|other| self.heal(site, other));
    }

    fn set_mode(&self, one: usize, other: usize, mode: Mode) {
        self.links.between(self.id(one), self.id(other)).link.set(mode);
        self.links.between(self.id(other), self.id(one)).link.set(mode);
    }

    /// Flips a bit where `pattern` next occurs in a response of `to` to `from`.
    pub fn damage(&self, from: usize, to: usize, pattern: &[u8]) {
        let route = self.links.between(self.id(from), self.id(to));
        route.traffic.lock().damaged = pattern.to_vec();
    }

    /// Returns the decrypted HTTP/2 bytes of the links that `from` has opened to `to`: the requests, then the
    /// responses.
    pub fn traffic(&self, from: usize, to: usize) -> Vec<u8> {
        let route = self.links.between(self.id(from), self.id(to));
        route.traffic.lock().recorded.concat()
    }

    /// Connects to a cluster's first running node as the cluster with this seed, bypassing the proxy.
    pub async fn dial(&self, seed: [u8; 32], site: usize) -> io::Result<Channel> {
        self.dial_as(&Identity::new(NETWORK, &seed)?, site).await
    }

    /// As [`Self::dial`], for a cluster that may have a signing key.
    pub async fn dial_as(&self, identity: &Identity, site: usize) -> io::Result<Channel> {
        // A node on the test's own runtime does not count as running.
        let index = self.running(site).first().copied().unwrap_or(0);
        let port = self[site].nodes[index].border_port;
        let stream = TcpStream::connect(("127.0.0.1", port)).await?;
        stream.set_nodelay(true)?;
        open_channel(identity.connect(self.id(site), stream).await?.1).await
    }

    fn running(&self, site: usize) -> Vec<usize> {
        let nodes = &self[site].nodes;
        (0..nodes.len())
            .filter(|index| nodes[*index].running.is_some())
            .collect()
    }

    /// `federation` in `/status` of a cluster's first running node.
    pub async fn status(&self, site: usize) -> Value {
        self[site].status(self.running(site)[0]).await["federation"].take()
    }

    /// Waits until `wanted` holds for [`Self::status`].
    pub async fn until(&self, site: usize, what: &str, wanted: impl Fn(&Value) -> bool) {
        self.until_at(site, self.running(site)[0], what, &wanted).await;
    }

    async fn until_at(&self, site: usize, index: usize, what: &str, wanted: &impl Fn(&Value) -> bool) {
        let fits =
            |_, body: &str| wanted(&serde_json::from_str::<Value>(body).unwrap_or_default()["federation"]);
        self[site]
            .until(index, "/status", &format!("cluster {site}: {what}"), fits)
            .await;
    }

    /// Waits until no running node reports a backlog.
    ///
    /// The backlog is sampled, so a write of the last moment may still be on its way. Wait for that write
    /// itself.
    pub async fn nothing_owed(&self) {
        for site in 0..self.sites.len() {
            for index in self.running(site) {
                self.until_at(site, index, "nothing owed", &|status: &Value| status["owed"] == 0)
                    .await;
            }
        }
    }
}
