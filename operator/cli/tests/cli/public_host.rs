//! Runs the commands of the public host's guide on two hosts.
//!
//! The test runs again in new mount, PID and network namespaces, so the kernel removes its processes, mounts
//! and interfaces when it ends. Each host has further namespaces, with its own `/etc` and `/var/lib`, and one
//! veth link to the other. It needs root, because the service runs as a user of its own.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::common::{Place, Running, await_that, ensure_node_program, program};
use serde_json::Value;
use std::process::Command;
use tim_plan::trust::{Authority, Holder};

const REPOSITORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");
/// Set for the inner run of the test.
const INSIDE: &str = "TIM_TEST_IN_HOST_NAMESPACES";
const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
/// The second host has only IPv6.
const ADDRESSES: &str = "192.0.2.1 a.example\n2001:db8::1 a.example\n2001:db8::2 b.example\n";

/// Turns a new mount namespace into a machine. `$1` is the service's directory, and `$2` holds the rest.
const MACHINE: &str = r#"
cp -a /etc "$2/etc"
mount --bind "$2/etc" /etc
mount --bind "$2/bin" /usr/local/bin
for directory in /run /var/lib /var/log; do mount -t tmpfs -o mode=755 tmpfs $directory; done
mkdir -p /var/lib/timcluster /etc/systemd/system
mount --bind "$1" /var/lib/timcluster
rm -f /etc/hosts
cp "$2/hosts" /etc/hosts
ip link set lo up
echo ready
exec cat
"#;

/// Stand-ins for the two programs that need the internet or a real boot.
const STAND_INS: &str = r#"
certbot() { RENEWED_LINEAGE=$PWD/certificate "${@: -1}"; }
unit() { sed -n "s/^$1=//p" /etc/systemd/system/timcluster.service; }
systemctl() {
  if [[ $1 == stop || $1 == restart ]]; then
    kill "$(cat /run/timcluster.pid)"
    tail --pid="$(cat /run/timcluster.pid)" --sleep-interval=0.05 --follow /dev/null
  fi
  [[ $1 != stop ]] || return 0
  install -d -m "$(unit StateDirectoryMode)" -o "$(unit User)" "/var/lib/$(unit StateDirectory)"
  local capability=$(unit AmbientCapabilities | sed 's/CAP_/+/' | tr A-Z a-z)
  (cd "$(unit WorkingDirectory)"
   setpriv --reuid "$(unit User)" --regid "$(unit User)" --init-groups --no-new-privs \
     --inh-caps $capability --ambient-caps $capability $(unit ExecStart) </dev/null &>>journal &
   echo $! >/run/timcluster.pid)
}
"#;

const GUIDE: &str = "docs/how-to/run-a-federated-cluster.md";

/// Returns the shell blocks under a heading of the guide.
fn documented(heading: &str) -> Vec<String> {
    let guide = std::fs::read_to_string(format!("{REPOSITORY}/{GUIDE}")).unwrap();
    let section = guide.split_once(&format!("\n### {heading}\n")).unwrap().1;
    let blocks = section.split("\n##").next().unwrap().split("```sh\n").skip(1);
    blocks
        .map(|block| block.split_once("```").unwrap().0.to_owned())
        .collect()
}

struct Host {
    domain: &'static str,
    /// Keeps the namespaces alive.
    machine: Running,
    state: Place,
    /// The unpacked release, which is also the home of this machine's user.
    release: Place,
}

impl Host {
    fn new(domain: &'static str) -> Self {
        let state = Place::empty();
        let release = Place::empty();
        let folder = release.folder.path();
        for name in ["bin", "certificate"] {
            std::fs::create_dir(folder.join(name)).unwrap();
        }
        std::fs::write(folder.join("hosts"), format!("127.0.0.1 localhost\n{ADDRESSES}")).unwrap();
        for name in ["tim", "tim-node"] {
            std::os::unix::fs::symlink(program().with_file_name(name), folder.join(name)).unwrap();
        }
        let mut command = Command::new("unshare");
        command.args(["--mount", "--net", "sh", "-ec", MACHINE, "sh"]);
        command.args([state.folder.path(), folder]).env("PATH", PATH);
        let machine = Running::start(command);
        machine.await_output("ready");
        Self {
            domain,
            machine,
            state,
            release,
        }
    }

