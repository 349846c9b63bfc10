//! The list of databases that nodes read while they run.
//!
//! It holds the databases of the spec. A database that leaves the spec is *retained*: it stays in the list
//! until the nodes report that it is unused.

use std::collections::BTreeMap;

use tim_catalogue::{Report, repartition::TARGET_UNREACHABLE, storage::DATABASE_IN_USE};
use tim_crds::TimCluster;

use crate::{
    node_config,
    observed::{Node, NodeReport, RepartitionSummary, ReportedState},
};

/// Name of the configuration file with the list and the layout. It is in the directory of the DSN files.
pub const LIST_FILE: &str = "databases.toml";
/// Ranges or nodes named in one message.
const NAMED_MAX: usize = 3;

/// A node's reason for not using a database.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DatabaseCause {
    /// Name of the database.
    pub database: String,
    /// Error code.
    pub code: String,
    /// The node's description, which names the database.
    pub details: String,
}

/// What is known about the use of a cluster's databases.
#[derive(Debug, Clone, Copy)]
pub struct Usage<'a> {
    /// The cluster, with its last status.
    pub cluster: &'a TimCluster,
    /// Its nodes.
    pub nodes: &'a [Node],
    /// Its unfinished repartitions.
    pub repartitions: &'a [RepartitionSummary],
}

impl Usage<'_> {
    /// Returns the list that follows `previous`.
    pub fn list(&self, previous: &[String]) -> Vec<String> {
        let declared = node_config::databases(self.cluster);
        let status = self.cluster.status.as_ref();
        let has_served = status.is_some_and(|status| status.current_revision.is_some());
        if !has_served && self.newest_map().is_none() {
            return declared;
        }
        // The order is kept, so that reordering the spec does not change the file.
        let mut list = previous.to_vec();
        list.retain(|name| declared.contains(name) || !self.is_map_current() || self.of(name).is_some());
        list.extend(declared.into_iter().filter(|name| !previous.contains(name)));
        list
    }

    /// Explains why a retained database cannot be removed, if it is known to be in use. Balanced mode
    /// refuses nothing: it empties such a database like one with weight 0.
    pub fn refusal(&self, name: &str) -> Option<Report> {
        if self.cluster.spec.partitioning.mode.is_balanced() {
            return None;
        }
        let (reason, remedy) = self.of(name)?;
        // A condition shows only the observation, so that names the remedy too.
        let observed = format!("databases: \"{name}\" stays in use until {reason}");
        Some(Report::new(&DATABASE_IN_USE, observed).with_remedy(remedy))
    }

    /// Returns the databases that hold a range or that a started repartition uses.
    pub fn needed(&self) -> Vec<&str> {
        let started = self.repartitions.iter().filter(|repartition| repartition.started);
        let moving = started.flat_map(|repartition| &repartition.targets);
        let holders = self.ranges().into_iter().map(|(_, database)| database);
        holders.chain(moving.map(String::as_str)).collect()
    }

    /// Returns whether the nodes' current map and the repartitions prove that a database is unused.
    pub(crate) fn is_unused(&self, name: &str) -> bool {
        self.is_map_current() && self.of(name).is_none()
    }

    /// Returns the event that ends the use of a database, and the remedy.
    fn of(&self, name: &str) -> Option<(String, String)> {
        let cluster = self.cluster.metadata.name.as_deref().unwrap_or_default();
        let uses = |databases: &[String]| databases.iter().any(|database| database == name);
        let mut repartitions = self.repartitions.iter();
        let repartition = match repartitions.find(|repartition| uses(&repartition.targets)) {
            Some(repartition) => Some(format!("repartition {}", repartition.name)),
            None => self
                .reports()
                .any(|report| uses(&report.repartition_databases))
                .then(|| "the running repartition".to_owned()),
        };
        if let Some(repartition) = repartition.filter(|_| !self.is_lost_source(name)) {
            return Some((
                format!("{repartition} ends, including its rollback window and cleanup"),
                format!("tim repartition status {cluster}"),
            ));
        }
        let ranges = self.ranges().into_iter();
        let starts: Vec<u32> = ranges
            .filter_map(|(from, database)| (database == name).then_some(from))
            .collect();
        let first = starts.first()?;
        let ranges = if starts.len() == 1 {
            "range at slot"
        } else {
            "ranges at slots"
        };
        Some((
            format!("tim move has moved its {ranges} {}", enumerate(&starts)),
            format!(
                "tim move {cluster} --from {first} --to DATABASE, or add \"{name}\" back to spec.databases"
            ),
        ))
    }

    /// Returns whether only a cleanup uses a database, and it fails for every node. That cleanup would never
    /// end if the database is lost, so the database may leave. In Balanced mode, deleting an entry is the
    /// ordinary way to empty a database, and does not mean that it is lost.
    fn is_lost_source(&self, name: &str) -> bool {
        let is_stuck = |report: &NodeReport| {
            report.cleaned_sources.iter().any(|source| source == name)
                && report.database_causes.iter().any(|cause| cause.database == name)
        };
        let repartitions = self.repartitions.iter();
        let users = repartitions.filter(|repartition| repartition.targets.iter().any(|used| used == name));
        !self.cluster.spec.partitioning.mode.is_balanced()
            && users.count() <= 1
            && self.reports().next().is_some()
            && self.reports().all(is_stuck)
    }

    /// Returns the first slot and the database of each range: from the nodes, or else from the status.
    fn ranges(&self) -> Vec<(u32, &str)> {
        if let Some(report) = self.newest_map() {
            let ranges = report.ranges.iter();
            return ranges
                .map(|range| (range.from, range.database.as_str()))
                .collect();
        }
        let status = self.cluster.status.iter();
        let served = status.filter(|status| status.current_revision.is_some());
        let noted = served.flat_map(|status| &status.partitions);
        noted
            .flat_map(|partitions| &partitions.map)
            .map(|range| (range.from, range.database.as_str()))
            .collect()
    }

    /// Version 0 is what a starting node guesses from its configuration.
    fn newest_map(&self) -> Option<&NodeReport> {
        let known = self
            .reports()
            .filter(|report| report.map_version > 0 && !report.ranges.is_empty());
        known.max_by_key(|report| report.map_recency())
    }

    /// Returns whether a serving node reports the newest map, with no range guessed.
    fn is_map_current(&self) -> bool {
        let Some(newest) = self.newest_map() else {
            return false;
        };
        let mut noted = self.cluster.status.iter().flat_map(|status| &status.partitions);
        let epoch = newest.ranges.iter().map(|range| range.epoch).max().unwrap_or(0);
        noted.all(|noted| noted.epoch.unsigned_abs() <= epoch)
            && newest.ranges.iter().all(|range| range.epoch > 0)
            && self
                .reports()
                .any(|report| report.state == ReportedState::Serving && report.ranges == newest.ranges)
    }

    fn reports(&self) -> impl Iterator<Item = &NodeReport> {
        self.nodes.iter().filter_map(|node| node.report.as_ref())
    }
}

