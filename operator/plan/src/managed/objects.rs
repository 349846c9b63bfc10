//! The Kubernetes objects of managed databases. None has an owner, so they outlive the TimCluster.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use k8s_openapi::{api::core::v1::Secret, apimachinery::pkg::apis::meta::v1::ObjectMeta};
use serde_json::{Value, json};
use tim_catalogue::{Report, kubernetes::NAME_TAKEN};
use tim_crds::{
    TimCluster,
    cluster::{DatabaseTemplate, ObjectKind},
    labels,
};

use super::{DSN_KEY, Found, Ledger, Readiness, companions, object_name, placeholders};
use crate::{
    common_metadata,
    intent::hash,
    objects::{SecretData, overlay},
    observed::Dsn,
    ownership::missing_prune_protection,
    quantity,
};

/// The image of evaluation databases, unless the operator is given another.
pub const DEFAULT_IMAGE: &str = "docker.io/library/postgres:17-alpine";
/// The application name of everything that may label a pod. The nodes' selectors must not match those pods.
const NAME: &str = "tim-database";
const LEDGER_KEY: &str = "ledger.json";
const LABEL_VALUE_LENGTH_MAX: usize = 63;
/// The user and the database in an evaluation server.
const USER: &str = "tim";
const PORT: u16 = 5432;
/// The user `postgres` of the Alpine images.
const USER_ID: u32 = 70;
/// The volume of an evaluation database without a capacity.
const DEFAULT_VOLUME: &str = "2Gi";
/// Room for the write-ahead log and the catalogues, beside twice the capacity for live and dead rows.
const VOLUME_RESERVE_MEBIBYTES: i128 = 256;

/// Returns the value of [`labels::LABEL_CLUSTER_ID`].
pub fn cluster_label(cluster: &TimCluster) -> String {
    let id = cluster.cluster_id();
    if id.len() <= LABEL_VALUE_LENGTH_MAX {
        return id;
    }
    format!("{id:.50}-{}", hash(&id))
}

fn label<'a>(object: &'a ObjectMeta, key: &str) -> Option<&'a str> {
    Some(object.labels.as_ref()?.get(key)?)
}

pub(super) fn annotation<'a>(object: &'a ObjectMeta, key: &str) -> Option<&'a str> {
    Some(object.annotations.as_ref()?.get(key)?)
}

/// Returns whether an object has the cluster's ID.
pub fn is_ours(cluster: &TimCluster, object: &ObjectMeta) -> bool {
    label(object, labels::LABEL_CLUSTER_ID) == Some(&cluster_label(cluster))
}

/// Returns the database that an object of this name belongs to.
pub fn database_of<'a>(cluster: &TimCluster, object: &'a str) -> Option<&'a str> {
    let name = object.strip_prefix(&object_name(cluster, ""))?;
    super::number(name).map(|_| name)
}

/// Returns the name of an evaluation database's pod.
pub fn pod_name(cluster: &TimCluster, database: &str) -> String {
    format!("{}-0", object_name(cluster, database))
}

/// Returns the name of an evaluation database's volume claim, as its StatefulSet chooses it.
pub fn claim_name(cluster: &TimCluster, database: &str) -> String {
    format!("data-{}-0", object_name(cluster, database))
}

/// Describes a live object. `wanted` is its desired form, if it has the spec's kind.
pub fn found(
    cluster: &TimCluster,
    database: &str,
    template: Option<&ObjectKind>,
    live: &ObjectMeta,
    wanted: Option<&Value>,
) -> Found {
    let applied = annotation(live, labels::ANNOTATION_DESIRED);
    Found {
        name: database.to_owned(),
        template: template.cloned(),
        is_foreign: !is_ours(cluster, live),
        is_retired: label(live, labels::LABEL_RETIRED).is_some(),
        is_outdated: wanted.is_some_and(|wanted| {
            wanted["metadata"]["annotations"][labels::ANNOTATION_DESIRED].as_str() != applied
        }),
        is_incomplete: false,
        volume: None,
        updated: annotation(live, labels::ANNOTATION_UPDATED).and_then(|time| time.parse().ok()),
        readiness: Readiness::Unreported,
        server: None,
    }
}

