//! `docs/reference/admin-api.md` from the OpenAPI document.

use super::{cell, page_head};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

const PREFIX: &str = "/api/v1";
const TYPES: &str = "#/components/schemas/";

const LEAD: &str = "Every path on this page follows `/api/v1` on the [admin port](ports.md). \
    A request carries its token in the header `Authorization: Bearer TOKEN`, and an error is a [Problem](#problem-type). \
    The [OpenAPI document](administrators-api.json) has the same content for code generators.";

struct Operation<'a> {
    /// The method and the path.
    title: String,
    definition: &'a Value,
}

struct Page<'a> {
    text: String,
    types: &'a Value,
    /// The types that the text links to, which the last section must define.
    linked: BTreeSet<&'a str>,
}

pub(super) fn render(openapi: &str) -> String {
    // An unreadable document gives an empty page, which the tests below report.
    let document: Value = serde_json::from_str(openapi).unwrap_or_default();
    let mut page = Page {
        text: page_head("Admin API", LEAD),
        types: &document["components"]["schemas"],
        linked: BTreeSet::from(["Problem"]),
    };
    page.paragraph(&prose(&document["info"]["description"]));
    let by_tag = operations_by_tag(&document);
    let sections: Vec<String> = by_tag.keys().map(|tag| link(&capitalised(tag))).collect();
    page.paragraph(&format!("{} · {}", sections.join(" · "), link("Types")));
    for (tag, operations) in &by_tag {
        page.paragraph(&format!("## {}", capitalised(tag)));
        if let Some(declared) = items(&document["tags"]).find(|declared| declared["name"] == *tag) {
            page.paragraph(&prose(&declared["description"]));
        }
        let rows = operations.iter().map(|operation| {
            let summary = cell(&prose(&operation.definition["summary"]));
            format!("| {} | {summary} |\n", link(&operation.title))
        });
        page.table("| Request | Purpose |\n|---|---|\n", &rows.collect::<String>());
        for operation in operations {
            page.operation(operation);
        }
    }
    page.linked_types();
    page.text.trim_end().to_owned() + "\n"
}

fn operations_by_tag(document: &Value) -> BTreeMap<&str, Vec<Operation<'_>>> {
    let mut by_tag: BTreeMap<&str, Vec<Operation<'_>>> = BTreeMap::new();
    for (path, methods) in entries(&document["paths"]) {
        for (method, definition) in entries(methods) {
            let title = format!("`{} {}`", method.to_uppercase(), path.trim_start_matches(PREFIX));
            let tag = definition["tags"][0].as_str().unwrap_or("other");
            by_tag
                .entry(tag)
                .or_default()
                .push(Operation { title, definition });
        }
    }
    by_tag
}

impl<'a> Page<'a> {
    fn paragraph(&mut self, text: &str) {
        if !text.is_empty() {
            let _ = writeln!(self.text, "{text}\n");
        }
    }

    fn table(&mut self, head: &str, rows: &str) {
        if !rows.is_empty() {
            let _ = writeln!(self.text, "{head}{rows}");
        }
    }

    fn operation(&mut self, operation: &Operation<'a>) {
        let definition = operation.definition;
        self.paragraph(&format!("### {}", operation.title));
        self.paragraph(&prose(&definition["summary"]));
        self.paragraph(&prose(&definition["description"]));
        let roles = items(&definition["security"]).flat_map(|requirement| items(&requirement["token"]));
        self.paragraph(&format!("**Role:** {}", alternatives(roles)));

        let mut rows = String::new();
        for parameter in items(&definition["parameters"]) {
            let name = prose(&parameter["name"]);
            let place = prose(&parameter["in"]);
            let required = required(parameter["required"] == true && place != "path");
            let kind = self.type_name(&parameter["schema"]);
            let description = cell(&prose(&parameter["description"]));
            let _ = writeln!(rows, "| `{name}` | {place} | {kind}{required} | {description} |");
        }
        self.table(
            "| Parameter | In | Type | Description |\n|---|---|---|---|\n",
            &rows,
        );

        let body = &definition["requestBody"];
        for (media_type, content) in entries(&body["content"]) {
            let description = prose(&body["description"]);
            self.paragraph(format!("**Body:** `{media_type}`. {description}").trim_end());
            let schema = &content["schema"];
            let schema = type_reference(schema).map_or(schema, |name| &self.types[name]);
            self.definition(schema);
            if let Some(example) = content.get("example").or(schema["examples"].get(0)) {
                self.paragraph(&format!("```json\n{example:#}\n```"));
            }
        }
        self.responses(&definition["responses"]);
    }

