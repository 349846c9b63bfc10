//! The states of the cluster on which the handling of accounts depends.

use tim_core::feature::Feature;
use tim_node_runtime::Runtime;

/// Whether changes to accounts are replicated to other data centres.
pub(super) fn replicates(runtime: &Runtime) -> bool {
    let topology = runtime.databases.store().topology();
    topology.is_some_and(|topology| topology.is_active)
}

/// Returns whether sign-ons and links can be stored.
pub(super) fn stores_sign_ons(runtime: &Runtime) -> bool {
    runtime.databases.store().features().enables(Feature::SignOn)
}

/// Returns whether the origins of an address's devices, and a guest's confirmation, can be stored.
pub(super) fn stores_origins(runtime: &Runtime) -> bool {
    runtime
        .databases
        .store()
        .features()
        .enables(Feature::DerivedAccess)
}