/// Returns the state of the DSN in a Secret.
pub fn dsn(secret: Option<&SecretData>, key: &str) -> Dsn {
    secret.map_or(Dsn::SecretMissing, |data| {
        crate::objects::dsn_state(data.get(key))
    })
}

/// Returns the name of the Secret that holds the ledger.
pub fn ledger_name(cluster: &TimCluster) -> String {
    object_name(cluster, "managed-databases")
}

pub fn ledger_secret(cluster: &TimCluster, ledger: &Ledger) -> Value {
    let text = serde_json::to_vec(ledger).unwrap_or_default();
    json!({
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": metadata(cluster, &ledger_name(cluster), None),
        "data": {LEDGER_KEY: STANDARD.encode(text)},
    })
}

/// Reads the ledger from its Secret.
///
/// # Errors
/// The Secret is of another cluster, or malformed (`TIM-K104`).
pub fn parse_ledger(cluster: &TimCluster, secret: &Secret) -> Result<Ledger, Report> {
    let name = ledger_name(cluster);
    if let Some(other) = label(&secret.metadata, labels::LABEL_CLUSTER_ID)
        && !is_ours(cluster, &secret.metadata)
    {
        let observed = format!(
            "Secret {name} records the databases of the cluster ID {other}; to keep their data, recreate this TimCluster with that spec.clusterId"
        );
        return Err(Report::new(&NAME_TAKEN, observed));
    }
    let text = secret.data.as_ref().and_then(|data| data.get(LEDGER_KEY));
    let ledger = text.and_then(|text| serde_json::from_slice(&text.0).ok());
    ledger.ok_or_else(|| {
        let observed =
            format!("Secret {name} is not a record of managed databases; delete it to have it rebuilt");
        Report::new(&NAME_TAKEN, observed)
    })
}

fn metadata(cluster: &TimCluster, name: &str, database: Option<&str>) -> Value {
    let protection: Value = missing_prune_protection(&ObjectMeta::default())
        .into_iter()
        .collect();
    let mut metadata = json!({
        "name": name,
        "labels": {
            labels::LABEL_NAME: NAME,
            labels::LABEL_INSTANCE: cluster.metadata.name,
            labels::LABEL_COMPONENT: "database",
            labels::LABEL_MANAGED_BY: labels::MANAGER,
            labels::LABEL_CLUSTER_ID: cluster_label(cluster),
        },
        "annotations": protection,
    });
    if let Some(database) = database {
        metadata["labels"][labels::LABEL_DATABASE] = database.into();
    }
    common_metadata::add(&common_metadata::of_retained(cluster), &mut metadata);
    metadata
}

fn database_metadata(cluster: &TimCluster, database: &str) -> Value {
    metadata(cluster, &object_name(cluster, database), Some(database))
}

/// Returns the object that the template describes, before [`placeholders::identify`].
pub fn from_template(cluster: &TimCluster, database: &str) -> Option<Value> {
    let template = cluster.spec.managed_databases.as_ref()?.template.as_ref()?;
    let mut object = instantiate(cluster, database, template);
    let hash = match companions::templates(cluster) {
        [] => hash(&object),
        companions => hash(&(&object, companions)),
    };
    object["metadata"]["annotations"][labels::ANNOTATION_DESIRED] = hash.into();
    Some(object)
}

