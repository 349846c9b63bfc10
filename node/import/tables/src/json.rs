//! Reads JSON objects one at a time: from an array, from an object's only array, or from JSON Lines.
//!
//! This module finds where values end, and `serde_json` decodes them. Numbers keep their digits.

use crate::error::{Error, shown};
use crate::row::{COLUMNS_MAX, Cell, Row, Rows, too_many_columns};
use crate::text::{Input, Text};
use serde_json::Value;
use std::collections::HashMap;

/// The values of `type` in the bulk format.
pub(crate) const RECORD_TYPES: [&str; 7] = [
    "account",
    "friendship",
    "block",
    "room",
    "member",
    "message",
    "read",
];
/// The size of the input of [`is_json_lines`], unless the file is shorter.
const START_BYTES: usize = 4 << 10;
const KEY_BYTES_MAX: usize = 1 << 10;

/// Returns whether the first 4 KiB of a file's text are in the bulk format: JSON Lines whose objects have a
/// record's `type`. Any other file, including an empty one and JSON Lines without `type`, is for
/// [`open`](crate::open).
#[must_use]
pub fn is_json_lines(first_bytes: &[u8]) -> bool {
    let text = String::from_utf8_lossy(first_bytes);
    let compact: String = text.split_whitespace().collect();
    // Records have no arrays of objects, so one is a wrapper's.
    let (records, wrapped) = compact.split_at(compact.find("[{").unwrap_or(compact.len()));
    let has_type = |name: &&str| records.contains(&format!(r#""type":"{name}""#));
    let is_cut_off = first_bytes.len() >= START_BYTES && !text.contains(['\r', '\n']) && wrapped.is_empty();
    records.starts_with('{') && (RECORD_TYPES.iter().any(has_type) || is_cut_off)
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Shape {
    Lines,
    Array,
    Wrapped,
}

pub(crate) struct Reader {
    text: Text,
    shape: Shape,
    columns: Vec<String>,
    indexes: HashMap<String, usize>,
}

impl Reader {
    /// Returns `None` if the input is not JSON.
    pub(crate) fn open(input: &Input) -> Result<Option<Self>, Error> {
        let mut reader = Self::new(input)?;
        while matches!(reader.peek()?, Some(b'`' | b'/')) {
            let line = reader.text.begin_row();
            while reader
                .text
                .take_if(|byte| byte != b'\r' && byte != b'\n')?
                .is_some()
            {}
            if matches!(reader.peek()?, Some(b'[' | b'{')) {
                return Err(Error::syntax(
                    line,
                    "JSON allows no comments or code fences; remove them",
                ));
            }
        }
        if reader.accept(b'[')? {
            // Otherwise it is a CSV header such as `[username],[password_hash]`.
            let is_json = reader.peek()?.is_none_or(|byte| !byte.is_ascii_alphabetic());
            reader.shape = Shape::Array;
            return Ok(is_json.then_some(reader));
        }
        if reader.peek()? != Some(b'{') {
            return Ok(None);
        }
        let mut probe = Self::new(input)?;
        if probe.value().is_ok() && probe.peek()? == Some(b'{') {
            return Ok(Some(reader));
        }
        reader.accept(b'{')?;
        if !reader.find_array()? {
            return Self::new(input).map(Some);
        }
        reader.shape = Shape::Wrapped;
        Ok(Some(reader))
    }

    fn new(input: &Input) -> Result<Self, Error> {
        Ok(Self {
            text: input.text()?,
            shape: Shape::Lines,
            columns: Vec::new(),
            indexes: HashMap::new(),
        })
    }

    /// Returns the next byte that is not white space.
    fn peek(&mut self) -> Result<Option<u8>, Error> {
        while self.text.take_if(|byte| byte.is_ascii_whitespace())?.is_some() {}
        self.text.peek()
    }

    fn accept(&mut self, wanted: u8) -> Result<bool, Error> {
        self.peek()?;
        Ok(self.text.take_if(|byte| byte == wanted)?.is_some())
    }

    fn invalid(&self, cause: &str) -> Error {
        let reason = format!("invalid JSON: {cause}; fix it, or export the file again if it is truncated");
        Error::syntax(self.text.line(), reason)
    }

    /// Returns the text of the next value, unvalidated.
    fn value(&mut self) -> Result<Vec<u8>, Error> {
        let mut bytes = Vec::new();
        if !matches!(self.peek()?, Some(b'{' | b'[' | b'"')) {
            while let Some(byte) = self
                .text
                .take_if(|byte| byte.is_ascii_alphanumeric() || b"+-.".contains(&byte))?
            {
                bytes.push(byte);
            }
            return if bytes.is_empty() {
                Err(self.invalid("expected a value"))
            } else {
                Ok(bytes)
            };
        }
        let mut depth = 0_usize;
        let mut in_string = false;
        let mut is_escaped = false;
        while let Some(byte) = self.text.take()? {
            bytes.push(byte);
            match byte {
                _ if is_escaped => is_escaped = false,
                b'\\' if in_string => is_escaped = true,
                b'"' => in_string = !in_string,
                b'{' | b'[' if !in_string => depth += 1,
                b'}' | b']' if !in_string => depth -= 1,
                _ => {}
            }
            if depth == 0 && !in_string {
                return Ok(bytes);
            }
        }
        Err(self.invalid("the file ends inside a value"))
    }

    /// Reads the comma after an item, unless `close` follows.
    fn end_item(&mut self, close: u8) -> Result<(), Error> {
        if self.accept(b',')? || self.peek()? == Some(close) {
            return Ok(());
        }
        Err(self.invalid(&format!("expected a comma or {}", char::from(close))))
    }

    /// Returns an object's next key, or `None` at its end.
    fn key(&mut self) -> Result<Option<String>, Error> {
        if self.accept(b'}')? {
            return Ok(None);
        }
        let key = match self.peek()? {
            Some(b'"') => serde_json::from_slice::<String>(&self.value()?).ok(),
            _ => None,
        };
        match key {
            Some(key) if key.len() <= KEY_BYTES_MAX && self.accept(b':')? => Ok(Some(key)),
            _ => Err(self.invalid("expected a key of at most 1 KiB in double quotes, and a colon")),
        }
    }

    /// Advances through a wrapper into its next array of objects. Returns false at the wrapper's end.
    fn find_array(&mut self) -> Result<bool, Error> {
        while self.key()?.is_some() {
            if !self.accept(b'[')? {
                self.value()?;
            } else if self.peek()? == Some(b'{') {
                return Ok(true);
            } else {
                while !self.accept(b']')? {
                    self.value()?;
                    self.end_item(b']')?;
                }
            }
            self.end_item(b'}')?;
        }
        Ok(false)
    }

    /// Checks the text after the array.
    fn finish(&mut self) -> Result<(), Error> {
        if std::mem::replace(&mut self.shape, Shape::Lines) == Shape::Wrapped {
            self.end_item(b'}')?;
            if self.find_array()? {
                let reason =
                    "the object has a second array of objects; save each in its own file, as with jq .users";
                return Err(Error::syntax(self.text.line(), reason));
            }
        }
        match self.peek()? {
            Some(_) => Err(self.invalid("text follows the end of the array")),
            None => Ok(()),
        }
    }

    /// Reads an object after its `{`. The keys of its `profile` become columns too.
    fn object(&mut self, prefix: &str, fields: &mut Vec<(usize, Vec<u8>)>) -> Result<(), Error> {
        while let Some(key) = self.key()? {
            if prefix.is_empty() && key.eq_ignore_ascii_case("profile") && self.accept(b'{')? {
                self.object("profile.", fields)?;
            } else {
                fields.push((self.column(format!("{prefix}{key}"))?, self.value()?));
            }
            self.end_item(b'}')?;
        }
        Ok(())
    }

    fn column(&mut self, name: String) -> Result<usize, Error> {
        if let Some(index) = self.indexes.get(&name) {
            return Ok(*index);
        }
        let index = self.columns.len();
        if index == COLUMNS_MAX {
            return Err(too_many_columns(self.text.line()));
        }
        self.indexes.insert(name.clone(), index);
        self.columns.push(name);
        Ok(index)
    }

    fn cells(&self, fields: Vec<(usize, Vec<u8>)>) -> Result<Vec<Cell>, String> {
        let mut cells = vec![None; self.columns.len()];
        for (index, bytes) in fields {
            let key = || shown(&self.columns[index]);
            let cell = cell(&bytes).ok_or_else(|| {
                format!(
                    "the value of {} is not valid JSON; check its quotes and escapes",
                    key()
                )
            })?;
            if cells[index].replace(cell).is_some() {
                return Err(format!("the key {} occurs twice; remove one", key()));
            }
        }
        Ok(cells.into_iter().map(Option::unwrap_or_default).collect())
    }
}

fn cell(bytes: &[u8]) -> Option<Cell> {
    // Python writes NaN for a missing value.
    if bytes == b"null" || bytes == b"NaN" {
        return Some(Cell::default());
    }
    let whole: Value = serde_json::from_slice(bytes).ok()?;
    let mut value = &whole;
    // MongoDB's extended JSON.
    while let Some(inner) = ["$date", "$numberLong", "$oid"]
        .iter()
        .find_map(|key| value.get(key))
    {
        value = inner;
    }
    let text = match value {
        Value::String(text) => text.clone(),
        _ if whole.is_number() => String::from_utf8_lossy(bytes).into_owned(),
        _ => value.to_string(),
    };
    Some(Cell {
        text,
        is_quoted: value.is_string(),
        is_trimmed: false,
    })
}

impl Rows for Reader {
    fn next_row(&mut self) -> Result<Option<Row>, Error> {
        if self.shape != Shape::Lines && self.accept(b']')? {
            self.finish()?;
        }
        if self.peek()?.is_none() && self.shape == Shape::Lines {
            return Ok(None);
        }
        let line = self.text.begin_row();
        if !self.accept(b'{')? {
            return Err(self.invalid(r#"expected an object such as {"username": "alice"}"#));
        }
        let mut fields = Vec::new();
        self.object("", &mut fields)?;
        if self.shape != Shape::Lines {
            self.end_item(b']')?;
        }
        Ok(Some(Row {
            line,
            cells: self.cells(fields),
        }))
    }

    fn columns(&self) -> &[String] {
        &self.columns
    }

    fn line(&self) -> u64 {
        self.text.line()
    }
}