    fn start(&self, script: &str) -> Running {
        let mut command = Command::new("nsenter");
        let folder = self.release.folder.path();
        let script = format!("{STAND_INS}\ncd\n{script}");
        command.args([
            "--mount",
            "--net",
            "--target",
            &self.machine.child.id().to_string(),
        ]);
        command
            .args(["bash", "-ec", &script])
            .env_clear()
            .env("HOME", folder);
        command.envs([
            ("PATH", PATH),
            ("LC_ALL", "C.UTF-8"),
            ("TIM_PASSWORD", "a long secret"),
        ]);
        command.env("SSL_CERT_FILE", folder.join("certificate/ca.pem"));
        Running::start(command)
    }

    /// Returns the output, or the errors of a script that fails.
    fn try_run(&self, script: &str) -> Result<String, String> {
        let mut running = self.start(script);
        if running.finish().success() {
            Ok(running.output())
        } else {
            Err(running.output() + &running.errors())
        }
    }

    #[track_caller]
    fn run(&self, script: &str) -> String {
        let result = self.try_run(script);
        let journal = std::fs::read_to_string(self.state.folder.path().join("journal")).unwrap_or_default();
        assert!(
            result.is_ok(),
            "{script}\n{result:?}\n{journal}\n{}",
            self.state.logs()
        );
        result.unwrap()
    }

    fn follow(&self, heading: &str) {
        self.run(&documented(heading)[0].replace("chat.example", self.domain));
    }

    /// Puts a certificate where the stand-in for certbot finds it. This machine's user trusts only its
    /// authority.
    fn issue(&self, authority: &Authority) {
        let holder = Holder::Node {
            name: "public".into(),
            dns_names: vec![self.domain.into()],
            addresses: Vec::new(),
        };
        let leaf = authority
            .issue("public", &holder, jiff::Timestamp::now())
            .unwrap();
        let folder = self.release.folder.path().join("certificate");
        std::fs::write(folder.join("fullchain.pem"), &leaf.certificate).unwrap();
        std::fs::write(folder.join("privkey.pem"), leaf.key.as_bytes()).unwrap();
        std::fs::write(folder.join("ca.pem"), authority.bundle().as_bytes()).unwrap();
    }

    /// Waits until the host is healthy and has this many peers, and returns its bootstrap address.
    fn await_peers(&self, peers: u64) -> String {
        let script = format!("{} --output json", documented("Operate")[0].trim_end());
        let status = || serde_json::from_str::<Value>(&self.try_run(&script).ok()?).ok();
        let is_ready = |status: &Value| {
            let federation = &status["federation"];
            status["verdict"] == "HEALTHY"
                && federation["peers"] == peers
                && federation["bootstrapAddress"].is_string()
        };
        let ready = std::cell::OnceCell::<Value>::new();
        await_that(&format!("{} has {peers} peers", self.domain), || {
            status().is_some_and(|status| is_ready(&status) && ready.set(status).is_ok())
        });
        ready.get().unwrap()["federation"]["bootstrapAddress"]
            .as_str()
            .unwrap()
            .to_owned()
    }

    fn restore(&self) {
        self.follow("Restore");
        // The status of an unhealthy host is a failure.
        let script = format!("{} --output json || true", documented("Operate")[0].trim_end());
        await_that("the restored host shows its rewind", || {
            let status: Value = serde_json::from_str(&self.run(&script)).unwrap_or_default();
            status["nodes"][0]["state"] == "serving" && status["rewind"].is_object()
        });
        self.run(&documented("Restore")[1]);
    }

    /// The test's addresses are not public, so the manifest must list them.
    fn install(&self) {
        self.run(&format!(
            "mkdir examples; cp -r '{REPOSITORY}/examples/public-host' examples\n\
             sed -i '/^  federation:/a\\    privateNetworks: [192.0.2.0/24, 2001:db8::/32]' examples/public-host/host.yaml"
        ));
        self.follow("Install");
    }

    fn join_through(&self, bootstrap: &str) {
        let edit = format!(r"s|bootstrap: \[\]|bootstrap: [{{address: {bootstrap}}}]|");
        self.run(&format!("sed -i '{edit}' /etc/timcluster/host.yaml"));
    }

    /// Returns the TCP and UDP sockets that other machines can reach.
    fn open_ports(&self) -> Vec<String> {
        let sockets = self
            .run("ss --no-header --listening --numeric --tcp --udp | awk '{print $5}' | LC_ALL=C sort -u");
        let open = sockets
            .lines()
            .filter(|address| !address.starts_with("127.0.0.1:"));
        open.map(str::to_owned).collect()
    }
}