/// Of the template's metadata, only labels and annotations are used, so it can choose neither a namespace nor
/// an owner.
pub(super) fn instantiate(cluster: &TimCluster, database: &str, template: &DatabaseTemplate) -> Value {
    let mut object = json!(template);
    let name = object_name(cluster, database);
    placeholders::fill(&mut object, placeholders::DATABASE, Some(&name));
    let mut metadata = database_metadata(cluster, database);
    for section in ["labels", "annotations"] {
        let entries = object["metadata"][section].as_object().into_iter().flatten();
        for (key, value) in entries.filter(|(key, _)| !key.starts_with("timcluster.io/")) {
            metadata[section][key] = value.clone();
        }
    }
    object["metadata"] = metadata;
    object
}

/// Returns the Secret of an evaluation database. The password must need no escaping in a URL.
pub fn evaluation_secret(cluster: &TimCluster, database: &str, password: &str) -> Value {
    let dsn = format!(
        "postgres://{USER}:{password}@{}:{PORT}/{USER}",
        object_name(cluster, database)
    );
    json!({
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": database_metadata(cluster, database),
        "stringData": {"password": password, DSN_KEY: dsn},
    })
}

/// Returns the password in the DSN of an evaluation database.
pub fn evaluation_password(dsn: &[u8]) -> Option<&str> {
    let rest = str::from_utf8(dsn)
        .ok()?
        .strip_prefix(&format!("postgres://{USER}:"))?;
    Some(rest.split_once('@')?.0)
}

fn selector(cluster: &TimCluster, database: &str) -> Value {
    json!({
        labels::LABEL_NAME: NAME,
        labels::LABEL_INSTANCE: cluster.metadata.name,
        labels::LABEL_DATABASE: database,
    })
}

/// Returns the metadata of an object whose changes the operator's watches must report.
fn watched_metadata(cluster: &TimCluster, database: &str) -> Value {
    let mut metadata = database_metadata(cluster, database);
    metadata["labels"][labels::LABEL_NAME] = labels::NAME.into();
    metadata
}

pub fn evaluation_service(cluster: &TimCluster, database: &str) -> Value {
    json!({
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": watched_metadata(cluster, database),
        "spec": {
            "selector": selector(cluster, database),
            "ports": [{"name": "postgresql", "port": PORT, "targetPort": "postgresql"}],
        },
    })
}

/// Returns the size of an evaluation database's volume.
pub fn evaluation_volume(cluster: &TimCluster) -> String {
    let managed = cluster.spec.managed_databases.as_ref();
    let capacity = managed.and_then(|managed| quantity::nanos(managed.capacity.as_ref()?));
    match capacity {
        Some(nanos) => format!(
            "{}Mi",
            2 * nanos / (1_000_000_000 << 20) + VOLUME_RESERVE_MEBIBYTES
        ),
        None => DEFAULT_VOLUME.to_owned(),
    }
}

/// Returns the capacity of an evaluation database: the spec's if the volume is large enough for that, and
/// otherwise the reverse of [`evaluation_volume`].
pub(crate) fn evaluation_capacity(cluster: &TimCluster, volume: &str) -> Option<String> {
    let stated = &cluster.spec.managed_databases.as_ref()?.capacity;
    if stated.is_some() && !quantity::less(volume, &evaluation_volume(cluster)) {
        return stated.clone();
    }
    let mebibytes = (quantity::nanos(volume)? / (1_000_000_000 << 20) - VOLUME_RESERVE_MEBIBYTES) / 2;
    Some(format!("{}Mi", mebibytes.max(1)))
}

