//! Post-processes the derived schemas for publication.
//!
//! `nullable` is removed, so that the API server prunes nulls before defaulting and every rule treats null as
//! absent. Formats that Kubernetes does not recognise are removed too, because it warns about each of them.

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use schemars::{Schema, SchemaGenerator, json_schema};
use serde_json::{Map, Value, json};

/// The formats in these schemas that Kubernetes recognises.
const KNOWN_FORMATS: [&str; 3] = ["int32", "int64", "date-time"];

/// Returns the schema of an object with arbitrary keys, which is merged into a pod template or the node
/// configuration.
pub(crate) fn open_object(_: &mut SchemaGenerator) -> Schema {
    json_schema!({ "type": "object", "x-kubernetes-preserve-unknown-fields": true })
}

/// Returns the schema of a Kubernetes object of any kind.
pub(crate) fn object_template(_: &mut SchemaGenerator) -> Schema {
    json_schema!({
        "type": "object",
        "x-kubernetes-preserve-unknown-fields": true,
        "required": ["apiVersion", "kind"],
        "properties": {
            "apiVersion": {
                "description": "API group and version, such as postgresql.cnpg.io/v1.",
                "type": "string",
                "maxLength": 320,
                "pattern": "^[-.a-z0-9]+/[a-z0-9]+$",
            },
            "kind": {
                "description": "Kind. Changing it moves the data to new databases, and retires the old ones.",
                "type": "string",
                "maxLength": 63,
                "pattern": "^[A-Z][A-Za-z0-9]*$",
            },
        },
    })
}

/// Returns the schema of the companions of a database's template.
pub(crate) fn companions(generator: &mut SchemaGenerator) -> Schema {
    let mut item = object_template(generator).to_value();
    item["properties"]["apiVersion"]["description"] = "API group and version.".into();
    item["properties"]["kind"]["description"] = "Kind.".into();
    json_schema!({"type": "array", "maxItems": 8, "items": item})
}

/// The form of a label or annotation key, for a CEL `matches`.
const KEY: &str = "^([a-z0-9]([-a-z0-9.]{0,251}[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$";

/// Returns the schema of labels that Kubernetes accepts and that the operator does not set itself.
pub(crate) fn labels(_: &mut SchemaGenerator) -> Schema {
    json_schema!({
        "type": "object",
        "maxProperties": 32,
        "additionalProperties": {
            "type": "string",
            "maxLength": 63,
            "pattern": "^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$",
        },
        "x-kubernetes-validations": [
            {
                "rule": format!("self.all(k, k.matches('{KEY}'))"),
                "message": "TIM-C102 labels: a key must be a name of at most 63 letters, digits, '-', '_' or '.', with an optional DNS prefix",
            },
            {
                "rule": "self.all(k, !k.matches('^(timcluster[.]io/.*|app[.]kubernetes[.]io/(name|instance|component|managed-by))$'))",
                "message": "TIM-C102 labels: the operator sets timcluster.io/* and app.kubernetes.io/name, instance, component and managed-by",
            },
        ],
    })
}

/// Returns the schema of annotations that Kubernetes accepts and that the operator does not set itself.
pub(crate) fn annotations(_: &mut SchemaGenerator) -> Schema {
    json_schema!({
        "type": "object",
        "maxProperties": 32,
        "additionalProperties": {"type": "string", "maxLength": 4096},
        "x-kubernetes-validations": [{
            "rule": format!("self.all(k, k.matches('{KEY}') && !k.startsWith('timcluster.io/'))"),
            "message": "TIM-C102 annotations: a key must be a name of at most 63 letters, digits, '-', '_' or '.', with an optional DNS prefix other than timcluster.io",
        }],
    })
}

/// Returns the schema of a map from compute resource names to quantities.
pub(crate) fn quantities(_: &mut SchemaGenerator) -> Schema {
    json_schema!({
        "type": "object",
        "maxProperties": 8,
        "additionalProperties": {
            "x-kubernetes-int-or-string": true,
            "pattern": "^[+]?([0-9]+[.]?[0-9]*|[.][0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]+)?$",
        },
        "x-kubernetes-validations": [{
            "rule": "self.all(k, k.matches('^(cpu|memory|ephemeral-storage|hugepages-.+|.+/.+)$'))",
            "message": "TIM-C102 pod.resources: a resource must be cpu, memory, ephemeral-storage, hugepages-SIZE or DOMAIN/NAME",
        }],
    })
}

/// Returns the definition in its published form.
pub(crate) fn published(
    definition: &CustomResourceDefinition,
) -> Result<CustomResourceDefinition, serde_json::Error> {
    let mut value = serde_json::to_value(definition)?;
    if let Some(schema) = value.pointer_mut("/spec/versions/0/schema/openAPIV3Schema") {
        polish(schema);
        // Flux takes an object without a status for healthy. The other kinds cannot have this default,
        // because a missing status tells their controllers that the object has been restored.
        if definition.spec.names.kind == "TimCluster" {
            schema["properties"]["status"]["default"] = json!({"observedGeneration": -1});
        }
    }
    serde_json::from_value(value)
}

/// Returns the OpenAPI schema of a published definition, for manifests. They get no default status.
pub(crate) fn open_api(definition: &CustomResourceDefinition) -> Option<Value> {
    let validation = definition.spec.versions.first()?.schema.as_ref()?;
    let mut schema = serde_json::to_value(validation.open_api_v3_schema.as_ref()?).ok()?;
    if let Some(Value::Object(status)) = schema.pointer_mut("/properties/status") {
        status.remove("default");
    }
    Some(schema)
}

fn polish(schema: &mut Value) {
    let Value::Object(node) = schema else { return };
    node.remove("nullable");
    if let Some(Value::String(format)) = node.get("format")
        && !KNOWN_FORMATS.contains(&format.as_str())
    {
        node.remove("format");
    }
    for_each_subschema(node, polish);
}

fn for_each_subschema(node: &mut Map<String, Value>, visit: fn(&mut Value)) {
    if let Some(Value::Object(properties)) = node.get_mut("properties") {
        properties.values_mut().for_each(visit);
    }
    for key in ["items", "additionalProperties"] {
        if let Some(child) = node.get_mut(key) {
            visit(child);
        }
    }
}
