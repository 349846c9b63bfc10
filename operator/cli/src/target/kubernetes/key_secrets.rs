//! The Secrets with the keys that a restore needs. Their TimCluster need not exist.

use super::KubernetesTarget;
use crate::failure::Outcome;
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt as _;
use kube::api::{Api, PostParams};
use tim_crds::labels;
use tim_plan::ownership::missing_prune_protection;

impl KubernetesTarget {
    /// Returns a file of a Secret, which is empty if only the Secret exists.
    pub(crate) async fn read_key(&self, secret: &str, file: &str) -> Outcome<Option<Vec<u8>>> {
        let content = |secret: Secret| secret.data.unwrap_or_default().remove(file).unwrap_or_default().0;
        Ok(self.secret(secret).await?.map(content))
    }

    /// Writes a file of a Secret. A new Secret is labelled as the operator would, so that it can rotate the
    /// key. Without `may_replace`, an existing one is an error.
    pub(crate) async fn write_key(
        &self,
        cluster: &str,
        (name, file): (&str, &str),
        content: &str,
        may_replace: bool,
    ) -> Outcome<()> {
        let existing = self.secret(name).await?.filter(|_| may_replace);
        let is_new = existing.is_none();
        let mut secret = existing.unwrap_or_else(|| new_secret(cluster, name));
        let data = secret.data.get_or_insert_default();
        data.insert(file.to_owned(), ByteString(content.into()));
        let parameters = PostParams {
            field_manager: Some(labels::USER_MANAGER.into()),
            ..PostParams::default()
        };
        let secrets = Api::<Secret>::namespaced(self.client.clone(), &self.namespace);
        let written = if is_new {
            secrets.create(&parameters, &secret).await
        } else {
            secrets.replace(name, &parameters, &secret).await
        };
        written
            .map(drop)
            .map_err(|error| self.failure(&format!("write Secret {name}"), &error))
    }

    /// Records that a copy of this storage key exists outside Kubernetes.
    pub(crate) async fn record_saved_key(&self, cluster: &str, key_id: &str) -> Outcome<()> {
        let annotations = serde_json::json!({labels::ANNOTATION_SAVED_KEY: key_id});
        self.annotate(cluster, annotations).await
    }
}

fn new_secret(cluster: &str, name: &str) -> Secret {
    let owned = |(key, value): (&str, &str)| (key.to_owned(), value.to_owned());
    let mut secret = Secret::default();
    secret.metadata.name = Some(name.to_owned());
    let own = [
        (labels::LABEL_NAME, labels::NAME),
        (labels::LABEL_INSTANCE, cluster),
        (labels::LABEL_MANAGED_BY, labels::MANAGER),
    ];
    secret.labels_mut().extend(own.map(owned));
    let protection = missing_prune_protection(&secret.metadata);
    secret.annotations_mut().extend(protection.into_iter().map(owned));
    secret
}

#[cfg(test)]
mod tests {
    use super::*;
    use tim_crds::TimCluster;
    use tim_plan::ownership::Ownership;

    #[test]
    fn operator_treats_a_recovered_secret_as_its_own() {
        let cluster = TimCluster::new("chat", Default::default());
        let secret = new_secret("chat", "chat-storage");
        assert!(Ownership::of(&secret.metadata, &cluster).is_ours());
    }
}
