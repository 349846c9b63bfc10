//! The cluster's state in its network, combined from all nodes.

use super::Observation;
use crate::quantity::{count, long_duration};
use crate::terminal::sanitize;
use schemars::JsonSchema;
use serde::Serialize;
use tim_proto::control::v1::FederationStatus;

/// The cluster's state in its network.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct FederationRow {
    /// The cluster's ID, for the `allow` and `deny` lists of other clusters.
    pub id: String,
    /// The value for `bootstrap[].address` of other clusters; null while the directory's node does not
    /// respond.
    pub bootstrap_address: Option<String>,
    /// Clusters in the directory's routing table; null while the directory's node does not respond.
    pub peers: Option<u64>,
    /// User addresses that the cluster hosts; null while the directory's node does not respond.
    pub hosted: Option<u64>,
    /// Records that the directory has not confirmed yet; null while the directory's node does not respond.
    pub unpublished: Option<u64>,
    /// Conversations and cursors with changes that another cluster has not confirmed.
    pub owed: u64,
    /// Age of the oldest such change; null if nothing is owed.
    pub oldest_owed_seconds: Option<u64>,
    /// Whether a peer could connect to the advertised border; absent until one has tried.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reachable: Option<bool>,
    /// The address of the partner's relay through which other clusters connect.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub relay: Option<String>,
    /// The clusters that are the standby hosts of this one's users.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub partners: Vec<PartnerRow>,
}

/// A partner cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct PartnerRow {
    /// Its cluster ID.
    pub id: String,
    /// `connecting`, `unreachable`, `oneSided`, `noClientUrl`, `full` or `active`.
    pub state: String,
    /// The cause and the remedy; null if there is no problem.
    pub problem: Option<String>,
    /// This cluster's addresses at the partner.
    pub addresses: u64,
    /// The partner's addresses here.
    pub guests: u64,
}

pub(super) fn row(observation: &Observation) -> Option<FederationRow> {
    let replies = observation.nodes.iter().filter_map(|node| node.reply.as_ref());
    let reports: Vec<&FederationStatus> = replies.filter_map(|reply| reply.federation.as_ref()).collect();
    let directory = reports.iter().find(|report| report.serves_directory);
    // Each node counts only the databases that it ships from.
    let owed = reports
        .iter()
        .map(|report| report.owed)
        .fold(0, u64::saturating_add);
    let oldest = reports.iter().map(|report| report.oldest_owed_seconds).max();
    let partners = directory
        .or(reports.first())?
        .partners
        .iter()
        .map(|partner| PartnerRow {
            id: partner.id.clone(),
            state: partner.state.clone(),
            problem: Some(partner.problem.clone()).filter(|problem| !problem.is_empty()),
            addresses: partner.addresses,
            guests: partner.guests,
        });
    Some(FederationRow {
        partners: partners.collect(),
        id: reports.first()?.id.clone(),
        bootstrap_address: directory
            .map(|report| report.bootstrap_address.clone())
            .filter(|address| !address.is_empty()),
        peers: directory.map(|report| report.peers),
        hosted: directory.map(|report| report.hosted),
        unpublished: directory.map(|report| report.unpublished),
        reachable: directory.and_then(|report| report.reachable),
        relay: directory.and_then(|report| report.relay.clone()),
        owed,
        oldest_owed_seconds: oldest.filter(|_| owed > 0),
    })
}

/// Returns the section and an empty line. The addresses are never wrapped, so that they can be copied.
pub(super) fn lines(row: &FederationRow) -> Vec<String> {
    let or_dash = |number: Option<u64>| number.map_or_else(|| "-".to_owned(), count);
    let oldest = row
        .oldest_owed_seconds
        .map(|seconds| format!(" (oldest {})", long_duration(seconds)));
    let counts = format!(
        "Federation: peers {}, hosted {}, unpublished {}, owed {}{}.",
        or_dash(row.peers),
        or_dash(row.hosted),
        or_dash(row.unpublished),
        count(row.owed),
        oldest.unwrap_or_default()
    );
    let bootstrap = row.bootstrap_address.as_deref().unwrap_or("-");
    let mut lines = vec![
        counts,
        format!("  ID         {}", row.id),
        format!("  bootstrap  {bootstrap}"),
    ];
    let answer = |is_reachable| if is_reachable { "yes" } else { "no" };
    lines.extend(row.reachable.map(|is| format!("  reachable  {}", answer(is))));
    lines.extend(
        row.relay
            .iter()
            .map(|relay| format!("  relay      {}", sanitize(relay))),
    );
    for partner in &row.partners {
        let PartnerRow { id, state, .. } = partner;
        let addresses = count(partner.addresses);
        let guests = count(partner.guests);
        lines.push(format!(
            "  partner    {id} {state}, addresses {addresses}, guests {guests}"
        ));
        lines.extend(
            partner
                .problem
                .iter()
                .map(|problem| format!("             {}", sanitize(problem))),
        );
    }
    lines.push(String::new());
    lines
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::status::tests::healthy;

    #[test]
    fn backlogs_add_up_and_directory_counts_are_unknown_without_its_node() {
        let mut observed = healthy();
        assert_eq!(row(&observed), None);
        for (node, (owed, oldest_owed_seconds)) in observed.nodes.iter_mut().zip([(0, 0), (1, 14), (2, 3)]) {
            node.reply.as_mut().unwrap().federation = Some(FederationStatus {
                id: "ID".into(),
                serves_directory: owed == 0,
                peers: if owed == 0 { 2 } else { 0 },
                reachable: (owed == 0).then_some(false),
                relay: (owed == 0).then(|| "beta.example:5090".into()),
                owed,
                oldest_owed_seconds,
                ..FederationStatus::default()
            });
        }
        let counts = |observed: &Observation| lines(&row(observed).unwrap()).remove(0);
        assert_eq!(
            counts(&observed),
            "Federation: peers 2, hosted 0, unpublished 0, owed 3 (oldest 14s)."
        );
        let document = serde_json::to_value(row(&observed)).unwrap();
        assert_eq!(document["reachable"], false);
        assert_eq!(document["relay"], "beta.example:5090");
        observed.nodes[0].reply = None;
        assert_eq!(
            counts(&observed),
            "Federation: peers -, hosted -, unpublished -, owed 3 (oldest 14s)."
        );
    }
}
