//! Clusters of real nodes on loopback, with SQLite in a temporary directory.
//!
//! In a test with `#[tim_macros::scenario]`, the nodes run in the test's process on [`virtual_time`]. In any
//! other test they are processes on real time, which a test needs if it starts a database server or another
//! program.
#![allow(
    dead_code,
    unreachable_pub,
    missing_docs,
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::print_stderr,
    reason = "part of the tests, of which every one uses its own part of this"
)]

pub mod administered;
pub mod attachments;
pub mod authority;
pub mod backend;
pub mod caches;
pub mod collector;
pub mod databases;
pub mod datacenters;
pub mod device;
pub mod directory;
pub mod federation;
pub mod http;
mod in_process;
pub mod lists;
pub mod load;
pub mod mailboxes;
pub mod messenger;
mod network;
pub mod nginx;
pub mod operator;
pub mod operators;
mod ownership;
pub mod people;
pub mod person;
pub mod provider;
pub mod raw;
pub mod receiver;
pub mod redis;
pub mod reference;
pub mod repartition;
pub mod rewind;
mod running;
pub mod small_disk;
pub mod socket;
pub mod split_network;
pub mod sqlite;
pub mod stream;
pub mod talking_room;
pub mod thrift_client;
pub mod virtual_time;
mod wait;

use authority::Authority;
use in_process::{InProcess, Order};
use network::{Interface, Network};
use running::Running;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::Duration;
use tempfile::TempDir;
use tim_test_support::proxy::Mode;
pub use tim_test_support::{database, free_port};
use virtual_time::WallClock;
pub use wait::Wait;

/// The timeout of every wait. It is generous, so that a busy machine fails no test.
pub const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

pub const CLUSTER: &str = "chat";

/// A node's files and ports, and its handle while it runs.
pub struct Node {
    pub name: String,
    pub directory: PathBuf,
    pub client_port: u16,
    pub admin_port: u16,
    pub server_api_port: u16,
    pub peer_port: u16,
    pub border_port: u16,
    pub directory_port: u16,
    /// How far its wall clock is ahead from its next start.
    pub clock_offset: Duration,
    /// Further seconds, which take effect at once. Only for a node in process.
    pub clock_step: Arc<std::sync::atomic::AtomicI64>,
    /// Whether it can tell from its next start that a step of its clock is wrong. Only for a node in process.
    pub has_uptime: bool,
    /// The limits that it sees from its next start. Only for a node in process.
    pub system: tim_node::SystemLimits,
    running: Option<Running>,
}

/// A cluster in a temporary directory. Dropping it stops its nodes.
pub struct TestCluster {
    pub directory: TempDir,
    pub databases: Vec<String>,
    pub authority: Authority,
    pub nodes: Vec<Node>,
    /// Present if the nodes run in process.
    network: Option<Arc<Network>>,
    /// Sections added to every node's configuration.
    pub extra: String,
    /// The section `[data_center]`, or nothing.
    pub data_center: String,
    /// The section `[federation]`, or nothing.
    pub federation: String,
    /// Lines of `[attachments]`. If empty, the section is left out, because the released node rejects it.
    pub attachments: String,
    /// Whether nodes run several engine shards, each node a different number.
    sharded: bool,
    /// Lines of `[presence.redis]`. If empty, the section is left out.
    pub redis_config: String,
    redis: Option<database::Redis>,
    /// Lines added to `[membership]`.
    pub membership: &'static str,
    /// Lines added to `[storage]`. Packing is off unless they name its key, or the profile is `app`.
    pub storage: &'static str,
    /// Lines added to `[telemetry]`.
    pub telemetry: String,
    /// Lines added to `[accounts.passwords]`.
    pub passwords: String,
    /// Lines added to `[listeners]`.
    pub listeners: String,
    pub client_tls: bool,
    pub admin_tls: bool,
    /// The directory of the `tls.crt` and `tls.key` for the client and admin ports. With `None`, they use the
    /// node's certificate.
    pub certificate: Option<PathBuf>,
    /// Lines of `[listeners.server_api]`. If empty, the section is left out.
    pub server_api: String,
    /// How long a draining node waits for load balancers, in seconds.
    pub settle_seconds: u64,
    /// Whether [`Self::ready`] accepts an incomplete withdrawal log. A restore or a clone sets it.
    pub approves_restore: std::sync::atomic::AtomicBool,
}

