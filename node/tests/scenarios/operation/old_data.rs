//! A node raises the data of old releases to the floor, unless an older node is running.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::support::database::{Kind, Server};
use crate::support::person::{DIRECT_HISTORY, texts};
use crate::support::raw::auth;
use crate::support::{CLUSTER, TestCluster, eventually, http, replace_file, sqlite};
use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tim_cluster::keyring::KeyRing;
use tim_cluster::seal::Sealer;
use tim_core::feature::FeatureLevel;
use tim_test_support::fixture;
use tim_wire::TimAuth;
use tokio::net::UdpSocket;
use tokio::task::JoinSet;

const DATABASES: [&str; 2] = ["d0", "d1"];
const FLOOR: u32 = FeatureLevel::FLOOR.0 as u32;

/// A stopped cluster of two nodes with the data of a release's main scenario.
struct OldCluster<'a> {
    cluster: TestCluster,
    facts: HashMap<String, String>,
    /// The server and its databases, unless they are SQLite files.
    server: Option<(&'a Server, Vec<String>)>,
}

impl<'a> OldCluster<'a> {
    fn extract(release: &Path, archive: &str) -> Self {
        let mut cluster = TestCluster::prepare(2, &DATABASES).steady();
        // Otherwise the leader would go on to the newest level while the floor is being checked.
        cluster.extra = format!("[upgrade]\nhold_feature_level = {FLOOR}\n");
        let root = cluster.directory.path();
        let facts = fixture::extract(release, archive, root).unwrap();
        std::fs::rename(root.join(".tim/chat/keys/storage.key"), root.join("storage.key")).unwrap();
        cluster.write_configs();
        Self {
            cluster,
            facts,
            server: None,
        }
    }

    fn on_sqlite(release: &Path) -> Self {
        let old = Self::extract(release, "sqlite");
        let root = old.cluster.directory.path();
        std::fs::rename(root.join(".tim/chat/data"), root.join("data")).unwrap();
        old.rebound()
    }

    fn on_server(release: &Path, kind: Kind, server: &'a Server) -> Self {
        let (archive, load) = match kind {
            Kind::Postgres => ("postgresql", r"\i"),
            Kind::MariaDb => ("mariadb", "source"),
        };
        let mut old = Self::extract(release, archive);
        let root = old.cluster.directory.path();
        let mut databases = Vec::new();
        for name in DATABASES {
            let database = server.create_database().unwrap();
            let dump = root.join(format!("{name}.sql"));
            let command = format!("{load} {}", dump.display());
            server.sql_in(&database, &command).unwrap();
            replace_file(&root.join("dsn").join(name), &server.dsn(&database));
            databases.push(database);
        }
        old.server = Some((server, databases));
        old.rebound()
    }

    /// The harness has its own cluster ID and node volumes.
    fn rebound(self) -> Self {
        self.query(&format!("UPDATE tim_binding SET cluster = '{CLUSTER}'"));
        self.query("DELETE FROM tim_bootstrap");
        self
    }

    fn files(&self) -> [PathBuf; 2] {
        DATABASES.map(|name| self.cluster.directory.path().join(format!("data/{name}.db")))
    }

    /// Returns the first value of each database's result.
    fn query(&self, sql: &str) -> Vec<String> {
        if let Some((server, databases)) = &self.server {
            return Vec::from_iter(databases.iter().map(|name| server.sql_in(name, sql).unwrap()));
        }
        let first = |file: PathBuf| {
            let rows = sqlite::query(&file, sql);
            rows.first().map_or(String::new(), |row| row[0].text().to_owned())
        };
        self.files().map(first).into()
    }

    /// Returns each database's active and required level. Level 1 is stored as 0.
    fn levels(&self) -> Vec<(u32, u32)> {
        let decode = |column: &String| {
            let column: u32 = column.parse().unwrap();
            (column / 1_000 % 1_000, column / 1_000_000)
        };
        let columns = self.query("SELECT schema_minimum FROM tim_binding");
        columns.iter().map(decode).collect()
    }

    /// Waits for the first of the raise's two steps.
    async fn until_required(&self) {
        eventually("the floor is required", async || {
            self.levels().iter().all(|(_, required)| *required == FLOOR)
        })
        .await;
    }