/// Reports the nodes that have not opened `target` yet. A repartition must wait for them.
pub fn unopened<'a>(
    target: &str,
    nodes: impl IntoIterator<Item = (&'a str, &'a NodeReport)>,
) -> Option<Report> {
    let lacks = |report: &NodeReport| !report.open_databases.iter().any(|name| name == target);
    let waiting: BTreeMap<_, _> = nodes.into_iter().filter(|(_, report)| lacks(report)).collect();
    let names: Vec<&str> = waiting.keys().copied().collect();
    let mut causes = waiting.values().flat_map(|report| &report.database_causes);
    let cause = causes.find(|cause| cause.database == target);
    let cause = cause.map_or_else(String::new, |cause| format!(": {} {}", cause.code, cause.details));
    let observed = format!(
        "waiting for {} to open database {target}{cause}",
        enumerate(&names)
    );
    (!names.is_empty()).then(|| Report::new(&TARGET_UNREACHABLE, observed))
}

/// Renders [`LIST_FILE`].
pub fn render_list(cluster: &TimCluster, list: &[String]) -> String {
    let layout = crate::layout::initial(&cluster.spec);
    let file = serde_json::json!({"storage": {"databases": list}, "partitioning": {"layout": layout}});
    toml::to_string(&file).unwrap_or_default()
}

/// Returns the names in a [`LIST_FILE`], or none if it is malformed.
pub fn parse_list(file: &[u8]) -> Vec<String> {
    let config = toml::from_slice::<tim_config::NodeConfig>(file);
    let mut names = config.map(|config| config.storage.databases).unwrap_or_default();
    // They become file names.
    names.retain(|name| !name.is_empty() && !name.contains(['/', '.']));
    names
}

pub(crate) fn enumerate(items: &[impl ToString]) -> String {
    let named: Vec<String> = items.iter().take(NAMED_MAX).map(ToString::to_string).collect();
    match items.len() - named.len() {
        0 => named.join(", "),
        more => format!("{} and {more} more", named.join(", ")),
    }
}
