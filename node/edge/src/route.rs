//! `GET /route`: the data centres that a client should try, in order.

use crate::edge::Edge;
use axum::Json;
use axum::extract::{Query, State};
use axum::http::header;
use axum::response::{IntoResponse, Response};
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::sync::Arc;
use tim_core::id::NodeName;
use tim_core::placement;
use tim_node_runtime::datacenters::DataCenters;

#[derive(Debug, Deserialize)]
pub(crate) struct Parameters {
    /// Only hashed, so the response is independent of whether the account exists.
    #[serde(default)]
    account: String,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Route {
    data_centers: Vec<Candidate>,
}

#[derive(Debug, Serialize)]
struct Candidate {
    name: String,
    url: String,
    reachable: bool,
}

pub(crate) async fn get(State(edge): State<Arc<Edge>>, Query(parameters): Query<Parameters>) -> Response {
    let mut data_centers = edge
        .runtime
        .data_centers
        .as_deref()
        .map(candidates)
        .unwrap_or_default();
    sort(&mut data_centers, &parameters.account);
    (
        [(header::CACHE_CONTROL, "no-store")],
        Json(Route { data_centers }),
    )
        .into_response()
}

fn candidates(data_centers: &DataCenters) -> Vec<Candidate> {
    let peers = data_centers.peers().into_iter();
    let peers = peers.map(|peer| (data_centers.is_reachable(peer.number), peer));
    let members = peers.chain([(data_centers.admits_clients(), data_centers.own())]);
    members
        .filter(|(_, member)| !member.retired && !member.client_url.is_empty())
        .map(|(reachable, member)| Candidate {
            name: member.name,
            url: member.client_url,
            reachable,
        })
        .collect()
}

/// Reachable data centres first, then by rendezvous hash.
fn sort(candidates: &mut [Candidate], account: &str) {
    candidates.sort_by_cached_key(|candidate| {
        let name = NodeName::new(&candidate.name).ok();
        let score = name.map(|name| placement::score(account.as_bytes(), &name));
        Reverse((candidate.reachable, score))
    });
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;
    use tim_config::{DataCenter, DataCenterMember};

    #[test]
    fn retired_members_and_those_without_a_url_are_omitted() {
        let member = |name: &str, number, client_url: &str, retired| DataCenterMember {
            name: name.to_owned(),
            number,
            address: format!("{name}.example:5084"),
            client_url: client_url.to_owned(),
            retired,
        };
        let config = DataCenter {
            name: "east".to_owned(),
            members: vec![
                member("east", 1, "wss://e", false),
                member("west", 2, "wss://w", false),
                member("north", 3, "wss://n", true),
                member("south", 4, "", false),
            ],
            ..DataCenter::default()
        };
        let data_centers = DataCenters::new(&config).unwrap();
        let listed = || -> Vec<_> {
            let candidates = candidates(&data_centers).into_iter();
            candidates
                .map(|it| format!("{} {} {}", it.name, it.url, it.reachable))
                .collect()
        };
        assert_eq!(listed(), ["west wss://w false", "east wss://e false"]);
        data_centers.set_admits_clients(true);
        assert_eq!(listed(), ["west wss://w false", "east wss://e true"]);
    }

    #[test]
    fn accounts_are_spread_and_an_outage_only_moves_its_data_center_last() {
        let order = |account: &str, down: &str| {
            let mut candidates = ["east", "west", "north"].map(|name| Candidate {
                name: name.to_owned(),
                url: String::new(),
                reachable: name != down,
            });
            sort(&mut candidates, account);
            candidates.map(|candidate| candidate.name)
        };
        let mut orders = BTreeSet::new();
        for account in (0..100).map(|number| format!("account{number}")) {
            let mut usual = order(&account, "");
            orders.insert(usual.clone());
            let outage = order(&account, &usual[0]);
            usual.rotate_left(1);
            assert_eq!(outage, usual);
        }
        assert_eq!(orders.len(), 6);
    }
}