/// Membership timeouts under which a node that stalls on a busy machine is not marked as failed.
const STEADY: &str = "suspicion_millis = 60000\nlate_tick_millis = 120000\n";

/// The binary that [`TestCluster::spawn`] runs: `TIM_TEST_NODE`, or else the one built with the tests.
pub fn node_binary() -> PathBuf {
    std::env::var_os("TIM_TEST_NODE").map_or_else(|| env!("CARGO_BIN_EXE_tim-node").into(), PathBuf::from)
}

/// Returns the log lines above INFO.
pub fn loud_lines(log: &str) -> Vec<&str> {
    log.lines()
        .filter(|line| line.contains(" WARN ") || line.contains(" ERROR "))
        .collect()
}

/// Polls every 50 ms until a condition holds, and panics with `what` after [`WAIT_TIMEOUT`].
pub async fn eventually(what: &str, mut holds: impl AsyncFnMut() -> bool) {
    let mut wait = Wait::start();
    while !holds().await {
        assert!(wait.continues(), "timed out: {what}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

impl TestCluster {
    /// Creates the files and ports of `count` nodes on SQLite databases, without starting them.
    pub fn prepare(count: usize, databases: &[&str]) -> Self {
        let in_process = virtual_time::enter();
        // For the test's own clients.
        tim_environment::open_files::raise_limit();
        let directory = TempDir::new().unwrap();
        let root = directory.path();
        std::fs::create_dir_all(root.join("data")).unwrap();
        std::fs::create_dir_all(root.join("dsn")).unwrap();
        std::fs::create_dir_all(root.join("tls")).unwrap();
        std::fs::write(root.join("storage.key"), authority::base64_key(7)).unwrap();
        for database in databases {
            let file = root.join("data").join(format!("{database}.db"));
            std::fs::write(
                root.join("dsn").join(database),
                format!("sqlite:{}", file.display()),
            )
            .unwrap();
        }
        let mut cluster = Self {
            authority: Authority::new(),
            databases: databases.iter().map(ToString::to_string).collect(),
            nodes: Vec::new(),
            network: in_process.then(Arc::default),
            directory,
            extra: String::new(),
            data_center: String::new(),
            federation: String::new(),
            attachments: String::new(),
            sharded: false,
            redis_config: String::new(),
            redis: None,
            membership: "",
            storage: "",
            telemetry: String::new(),
            passwords: String::new(),
            listeners: String::new(),
            server_api: String::new(),
            settle_seconds: 0,
            approves_restore: false.into(),
            client_tls: false,
            admin_tls: false,
            certificate: None,
        };
        for index in 0..count {
            cluster.add_node(index);
        }
        cluster.on_selected_store()
    }

    fn add_node(&mut self, index: usize) {
        let name = format!("chat-{index}");
        let directory = self.directory.path().join(&name);
        std::fs::create_dir_all(&directory).unwrap();
        authority::write_keyring(&directory.join("keyring.toml"), 1);
        self.authority
            .write_node(&self.directory.path().join("tls"), CLUSTER, &name);
        self.nodes.push(Node {
            name,
            directory,
            client_port: free_port().unwrap(),
            admin_port: free_port().unwrap(),
            server_api_port: free_port().unwrap(),
            peer_port: free_port().unwrap(),
            border_port: free_port().unwrap(),
            directory_port: free_port().unwrap(),
            clock_offset: Duration::ZERO,
            clock_step: Arc::default(),
            has_uptime: false,
            system: tim_node::SystemLimits::default(),
            running: None,
        });
    }

    /// [`Self::prepare`] and [`Self::run_all`].
    pub async fn start(count: usize, databases: &[&str]) -> Self {
        Self::start_with(count, databases, "").await
    }

    /// As [`Self::start`], with further sections in every node's configuration.
    pub async fn start_with(count: usize, databases: &[&str], extra: &str) -> Self {
        let mut cluster = Self::prepare(count, databases);
        extra.clone_into(&mut cluster.extra);
        cluster.run_all().await;
        cluster
    }

    /// Moves the databases of a prepared cluster to a server.
    pub fn use_server(&self, server: &database::Server) {
        for name in &self.databases {
            let dsn = server.dsn(&server.create_database().unwrap());
            replace_file(&self.directory.path().join("dsn").join(name), &dsn);
        }
    }

    /// As [`TestCluster::start`], but an account may have ten sessions instead of one.
    pub async fn start_for_many_devices(count: usize, databases: &[&str]) -> Self {
        Self::prepare(count, databases).run_for_many_devices().await
    }

    /// Lengthens the failure detector's timeouts, for tests that kill or pause no node. A stall of the
    /// machine then ejects no node, which would lose transient messages. Nodes on virtual time notice no
    /// stall, and keep the defaults.
    pub fn steady(mut self) -> Self {
        if self.network.is_none() {
            self.membership = STEADY;
        }
        self
    }

    /// Runs the nodes with 2, 3, 4, ... engine shards, whatever the number of cores.
    pub fn sharded(mut self) -> Self {
        self.sharded = true;
        self
    }

    /// As [`TestCluster::start_for_many_devices`], for a prepared cluster.
    pub async fn run_for_many_devices(mut self) -> Self {
        self.extra = "[sessions]\nper_account_max = 10\nper_device_class_max = 10\n".to_owned();
        self.run_all().await;
        self
    }

    /// Starts all nodes and waits until they serve and see each other.
    pub async fn run_all(&mut self) {
        for index in 0..self.nodes.len() {
            self.spawn(index);
        }
        for index in 0..self.nodes.len() {
            self.ready(index).await;
        }
        self.see_each_other(self.nodes.len()).await;
    }

    /// Starts one node.
    pub fn spawn(&mut self, index: usize) {
        let config = self.nodes[index].directory.join("node.toml");
        let Some(network) = self.network.clone() else {
            // The soft limit that systemd and containerd set.
            return self.spawn_after(index, "ulimit -Sn 1024");
        };
        self.write_config(index);
        let node = &mut self.nodes[index];
        let log = std::fs::File::create(node.directory.join("log")).unwrap();
        let transport = Arc::new(Interface(network, node.peer_port));
        let clock = WallClock(node.clock_offset, Arc::clone(&node.clock_step));
        let clock: Arc<dyn tim_environment::clock::Clock> = if node.has_uptime {
            Arc::new(virtual_time::WithUptime(clock))
        } else {
            Arc::new(clock)
        };
        let running = InProcess::start(config, log, clock, transport, node.system.clone());
        node.running = Some(Running::InProcess(running));
    }

    /// Starts one node's process from a shell that has run `script`.
    pub fn spawn_after(&mut self, index: usize, script: &str) {
        let mut command = Command::new("sh");
        command.args(["-c", &format!(r#"{script}; exec "$0" run --config "$1""#)]);
        command
            .arg(node_binary())
            .arg(self.nodes[index].directory.join("node.toml"));
        self.spawn_as(index, command);
    }

    /// [`Self::spawn`] and [`Self::ready`].
    pub async fn run(&mut self, index: usize) {
        self.spawn(index);
        self.ready(index).await;
    }

    /// [`Self::kill`] and [`Self::run`].
    pub async fn restart(&mut self, index: usize) {
        self.kill(index);
        self.run(index).await;
    }

    /// Runs a subcommand of `tim-node` on `place`, with the first node's configuration. The error is its last
    /// line of output.
    pub fn subcommand(&self, arguments: &[&str], place: &Path) -> Result<(), String> {
        self.write_configs();
        let config = self.nodes[0].directory.join("node.toml");
        let mut command = Command::new(node_binary());
        command.args(arguments).arg(place).arg("--config").arg(config);
        let output = command.output().unwrap();
        if output.status.success() {
            if matches!(arguments.first(), Some(&("restore" | "clone"))) {
                self.approves_restore
                    .store(true, std::sync::atomic::Ordering::Relaxed);
            }
            Ok(())
        } else {
            Err(String::from_utf8_lossy(&output.stderr)
                .lines()
                .last()
                .unwrap()
                .to_owned())
        }
    }

    /// Starts one node's process with a private tmpfs of `mebibytes` MiB as its database directory. The mount
    /// ends with the process.
    pub fn spawn_on_small_disk(&mut self, index: usize, mebibytes: usize) {
        let data = self.directory.path().join("data");
        let script = format!(
            "mount -t tmpfs -o size={mebibytes}m tmpfs {data} && exec {binary} run --config {config}",
            data = data.display(),
            binary = env!("CARGO_BIN_EXE_tim-node"),
            config = self.nodes[index].directory.join("node.toml").display(),
        );
        let mut command = Command::new("unshare");
        command.args(["--map-root-user", "--mount", "sh", "-c", &script]);
        self.spawn_as(index, command);
    }

    /// Starts one node with the given command.
    pub fn spawn_as(&mut self, index: usize, mut command: Command) {
        assert!(self.network.is_none(), "a process cannot follow paused time");
        let released = std::env::var_os("TIM_TEST_RELEASED_NODE");
        self.write_config_for(index, released.as_deref() == Some(command.get_program()));
        let node = &mut self.nodes[index];
        let log = std::fs::File::create(node.directory.join("log")).unwrap();
        let process = command
            .env(
                "TIM_TEST_CLOCK_OFFSET_SECONDS",
                node.clock_offset.as_secs().to_string(),
            )
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log)
            .spawn()
            .unwrap();
        node.running = Some(Running::Process(process));
    }

    fn certificate_lines(&self, tls: bool) -> String {
        match &self.certificate {
            Some(folder) if tls => format!(
                "certificate_file = \"{0}/tls.crt\"\nkey_file = \"{0}/tls.key\"\n",
                folder.display()
            ),
            _ => String::new(),
        }
    }

    /// Writes the configuration of all nodes. Running ones reload it.
    pub fn write_configs(&self) {
        (0..self.nodes.len()).for_each(|index| self.write_config(index));
    }

    /// The released node does not know the keys `border` and `directory`.
    fn listener_lines(&self, node: &Node) -> String {
        if self.data_center.is_empty() && self.federation.is_empty() {
            return self.listeners.clone();
        }
        let border = node.border_port;
        let directory = node.directory_port;
        format!(
            "border = \"127.0.0.1:{border}\"\ndirectory = \"127.0.0.1:{directory}\"\n{}",
            self.listeners
        )
    }

    /// A node that has a directory `dsn` of its own does not read the shared one.
    fn dsn_directory(&self, node: &Node) -> PathBuf {
        let own = Some(node.directory.join("dsn")).filter(|own| own.exists());
        own.unwrap_or_else(|| self.directory.path().join("dsn"))
    }

    fn write_config(&self, index: usize) {
        self.write_config_for(index, false);
    }

    /// The scenarios' password is `secret`. The last release accepts it without the key, which it rejects.
    fn password_lines(&self, is_released: bool) -> String {
        let is_short = self.extra.contains("[security]") && !self.passwords.contains("characters_min");
        let least = (is_short && !is_released).then_some("characters_min = 6\n");
        least.unwrap_or_default().to_owned() + &self.passwords
    }

    /// Many scenarios have old messages, and count rows or statements. A comment that names the key selects
    /// its default.
    fn storage_lines(&self) -> String {
        let is_app = self.extra.replace('\'', "\"").contains("profile = \"app\"");
        let is_chosen = is_app || self.storage.contains("pack_after_days");
        let off = if is_chosen { "" } else { "pack_after_days = 0\n" };
        off.to_owned() + self.storage
    }

    fn write_config_for(&self, index: usize, is_released: bool) {
        let root = self.directory.path();
        let node = &self.nodes[index];
        let seed = |node: &Node| format!("\"127.0.0.1:{}\"", node.peer_port);
        let seeds: Vec<String> = self.nodes.iter().map(seed).collect();
        let databases: Vec<String> = self.databases.iter().map(|name| format!("\"{name}\"")).collect();
        let server_api = match self.server_api.as_str() {
            "" => String::new(),
            lines => {
                let port = node.server_api_port;
                format!("[listeners.server_api]\naddress = \"127.0.0.1:{port}\"\n{lines}\n")
            }
        };
        let shards = self.sharded.then(|| format!("engine_shards = {}\n", index + 2));
        let shards = shards.unwrap_or_default();
        // Most scenarios act as upstream tim's clients. An empty section selects the defaults.
        let security = if self.extra.contains("[security]") {
            ""
        } else {
            "[security]\nprofile = \"compatible\"\n"
        };
        let text = format!(
            r#"[node]
name = "{name}"
cluster_id = "{CLUSTER}"
data_directory = "{data}"
{shards}[listeners]
peer = "127.0.0.1:{peer}"
{listeners}[listeners.client]
address = "127.0.0.1:{client}"
tls = {client_tls}
{client_certificate}[listeners.admin]
address = "127.0.0.1:{admin}"
tls = {admin_tls}
{admin_certificate}{server_api}[trust]
keyring_file = "{root}/{name}/keyring.toml"
storage_key_file = "{root}/storage.key"
tls_directory = "{root}/tls"
reload_interval_millis = 200
[membership]
seeds = [{seeds}]
{membership}[storage]
databases = [{databases}]
dsn_directory = "{dsns}"
retry_interval_millis = 200
{storage}[drain]
settle_seconds = {settle_seconds}
[accounts.passwords]
memory_kib = 64
iterations = 1
{passwords}{security}[telemetry]
log_json = false
log_filter = "info,tim_node=debug"
{telemetry}{extra}"#,
            name = node.name,
            data = node.directory.join("state").display(),
            peer = node.peer_port,
            client = node.client_port,
            admin = node.admin_port,
            client_tls = self.client_tls,
            admin_tls = self.admin_tls,
            client_certificate = self.certificate_lines(self.client_tls),
            admin_certificate = self.certificate_lines(self.admin_tls),
            settle_seconds = self.settle_seconds,
            dsns = self.dsn_directory(node).display(),
            root = root.display(),
            seeds = seeds.join(", "),
            databases = databases.join(", "),
            extra = self.extra,
            membership = self.membership,
            storage = self.storage_lines(),
            telemetry = self.telemetry,
            passwords = self.password_lines(is_released),
            listeners = self.listener_lines(node),
        );
        let mut sections =
            self.redis_section() + &self.attachments_section() + &self.data_center + &self.federation;
        // Scenarios choose the node of each session, and most of their clients do not reconnect.
        if !self.extra.contains("[rebalance]") {
            sections += "[rebalance]\nenabled = false\n";
        }
        replace_file(&node.directory.join("node.toml"), &(sections + &text));
    }

    /// Lets a database get slots although its server does not flush.
    pub fn accept_commit_loss(&self, database: &str) {
        let directory = self.directory.path().join("dsn");
        replace_file(&directory.join(tim_config::commit_loss_file(database)), "true");
    }

    /// Crashes a node. [`Self::spawn`] restarts it.
    pub fn kill(&mut self, index: usize) {
        self.nodes[index].running.take().unwrap().crash();
    }

    /// Makes a node drain and exit, as SIGTERM does.
    pub fn drain(&self, index: usize) {
        self.running(index).order(Order::Drain);
    }

    /// [`Self::drain`] and [`Self::ended`].
    pub async fn terminate(&mut self, index: usize) {
        self.drain(index);
        self.ended(index).await;
    }

    /// Freezes a node, as SIGSTOP does. Its sockets stay open.
    pub fn pause(&self, index: usize) {
        self.running(index).order(Order::Pause);
    }

    pub fn resume(&self, index: usize) {
        self.running(index).order(Order::Resume);
    }

    /// Waits until a node has ended by itself, and returns its exit code.
    pub async fn ended(&mut self, index: usize) -> Option<i32> {
        let running = &mut self.nodes[index].running;
        running.as_mut().unwrap().until_ended().await;
        running.take().unwrap().exit_code()
    }

    pub fn pid(&self, index: usize) -> u32 {
        self.running(index).pid()
    }

    fn running(&self, index: usize) -> &Running {
        self.nodes[index].running.as_ref().unwrap()
    }

    /// Silently stops all traffic between two nodes. Needs paused time.
    pub fn cut(&self, one: usize, other: usize) {
        self.set_link(one, other, Mode::Stalled);
    }

    /// Delays the connections between two nodes in each direction. Needs paused time.
    pub fn delay(&self, one: usize, other: usize, latency: Duration) {
        self.set_link(one, other, Mode::Open(latency));
    }

    pub fn heal(&self, one: usize, other: usize) {
        self.set_link(one, other, Mode::OPEN);
    }

    fn set_link(&self, one: usize, other: usize, mode: Mode) {
        let network = self.network.as_ref().expect("cutting links needs paused time");
        let link = network.link(self.nodes[one].peer_port, self.nodes[other].peer_port);
        link.set(mode);
    }

    /// Lets time pass, with all timers firing in order. Needs paused time.
    pub async fn advance(&self, duration: Duration) {
        assert!(self.network.is_some(), "advancing needs paused time");
        virtual_time::sleep(duration).await;
        // The test's runtime may have taken the last step before those of the nodes.
        virtual_time::settle();
    }

    /// Returns a node's log since its last start.
    pub fn log(&self, index: usize) -> String {
        std::fs::read_to_string(self.nodes[index].directory.join("log")).unwrap_or_default()
    }

    /// Waits until a node reports that it is ready.
    pub async fn ready(&self, index: usize) {
        if self.approves_restore.load(std::sync::atomic::Ordering::Relaxed) {
            Box::pin(rewind::accept_incomplete_log(self, index)).await;
        }
        self.until(index, "/readyz", "ready", |code, _| code == 200).await;
    }

    /// Returns the body of `/status`.
    pub async fn status(&self, index: usize) -> serde_json::Value {
        let (_, body) = http::get(self.nodes[index].admin_port, "/status").await.unwrap();
        serde_json::from_str(&body).unwrap()
    }

    /// Returns the body of `/metrics`.
    pub async fn metrics(&self, index: usize) -> String {
        http::get(self.nodes[index].admin_port, "/metrics")
            .await
            .unwrap()
            .1
    }

    /// Waits until `wanted` holds for a node's `/status`.
    pub async fn until_status(&self, index: usize, what: &str, wanted: impl Fn(&serde_json::Value) -> bool) {
        let fits = |_, body: &str| wanted(&serde_json::from_str(body).unwrap_or_default());
        self.until(index, "/status", what, fits).await;
    }

    /// Waits until the body of a path of a node's admin port contains a text, and returns the body.
    pub async fn until_text(&self, index: usize, path: &str, text: &str) -> String {
        self.until(index, path, text, |_, body| body.contains(text)).await
    }

    /// Returns a node's client port.
    pub fn port(&self, index: usize) -> u16 {
        self.nodes[index].client_port
    }

    /// Polls a path of a node's admin port until `wanted` holds for the status and the body. Returns the
    /// body.
    pub async fn until(
        &self,
        index: usize,
        path: &str,
        what: &str,
        wanted: impl Fn(u16, &str) -> bool,
    ) -> String {
        let mut wait = Wait::start();
        let mut last = String::new();
        // Counters and times are no progress.
        while wait.progresses(|| last.replace(char::is_numeric, "")) {
            if let Ok((code, body)) = http::get(self.nodes[index].admin_port, path).await {
                if wanted(code, &body) {
                    return body;
                }
                last = body;
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        panic!(
            "node {index} timed out: {what}. Last response of {path}: {last}\nlog:\n{}",
            self.log(index)
        );
    }

    /// Waits until every running node has `count` serving nodes in its view.
    pub async fn see_each_other(&self, count: usize) {
        for index in 0..self.nodes.len() {
            if self.nodes[index].running.is_some() {
                self.see_each_other_at(index, count).await;
            }
        }
    }

    /// Waits until one node has `count` serving nodes in its view.
    pub async fn see_each_other_at(&self, index: usize, count: usize) {
        self.until_status(index, &format!("{count} nodes in view"), |status| {
            let members = status["view"]["members"].as_array().into_iter().flatten();
            members.filter(|member| member["state"] == "serving").count() == count
        })
        .await;
    }

    /// Returns a node's WebSocket URL.
    pub fn client_url(&self, index: usize) -> String {
        format!("ws://127.0.0.1:{}/tim", self.nodes[index].client_port)
    }

    /// Registers an account with the password `secret`, and returns its ID.
    pub async fn register(&self, index: usize, name: &str) -> String {
        raw::register(self.nodes[index].client_port, name, "secret").await
    }

    /// Logs in with Thrift. It does not request the offline messages.
    pub async fn login(&self, index: usize, name: &str) -> raw::Raw {
        let mut raw = raw::Raw::connect(self.nodes[index].client_port).await;
        raw.login(name, "secret").await;
        raw
    }

    /// Registers two accounts, makes them friends, and returns their IDs. Both are offline afterwards.
    pub async fn friends(&self, one: &str, other: &str) -> (String, String) {
        let ids = (self.register(0, one).await, self.register(0, other).await);
        let mut first = self.login(0, one).await;
        let mut second = self.login(0, other).await;
        // A notice that a login's search finds is held back for seconds, in which a short retention can
        // delete it.
        first.offline().await;
        second.offline().await;
        person::befriend((&mut first, &ids.0), (&mut second, &ids.1)).await;
        first.close().await;
        second.close().await;
        // Confirmations become durable a moment after they were sent.
        self.nothing_waits(one).await;
        self.nothing_waits(other).await;
        ids
    }

    /// Waits until an account has confirmed everything, durably.
    pub async fn nothing_waits(&self, name: &str) {
        let mut wait = Wait::start();
        loop {
            let mut client = self.login(0, name).await;
            let waited = client.offline().await;
            client.close().await;
            if waited.is_empty() {
                return;
            }
            assert!(
                wait.progresses(|| waited.len()),
                "still waiting for {name}: {waited:?}"
            );
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }
}

impl Drop for TestCluster {
    fn drop(&mut self) {
        for node in &mut self.nodes {
            if let Some(running) = node.running.take() {
                running.crash();
            }
            if std::thread::panicking() {
                let log = std::fs::read_to_string(node.directory.join("log")).unwrap_or_default();
                let tail: Vec<&str> = log.lines().rev().take(60).collect();
                eprintln!("--- {} ---", node.name);
                tail.iter().rev().for_each(|line| eprintln!("{line}"));
            }
        }
        self.assert_redis_was_used();
    }
}

/// Replaces a file atomically, so that a running node never reads half of it.
pub fn replace_file(path: &Path, content: &str) {
    let temporary = path.with_extension("new");
    std::fs::write(&temporary, content).unwrap();
    std::fs::rename(temporary, path).unwrap();
}
