//! The requests of `tim replace`.

use super::KubernetesTarget;
use crate::failure::Outcome;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::api::Api;
use tim_crds::labels;
use tim_plan::names;
use tim_plan::replace_request::ReplaceRequest;

impl KubernetesTarget {
    /// Returns the UID of a node's volume claim, if that exists.
    pub(crate) async fn claim_uid(&self, node: &str) -> Outcome<Option<String>> {
        let name = names::volume_claim(node);
        let api = Api::<PersistentVolumeClaim>::namespaced(self.client.clone(), &self.namespace);
        let claim = api.get_opt(&name).await;
        let claim =
            claim.map_err(|error| self.failure(&format!("read PersistentVolumeClaim {name}"), &error))?;
        Ok(claim.and_then(|claim| claim.metadata.uid))
    }

    /// Sets or removes the request to replace a node.
    pub(crate) async fn request_replacement(
        &self,
        cluster: &str,
        request: Option<&ReplaceRequest>,
    ) -> Outcome<()> {
        let annotations = serde_json::json!({labels::ANNOTATION_REPLACE: request.map(ToString::to_string)});
        self.annotate(cluster, annotations).await
    }
}
