//! Reads which cluster ID and namespace the existing pods were configured for.

use super::{pods, snapshot::Snapshot};
use k8s_openapi::api::core::v1::{Pod, PodSpec};
use tim_crds::TimCluster;
use tim_plan::adoption::{Adoption, Origin};
use tim_plan::names;
use tim_plan::ownership::Ownership;

pub(super) fn adoption(cluster: &TimCluster, snapshot: &Snapshot) -> Adoption {
    let set = snapshot.stateful_set.as_ref();
    let template = set.and_then(|set| set.spec.as_ref()?.template.spec.as_ref());
    let specs = snapshot.pods.values().filter_map(|pod| pod.spec.as_ref());
    let origins = specs
        .chain(template)
        .filter_map(|spec| origin(cluster, snapshot, spec));
    Adoption {
        workload_is_orphaned: set
            .is_some_and(|set| Ownership::of(&set.metadata, cluster) == Ownership::Orphaned),
        cluster_ids: origins.map(|origin| origin.cluster_id).collect(),
    }
}

/// Returns whether the pod was restored from another namespace, where it still looks for its peers.
pub(super) fn is_of_other_namespace(cluster: &TimCluster, snapshot: &Snapshot, pod: &Pod) -> bool {
    let origin = pod.spec.as_ref().and_then(|spec| origin(cluster, snapshot, spec));
    origin.is_some_and(|origin| origin.is_of_other_namespace)
}

fn origin(cluster: &TimCluster, snapshot: &Snapshot, spec: &PodSpec) -> Option<Origin> {
    let name = cluster.metadata.name.as_deref()?;
    let mut mounted = pods::mounted(spec).into_iter();
    let id = mounted.find(|id| names::is_config_secret(name, &id.name))?;
    let secret = snapshot.objects.get(&id)?;
    if !Ownership::of(&secret.metadata, cluster).is_ours() {
        return None;
    }
    Origin::of(&secret.data, cluster)
}
