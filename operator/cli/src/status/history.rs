//! How much of each database's history is packed.

use super::{Observation, jobs};
use crate::quantity::count;
use schemars::JsonSchema;
use serde::Serialize;
use std::collections::BTreeMap;

/// The entries of one database at the end of the last packing scan.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct HistoryRow {
    /// Database name.
    pub database: String,
    /// Messages and notices in blocks.
    pub packed: u64,
    /// Those that remain rows.
    pub unpacked: u64,
    /// The effective value of `storage.pack_after_days`. With 0, the entries are not counted.
    pub after_days: u32,
    /// Why nothing more is packed; empty if the job works.
    pub obstacle: String,
}

pub(crate) fn rows(observation: &Observation) -> Vec<HistoryRow> {
    let replies = observation.nodes.iter().filter_map(|node| node.reply.as_ref());
    // Two nodes report a database while its job changes hands.
    let mut rows = BTreeMap::new();
    for database in replies.flat_map(|reply| &reply.databases) {
        let Some(history) = &database.history else {
            continue;
        };
        let row = HistoryRow {
            database: database.name.clone(),
            packed: history.n_packed,
            unpacked: history.n_unpacked,
            after_days: history.after_days,
            obstacle: history.obstacle.clone(),
        };
        rows.insert(&database.name, row);
    }
    rows.into_values().collect()
}

pub(crate) fn lines(rows: &[HistoryRow]) -> Vec<String> {
    let Some(first) = rows.first() else {
        return Vec::new();
    };
    if first.after_days == 0 {
        let heading = "History, not packed (storage.pack_after_days defaults to 0 here):";
        let mut lines = vec![String::new(), heading.to_owned()];
        lines.extend(jobs::entry(&first.obstacle, ""));
        return lines;
    }
    let unit = if first.after_days == 1 { "day" } else { "days" };
    let mut lines = vec![
        String::new(),
        format!(
            "History, packed after {} {unit}, as of the last scan:",
            first.after_days
        ),
    ];
    for row in rows {
        let percent = 100.0 * row.packed as f64 / row.packed.saturating_add(row.unpacked).max(1) as f64;
        let summary = format!(
            "{}: {} entries packed ({} %), {} unpacked",
            row.database,
            count(row.packed),
            percent.floor(),
            count(row.unpacked)
        );
        lines.extend(jobs::entry(&summary, &row.obstacle));
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::status::tests::healthy;
    use tim_proto::control::v1::PackedHistory;

    #[test]
    fn database_is_shown_once_with_its_share_and_obstacle() {
        let mut observed = healthy();
        assert!(lines(&rows(&observed)).is_empty());
        for node in &mut observed.nodes[..2] {
            node.reply.as_mut().unwrap().databases[0].history = Some(PackedHistory {
                n_packed: 599,
                n_unpacked: 1,
                after_days: 30,
                obstacle: "an obstacle".into(),
            });
        }
        let summary = "  d0: 599 entries packed (99 %), 1 unpacked";
        assert_eq!(
            lines(&rows(&observed)),
            [
                "",
                "History, packed after 30 days, as of the last scan:",
                summary,
                "    an obstacle"
            ]
        );
    }

    #[test]
    fn packing_that_is_off_by_default_is_shown_once_without_counts() {
        let rows = ["d0", "d1"].map(|database| HistoryRow {
            database: database.to_owned(),
            packed: 0,
            unpacked: 0,
            after_days: 0,
            obstacle: "an obstacle".to_owned(),
        });
        let heading = "History, not packed (storage.pack_after_days defaults to 0 here):";
        assert_eq!(lines(&rows), ["", heading, "  an obstacle"]);
    }
}