fn connect(hosts: [&Host; 2]) {
    let [one, other] = hosts.map(|host| host.machine.child.id());
    hosts[0].run(&format!(
        "ip link add wire netns {one} type veth peer name wire netns {other}"
    ));
    for (host, number) in hosts.into_iter().zip(1..) {
        host.run(&format!(
            "ip address add 2001:db8::{number}/64 dev wire nodad; ip link set wire up"
        ));
        assert_eq!(host.run("ip route; ip -6 route show default"), "");
    }
    hosts[0].run("ip address add 192.0.2.1/24 dev wire");
}

fn exchange(alice: &mut Running, bob: &mut Running, text: &str) {
    alice.type_line(&format!("to bob {text}"));
    bob.await_output(&format!(": to bob {text}"));
    bob.type_line(&format!("to alice {text}"));
    alice.await_output(&format!(": to alice {text}"));
}

fn run_two_hosts() {
    let a = Host::new("a.example");
    let b = Host::new("b.example");
    let new_authority = || Authority::new("public", jiff::Timestamp::now()).unwrap();
    connect([&a, &b]);
    let authority = new_authority();
    for host in [&a, &b] {
        host.issue(&authority);
        host.install();
    }
    let bootstrap = a.await_peers(0);
    b.await_peers(0);
    b.join_through(&bootstrap);
    for host in [&a, &b] {
        host.await_peers(1);
        assert_eq!(
            host.open_ports(),
            ["*:443", "*:5084", "0.0.0.0:5085", "[::]:5085"]
        );
    }

    // Each user sits at the other machine.
    let users = [("alice", &a, &b), ("bob", &b, &a)];
    let [alice_address, bob_address] = users.map(|(name, host, machine)| {
        let code = host.run(&documented("Install")[1]);
        let join = documented("Install")[2]
            .replace("alice", name)
            .replace("chat.example", host.domain)
            .replace("CODE", code.trim());
        machine.run(&format!("{} --output name", join.trim_end()))
    });
    // A chat waits only briefly for the publication of an address.
    for ((name, host, machine), address) in users.into_iter().zip([&bob_address, &alice_address]) {
        let find = format!(
            "tim network find --as {name} --url wss://{}:443/tim {address}",
            host.domain
        );
        await_that("the address is published", || machine.try_run(&find).is_ok());
    }
    let mut alice = b.start(&format!(
        "exec tim chat --as alice --url wss://a.example:443/tim {bob_address}"
    ));
    let mut bob = a.start(&format!(
        "exec tim chat --as bob --url wss://b.example:443/tim {alice_address}"
    ));
    exchange(&mut alice, &mut bob, "at first");

    a.follow("Upgrade");
    exchange(&mut alice, &mut bob, "after the restart");
    a.follow("Back up");
    a.restore();
    assert_eq!(a.await_peers(1), bootstrap);
    exchange(&mut alice, &mut bob, "after the restore");

    let authority = new_authority();
    let find = "tim network find --as alice --url wss://a.example:443/tim";
    a.issue(&authority);
    b.issue(&authority);
    assert!(b.try_run(find).unwrap_err().contains("certificate"));
    a.run("certbot renew /usr/local/bin/tim-certificate");
    await_that("the renewed certificate is served", || b.try_run(find).is_ok());
    exchange(&mut alice, &mut bob, "after the renewal");
}

#[test]
#[ignore = "slow"]
fn documented_commands_run_two_hosts_whose_users_chat() {
    if std::env::var_os(INSIDE).is_some() {
        return run_two_hosts();
    }
    ensure_node_program();
    let name = "public_host::documented_commands_run_two_hosts_whose_users_chat";
    let scratch = tempfile::tempdir().unwrap();
    // As process 1, the shell reaps the services that have ended.
    let output = Command::new("unshare")
        .args(["--mount", "--net", "--pid", "--kill-child", "--mount-proc"])
        .args(["bash", "-c", "\"$@\"; exit", "bash"])
        .arg(std::env::current_exe().unwrap())
        .args(["--exact", name, "--include-ignored", "--nocapture"])
        .env(INSIDE, "1")
        .env("TIM_TEST_PROGRAMS", program().parent().unwrap())
        .env("TMPDIR", scratch.path())
        .output()
        .unwrap();
    let log = String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
    assert!(
        output.status.success() && log.contains(" 1 passed;"),
        "the test failed in its namespaces, which need root:\n{log}"
    );
}
