//! Takes a SQLite database back in time under running nodes.
//!
//! A [`Snapshot`] blocks the thread while it works, so no virtual time passes.

use super::{TestCluster, Wait, eventually, operator, sqlite, virtual_time};
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::time::Duration;
use tempfile::TempDir;
use tim_proto::control::v1::AcknowledgeRewindRequest;
use tokio::time::sleep;

const COPY: &str = "copy.db";

/// A database as of one moment.
pub struct Snapshot {
    file: PathBuf,
    directory: TempDir,
}

impl Snapshot {
    pub async fn take(file: &Path) -> Self {
        let snapshot = Self {
            file: file.to_owned(),
            directory: TempDir::new().unwrap(),
        };
        virtual_time::settle();
        sqlite::query(file, &format!("VACUUM INTO '{}'", snapshot.copy().display()));
        snapshot
    }

    /// Puts all rows back on what seems to be another server, as a failover to a lagging standby does.
    pub fn fail_over(&self) {
        self.restore("UPDATE main.tim_timeline SET server = 'standby';");
    }

    /// [`Self::fail_over`] without the list of writers. Nothing can be proven, so it is a rewind even if
    /// nothing is lost.
    pub async fn promote(&self) {
        // The databases of released nodes lack the table.
        if !sqlite::query(
            &self.copy(),
            "SELECT 1 FROM sqlite_master WHERE name = 'tim_writer'",
        )
        .is_empty()
        {
            sqlite::query(&self.copy(), "DELETE FROM tim_writer");
        }
        self.fail_over();
    }

    /// Whether the database has stored or deleted a message since the snapshot.
    pub fn has_other_messages(&self) -> bool {
        let count = |file: &Path| sqlite::query(file, "SELECT 1 FROM tim_message").len();
        count(&self.copy()) != count(&self.file)
    }

    /// Puts all rows back on the same server. Nodes notice that only if they have seen a higher mark than the
    /// snapshot's.
    pub async fn restore_silently(&self) {
        self.restore("");
    }

    /// Writes the rows to a new file, which only its high-water mark tells from the database.
    pub fn copy_to(&self, file: &Path) {
        std::fs::copy(self.copy(), file).unwrap();
    }

    /// Writes the rows to a new file that seems to be on another server, as a loaded dump does.
    pub fn load_into(&self, file: &Path) {
        self.copy_to(file);
        sqlite::query(file, "UPDATE tim_timeline SET server = 'standby'");
    }

    /// Whether the database's high-water mark has risen since the snapshot, which it does within seconds of a
    /// write.
    pub fn has_lower_mark(&self) -> bool {
        let mark = |file: &Path| {
            let rows = sqlite::query(file, "SELECT mark FROM tim_timeline");
            rows[0][0].text().parse::<u64>().unwrap()
        };
        mark(&self.copy()) < mark(&self.file)
    }

    fn copy(&self) -> PathBuf {
        self.directory.path().join(COPY)
    }

    /// Replaces the rows of every table and runs `last`, in one transaction.
    fn restore(&self, last: &str) {
        let copy = self.copy();
        let tables = "SELECT name FROM sqlite_master WHERE type = 'table' AND name NOT LIKE 'sqlite%'";
        let mut sql = format!("ATTACH '{}' AS snapshot; BEGIN IMMEDIATE; ", copy.display());
        for row in sqlite::query(&copy, tables) {
            let table = row[0].text();
            sql += &format!(
                "DELETE FROM main.{table}; INSERT INTO main.{table} SELECT * FROM snapshot.{table}; "
            );
        }
        virtual_time::settle();
        sqlite::query(&self.file, &format!("{sql}{last} COMMIT"));
    }
}

impl TestCluster {
    /// Deletes the stopped nodes' withdrawal logs, so that their next rewind brings withdrawn access back.
    /// [`Self::ready`] then accepts that.
    pub fn lose_withdrawal_log(&self) {
        for node in &self.nodes {
            std::fs::remove_dir_all(node.directory.join("state/withdrawals")).unwrap();
        }
        self.approves_restore.store(true, Ordering::Relaxed);
    }

    /// Points a database's DSN at a SQLite file. Running nodes read it within seconds.
    pub fn point_dsn(&self, database: &str, file: &Path) {
        let dsn = format!("sqlite:{}", file.display());
        super::replace_file(&self.directory.path().join("dsn").join(database), &dsn);
    }
}

