//! Applies the system's limits on open files and memory to the node, and reports them.

use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::Report;
use tim_catalogue::node::{MEMORY_SHORT, OPEN_FILES_LOW, OVERLOADED};
use tim_config::{Limits, NodeConfig};
use tim_node_runtime::Runtime;
use tim_node_runtime::capacity::{Cgroups, DescriptorBudget, MemoryCap, MemoryGate};
use tim_node_runtime::listener::Admission;
use tim_node_runtime::periodic::Periodic;

/// A burst of logins must not use up the headroom between two readings.
const MEMORY_INTERVAL: Duration = Duration::from_millis(100);
/// How often the node looks for a memory limit while it has none.
const UNLIMITED_INTERVAL: Duration = Duration::from_secs(5);

/// The limits that the system sets for the node. The default is none.
#[derive(Debug, Clone, Default)]
pub struct SystemLimits {
    pub open_files: Option<u32>,
    pub cgroups: Option<Cgroups>,
}

impl SystemLimits {
    /// Raises the process's limit of open files, and finds its cgroups.
    pub(crate) fn claim() -> Self {
        Self {
            open_files: tim_environment::open_files::raise_limit(),
            cgroups: Cgroups::of_this_process(),
        }
    }

    /// Lowers the limits in `config` that need more open files than the node has, and logs them.
    pub(crate) fn fit(&self, config: &mut NodeConfig) -> DescriptorBudget {
        // Few development machines allow the default, and none needs it.
        let is_chosen = config.limits.connections_max != Limits::default().connections_max;
        let budget = DescriptorBudget::fit(config, self.open_files.unwrap_or(u32::MAX));
        if let Some(report) = open_files_report(&budget) {
            if is_chosen && budget.client.is_lowered {
                tracing::warn!(code = OPEN_FILES_LOW.code, "{report}");
            } else {
                tracing::info!(code = OPEN_FILES_LOW.code, "{report}");
            }
        }
        budget
    }
}

/// Caps the client connections for as long as memory is short.
pub(crate) async fn watch_memory(runtime: Arc<Runtime>, cgroups: Cgroups, admission: Arc<Admission>) {
    Periodic::new(&runtime.health, "memory", MEMORY_INTERVAL)
        .run_with(MemoryGate::new(&runtime.config), |gate, task| {
            check_memory(cgroups.clone(), &admission, gate, task)
        })
        .await;
}

#[tim_macros::boxed]
async fn check_memory(
    cgroups: Cgroups,
    admission: &Admission,
    gate: &mut MemoryGate,
    task: &mut Periodic<'_>,
) -> Result<(), Report> {
    let was_short = admission.memory_cap().is_some();
    let reading = tokio::task::spawn_blocking(move || {
        if was_short {
            // Otherwise an idle allocator keeps its free pages, and a past peak would keep the cap.
            mimalloc::collect(true);
        }
        cgroups.usage()
    });
    let usage = reading.await.ok().flatten();
    admission.set_memory_cap(gate.observe(usage, admission.taken()));
    task.set_interval(usage.map_or(UNLIMITED_INTERVAL, |_| MEMORY_INTERVAL));
    Ok(())
}

/// Returns what limits the node's clients. These are not health problems: a full node serves its sessions,
/// and must not be restarted, or hold up the update that gives it more room.
pub(crate) fn reports(budget: &DescriptorBudget, admission: &Admission) -> Vec<Report> {
    let refusals = admission.recent_refusal().map(|constraint| {
        Report::new(
            &OVERLOADED,
            format!("refused clients in the last minute: {}", constraint.text()),
        )
    });
    let all = [
        refusals,
        admission.memory_cap().map(memory_report),
        open_files_report(budget),
    ];
    all.into_iter().flatten().collect()
}

fn memory_report(cap: MemoryCap) -> Report {
    let used = cap.usage.used_bytes >> 20;
    let limit = cap.usage.limit_bytes >> 20;
    let connections = cap.connections;
    let observed =
        format!("memory use reached {used} of {limit} MiB, which limits connections to {connections}");
    Report::new(&MEMORY_SHORT, observed)
}

fn open_files_report(budget: &DescriptorBudget) -> Option<Report> {
    let lowered = budget
        .lowered
        .iter()
        .map(|(name, value)| format!("{name} to {value}"));
    let lowered = lowered.collect::<Vec<_>>().join(", ");
    let observed = format!("the limit of {} open files lowers {lowered}", budget.open_files);
    (!lowered.is_empty()).then(|| Report::new(&OPEN_FILES_LOW, observed))
}
