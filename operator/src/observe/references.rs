//! What the spec refers to: Secrets with DSNs and configuration, and the repartitions of the cluster.

use crate::context::Context;
use crate::failure::Failure;
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt as _;
use kube::api::{Api, ListParams};
use std::collections::BTreeMap;
use tim_crds::cluster::ListenerName;
use tim_crds::{TimCluster, TimRepartition};
use tim_plan::observed::{Dsn, ListenerCertificate, RepartitionSummary};
use tim_plan::trust::listener_parts;
use tim_trust::tls::ServerCertificate;

/// What each database's `dsnSecretRef` leads to. Of a DSN only the scheme is kept.
pub(crate) async fn databases(
    context: &Context,
    cluster: &TimCluster,
) -> Result<BTreeMap<String, Dsn>, Failure> {
    let mut found = BTreeMap::new();
    for database in &cluster.spec.databases {
        let reference = &database.dsn_secret_ref;
        let dsn = match secret(context, cluster, &reference.name).await? {
            None => Dsn::SecretMissing,
            Some(secret) => match text(&secret, &reference.key) {
                None => Dsn::KeyMissing,
                Some(dsn) => Dsn::Found {
                    scheme: dsn.split(':').next().unwrap_or_default().trim().to_owned(),
                },
            },
        };
        found.insert(database.name.clone(), dsn);
    }
    Ok(found)
}

/// What the `certificateSecretRef` of each listener leads to; the key is compared with the certificate and not kept.
pub(crate) async fn listener_certificates(
    context: &Context,
    cluster: &TimCluster,
) -> Result<BTreeMap<ListenerName, ListenerCertificate>, Failure> {
    let mut found = BTreeMap::new();
    for (listener, name) in cluster.spec.certificate_secrets() {
        let certificate = match secret(context, cluster, name).await? {
            None => ListenerCertificate::SecretMissing,
            Some(secret) => {
                let (certificate, key) = listener_parts(&secret);
                // As a node will judge it.
                let judged = ServerCertificate::from_pem(certificate, key);
                ListenerCertificate::judged(judged.map(|found| (found.not_before(), found.not_after())))
            }
        };
        found.insert(listener, certificate);
    }
    Ok(found)
}

/// The content of each of `config.secretRefs`, by `NAME/KEY`.
pub(crate) async fn config_secrets(
    context: &Context,
    cluster: &TimCluster,
) -> Result<BTreeMap<String, Option<String>>, Failure> {
    let mut found = BTreeMap::new();
    for reference in &cluster.spec.config.secret_refs {
        let content = secret(context, cluster, &reference.name)
            .await?
            .and_then(|secret| text(&secret, &reference.key));
        found.insert(format!("{}/{}", reference.name, reference.key), content);
    }
    Ok(found)
}

/// The repartitions of this cluster that have not ended.
pub(crate) async fn repartitions(
    context: &Context,
    cluster: &TimCluster,
) -> Result<Vec<RepartitionSummary>, Failure> {
    let all =
        Api::<TimRepartition>::namespaced(context.client.clone(), &cluster.namespace().unwrap_or_default())
            .list(&ListParams::default())
            .await
            .map_err(Failure::api("list timrepartitions"))?;
    let name = cluster.name_any();
    let own = all
        .items
        .iter()
        .filter(|repartition| repartition.spec.cluster_ref.name == name);
    Ok(own.filter_map(RepartitionSummary::of).collect())
}

async fn secret(context: &Context, cluster: &TimCluster, name: &str) -> Result<Option<Secret>, Failure> {
    Api::<Secret>::namespaced(context.client.clone(), &cluster.namespace().unwrap_or_default())
        .get_opt(name)
        .await
        .map_err(Failure::api(format!("read Secret {name}")))
}

fn text(secret: &Secret, key: &str) -> Option<String> {
    let bytes = secret.data.as_ref()?.get(key)?;
    let text = String::from_utf8(bytes.0.clone()).ok()?;
    (!text.trim().is_empty()).then_some(text)
}
