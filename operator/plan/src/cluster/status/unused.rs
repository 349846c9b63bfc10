//! The condition `DatabasesUsed`, which exists while a database is empty by mistake. It does not degrade the
//! cluster, because a database is also added before a manual split.

use tim_catalogue::{Report, repartition::DATABASE_UNUSED};

use crate::{
    cluster::sqlite,
    condition::ConditionUpdate,
    databases::{Usage, enumerate},
    observed::Observed,
};

pub(super) fn condition(observed: &Observed) -> Option<ConditionUpdate> {
    let spec = &observed.cluster.spec;
    let mode = spec.partitioning.mode;
    let usage = Usage {
        cluster: &observed.cluster,
        nodes: &observed.nodes,
        repartitions: &observed.repartitions,
    };
    let mut used = usage.needed();
    // Balanced mode fills every database but a spare and one with weight 0. No holder means no map yet.
    if mode.is_balanced() || used.is_empty() || !sqlite::being_left(observed).is_empty() {
        return None;
    }
    let targets = observed.repartitions.iter().flat_map(|other| &other.targets);
    used.extend(targets.map(String::as_str));
    let remedy = if mode.is_manual() {
        "to spread the data, set spec.partitioning.mode to Balanced and remove any layout, or run tim split"
    } else {
        used.extend(
            spec.partitioning
                .layout
                .iter()
                .map(|range| range.database.as_str()),
        );
        "give it a range in spec.partitioning.layout"
    };
    let declared = spec.databases.iter().map(|database| database.name.as_str());
    let unused: Vec<&str> = declared.filter(|name| !used.contains(name)).collect();
    if unused.is_empty() {
        return None;
    }
    let observed = format!(
        "databases: no slots are in {}; {remedy}; or remove it from spec.databases",
        enumerate(&unused)
    );
    let report = Report::new(&DATABASE_UNUSED, observed);
    Some(ConditionUpdate::because("DatabasesUsed", "False", &report))
}
