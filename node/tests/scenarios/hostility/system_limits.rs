//! At the system's limits on open files and memory, a node refuses clients and stays healthy.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::support::raw::{self, Raw};
use crate::support::socket::Socket;
use crate::support::{TestCluster, http, replace_file};
use tim_node_runtime::capacity::Cgroups;
use tim_wire::Command;

/// Prepares a node on which one account may have every session.
fn prepare() -> TestCluster {
    let mut cluster = TestCluster::prepare(1, &["d0"]).steady();
    cluster.extra = "[sessions]\nper_account_max = 100\nper_device_class_max = 100\n".to_owned();
    cluster
}

async fn log_in(cluster: &TestCluster, count: usize) -> Vec<Raw> {
    let mut sessions = Vec::new();
    for _ in 0..count {
        sessions.push(cluster.login(0, "alice").await);
    }
    sessions
}

async fn session_limit(cluster: &TestCluster) -> usize {
    let metrics = cluster.metrics(0).await;
    let line = metrics.lines().find(|line| line.starts_with("tim_session_limit"));
    line.unwrap().rsplit(' ').next().unwrap().parse().unwrap()
}

/// Checks that a login is refused, that the metric and the status name the limit, and that the node is
/// healthy.
async fn assert_full(cluster: &TestCluster, limit: &str, code: &str) {
    let mut late = Raw::connect(cluster.port(0)).await;
    late.send_struct(Command::Auth, &raw::auth("alice", "secret"))
        .await;
    let (close_code, why) = late.closed_because().await.unwrap();
    assert!(
        close_code == 1013 && why.starts_with("5104"),
        "{close_code} {why}"
    );
    assert!(why.contains(&limit.replace('_', " ")), "{why}");
    assert!(
        cluster
            .metrics(0)
            .await
            .contains(&format!("tim_limit_name=\"{limit}\""))
    );
    let status = cluster.status(0).await;
    assert_eq!(status["capacity"][0]["code"], "TIM-N113");
    assert_eq!(status["capacity"][1]["code"], code);
    assert_eq!(status["causes"], serde_json::json!([]));
}

async fn until_connections(cluster: &TestCluster, count: usize) {
    cluster
        .until_status(0, "sessions have left", |status| status["connections"] == count)
        .await;
}

/// A process, because only the kernel can show that the budget holds.
#[tokio::test]
async fn node_raises_its_soft_limit_and_stays_healthy_at_the_hard_one() {
    let mut cluster = prepare();
    cluster.spawn_after(0, "ulimit -Sn 64; ulimit -Hn 300");
    cluster.ready(0).await;
    cluster.register(0, "alice").await;
    let limit = session_limit(&cluster).await;
    assert!((65..100).contains(&limit), "{limit}");
    let mut sessions = log_in(&cluster, limit).await;

    let admin_port = cluster.nodes[0].admin_port;
    let mut idle = Vec::new();
    for _ in 0..110 {
        idle.push(Socket::plain(cluster.port(0)).await);
        idle.push(Socket::plain(admin_port).await);
    }
    assert_eq!(http::get(admin_port, "/healthz").await.unwrap().0, 200);
    assert_full(&cluster, "open_files", "TIM-N203").await;
    sessions[0].ping().await;

    sessions.pop();
    until_connections(&cluster, limit - 1).await;
    log_in(&cluster, 1).await;
    let log = cluster.log(0);
    assert!(!log.contains("Too many open files"), "{log}");
}

#[tim_macros::scenario]
async fn node_short_of_memory_refuses_logins_until_sessions_leave_or_usage_falls() {
    let mut cluster = prepare();
    let directory = cluster.directory.path().to_owned();
    let write = |name, mebibytes: u64| replace_file(&directory.join(name), &(mebibytes << 20).to_string());
    replace_file(&directory.join("memory.stat"), "");
    write("memory.max", 100);
    write("memory.current", 50);
    let mount = format!("1 0 0:1 / {} rw - cgroup2 cgroup2 rw", directory.display());
    cluster.nodes[0].system.cgroups = Cgroups::parse("0::/", &mount);
    cluster.run_all().await;
    cluster.register(0, "alice").await;
    let mut sessions = log_in(&cluster, 10).await;

    write("memory.current", 95);
    cluster.until_text(0, "/status", "TIM-N204").await;
    assert_eq!(session_limit(&cluster).await, 9);
    assert_full(&cluster, "memory", "TIM-N204").await;

    sessions.truncate(8);
    until_connections(&cluster, 8).await;
    sessions.extend(log_in(&cluster, 1).await);

    write("memory.current", 50);
    cluster
        .until_status(0, "the cap is lifted", |status| status["capacity"][1].is_null())
        .await;
    log_in(&cluster, 3).await;
}
