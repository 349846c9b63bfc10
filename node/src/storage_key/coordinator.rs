//! Drives a rotation while this node leads the control group.
//!
//! All progress is in the databases, and their fences keep it safe. Waiting for the peers only spares them an
//! outage.

use super::{Rotation, states};
use futures::future::join_all;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;
use tim_cluster::control::ControlStatus;
use tim_cluster::links::{CALL_TIMEOUT, Links};
use tim_core::id::DatabaseName;
use tim_node_runtime::Runtime;
use tim_node_runtime::jobs::{self, Job, Kind, Pass, Run, Schedule, Stopped};
use tim_node_runtime::periodic::Periodic;
use tim_store::StoreError;
use tim_store::keys::KeyTag;
use tim_store::rotation::{self, RotationStep};
use tim_telemetry::{attribute, counter, names};
use tokio::sync::watch;
use tracing::Instrument as _;

/// How often the leader checks for a new key.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// About the size of a row. PostgreSQL keeps its old version until a vacuum.
const ROW_BYTES: u64 = 512;

/// The task's dependencies.
pub(crate) struct Coordinator {
    pub(crate) runtime: Arc<Runtime>,
    pub(crate) rotation: Arc<Rotation>,
    pub(crate) links: Links,
    pub(crate) control: watch::Receiver<Arc<ControlStatus>>,
}

/// Brings each database to a generation. Its position commits together with each batch, so the runner stores
/// none.
struct Reencryption {
    coordinator: Coordinator,
    generation: AtomicU32,
    /// The last step in each database.
    activities: Mutex<BTreeMap<DatabaseName, String>>,
}

impl Job for Reencryption {
    fn kind(&self) -> Kind {
        Kind::KeyRotation
    }

    fn may_run(&self, database: &DatabaseName) -> bool {
        let handle = self.coordinator.runtime.databases.store().database(database).ok();
        let completed = handle
            .and_then(|handle| rotation::key_state(&handle))
            .map_or(1, |state| state.completed);
        self.coordinator.control.borrow().is_leader && completed < self.generation.load(Ordering::Relaxed)
    }

    fn pass<'a>(&'a self, run: &'a mut Run<'_>) -> Pass<'a> {
        self.rotate(run)
    }
}

impl Reencryption {
    #[tim_macros::boxed]
    async fn rotate(&self, run: &mut Run<'_>) -> Result<(), Stopped> {
        let name = run.database();
        let mut written = 0;
        loop {
            // The last batch is the estimate of the next.
            run.admit(written).await?;
            let generation = self.generation.load(Ordering::Relaxed);
            let step = self.coordinator.step(&name, generation).await;
            let activity = match &step {
                Ok(RotationStep::Switched) => format!("activating key {generation} in {name}"),
                Ok(RotationStep::Reencrypted { table, .. }) => format!("re-encrypting {table} in {name}"),
                Ok(RotationStep::Paused) => format!("{name} is paused until its repartition ends"),
                Ok(RotationStep::Done) => format!("{name} is complete"),
                Err(error) => format!("retrying after {}: {error}", error.cause().code),
            };
            self.activities.lock().insert(name.clone(), activity);
            match step.map_err(|error| error.report())? {
                RotationStep::Switched => run.pace().await?,
                RotationStep::Reencrypted { rows, .. } => {
                    written = rows * ROW_BYTES;
                    run.pace().await?;
                }
                RotationStep::Paused => return Err(Stopped::COPYING),
                RotationStep::Done => return Ok(()),
            }
        }
    }

    /// Chooses the generation and publishes the activity, until the process ends.
    async fn follow_keys(&self) {
        let step = || async {
            let mut activities = Vec::new();
            if self.coordinator.control.borrow().is_leader {
                let (generation, obstacle) = self.coordinator.target().await;
                self.generation.store(generation, Ordering::Relaxed);
                activities.extend(obstacle);
                activities.extend(self.activities.lock().values().cloned());
            }
            self.activities.lock().retain(|name, _| self.may_run(name));
            self.coordinator.publish(activities.join("; "));
            Ok(())
        };
        Periodic::new(
            &self.coordinator.runtime.health,
            "storage key choice",
            POLL_INTERVAL,
        )
        .run(step)
        .await;
    }
}

impl Coordinator {
    /// Runs until the process ends.
    pub(crate) async fn run(self) {
        let job = Reencryption {
            coordinator: self,
            generation: AtomicU32::new(1),
            activities: Mutex::default(),
        };
        tokio::join!(
            job.follow_keys(),
            jobs::repeat(
                &job.coordinator.runtime,
                &job,
                Schedule::per_database(POLL_INTERVAL)
            )
        );
    }

    fn publish(&self, activity: String) {
        let mut published = self.rotation.activity.lock();
        if *published != activity && !activity.is_empty() {
            tracing::info!("storage key rotation: {activity}");
        }
        *published = activity;
    }

    /// Returns the generation to rotate to, and why that is not the newest one.
    async fn target(&self) -> (u32, Option<String>) {
        let states = states(&self.runtime.databases);
        let required = states
            .iter()
            .filter_map(|(_, state)| Some(state.as_ref()?.required));
        let generation = required.max().unwrap_or(1);
        let newest = self.rotation.newest_key();
        if generation >= newest.generation() {
            return (generation, None);
        }
        match self.obstacle(newest).await {
            None => (newest.generation(), None),
            obstacle => (generation, obstacle),
        }
    }

    async fn step(&self, name: &DatabaseName, generation: u32) -> Result<RotationStep, StoreError> {
        let database = self.runtime.databases.store().database(name)?;
        let span = tracing::debug_span!("tim.storage.key.rotate", database = %name, generation);
        let step = Box::pin(rotation::rotate(&database, generation))
            .instrument(span)
            .await?;
        if let RotationStep::Reencrypted { rows, .. } = step {
            let labels = [attribute(&names::DATABASE_NAME, name.as_str().to_owned())];
            counter(&names::STORAGE_KEY_ROWS).add(rows, &labels);
        }
        Ok(step)
    }

    /// Describes why the key cannot be required yet.
    async fn obstacle(&self, newest: KeyTag) -> Option<String> {
        let members = self.runtime.members.borrow().clone();
        let peers = members.nodes().keys().filter(|name| **name != self.runtime.name);
        let queries = peers.map(|name| async move {
            let query = async { self.links.link(name).await.ok()?.features().await };
            let reply = tokio::time::timeout(CALL_TIMEOUT, query).await.ok().flatten();
            let has_key = reply.is_some_and(|reply| reply.storage_key == newest.0);
            (!has_key).then_some(name.as_str())
        });
        let lacking: Vec<&str> = join_all(queries).await.into_iter().flatten().collect();
        let generation = newest.generation();
        (!lacking.is_empty()).then(|| format!("waiting for key {generation} to reach {}", lacking.join(", ")))
    }
}
