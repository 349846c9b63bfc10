//! Several data centres of real nodes, with a TCP proxy on each link.
//!
//! Data centres are addressed by index: [`EAST`] is number 1, [`WEST`] number 2, and so on.
//! `deployment[EAST]` is its [`TestCluster`].

pub(super) mod backup;

#[allow(unused_imports, reason = "not every test binary uses it")]
pub use backup::{Backup, copy_files};

use super::database::{Kind, Server};
use super::{TestCluster, authority, replace_file};
use serde_json::Value;
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::PathBuf;
use tim_test_support::proxy::{Link, Mode, Proxy};

pub const EAST: usize = 0;
pub const WEST: usize = 1;
pub const NORTH: usize = 2;
pub const SOUTH: usize = 3;
pub const NAMES: [&str; 8] = ["east", "west", "north", "south", "e5", "e6", "e7", "e8"];

struct Site {
    cluster: TestCluster,
    resync: u64,
    retired: bool,
    /// The database server, and the names on it of `cluster.databases`. `None` for SQLite.
    server: Option<(Kind, Server, Vec<String>)>,
}

#[derive(Default)]
pub struct Deployment {
    sites: Vec<Site>,
    /// By caller and callee.
    links: BTreeMap<(usize, usize), Proxy>,
    majority_registration: bool,
}

impl std::ops::Index<usize> for Deployment {
    type Output = TestCluster;

    fn index(&self, site: usize) -> &TestCluster {
        &self.sites[site].cluster
    }
}

impl std::ops::IndexMut<usize> for Deployment {
    fn index_mut(&mut self, site: usize) -> &mut TestCluster {
        &mut self.sites[site].cluster
    }
}

impl Deployment {
    /// One data centre per item, with that many nodes and the SQLite database `d0`. Nothing runs yet.
    pub fn prepare(nodes: &[usize]) -> Self {
        let mut deployment = Self::default();
        for count in nodes {
            deployment.add(*count);
        }
        deployment
    }

    /// As [`Self::prepare`], and all data centres are ready and in sync.
    pub async fn start(nodes: &[usize]) -> Self {
        let mut deployment = Self::prepare(nodes);
        deployment.run_all().await;
        deployment
    }

    /// Adds an empty data centre to every member list and returns its index. [`Self::run`] starts it.
    pub fn add(&mut self, nodes: usize) -> usize {
        self.adopt(TestCluster::prepare(nodes, &["d0"]).steady())
    }

    /// As [`Self::add`], for a cluster of the caller's. Its running nodes get the section when they are
    /// restarted.
    pub fn adopt(&mut self, cluster: TestCluster) -> usize {
        let new = self.sites.len();
        self.sites.push(Site {
            cluster,
            resync: 0,
            retired: false,
            server: None,
        });
        replace_file(&self.link_key_file(new), &authority::base64_key(9));
        for pair in (0..new).flat_map(|other| [(other, new), (new, other)]) {
            let ports = self[pair.1].nodes.iter().map(|node| node.border_port).collect();
            let address = ("127.0.0.1", tim_test_support::free_port().unwrap());
            let proxy = Proxy::spawn(address, Link::default(), ports).unwrap();
            self.links.insert(pair, proxy);
        }
        self.configure();
        new
    }

    /// Moves a data centre that has not run yet to a database server of its own.
    pub fn on_engine(&mut self, site: usize, kind: Kind) {
        let server = Server::start(kind).unwrap();
        self.sites[site].server = Some((kind, server, Vec::new()));
        self.create_databases(site);
    }

    /// The server that [`Self::on_engine`] started.
    pub fn server(&self, site: usize) -> &Server {
        &self.sites[site].server.as_ref().unwrap().1
    }

    fn create_databases(&mut self, site: usize) {
        let Site { cluster, server, .. } = &mut self.sites[site];
        let Some((_, server, names)) = server else {
            return;
        };
        names.clear();
        for database in &cluster.databases {
            let name = server.create_database().unwrap();
            replace_file(
                &cluster.directory.path().join("dsn").join(database),
                &server.dsn(&name),
            );
            names.push(name);
        }
    }

