//! The chosen seeds, and the [cases](super::cases) that their histories must contain.

use super::action::Topology;
use super::generator::history_with_cases;
use crate::model::coverage::require;

pub(super) const CLUSTER_SEEDS: &[u64] = &[86];
pub(super) const DATA_CENTER_SEEDS: &[u64] = &[1783];

fn require_cases(topology: Topology, seeds: &[u64], wanted: &str) {
    let wanted = wanted.split_whitespace().map(str::to_owned).collect();
    require(seeds, 0..300, |seed| history_with_cases(topology, seed).1, wanted);
}

#[test]
fn cluster_seeds_cover_every_rule() {
    let wanted = "Tokens:Ok Tokens:Invalid Tokens:Full LoggedIn:Denied \
        Create:Ok Create:repeated Create:Denied Create:Deleted Create:Foreign Create:Misdated Create:expired \
        Put:Owner Put:Writer Put:Guest Put:Denied Put:NotFound Put:Deleted Put:Replayed Put:Misdirected Put:Forged \
        Put:empty Put:oversized Put:entries-max Put:bytes-max Put:repeated Put:event-entries \
        Put:accepted Put:accepted-again Put:InvitationUsed Put:InvitationExpired \
        Fetch:rest Fetch:page-entries Fetch:page-bytes Fetch:truncated Fetch:Denied Fetch:Invalid Fetch:NotFound Fetch:Deleted \
        Trim:some Trim:Denied Trim:Invalid Delete:entries Delete:event-deleted Delete:Denied Delete:Invalid \
        Burst:event-entries Crash:Ok Cutover:Ok Sleep:removed Sleep:deleted Sleep:forgotten";
    require_cases(Topology::Cluster, CLUSTER_SEEDS, wanted);
}

#[test]
fn data_center_seeds_cover_what_is_merged() {
    let wanted = "Put:accepted Put:repeated Put:event-entries Trim:cut Delete:cut Crash:Ok Cutover:Ok Sleep:removed \
        Heal:diverged Heal:removed Heal:deleted Heal:event-entries";
    require_cases(Topology::DataCenters, DATA_CENTER_SEEDS, wanted);
}
