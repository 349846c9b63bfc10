//! A node whose job is under test, and the data for it.

use super::check::Handover;
use crate::service::{launch, roster, send, user};
use crate::support::datacenters::{Deployment, EAST, WEST};
use crate::support::federation::test_peer::TestPeer;
use crate::support::federation::users::{Master, join};
use crate::support::federation::{ALPHA, Federation};
use crate::support::rewind::{Snapshot, await_writers};
use crate::support::{TestCluster, sqlite};
use std::path::PathBuf;
use std::sync::Arc;
use tim_config::{AccountIds, NodeConfig};
use tim_core::conversation::Operation;
use tim_core::id::DataCenterNumber;
use tim_core::mailbox::{self, MailboxId};
use tim_core::placement::SLOT_COUNT;
use tim_federation::Scope;
use tim_node::Node;
use tim_node_runtime::databases::Databases;
use tim_node_runtime::jobs::Kind;
use tim_node_service::{Principal, Service};

/// The number of real items. The rest of the data is [padding](World::pad).
pub(super) const ITEMS: u8 = 8;
/// The version of a row of padding.
pub(super) const PADDING: u64 = 999;

enum Sites {
    Alone(Box<TestCluster>),
    DataCenters(Deployment),
    Federation(Box<Federation>),
}

impl Sites {
    fn own(&self) -> &TestCluster {
        match self {
            Self::Alone(cluster) => cluster,
            Self::DataCenters(all) => &all[EAST],
            Self::Federation(all) => &all[ALPHA],
        }
    }
}

pub(super) struct World {
    pub(super) service: Arc<Service>,
    pub(super) probe: Arc<Handover>,
    _node: Node,
    sites: Sites,
}

fn file_of(cluster: &TestCluster) -> PathBuf {
    cluster.directory.path().join("data").join("d0.db")
}

fn cluster() -> TestCluster {
    TestCluster::prepare(1, &["d0"]).with_attachments("")
}

impl World {
    async fn start(kind: Kind, sites: Sites, change: fn(&mut NodeConfig)) -> Self {
        let mut node = Box::pin(launch(sites.own(), change)).await;
        let service = node.ready().await.unwrap();
        let probe = Arc::new(Handover::new(kind));
        service.runtime.jobs.attach(Arc::clone(&probe) as _);
        Self {
            service,
            probe,
            _node: node,
            sites,
        }
    }

    /// Starts a single cluster. In `sections`, `SECRET` stands for a secret's file.
    pub(super) async fn alone(kind: Kind, sections: &str) -> Self {
        let mut cluster = cluster();
        let secret = cluster.directory.path().join("storage.key");
        cluster.extra = sections.replace("SECRET", &format!("{secret:?}"));
        Self::start(kind, Sites::Alone(cluster.into()), |config| {
            config.accounts.ids = AccountIds::Names
        })
        .await
    }

    pub(super) async fn packing(kind: Kind) -> Self {
        Self::start(kind, Sites::Alone(cluster().into()), |config| {
            config.accounts.ids = AccountIds::Names;
            config.storage.pack_after_days = Some(1);
        })
        .await
    }

    /// Starts two data centres. In SQL, the other one's database is the schema `peer`.
    pub(super) async fn with_peer(kind: Kind) -> Self {
        let mut all = Deployment::default();
        all.adopt(cluster());
        all.adopt(cluster());
        all.spawn(WEST);
        let world = Self::start(kind, Sites::DataCenters(all), |_| {}).await;
        world.deployment().ready(WEST).await;
        world
    }

    /// Starts a federated cluster with one address, which has friend requests from another cluster.
    pub(super) async fn federated(kind: Kind) -> Self {
        let world = Self::start(kind, Sites::Federation(Federation::prepare(&[1]).into()), |_| {}).await;
        let Sites::Federation(net) = &world.sites else {
            unreachable!()
        };
        net.ready(ALPHA).await;
        Box::pin(join(net, ALPHA, "alice", Master(0))).await;
        let peer = TestPeer::connect(net, ALPHA, 1).await;
        for sender in 1..=ITEMS {
            let draft = peer.draft(Master(sender.into()), Scope::Direct(Master(0).address()), &[]);
            peer.store(draft.friend_request()).await;
        }
        world
    }

    pub(super) fn cluster(&self) -> &TestCluster {
        self.sites.own()
    }

