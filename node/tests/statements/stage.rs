//! The clusters that statements run on, and the accounts of one statement.

use crate::support::administered::Administered;
use crate::support::database::{Kind, Server};
use crate::support::person::{Person, of_class};
use crate::support::raw::{self, Raw};
use crate::support::{TestCluster, loud_lines};
use serde_json::{Value, json};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tim_wire::{Command, Encoding};
use tokio::sync::OnceCell;

/// Both encodings, with their names in test titles.
pub const ENCODINGS: [(Encoding, &str); 2] = [(Encoding::Thrift, "thrift"), (Encoding::Json, "json")];

/// Device classes that share a cursor. No statement uses them for anything else.
pub const SHARED_CLASSES: [i8; 2] = [41, 42];

/// The session limit per account and per device class.
pub const DEVICES_MAX: usize = 10;

/// A virtual room is removed after this many seconds without a push. Statements push far more often.
const ROOM_IDLE_SECONDS: u32 = 10;

/// A cluster configuration. The cluster starts when the first test needs it.
pub struct Deployment {
    pub title: &'static str,
    server: Option<Kind>,
    n_nodes: usize,
    running: OnceCell<Arc<Running>>,
}

/// A running cluster and its database server, which are dropped in this order.
pub struct Running {
    administered: Administered,
    /// A virtual room that was created at the start and gets no pushes.
    idle_room: String,
    _server: Option<Server>,
}

impl Deployment {
    /// Returns one node and three on every engine, three on SQLite with Redis as the presence store, and one
    /// federated node.
    pub fn all() -> impl Iterator<Item = Self> {
        let kinds = [
            ("sqlite-1", None, 1),
            ("sqlite-3", None, 3),
            ("postgresql-1", Some(Kind::Postgres), 1),
            ("postgresql-3", Some(Kind::Postgres), 3),
            ("mariadb-1", Some(Kind::MariaDb), 1),
            ("mariadb-3", Some(Kind::MariaDb), 3),
            ("redis-3", None, 3),
            ("federated-1", None, 1),
        ];
        kinds.into_iter().map(|(title, server, n_nodes)| Self {
            title,
            server,
            n_nodes,
            running: OnceCell::new(),
        })
    }

    /// Returns the cluster, and starts it if necessary.
    pub async fn running(&self) -> Arc<Running> {
        let start = || async {
            let mut cluster = TestCluster::prepare(self.n_nodes, &["d0", "d1"]).steady();
            if self.title.starts_with("postgresql") {
                cluster = cluster.sharded();
            } else if self.title.starts_with("redis") {
                cluster = cluster.on_redis();
            } else if self.title.starts_with("federated") {
                cluster = cluster.federated();
            }
            // The long offline grace keeps nodes on a busy machine from pushing messages that a test is about
            // to request.
            let sessions = format!(
                "[limits]\nregistrations_per_address_per_minute = 0\n\
                 [sessions]\nper_account_max = {DEVICES_MAX}\nper_device_class_max = {DEVICES_MAX}\n\
                 shared_cursors = [[{}, {}]]\nvirtual_room_idle_seconds = {ROOM_IDLE_SECONDS}\n\
                 offline_grace_millis = 60000\nlogin_probe_timeout_millis = 60000\n",
                SHARED_CLASSES[0], SHARED_CLASSES[1]
            );
            let server = self.server.map(|kind| Server::start(kind).unwrap());
            if let Some(server) = &server {
                cluster.use_server(server);
            }
            let administered = Administered::start_on(cluster, &sessions).await;
            administered.cluster.register(0, "idle").await;
            let idle_room = administered.cluster.login(0, "idle").await.create_room().await;
            Arc::new(Running {
                administered,
                idle_room,
                _server: server,
            })
        };
        Arc::clone(self.running.get_or_init(start).await)
    }
}

impl Drop for Running {
    /// Asserts that no client error was logged above INFO.
    fn drop(&mut self) {
        if std::thread::panicking() {
            return;
        }
        let cluster = &self.administered.cluster;
        for node in 0..cluster.nodes.len() {
            let log = cluster.log(node);
            let loud = loud_lines(&log);
            assert!(loud.is_empty(), "above INFO was logged: {loud:#?}");
        }
    }
}

/// The context of one statement: a shared cluster, an encoding, and a unique suffix for account names.
pub struct Stage {
    running: Arc<Running>,
    pub encoding: Encoding,
    number: u64,
}

