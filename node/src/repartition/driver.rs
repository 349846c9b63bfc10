//! Keeps a coordinator running for each repartition while this node leads the control group.

use super::coordinator::Coordination;
use super::measurements::Recorders;
use super::rewind::{Duty, duty, needs_cleanup};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tim_cluster::control::{ControlGroup, ControlStatus};
use tim_core::control::{ControlState, Repartition};
use tim_core::id::Term;
use tim_core::repartition::OperationId;
use tim_node_runtime::databases::Databases;
use tim_node_runtime::health::HealthRegistry;
use tokio::sync::watch;
use tokio::time::sleep;

/// Wait before a stopped coordinator restarts from the group's state.
const BACKOFF: Duration = Duration::from_millis(100);
/// Wait before the work after a rewind is retried.
const REWIND_BACKOFF: Duration = Duration::from_millis(500);

/// The driver's dependencies.
pub(crate) struct Driver {
    pub(crate) control: ControlGroup,
    pub(crate) databases: Arc<Databases>,
    pub(crate) health: Arc<HealthRegistry>,
    pub(crate) recorders: Recorders,
}

/// Coordinates the running repartitions whenever this node is the leader, until the process ends.
pub(crate) async fn drive(driver: Driver) {
    let store = driver.databases.store();
    let mut status = driver.control.status();
    let mut view = driver.control.view();
    let mut rewinds = store.rewinds();
    let mut ledger = store.rewind_ledger();
    let mut coordinators = FuturesUnordered::new();
    let mut coordinated = BTreeSet::new();
    loop {
        let group = Arc::clone(&status.borrow_and_update());
        let seen = Arc::clone(&view.borrow_and_update());
        let is_rewound = rewinds.borrow_and_update().has_changed() | ledger.borrow_and_update().has_changed();
        let epoch = *rewinds.borrow();
        let with_duty = |wanted: Duty| {
            let mut running = seen.state.running();
            running.retain(|held| group.is_leader && duty(store, held) == wanted);
            running
        };
        let ending = with_duty(Duty::Recover);
        let recovers = !ending.is_empty() || group.is_leader && needs_cleanup(store, &seen.state);
        // The map of the fences can replace the group's only while no coordinator changes them.
        if is_rewound || recovers {
            coordinators.clear();
            coordinated.clear();
        }
        if recovers {
            let is_last = ending.len() == seen.state.running().len();
            tokio::select! {
                result = driver.after_rewind(epoch, group.term, &ending, is_last) => if let Err(reason) = result {
                    tracing::debug!(%reason, "the cleanup after a rewind waits");
                },
                _ = rewinds.changed() => {}
                () = until_leadership_lapses(status.clone(), group.term) => {}
            }
            sleep(REWIND_BACKOFF).await;
            continue;
        }
        for held in with_duty(Duty::Coordinate) {
            if coordinated.insert(held.progress.plan.operation.clone()) {
                coordinators.push(driver.coordinate(&seen.state, held, group.term));
            }
        }
        let waits = !with_duty(Duty::Wait).is_empty();
        let changed = tokio::select! {
            Some(operation) = coordinators.next() => {
                coordinated.remove(&operation);
                Ok(())
            }
            () = sleep(BACKOFF), if waits => Ok(()),
            changed = status.changed() => changed,
            changed = view.changed() => changed,
            changed = rewinds.changed() => changed.map(|()| rewinds.mark_changed()),
            changed = ledger.changed() => changed.map(|()| ledger.mark_changed()),
        };
        if changed.is_err() {
            return;
        }
    }
}

async fn until_leadership_lapses(mut status: watch::Receiver<Arc<ControlStatus>>, term: Term) {
    let _ = status
        .wait_for(|group| !group.is_leader || group.term != term)
        .await;
}

impl Driver {
    /// Returns a coordinator's work, which ends with its repartition's ID when it may be restarted.
    fn coordinate(
        &self,
        state: &ControlState,
        held: &Repartition,
        term: Term,
    ) -> impl Future<Output = OperationId> + use<> {
        let coordination = Coordination {
            control: self.control.clone(),
            databases: Arc::clone(&self.databases),
            health: Arc::clone(&self.health),
            recorder: self.recorders.begin(state, held, term),
        };
        let held = held.clone();
        async move {
            coordination.run(term, &held).await;
            sleep(BACKOFF).await;
            held.progress.plan.operation
        }
    }
}
