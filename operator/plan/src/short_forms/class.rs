//! `managedDatabases.class` and `size`: a template of the chart, filled in for one cluster.

use serde_json::Value;
use tim_catalogue::{Report, kubernetes_classes::CLASS_UNUSABLE};
use tim_crds::{
    TimCluster,
    cluster::{DatabaseTemplate, ManagedDatabases, ObjectKind, S3},
};

use crate::{
    managed::{is_same_kind, placeholders},
    platform::{DatabaseClass, Platform},
    quantity,
};

/// The share of a volume for rows and indexes. The rest is for the write-ahead log and dead rows.
const CAPACITY_PERCENT: i128 = 70;
/// The region that S3 clients sign with if a store has none.
const DEFAULT_REGION: &str = "us-east-1";

/// Sets the fields that the class stands for. They stay unset if [`check`] fails, and under `tim up`, which
/// has no classes. `class` itself stays, because it tells [`grants`] where the template is from.
pub fn expand(cluster: &mut TimCluster, platform: &Platform) {
    let class = filled(cluster, platform).ok().flatten();
    let Some(managed) = &mut cluster.spec.managed_databases else {
        return;
    };
    if managed.capacity.is_none() {
        managed.capacity = managed.size.as_deref().and_then(capacity);
    }
    if managed.class.is_none() {
        return;
    }
    managed.template = None;
    managed.companions.clear();
    if let Some(class) = class {
        managed.template = Some(class.template);
        managed.companions = class.companions;
        managed.dsn_secret = managed.dsn_secret.take().or(class.dsn_secret);
        managed.ca_secret = managed.ca_secret.take().or(class.ca_secret);
        managed.ready_condition = managed.ready_condition.take().or(class.ready_condition);
    }
}

/// Checks that the cluster's class, if it has one, can be expanded.
///
/// # Errors
/// The platform has no such class, or the spec lacks a field that the class needs (`TIM-K215`).
pub fn check(cluster: &TimCluster, platform: &Platform) -> Result<(), Report> {
    filled(cluster, platform).map(drop)
}

/// Returns whether a class lets the operator manage objects of a kind for this cluster. That includes the
/// databases of an earlier class, but never a template that the cluster's author has written.
pub fn grants(cluster: &TimCluster, platform: &Platform, kind: &ObjectKind) -> bool {
    let has_kind = |template: &DatabaseTemplate| is_same_kind(Some(&template.kind), Some(kind));
    let is_authored = |managed: &ManagedDatabases| {
        managed.class.is_none() && managed.template.iter().chain(&managed.companions).any(has_kind)
    };
    let mut classes = platform.database_classes.values();
    classes.any(|class| has_kind(&class.template) || class.companions.iter().any(has_kind))
        && !cluster.spec.managed_databases.as_deref().is_some_and(is_authored)
}

/// Returns the cluster's class, with the cluster's values in place of the placeholders.
fn filled(cluster: &TimCluster, platform: &Platform) -> Result<Option<DatabaseClass>, Report> {
    let Some(managed) = &cluster.spec.managed_databases else {
        return Ok(None);
    };
    let Some(name) = &managed.class else {
        return Ok(None);
    };
    let unusable = |reason: &str| {
        Report::new(
            &CLASS_UNUSABLE,
            format!("managedDatabases.class: {name} {reason}"),
        )
    };
    let Some(mut class) = platform.database_classes.get(name).cloned() else {
        let known: Vec<&str> = platform.database_classes.keys().map(String::as_str).collect();
        let known = if known.is_empty() {
            "none".to_owned()
        } else {
            known.join(", ")
        };
        return Err(unusable(&format!(
            "is not a class of the operator's chart, which has {known}"
        )));
    };
    let store = cluster.spec.object_storage.as_deref();
    let path = store.map(|store| path(cluster, store));
    let region = store.and_then(|store| store.region.as_deref());
    let endpoint = store.and_then(|store| store.endpoint.as_deref());
    let secret = store.and_then(|store| store.credentials_secret_ref.as_ref());
    let secret_name = secret.map(|secret| secret.name.as_str());
    let id_key = secret.map(|secret| secret.access_key_id_key.as_str());
    let secret_key = secret.map(|secret| secret.secret_access_key_key.as_str());
    let storage_class = cluster.spec.storage.storage_class_name.as_deref();
    let credentials = Some("objectStorage.credentialsSecretRef");
    // Each placeholder, its value, and the field without which the class is unusable.
    let values = [
        (
            "$(TIM_SIZE)",
            managed.size.as_deref(),
            Some("managedDatabases.size"),
        ),
        ("$(TIM_STORAGE_CLASS)", storage_class, None),
        ("$(TIM_S3_PATH)", path.as_deref(), Some("objectStorage")),
        ("$(TIM_S3_REGION)", region.or(Some(DEFAULT_REGION)), None),
        ("$(TIM_S3_ENDPOINT)", endpoint, None),
        ("$(TIM_S3_SECRET)", secret_name, credentials),
        ("$(TIM_S3_ID_KEY)", id_key, credentials),
        ("$(TIM_S3_SECRET_KEY)", secret_key, credentials),
    ];
    for template in class.companions.iter_mut().chain([&mut class.template]) {
        let mut fields = Value::Object(std::mem::take(&mut template.fields));
        let text = fields.to_string();
        for (placeholder, value, needs) in values {
            if let (None, Some(field)) = (value, needs)
                && text.contains(placeholder)
            {
                return Err(unusable(&format!("needs spec.{field}")));
            }
            placeholders::fill(&mut fields, placeholder, value);
        }
        if let Value::Object(fields) = fields {
            template.fields = fields;
        }
    }
    Ok(Some(class))
}

/// Returns the bucket and the prefix below which the cluster also has its attachments and backups.
fn path(cluster: &TimCluster, store: &S3) -> String {
    let cluster_id = cluster.cluster_id();
    let prefix = store.prefix.as_deref().unwrap_or_default().trim_matches('/');
    let mut segments = vec![store.bucket.as_str(), prefix, cluster_id.as_str()];
    segments.retain(|segment| !segment.is_empty());
    segments.join("/")
}

/// Returns the spec's capacity, or less if the real volume is too small for it, as before an expansion.
pub(crate) fn capacity_within(managed: &ManagedDatabases, volume: &str) -> Option<String> {
    let stated = managed.capacity.clone()?;
    let size = managed.size.as_deref().unwrap_or_default();
    let is_short = quantity::less(volume, size) || quantity::less(volume, &stated);
    let real = capacity(volume).filter(|real| is_short && quantity::less(real, &stated));
    real.or(Some(stated))
}

/// Returns the capacity of a database whose volume has this size. It has at most six digits, like the field.
fn capacity(size: &str) -> Option<String> {
    let mebibytes = quantity::nanos(size)? * CAPACITY_PERCENT / 100 / (1_000_000_000 << 20);
    let mut amount = mebibytes.max(1);
    for unit in ["Mi", "Gi"] {
        if amount % 1024 != 0 && amount < 1_000_000 {
            return Some(format!("{amount}{unit}"));
        }
        amount /= 1024;
    }
    Some(format!("{amount}Ti"))
}