impl Stage {
    pub fn new(running: Arc<Running>, encoding: Encoding) -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(1);
        Self {
            running,
            encoding,
            number: NEXT.fetch_add(1, Ordering::Relaxed),
        }
    }

    /// Returns the client port for the account that acts.
    pub fn near(&self) -> u16 {
        self.running.administered.cluster.port(0)
    }

    /// Returns the client port for the other account. It belongs to another node if the cluster has several.
    pub fn far(&self) -> u16 {
        let nodes = &self.running.administered.cluster.nodes;
        nodes[nodes.len() - 1].client_port
    }

    /// Returns the client ports of all nodes.
    pub fn ports(&self) -> Vec<u16> {
        let nodes = &self.running.administered.cluster.nodes;
        nodes.iter().map(|node| node.client_port).collect()
    }

    /// Logs a registered account in with the other encoding, and fetches its offline messages.
    pub async fn login_in_other_encoding(&self, port: u16, who: &str) -> Raw {
        let mut raw = Raw::connect(port).await;
        raw.encoding = match self.encoding {
            Encoding::Thrift => Encoding::Json,
            Encoding::Json => Encoding::Thrift,
        };
        raw.login(&self.name(who), "secret").await;
        raw.offline().await;
        raw
    }

    /// Returns a virtual room without a push since the cluster started, so that no test waits for the whole
    /// idle timeout.
    pub fn idle_room(&self) -> &str {
        &self.running.idle_room
    }

    /// Makes an admin API call on the near node, which must succeed.
    pub async fn administer(&self, method: &str, path: &str, body: Value) {
        let it = &self.running.administered;
        let (code, answer) = it.call(0, &it.operate, (method, path), body).await;
        assert!((200..300).contains(&code), "{method} {path}: {code} {answer}");
    }

    /// Sends a system message to an account.
    pub async fn system_says(&self, account: &str, text: &str) {
        let message = json!({"accounts": [account], "text": text});
        self.administer("POST", "/system-messages", message).await;
    }

    /// Returns a login name that no other test uses.
    pub fn name(&self, who: &str) -> String {
        format!("{who}-{}", self.number)
    }

    /// Registers an account, and returns its ID.
    pub async fn register(&self, who: &str) -> String {
        let auth = raw::auth(&self.name(who), "secret");
        let ack = raw::post(self.near(), Command::Register, self.encoding, &auth).await;
        ack.n.unwrap()
    }

    /// Connects without logging in.
    pub async fn connect(&self, port: u16) -> Raw {
        let mut raw = Raw::connect(port).await;
        raw.encoding = self.encoding;
        raw
    }

    /// Logs a registered account in, and fetches its offline messages.
    pub async fn login(&self, port: u16, who: &str) -> Raw {
        let mut raw = self.returning(port, who).await;
        raw.offline().await;
        raw
    }

    /// Logs a registered account in, and leaves its offline messages to the caller.
    pub async fn returning(&self, port: u16, who: &str) -> Raw {
        let mut raw = self.connect(port).await;
        raw.login(&self.name(who), "secret").await;
        raw
    }

    /// Logs in with a device class, and returns the session and the texts of its offline messages.
    pub async fn device(&self, port: u16, who: &str, class: i8) -> (Raw, Vec<String>) {
        let mut raw = self.connect(port).await;
        raw.accepted(Command::Auth, &of_class(&self.name(who), class))
            .await;
        let texts = raw.offline_texts().await;
        (raw, texts)
    }

    /// Registers an account and logs it in.
    pub async fn person(&self, port: u16, who: &str) -> Person {
        let id = self.register(who).await;
        self.online(port, who, id).await
    }

    /// Logs in to the registered account `id`.
    pub async fn online(&self, port: u16, who: &str, id: String) -> Person {
        let raw = self.login(port, who).await;
        Person { id, raw }
    }

    /// Returns Alice on the near node and Bob on the far one.
    pub async fn non_friends(&self) -> (Person, Person) {
        (
            self.person(self.near(), "alice").await,
            self.person(self.far(), "bob").await,
        )
    }

    /// Returns Alice on the near node and Bob on the far one. They are friends, and have no undelivered
    /// messages.
    pub async fn friends(&self) -> (Person, Person) {
        let (mut alice, mut bob) = self.non_friends().await;
        alice.befriend(&mut bob).await;
        alice.ping().await;
        bob.ping().await;
        alice.raw = self.settled(self.near(), "alice", alice.raw).await;
        bob.raw = self.settled(self.far(), "bob", bob.raw).await;
        (alice, bob)
    }

    /// Replaces a session once its confirmations are durable. Until then, its messages may be delivered
    /// again.
    async fn settled(&self, port: u16, who: &str, before: Raw) -> Raw {
        before.close().await;
        loop {
            let mut raw = self.returning(port, who).await;
            if raw.offline().await.is_empty() {
                return raw;
            }
            raw.close().await;
        }
    }
}
