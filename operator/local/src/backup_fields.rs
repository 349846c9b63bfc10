//! `spec.backup` and `spec.restore`, which only the Kubernetes operator supports.

use kube::ResourceExt as _;
use tim_catalogue::configuration;
use tim_crds::TimCluster;
use tim_crds::document::{Origin, Problem, Skipped};

/// Removes `spec.backup`, and returns it as skipped.
///
/// # Errors
/// The cluster has `spec.restore`. Skipping that would start it empty.
pub(crate) fn remove(cluster: &mut TimCluster, origin: &Origin) -> Result<Option<Skipped>, Problem> {
    if cluster.spec.restore.is_some() {
        let message = "spec.restore works only on Kubernetes. try: remove it, and run tim restore".to_owned();
        return Err(origin.problem(&configuration::INVALID_VALUE, "spec.restore", message));
    }
    Ok(cluster.spec.backup.take().map(|_| Skipped {
        kind: "spec.backup of".to_owned(),
        name: cluster.name_any(),
        line: origin.line_of("spec.backup"),
    }))
}

#[cfg(test)]
mod tests {
    use crate::documents::Source;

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
