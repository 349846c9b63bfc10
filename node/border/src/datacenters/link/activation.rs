//! Decides how a data centre that has never replicated begins.

use super::waiting;
use tim_catalogue::{Report, node as causes};
use tim_node_runtime::datacenters::{DeploymentId, Link, Member, Topology};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Activation {
    Found,
    Join(DeploymentId),
}

/// `links` has an item for each of the topology's peers. The error describes the obstacle.
pub(super) fn decide(topology: &Topology, links: &[Link], holds_data: bool) -> Result<Activation, Report> {
    let peers = || topology.peers.iter().zip(links);
    let not_empty = |reason: String| {
        let observed = format!(
            "{} holds accounts or conversations, but {reason}",
            topology.own.name
        );
        Report::new(&causes::DATA_CENTER_NOT_EMPTY, observed)
    };
    let deployed = peers().filter_map(|(peer, link)| match link {
        Link::Up(connection) => Some((peer, connection.deployment?, connection.serves_join)),
        Link::Connecting | Link::Down(_) => None,
    });
    match deployed.max_by_key(|(.., serves_join)| *serves_join) {
        Some((peer, ..)) if holds_data => return Err(not_empty(format!("{} already replicates", peer.name))),
        Some((_, deployment, true)) => return Ok(Activation::Join(deployment)),
        Some((peer, ..)) => return Err(waiting(format!("waiting until {} can be copied from", peer.name))),
        None => {}
    }
    // A peer that responds but refuses may hold the deployment's data.
    let refusal = links.iter().find_map(|link| match link {
        Link::Down(report) if *report.cause() != causes::DATA_CENTER_UNREACHABLE => Some(report.clone()),
        _ => None,
    });
    let lower = |peer: &&Member| peer.number < topology.own.number;
    match (topology.peers.iter().find(lower), refusal) {
        (Some(first), _) if holds_data => Err(not_empty(format!("{} has a lower number", first.name))),
        (_, Some(refusal)) => Err(refusal),
        (Some(first), None) => Err(waiting(format!(
            "waiting for {} ({}) or another active data centre",
            first.name, first.address
        ))),
        (None, None) if links.iter().any(|link| matches!(link, Link::Connecting)) => {
            Err(waiting("contacting the other data centres"))
        }
        (None, None) => Ok(Activation::Found),
    }
}

#[cfg(test)]
mod tests {
    use super::super::record::tests::config;
    use super::*;
    use tim_core::id::DataCenterNumber;
    use tim_node_runtime::datacenters::{Connection, Phase};

    fn up(deployment: Option<DeploymentId>, serves_join: bool) -> Link {
        Link::Up(Connection {
            phase: Phase::Active,
            deployment,
            serves_join,
            feature_level: tim_core::feature::FeatureLevel::SUPPORTED,
            clock_offset_ms: 0,
            round_trip: std::time::Duration::ZERO,
            channel: None,
        })
    }

    #[test]
    fn only_the_lowest_number_founds_and_only_an_empty_cluster_joins() {
        let down = |cause| Link::Down(Report::new(cause, ""));
        let id = Some([7; 16]);
        let join = Ok(Activation::Join([7; 16]));
        let members = config(&[("east", 1, false), ("west", 2, false)]).members;
        for (own, link, holds_data, expected) in [
            (1, up(None, false), false, Ok(Activation::Found)),
            (
                1,
                down(&causes::DATA_CENTER_UNREACHABLE),
                true,
                Ok(Activation::Found),
            ),
            (1, Link::Connecting, false, Err("TIM-N158")),
            (1, down(&causes::WRONG_LINK_KEY), false, Err("TIM-N151")),
            (1, up(id, true), false, join),
            (1, up(id, false), false, Err("TIM-N158")),
            (1, up(id, true), true, Err("TIM-N157")),
            (2, up(id, true), false, join),
            (2, up(None, false), false, Err("TIM-N158")),
            (2, down(&causes::DATA_CENTER_UNREACHABLE), false, Err("TIM-N158")),
            (2, up(None, false), true, Err("TIM-N157")),
        ] {
            let topology = Topology::new(DataCenterNumber(own), members.iter().map(Member::from).collect());
            let decided = decide(&topology.unwrap(), std::slice::from_ref(&link), holds_data);
            assert_eq!(
                decided.map_err(|report| report.cause().code),
                expected,
                "{own} {link:?} {holds_data}"
            );
        }
    }
}
