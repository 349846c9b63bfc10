//! Drives a rotation while this node leads the control group.
//!
//! All progress is in the databases, and their fences keep it safe. Waiting for the peers only spares them an outage.

use super::{Rotation, states};
use futures::future::join_all;
use std::sync::Arc;
use std::time::Duration;
use tim_cluster::control::ControlStatus;
use tim_cluster::links::{CALL_TIMEOUT, Links};
use tim_core::feature::Feature;
use tim_core::id::DatabaseName;
use tim_node_runtime::Runtime;
use tim_store::StoreError;
use tim_store::keys::KeyTag;
use tim_store::rotation::RotationStep;
use tim_telemetry::{attribute, counter, names};
use tokio::sync::watch;
use tokio::time::Instant;
use tracing::Instrument as _;

/// Wait while there is nothing to do, and the longest pause between batches.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The pause after a batch, as a multiple of its duration.
const PAUSE_FACTOR: u32 = 7;

/// The task's dependencies.
pub(crate) struct Coordinator {
    pub(crate) runtime: Arc<Runtime>,
    pub(crate) rotation: Arc<Rotation>,
    pub(crate) links: Links,
    pub(crate) control: watch::Receiver<Arc<ControlStatus>>,
}

impl Coordinator {
    /// Runs until the process ends.
    pub(crate) async fn run(self) {
        loop {
            let is_leader = self.control.borrow().is_leader;
            let (activity, pause) = if is_leader {
                self.round().await
            } else {
                (String::new(), POLL_INTERVAL)
            };
            self.publish(activity);
            tokio::time::sleep(pause).await;
        }
    }

    fn publish(&self, activity: String) {
        let mut published = self.rotation.activity.lock();
        if *published != activity && !activity.is_empty() {
            tracing::info!("storage key rotation: {activity}");
        }
        *published = activity;
    }

    /// Takes one step in each database that needs one. Returns the activity, and the pause until the next round.
    async fn round(&self) -> (String, Duration) {
        let mut states = states(&self.runtime.databases);
        let required = states
            .iter()
            .filter_map(|(_, state)| Some(state.as_ref()?.required));
        let mut generation = required.max().unwrap_or(1);
        let newest = self.rotation.newest_key();
        let mut activities = Vec::new();
        if generation < newest.generation() {
            match self.obstacle(newest).await {
                Some(obstacle) => activities.push(obstacle),
                None => generation = newest.generation(),
            }
        }
        states.retain(|(_, state)| state.map_or(1, |state| state.completed) < generation);
        let started = Instant::now();
        let steps = join_all(states.iter().map(|(name, _)| self.step(name, generation))).await;
        let mut pause = POLL_INTERVAL;
        for ((name, _), step) in states.iter().zip(steps) {
            if let Ok(RotationStep::Switched | RotationStep::Reencrypted { .. }) = step {
                pause = pause.min(started.elapsed() * PAUSE_FACTOR);
            }
            activities.push(match step {
                Ok(RotationStep::Switched) => format!("activating key {generation} in {name}"),
                Ok(RotationStep::Reencrypted { table, .. }) => format!("re-encrypting {table} in {name}"),
                Ok(RotationStep::Paused) => format!("{name} is paused until its repartition ends"),
                Ok(RotationStep::Done) => format!("{name} is complete"),
                Err(error) => format!("retrying after {}: {error}", error.cause().code),
            });
        }
        (activities.join("; "), pause)
    }

    async fn step(&self, name: &DatabaseName, generation: u32) -> Result<RotationStep, StoreError> {
        let database = self.runtime.databases.store().database(name)?;
        let span = tracing::debug_span!("tim.storage.key.rotate", database = %name, generation);
        let step = Box::pin(database.rotate(generation)).instrument(span).await?;
        if let RotationStep::Reencrypted { rows, .. } = step {
            let labels = [attribute(&names::DATABASE_NAME, name.as_str().to_owned())];
            counter(&names::STORAGE_KEY_ROWS).add(rows, &labels);
        }
        Ok(step)
    }

    /// Describes why the key cannot be required yet.
    async fn obstacle(&self, newest: KeyTag) -> Option<String> {
        if !self
            .runtime
            .databases
            .store()
            .features()
            .enables(Feature::Privacy)
        {
            return Some(format!("waiting for feature level {}", Feature::Privacy.level()));
        }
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
