//! The cert-manager Certificate of `spec.host`.

use serde_json::{Value, json};
use tim_crds::TimCluster;

use super::meta::cluster_metadata;
use crate::{names, platform::Issuer, short_forms::certificate_host};

pub(super) fn certificate(cluster: &TimCluster, issuer: &Issuer) -> Option<Value> {
    let host = certificate_host(cluster)?;
    let name = names::host_certificate(cluster.metadata.name.as_deref()?);
    Some(json!({
        "apiVersion": "cert-manager.io/v1",
        "kind": "Certificate",
        "metadata": cluster_metadata(cluster, &name),
        "spec": {
            "secretName": name,
            "dnsNames": [host],
            "issuerRef": {"kind": issuer.kind, "name": issuer.name},
        },
    }))
}
