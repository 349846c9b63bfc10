//! Streams a file as UTF-8, counts its lines and limits the size of a row.

use crate::error::Error;
use std::io::{self, BufRead as _, Cursor, Read};
use std::path::PathBuf;
use std::sync::Arc;
use tim_config::text::{Encoding, Reader};

/// Maximum size of a row, in UTF-8.
pub(crate) const ROW_BYTES_MAX: usize = 1 << 20;

/// Bytes that can be read more than once.
pub(crate) enum Source {
    File(PathBuf),
    Bytes(Arc<[u8]>),
}

impl Source {
    fn open(&self) -> io::Result<Box<dyn Read + Send>> {
        Ok(match self {
            Self::File(path) => Box::new(std::fs::File::open(path)?),
            Self::Bytes(bytes) => Box::new(Cursor::new(Arc::clone(bytes))),
        })
    }
}

/// A source, and its encoding if it has no byte order mark.
pub(crate) struct Input {
    pub(crate) source: Source,
    pub(crate) encoding: Option<&'static Encoding>,
}

impl Input {
    pub(crate) fn text(&self) -> io::Result<Text> {
        Ok(Text {
            reader: Reader::new(self.source.open()?, self.encoding)?,
            chunk: Vec::new(),
            position: 0,
            line: 1,
            previous: 0,
            row_line: 1,
            row_bytes: 0,
        })
    }
}

/// One pass over an [`Input`].
pub(crate) struct Text {
    reader: Reader<Box<dyn Read + Send>>,
    /// A copy of the reader's buffer, which saves several calls per byte.
    chunk: Vec<u8>,
    position: usize,
    line: u64,
    previous: u8,
    row_line: u64,
    row_bytes: usize,
}

impl Text {
    /// Returns the line of the next byte. CR, LF and CRLF each end a line.
    pub(crate) fn line(&self) -> u64 {
        self.line
    }

    /// Restarts the count towards [`ROW_BYTES_MAX`], and returns the line.
    pub(crate) fn begin_row(&mut self) -> u64 {
        self.row_line = self.line;
        self.row_bytes = 0;
        self.line
    }

    pub(crate) fn peek(&mut self) -> Result<Option<u8>, Error> {
        if self.position == self.chunk.len() {
            self.chunk = self.reader.fill_buf()?.to_vec();
            self.reader.consume(self.chunk.len());
            self.position = 0;
            if self.chunk.is_empty() {
                return Ok(None);
            }
        }
        Ok(Some(self.chunk[self.position]))
    }

    pub(crate) fn take(&mut self) -> Result<Option<u8>, Error> {
        let Some(byte) = self.peek()? else {
            return Ok(None);
        };
        self.position += 1;
        self.row_bytes += 1;
        if self.row_bytes > ROW_BYTES_MAX {
            let reason =
                "the row is larger than 1 MiB; close its open quote, or export it without its large columns";
            return Err(Error::syntax(self.row_line, reason));
        }
        self.line += u64::from(byte == b'\r' || (byte == b'\n' && self.previous != b'\r'));
        self.previous = byte;
        Ok(Some(byte))
    }

    /// Takes the next byte if it meets a condition.
    pub(crate) fn take_if(&mut self, wanted: impl Fn(u8) -> bool) -> Result<Option<u8>, Error> {
        match self.peek()? {
            Some(byte) if wanted(byte) => self.take(),
            _ => Ok(None),
        }
    }
}
