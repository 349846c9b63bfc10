//! Every documented configuration key is read by the node, and every documented metric is emitted.
//!
//! These tests search the sources. They find a key or metric that was never wired up, but not one that is
//! wired up wrongly.
#![allow(clippy::unwrap_used, reason = "tests")]

use crate::error_codes::{Source, capitalised_words, has_word, sources};
use std::collections::{BTreeSet, HashMap, HashSet};

/// Keys that reach the node through a method of their section, as (type, field, method).
const READ_THROUGH_METHODS: [(&str, &str, &str); 12] = [
    ("Accounts", "local_registration", "trusts_local_clients"),
    ("ChatPage", "accent_color", "accents"),
    ("ChatPage", "dark_accent_color", "accents"),
    ("S3", "endpoint", "endpoint_url"),
    ("Storage", "connections_max", "connections_per_node"),
    ("Identity", "engine_shards", "engine_shards_for"),
    ("Federation", "directory_node", "is_directory_node"),
    ("Listener", "certificate_file", "certificate"),
    ("Listener", "key_file", "certificate"),
    ("ServerApi", "certificate_file", "certificate"),
    ("ServerApi", "key_file", "certificate"),
    ("Partitioning", "layout", "ranges"),
];

/// A public field of a configuration struct.
struct Field {
    owner: String,
    name: String,
    kind: String,
}

/// Removes comments and string literals, which often mention keys that the code does not read.
fn code(text: &str) -> String {
    let lines = text.lines().filter(|line| !line.trim_start().starts_with("//"));
    lines
        .flat_map(|line| line.split('"').step_by(2).chain(["\n"]))
        .collect()
}

fn fields(sources: &[Source]) -> Vec<Field> {
    let mut fields = Vec::new();
    for source in sources
        .iter()
        .filter(|source| source.path.starts_with("node/shared/config/src"))
    {
        let mut owner = "";
        let mut lines = source.text.lines();
        while let Some(line) = lines.next() {
            if line.trim() == "#[serde(skip)]" {
                // That field is no key.
                lines.next();
            } else if let Some(rest) = line.strip_prefix("pub struct ") {
                owner = rest.trim_end_matches(" {");
            } else if let Some((name, kind)) = line
                .strip_prefix("    pub ")
                .and_then(|rest| rest.split_once(": "))
                && !name.contains(' ')
            {
                fields.push(Field {
                    owner: owner.to_owned(),
                    name: name.to_owned(),
                    kind: kind.trim_end_matches(',').to_owned(),
                });
            }
        }
    }
    fields
}

/// Collects the keys below a section as (path, field).
fn keys<'a>(fields: &'a [Field], owner: &str, prefix: &str, found: &mut Vec<(String, &'a Field)>) {
    for field in fields.iter().filter(|field| field.owner == owner) {
        let path = format!("{prefix}{}", field.name);
        if fields.iter().any(|inner| inner.owner == field.kind) {
            keys(fields, &field.kind, &format!("{path}."), found);
        } else {
            found.push((path, field));
        }
    }
}

/// Returns the names that follow a dot.
fn members(code: &str) -> HashSet<&str> {
    let is_boundary = |next: char| !next.is_alphanumeric() && next != '_';
    code.split('.')
        .skip(1)
        .filter_map(|rest| rest.split(is_boundary).next())
        .collect()
}

#[test]
fn every_configuration_key_is_read_by_the_node() {
    let sources = sources();
    let fields = fields(&sources);
    let mut all = Vec::new();
    keys(&fields, "NodeConfig", "", &mut all);
    let documented = tim_config::reference::sections();
    assert_eq!(
        all.len(),
        documented.iter().map(|section| section.keys.len()).sum::<usize>()
    );
    let readers: Vec<String> = sources
        .iter()
        .filter(|source| source.path.starts_with("node/") && !source.path.starts_with("node/shared/config/"))
        .map(|source| code(&source.text))
        .collect();
    let accessed: Vec<HashSet<&str>> = readers.iter().map(|code| members(code)).collect();
    let is_read = |path: &str, field: &Field| {
        let method = READ_THROUGH_METHODS
            .iter()
            .find(|(owner, name, _)| *owner == field.owner && *name == field.name);
        let member = method.map_or(field.name.as_str(), |(.., method)| *method);
        // Several sections have a `connections_max`, so the reading file must also name the section or its
        // type.
        let is_unique = fields.iter().filter(|other| other.name == field.name).count() == 1;
        let section = path.rsplit('.').nth(1).unwrap();
        readers.iter().zip(&accessed).any(|(code, names)| {
            names.contains(member) && (is_unique || has_word(code, section) || has_word(code, &field.owner))
        })
    };
    let unread = all.iter().filter(|(path, field)| !is_read(path, field));
    let unread: Vec<&str> = unread.map(|(path, _)| path.as_str()).collect();
    assert!(unread.is_empty(), "accepted but never read: {unread:?}");
}

#[test]
fn every_metric_is_emitted() {
    let sources = sources();
    let (telemetry, programs): (Vec<_>, Vec<_>) = sources
        .iter()
        .partition(|source| source.path.starts_with("node/shared/telemetry/"));
    let programs: String = programs.iter().map(|source| code(&source.text)).collect();
    let compact: String = programs.split_whitespace().collect();
    let constants: BTreeSet<&str> = telemetry
        .iter()
        .flat_map(|source| source.text.lines())
        // An entry of `metrics!` begins with `CONSTANT: Kind = "name" {`.
        .filter(|line| line.contains(" = \"") && line.ends_with("\" {"))
        .filter_map(|line| Some(line.trim().split_once(": ")?.0))
        .collect();
    assert_eq!(constants.len(), tim_telemetry::names::METRICS.len());
    let mut lines_by_word: HashMap<&str, Vec<&str>> = HashMap::new();
    for line in programs.lines() {
        for word in capitalised_words(line) {
            lines_by_word.entry(word).or_default().push(line);
        }
    }
    let recording: HashSet<&str> = compact
        .match_indices(".add(")
        .chain(compact.match_indices(".record("))
        .filter_map(|(start, _)| Some(compact[..start].rsplit_once('.')?.1))
        .collect();
    let is_emitted = |constant: &str| {
        let mut uses = lines_by_word.get(constant).into_iter().flatten();
        uses.any(|line| match line.trim().split_once(": ") {
            // An instrument in a struct field does nothing until a value is recorded.
            Some((field, value))
                if ["counter(", "histogram(", "gauge("]
                    .iter()
                    .any(|call| value.contains(call)) =>
            {
                recording.contains(field)
            }
            _ => true,
        })
    };
    let silent: Vec<&str> = constants
        .into_iter()
        .filter(|constant| !is_emitted(constant))
        .collect();
    assert!(silent.is_empty(), "documented but never emitted: {silent:?}");
}
