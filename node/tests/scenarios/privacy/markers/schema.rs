//! Fills wire structs with markers, and finds markers in bytes.

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD};
use serde_json::{Map, Value, json};
use std::collections::BTreeSet;
use tim_wire::extension::mailbox::TimMailboxRequest;
use tim_wire::extension::message::FORWARDED;
use tim_wire::extension::{TimKeyBox, TimSessionName};
use tim_wire::{Field, Tid, WireStruct as _};

/// The origin of a marker.
pub(super) struct Marker {
    /// The index of the case that sent it.
    pub(super) case: usize,
    /// The field, such as `toTid.resource`. The reserved keys of a map `extend` are the field `extend[tim.]`.
    pub(super) path: String,
}

/// All markers so far. The marker with the index 12 is the text `zq0012qz`.
#[derive(Default)]
pub(super) struct Markers {
    pub(super) all: Vec<Marker>,
    /// The case of the next markers.
    pub(super) case: usize,
}

impl Markers {
    /// Returns a struct as JSON, with a new marker in every string, binary, list element, map key and map
    /// value. Numbers and flags stay unset.
    pub(super) fn fill(&mut self, fields: &[Field], prefix: &str) -> Value {
        let mut object = Map::new();
        for field in fields {
            let kind: String = field.rust_type.split_whitespace().collect();
            if let Some(value) = self.value(&kind, &format!("{prefix}{}", field.member)) {
                object.insert(field.member.to_owned(), value);
            }
        }
        Value::Object(object)
    }

    fn value(&mut self, kind: &str, path: &str) -> Option<Value> {
        let within = |container: &str| kind.strip_prefix(container)?.strip_suffix('>');
        if let Some(element) = within("Vec<") {
            return Some(Value::Array(vec![self.value(element, path)?]));
        }
        if let Some(element) = within("BTreeMap<String,") {
            let mut map = Map::new();
            let value = self.value(element, path).unwrap_or(json!(1));
            map.insert(self.mark(path), value);
            if path.ends_with("extend") {
                let path = format!("{path}[tim.]");
                map.insert(format!("tim.{}", self.mark(&path)), self.mark(&path).into());
                map.insert(FORWARDED.to_owned(), self.mark(&path).into());
            }
            return Some(Value::Object(map));
        }
        let fields = match kind {
            "bool" | "i8" | "i16" | "i32" | "i64" => return None,
            "String" | "Token" => return Some(self.mark(path).into()),
            "Bytes" => return Some(STANDARD.encode(self.mark(path)).into()),
            "Tid" => Tid::FIELDS,
            "TimKeyBox" => TimKeyBox::FIELDS,
            "TimSessionName" => TimSessionName::FIELDS,
            "TimMailboxRequest" => TimMailboxRequest::FIELDS,
            other => panic!("{path} has the new type {other}; add it to this match"),
        };
        Some(self.fill(fields, &format!("{path}.")))
    }

    fn mark(&mut self, path: &str) -> String {
        let index = self.all.len();
        let case = self.case;
        let path = path.to_owned();
        assert!(index < 10_000, "a marker needs more digits");
        self.all.push(Marker { case, path });
        format!("zq{index:04}qz")
    }
}

/// Applies a JSON merge patch, in which null removes a member.
pub(super) fn patch(target: &mut Value, changes: &Value) {
    let (Some(object), Some(members)) = (target.as_object_mut(), changes.as_object()) else {
        return target.clone_from(changes);
    };
    for (name, change) in members {
        if change.is_null() {
            object.remove(name);
        } else {
            patch(object.entry(name.as_str()).or_insert(Value::Null), change);
        }
    }
}

/// Returns the indices of the markers in some bytes: verbatim, or within base64 or hexadecimal text at any
/// offset.
pub(super) fn find(bytes: &[u8]) -> BTreeSet<usize> {
    let mut found: BTreeSet<usize> = verbatim(bytes).collect();
    let is_base64 = |byte: &u8| byte.is_ascii_alphanumeric() || b"+/-_".contains(byte);
    for run in bytes.split(|byte| !is_base64(byte)).filter(|run| run.len() > 10) {
        let mut text = String::from_utf8_lossy(run).replace('-', "+").replace('_', "/");
        // Completes the last group at each offset.
        text.push_str("AAA");
        for offset in 0..4 {
            let end = offset + (text.len() - offset) / 4 * 4;
            found.extend(verbatim(&STANDARD_NO_PAD.decode(&text[offset..end]).unwrap()));
        }
    }
    let hexadecimal = bytes.split(|byte| !byte.is_ascii_hexdigit());
    for run in hexadecimal.filter(|run| run.len() >= 16) {
        for offset in 0..2 {
            let byte = |pair: &[u8]| u8::from_str_radix(str::from_utf8(pair).unwrap(), 16).unwrap();
            let decoded: Vec<u8> = run[offset..].chunks(2).map(byte).collect();
            found.extend(verbatim(&decoded));
        }
    }
    found
}

fn verbatim(bytes: &[u8]) -> impl Iterator<Item = usize> {
    bytes.windows(8).filter_map(|window| match window {
        [b'z', b'q', digits @ .., b'q', b'z'] => str::from_utf8(digits).ok()?.parse::<usize>().ok(),
        _ => None,
    })
}

#[test]
fn marker_is_found_in_every_encoding_and_at_every_offset() {
    for before in ["", "a", "ab", "abc"] {
        let text = format!("{before}zq0012qz");
        let hexadecimal: Vec<String> = text.bytes().map(|byte| format!("{byte:02x}")).collect();
        for encoded in [STANDARD.encode(&text), hexadecimal.concat(), text] {
            let framed = format!("\"{before}{encoded}\"");
            assert_eq!(find(framed.as_bytes()), BTreeSet::from([12]), "{framed}");
        }
    }
}
