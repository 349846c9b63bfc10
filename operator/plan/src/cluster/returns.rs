//! Backs off from a pod that keeps returning with its old revision, whatever the cause.

use std::collections::BTreeMap;

use jiff::SignedDuration;
use serde::{Deserialize, Serialize};
use tim_catalogue::{Report, kubernetes_rollout::POD_UNCHANGED};

use crate::{
    intent::Intent,
    names,
    observed::{Node, Observed},
};

/// Unchanged returns in a row from which deletions back off. TIM-K163 quotes it, and the delays.
const RETURNS_UNTIL_STALLED: u32 = 3;
/// The delay begins at one minute, and doubles this often.
const DOUBLINGS_MAX: u32 = 4;

/// The outdated pods during the update to one revision.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Returns {
    revision: String,
    /// By ordinal.
    pods: BTreeMap<u32, Pod>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Pod {
    uid: String,
    /// Whether the operator has meant to update it. Otherwise its successor is outdated on purpose.
    was_due: bool,
    returns: u32,
}

impl Returns {
    /// Counts the pods that have returned since the last observation.
    pub(crate) fn follow(&mut self, observed: &Observed, falls_back: bool) {
        let intent = Intent::of(observed);
        self.pods
            .retain(|ordinal, _| self.revision == intent.revision && *ordinal < intent.replicas);
        self.revision.clone_from(&intent.revision);
        for node in &observed.nodes {
            if node.revision == intent.revision || node.ordinal >= intent.replicas {
                self.pods.remove(&node.ordinal);
                continue;
            }
            let pod = self.pods.entry(node.ordinal).or_default();
            if pod.uid != node.uid {
                *pod = Pod {
                    uid: node.uid.clone(),
                    was_due: false,
                    returns: if pod.was_due {
                        pod.returns.saturating_add(1)
                    } else {
                        0
                    },
                };
            }
            pod.was_due |= !falls_back && !intent.paused;
        }
    }
}

/// Returns the ordinals that back off, each with its returns beyond the limit.
fn stalled(observed: &Observed) -> impl Iterator<Item = (u32, u32)> {
    let pods = observed
        .kubernetes
        .fallback
        .iter()
        .flat_map(|fallback| &fallback.returns.pods);
    pods.filter_map(|(ordinal, pod)| Some((*ordinal, pod.returns.checked_sub(RETURNS_UNTIL_STALLED)?)))
}

/// Returns whether it is too early to replace the node again.
pub(super) fn backs_off(observed: &Observed, node: &Node) -> bool {
    let age = observed.now.duration_since(node.created);
    stalled(observed).any(|(ordinal, excess)| {
        ordinal == node.ordinal && age < SignedDuration::from_mins(1 << excess.min(DOUBLINGS_MAX))
    })
}

pub(super) fn problem(observed: &Observed, intent: &Intent) -> Option<Report> {
    let name = names::node(&intent.name, stalled(observed).next()?.0);
    Some(Report::new(
        &POD_UNCHANGED,
        format!("{name} keeps returning without revision {}", intent.revision),
    ))
}
