//! Runs the repartitions of a history through the control API, and holds them at each [`Stage`].

use super::event::{Database, Route, Stage};
use super::placement::MOVING_FROM;
use super::world::Repartition;
use crate::model::checker::{Checked, Violation, check};
use crate::support::repartition::{Control, await_control_group, until, until_phase};
use crate::support::{TestCluster, Wait, eventually, operator, sqlite, virtual_time};
use serde_json::Value;
use std::path::PathBuf;
use std::time::Duration;
use tim_proto::control::v1::{
    BackupPhase, BackupRequest, RepartitionOperation, RepartitionPhase, StartRepartitionRequest,
    UpdateRepartitionRequest,
};
use tokio::time::sleep;

/// A rollback window outlasts its history.
const WINDOW_SECONDS: u32 = 3_600;
/// The coordinator copies changes every 200 ms.
pub(super) const COPY_DELAY: Duration = Duration::from_millis(300);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Keeps an `incoming` fence from opening. A cutover takes no virtual time, and no setting pauses it.
const HOLD: &str = "CREATE TRIGGER hold BEFORE UPDATE ON tim_fence WHEN OLD.state = 4 AND NEW.state = 1 \
    BEGIN SELECT RAISE(ABORT, 'held by the test'); END";

pub(super) fn file(cluster: &TestCluster, database: Database) -> PathBuf {
    cluster.directory.path().join(format!("data/d{database}.db"))
}

/// Returns the range of the moving zone in a node's status.
fn moving_range(status: &Value) -> Option<&Value> {
    let ranges = status["partitions"]["ranges"].as_array()?;
    ranges
        .iter()
        .rfind(|range| range["from"].as_u64() <= Some(u64::from(MOVING_FROM)))
}

pub(super) struct Mover<'a> {
    cluster: &'a TestCluster,
    control: Control,
    /// The numbers of repartitions and of backups so far.
    started: usize,
    backups: usize,
}

impl<'a> Mover<'a> {
    pub(super) async fn connect(cluster: &'a TestCluster) -> Self {
        Box::pin(await_control_group(cluster)).await;
        Self {
            cluster,
            control: Box::pin(operator::connect(cluster, 0)).await,
            started: 0,
            backups: 0,
        }
    }

    fn id(&self) -> String {
        format!("repartition-{}", self.started)
    }

    /// Splits the moving zone off, or moves it if it is a range already. With a route, the copy is slow and
    /// the cutover manual.
    async fn begin(&mut self, source: Database, route: Option<Route>) -> Checked {
        self.started += 1;
        let status = Box::pin(self.cluster.status(0)).await;
        let (operation, from, at) = if moving_range(&status).unwrap()["from"] == MOVING_FROM {
            (RepartitionOperation::Move, MOVING_FROM, 0)
        } else {
            (RepartitionOperation::Split, 0, MOVING_FROM)
        };
        let has_window = route.is_some_and(|route| route != Route::OneWay);
        let request = StartRepartitionRequest {
            operation_id: self.id(),
            operation: operation.into(),
            from,
            at,
            target_database: format!("d{}", 1 - source),
            write_pause_max_ms: 2_000,
            rows_per_second: route.is_some().into(),
            manual_cutover: route.is_some(),
            rollback_window_seconds: if has_window { WINDOW_SECONDS } else { 0 },
            concurrent_max: 1,
            timed_hold: None,
        };
        let reply = Box::pin(self.control.start_repartition(request)).await.unwrap();
        let cause = reply.into_inner().cause;
        check!(
            cause.is_none(),
            "the range can be moved",
            "{operation:?} is refused: {cause:?}"
        );
        Ok(())
    }

    async fn await_phase(&mut self, phase: RepartitionPhase) {
        let id = self.id();
        Box::pin(until_phase(&mut self.control, &id, phase)).await;
    }

