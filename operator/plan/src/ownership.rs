//! Which objects belong to a cluster. Labels alone prove nothing: `kubectl expose` and other tools copy them.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};
use serde_json::{Value, json};
use tim_crds::{API_VERSION, TimCluster, labels};

use crate::action::SecretKind;

/// Argo CD treats an object that has an application's instance label and no owner as obsolete, and prunes it.
const PRUNE_PROTECTION: [(&str, &str); 2] = [
    ("argocd.argoproj.io/sync-options", "Prune=false,Delete=false"),
    ("argocd.argoproj.io/compare-options", "IgnoreExtraneous"),
];

/// The relation of a cluster to an object whose name it uses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ownership {
    /// The cluster is its controller.
    Owned,
    /// The operator created it for a cluster of this name, but it has no controller, as after a restore.
    Orphaned,
    /// A user created it.
    Unmanaged,
    /// An earlier TimCluster of this name controls it. The garbage collector is about to delete it.
    Superseded,
    /// Another controller manages it.
    Foreign,
}

impl Ownership {
    /// Classifies an object.
    pub fn of(object: &ObjectMeta, cluster: &TimCluster) -> Self {
        let mut owners = object.owner_references.iter().flatten();
        match owners.find(|owner| owner.controller == Some(true)) {
            Some(owner) if Some(&owner.uid) == cluster.metadata.uid.as_ref() => Self::Owned,
            Some(owner) if owner.kind == "TimCluster" => Self::Superseded,
            Some(_) => Self::Foreign,
            None if has_labels_of(object, cluster) => Self::Orphaned,
            None => Self::Unmanaged,
        }
    }

    /// Returns whether the operator may overwrite or delete the object.
    pub fn is_ours(self) -> bool {
        matches!(self, Self::Owned | Self::Orphaned)
    }

    /// Returns whether a Secret with this ownership may serve as the cluster's Secret of that kind.
    pub fn allows_use_as(self, kind: SecretKind) -> bool {
        match self {
            Self::Owned | Self::Orphaned => true,
            Self::Unmanaged | Self::Foreign => kind.is_read_only(),
            Self::Superseded => kind == SecretKind::Administrator,
        }
    }
}

fn has_labels_of(object: &ObjectMeta, cluster: &TimCluster) -> bool {
    let label = |name: &str| Some(object.labels.as_ref()?.get(name)?.as_str());
    label(labels::LABEL_MANAGED_BY) == Some(labels::MANAGER)
        && label(labels::LABEL_NAME) == Some(labels::NAME)
        && label(labels::LABEL_INSTANCE) == cluster.metadata.name.as_deref()
}

/// Returns the reference that makes `cluster` an object's controller.
pub fn controller_reference(cluster: &TimCluster) -> Option<OwnerReference> {
    Some(OwnerReference {
        api_version: API_VERSION.to_owned(),
        kind: "TimCluster".to_owned(),
        name: cluster.metadata.name.clone()?,
        uid: cluster.metadata.uid.clone()?,
        controller: Some(true),
        block_owner_deletion: Some(true),
    })
}

/// Returns the annotations that `object` lacks to be safe from pruning. Values that a user has set are kept.
pub fn missing_prune_protection(object: &ObjectMeta) -> Vec<(&'static str, &'static str)> {
    let has = |name: &str| object.annotations.iter().any(|all| all.contains_key(name));
    PRUNE_PROTECTION
        .into_iter()
        .filter(|(name, _)| !has(name))
        .collect()
}

/// Returns a strategic merge patch that protects `object` from pruning.
pub fn prune_protection_patch(object: &ObjectMeta) -> Value {
    let annotations: Value = missing_prune_protection(object).into_iter().collect();
    json!({"metadata": {"uid": object.uid, "annotations": annotations}})
}

/// Returns a strategic merge patch after which a retained Secret outlives the cluster, or `None` if it does.
/// Version 0.8.0 and earlier made the cluster the owner of its CA and its admin token.
pub fn retention_patch(secret: &ObjectMeta, cluster: &TimCluster) -> Option<Value> {
    let mut patch = prune_protection_patch(secret);
    match Ownership::of(secret, cluster) {
        Ownership::Owned => {
            patch["metadata"]["ownerReferences"] = json!([{"$patch": "delete", "uid": cluster.metadata.uid}]);
            Some(patch)
        }
        Ownership::Orphaned if !missing_prune_protection(secret).is_empty() => Some(patch),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_that_the_operator_would_write_must_be_its_own() {
        for ownership in [Ownership::Unmanaged, Ownership::Foreign, Ownership::Superseded] {
            assert!(!ownership.allows_use_as(SecretKind::Authority), "{ownership:?}");
            assert!(!ownership.allows_use_as(SecretKind::NodeTls), "{ownership:?}");
        }
        assert!(Ownership::Unmanaged.allows_use_as(SecretKind::Storage));
    }

    #[test]
    fn a_retained_secret_of_an_earlier_release_loses_its_owner() {
        let mut cluster = TimCluster::new("chat", Default::default());
        cluster.metadata.uid = Some("u".into());
        let mut secret = ObjectMeta::default();
        assert_eq!(retention_patch(&secret, &cluster), None);
        secret.owner_references = Some(Vec::from_iter(controller_reference(&cluster)));
        let patch = retention_patch(&secret, &cluster).unwrap();
        assert_eq!(
            patch["metadata"]["ownerReferences"],
            json!([{"$patch": "delete", "uid": "u"}])
        );
    }

    #[test]
    fn only_the_clusters_own_objects_without_a_controller_are_orphans() {
        let mut cluster = TimCluster::new("chat", Default::default());
        cluster.metadata.uid = Some("u".into());
        let labels = |instance: &str| json!({labels::LABEL_NAME: "tim", labels::LABEL_INSTANCE: instance, labels::LABEL_MANAGED_BY: "tim-operator"});
        let owner = |kind: &str, uid: &str, controller: bool| json!([{"apiVersion": "v1", "kind": kind, "name": "chat", "uid": uid, "controller": controller}]);
        for (labels, owners, expected) in [
            (json!({}), owner("TimCluster", "u", true), Ownership::Owned),
            (labels("chat"), json!([]), Ownership::Orphaned),
            (labels("chat"), owner("Backup", "b", false), Ownership::Orphaned),
            (labels("other"), json!([]), Ownership::Unmanaged),
            (json!({}), json!([]), Ownership::Unmanaged),
            (
                labels("chat"),
                owner("TimCluster", "old", true),
                Ownership::Superseded,
            ),
            (
                labels("chat"),
                owner("ExternalSecret", "e", true),
                Ownership::Foreign,
            ),
        ] {
            let object =
                serde_json::from_value(json!({"labels": labels, "ownerReferences": owners})).unwrap();
            assert_eq!(Ownership::of(&object, &cluster), expected, "{object:?}");
        }
    }
}