    fn responses(&mut self, responses: &'a Value) {
        let mut rows = String::new();
        // The default response is the error, which the lead describes once.
        for (status, response) in entries(responses).filter(|(status, _)| *status != "default") {
            let mut bodies = Vec::new();
            for (media_type, content) in entries(&response["content"]) {
                if media_type.ends_with("json") {
                    bodies.push(self.type_name(&content["schema"]));
                } else {
                    bodies.push(format!("`{media_type}`"));
                }
            }
            let description = cell(&prose(&response["description"]));
            let _ = writeln!(rows, "| {status} | {} | {description} |", bodies.join(" or "));
        }
        self.table("| Status | Body | Meaning |\n|---|---|---|\n", &rows);
    }

    /// Writes the fields of an object, or the values of any other type.
    fn definition(&mut self, schema: &'a Value) {
        let rows = self.field_rows(schema);
        self.table("| Field | Type | Description |\n|---|---|---|\n", &rows);
        if rows.is_empty() && !schema.is_null() {
            let kind = self.type_name(schema);
            self.paragraph(&format!("Type: {kind}"));
        }
    }

    fn field_rows(&mut self, schema: &'a Value) -> String {
        let mut rows = String::new();
        for part in items(&schema["allOf"]) {
            rows += &self.field_rows(type_reference(part).map_or(part, |name| &self.types[name]));
        }
        for (name, field) in entries(&schema["properties"]) {
            let kind = self.type_name(field);
            let required = required(items(&schema["required"]).any(|required| required == name));
            // A field of a named type can have its description one level down.
            let inner = items(&field["oneOf"]).chain(items(&field["allOf"]));
            let mut parts = std::iter::once(field).chain(inner);
            let description = parts.find_map(|part| part.get("description")).map(prose);
            let description = cell(&description.unwrap_or_default());
            let _ = writeln!(rows, "| `{name}` | {kind}{required} | {description} |");
        }
        rows
    }

    /// Names a type in a few words. `null` is left out, because the field is already shown as optional.
    fn type_name(&mut self, schema: &'a Value) -> String {
        if let Some(name) = type_reference(schema) {
            self.linked.insert(name);
            return format!("[{name}](#{}-type)", name.to_lowercase());
        }
        if schema["enum"].is_array() {
            return alternatives(items(&schema["enum"]));
        }
        if let Some(first) = schema["allOf"].get(0) {
            return self.type_name(first);
        }
        if schema["oneOf"].is_array() {
            let options = items(&schema["oneOf"]).filter(|option| option["type"] != "null");
            let names: Vec<String> = options.map(|option| self.type_name(option)).collect();
            return names.join(" or ");
        }
        let kind = items(&schema["type"]).find(|kind| *kind != "null");
        match kind.unwrap_or(&schema["type"]).as_str() {
            Some("array") => format!("list of {}", self.type_name(&schema["items"])),
            Some("object") if schema["additionalProperties"].is_object() => {
                format!("map of {}", self.type_name(&schema["additionalProperties"]))
            }
            Some(kind) => kind.to_owned(),
            None => "any".to_owned(),
        }
    }

