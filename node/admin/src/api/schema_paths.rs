//! Finds where a schema of the OpenAPI document uses a named type, and the values at those places.

use serde_json::Value;
use utoipa::ToSchema;

/// The way from a JSON value to some of the strings in it.
#[derive(Debug)]
pub(super) struct SchemaPath(Vec<Step>);

#[derive(Debug, Clone)]
enum Step {
    Field(String),
    /// Every element of an array.
    Items,
    /// Every key of a map.
    Keys,
    /// Every value of a map.
    Values,
}

impl SchemaPath {
    /// Returns the strings that the path leads to. A value may lack them, if they are optional or belong to
    /// another variant.
    pub(super) fn texts_in<'a>(&self, value: &'a Value) -> Vec<&'a str> {
        let mut texts = Vec::new();
        follow(&self.0, value, &mut texts);
        texts
    }
}

fn follow<'a>(steps: &[Step], value: &'a Value, texts: &mut Vec<&'a str>) {
    match steps {
        [] => texts.extend(value.as_str()),
        [Step::Field(name), rest @ ..] => follow(rest, &value[name.as_str()], texts),
        [Step::Items, rest @ ..] => items(value).for_each(|item| follow(rest, item, texts)),
        [Step::Keys, ..] => texts.extend(entries(value).map(|(key, _)| key.as_str())),
        [Step::Values, rest @ ..] => entries(value).for_each(|(_, item)| follow(rest, item, texts)),
    }
}

/// Returns every place in `schema` that has the type `T`, which must be a component of the document.
pub(super) fn paths_to<T: ToSchema>(document: &Value, schema: &Value) -> Vec<SchemaPath> {
    let name = T::name();
    search(document, schema, &document["components"]["schemas"][&*name])
}

/// It ends because no schema is recursive.
fn search(document: &Value, schema: &Value, wanted: &Value) -> Vec<SchemaPath> {
    let schema = referenced(document, schema).unwrap_or(schema);
    if !schema.is_object() {
        return Vec::new();
    }
    // Definitions are compared rather than references, because utoipa inlines the type of a map's keys.
    if schema == wanted {
        return vec![SchemaPath(Vec::new())];
    }
    let mut paths = Vec::new();
    for part in items(&schema["oneOf"]).chain(items(&schema["allOf"])) {
        paths.extend(search(document, part, wanted));
    }
    let mut children = vec![
        (Step::Items, &schema["items"]),
        (Step::Keys, &schema["propertyNames"]),
        (Step::Values, &schema["additionalProperties"]),
    ];
    for (name, child) in entries(&schema["properties"]) {
        children.push((Step::Field(name.clone()), child));
    }
    for (step, child) in children {
        for mut path in search(document, child, wanted) {
            path.0.insert(0, step.clone());
            paths.push(path);
        }
    }
    paths
}

/// Returns the JSON pointer to the definition of a schema, if it is a reference.
pub(super) fn pointer_of(schema: &Value) -> Option<&str> {
    schema["$ref"].as_str()?.strip_prefix('#')
}

fn referenced<'a>(document: &'a Value, schema: &Value) -> Option<&'a Value> {
    document.pointer(pointer_of(schema)?)
}

/// Returns the members of an object, and nothing for any other value.
pub(super) fn entries(object: &Value) -> impl Iterator<Item = (&String, &Value)> {
    object.as_object().into_iter().flatten()
}

/// Returns the elements of an array, and nothing for any other value.
pub(super) fn items(array: &Value) -> impl Iterator<Item = &Value> {
    array.as_array().into_iter().flatten()
}
