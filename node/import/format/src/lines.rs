//! Reads a stream of JSON Lines in bounded memory.

use std::fmt;
use std::io::{self, BufRead, Read as _};

use crate::Item;
use crate::line::{LINE_BYTES_MAX, is_header};
use crate::record::Record;

/// Returns the first line of a text with its line feed, and the rest.
#[must_use]
pub fn split_line(text: &[u8]) -> (&[u8], &[u8]) {
    let end = text.iter().position(|byte| *byte == b'\n');
    text.split_at(end.map_or(text.len(), |end| end + 1))
}

/// The records of a stream, each with its line number. The header of another version is an error of the whole
/// stream.
pub struct Lines {
    input: Box<dyn BufRead + Send>,
    number: u64,
    line: Vec<u8>,
}

impl fmt::Debug for Lines {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "Lines(after line {})", self.number)
    }
}

impl Lines {
    /// Starts at line 1.
    #[must_use]
    pub fn new(input: Box<dyn BufRead + Send>) -> Self {
        Self {
            input,
            number: 0,
            line: Vec::new(),
        }
    }

    fn read(&mut self) -> io::Result<Option<Item>> {
        loop {
            self.line.clear();
            let mut limited = (&mut self.input).take(LINE_BYTES_MAX as u64);
            if limited.read_until(b'\n', &mut self.line)? == 0 {
                return Ok(None);
            }
            self.number += 1;
            let place = format!("line {}", self.number);
            if self.line.len() == LINE_BYTES_MAX && !self.line.ends_with(b"\n") {
                self.input.skip_until(b'\n')?;
                let record = Err(format!(
                    "longer than {LINE_BYTES_MAX} bytes; attach large content as a file"
                ));
                return Ok(Some(Item { place, record }));
            }
            match Record::from_line(&self.line).transpose() {
                Some(Err(cause)) if is_header(&self.line) => {
                    return Err(io::Error::new(
                        io::ErrorKind::InvalidData,
                        format!("{place}: {cause}"),
                    ));
                }
                Some(record) => return Ok(Some(Item { place, record })),
                None => {}
            }
        }
    }
}

impl Iterator for Lines {
    type Item = io::Result<Item>;

    fn next(&mut self) -> Option<io::Result<Item>> {
        self.read().transpose()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bad_lines_keep_the_numbers_of_later_ones() {
        let block = r#"{"type":"block","account":1,"peer":2}"#;
        let long = "x".repeat(LINE_BYTES_MAX + 9);
        let newer = r#"{"type":"header","version":5}"#;
        let text = format!("\u{feff}{block}\r\n\r\n{long}\n{{\n{block}\n{newer}");
        let mut lines = Lines::new(Box::new(io::Cursor::new(text.into_bytes())));
        for (number, is_valid) in [(1, true), (3, false), (4, false), (5, true)] {
            let item = lines.next().unwrap().unwrap();
            assert_eq!(
                (item.place, item.record.is_ok()),
                (format!("line {number}"), is_valid)
            );
        }
        assert!(
            lines
                .next()
                .unwrap()
                .unwrap_err()
                .to_string()
                .starts_with("line 6: version")
        );
    }
}
