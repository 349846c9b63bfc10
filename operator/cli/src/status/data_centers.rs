//! Replication to the other data centres, combined from all nodes.

use super::Observation;
use crate::quantity::{count, long_duration};
use crate::table::{Align, Table};
use crate::terminal::{Colour, Painted};
use schemars::JsonSchema;
use serde::Serialize;
use std::collections::BTreeMap;
use tim_crds::cluster::DataCenterState;
use tim_plan::control_api::data_center_state;
use tim_proto::control::v1::DataCenterPeer;

/// Replication to one other data centre.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct DataCenterRow {
    /// Name of the member.
    pub name: String,
    /// Replication state.
    pub state: DataCenterState,
    /// Conversations, cursors and accounts with changes that it has not confirmed.
    pub owed: u64,
    /// Age of the oldest such change; null if nothing is owed.
    pub oldest_owed_seconds: Option<u64>,
    /// Its attachments that this data centre lacks; absent if there are none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub files_missing: Option<u64>,
    /// Error code for `tim explain`, if any.
    pub code: Option<String>,
    /// Human-readable description of the error, if any.
    pub reason: Option<String>,
}

/// Returns one row per peer, ordered by number.
pub(super) fn rows(observation: &Observation) -> Vec<DataCenterRow> {
    let replies = observation.nodes.iter().filter_map(|node| node.reply.as_ref());
    let mut by_number = BTreeMap::<u32, Vec<&DataCenterPeer>>::new();
    for peer in replies
        .flat_map(|reply| &reply.data_center)
        .flat_map(|own| &own.peers)
    {
        by_number.entry(peer.number).or_default().push(peer);
    }
    let row = |reports: Vec<&DataCenterPeer>| {
        let worst = reports
            .iter()
            .max_by_key(|peer| (data_center_state(peer), peer.cause.is_some()))?;
        // Each node counts only the databases for which it is the gateway.
        let owed = reports.iter().map(|peer| peer.owed).fold(0, u64::saturating_add);
        let oldest = reports.iter().map(|peer| peer.oldest_owed_seconds).max();
        Some(DataCenterRow {
            name: worst.name.clone(),
            state: data_center_state(worst)?,
            owed,
            oldest_owed_seconds: oldest.filter(|_| owed > 0),
            files_missing: reports
                .iter()
                .map(|peer| peer.files_missing)
                .max()
                .filter(|files| *files > 0),
            code: worst.cause.as_ref().map(|cause| cause.code.clone()),
            reason: worst.cause.as_ref().map(|cause| cause.detail.clone()),
        })
    };
    by_number.into_values().filter_map(row).collect()
}

/// Returns the table and an empty line, or nothing without data centres.
pub(super) fn lines(rows: &[DataCenterRow]) -> Vec<String> {
    if rows.is_empty() {
        return Vec::new();
    }
    let mut headings = vec![
        ("DATA CENTRE", Align::Left),
        ("STATE", Align::Left),
        ("OWED", Align::Left),
        ("OLDEST", Align::Left),
    ];
    if rows
        .iter()
        .any(|row| row.code.is_some() || row.files_missing.is_some())
    {
        headings.push(("NOTE", Align::Left));
    }
    let mut table = Table::new(&headings);
    for row in rows {
        let colour = match row.state {
            DataCenterState::InSync => Colour::Good,
            DataCenterState::Behind | DataCenterState::Joining => Colour::Caution,
            DataCenterState::Unreachable => Colour::Bad,
            DataCenterState::Retired => Colour::Quiet,
        };
        let note: Vec<&str> = row.code.iter().chain(&row.reason).map(String::as_str).collect();
        let note = match row.files_missing {
            Some(files) if note.is_empty() => format!("{} attachments to copy", count(files)),
            _ => note.join(" "),
        };
        table.row([
            row.name.clone(),
            Painted::new(row.state.as_str(), colour).to_string(),
            count(row.owed),
            row.oldest_owed_seconds
                .map_or_else(|| "-".to_owned(), long_duration),
            note,
        ]);
    }
    table.lines().into_iter().chain([String::new()]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::status::tests::{healthy, judge};
    use tim_proto::control::v1::{self as control, DataCenterState as Reported, DataCenterStatus};

    #[test]
    fn backlogs_add_up_the_worst_state_wins_and_the_cluster_stays_healthy() {
        let peer =
            |name: &str, number, (state, owed, oldest_owed_seconds): (Reported, u64, u64)| DataCenterPeer {
                name: name.into(),
                number,
                state: state.into(),
                owed,
                oldest_owed_seconds,
                ..DataCenterPeer::default()
            };
        let mut observed = healthy();
        assert_eq!(lines(&rows(&observed)), [""; 0]);
        let in_sync = (Reported::InSync, 0, 0);
        let east = [(Reported::Behind, 1, 14), (Reported::Unreachable, 1, 3), in_sync];
        for (node, east) in observed.nodes.iter_mut().zip(east) {
            node.reply.as_mut().unwrap().data_center = Some(DataCenterStatus {
                phase: control::DataCenterPhase::Active.into(),
                peers: vec![peer("north", 3, in_sync), peer("east", 1, east)],
                ..DataCenterStatus::default()
            });
        }
        let plain = |line: &String| line.chars().filter(char::is_ascii).collect::<String>();
        assert_eq!(
            lines(&rows(&observed)).iter().map(plain).collect::<Vec<_>>(),
            [
                "DATA CENTRE  STATE        OWED  OLDEST",
                "east         Unreachable  2     14s",
                "north        InSync       0     -",
                "",
            ]
        );
        assert_eq!(judge(&observed).verdict, crate::status::Verdict::Healthy);
    }
}
