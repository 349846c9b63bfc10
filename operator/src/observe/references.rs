//! Reads the objects that the spec references, and the cluster's repartitions and backups.

use crate::context::Context;
use crate::failure::Failure;
use k8s_openapi::api::core::v1::{ConfigMap, Secret};
use kube::ResourceExt as _;
use kube::api::{Api, ListParams};
use std::collections::BTreeMap;
use tim_crds::cluster::ListenerName;
use tim_crds::{TimBackup, TimCluster, TimRepartition};
use tim_plan::objects::{DatabaseSecrets, SecretData};
use tim_plan::observed::ListenerCertificate;
use tim_plan::ownership::Ownership;
use tim_plan::trust::listener_parts;
use tim_plan::{last_working, names};
use tim_trust::tls::ServerCertificate;

/// Reads the Secret of each database's `dsnSecretRef`, and the nodes' copy of them.
pub(crate) async fn databases(context: &Context, cluster: &TimCluster) -> Result<DatabaseSecrets, Failure> {
    let mut referenced = BTreeMap::new();
    for database in &cluster.spec.databases {
        if let Some(secret) = secret(context, cluster, &database.dsn_secret_ref.name).await? {
            referenced.insert(database.name.clone(), data(secret));
        }
    }
    let current = secret(context, cluster, &names::databases_secret(&cluster.name_any())).await?;
    let current = current.filter(|secret| Ownership::of(&secret.metadata, cluster).is_ours());
    Ok(DatabaseSecrets {
        // The snapshot takes this from the cluster's own Secrets.
        has_held_data: false,
        referenced,
        current: current.map(data).unwrap_or_default(),
    })
}

/// Reads the Secrets that pods mount, the sources of their variables, and the last working copies.
pub(crate) async fn mounted(
    context: &Context,
    cluster: &TimCluster,
) -> Result<last_working::Sources, Failure> {
    let current = secret(context, cluster, &names::last_working_secret(&cluster.name_any())).await?;
    let current = current.filter(|secret| Ownership::of(&secret.metadata, cluster).is_ours());
    let current = current.map(data).unwrap_or_default();
    let mut mounted = BTreeMap::new();
    // No Secret has any other name, and a request for one would fail the whole observation.
    let is_name = |name: &str| {
        name.starts_with(|first: char| first.is_ascii_alphanumeric())
            && name
                .chars()
                .all(|letter| letter.is_ascii_alphanumeric() || "-.".contains(letter))
    };
    for name in last_working::secret_names(cluster, &current) {
        if let Some(map) = name
            .strip_prefix(last_working::CONFIG_MAP_PREFIX)
            .filter(|map| is_name(map))
        {
            let api = Api::<ConfigMap>::namespaced(
                context.client.clone(),
                &cluster.namespace().unwrap_or_default(),
            );
            let found = api
                .get_opt(map)
                .await
                .map_err(Failure::api(format!("read ConfigMap {map}")))?;
            let entries = found.and_then(|found| found.data).into_iter().flatten();
            mounted.insert(
                name,
                entries.map(|(key, text)| (key, text.into_bytes())).collect(),
            );
        } else if is_name(&name)
            && let Some(secret) = secret(context, cluster, &name).await?
        {
            mounted.insert(name, data(secret));
        }
    }
    Ok(last_working::Sources { current, mounted })
}

pub(super) fn data(secret: Secret) -> SecretData {
    let data = secret.data.into_iter().flatten();
    data.map(|(key, value)| (key, value.0)).collect()
}

/// Resolves each listener's `certificateSecretRef`. The private key is checked against the certificate.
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
                // The same validation as on the node.
                let judged = ServerCertificate::from_pem(certificate, key);
                ListenerCertificate::judged(judged.map(|found| (found.not_before(), found.not_after())))
            }
        };
        found.insert(listener, certificate);
    }
    Ok(found)
}

/// Reads the content of each of `config.secretRefs`, by `NAME/KEY`.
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

/// Lists the repartitions of this cluster, including finished ones.
pub(crate) async fn repartitions(
    context: &Context,
    cluster: &TimCluster,
) -> Result<Vec<TimRepartition>, Failure> {
    let all =
        Api::<TimRepartition>::namespaced(context.client.clone(), &cluster.namespace().unwrap_or_default())
            .list(&ListParams::default())
            .await
            .map_err(Failure::api("list timrepartitions"))?;
    let name = cluster.name_any();
    let own = all
        .into_iter()
        .filter(|repartition| repartition.spec.cluster_ref.name == name);
    Ok(own.collect())
}

/// Lists the TimBackups of a cluster that has `spec.backup`.
pub(crate) async fn backups(context: &Context, cluster: &TimCluster) -> Result<Vec<TimBackup>, Failure> {
    if cluster.spec.backup.is_none() {
        return Ok(Vec::new());
    }
    let api = Api::<TimBackup>::namespaced(context.client.clone(), &cluster.namespace().unwrap_or_default());
    let mut own = match api.list(&ListParams::default()).await {
        // The rest of the cluster is still managed. Creating the next scheduled backup reports the cause.
        Err(kube::Error::Api(status)) if matches!(status.code, 403 | 404) => Vec::new(),
        all => all.map_err(Failure::api("list timbackups"))?.items,
    };
    own.retain(|backup| backup.spec.cluster_ref.name == cluster.name_any());
    for backup in &mut own {
        backup.metadata.managed_fields = None;
    }
    Ok(own)
}

/// Reads the TimClusters that `spec.federation` names and that exist.
pub(crate) async fn neighbours(context: &Context, cluster: &TimCluster) -> Result<Vec<TimCluster>, Failure> {
    let Some(federation) = &cluster.spec.federation else {
        return Ok(Vec::new());
    };
    let api = Api::<TimCluster>::namespaced(context.client.clone(), &cluster.namespace().unwrap_or_default());
    let names: std::collections::BTreeSet<&str> = federation.named_clusters().collect();
    let mut found = Vec::new();
    for name in names {
        let read = api.get_opt(name).await;
        found.extend(read.map_err(Failure::api(format!("read TimCluster {name}")))?);
    }
    Ok(found)
}

pub(super) async fn secret(
    context: &Context,
    cluster: &TimCluster,
    name: &str,
) -> Result<Option<Secret>, Failure> {
    Api::<Secret>::namespaced(context.client.clone(), &cluster.namespace().unwrap_or_default())
        .get_opt(name)
        .await
        .map_err(Failure::api(format!("read Secret {name}")))
}

pub(super) fn text(secret: &Secret, key: &str) -> Option<String> {
    let bytes = secret.data.as_ref()?.get(key)?;
    let text = String::from_utf8(bytes.0.clone()).ok()?;
    (!text.trim().is_empty()).then_some(text)
}