/// Returns the StatefulSet of an evaluation database: one PostgreSQL pod that complies with the restricted
/// Pod Security Standard.
pub fn evaluation_stateful_set(cluster: &TimCluster, database: &str, image: &str) -> Value {
    let name = object_name(cluster, database);
    let mut claim_metadata = database_metadata(cluster, database);
    claim_metadata["name"] = "data".into();
    let mut claim = json!({
        "metadata": claim_metadata,
        "spec": {
            "accessModes": ["ReadWriteOnce"],
            "resources": {"requests": {"storage": evaluation_volume(cluster)}},
        },
    });
    if let Some(class) = &cluster.spec.storage.storage_class_name {
        claim["spec"]["storageClassName"] = class.as_str().into();
    }
    let mut pod_metadata = json!({"labels": database_metadata(cluster, database)["labels"]});
    common_metadata::add(&cluster.spec.common_metadata, &mut pod_metadata);
    let mut template = json!({"metadata": pod_metadata, "spec": evaluation_pod(cluster, &name, image)});
    if let Some(managed) = &cluster.spec.managed_databases {
        template = overlay::merged(template, &Value::Object(managed.pod_overlay.clone()));
    }
    // These labels select the pod, so the overlay cannot change them.
    let template = overlay::merged(
        template,
        &json!({"metadata": {"labels": selector(cluster, database)}}),
    );
    let has_other_image = template["spec"]["containers"][0]["image"] != image;
    let mut set = json!({
        "apiVersion": "apps/v1",
        "kind": "StatefulSet",
        "metadata": watched_metadata(cluster, database),
        "spec": {
            "serviceName": name,
            "replicas": 1,
            // Otherwise a corrected template would never replace a pod that does not start.
            "podManagementPolicy": "Parallel",
            "selector": {"matchLabels": selector(cluster, database)},
            "template": template,
            "volumeClaimTemplates": [claim],
        },
    });
    // The database returns to this image once the overlay names none.
    if has_other_image {
        set["metadata"]["annotations"][labels::ANNOTATION_DEFAULT_IMAGE] = image.into();
    }
    let hash = hash(&set);
    set["metadata"]["annotations"][labels::ANNOTATION_DESIRED] = hash.into();
    set
}

fn evaluation_pod(cluster: &TimCluster, secret: &str, image: &str) -> Value {
    // The temporary server that initialises the volume listens only on a Unix socket.
    let probe = ["pg_isready", "--host", "127.0.0.1", "--username", USER];
    let container = json!({
        "name": "postgresql",
        "image": image,
        "imagePullPolicy": "IfNotPresent",
        "args": ["-c", "max_connections=300", "-c", "max_wal_size=128MB", "-c", "min_wal_size=32MB"],
        "env": [
            {"name": "POSTGRES_USER", "value": USER},
            {"name": "POSTGRES_PASSWORD", "valueFrom": {"secretKeyRef": {"name": secret, "key": "password"}}},
            // PostgreSQL needs an empty directory, and some providers put files in the volume's root.
            {"name": "PGDATA", "value": "/var/lib/postgresql/data/pgdata"},
        ],
        "ports": [{"name": "postgresql", "containerPort": PORT}],
        "readinessProbe": {"exec": {"command": probe}, "periodSeconds": 2, "timeoutSeconds": 5, "failureThreshold": 6},
        "securityContext": {
            "allowPrivilegeEscalation": false,
            "readOnlyRootFilesystem": true,
            "capabilities": {"drop": ["ALL"]},
        },
        "resources": {"requests": {"cpu": "100m", "memory": "128Mi"}, "limits": {"memory": "1Gi"}},
        "volumeMounts": [
            {"name": "data", "mountPath": "/var/lib/postgresql/data"},
            {"name": "run", "mountPath": "/var/run/postgresql"},
            {"name": "tmp", "mountPath": "/tmp"},
        ],
    });
    let mut security = json!({"runAsNonRoot": true, "seccompProfile": {"type": "RuntimeDefault"}});
    if !cluster.spec.pod.platform_assigns_ids {
        for field in ["runAsUser", "runAsGroup", "fsGroup"] {
            security[field] = USER_ID.into();
        }
    }
    json!({
        "automountServiceAccountToken": false,
        "enableServiceLinks": false,
        "imagePullSecrets": cluster.spec.image_pull_secrets,
        "securityContext": security,
        "containers": [container],
        "volumes": [{"name": "run", "emptyDir": {"medium": "Memory"}}, {"name": "tmp", "emptyDir": {}}],
    })
}