    fn linked_types(&mut self) {
        let operations = std::mem::take(&mut self.text);
        // A definition can link to further types, so they are sorted only at the end.
        let mut sections = BTreeMap::new();
        while let Some(name) = self
            .linked
            .iter()
            .copied()
            .find(|name| !sections.contains_key(name))
        {
            let schema = &self.types[name];
            self.paragraph(&format!("### `{name}` type"));
            self.paragraph(&prose(&schema["description"]));
            self.definition(schema);
            sections.insert(name, std::mem::take(&mut self.text));
        }
        self.text = operations;
        self.paragraph("## Types");
        self.text.extend(sections.into_values());
    }
}

fn entries(object: &Value) -> impl Iterator<Item = (&String, &Value)> {
    object.as_object().into_iter().flatten()
}

fn items(array: &Value) -> impl Iterator<Item = &Value> {
    array.as_array().into_iter().flatten()
}

fn prose(text: &Value) -> String {
    text.as_str().unwrap_or_default().to_owned()
}

fn type_reference(schema: &Value) -> Option<&str> {
    schema["$ref"].as_str()?.strip_prefix(TYPES)
}

fn required(is_required: bool) -> &'static str {
    if is_required { ", required" } else { "" }
}

fn alternatives<'a>(values: impl Iterator<Item = &'a Value>) -> String {
    let quoted: Vec<String> = values.map(|value| format!("`{}`", prose(value))).collect();
    quoted.join(" or ")
}

fn capitalised(tag: &str) -> String {
    let mut characters = tag.chars();
    let first = characters.next().map(|first| first.to_ascii_uppercase());
    first.into_iter().chain(characters).collect()
}

/// Links to a heading of this page by the anchor that GitHub gives it.
fn link(heading: &str) -> String {
    let is_dropped = |character: char| !character.is_alphanumeric() && !" -_".contains(character);
    let anchor = heading.to_lowercase().replace(is_dropped, "").replace(' ', "-");
    format!("[{heading}](#{anchor})")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_route_has_a_section_with_an_anchor_of_its_own() {
        let page = render(&tim_node::administrators_api());
        for route in tim_node_admin::routes() {
            let path = route.path.trim_start_matches(PREFIX);
            assert!(
                page.contains(&format!("\n### `{} {path}`\n", route.method)),
                "{path}"
            );
        }
        let mut anchors = BTreeSet::new();
        for heading in page.lines().filter(|line| line.starts_with('#')) {
            let link = link(heading.trim_start_matches(['#', ' ']));
            let (_, anchor) = link.rsplit_once('#').unwrap();
            assert!(anchors.insert(anchor.to_owned()), "{heading}");
        }
    }

    #[test]
    fn body_is_shown_in_place_and_linked_types_are_defined() {
        let page = render(
            r##"{"paths": {"/api/v1/rooms": {"post": {
                "tags": ["rooms"],
                "security": [{"token": ["operate"]}, {"token": ["bot"]}],
                "requestBody": {"content": {"application/json": {"schema": {"$ref": "#/components/schemas/New"}}}}
            }}},
            "components": {"schemas": {
                "New": {"required": ["ids"], "examples": [{"ids": []}], "properties": {
                    "kind": {"allOf": [{"enum": ["a"], "description": "Kind."}]},
                    "ids": {"type": "array", "items": {"type": "string"}, "description": "A|B"},
                    "owner": {"oneOf": [{"type": "null"}, {"$ref": "#/components/schemas/Owner", "description": "Who."}]}
                }},
                "Owner": {"properties": {"rank": {"$ref": "#/components/schemas/Rank"}}},
                "Rank": {"type": "string", "enum": ["low", "high"]}
            }}}"##,
        );
        for expected in [
            "**Role:** `operate` or `bot`",
            "| `ids` | list of string, required | A\\|B |",
            "| `kind` | `a` | Kind. |",
            "```json\n{\n  \"ids\": []\n}\n```",
            "| `owner` | [Owner](#owner-type) | Who. |",
            "### `Rank` type\n\nType: `low` or `high`",
        ] {
            assert!(page.contains(expected), "{expected}\n{page}");
        }
        assert!(!page.contains("`New` type"), "{page}");
    }
}
