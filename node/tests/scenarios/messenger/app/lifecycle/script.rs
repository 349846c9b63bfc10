//! The syntax of scenarios, and their patterns.

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;

use serde_json::Value;

pub(super) type Variables = BTreeMap<String, String>;

/// A line, and the lines that are indented below it.
pub(super) struct Step {
    place: String,
    text: String,
    pub(super) steps: Vec<Step>,
}

impl fmt::Display for Step {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}: {}", self.place, self.text)
    }
}

impl Step {
    /// Replaces the variables, and splits the line into JSON values. Any other word is a string.
    pub(super) fn words(&self, variables: &Variables) -> Result<Vec<Value>, String> {
        let mut parts = self.text.split('$');
        let mut line = parts.next().unwrap().to_owned();
        for part in parts {
            let end = part.find(|it: char| !it.is_ascii_alphanumeric());
            let (name, rest) = part.split_at(end.unwrap_or(part.len()));
            line.push_str(variables.get(name).ok_or_else(|| format!("${name} is not set"))?);
            line.push_str(rest);
        }
        let mut words = Vec::new();
        let mut rest = line.as_str();
        while !rest.is_empty() {
            let mut end = rest.find(' ').unwrap_or(rest.len());
            if rest.starts_with(['"', '[', '{']) {
                let mut values = serde_json::Deserializer::from_str(rest).into_iter::<Value>();
                values.next().unwrap().map_err(|error| error.to_string())?;
                end = values.byte_offset();
            }
            let word = &rest[..end];
            words.push(serde_json::from_str::<Value>(word).unwrap_or_else(|_| word.into()));
            rest = rest[end..].trim_start();
        }
        Ok(words)
    }
}

pub(super) struct Script(Vec<Step>);

impl Script {
    pub(super) fn read(directory: &Path) -> Self {
        let entries = std::fs::read_dir(directory).unwrap();
        let mut names: Vec<String> = entries
            .map(|it| it.unwrap().file_name().into_string().unwrap())
            .collect();
        names.retain(|name| name.ends_with(".txt"));
        names.sort();
        let mut blocks: Vec<Step> = Vec::new();
        for name in names {
            let content = std::fs::read_to_string(directory.join(&name)).unwrap();
            for (index, line) in content.lines().enumerate() {
                let text = line.trim_start().to_owned();
                let place = format!("{name}:{}", index + 1);
                if text.is_empty() || text.starts_with('#') {
                    continue;
                }
                let depth = (line.len() - text.len()) / 2;
                let is_block = text.starts_with("scenario ") || text.starts_with("define ");
                assert_eq!(is_block, depth == 0, "{place}: wrong indentation");
                let mut siblings = &mut blocks;
                for _ in 0..depth {
                    let parent = siblings.last_mut();
                    siblings = &mut parent
                        .unwrap_or_else(|| panic!("{place}: wrong indentation"))
                        .steps;
                }
                let steps = Vec::new();
                siblings.push(Step { place, text, steps });
            }
        }
        Self(blocks)
    }

    pub(super) fn scenarios(&self) -> impl Iterator<Item = &Step> {
        self.0.iter().filter(|block| block.text.starts_with("scenario "))
    }

    pub(super) fn definition(&self, name: &str) -> Option<&Step> {
        self.0
            .iter()
            .find(|block| block.text.strip_prefix("define ") == Some(name))
    }
}

/// Returns a string without its quotes, and anything else as JSON.
pub(super) fn plain(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

/// Compares a result with a pattern, and sets the variables that the pattern captures.
pub(super) fn fits(value: &Value, pattern: &Value, variables: &mut Variables) -> bool {
    match pattern {
        Value::String(name) if name.starts_with('?') => {
            variables.insert(name[1..].to_owned(), plain(value));
            !value.is_null()
        }
        Value::Array(patterns) => value.as_array().is_some_and(|items| {
            items.len() == patterns.len()
                && items
                    .iter()
                    .zip(patterns)
                    .all(|(item, it)| fits(item, it, variables))
        }),
        Value::Object(fields) => fields.iter().all(|(key, it)| match (key.as_str(), value) {
            ("length", Value::Array(items)) => it.as_u64() == Some(items.len() as u64),
            ("last", Value::Array(items)) => items.last().is_some_and(|item| fits(item, it, variables)),
            ("one", Value::Array(items)) => {
                let mut found = items.iter().filter(|item| fits(item, it, &mut Variables::new()));
                found.next().is_some_and(|item| fits(item, it, variables)) && found.next().is_none()
            }
            ("none", Value::Array(items)) => !items.iter().any(|item| fits(item, it, &mut Variables::new())),
            ("below", Value::Number(number)) => number.as_f64() < it.as_f64(),
            ("above", Value::Number(number)) => it.is_number() && number.as_f64() > it.as_f64(),
            ("contains", Value::String(text)) => text.contains(&plain(it)),
            (_, Value::Object(_)) => fits(&value[key], it, variables),
            _ => false,
        }),
        _ => value == pattern,
    }
}

#[test]
fn patterns_refuse_other_values() {
    let cases = serde_json::json!([
        [{"a": 1}, {"a": 1, "b": 2}, {"b": 1}],
        [[1], [1], [1, 1]],
        [{"length": 0}, [], null],
        [{"last": 2}, [1, 2], [2, 1]],
        [{"one": 1}, [1, 2], [1, 1]],
        [{"none": 1}, [2], [2, 1]],
        [{"above": 1, "below": 3}, 2, 3],
        [{"contains": "b"}, "abc", "a"],
        ["?name", 1, null],
    ]);
    for case in cases.as_array().unwrap() {
        let verdicts = [1_usize, 2].map(|index| fits(&case[index], &case[0], &mut Variables::new()));
        assert_eq!(verdicts, [true, false], "{case}");
    }
}