    pub fn link_key_file(&self, site: usize) -> PathBuf {
        self[site].directory.path().join("link.key")
    }

    /// Writes every node's configuration. Running nodes reload it.
    fn configure(&mut self) {
        for own in 0..self.sites.len() {
            let name = NAMES[own];
            let resync = self.sites[own].resync;
            let key = self.link_key_file(own);
            let mut text =
                format!("[data_center]\nname = \"{name}\"\nresync = {resync}\nlink_key_file = {key:?}\n");
            if self.majority_registration {
                text += "majority_registration = true\n";
            }
            for (index, site) in self.sites.iter().enumerate() {
                let port = self
                    .links
                    .get(&(own, index))
                    .map_or(site.cluster.nodes[0].border_port, Proxy::port);
                writeln!(
                    text,
                    "[[data_center.members]]\nname = \"{}\"\nnumber = {}\naddress = \"127.0.0.1:{port}\"\n\
                     client_url = \"{}\"\nretired = {}",
                    NAMES[index],
                    index + 1,
                    site.cluster.client_url(0),
                    // A retired data centre was lost, so its own configuration does not change.
                    site.retired && index != own,
                )
                .unwrap();
            }
            self[own].data_center = text;
            self[own].write_configs();
        }
    }

    /// Starts all nodes that are not running, and waits for [`Self::in_sync`].
    pub async fn run_all(&mut self) {
        for site in 0..self.sites.len() {
            self.spawn(site);
        }
        for site in 0..self.sites.len() {
            self.ready(site).await;
        }
        self.in_sync().await;
    }

    /// Starts the nodes of a data centre that are not running.
    pub fn spawn(&mut self, site: usize) {
        for index in 0..self[site].nodes.len() {
            if self[site].nodes[index].running.is_none() {
                self[site].spawn(index);
            }
        }
    }

    /// Waits until all nodes of a data centre are ready and see each other.
    pub async fn ready(&self, site: usize) {
        let cluster = &self[site];
        for index in 0..cluster.nodes.len() {
            cluster.ready(index).await;
        }
        cluster.see_each_other(cluster.nodes.len()).await;
    }

    /// [`Self::spawn`] and [`Self::ready`].
    pub async fn run(&mut self, site: usize) {
        self.spawn(site);
        self.ready(site).await;
    }

    /// Kills all running nodes of a data centre.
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

    /// Kills a data centre and deletes all its data.
    pub fn wipe(&mut self, site: usize) {
        self.kill(site);
        let data = self[site].directory.path().join("data");
        let states = self[site].nodes.iter().map(|node| node.directory.join("state"));
        for directory in states
            .chain([data.clone()])
            .filter(|directory| directory.exists())
        {
            std::fs::remove_dir_all(directory).unwrap();
        }
        std::fs::create_dir(data).unwrap();
        self[site].allow_new_start();
        self.create_databases(site);
    }

    pub fn raise_resync(&mut self, site: usize) {
        self.sites[site].resync += 1;
        self.configure();
    }

    /// Sets `retired = true` for a data centre in the member lists of all others.
    pub fn retire(&mut self, site: usize) {
        self.sites[site].retired = true;
        self.configure();
    }

    /// Closes the connections between two data centres, and new ones as they arrive.
    pub fn cut(&self, one: usize, other: usize) {
        self.set_mode(one, other, Mode::Down);
    }

    /// As [`Self::cut`], but `callee` can still call `caller`.
    pub fn cut_calls(&self, caller: usize, callee: usize) {
        self.links[&(caller, callee)].set(Mode::Down);
    }

    /// Stops forwarding between two data centres without closing anything.
    pub fn black_hole(&self, one: usize, other: usize) {
        self.set_mode(one, other, Mode::Stalled);
    }

    /// Ends a cut, black hole or delay.
    pub fn heal(&self, one: usize, other: usize) {
        self.delay(one, other, std::time::Duration::ZERO);
    }