    /// Takes a repartition from its previous stage to its present one, in which `holder` serves the range.
    pub(super) async fn enter(&mut self, repartition: Repartition, holder: Database) -> Checked {
        let Repartition { route, stage, source } = repartition;
        let target = file(self.cluster, 1 - source);
        if stage == Stage::Copying {
            self.begin(source, Some(route)).await?;
            self.await_phase(RepartitionPhase::Copying).await;
        } else if stage == Stage::CuttingOver {
            virtual_time::settle();
            sqlite::query(&target, HOLD);
        }
        let has_window = route != Route::OneWay && !matches!(stage, Stage::Cleaning | Stage::Done);
        let settings = UpdateRepartitionRequest {
            operation_id: self.id(),
            paused: matches!(stage, Stage::Copying | Stage::Cleaning | Stage::RollingBack),
            approved: stage >= Stage::CuttingOver,
            rows_per_second: (stage == Stage::Copying).into(),
            rollback_window_seconds: if has_window { WINDOW_SECONDS } else { 0 },
            rollback: stage == Stage::RollingBack,
            ..UpdateRepartitionRequest::default()
        };
        let reply = Box::pin(self.control.update_repartition(settings)).await.unwrap();
        let cause = reply.into_inner().cause;
        check!(
            cause.is_none(),
            "the range can be moved",
            "the settings for {stage:?} are refused: {cause:?}"
        );
        if stage > Stage::CuttingOver {
            self.release(1 - source);
        }
        self.await_phase(match stage {
            Stage::Idle | Stage::Copying => RepartitionPhase::Copying,
            Stage::Ready => RepartitionPhase::ReadyToCutOver,
            Stage::CuttingOver => RepartitionPhase::CuttingOver,
            Stage::Switched => RepartitionPhase::Switched,
            Stage::Cleaning => RepartitionPhase::Cleaning,
            Stage::RollingBack => RepartitionPhase::RollingBack,
            Stage::Done => RepartitionPhase::Succeeded,
        })
        .await;
        if stage == Stage::CuttingOver {
            let moved = format!("SELECT 1 FROM tim_fence WHERE from_slot = {MOVING_FROM} AND state = 3");
            let source = file(self.cluster, source);
            eventually("the source gives the range up", async || {
                !sqlite::query(&source, &moved).is_empty()
            })
            .await;
        }
        self.await_holder(holder).await;
        // Some phases of the API span several steps.
        sleep(POLL_INTERVAL).await;
        Ok(())
    }

    /// Ends the hold of [`Stage::CuttingOver`], if there is one.
    pub(super) fn release(&self, target: Database) {
        virtual_time::settle();
        sqlite::query(&file(self.cluster, target), "DROP TRIGGER IF EXISTS hold");
    }

    pub(super) async fn relocate(&mut self, source: Database) -> Checked {
        self.begin(source, None).await?;
        self.await_phase(RepartitionPhase::Succeeded).await;
        self.await_holder(1 - source).await;
        Ok(())
    }

    pub(super) async fn await_holder(&self, holder: Database) {
        let name = format!("d{holder}");
        let what = format!("d{holder} serves slot {MOVING_FROM}");
        for node in 0..self.cluster.nodes.len() {
            let serves = |status: &Value| moving_range(status).is_some_and(|range| range["database"] == name);
            Box::pin(self.cluster.until_status(node, &what, serves)).await;
        }
    }

    /// Lets a repartition run to its end. One that has ended refuses that.
    pub(super) async fn proceed(&mut self, repartition: Repartition) {
        self.release(1 - repartition.source);
        let settings = UpdateRepartitionRequest {
            operation_id: self.id(),
            approved: true,
            rollback: repartition.stage == Stage::RollingBack,
            ..Default::default()
        };
        Box::pin(self.control.update_repartition(settings)).await.unwrap();
    }

    /// Returns the database that the first node routes the range to.
    pub(super) async fn holder(&self) -> Database {
        let status = Box::pin(self.cluster.status(0)).await;
        (moving_range(&status).unwrap()["database"] == "d1").into()
    }

    /// After a fault, the repartition has ended, and another one could start.
    pub(super) async fn await_cleanup(&mut self) -> Checked {
        use RepartitionPhase::{Failed, RolledBack, Succeeded};
        // No range begins at this slot, so the request is invalid once it is looked at.
        let probe = StartRepartitionRequest {
            operation_id: "probe".to_owned(),
            from: 1,
            at: 2,
            ..Default::default()
        };
        let mut wait = Wait::start();
        loop {
            let reply = Box::pin(self.control.estimate_repartition(probe.clone()))
                .await
                .unwrap();
            let Some(cause) = reply.into_inner().cause.filter(|cause| cause.code == "TIM-S170") else {
                break;
            };
            check!(
                wait.continues(),
                "the fences agree after a rewind",
                "repartitions are still refused: {cause:?}"
            );
            sleep(POLL_INTERVAL).await;
        }
        if self.started > 0 {
            let id = self.id();
            let ended = until(&mut self.control, &id, |found| {
                matches!(found.phase(), Succeeded | Failed | RolledBack)
            });
            Box::pin(ended).await;
        }
        Ok(())
    }

    pub(super) async fn back_up(&mut self) -> Checked {
        self.backups += 1;
        let request = BackupRequest {
            name: format!("backup-{}", self.backups),
            ..BackupRequest::default()
        };
        let mut wait = Wait::start();
        let mut reply = Box::pin(self.control.start_backup(request.clone()))
            .await
            .unwrap()
            .into_inner();
        loop {
            let phase = reply.backup.as_ref().map(|backup| backup.phase());
            if phase == Some(BackupPhase::Complete) {
                return Ok(());
            }
            let is_running = phase == Some(BackupPhase::Running) && wait.continues();
            check!(is_running, "a backup succeeds after a rewind", "{reply:?}");
            sleep(POLL_INTERVAL).await;
            reply = Box::pin(self.control.backup_status(request.clone()))
                .await
                .unwrap()
                .into_inner();
        }
    }
}
