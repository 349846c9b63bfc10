//! The objects that accompany a database from a template, such as the schedule of its base backups.
//!
//! The database's object owns them, so Kubernetes deletes them with it. Its hash covers them, and they are
//! written only while it is up to date, so a change reaches one database at a time. An annotation on it
//! records their kinds, by which those that have left the spec are found.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde_json::{Value, json};
use tim_catalogue::{Report, kubernetes::NAME_TAKEN, kubernetes_databases::TEMPLATE_UNUSABLE};
use tim_crds::{
    TimCluster,
    cluster::{DatabaseTemplate, ObjectKind},
    labels,
};

use super::{is_same_kind, object_name, objects, placeholders, template_kind};
use crate::intent::hash;

/// The writes that bring one database's companions up to date, in this order.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Changes {
    /// The new value of [`labels::ANNOTATION_COMPANIONS`].
    pub record: Option<String>,
    pub apply: Vec<Companion>,
    /// The kind, name and UID of each that the spec no longer has.
    pub delete: Vec<(ObjectKind, String, String)>,
}

/// The desired form of a companion.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Companion {
    pub kind: ObjectKind,
    pub name: String,
    pub object: Value,
}

pub(super) fn templates(cluster: &TimCluster) -> &[DatabaseTemplate] {
    let managed = cluster.spec.managed_databases.as_ref();
    managed.map_or(&[], |managed| &managed.companions)
}

/// Returns whether the spec has a companion of this kind.
pub fn is_wanted(cluster: &TimCluster, kind: &ObjectKind) -> bool {
    templates(cluster).iter().any(|template| template.kind == *kind)
}

fn recorded(owner: &ObjectMeta) -> Vec<ObjectKind> {
    let text = objects::annotation(owner, labels::ANNOTATION_COMPANIONS);
    text.and_then(|text| serde_json::from_str(text).ok())
        .unwrap_or_default()
}

/// Returns the kinds that the driver must read for the database whose object is `owner`.
pub fn kinds(cluster: &TimCluster, owner: &ObjectMeta) -> Vec<ObjectKind> {
    let wanted = templates(cluster).iter().map(|template| template.kind.clone());
    let mut kinds: Vec<ObjectKind> = wanted.collect();
    for kind in recorded(owner) {
        if !kinds.iter().any(|other| is_same_kind(Some(other), Some(&kind))) {
            kinds.push(kind);
        }
    }
    kinds.sort();
    kinds.dedup();
    kinds
}

fn wanted(cluster: &TimCluster, database: &str, owner: &ObjectMeta) -> Result<Vec<Companion>, Report> {
    let owner_name = object_name(cluster, database);
    let owner_kind = template_kind(cluster);
    let mut all: Vec<Companion> = Vec::new();
    for (index, template) in templates(cluster).iter().enumerate() {
        let invalid = |reason: &str| {
            Report::new(
                &TEMPLATE_UNUSABLE,
                format!("managedDatabases.companions[{index}]: {reason}"),
            )
        };
        let stated = template
            .fields
            .get("metadata")
            .and_then(|metadata| metadata["name"].as_str());
        let suffix = stated.map_or(Some(""), |name| name.strip_prefix(placeholders::DATABASE));
        let Some(suffix) = suffix.filter(|suffix| suffix.is_empty() || suffix.starts_with('-')) else {
            return Err(invalid(
                "metadata.name must be $(TIM_DATABASE) or $(TIM_DATABASE)-SUFFIX",
            ));
        };
        let name = format!("{owner_name}{suffix}");
        let has_kind = |kind: Option<&ObjectKind>| is_same_kind(kind, Some(&template.kind));
        if has_kind(owner_kind) {
            return Err(invalid("its kind must differ from the template's"));
        }
        if all
            .iter()
            .any(|other| other.name == name && has_kind(Some(&other.kind)))
        {
            return Err(invalid("an earlier one has its kind and name; set metadata.name"));
        }
        let mut object = objects::instantiate(cluster, database, template);
        placeholders::fill(
            &mut object,
            placeholders::DATABASE_ID,
            Some(placeholders::database_id(owner)),
        );
        object["metadata"]["name"] = name.as_str().into();
        object["metadata"]["ownerReferences"] = json!([{
            "apiVersion": owner_kind.map(|kind| &kind.api_version),
            "kind": owner_kind.map(|kind| &kind.kind),
            "name": owner_name,
            "uid": owner.uid,
        }]);
        let hash = hash(&object);
        object["metadata"]["annotations"][labels::ANNOTATION_DESIRED] = hash.into();
        all.push(Companion {
            kind: template.kind.clone(),
            name,
            object,
        });
    }
    Ok(all)
}

/// Compares a database's companions with the spec. `live` has the namespace's objects of each of [`kinds`]
/// that can be read. The other kinds are left as they are.
///
/// # Errors
/// A companion is invalid (`TIM-K171`), or another object has its name (`TIM-K104`).
pub fn changes(
    cluster: &TimCluster,
    database: &str,
    owner: &ObjectMeta,
    live: &BTreeMap<ObjectKind, Vec<ObjectMeta>>,
) -> Result<Changes, Report> {
    let wanted = wanted(cluster, database, owner)?;
    let mut changes = Changes::default();
    for companion in &wanted {
        let Some(present) = live.get(&companion.kind) else {
            continue;
        };
        let present = present
            .iter()
            .find(|other| other.name.as_ref() == Some(&companion.name));
        if present.is_some_and(|present| !objects::is_ours(cluster, present)) {
            let observed = format!(
                "{} {} is not a companion of {database}; delete it",
                companion.kind.kind, companion.name
            );
            return Err(Report::new(&NAME_TAKEN, observed));
        }
        let applied = present.and_then(|present| objects::annotation(present, labels::ANNOTATION_DESIRED));
        if applied != companion.object["metadata"]["annotations"][labels::ANNOTATION_DESIRED].as_str() {
            changes.apply.push(companion.clone());
        }
    }
    let mut record = Vec::new();
    for kind in kinds(cluster, owner) {
        let mut is_kept = is_wanted(cluster, &kind) || !live.contains_key(&kind);
        for present in live.get(&kind).into_iter().flatten() {
            let name = present.name.clone().unwrap_or_default();
            let is_in_spec =
                |other: &Companion| other.name == name && is_same_kind(Some(&other.kind), Some(&kind));
            if is_written_for(cluster, owner, present) && !wanted.iter().any(is_in_spec) {
                is_kept = true;
                let uid = present.uid.clone().unwrap_or_default();
                changes.delete.push((kind.clone(), name, uid));
            }
        }
        if is_kept {
            record.push(kind);
        }
    }
    changes.record = (record != recorded(owner)).then(|| json!(record).to_string());
    Ok(changes)
}

/// The database's controller may copy its labels to objects of its own, but marks itself as their controller.
fn is_written_for(cluster: &TimCluster, owner: &ObjectMeta, object: &ObjectMeta) -> bool {
    let mut references = object.owner_references.iter().flatten();
    references.any(|other| Some(&other.uid) == owner.uid.as_ref() && other.controller != Some(true))
        && objects::is_ours(cluster, object)
        && object.deletion_timestamp.is_none()
}