    /// Forwards between two data centres with this one-way latency.
    pub fn delay(&self, one: usize, other: usize, latency: std::time::Duration) {
        self.set_mode(one, other, Mode::Open(latency));
    }

    /// Cuts all links of a data centre.
    pub fn isolate(&self, site: usize) {
        self.others(site).for_each(|other| self.cut(site, other));
    }

    /// Heals all links of a data centre.
    pub fn reconnect(&self, site: usize) {
        self.others(site).for_each(|other| self.heal(site, other));
    }

    fn set_mode(&self, one: usize, other: usize, mode: Mode) {
        self.links[&(one, other)].set(mode);
        self.links[&(other, one)].set(mode);
    }

    fn others(&self, site: usize) -> impl Iterator<Item = usize> {
        (0..self.sites.len()).filter(move |other| *other != site)
    }

    fn running(&self, site: usize) -> Vec<usize> {
        let nodes = &self[site].nodes;
        (0..nodes.len())
            .filter(|index| nodes[*index].running.is_some())
            .collect()
    }

    /// The entry for `peer` in `/status` of the first running node of `site`; null if there is none.
    pub async fn peer_status(&self, site: usize, peer: usize) -> Value {
        peer_in(&self[site].status(self.running(site)[0]).await, peer)
    }

    /// Waits until every running node of `site` shows `peer` in this state.
    pub async fn until_peer(&self, site: usize, peer: usize, state: &str) {
        self.until_peer_where(site, peer, state, |shown| shown["state"] == state)
            .await;
    }

    /// Waits until `wanted` holds for the entry for `peer` in `/status` of every running node of `site`.
    pub async fn until_peer_where(
        &self,
        site: usize,
        peer: usize,
        what: &str,
        wanted: impl Fn(&Value) -> bool,
    ) {
        let what = format!("{} sees {} as {what}", NAMES[site], NAMES[peer]);
        let fits = |_, body: &str| wanted(&peer_in(&serde_json::from_str(body).unwrap_or_default(), peer));
        for index in self.running(site) {
            self[site].until(index, "/status", &what, &fits).await;
        }
    }

    pub fn enable_majority_registration(&mut self) {
        self.majority_registration = true;
        self.configure();
    }

    /// Waits until every running node creates accounts with a majority of this many data centres.
    pub async fn until_voters(&self, count: usize) {
        // The grace period of a handover shows no progress.
        tokio::time::sleep(std::time::Duration::from_secs(35)).await;
        let has_settled = |site: usize| {
            let mut logs = self.running(site).into_iter().map(|index| self[site].log(index));
            logs.all(|log| {
                let last = log.rsplit_once("accounts are created by a majority of ");
                last.is_some_and(|(_, rest)| rest.starts_with(&count.to_string()))
            })
        };
        super::eventually("the handover", async || (0..self.sites.len()).all(&has_settled)).await;
    }

    /// Waits until all running data centres that are not retired see each other as `InSync` with nothing
    /// owed.
    ///
    /// A sample of the backlog can be late on real time. There, wait for the last write itself.
    pub async fn in_sync(&self) {
        // The backlog is sampled twice a second, and an earlier sample misses the last writes.
        tokio::time::sleep(std::time::Duration::from_secs(1)).await;
        let is_live = |site: usize| !self.sites[site].retired && !self.running(site).is_empty();
        for &(site, peer) in self
            .links
            .keys()
            .filter(|(site, peer)| is_live(*site) && is_live(*peer))
        {
            let is_level = |shown: &Value| shown["state"] == "InSync" && shown["owed"] == 0;
            self.until_peer_where(site, peer, "in sync", is_level).await;
        }
    }
}

fn peer_in(status: &Value, peer: usize) -> Value {
    let mut peers = status["dataCenter"]["peers"].as_array().into_iter().flatten();
    peers
        .find(|shown| shown["name"] == NAMES[peer])
        .cloned()
        .unwrap_or_default()
}
