//! Class K, from 188: restores into a new TimCluster.

use crate::cause::causes;

causes! {
    EARLIER_NODES_RUN = "TIM-K188" {
        name: "restore_waits_for_earlier_nodes",
        reason: "EarlierNodesRun",
        what: "A restore waits for the nodes of an earlier TimCluster of the same name.",
        why: "They are still stopping, or that TimCluster was deleted with --cascade=orphan.",
        meaning: "Nothing is changed until they are gone, because they would open the new databases.",
        remedy: "wait until the pods have stopped; delete their StatefulSet if it still exists, and a pod on a lost machine with --force",
        severity: Retried,
    }
}
