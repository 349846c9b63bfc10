//! The states of the cluster on which the handling of accounts depends.

use tim_node_runtime::Runtime;

/// Whether changes to accounts are replicated to other data centres.
pub(super) fn replicates(runtime: &Runtime) -> bool {
    let topology = runtime.databases.store().topology();
    topology.is_some_and(|topology| topology.is_active)
}
