//! Dynamic access to the kinds of object that the operator creates.

use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod, Secret, Service, ServiceAccount};
use k8s_openapi::api::networking::v1::{Ingress, NetworkPolicy};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::Client;
use kube::api::{Api, ApiResource, DynamicObject, GroupVersionKind};

/// Returns the API resource of a kind, or `None` if the operator does not create that kind.
pub(crate) fn resource(kind: &str) -> Option<ApiResource> {
    match kind {
        "ServiceAccount" => Some(ApiResource::erase::<ServiceAccount>(&())),
        "Service" => Some(ApiResource::erase::<Service>(&())),
        "PodDisruptionBudget" => Some(ApiResource::erase::<PodDisruptionBudget>(&())),
        "NetworkPolicy" => Some(ApiResource::erase::<NetworkPolicy>(&())),
        "PersistentVolumeClaim" => Some(ApiResource::erase::<PersistentVolumeClaim>(&())),
        "Secret" => Some(ApiResource::erase::<Secret>(&())),
        "Pod" => Some(ApiResource::erase::<Pod>(&())),
        "Ingress" => Some(ApiResource::erase::<Ingress>(&())),
        "HTTPRoute" => {
            let route = GroupVersionKind::gvk("gateway.networking.k8s.io", "v1", kind);
            Some(ApiResource::from_gvk_with_plural(&route, "httproutes"))
        }
        "Certificate" => {
            let certificate = GroupVersionKind::gvk("cert-manager.io", "v1", kind);
            Some(ApiResource::from_gvk_with_plural(&certificate, "certificates"))
        }
        _ => None,
    }
}

/// Returns the API of a kind in a namespace.
pub(crate) fn api(client: &Client, namespace: &str, kind: &str) -> Option<Api<DynamicObject>> {
    resource(kind).map(|resource| Api::namespaced_with(client.clone(), namespace, &resource))
}
