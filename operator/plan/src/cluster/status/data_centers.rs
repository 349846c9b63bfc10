//! `status.dataCenters` and the condition `DataCentersInSync`. No other condition depends on them.

use tim_catalogue::{Report, kubernetes::DATA_CENTER_NOT_IN_SYNC};
use tim_crds::{
    Time,
    cluster::{DataCenterMember, DataCenterState, DataCenterStatus},
};

use crate::{
    condition::{ConditionUpdate, whole_seconds},
    observed::Observed,
};

const IN_SYNC: &str = "DataCentersInSync";

/// Returns the peers' states. An entry stays as it was while no node reports on that peer.
pub(super) fn of(observed: &Observed, before: &[DataCenterStatus]) -> Vec<DataCenterStatus> {
    let data_center = observed.cluster.spec.data_center.iter();
    let entry = |peer: &DataCenterMember| {
        let before = before.iter().find(|status| status.name == peer.name);
        match state(observed, peer) {
            Some(state) if before.is_none_or(|before| before.state != state) => Some(DataCenterStatus {
                name: peer.name.clone(),
                state,
                since: Time(whole_seconds(observed.now)),
            }),
            _ => before.cloned(),
        }
    };
    data_center
        .flat_map(|own| own.peers())
        .filter_map(entry)
        .collect()
}

/// Returns the condition, or `None` for a cluster without `spec.dataCenter`.
pub(super) fn in_sync(observed: &Observed) -> Option<ConditionUpdate> {
    let peers = observed.cluster.spec.data_center.as_ref()?.peers();
    let mut lagging = Vec::new();
    let mut unreported = false;
    for peer in peers.filter(|peer| !peer.retired) {
        match state(observed, peer) {
            None => unreported = true,
            Some(DataCenterState::InSync) => {}
            Some(state) => lagging.push(format!("{} is {}", peer.name, state.as_str())),
        }
    }
    Some(if !lagging.is_empty() {
        let report = Report::new(&DATA_CENTER_NOT_IN_SYNC, lagging.join(", "));
        ConditionUpdate::because(IN_SYNC, "False", &report)
    } else if unreported {
        ConditionUpdate::unknown(
            IN_SYNC,
            "NotReported",
            "no node has reported on every data centre",
        )
    } else {
        ConditionUpdate::yes(IN_SYNC, "InSync", "all data centres are in sync")
    })
}

fn state(observed: &Observed, peer: &DataCenterMember) -> Option<DataCenterState> {
    let reports = observed.nodes.iter().filter_map(|node| node.report.as_ref());
    let reported = reports.flat_map(|report| &report.data_centers);
    reported
        .filter(|(name, _)| *name == peer.name)
        .map(|(_, state)| *state)
        .max()
}
