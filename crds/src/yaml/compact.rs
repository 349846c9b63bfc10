//! Writes YAML with one line for each small or innermost mapping, such as the schema of a Secret reference.
//!
//! `serde_yaml` writes only block style, in which indentation makes up 40 % of a deeply nested schema.

use serde_yaml::{Mapping, Value};

/// Words that YAML 1.1, which Kubernetes reads, does not treat as strings.
const RESERVED: [&str; 9] = ["y", "n", "yes", "no", "on", "off", "true", "false", "null"];

/// The most bytes of a line that has nested mappings.
const NESTED_LINE_BYTES_MAX: usize = 1_000;

/// Returns the text of a document.
pub(super) fn to_string(document: &Value) -> Result<String, serde_json::Error> {
    Ok(lines(document)?.join("\n") + "\n")
}

fn lines(value: &Value) -> Result<Vec<String>, serde_json::Error> {
    match value {
        Value::Mapping(entries) if !is_one_line(value) => block_mapping(entries),
        Value::Sequence(items) if !is_one_line(value) => block_sequence(items),
        _ => Ok(vec![flow(value)?]),
    }
}

fn is_one_line(value: &Value) -> bool {
    is_flat(value) || flow(value).is_ok_and(|line| line.len() <= NESTED_LINE_BYTES_MAX)
}

/// Returns whether no mapping is nested in the value.
fn is_flat(value: &Value) -> bool {
    let has_no_mapping = |child: &Value| !child.is_mapping() && is_flat(child);
    match value {
        Value::Mapping(entries) => entries.values().all(has_no_mapping),
        Value::Sequence(items) => items.iter().all(has_no_mapping),
        _ => true,
    }
}

fn block_mapping(entries: &Mapping) -> Result<Vec<String>, serde_json::Error> {
    let mut block = Vec::new();
    for (key, value) in entries {
        if is_one_line(value) {
            block.push(flow_entry((key, value))?);
        } else {
            let indent = if value.is_mapping() { "  " } else { "" };
            block.push(format!("{}:", flow(key)?));
            block.extend(lines(value)?.iter().map(|line| format!("{indent}{line}")));
        }
    }
    Ok(block)
}

fn block_sequence(items: &[Value]) -> Result<Vec<String>, serde_json::Error> {
    let mut block = Vec::new();
    for item in items {
        for (index, line) in lines(item)?.iter().enumerate() {
            let marker = if index == 0 { '-' } else { ' ' };
            block.push(format!("{marker} {line}"));
        }
    }
    Ok(block)
}

fn flow(value: &Value) -> Result<String, serde_json::Error> {
    match value {
        Value::Mapping(entries) => {
            let entries: Vec<String> = entries.iter().map(flow_entry).collect::<Result<_, _>>()?;
            Ok(format!("{{{}}}", entries.join(", ")))
        }
        Value::Sequence(items) => {
            let items: Vec<String> = items.iter().map(flow).collect::<Result<_, _>>()?;
            Ok(format!("[{}]", items.join(", ")))
        }
        Value::String(text) if is_plain(text) => Ok(text.clone()),
        // A JSON scalar is also a YAML scalar.
        scalar => serde_json::to_string(scalar),
    }
}

fn flow_entry((key, value): (&Value, &Value)) -> Result<String, serde_json::Error> {
    Ok(format!("{}: {}", flow(key)?, flow(value)?))
}

/// Returns whether the string needs no quotes.
fn is_plain(text: &str) -> bool {
    text.starts_with(|first: char| first.is_ascii_alphabetic())
        && text
            .chars()
            .all(|next| next.is_ascii_alphanumeric() || "-./_".contains(next))
        && !RESERVED.iter().any(|word| word.eq_ignore_ascii_case(text))
}
