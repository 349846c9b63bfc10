//! Generates the CustomResourceDefinitions that are committed under `crds/yaml`.

mod compact;

use std::{collections::BTreeMap, sync::OnceLock};

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::CustomResourceExt;
use serde_json::Value;

use crate::{TimBackup, TimCluster, TimRepartition, schema};

/// Generating a definition failed. This is a bug in the types, which this crate's tests detect.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The derived schema cannot be read back.
    #[error("cannot parse the derived schema: {0}")]
    Schema(#[from] serde_json::Error),
    /// The definition cannot be written as YAML.
    #[error("cannot serialise the CRD as YAML: {0}")]
    Yaml(#[from] serde_yaml::Error),
}

/// A definition and the file it is committed as.
#[derive(Debug, Clone)]
pub struct File {
    /// File name in `crds/yaml`.
    pub name: String,
    /// The YAML text.
    pub text: String,
}

/// Returns all definitions in their published form.
///
/// # Errors
/// [`Error`], which a test of this crate rules out.
pub fn definitions() -> Result<Vec<CustomResourceDefinition>, Error> {
    [TimCluster::crd(), TimRepartition::crd(), TimBackup::crd()]
        .iter()
        .map(|definition| schema::published(definition).map_err(Error::from))
        .collect()
}

/// Returns the files of `crds/yaml`.
///
/// # Errors
/// [`Error`], which a test of this crate rules out.
pub fn all() -> Result<Vec<File>, Error> {
    definitions()?
        .iter()
        .map(|definition| {
            let plural = &definition.spec.names.plural;
            let group = &definition.spec.group;
            let text = format!(
                "# Generated from crds/src by `cargo generate`\n{}",
                compact::to_string(&serde_yaml::to_value(definition)?)?
            );
            Ok(File {
                name: format!("{group}_{plural}.yaml"),
                text,
            })
        })
        .collect()
}

/// Returns the OpenAPI schema of a kind, or `None` for an unknown kind.
///
/// # Errors
/// [`Error`], which a test of this crate rules out.
pub fn open_api(kind: &str) -> Result<Option<Value>, Error> {
    // Deriving the schemas takes longer than validating a document.
    static SCHEMAS: OnceLock<BTreeMap<String, Value>> = OnceLock::new();
    if let Some(schemas) = SCHEMAS.get() {
        return Ok(schemas.get(kind).cloned());
    }
    let derived: BTreeMap<String, Value> = definitions()?
        .iter()
        .filter_map(|definition| Some((definition.spec.names.kind.clone(), schema::open_api(definition)?)))
        .collect();
    Ok(SCHEMAS.get_or_init(|| derived).get(kind).cloned())
}
