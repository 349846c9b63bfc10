//! `spec.backup`, `spec.restore`, `spec.objectStorage` and `spec.host`, which only the Kubernetes operator
//! supports.

use kube::ResourceExt as _;
use tim_catalogue::configuration;
use tim_crds::TimCluster;
use tim_crds::document::{Origin, Problem, Skipped};

/// Removes those fields, and returns them as skipped. The cluster then has its local listeners and attachment
/// directory, and never writes to the bucket of a production manifest.
///
/// # Errors
/// The cluster has `spec.restore`. Skipping that would start it empty.
pub(crate) fn remove(cluster: &mut TimCluster, origin: &Origin) -> Result<Vec<Skipped>, Problem> {
    if cluster.spec.restore.is_some() {
        let message = "spec.restore works only on Kubernetes. try: remove it, and run tim restore".to_owned();
        return Err(origin.problem(&configuration::INVALID_VALUE, "spec.restore", message));
    }
    let removed = [
        ("spec.host", cluster.spec.host.take().is_some()),
        ("spec.objectStorage", cluster.spec.object_storage.take().is_some()),
        ("spec.backup", cluster.spec.backup.take().is_some()),
    ];
    let mut skipped = Vec::new();
    for (field, was_set) in removed {
        if was_set {
            skipped.push(Skipped {
                kind: format!("{field} of"),
                name: cluster.name_any(),
                line: origin.line_of(field),
            });
        }
    }
    Ok(skipped)
}

#[cfg(test)]
mod tests {
    use crate::documents::Source;

    #[test]
    fn production_manifest_runs_without_its_host_and_bucket() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("chat.yaml");
        let spec = "{host: chat.example.com, objectStorage: {bucket: chat, credentials: Instance}}";
        let header = "apiVersion: timcluster.io/v1alpha1\nkind: TimCluster\nmetadata: {name: chat}";
        std::fs::write(&file, format!("{header}\nspec: {spec}\n")).unwrap();
        let source = Source {
            files: vec![file],
            cluster: None,
            replicas: None,
        };
        let loaded = source.load().unwrap();
        assert_eq!(loaded.skipped.len(), 2);
        let spec = loaded.cluster.spec;
        assert!(spec.host.is_none() && spec.object_storage.is_none());
    }

    #[test]
    fn backups_are_reported_as_skipped_and_a_restore_is_refused() {
        let load = |example: &str| {
            let file = format!("{}/../../examples/{example}.yaml", env!("CARGO_MANIFEST_DIR"));
            let source = Source {
                files: vec![file.into()],
                cluster: None,
                replicas: None,
            };
            source.load()
        };
        let loaded = load("backup").unwrap();
        let kinds: Vec<_> = loaded
            .skipped
            .iter()
            .map(|skipped| skipped.kind.as_str())
            .collect();
        assert_eq!(kinds, ["TimBackup", "spec.backup of"]);
        assert!(loaded.cluster.spec.backup.is_none());
        let refusal = load("restore").unwrap_err().to_string();
        assert!(
            refusal.contains("spec.restore works only on Kubernetes"),
            "{refusal}"
        );
    }
}
