//! What the operator and `tim restore` tell `tim-node restore` about the databases, and what they learn from
//! its refusal.

use tim_catalogue::{Cause, storage::RESTORE_DOES_NOT_FIT};
use tim_crds::{TimClusterSpec, cluster::Database};

use crate::quantity;

/// Returns the variables with the capacities and the spares of an effective spec. They are not flags, because
/// a node of an earlier release would refuse those.
pub fn capacity_variables(spec: &TimClusterSpec) -> Vec<(&'static str, String)> {
    let usable = || {
        spec.databases
            .iter()
            .filter(|database| database.weight != Some(0))
    };
    let capacity = |database: &Database| {
        let bytes = quantity::nanos(database.capacity.as_ref()?)? / 1_000_000_000;
        Some(format!("{}={bytes}", database.name))
    };
    let capacities: Vec<String> = usable().filter_map(capacity).collect();
    let spares = usable().filter(|database| database.spare);
    let spares: Vec<&str> = spares.map(|database| database.name.as_str()).collect();
    let mut variables = vec![
        ("TIM_RESTORE_CAPACITIES", capacities.join(",")),
        ("TIM_RESTORE_SPARES", spares.join(",")),
    ];
    variables.retain(|(_, value)| !value.is_empty());
    variables
}

/// Returns how many more databases a refused restore needs, if more would help.
pub fn further_databases(cause: &Cause, observed: &str) -> Option<u32> {
    let (_, rest) = observed
        .split_once(" needs ")
        .filter(|_| *cause == RESTORE_DOES_NOT_FIT)?;
    rest.split_once(" more ")?.0.parse().ok()
}
