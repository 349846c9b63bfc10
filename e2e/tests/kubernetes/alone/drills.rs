//! The restore drills that cover every pair of their dimensions' values. After a loss, they use only the
//! commands of the guides.

mod entrance;

use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use tempfile::TempDir;
use tim_crds::cluster::{BalanceState, DatabaseState};
use tim_crds::repartition::RepartitionPhase;
use tim_crds::{API_VERSION, SLOT_COUNT, TimCluster, TimRepartition};
use tim_e2e::kubernetes::progress::{NO_TIMEOUT, while_progressing};
use tim_e2e::kubernetes::tim_cluster::{Cluster, is_settled};
use tim_e2e::kubernetes::wait::until_there;
use tim_e2e::kubernetes::{Sandbox, TestCluster, evidence};
use tim_test_support::Proxy;
use tim_test_support::database::Seaweed;
use tim_test_support::drill::{Drill, Lost, People, Shape, Step, Way};

use super::guides::{
    HOST, accept_loss, bucket, create_bucket_secret, create_key, follow, follow_for, recover_keys, tim,
    until_plain_pods,
};
use super::layout::psql;
use super::operator::kill_operator;
use entrance::Entrance;

const NODES: i32 = 2;
const OWN_DATABASES: [&str; 2] = ["d0", "d1"];
const POLL_INTERVAL: Duration = Duration::from_millis(200);
const UNTIL_HEALTHY: &str = "kubectl tim status chat --wait-for healthy --timeout 10m";

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn full_drills_that_lose_one_database() -> anyhow::Result<()> {
    run_all(Lost::Database).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn full_drills_that_lose_all_databases() -> anyhow::Result<()> {
    run_all(Lost::Databases).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn full_drills_that_lose_the_storage_key() -> anyhow::Result<()> {
    run_all(Lost::Secret).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn full_drills_that_lose_the_timcluster() -> anyhow::Result<()> {
    run_all(Lost::TimCluster).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn full_drills_that_lose_the_namespace() -> anyhow::Result<()> {
    run_all(Lost::Namespace).await
}

async fn run_all(lost: Lost) -> anyhow::Result<()> {
    let seaweed = Seaweed::start()?;
    let proxy = Proxy::listen((HOST, 0), seaweed.port())?;
    for drill in Drill::pairwise().into_iter().filter(|drill| drill.lost == lost) {
        let begin = Instant::now();
        let mut site = Site {
            drill,
            proxy: &proxy,
            keys: tempfile::tempdir()?,
            sandbox: Sandbox::create(TestCluster::with_operator().await?, "drill").await?,
            copy: None,
        };
        let outcome = Box::pin(site.run()).await;
        for sandbox in site.copy.iter().chain([&site.sandbox]) {
            if outcome.is_err() {
                eprintln!(
                    "evidence in {}",
                    Box::pin(evidence::keep(sandbox)).await?.display()
                );
            }
            sandbox.delete().await?;
        }
        outcome.with_context(|| format!("{drill:?}"))?;
        eprintln!("figure: {drill:?} in {:.0} s", begin.elapsed().as_secs_f32());
    }
    Ok(())
}

/// A drill's namespaces, and what outlives them.
struct Site<'a> {
    drill: Drill,
    proxy: &'a Proxy,
    /// Holds the recovery key.
    keys: TempDir,
    sandbox: Sandbox,
    copy: Option<Sandbox>,
}

/// A backup, and what it holds.
struct Backup {
    name: String,
    people: People,
    /// The number of a message with an attachment.
    file: i64,
}

impl Site<'_> {
    async fn run(&mut self) -> anyhow::Result<()> {
        let backup = Box::pin(self.before_the_loss()).await?;
        for step in self.drill.steps() {
            let outcome = match step {
                Step::Copy => Box::pin(self.copy(&backup)).await,
                Step::Lose => Box::pin(self.lose()).await,
                Step::RecoverKeys => {
                    Box::pin(recover_keys(&self.sandbox, &self.backups(), self.keys.path())).await
                }
                Step::Refill => Box::pin(self.refill()).await,
                Step::Restore => Box::pin(self.replace(&backup)).await,
                Step::Check => Box::pin(self.check(&self.sandbox, &backup, false)).await,
            };
            outcome.with_context(|| format!("{step:?}"))?;
        }
        // Only the owner of the attachment store can upload.
        Box::pin(Entrance::open(&self.sandbox).await?.send_file())
            .await
            .map(drop)
    }

    fn is_managed(&self) -> bool {
        !matches!(self.drill.shape, Shape::Own | Shape::Moving)
    }

    fn cluster(&self) -> Cluster {
        Cluster::of(&self.sandbox, "chat")
    }

    /// The drills of one test differ in their shapes.
    fn backups(&self) -> Value {
        bucket(self.proxy, &format!("{:?}/backups", self.drill.shape))
    }

    /// Returns the spec that the cluster was created with.
    fn manifest(&self) -> Value {
        let mut spec = json!({
            "replicas": NODES,
            "config": {"inline": {"sessions": {"per_account_max": 10}, "storage": {"pack_after_days": 0}}},
            "backup": {"s3": self.backups()},
            "attachments": {"s3": bucket(self.proxy, &format!("{:?}/files", self.drill.shape))},
            // Kubernetes rechecks a terminating namespace only after half of its pods' longest grace period.
            "drain": {"timeoutSeconds": 10},
            "pod": {"terminationGracePeriodSeconds": 40},
        });
        if self.is_managed() {
            let count = if self.drill.shape == Shape::Grown { 1 } else { 2 };
            spec["managedDatabases"] = json!({"count": count});
        } else {
            let entry = |name: &str| json!({"name": name, "dsnSecretRef": {"name": format!("chat-{name}")}});
            spec["databases"] = json!(OWN_DATABASES.map(entry));
            let layout = json!([{"from": 0, "database": "d0"}, {"from": SLOT_COUNT / 2, "database": "d1"}]);
            spec["partitioning"] = json!({"layout": layout});
        }
        spec
    }

    /// Gives a new namespace what the manifest refers to.
    async fn furnish(&self, sandbox: &Sandbox) -> anyhow::Result<()> {
        create_bucket_secret(sandbox).await?;
        if !self.is_managed() {
            sandbox.apply_file("examples/postgresql.yaml").await?;
            sandbox
                .kubectl(&["rollout", "status", "statefulset/postgresql", NO_TIMEOUT])
                .await?;
        }
        Ok(())
    }

    async fn before_the_loss(&self) -> anyhow::Result<Backup> {
        let sandbox = &self.sandbox;
        self.furnish(sandbox).await?;
        create_key(sandbox, self.keys.path()).await?;
        let cluster = Cluster::apply(sandbox, self.manifest()).await?;
        cluster.until_serving(NODES).await?;
        let entrance = Entrance::open(sandbox).await?;
        let people = Box::pin(People::create(&entrance)).await?;
        let file = Box::pin(entrance.send_file()).await?;
        match self.drill.shape {
            Shape::Grown => Box::pin(grow(&cluster)).await?,
            Shape::Packed => Box::pin(pack(sandbox, &cluster)).await?,
            Shape::Own | Shape::Managed | Shape::Moving => {}
        }
        tim(sandbox, &["backup", "chat", NO_TIMEOUT]).await?;
        let listed = follow(sandbox, "kubectl tim backup list chat").await?;
        let whole = listed.lines().find(|line| line.contains(" whole "));
        let name = whole.and_then(|line| line.split_whitespace().next());
        let name = name
            .with_context(|| format!("no whole backup in:\n{listed}"))?
            .to_owned();
        let entrance = Entrance::open(sandbox).await?;
        Box::pin(people.withdraw(&entrance, &[self.drill.change])).await?;
        if self.drill.shape == Shape::Moving {
            Box::pin(begin_move(sandbox)).await?;
        }
        Ok(Backup { name, people, file })
    }

    async fn copy(&mut self, backup: &Backup) -> anyhow::Result<()> {
        let copy = Sandbox::create(self.sandbox.surroundings.clone(), "drill-copy").await?;
        self.copy = Some(copy.clone());
        self.furnish(&copy).await?;
        Box::pin(recover_keys(&copy, &self.backups(), self.keys.path())).await?;
        let mut spec = self.manifest();
        spec.as_object_mut().context("no spec")?.remove("backup");
        Box::pin(self.restore(&copy, spec, backup)).await?;
        Box::pin(self.check(&copy, backup, true)).await?;
        let entrance = Entrance::open(&copy).await?;
        Box::pin(backup.people.ruin(&entrance, &[self.drill.change])).await?;
        Box::pin(entrance.revoke_file(backup.file)).await
    }

    async fn lose(&mut self) -> anyhow::Result<()> {
        match self.drill.lost {
            Lost::Database => Box::pin(self.lose_databases(1)).await,
            Lost::Databases => Box::pin(self.lose_databases(2)).await,
            Lost::Secret => {
                self.sandbox
                    .kubectl(&["delete", "secret", "chat-storage"])
                    .await?;
                let is_reported = |object: &TimCluster| json!(object.status).to_string().contains("TIM-K108");
                until_there(&self.cluster().api, "chat", "TIM-K108", is_reported)
                    .await
                    .map(drop)
            }
            Lost::TimCluster => self
                .sandbox
                .kubectl(&["delete", "timcluster", "chat"])
                .await
                .map(drop),
            Lost::Namespace => {
                self.sandbox.delete_and_wait().await?;
                self.sandbox = Sandbox::create(self.sandbox.surroundings.clone(), "drill").await?;
                self.furnish(&self.sandbox).await
            }
        }
    }

    /// Returns the databases that hold slots.
    async fn holders(&self) -> anyhow::Result<Vec<String>> {
        let status = self.cluster().get().await?.status;
        let map = status.and_then(|status| status.partitions).context("no map")?.map;
        let mut names = Vec::from_iter(map.into_iter().map(|range| range.database));
        names.sort();
        names.dedup();
        Ok(names)
    }

    /// Loses the first databases, and waits until the status says so.
    async fn lose_databases(&self, count: usize) -> anyhow::Result<()> {
        let sandbox = &self.sandbox;
        let mut code = "TIM-S173";
        for name in self.holders().await?.iter().take(count) {
            if !self.is_managed() {
                empty_own_database(sandbox, name).await?;
            } else if self.drill.shape == Shape::Grown {
                // Its object goes too, which `tim refill` must have created again.
                code = "TIM-K170";
                let selector = format!("--selector=timcluster.io/database={name}");
                // The operator would create the StatefulSet again around a claim that is not being deleted.
                sandbox
                    .kubectl(&["delete", "pvc,statefulset,service,secret", &selector])
                    .await?;
            } else {
                let command = "kubectl delete pvc,pod --selector timcluster.io/cluster-id=default.chat,timcluster.io/database=db-2";
                follow_for(sandbox, command, name).await?;
            }
        }
        self.cluster()
            .until_condition("Stalled", "True", code)
            .await
            .map(drop)
    }

    async fn refill(&self) -> anyhow::Result<()> {
        let sandbox = &self.sandbox;
        let holders = self.holders().await?;
        let name = holders.first().context("no database")?;
        let command = "kubectl tim refill chat db-2";
        if self.drill.way == Way::Killed {
            self.stall_downloads();
            // The command fails, unless it reaches a restarted node.
            let refilling = Box::pin(follow_for(sandbox, command, name));
            let (_, killed) = tokio::join!(refilling, Box::pin(self.kill_when_stalled(sandbox)));
            killed?;
        }
        Box::pin(self.until_refilled(command, name)).await?;
        follow(sandbox, "kubectl tim acknowledge chat").await?;
        delete_move(sandbox).await
    }

    /// The guide says to run the command again if its node has restarted.
    async fn until_refilled(&self, command: &str, name: &str) -> anyhow::Result<()> {
        let mut last = None;
        let repeating = async {
            while let Err(error) = follow_for(&self.sandbox, command, name).await {
                if self.drill.way != Way::Killed {
                    return Err(error);
                }
                last = Some(error);
                tokio::time::sleep(POLL_INTERVAL).await;
            }
            Ok(())
        };
        let outcome = while_progressing(repeating).await;
        outcome.with_context(|| format!("{last:?}"))?
    }

    /// Stalls whatever reads the backup.
    fn stall_downloads(&self) {
        let prefix = format!("GET /{}/{:?}/backups/chat-", Seaweed::BUCKET, self.drill.shape);
        self.proxy.block(Some(&prefix));
    }

    /// Kills the operator and the nodes' pods.
    async fn kill_when_stalled(&self, sandbox: &Sandbox) -> anyhow::Result<()> {
        let stalled = async {
            while !self.proxy.has_blocked() {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        while_progressing(stalled)
            .await
            .context("waited for a download")?;
        kill_operator(&sandbox.surroundings.client).await?;
        sandbox
            .kubectl(&["delete", "pod", "chat-0", "chat-1", "--now", "--ignore-not-found"])
            .await?;
        self.proxy.block(None);
        Ok(())
    }

    /// Follows the steps 2 to 5 of `restore.md`.
    async fn replace(&self, backup: &Backup) -> anyhow::Result<()> {
        let sandbox = &self.sandbox;
        let cluster = self.cluster();
        let mut token = None;
        if cluster.api.get_opt("chat").await?.is_some() {
            token = Some(Entrance::open(sandbox).await?.token().to_owned());
            follow(sandbox, "kubectl delete timcluster chat --cascade=foreground").await?;
        }
        delete_move(sandbox).await?;
        if !self.is_managed() {
            cluster.until_pods("no pods", |pods| pods.is_empty()).await?;
            for name in OWN_DATABASES {
                empty_own_database(sandbox, name).await?;
            }
        }
        Box::pin(self.restore(sandbox, self.manifest(), backup)).await?;
        follow(sandbox, "kubectl tim takeover chat").await?;
        let entrance = Entrance::open(sandbox).await?;
        ensure!(
            token.is_none_or(|token| token == entrance.token()),
            "the admin token has changed"
        );

        Cluster::apply(sandbox, self.manifest()).await?;
        let status = cluster.until_serving(NODES).await?.status.context("no status")?;
        for entry in status
            .databases
            .iter()
            .filter(|entry| entry.state == DatabaseState::Replaced)
        {
            let selector = format!(
                "--selector=timcluster.io/cluster-id={}.chat,timcluster.io/database={}",
                sandbox.namespace, entry.name
            );
            sandbox
                .kubectl(&["delete", "statefulset,service,secret,pvc", &selector])
                .await?;
        }
        Ok(())
    }

    async fn restore(&self, sandbox: &Sandbox, mut spec: Value, backup: &Backup) -> anyhow::Result<()> {
        spec["restore"] = json!({"backupName": backup.name, "s3": self.backups()});
        if self.drill.way == Way::Killed {
            self.stall_downloads();
        }
        let cluster = Cluster::apply(sandbox, spec).await?;
        if self.drill.way == Way::Killed {
            Box::pin(self.kill_when_stalled(sandbox)).await?;
        }
        follow(
            sandbox,
            "kubectl wait timcluster/chat --for=condition=Restored --timeout=1h",
        )
        .await?;
        accept_loss(sandbox).await?;
        until_plain_pods(&cluster).await?;
        let status = cluster.until_serving(NODES).await?.status.context("no status")?;
        ensure!(status.restored_from.as_ref() == Some(&backup.name), "{status:?}");
        Ok(())
    }

    async fn check(&self, sandbox: &Sandbox, backup: &Backup, is_copy: bool) -> anyhow::Result<()> {
        let cluster = Cluster::of(sandbox, "chat");
        // A copy cannot upload, and its original's move may still wait for the cutover.
        if !is_copy && sandbox.api::<TimRepartition>().get_opt("split").await?.is_none() {
            follow(sandbox, UNTIL_HEALTHY).await?;
        }
        let is_whole = |object: &TimCluster| {
            let mut entries = object.status.iter().flat_map(|status| &status.databases);
            is_settled(object, NODES) && entries.all(|entry| entry.state == DatabaseState::Serving)
        };
        until_there(&cluster.api, "chat", "only serving databases", is_whole).await?;
        cluster.until_condition("DataIntact", "True", "").await?;
        let is_true = |shown: &str| shown.contains("TIM-N285") == is_copy;
        Box::pin(until_shown(sandbox, "the advice about a copy", is_true)).await?;
        let entrance = Entrance::open(sandbox).await?;
        Box::pin(backup.people.check(&entrance, &[self.drill.change])).await?;
        Box::pin(entrance.check_file(backup.file)).await
    }
}

/// Waits until the JSON of `tim status` satisfies a predicate.
async fn until_shown(sandbox: &Sandbox, what: &str, is_wanted: impl Fn(&str) -> bool) -> anyhow::Result<()> {
    let polling = async {
        while !is_wanted(&sandbox.tim(&["status", "chat", "--output=json"]).await?.stdout) {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        anyhow::Ok(())
    };
    while_progressing(polling)
        .await
        .with_context(|| format!("waited for {what}"))?
}

async fn empty_own_database(sandbox: &Sandbox, name: &str) -> anyhow::Result<()> {
    psql(sandbox, &format!("DROP DATABASE {name} WITH (FORCE)")).await?;
    psql(sandbox, &format!("CREATE DATABASE {name}")).await.map(drop)
}

async fn grow(cluster: &Cluster) -> anyhow::Result<()> {
    cluster.patch(json!({"managedDatabases": {"count": 2}})).await?;
    let has_grown = |object: &TimCluster| {
        object.status.iter().any(|status| {
            let states = status.databases.iter().map(|entry| entry.state);
            let is_balanced = status
                .balance
                .iter()
                .any(|balance| balance.state == BalanceState::Balanced);
            is_balanced && states.eq([DatabaseState::Serving; 2])
        })
    };
    until_there(&cluster.api, "chat", "two databases", has_grown)
        .await
        .map(drop)
}

async fn pack(sandbox: &Sandbox, cluster: &Cluster) -> anyhow::Result<()> {
    cluster
        .patch(json!({"config": {"inline": {"storage": {"pack_after_days": 30}}}}))
        .await?;
    cluster.until_serving(NODES).await?;
    let is_packed = |shown: &str| {
        let shown: Value = serde_json::from_str(shown).unwrap_or_default();
        let mut rows = shown["packedHistory"].as_array().into_iter().flatten();
        rows.any(|row| row["packed"].as_u64() > Some(0))
    };
    until_shown(sandbox, "the packing", is_packed).await
}

/// Copies half of the range of d0 to d1, and holds the cutover.
async fn begin_move(sandbox: &Sandbox) -> anyhow::Result<()> {
    let spec = json!({
        "clusterRef": {"name": "chat"},
        "operation": {"split": {"from": 0, "at": [SLOT_COUNT / 4], "targets": [{"database": "d1"}]}},
        "cutover": {"policy": "Manual"},
    });
    let split = json!({"apiVersion": API_VERSION, "kind": "TimRepartition", "metadata": {"name": "split"}, "spec": spec});
    sandbox.apply(&split.to_string()).await?;
    let is_copied = |object: &TimRepartition| {
        object
            .status
            .iter()
            .any(|status| status.phase == RepartitionPhase::ReadyToCutOver)
    };
    until_there(&sandbox.api::<TimRepartition>(), "split", "the copy", is_copied)
        .await
        .map(drop)
}

async fn delete_move(sandbox: &Sandbox) -> anyhow::Result<()> {
    sandbox
        .kubectl(&["delete", "timrepartition", "split", "--ignore-not-found"])
        .await
        .map(drop)
}