/// Waits until a database lists this many processes that have not stopped.
pub async fn await_writers(file: &Path, count: usize) {
    let is_listed = async || sqlite::query(file, "SELECT 1 FROM tim_writer WHERE state < 2").len() == count;
    eventually("the writers are listed", is_listed).await;
}

/// Waits until a node has judged a database's new server, and every node has probed it since.
pub async fn await_settled(file: &Path) {
    let is_settled = async || sqlite::query(file, "SELECT server FROM tim_timeline")[0][0].text() == "sqlite";
    eventually("the new server is judged", is_settled).await;
    sleep(Duration::from_millis(2_100)).await;
}

fn running(cluster: &TestCluster) -> Vec<usize> {
    let all = 0..cluster.nodes.len();
    all.filter(|index| cluster.nodes[*index].running.is_some())
        .collect()
}

/// Waits until all running nodes have replaced the rewind epoch `previous`, which is 0 at first, the repair
/// is complete, and the lost accounts are hidden. Returns the new epoch.
pub async fn await_scanned(cluster: &TestCluster, previous: u64) -> u64 {
    let mut wait = Wait::start();
    loop {
        let mut rewinds = Vec::new();
        for index in running(cluster) {
            rewinds.push(Box::pin(cluster.status(index)).await["rewind"].clone());
        }
        let epoch = rewinds[0]["epoch"].as_u64().unwrap_or(previous);
        let is_repaired = |rewind: &Value| {
            rewind["epoch"] == epoch && rewind["repaired"] == true && rewind["lostAccounts"].is_u64()
        };
        if epoch != previous && rewinds.iter().all(is_repaired) {
            return epoch;
        }
        assert!(
            wait.continues(),
            "timed out: the repair of a rewind after epoch {previous}. The nodes report {rewinds:?}"
        );
        sleep(Duration::from_millis(200)).await;
    }
}

/// Acknowledges the latest rewind, and waits until all running nodes know that.
pub async fn acknowledge(cluster: &TestCluster, epoch: u64) {
    let mut control = Box::pin(operator::connect(cluster, running(cluster)[0])).await;
    let reply = control
        .acknowledge_rewind(AcknowledgeRewindRequest { epoch })
        .await;
    assert_eq!(reply.unwrap().into_inner().cause, None);
    for index in running(cluster) {
        let is_known = |status: &Value| status["rewind"]["state"] != "unconfirmed";
        Box::pin(cluster.until_status(index, "the acknowledgement", is_known)).await;
    }
}

/// Waits until a starting node has replayed the withdrawal log, and accepts the log if it is incomplete.
pub async fn accept_incomplete_log(cluster: &TestCluster, index: usize) {
    let is_open = |status: &Value| status["rewind"]["awaitsReplay"] == false;
    let is_decided = |status: &Value| {
        is_open(status)
            || status["ready"] == true && status["rewind"].is_null()
            || status.to_string().contains("TIM-S221")
    };
    cluster
        .until_status(index, "the replay of withdrawals", is_decided)
        .await;
    let status = cluster.status(index).await;
    if status["rewind"]["awaitsReplay"] == true {
        let epoch = status["rewind"]["epoch"].as_u64().unwrap();
        let mut control = Box::pin(operator::connect(cluster, index)).await;
        let reply = control
            .acknowledge_rewind(AcknowledgeRewindRequest { epoch })
            .await;
        assert_eq!(reply.unwrap().into_inner().cause, None);
        cluster.until_status(index, "the accepted replay", is_open).await;
    }
}

/// [`await_scanned`] and [`acknowledge`]. It then waits until no SQLite database has an account to delete.
///
/// Deleting a lost account takes `accounts.deletion.settle_seconds`, whose default exceeds the limit of a
/// [`Wait`].
pub async fn await_repaired(cluster: &TestCluster, previous: u64) -> u64 {
    let epoch = await_scanned(cluster, previous).await;
    acknowledge(cluster, epoch).await;
    let data = cluster.directory.path().join("data");
    let is_done = async || sqlite::sum(&data, "SELECT COUNT(*) FROM tim_account_deletion") == 0;
    eventually("the lost accounts are deleted", is_done).await;
    epoch
}
