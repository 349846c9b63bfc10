//! Reads and writes export files, one record at a time.

use super::record::{FORMAT, Header, Record, VERSION};
use crate::failure::{Failure, Outcome};
use std::fs::{File, OpenOptions};
use std::io::{self, BufRead, BufWriter, Read, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use tim_catalogue::command_line;
use tim_config::text::{self, UTF8_BOM};

const LINE_BYTES_MAX: u64 = 64 << 20;

/// A file that only its owner can read, and that appears under its name once it is complete.
///
/// After a kill, `atomic-write-file` would leave the decrypted messages in a hidden file.
pub(super) struct Draft {
    path: PathBuf,
    temporary: PathBuf,
    output: BufWriter<File>,
    records: u64,
}

impl Draft {
    pub(super) fn create(path: &Path) -> Outcome<Self> {
        let temporary = path.with_added_extension(format!("{}.partial", std::process::id()));
        let mut options = OpenOptions::new();
        let file = options.write(true).create_new(true).mode(0o600).open(&temporary);
        Ok(Self {
            output: BufWriter::new(file.map_err(|error| unwritable(path, &error))?),
            path: path.to_owned(),
            temporary,
            records: 0,
        })
    }

    pub(super) fn write(&mut self, record: &impl serde::Serialize) -> Outcome<()> {
        self.records += 1;
        serde_json::to_writer(&mut self.output, record)
            .map_err(io::Error::from)
            .and_then(|()| self.output.write_all(b"\n"))
            .map_err(|error| unwritable(&self.path, &error))
    }

    /// Appends the `end` record and renames the file.
    pub(super) fn finish(mut self) -> Outcome<()> {
        let records = self.records;
        self.write(&Record::End { records })?;
        self.output
            .flush()
            .and_then(|()| self.output.get_ref().sync_all())
            .and_then(|()| std::fs::rename(&self.temporary, &self.path))
            .map_err(|error| unwritable(&self.path, &error))
    }
}

impl Drop for Draft {
    fn drop(&mut self) {
        // After `finish` there is nothing to remove.
        let _ = std::fs::remove_file(&self.temporary);
    }
}

fn unwritable(path: &Path, error: &io::Error) -> Failure {
    let observed = format!("cannot write {}: {error}", path.display());
    Failure::new(&command_line::EXPORT_FAILED, observed)
}

/// Passes each record between the header and the end to `visit`, and returns the header.
///
/// # Errors
/// The file is not a complete export. `visit` may have been called by then.
pub(super) fn read(path: &Path, visit: impl FnMut(Record) -> Outcome<()>) -> Outcome<Header> {
    let invalid = |cause: String| invalid(path, &cause);
    let file = File::open(path).map_err(|error| invalid(error.to_string()))?;
    read_from(file, invalid, visit)
}

pub(super) fn invalid(path: &Path, cause: &str) -> Failure {
    Failure::new(
        &command_line::EXPORT_INVALID,
        format!("{}: {cause}", path.display()),
    )
}

fn read_from(
    input: impl Read,
    invalid: impl Fn(String) -> Failure,
    mut visit: impl FnMut(Record) -> Outcome<()>,
) -> Outcome<Header> {
    let input = text::Reader::new(input, None).map_err(|error| invalid(error.to_string()))?;
    let mut lines = Lines {
        input,
        line: Vec::new(),
        number: 0,
        records: 0,
    };
    let header = match lines.next() {
        Ok(Some(Record::Header(header))) if header.format == FORMAT => header,
        Ok(_) => return Err(invalid("the first line is not an export's header".to_owned())),
        Err(cause) => return Err(invalid(format!("no export header: {cause}"))),
    };
    if header.version > VERSION {
        let cause = format!(
            "it has version {}, and this tim reads up to {VERSION}",
            header.version
        );
        return Err(invalid(cause).remedy("upgrade tim"));
    }
    loop {
        let line = lines.number;
        let before = lines.records;
        let cause = match lines.next().map_err(&invalid)? {
            None => format!("truncated after line {line}: the end record is missing"),
            Some(Record::Header(_)) => format!("line {} is a second header", lines.number),
            Some(Record::End { records }) if records != before => {
                format!("the end record counts {records} records, but the file has {before}")
            }
            Some(Record::End { .. }) if lines.rest_is_blank() => return Ok(header),
            Some(Record::End { .. }) => format!("line {} follows the end record", lines.number + 1),
            Some(record) => {
                visit(record)?;
                continue;
            }
        };
        return Err(invalid(cause));
    }
}

struct Lines<R> {
    input: R,
    line: Vec<u8>,
    number: u64,
    /// The lines so far that are not blank.
    records: u64,
}

impl<R: BufRead> Lines<R> {
    /// Editors and copying can add empty lines at the end.
    fn rest_is_blank(&mut self) -> bool {
        let mut rest = self.input.by_ref().bytes();
        rest.all(|byte| byte.is_ok_and(|byte| byte.is_ascii_whitespace()))
    }

    /// Skips blank lines and byte order marks.
    fn next(&mut self) -> Result<Option<Record>, String> {
        while self.read_line()? {
            let text = self.line.strip_prefix(UTF8_BOM).unwrap_or(&self.line);
            if text.trim_ascii().is_empty() {
                continue;
            }
            self.records += 1;
            let number = self.number;
            return serde_json::from_slice(text).map(Some).map_err(|error| {
                if !text.ends_with(b"\n") && error.is_eof() {
                    format!("truncated in line {number}")
                } else {
                    format!("line {number} is not a valid record ({error})")
                }
            });
        }
        Ok(None)
    }

    /// Returns false at the end of the file.
    fn read_line(&mut self) -> Result<bool, String> {
        self.line.clear();
        let mut limited = self.input.by_ref().take(LINE_BYTES_MAX + 1);
        let read = limited.read_until(b'\n', &mut self.line);
        let length = read.map_err(|error| error.to_string())? as u64;
        if length == 0 {
            return Ok(false);
        }
        self.number += 1;
        let number = self.number;
        if length > LINE_BYTES_MAX {
            return Err(format!(
                "line {number} is longer than {} MiB",
                LINE_BYTES_MAX >> 20
            ));
        }
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The example of the format's reference page.
    fn example() -> &'static str {
        let page = include_str!("../../../../../docs/reference/export.md");
        let block = page.split("```json\n").nth(1).unwrap();
        block.split("```").next().unwrap()
    }

    fn records(text: &(impl AsRef<[u8]> + ?Sized)) -> Result<Vec<Record>, String> {
        let mut records = Vec::new();
        let visit = |record| {
            records.push(record);
            Ok(())
        };
        let read = read_from(text.as_ref(), |cause| invalid(Path::new("x"), &cause), visit);
        read.map(|_| records).map_err(|failure| failure.to_string())
    }

    #[test]
    fn documented_example_round_trips() {
        let records = records(example()).unwrap();
        assert_eq!(records.len(), 6);
        assert_eq!(self::records(&format!("{}\r\n\n", example())).unwrap(), records);
        for (record, line) in records.iter().zip(example().lines().skip(1)) {
            let line: serde_json::Value = serde_json::from_str(line).unwrap();
            assert_eq!(serde_json::to_value(record).unwrap(), line);
        }
    }

    #[test]
    fn resaved_file_is_read_or_its_encoding_is_named() {
        let marked = format!("\u{feff}{}", example());
        for text in [
            &marked,
            &marked.replace('\n', "\r\n\r\n"),
            &format!("\n{}", example()),
        ] {
            assert_eq!(records(text).unwrap(), records(example()).unwrap());
        }
        let utf16 = |text: &str, unit: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(unit).collect();
        let latin1 = example()
            .replace("garden", "café")
            .chars()
            .map(|letter| letter as u8)
            .collect();
        let wide: Vec<u8> = utf16(&marked, u16::to_le_bytes);
        assert_eq!(records(&wide).unwrap(), records(example()).unwrap());
        let encoded: [(Vec<u8>, _); 2] = [
            (
                utf16(example(), u16::to_be_bytes),
                "UTF-16 without a byte order mark",
            ),
            (latin1, "line 5 is not valid UTF-8"),
        ];
        for (bytes, cause) in encoded {
            let error = records(&bytes).unwrap_err();
            assert!(error.contains(cause), "{error}");
        }
    }

    #[test]
    fn every_truncation_is_refused() {
        let text = example().trim_end();
        let header_bytes = text.find('\n').unwrap();
        for (length, _) in text.char_indices() {
            let error = records(&text[..length]).unwrap_err();
            assert!(length < header_bytes || error.contains("truncated"), "{error}");
        }
    }

    #[test]
    fn damaged_files_are_refused_with_the_cause() {
        for (from, to, cause) in [
            ("\"version\":1", "\"version\":2", "version 2"),
            ("tim-export", "other", "not an export's header"),
            ("\"records\":7", "\"records\":8", "counts 8 records"),
            ("\"records\":7}\n", "\"records\":7}\n{}\n", "line 9 follows"),
            ("\"mid\":9,", "", "line 6 is not a valid record"),
        ] {
            let error = records(&example().replace(from, to)).unwrap_err();
            assert!(error.contains(cause), "{error}");
        }
        let newer = example().replace("\"type\":\"room\"", "\"type\":\"poll\"");
        assert!(records(&newer).unwrap().contains(&Record::Unknown));
    }
}
