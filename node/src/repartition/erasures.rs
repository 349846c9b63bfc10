//! A held cleanup keeps rows that no erasure reaches, so it continues as soon as an account is being deleted.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tim_catalogue::Report;
use tim_cluster::control::ControlGroup;
use tim_core::repartition::{Hold, OperationId, Phase, Settings};
use tim_node_runtime::clock;
use tim_node_runtime::databases::Databases;
use tim_node_runtime::health::HealthRegistry;
use tim_node_runtime::periodic::Periodic;

const INTERVAL: Duration = Duration::from_secs(15);

/// Whether an account deletion waits for one repartition's cleanup.
#[derive(Default)]
pub(super) struct WaitingErasures {
    is_found: AtomicBool,
}

impl WaitingErasures {
    /// Returns the settings without the hold of a cleanup that an erasure waits for.
    pub(super) fn apply(&self, mut settings: Settings) -> Settings {
        if self.is_found.load(Ordering::Relaxed) && settings.hold == Hold::Copy {
            settings.hold = Hold::Cutover;
        }
        settings
    }

    /// Never returns.
    #[tim_macros::boxed]
    pub(super) async fn watch(
        &self,
        health: &HealthRegistry,
        control: &ControlGroup,
        databases: &Databases,
        operation: &OperationId,
    ) {
        let is_held_cleanup = || {
            let view = control.view();
            let view = view.borrow();
            let held = view.state.repartitions.get(operation);
            held.is_some_and(|held| held.progress.phase == Phase::Cleaning && held.is_held(clock::wall_ms()))
        };
        Periodic::new(health, "held cleanup", INTERVAL)
            .when(|| !self.is_found.load(Ordering::Relaxed) && is_held_cleanup())
            .run(|| self.search(databases))
            .await;
    }

    async fn search(&self, databases: &Databases) -> Result<(), Report> {
        let map = databases.map();
        for name in databases.migrated() {
            let serves = map.ranges_of(&name).next().is_some();
            if serves && !databases.readable_deletions(&name).await?.is_empty() {
                self.is_found.store(true, Ordering::Relaxed);
                break;
            }
        }
        Ok(())
    }
}
