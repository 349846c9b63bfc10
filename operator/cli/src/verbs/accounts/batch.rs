//! Splits the input into batches that fit one admin API call.

use serde::Deserialize;
use serde_json::{Map, Value};
use std::io::{self, BufRead as _, Read};
use tim_client::wire::StoredPassword;
use tim_config::text::{self, UTF8_BOM};

/// Maximum lines per batch. Each is one transaction on the node, which limits a call to 15 seconds.
const LINES_MAX: usize = 500;
/// Maximum bytes per batch; below the default of `admin.body_bytes_max`, which limits it in 0.8.0.
const BYTES_MAX: usize = 96 << 10;
/// Maximum length of a line.
const LINE_BYTES_MAX: usize = 64 << 10;

/// Mirrors the admin API's format, so that errors can be reported locally with their line number.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Line {
    account: Option<Value>,
    name: Option<String>,
    #[serde(rename = "domain")]
    _domain: Option<String>,
    password_hash: String,
    #[serde(rename = "profile")]
    _profile: Option<Map<String, Value>>,
}

#[derive(Debug, Default)]
pub(super) struct Batch {
    /// The number of non-empty lines read.
    pub(super) lines: u64,
    /// The request body.
    pub(super) body: Vec<u8>,
    /// The input line number of each line of the body.
    pub(super) numbers: Vec<u64>,
    /// The lines that failed local validation, with the reasons.
    pub(super) refused: Vec<(u64, String)>,
}

pub(super) struct Batches {
    input: text::Reader<Box<dyn Read + Send>>,
    number: u64,
    /// A line that did not fit into the previous batch.
    left: Option<Vec<u8>>,
}

impl Batches {
    /// Like [`Self::next`], this blocks.
    pub(super) fn new(input: Box<dyn Read + Send>) -> io::Result<Self> {
        Ok(Self {
            input: text::Reader::new(input, None)?,
            number: 0,
            left: None,
        })
    }

    /// Returns the number of lines read so far.
    pub(super) fn read(&self) -> u64 {
        self.number
    }

    /// Returns the next batch, or `None` at the end of the input.
    ///
    /// # Errors
    /// The input cannot be read or decoded.
    pub(super) fn next(&mut self) -> io::Result<Option<Batch>> {
        let mut batch = Batch::default();
        while batch.numbers.len() + batch.refused.len() < LINES_MAX {
            let line = match self.left.take() {
                Some(line) => line,
                None => match self.line()? {
                    Some(line) => line,
                    None => break,
                },
            };
            // Concatenated files have a byte order mark on later lines too.
            let line_bytes = line.strip_prefix(UTF8_BOM).unwrap_or(&line).trim_ascii();
            if line_bytes.is_empty() {
                continue;
            }
            if batch.body.len() + line_bytes.len() > BYTES_MAX {
                self.left = Some(line);
                break;
            }
            batch.lines += 1;
            match check(line_bytes) {
                Ok(()) => {
                    batch.body.extend_from_slice(line_bytes);
                    batch.body.push(b'\n');
                    batch.numbers.push(self.number);
                }
                Err(reason) => batch.refused.push((self.number, reason)),
            }
        }
        Ok((batch.lines > 0).then_some(batch))
    }

    /// Reads one line. An overlong line is truncated to just above the limit.
    fn line(&mut self) -> io::Result<Option<Vec<u8>>> {
        let mut line = Vec::new();
        let most = LINE_BYTES_MAX as u64 + 1;
        if (&mut self.input).take(most).read_until(b'\n', &mut line)? == 0 {
            return Ok(None);
        }
        self.number += 1;
        if !line.ends_with(b"\n") && line.len() > LINE_BYTES_MAX {
            self.input.skip_until(b'\n')?;
        }
        Ok(Some(line))
    }
}