    pub(super) fn deployment(&self) -> &Deployment {
        let Sites::DataCenters(all) = &self.sites else {
            panic!("there is no peer")
        };
        all
    }

    pub(super) fn databases(&self) -> &Arc<Databases> {
        &self.service.runtime.databases
    }

    fn file(&self) -> PathBuf {
        file_of(self.cluster())
    }

    fn with_peer_attached(&self, text: &str) -> String {
        match &self.sites {
            Sites::DataCenters(all) => format!("ATTACH '{}' AS peer; {text}", file_of(&all[WEST]).display()),
            Sites::Alone(_) | Sites::Federation(_) => text.to_owned(),
        }
    }

    /// Writes on another thread, because the node runs on this one and may hold the lock.
    pub(super) async fn execute(&self, text: &str) {
        let file = self.file();
        let text = self.with_peer_attached(text);
        tokio::task::spawn_blocking(move || sqlite::query(&file, &text))
            .await
            .unwrap();
    }

    /// Makes the database look like a promoted standby. Like [`Self::execute`], it uses another thread.
    pub(super) async fn rewind(&self) {
        let file = self.file();
        // The node dates the database when it lists itself, which may follow its readiness. A rewind to an
        // undated copy would wait for an administrator.
        await_writers(&file, 1).await;
        let runtime = tokio::runtime::Handle::current();
        let promote = move || runtime.block_on(async { Snapshot::take(&file).await.promote().await });
        tokio::task::spawn_blocking(promote).await.unwrap();
    }

    /// Returns the first column of the result.
    pub(super) fn query(&self, text: &str) -> Vec<String> {
        let rows = sqlite::query(&self.file(), &self.with_peer_attached(text));
        rows.iter().map(|row| row[0].text().to_owned()).collect()
    }

    pub(super) fn numbers(&self, text: &str) -> Vec<u64> {
        self.query(text)
            .iter()
            .map(|cell| cell.parse().unwrap())
            .collect()
    }

    /// Spreads copies of a table's first row over all slots, which is much faster than creating real items.
    /// Under their new keys, their encrypted columns count as damaged. The `zeroed` columns are set to 0.
    pub(super) async fn pad(&self, table: &str, rows: u32, zeroed: &[&str]) {
        let name = table.trim_start_matches("peer.");
        let columns = self.query(&format!(
            "SELECT IIF(pk > 1 AND type = 'BLOB', 'key', name) FROM pragma_table_info('{name}')"
        ));
        let values = columns.into_iter().map(|column| match column.as_str() {
            "slot" => format!("n * {}", SLOT_COUNT / (rows + 1)),
            "key" => "RANDOMBLOB(16)".to_owned(),
            "version" => PADDING.to_string(),
            name if zeroed.contains(&name) => "0".to_owned(),
            _ => column,
        });
        self.execute(&format!(
            "WITH RECURSIVE numbers(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM numbers LIMIT {rows}) \
             INSERT INTO {table} SELECT {} FROM numbers, (SELECT * FROM {table} LIMIT 1)",
            Vec::from_iter(values).join(", ")
        ))
        .await;
    }

    pub(super) async fn users(&self) -> Vec<Principal> {
        let mut users = Vec::new();
        for number in 0..ITEMS {
            users.push(user(&self.service, &format!("user{number}")).await);
        }
        users
    }

    /// Creates [`Self::users`] and a friend who has sent each of them a message. Returns the friend.
    pub(super) async fn chats(&self) -> Principal {
        let alice = user(&self.service, "alice").await;
        for friend in &self.users().await {
            roster(&self.service, &alice, friend, Operation::AddFriend).await;
            roster(&self.service, friend, &alice, Operation::AddFriend).await;
            send(&self.service, &alice, friend, None).await.unwrap();
        }
        alice
    }

    /// Creates mailboxes that were last used some days ago, and that are not owed to the peer.
    pub(super) async fn mailboxes(&self, idle_days: u32) {
        let mut context = self.service.mailboxes.context();
        context.today -= idle_days;
        let create = |number| {
            (
                MailboxId([number; 32]),
                mailbox::Operation::Create {
                    key: [number; 32],
                    last_day: None,
                },
            )
        };
        let changes = Vec::from_iter((0..ITEMS).map(create));
        self.databases()
            .change_mailboxes(&changes, &context, Some(DataCenterNumber(2)))
            .await
            .unwrap();
        self.pad("tim_mailbox", 10_240, &[]).await;
    }
}
