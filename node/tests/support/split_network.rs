//! A private network in which node 0 can be cut off from its peers while its clients still reach it.
//!
//! The test runs again in new user, mount, PID and network namespaces, so the host's network is untouched,
//! and the kernel removes every process and interface when the test ends. Node 0 runs in a second network
//! namespace with two links:
//!
//! ```text
//! test, other nodes                          node 0
//!   192.0.2.1     bridge ── peers-port ─────── 192.0.2.2      gossip and peer links
//!   198.51.100.1  clients-port ─────────────── 198.51.100.2   client and admin ports
//! ```

use super::TestCluster;
use std::process::Command;
use tim_test_support::proxy::{Link, connect, tunnel};

/// Set for the inner run of the test.
const INSIDE: &str = "TIM_TEST_IN_SPLIT_NETWORK";
const NODE_0_NAMESPACE: &str = "--net=/run/netns/node0";
const NODE_0_CLIENT_HOST: &str = "198.51.100.2";

/// With ARP, or with the bridge's hardware address, `peers-port` would receive node 0's packets even outside
/// the bridge.
const SETUP: &str = r#"
export PATH="$PATH:/usr/sbin:/sbin"
mount -t tmpfs tmpfs /run
ip -batch - <<END
netns add node0
link set lo up
link add tim-bridge address 02:00:00:00:00:01 up type bridge
link add peers-port up arp off master tim-bridge type veth peer name peers netns node0
link add clients-port up type veth peer name clients netns node0
address add 192.0.2.1/24 dev tim-bridge
address add 198.51.100.1/24 dev clients-port
END
nsenter --net=/run/netns/node0 ip -batch - <<END
link set lo up
link set peers up
link set clients up
address add 192.0.2.2/24 dev peers
address add 198.51.100.2/24 dev clients
END
exec "$@"
"#;

/// Proof that this process runs in the private network.
pub struct SplitNetwork(());

impl SplitNetwork {
    /// In the outer run, runs the test `module::name` in the private network, asserts that it passed and
    /// returns `None`.
    pub fn enter(module: &str, name: &str) -> Option<Self> {
        if std::env::var_os(INSIDE).is_some() {
            return Some(Self(()));
        }
        let (_crate, module) = module.split_once("::").unwrap();
        let output = Command::new("unshare")
            .args(["--map-root-user", "--mount", "--net", "--pid", "--kill-child"])
            .args(["sh", "-ec", SETUP, "sh"])
            .arg(std::env::current_exe().unwrap())
            .args([
                "--exact",
                &format!("{module}::{name}"),
                "--include-ignored",
                "--nocapture",
            ])
            .env(INSIDE, "1")
            .output()
            .expect("run unshare, from util-linux");
        let log = String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
        eprintln!("{log}");
        assert!(
            output.status.success() && log.contains(" 1 passed;"),
            "the test failed in its namespaces"
        );
        None
    }

    /// Starts all nodes. Node 0's client and admin ports are forwarded from loopback, where the test helpers
    /// expect them.
    pub async fn run(&self, cluster: &mut TestCluster) {
        let peer_address = |(index, node): (usize, &super::Node)| {
            format!("192.0.2.{}:{}", if index == 0 { 2 } else { 1 }, node.peer_port)
        };
        let peers: Vec<String> = cluster.nodes.iter().enumerate().map(peer_address).collect();
        for (index, peer) in peers.iter().enumerate() {
            let node = &cluster.nodes[index];
            let mut overrides = format!("[membership]\nseeds = {peers:?}\n[listeners]\npeer = {peer:?}\n");
            let mut command = Command::new(super::node_binary());
            if index == 0 {
                for (listener, port) in [("client", node.client_port), ("admin", node.admin_port)] {
                    overrides += &format!("{listener}.address = \"{NODE_0_CLIENT_HOST}:{port}\"\n");
                    let open = move || connect(NODE_0_CLIENT_HOST, port);
                    tunnel(("127.0.0.1", port), Link::default(), open).unwrap();
                }
                command = Command::new("nsenter");
                command.arg(NODE_0_NAMESPACE).arg(super::node_binary());
            }
            std::fs::write(node.directory.join("network.toml"), overrides).unwrap();
            command.current_dir(&node.directory);
            command.args(["run", "--config", "node.toml", "--config", "network.toml"]);
            cluster.spawn_as(index, command);
        }
        for index in 0..peers.len() {
            cluster.ready(index).await;
        }
        cluster.see_each_other(peers.len()).await;
    }

    /// Drops all packets between node 0 and its peers. No connection is reset.
    pub fn cut(&self) {
        set_peers_port(&["nomaster"]);
    }

    pub fn heal(&self) {
        set_peers_port(&["master", "tim-bridge"]);
    }
}

fn set_peers_port(arguments: &[&str]) {
    let mut command = Command::new("ip");
    command.args(["link", "set", "peers-port"]).args(arguments);
    assert!(command.status().unwrap().success());
}