/// Validates a line, as far as that is possible without the node.
fn check(line: &[u8]) -> Result<(), String> {
    if line.len() > LINE_BYTES_MAX {
        return Err(format!("longer than {LINE_BYTES_MAX} bytes"));
    }
    if !line.starts_with(b"{") {
        return Err(
            "not a JSON object; write one account per line (jq -c '.[]' converts an array)".to_owned(),
        );
    }
    let line: Line = serde_json::from_slice(line).map_err(|error| {
        // serde's line number is always 1, so keep only the column.
        error.to_string().replace(" at line 1 column", " at column")
    })?;
    let has_account = match &line.account {
        None => false,
        Some(Value::String(text)) => !text.is_empty(),
        Some(number) if number.is_i64() => true,
        Some(_) => {
            return Err("account: expected a string or a signed 64-bit integer".to_owned());
        }
    };
    if !has_account && line.name.as_deref().is_none_or(str::is_empty) {
        return Err("either account or name is required".to_owned());
    }
    let form = StoredPassword::of(&line.password_hash);
    form.map(drop).map_err(|error| format!("passwordHash: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batches(content: impl Into<Vec<u8>>) -> Vec<Batch> {
        let mut batches = Batches::new(Box::new(io::Cursor::new(content.into()))).unwrap();
        let mut all = Vec::new();
        while let Some(batch) = batches.next().unwrap() {
            all.push(batch);
        }
        all
    }

    #[test]
    fn invalid_lines_are_reported_and_others_are_sent() {
        let good = r#"{"name": "bob", "passwordHash": "-8617911111022407800"}"#;
        let long = format!(r#"{{"name": "{}"}}"#, "x".repeat(3 * LINE_BYTES_MAX));
        let lines = [
            good,
            "",
            "{",
            r#"{"name": "bob", "passwrdHash": "-8617911111022407800"}"#,
            &long,
            r#"{"passwordHash": "-8617911111022407800"}"#,
            r#"{"name": "bob", "passwordHash": "secret"}"#,
            good,
        ];
        let all = batches(lines.join("\r\n"));
        assert_eq!(all.len(), 1);
        assert_eq!((all[0].lines, &all[0].numbers[..]), (7, &[1, 8][..]));
        assert_eq!(all[0].body, format!("{good}\n{good}\n").into_bytes());
        let told: Vec<_> = all[0]
            .refused
            .iter()
            .map(|(line, reason)| (*line, reason.as_str()))
            .collect();
        let numbers: Vec<_> = told.iter().map(|(line, _)| *line).collect();
        assert_eq!(numbers, [3, 4, 5, 6, 7]);
        assert!(told[1].1.contains("passwrdHash"), "{told:?}");
        assert!(told[2].1.contains("longer than"), "{told:?}");
        assert!(!format!("{told:?}").contains("secret"), "no content is told");
    }

    #[test]
    fn account_may_be_a_signed_64_bit_number() {
        let with = |account: &str| {
            check(format!(r#"{{"account": {account}, "passwordHash": "-8617911111022407800"}}"#).as_bytes())
        };
        for account in ["-6689473186292977856", r#""-6689473186292977856""#] {
            assert_eq!(with(account), Ok(()));
        }
        for account in ["-6.689473182669755e18", "11757270887416573760", "true"] {
            assert!(with(account).unwrap_err().contains("signed 64-bit"), "{account}");
        }
    }

    #[test]
    fn byte_order_marks_are_skipped_and_utf16_is_read() {
        let good = r#"{"name": "bob", "passwordHash": "-8617911111022407800"}"#;
        let text = format!("\u{feff}{good}\r\n\u{feff}{good}\r\n");
        let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for content in [text.into_bytes(), utf16] {
            assert_eq!(batches(content)[0].body, format!("{good}\n{good}\n").into_bytes());
        }
    }

    #[test]
    fn batches_are_bounded_in_lines_and_in_bytes() {
        let line = |name: &str| format!(r#"{{"name": "{name}", "passwordHash": "-8617911111022407800"}}"#);
        let many: Vec<String> = (0..2 * LINES_MAX + 1)
            .map(|number| line(&number.to_string()))
            .collect();
        let sizes: Vec<usize> = batches(many.join("\n"))
            .iter()
            .map(|one| one.numbers.len())
            .collect();
        assert_eq!(sizes, [LINES_MAX, LINES_MAX, 1]);
        let large: Vec<String> = (0..3).map(|_| line(&"x".repeat(40_000))).collect();
        let all = batches(large.join("\n"));
        let numbers: Vec<_> = all.iter().map(|one| one.numbers.clone()).collect();
        assert_eq!(numbers, [vec![1, 2], vec![3]]);
        assert!(all.iter().all(|one| one.body.len() <= BYTES_MAX + LINES_MAX));
    }
}