    /// Gossips in the place of node 1 as version 0.7.0 would, until the result is dropped.
    async fn start_older_node(&self) -> JoinSet<()> {
        let nodes = &self.cluster.nodes;
        let ring = KeyRing::load(&nodes[1].directory.join("keyring.toml")).unwrap();
        let socket = UdpSocket::bind(("127.0.0.1", nodes[1].peer_port)).await.unwrap();
        socket.connect(("127.0.0.1", nodes[0].peer_port)).await.unwrap();
        let mut sealer = Sealer::supporting(FeatureLevel(6), CLUSTER, 1);
        let mut task = JoinSet::new();
        task.spawn(async move {
            loop {
                // It fails while the other node is down.
                let _ = socket.send(&sealer.seal(&ring, b"ping").unwrap()).await;
                tokio::time::sleep(Duration::from_millis(500)).await;
            }
        });
        task
    }

    async fn until_refused(&self) {
        let refused = |code, body: &str| code == 503 && body.contains("TIM-S211");
        self.cluster.until(0, "/readyz", "refused", refused).await;
    }

    async fn check_served(&self) {
        assert_eq!(self.levels(), [(FLOOR, FLOOR); 2]);
        assert_eq!(self.cluster.status(0).await["featureLevel"]["active"], FLOOR);
        let login = TimAuth {
            domain: Some("example.org".to_owned()),
            ..auth("alice", "fixture-password")
        };
        let mut alice = self.cluster.try_login(0, &login).await.unwrap();
        let bob = &self.facts["bob"];
        alice.send_text(bob, "after the upgrade").await;
        let history = texts(alice.newest(DIRECT_HISTORY, bob, 50).await);
        for text in ["hello bob", "hello alice", "undelivered", "after the upgrade"] {
            assert!(history.iter().any(|found| found == text), "{text}: {history:?}");
        }
    }

    async fn kill_between_the_steps_and_restart(mut self) {
        self.cluster.spawn(0);
        self.until_required().await;
        self.cluster.kill(0);
        self.cluster.run_all().await;
        self.check_served().await;
    }
}

fn releases_below_the_floor() -> Vec<PathBuf> {
    let mut releases = fixture::releases_from(1).unwrap();
    releases.retain(|release| fixture::level(release) < FeatureLevel::FLOOR.0);
    releases.sort_by_key(|release| fixture::level(release));
    releases
}

#[tim_macros::scenario]
async fn old_data_opens_after_a_kill_while_its_level_is_raised() {
    for release in releases_below_the_floor() {
        Box::pin(OldCluster::on_sqlite(&release).kill_between_the_steps_and_restart()).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn full_old_dumps_open_after_a_kill_while_their_level_is_raised() {
    for kind in [Kind::Postgres, Kind::MariaDb] {
        let server = Server::start(kind).unwrap();
        for release in releases_below_the_floor() {
            let old = OldCluster::on_server(&release, kind, &server);
            Box::pin(old.kill_between_the_steps_and_restart()).await;
        }
    }
}

#[tim_macros::scenario]
async fn node_changes_nothing_until_the_older_node_has_stopped() {
    let mut old = OldCluster::on_sqlite(&releases_below_the_floor()[0]);
    let files = old.files();
    let contents = || {
        let read = |file: &PathBuf| {
            sqlite::query(file, "PRAGMA wal_checkpoint(TRUNCATE)");
            std::fs::read(file).unwrap()
        };
        Vec::from_iter(files.iter().map(read))
    };
    let before = contents();
    let older_node = old.start_older_node().await;
    old.cluster.spawn(0);
    old.until_refused().await;
    old.cluster.advance(Duration::from_mins(1)).await;
    old.until_refused().await;
    assert!(contents() == before, "a database has changed");
    assert_eq!(old.cluster.status(0).await["featureLevel"]["active"], 1);
    let clients = tokio::time::timeout(Duration::from_secs(5), http::get(old.cluster.port(0), "/chat"));
    assert!(!matches!(clients.await, Ok(Ok(_))), "the node serves clients");

    drop(older_node);
    old.cluster.advance(Duration::from_secs(35)).await;
    old.cluster.ready(0).await;
    old.check_served().await;
}

#[tim_macros::scenario]
async fn older_node_that_starts_during_the_raise_cancels_it() {
    let mut old = OldCluster::on_sqlite(&releases_below_the_floor().pop().unwrap());
    let before = old.levels();
    old.cluster.spawn(0);
    old.until_required().await;
    let _older_node = old.start_older_node().await;
    old.until_refused().await;
    eventually("the raise is withdrawn", async || old.levels() == before).await;
}
